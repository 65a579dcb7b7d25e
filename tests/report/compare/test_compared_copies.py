"""A comparison lasts until a copy of the state has arrived, and says what came of it."""

import math

import pandas as pd
import pytest

import consensus_bench as cb
from consensus_bench.report.compare.runs import latency_runs
from consensus_bench.report.topics.copies import copy_notes, kept_log
from consensus_bench.report.topics.latency_doubts import fairness_doubts
from consensus_bench.scenario.choices import completed
from consensus_bench.scenario.fields import Given
from consensus_bench.scenario.scenario import Scenario

SITES = ["Virginia", "Ohio", "Dublin"]
LOST = "crash:Dublin@3+1,disk=lose"
WINDOW = 3370 * 1024


def duration_s(fault, **changes):
    given = {"sites": SITES, "faults": [fault], "workload": {"rate": 400}, "state_size": 1 << 30} | changes
    return completed(Scenario, Given(given)).duration


@pytest.mark.parametrize(
    ("fault", "changes", "is_longer"),
    [
        (LOST, {}, True),
        ("crash:Dublin@3+15", {}, True),
        ("partition:Dublin@3+15", {}, True),
        ("crash:Dublin@3+8", {}, False),
        ("crash:Dublin@3+15", {"protocols": ["mencius"]}, False),
        ("crash:Dublin@3", {}, False),
        (LOST, {"duration": 20}, False),
        (LOST, {"state_size": 1 << 40}, False),
    ],
    ids=str,
)
def test_the_default_duration_includes_a_copy_from_the_farthest_peer(fault, changes, is_longer):
    added_s = duration_s(fault, **changes) - duration_s(fault, **changes | {"state_size": 0})
    assert added_s == pytest.approx(2**30 / WINDOW * 0.078 if is_longer else 0, rel=0.1)


def test_a_large_state_lengthens_no_run_without_a_fault():
    nearby = {"sites": ["Virginia", "Ohio", "Montreal"], "workload": {"clients": 4}, "protocols": ["raft-etcd"]}
    empty, large = (completed(Scenario, Given(nearby | {"state_size": size})).duration for size in (0, 4 << 30))
    assert empty == large < Scenario().duration


def compared(tmp_path, **changes):
    settings = {"protocols": ["raft"], "sites": SITES, "leader": "Virginia", "rate": 10, "faults": [LOST], "runs": 1}
    return cb.compare(**settings | changes, no_sweeps=True, out=tmp_path, jobs=1)


@pytest.mark.slow
@pytest.mark.parametrize(("changes", "expected_s"), [({}, 2**30 / WINDOW * 0.068), ({"duration": 12}, 8)], ids=str)
def test_a_replica_that_copies_the_state_has_a_time_and_does_not_fall_behind(tmp_path, changes, expected_s):
    compared(tmp_path, state_size="1GB", **changes)
    dublin = pd.read_csv(tmp_path / "resources.csv").iloc[2]
    assert dublin["catch_up_ms"] / 1000 == pytest.approx(expected_s, rel=0.05)
    assert (dublin["caught_up"], dublin["copies"], dublin["falls_behind"]) == (not changes, 1, 0)
    shown = pd.read_csv(tmp_path / "results.csv").query("measure == 'catch_up_ms'")
    assert shown["value"].tolist() == [dublin["catch_up_ms"]]


@pytest.mark.slow
def test_a_replica_that_needs_a_copy_without_having_been_away_falls_behind(tmp_path):
    slow_replica = {"faults": ["lossy-link:Virginia|Dublin@0,rate=0.0001"], "size": "100KB", "rate": 60, "duration": 8}
    options = {"trailing_entries": 20, "workload.conflict": 100}
    compared(tmp_path, state_size="3MB", **slow_replica, set=options)
    assert pd.read_csv(tmp_path / "resources.csv")["falls_behind"].tolist() == [0, 0, 1]


@pytest.mark.slow
@pytest.mark.parametrize(("trailing", "barred_against"), [(0, []), (10, [{"raft"}])])
def test_a_protocol_cannot_win_by_avoiding_a_copy(tmp_path, trailing, barred_against):
    settings = {"protocols": ["raft", "atlas"], "faults": ["crash:Dublin@3+2"], "state_size": "20MB", "duration": 8}
    runs = latency_runs(compared(tmp_path, **settings, set={"raft.trailing_entries": trailing}).run)
    assert [each.rivals for each in fairness_doubts(runs, "atlas") if each.high == math.inf] == barred_against
    assert [*fairness_doubts(runs, "raft")] == []


class Recorded:
    protocols = ("raft", "raft-hashicorp", "atlas", "mencius")

    def options_of(self, protocol):
        return {"trailing_entries": 5000} if protocol.startswith("raft") else {}


def returns(**by_protocol):
    rows = [(name.replace("_", "-"), *cells) for name, cells in by_protocol.items()]
    return pd.DataFrame(rows, columns=["protocol", "catch_up_ms", "caught_up", "copies", "complete_copies"])


def test_only_an_unlimited_log_cannot_win_and_only_against_those_that_copied():
    rows = returns(raft=(9000, 1, 1, 1), raft_hashicorp=(300, 1, 0, 0), atlas=(300, 1, 0, 0), mencius=(9000, 1, 1, 1))
    doubts = {name: kept_log(rows, Recorded(), name) for name in Recorded.protocols}
    assert {name: (each.high, each.rivals) for name, each in doubts.items() if each} == {
        "atlas": (math.inf, {"raft", "mencius"})
    }


@pytest.mark.parametrize(
    ("cells", "cause"),
    [
        ((math.inf, 0, 4, 3), "snapshot loop"),
        ((9000, 0, 1, 0), "ended"),
        ((math.inf, 0, 4, 0), ""),
        ((9000, 1, 2, 2), ""),
    ],
)
def test_the_cause_of_an_unfinished_catch_up(cells, cause):
    notes = [*copy_notes(returns(raft=cells), Recorded())]
    assert [cause in note for note in notes] == [True] * bool(cause)
