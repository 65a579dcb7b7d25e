"""Model checking with disk damage, admin commands and snapshots."""

import msgspec
import pytest
from checking_helpers import PLAIN, WRITE, mutant

from consensus_bench.checking.explorer.bounds import Bounds
from consensus_bench.checking.explorer.campaign import Campaign, explore
from consensus_bench.checking.explorer.incarnations import NEW, Snapshots, extended, without_tag
from consensus_bench.checking.explorer.nodes import Choice
from consensus_bench.contract import LOST, Command, ConfigError, Snapshot
from consensus_bench.contract.context import COMMIT, EXECUTE
from consensus_bench.protocols.multi_paxos.snapshots import Install


@pytest.mark.slow
def test_a_replica_that_ignores_disk_damage_is_caught() -> None:
    bounds = Bounds(crashes=1, damages=1, timeouts=1, timers=("election",), first_leader=0, states=2_000)
    trace = explore(mutant("IgnoresDiskLoss", "multi_paxos"), bounds, PLAIN).trace
    assert trace is not None and trace.violation is not None
    assert trace.length == 2
    assert [step.damage for step in trace.steps if step.kind == "restart"] == [["promised"]]
    report = explore("multi-paxos", bounds, PLAIN)
    assert report.trace is None
    assert "a disk is damaged" in report.reached


def test_each_damaged_disk_needs_a_crash() -> None:
    with pytest.raises(ConfigError, match="--damages 2"):
        explore("raft", Bounds(crashes=1, damages=2))


@pytest.mark.parametrize("order", ["hand-over", "hand-over:3", "hand-over:0,1", "members:", "members:0,x", "dance:1"])
def test_a_malformed_admin_command_is_rejected(order: str) -> None:
    with pytest.raises(ConfigError, match=f"--order {order}"):
        explore("raft", Bounds(orders=(order,)))


@pytest.mark.slow
def test_an_admin_command_transfers_leadership() -> None:
    """No timer fires, so only the transfer can start a new term."""
    bounds = Bounds(timeouts=0, first_leader=0, commands=1, depth=12)
    without_transfer = explore("raft", bounds, PLAIN, ["leader-changed"])
    with_transfer = explore("raft", msgspec.structs.replace(bounds, orders=("hand-over:1",)), PLAIN, ["leader-changed"])
    assert without_transfer.missing == ["leader changed"]
    assert with_transfer.reached == ["leader changed"]


@pytest.mark.slow
@pytest.mark.parametrize(("on_quorum", "states"), [(False, 7_473), (True, 7_929)])
def test_state_count_with_snapshots(on_quorum, states) -> None:
    bounds = Bounds(crashes=1, commands=1, timeouts=0, first_leader=0)
    options = {**PLAIN, "snapshot_every": 1, "respond_on_quorum": on_quorum}
    report = explore("raft", bounds, options, ["a-snapshot-is-taken", "a-snapshot-is-installed"])
    assert (report.extent, report.states, report.depth) == ("closed", states, 16)
    assert not report.missing


def test_a_snapshot_identifies_the_history_that_it_covers() -> None:
    """The tag distinguishes two histories that produce the same data."""
    noop = Command(-1, 0, "noop", "")
    first = extended(extended(NEW, COMMIT, 1, WRITE), EXECUTE, WRITE)
    second = extended(extended(extended(NEW, COMMIT, 1, noop), COMMIT, 2, WRITE), EXECUTE, WRITE)
    snapshots = Snapshots()
    taken = snapshots.take(first, 2), snapshots.take(second, 2)
    assert [snapshots.covered(snapshot) for snapshot in taken] == [first, second]
    assert without_tag(taken[0]) == without_tag(taken[1]) == Snapshot(2, (("x", 1),))
    assert without_tag(Install((1, 0), taken[0], (), 3)) == Install((1, 0), without_tag(taken[0]), (), 3)
    assert snapshots.covered(Snapshot(2, (("x", 1),))) is None


@pytest.mark.parametrize(
    ("protocol", "bounds", "cause"),
    [
        ("basic-paxos", Bounds(orders=("hand-over:1",)), "--order hand-over:1: basic-paxos has no HandOver"),
        ("multi-paxos", Bounds(orders=("members:0,1",)), "--order members:0,1: multi-paxos has no ChangeMembers"),
        ("basic-paxos", Bounds(crashes=1, damages=1), "--damages 1: basic-paxos does not repair disks"),
    ],
)
def test_faults_that_the_protocol_does_not_support_are_rejected(protocol: str, bounds: Bounds, cause: str) -> None:
    with pytest.raises(ConfigError, match=cause):
        explore(protocol, bounds)


def test_an_empty_disk_can_be_lost() -> None:
    search = Campaign("raft", Bounds(crashes=1, damages=1, commands=1), PLAIN, ()).search()
    nodes, environment = search.begin()
    assert not search.nodes.local(2, nodes[2]).disk
    lost = [move for move, _ in search.steps(nodes, environment) if move.choice == Choice(2, "crash", LOST)]
    assert [search.nodes.local(2, move.node).disk for move in lost] == [{LOST: True}]


def test_an_ignored_admin_command_is_not_a_step() -> None:
    """An ignored command must not count as sent, so that it can still go to a leader later."""
    search = Campaign(
        "raft", Bounds(first_leader=0, timeouts=0, commands=1, orders=("hand-over:1",)), PLAIN, ()
    ).search()
    nodes, environment = search.begin()
    assert [move.choice for move, _ in search.steps(nodes, environment) if move.choice.kind == "order"] == []
