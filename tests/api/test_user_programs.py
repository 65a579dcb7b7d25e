"""Python programs that were right in release 0.15.0, each aimed at a later change.

The expected values follow from the round trips. The file uses only names of that release, so that it can run there.
"""

import subprocess
import sys
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

import consensus_bench as cb
from consensus_bench.contract import Command, Message
from consensus_bench.experiments.comparison.heavy_load import heavy_rate
from consensus_bench.protocols.mencius import Mencius
from consensus_bench.protocols.raft import Raft, RaftOptions
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import make_scenario

pytestmark = pytest.mark.slow

RTT = np.array([[0, 10, 80], [10, 0, 60], [80, 60, 0.0]])
SHORT = {"jitter": "none", "clients": 1, "duration": 1.5, "warmup": 0.3, "runs": 1, "jobs": 1}
NEARBY = {"sites": ["Virginia", "Ohio", "Oregon"], "client_sites": ["Virginia", "Ohio"], "leader": "Virginia", **SHORT}
PRINTING = f"""
import consensus_bench as cb
from consensus_bench.protocols.raft import Raft

def calibrated():
    print("calibrating")
    return 10

DELAY = calibrated()

class Mine(Raft):
    __slots__ = ()
    name = "mine"
    delay = DELAY

for shard in ("1/2", "2/2"):
    cb.study({{"size": [16, 32]}}, protocols=[Mine], out="study", shard=shard, **{NEARBY})
cb.compare(protocols=[Mine], no_sweeps=True, out="first", **{NEARBY})
cb.compare("first/scenario.toml", out="again", jobs=1)
assert cb.explore(Mine, runs=2, steps=5, jobs=1).violation is None
"""


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def latency_by_site(**settings):
    result = cb.compare(**{"protocols": ["raft"], "no_sweeps": True, **SHORT, **settings})
    return result.latencies().groupby("site", observed=True).latency_ms.mean().to_dict()


def test_a_frame_keeps_its_numbered_sites():
    frame = pd.DataFrame(RTT, index=[0, 1, 2], columns=[0, 1, 2])
    found = latency_by_site(topology=frame, sites=["2", "0", "1"], leader="0")
    assert found == pytest.approx({"0": 10, "1": 10 + 10, "2": 80 + 10}, abs=2)


def test_sites_select_among_numbered_ones():
    frame = pd.DataFrame(np.pad(RTT, (1, 0), constant_values=50), index=[0, 1, 2, 3], columns=[0, 1, 2, 3])
    frame.loc[0, 0] = 0
    found = latency_by_site(topology=frame, sites=["1", "2", "3"], leader="1")
    assert found == pytest.approx({"1": 10, "2": 10 + 10, "3": 80 + 10}, abs=2)


def test_the_sites_of_an_array_may_end_in_a_number():
    found = latency_by_site(topology=RTT, sites=["rack:1", "rack:2", "rack:3"])
    assert found == pytest.approx({"rack:1": 10 + 10, "rack:2": 10, "rack:3": 60 + 10}, abs=2)


class ValueOptions(RaftOptions, frozen=True, kw_only=True):
    value: int = 1
    score: int = 1
    short: int = 1
    crashed: int = 1


class WithValue(Raft):
    __slots__ = ()
    name = "with-value"
    options_type = ValueOptions


@pytest.mark.xslow
def test_a_study_varies_an_option_named_value():
    result = cb.study({"value": [1, 2]}, protocols=[WithValue], **NEARBY)
    result.write_report()
    plain = latency_by_site(**NEARBY)
    means = result.scores["execute_mean_ms"].droplevel("protocol").to_dict()
    assert means == pytest.approx(dict.fromkeys([1, 2], np.mean([*plain.values()])), abs=0.5)


@pytest.mark.xslow
@pytest.mark.parametrize(("name", "kind"), [("score", "compare"), ("short", "compare"), ("crashed", "failover")])
def test_an_option_may_have_the_name_of_a_temporary_column(name, kind):
    """Some of these also failed in 0.15.0."""
    settings = {**NEARBY, "at": 1, "duration": 5} if kind == "failover" else NEARBY
    results = [cb.study({key: [2, 3]}, kind=kind, protocols=[WithValue], **settings) for key in (name, "value")]
    for result in results:
        result.write_report()
        cb.plot(result, y=result.scores.columns[0], out=result.folder / "plot.svg")
    np.testing.assert_array_equal(results[0].scores, results[1].scores)


@pytest.mark.xslow
def test_a_class_whose_helper_prints_has_shards_reruns_and_checkers():
    Path("script.py").write_text(PRINTING)
    subprocess.run([sys.executable, "script.py"], check=True)
    assert len(cb.load("study").scores) == 2
    assert Path("again/summary.csv").read_bytes() == Path("first/summary.csv").read_bytes()


class Request(Message, frozen=True):
    command: Command


class Envelope(Message, frozen=True):
    body: Message


class Forwarding(Raft):
    __slots__ = ()
    name = "forwarding"
    messages = (*Raft.messages, Request, Envelope)

    def on_request(self, ctx, command):
        if self.me == 0:
            super().on_request(ctx, command)
        else:
            ctx.send_unsynced(0, Envelope(Request(command)))

    def on_envelope(self, ctx, source, message):
        super().on_request(ctx, message.body.command)


def test_a_message_named_request_travels_inside_another():
    assert latency_by_site(protocols=[Forwarding], **NEARBY) == pytest.approx(latency_by_site(**NEARBY), abs=1)


class WindowOptions(Mencius.options_type, frozen=True, kw_only=True):
    window: int = 8


class WithWindow(Mencius):
    __slots__ = ()
    name = "with-window"
    options_type = WindowOptions


def test_an_own_option_named_window_keeps_the_row_under_load():
    assert heavy_rate(prepare(make_scenario({"protocols": [f"{__file__}:WithWindow", "epaxos"]}))) == 4000
