"""The verifier's checks on taking and installing snapshots."""

import pytest
from text_checks import in_order

from consensus_bench.contract import NOOP, Command, PropertyViolated, ProtocolBug, Snapshot
from consensus_bench.verification import Verifier

A, B, C = (Command(client, 1, "put", "k", client) for client in (1, 2, 3))


def committed(*commands: Command) -> Verifier:
    """Return a verifier in which replica 0 has committed ``commands`` from position 1."""
    verifier = Verifier(3, "log")
    for position, command in enumerate(commands, 1):
        verifier.committed(0, position, command)
    return verifier


def taken(*commands: Command, position: int) -> tuple[Verifier, Snapshot]:
    """Commit ``commands`` at replica 0, execute up to ``position`` and take a snapshot."""
    verifier = committed(*commands)
    for command in commands[:position]:
        verifier.executed(0, command)
    snapshot = Snapshot(position, (("k", commands[position - 1].value),))
    verifier.snapshot(0, snapshot)
    return verifier, snapshot


def test_replica_resumes_from_an_installed_snapshot() -> None:
    verifier = committed(A, NOOP, B)
    verifier.executed(0, A)
    snapshot = Snapshot(2, (("k", 1),))
    verifier.snapshot(0, snapshot)
    verifier.installed(1, snapshot)
    verifier.committed(1, 3, B)
    verifier.executed(1, B)
    assert {check.verdict for check in verifier.finish()} == {"holds"}


def test_snapshot_position_must_match_the_executed_prefix() -> None:
    verifier = committed(A, B)
    verifier.executed(0, A)
    for position in (0, 2):
        with pytest.raises(PropertyViolated, match="validity") as caught:
            verifier.snapshot(0, Snapshot(position, ()))
        assert "up to 1" in caught.value.detail


def test_snapshots_at_one_position_must_be_equal() -> None:
    verifier = committed(A)
    verifier.executed(0, A)
    verifier.snapshot(0, Snapshot(1, (("k", 1),)))
    with pytest.raises(PropertyViolated, match="execution order"):
        verifier.installed(1, Snapshot(1, (("k", 2),)))


def test_snapshot_must_not_cover_uncommitted_positions() -> None:
    with pytest.raises(PropertyViolated, match=in_order("snapshot", "position 2", 2, "chosen")):
        committed(A).installed(1, Snapshot(2, ()))


def test_installed_snapshot_must_have_been_taken() -> None:
    """The position is chosen, but the snapshot's contents cannot be verified."""
    with pytest.raises(PropertyViolated, match="validity") as caught:
        committed(A).installed(1, Snapshot(1, (("k", 99),)))
    assert "no replica took" in caught.value.detail


def test_installing_a_stale_snapshot_is_a_violation() -> None:
    verifier = committed(A, B)
    for command in (A, B):
        verifier.executed(0, command)
    with pytest.raises(PropertyViolated, match="rolls back"):
        verifier.installed(0, Snapshot(1, (("k", 1),)))


def test_commands_in_a_snapshot_must_not_execute_again() -> None:
    verifier, snapshot = taken(A, B, position=1)
    verifier.installed(1, snapshot)
    verifier.committed(1, 2, B)
    with pytest.raises(PropertyViolated, match="exactly once"):
        verifier.executed(1, A)


def test_older_snapshot_may_be_installed_after_a_restart() -> None:
    verifier, snapshot = taken(A, B, position=1)
    verifier.executed(0, B)
    verifier.restarted(0)
    verifier.installed(0, snapshot)
    verifier.committed(0, 2, B)
    verifier.executed(0, B)
    assert verifier.executions(0) == 2


def test_install_preserves_commits_beyond_the_snapshot() -> None:
    verifier, snapshot = taken(A, B, C, position=2)
    verifier.committed(1, 3, C)
    verifier.installed(1, snapshot)
    verifier.executed(1, C)
    assert verifier.executions(1) == 3


def test_single_decision_protocols_have_no_snapshots() -> None:
    with pytest.raises(ProtocolBug, match="log"):
        Verifier(3, "single").installed(0, Snapshot(1, ()))


def graph_snapshot() -> tuple[Verifier, Snapshot]:
    """Replica 0 has executed A and B, and taken a snapshot."""
    verifier = Verifier(3, "graph")
    for number, command in enumerate((A, B)):
        verifier.committed(0, (0, number), command)
        verifier.executed(0, command)
    snapshot = Snapshot(2, (("k", 2),))
    verifier.snapshot(0, snapshot)
    return verifier, snapshot


def test_graph_snapshot_covers_the_executed_commands() -> None:
    verifier, snapshot = graph_snapshot()
    verifier.installed(1, snapshot)
    assert verifier.has_executed(1, A) and verifier.has_executed(1, B) and verifier.executions(1) == 2
    verifier.committed(1, (1, 0), C)
    verifier.executed(1, C)
    with pytest.raises(PropertyViolated, match="exactly once"):
        verifier.executed(1, A)


def test_equal_graph_snapshots_may_cover_different_commands() -> None:
    """Replicas 0 and 1 execute different reads, which leave the same state."""
    verifier = Verifier(4, "graph")
    reads = [Command(client, 1, "get", "k") for client in (1, 2)]
    snapshots = [Snapshot(1, ()), Snapshot(1, ())]
    for replica, (read, snapshot) in enumerate(zip(reads, snapshots, strict=True)):
        verifier.committed(replica, (replica, 0), read)
        verifier.executed(replica, read)
        verifier.snapshot(replica, snapshot)
    for replica in (0, 1):
        verifier.installed(replica + 2, snapshots[replica])
        assert [verifier.has_executed(replica + 2, read) for read in reads] == [replica == 0, replica == 1]
        verifier.committed(replica + 2, (1 - replica, 0), reads[1 - replica])
        verifier.executed(replica + 2, reads[1 - replica])


def test_unknown_or_stale_graph_snapshot_is_a_violation() -> None:
    verifier, snapshot = graph_snapshot()
    with pytest.raises(PropertyViolated, match="no replica took"):
        verifier.installed(1, Snapshot(2, (("k", 1),)))
    verifier.committed(1, (1, 0), C)
    with pytest.raises(PropertyViolated, match="execution order"):
        verifier.executed(1, C)  # skips the two earlier writes to its key
    verifier.installed(2, snapshot)
    verifier.committed(2, (1, 0), C)
    verifier.executed(2, C)
    with pytest.raises(PropertyViolated, match="rolls back"):
        verifier.installed(2, snapshot)
