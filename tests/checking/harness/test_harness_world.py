"""The semantics of harness actions: the disk barrier, crashes, recovery and message delivery.

The *disk barrier* is the rule that a send, commit or response waits until its replica's earlier writes are durable.
"""

from collections.abc import Mapping
from typing import Any

import pytest

from consensus_bench.checking.random_runs import World
from consensus_bench.contract import (
    Cluster,
    Command,
    Context,
    Entry,
    Message,
    Options,
    PropertyViolated,
    Replica,
    Snapshot,
    TimerName,
    View,
)


class Do(Message, frozen=True):
    """Carry out a list of context calls: (method, arguments...)."""

    calls: tuple[tuple[Any, ...], ...]


class Ping(Message, frozen=True):
    number: int


class ScriptedReplica(Replica):
    """Makes the context calls that it is sent, and records its other inputs."""

    __slots__ = ("received", "recovered")
    name = "puppet"
    messages = (Do, Ping, Snapshot)

    def __init__(self, me: int, cluster: Cluster, options: Options) -> None:
        super().__init__(me, cluster, options)
        self.received: list[Any] = []
        self.recovered: dict[Any, Any] = {}

    def on_start(self, ctx: Context) -> None:
        pass

    def recover(self, ctx: Context, disk: Mapping[Any, Any]) -> None:
        self.recovered = dict(disk)

    def on_request(self, ctx: Context, command: Command) -> None:
        self.received.append(command)

    def on_timer(self, ctx: Context, name: TimerName) -> None:
        self.received.append((name, ctx.clock_ns))

    def on_do(self, ctx: Context, source: int, message: Do) -> None:
        for name, *arguments in message.calls:
            getattr(ctx, name)(*arguments)

    def on_ping(self, ctx: Context, source: int, message: Ping) -> None:
        self.received.append((source, message.number))

    def on_snapshot(self, ctx: Context, source: int, message: Snapshot) -> None:
        self.received.append((source, message))

    def view(self) -> View:
        return View({0: Entry("accepted", None)}, (0, 0))


WRITE = Command(1, 1, "swap", "x", 5)


class ScriptedCluster:
    """A cluster of three scripted replicas."""

    def __init__(self) -> None:
        self.responses: list[tuple[int, Command, int | None]] = []
        self.world = World(
            ScriptedReplica,
            Options(),
            Cluster(3),
            draw=lambda low, high: low,
            answered=lambda replica, command, result: self.responses.append((replica, command, result)),
            clock=lambda replica: self.world.now_ns + 1000 * replica,
        )
        self.world.start()

    def do(self, replica: int, *calls: tuple[Any, ...]) -> None:
        """Make ``replica`` take one step with these calls."""
        self.world.in_flight.append((replica, replica, Do(calls)))
        self.world.deliver(len(self.world.in_flight) - 1)

    def in_flight(self) -> list[tuple[int, int, int]]:
        """Return (source, to, number) for each message in flight."""
        return [(source, to, ping.number) for source, to, ping in self.world.in_flight if isinstance(ping, Ping)]

    def received(self, replica: int) -> list[Any]:
        """Return the inputs that the replica has received."""
        scripted = self.world.servers[replica].replica
        assert isinstance(scripted, ScriptedReplica)
        return scripted.received


@pytest.fixture
def cluster() -> ScriptedCluster:
    return ScriptedCluster()


def test_a_snapshot_is_delivered_to_its_replica_and_can_be_installed_elsewhere(cluster: ScriptedCluster) -> None:
    """Like an execution, a snapshot waits behind the disk barrier."""
    cluster.do(0, ("persist", 1, WRITE), ("commit", 1, WRITE), ("execute", WRITE), ("take_snapshot", 1))
    assert cluster.world.in_flight == []
    cluster.world.sync(0, 1)
    snapshot = Snapshot(1, (("x", 5),))  # None results are omitted
    assert cluster.world.in_flight == [(0, 0, snapshot)]
    cluster.world.deliver(0)
    assert cluster.received(0) == [(0, snapshot)]
    read = Command(2, 1, "get", "x")
    cluster.do(1, ("install", snapshot), ("read", read), ("answer", read))
    assert cluster.responses == [(1, read, 5)]


def test_a_send_waits_for_the_writes_of_its_own_handler(cluster: ScriptedCluster) -> None:
    cluster.do(0, ("persist", "a", 1), ("send", 1, Ping(1)))
    assert cluster.in_flight() == []
    cluster.world.sync(0, 1)
    assert cluster.in_flight() == [(0, 1, 1)]


def test_a_send_before_the_first_write_does_not_wait_for_it(cluster: ScriptedCluster) -> None:
    """The barrier follows program order."""
    cluster.do(0, ("send", 1, Ping(1)), ("persist", "a", 1), ("send", 1, Ping(2)))
    assert cluster.in_flight() == [(0, 1, 1)]
    cluster.do(0, ("send", 1, Ping(3)), ("persist", "b", 1))
    cluster.world.sync(0, 1)
    assert cluster.in_flight() == [(0, 1, 1), (0, 1, 2), (0, 1, 3)]


def test_a_send_without_a_write_waits_for_every_earlier_write(cluster: ScriptedCluster) -> None:
    """The barrier is cumulative: the second handler wrote nothing."""
    cluster.do(0, ("persist", "a", 1))
    cluster.do(0, ("persist", "b", 1))
    cluster.do(0, ("broadcast", [1, 2], Ping(1)))
    cluster.world.sync(0, 1)
    assert cluster.in_flight() == []
    cluster.world.sync(0, 1)
    assert cluster.in_flight() == [(0, 1, 1), (0, 2, 1)]


def test_an_unsynced_send_does_not_wait_for_the_disk(cluster: ScriptedCluster) -> None:
    cluster.do(0, ("persist", "a", 1), ("send_unsynced", 1, Ping(1)), ("broadcast_unsynced", (1, 2), Ping(2)))
    assert cluster.in_flight() == [(0, 1, 1), (0, 1, 2), (0, 2, 2)]


def test_a_send_does_not_wait_for_another_replicas_disk(cluster: ScriptedCluster) -> None:
    cluster.do(0, ("persist", "a", 1))
    cluster.do(1, ("send", 2, Ping(1)))
    assert cluster.in_flight() == [(1, 2, 1)]


def test_commit_execution_and_response_wait_for_the_disk(cluster: ScriptedCluster) -> None:
    cluster.do(0, ("persist", 1, WRITE), ("commit", 1, WRITE), ("execute", WRITE), ("answer", WRITE))
    assert (cluster.world.summary.commits, cluster.responses) == (0, [])
    cluster.world.sync(0, 1)
    assert (cluster.world.summary.commits, cluster.world.summary.executions) == (1, 1)
    assert cluster.responses == [(0, WRITE, None)]
    assert cluster.world.servers[0].store == {"x": 5}


def test_a_crash_drops_waiting_effects_and_keeps_a_prefix_of_writes(cluster: ScriptedCluster) -> None:
    cluster.do(0, ("persist", "a", 1), ("persist", "b", 1), ("send", 1, Ping(1)))
    cluster.do(0, ("persist", "a", 2), ("forget", "b"), ("send", 1, Ping(2)))
    cluster.do(0, ("persist", "c", 3), ("send", 1, Ping(3)))
    cluster.world.crash(0, survive=2)
    assert cluster.in_flight() == []
    cluster.world.restart(0)
    scripted = cluster.world.servers[0].replica
    assert isinstance(scripted, ScriptedReplica)
    assert scripted.recovered == {"a": 2}
    summary = cluster.world.summary
    assert (summary.records_survived, summary.records_lost, summary.effects_lost) == (2, 1, 3)


def test_a_restarted_replica_does_not_wait_for_lost_writes(cluster: ScriptedCluster) -> None:
    cluster.do(0, ("persist", "a", 1))
    cluster.world.crash(0)
    cluster.world.restart(0)
    cluster.do(0, ("send", 1, Ping(1)))
    assert cluster.in_flight() == [(0, 1, 1)]
    cluster.do(0, ("persist", "b", 1), ("send", 1, Ping(2)))
    assert len(cluster.in_flight()) == 1
    cluster.world.sync(0, 1)
    assert len(cluster.in_flight()) == 2


def test_a_crash_empties_the_state_machine_and_disarms_timers(cluster: ScriptedCluster) -> None:
    cluster.do(0, ("commit", 1, WRITE), ("execute", WRITE), ("set_timer", "t", 5))
    cluster.world.crash(0)
    server = cluster.world.servers[0]
    assert (server.store, server.results, server.timers, server.executed) == ({}, {}, {}, 0)


def test_a_crashed_replica_loses_incoming_and_self_addressed_messages(cluster: ScriptedCluster) -> None:
    cluster.do(0, ("send", 0, Ping(1)), ("send", 1, Ping(2)))
    cluster.do(1, ("send", 0, Ping(3)), ("send", 0, Ping(4)))
    cluster.world.crash(0)
    assert cluster.in_flight() == [(0, 1, 2), (1, 0, 3), (1, 0, 4)]
    cluster.world.deliver(1)
    cluster.world.restart(0)
    assert cluster.in_flight() == [(0, 1, 2), (1, 0, 4)]
    cluster.world.deliver(1)
    assert cluster.received(0) == [(1, 4)]


def test_messages_can_be_reordered_duplicated_and_dropped(cluster: ScriptedCluster) -> None:
    for number in (1, 2, 3):
        cluster.do(0, ("send", 1, Ping(number)))
    cluster.world.deliver(1, keep=True)
    cluster.world.deliver(1)
    cluster.world.drop(0)
    cluster.world.deliver(0)
    assert cluster.received(1) == [(0, 2), (0, 2), (0, 3)]
    assert cluster.world.in_flight == []


def test_a_request_travels_like_a_message(cluster: ScriptedCluster) -> None:
    cluster.world.request(2, WRITE)
    assert cluster.received(2) == []
    cluster.world.deliver(0)
    assert cluster.received(2) == [WRITE]


def test_a_timer_fires_once_with_the_replicas_own_clock(cluster: ScriptedCluster) -> None:
    cluster.do(1, ("set_timer", "t", 50, 90), ("set_timer", "u", 10), ("cancel_timer", "u"), ("cancel_timer", "v"))
    assert cluster.world.servers[1].timers == {"t": 50}
    cluster.world.now_ns = 60
    cluster.world.fire(1, "t")
    assert cluster.received(1) == [("t", 1060)]
    assert cluster.world.servers[1].timers == {}


def test_a_response_without_execution_is_a_violation(cluster: ScriptedCluster) -> None:
    with pytest.raises(PropertyViolated, match="has not executed"):
        cluster.do(0, ("answer", WRITE))


def test_the_verifier_sees_commits_and_restarts(cluster: ScriptedCluster) -> None:
    cluster.do(0, ("commit", 1, WRITE), ("execute", WRITE))
    cluster.world.crash(0)
    cluster.world.restart(0)
    cluster.do(0, ("commit", 1, WRITE), ("execute", WRITE))
    with pytest.raises(PropertyViolated, match="agreement"):
        cluster.do(1, ("commit", 1, Command(2, 1, "put", "x", 9)))
