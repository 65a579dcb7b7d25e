"""Local reads and follower reads in the model checker, crossed with snapshots, membership changes and disk loss."""

from typing import Any

import pytest
from checking_helpers import assert_confirmed, mutant, slow_if

from consensus_bench.checking.explorer.bounds import Bounds
from consensus_bench.checking.explorer.campaign import explore
from consensus_bench.checking.explorer.walks import Plan
from consensus_bench.checking.harness.in_simulator import replay_in_simulator
from consensus_bench.verification.linearizability import LINEARIZABILITY
from consensus_bench.verification.local_reads import CONSISTENT_PREFIX, LINEARIZABLE_WRITES
from consensus_bench.verification.online import VALIDITY

READ = "a-read-bypasses-the-log"
ONE_OF_EACH: dict[str, Any] = {"reads": 1, "timeouts": 0, "first_leader": 0}
LOCAL = {"reads": "local"}
FOLLOWER_READS = [{"reads": reads, "follower_reads": True} for reads in ("index", "lease")]


@pytest.mark.parametrize("protocol", [slow_if(name != "epaxos", name) for name in ("raft", "multi-paxos", "epaxos")])
def test_local_reads_are_not_reported_as_linearizable(protocol: str) -> None:
    report = explore(protocol, Bounds(**ONE_OF_EACH), LOCAL, [READ])
    assert (report.extent, report.missing) == ("closed", [])
    assert {LINEARIZABLE_WRITES, CONSISTENT_PREFIX} <= set(report.always) and LINEARIZABILITY not in report.always


@pytest.mark.slow
@pytest.mark.parametrize(
    ("protocol", "bounds", "event"),
    [
        ("raft", {}, "a-snapshot-is-taken"),
        ("multi-paxos", {}, "a-snapshot-is-taken"),
        ("epaxos", {"timeouts": 3, "timers": ("tick",)}, "a-snapshot-is-taken"),
        ("raft", {"orders": ("members:0",)}, "something-is-executed"),
        ("raft", {"crashes": 1, "damages": 1, "ballots": 1}, "a-disk-is-damaged"),
        ("multi-paxos", {"crashes": 1, "damages": 1}, "a-disk-is-damaged"),
        ("epaxos", {"crashes": 1, "damages": 1}, "a-disk-is-damaged"),
    ],
)
def test_local_reads_hold_exhaustively_at_two_replicas(protocol: str, bounds: dict[str, Any], event: str) -> None:
    settings = {**LOCAL, "snapshot_every": int("snapshot" in event)}
    report = explore(protocol, Bounds(replicas=2, states=50_000, **ONE_OF_EACH | bounds), settings, [READ, event])
    assert (report.extent, report.missing) == ("closed", [])


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("protocol", ["raft", "multi-paxos"])
@pytest.mark.parametrize("settings", [LOCAL, *FOLLOWER_READS], ids=lambda settings: settings["reads"])
def test_reads_with_snapshots_membership_changes_and_disk_loss(protocol: str, settings: dict[str, Any]) -> None:
    """All at once, the state space is too large for a test, so this takes random walks."""
    orders = ("members:0,1",) if protocol == "raft" else ("hand-over:1",)
    crossed: dict[str, Any] = {"commands": 3, "reads": 1, "requests": "anywhere", "first_leader": 0, "orders": orders}
    crossed |= {"crashes": 1, "damages": 1}
    settings = {**settings, "snapshot_every": 1}
    events = [READ, "a-snapshot-is-taken", "a-disk-is-damaged"]
    report = explore(protocol, Bounds(**crossed), settings, events, Plan(walks=6, steps=100, seed=1, jobs=1))
    assert (report.trace, report.missing) == (None, [])


@pytest.mark.parametrize(
    ("protocol", "name", "settings", "violated"),
    [
        ("raft", "ReadsUncommittedLocally", LOCAL, VALIDITY),
        ("multi_paxos", "ReadsLocallyWithoutLeader", FOLLOWER_READS[0], LINEARIZABILITY),
        ("epaxos", "ServesSwapsLocally", LOCAL, LINEARIZABILITY),
    ],
)
def test_three_drivers_catch_a_broken_local_read(protocol: str, name: str, settings: Any, violated: str) -> None:
    trace = explore(mutant(name, protocol), Bounds(**ONE_OF_EACH), settings).trace
    assert trace is not None and trace.violation is not None and trace.violation.property == violated
    assert_confirmed(trace)
    in_simulator = replay_in_simulator(trace).violation
    assert in_simulator is not None and in_simulator.property == violated
