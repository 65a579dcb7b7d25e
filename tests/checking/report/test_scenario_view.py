"""``view`` replays a soak's scenario exactly, including what the soak decided while it ran."""

import pytest

from consensus_bench.checking.report import scenario_view
from consensus_bench.contract import ConfigError
from consensus_bench.protocols.raft import Raft
from consensus_bench.reruns.selection import Selection

SCENARIO = """
version = 4
protocols = ["raft"]
sites = ["us-east-1", "us-east-2", "eu-west-1"]
seeds = [1]
duration = 1.0
warmup = 0.0
faults = ["crash:follower,at=0.5s,duration=0.49s,disk=lose"]
workload = { preset = "conflict", clients = 1 }
"""


@pytest.fixture
def path(tmp_path):
    (tmp_path / "seed-1.toml").write_text(SCENARIO)
    return tmp_path / "seed-1.toml"


def test_the_load_lasts_until_the_disk_is_repaired(path):
    window, found = scenario_view._rerun(path, Selection())
    assert window.world.stop_ns == found.stop_ns > 10**9
    assert window.world.env.now == found.end_ns
    replayed = {sent.leave_ns for sent in window.world.messages}
    assert {message.leave_ns for message in found.messages if message.leave_ns >= window.start_ns} <= replayed


def test_the_replay_ends_with_the_handler_that_fails(path, monkeypatch):
    monkeypatch.setattr(Raft, "recover", lambda *_: 1 / 0)
    window, found = scenario_view._rerun(path, Selection())
    assert "ZeroDivisionError" in found.verdict.detail
    assert (window.calls()[-1].kind, window.calls()[-1].at_ns) == ("restart", found.end_ns)


def test_an_exception_that_the_soak_did_not_have_is_reported(path, monkeypatch):
    record = scenario_view.record

    def record_and_break(scenario):
        found = record(scenario)
        monkeypatch.setattr(Raft, "recover", lambda *_: 1 / 0)
        return found

    monkeypatch.setattr(scenario_view, "record", record_and_break)
    with pytest.raises(ConfigError, match="ZeroDivisionError"):
        scenario_view._rerun(path, Selection())
