"""Local reads in written schedules, crossed with faults and the other extensions."""

from itertools import count
from typing import Any, Literal

import msgspec
import pytest
from paxos_network import Network, put

from consensus_bench.contract import LOST, OPERATOR, ChangeMembers, Command, PropertyViolated, Snapshot
from consensus_bench.protocols.epaxos import EPaxos
from consensus_bench.protocols.multi_paxos import MultiPaxos
from consensus_bench.protocols.raft import Raft
from consensus_bench.protocols.raft.raft import RaftOptions
from consensus_bench.verification.local_reads import CONSISTENT_PREFIX, LocalReads

A, B, C = (put(1, client=client) for client in (1, 2, 3))
NO_RESPONSE = "no response"
SECOND = 1_000_000_000
all_protocols = pytest.mark.parametrize("protocol", [Raft, MultiPaxos, EPaxos])


class Cluster(Network):
    """Three replicas that have all executed A. Replica 0 leads, if the protocol has a leader."""

    def __init__(self, protocol: Any, **settings: Any) -> None:
        super().__init__(protocol, 3, 0, **{"reads": "local", **settings})
        self.values: dict[Command, int | None] = {}
        self.world.answered = lambda _replica, command, value: self.values.__setitem__(command, value)
        self._gets = (Command(9, sequence, "get", "x") for sequence in count(1))
        self.exchange()
        self.write(A)

    def write(self, command: Command, among: Any = None) -> None:
        self.submit(0, command)
        self.exchange(among)
        self.tick(among)
        assert command in self.values

    def tick(self, among: Any = None, times: int = 1) -> None:
        """Fire the periodic timers and deliver their messages."""
        for _ in range(times):
            self.now_ns += SECOND // 10
            for me, server in enumerate(self.world.servers):
                for timer in sorted({"heartbeat", "retry", "ask", "tick"} & set(server.timers)):
                    self.fire(me, timer)
            self.exchange(among)

    def read(self, me: int) -> Any:
        """Submit a new get, and return its immediate result. ``last`` is that get."""
        self.last = next(self._gets)
        self.submit(me, self.last)
        return self.values.get(self.last, NO_RESPONSE)

    def lose_disk(self, me: int) -> None:
        self.world.crash(me)
        self.world.damage(me, LOST)
        self.world.restart(me)
        self._sync()


@all_protocols
def test_every_replica_responds_without_a_message(protocol):
    cluster = Cluster(protocol)
    assert [cluster.read(me) for me in range(3)] == [A.value] * 3
    assert not cluster.world.in_flight


@all_protocols
@pytest.mark.parametrize("skew_s", [0, -100, 100])
def test_a_partitioned_replica_is_stale_until_it_catches_up(protocol, skew_s):
    cluster = Cluster(protocol)
    cluster.world.clock = lambda replica: cluster.now_ns + (skew_s * SECOND if replica == 2 else 0)
    cluster.write(B, among=(0, 1))
    assert [cluster.read(me) for me in range(3)] == [B.value, B.value, A.value]
    cluster.tick(times=20)
    assert cluster.read(2) == B.value


@pytest.mark.parametrize("protocol", [Raft, MultiPaxos])
def test_a_replica_without_a_leader_responds(protocol):
    cluster = Cluster(protocol)
    cluster.fire(2, "election")
    cluster.exchange(among=(2,))
    assert cluster.world.view(2).leader is None
    assert cluster.read(2) == A.value


@all_protocols
def test_an_accepted_write_is_invisible_under_a_one_way_partition(protocol):
    """The messages of replica 0 arrive, but none reaches it, so B is on every disk and uncommitted."""
    cluster = Cluster(protocol)
    cluster.submit(0, B)
    for source, to, message in list(cluster.world.in_flight):
        cluster.deliver(source, to, type(message))
    cluster.exchange(among=())
    assert all(B in [entry.command for entry in view.entries.values()] for view in cluster.world.views().values())
    assert [cluster.read(me) for me in range(3)] == [A.value] * 3


@all_protocols
@pytest.mark.parametrize(("on_quorum", "seen"), [(False, A), (True, B)])
def test_a_read_neither_waits_for_a_stalled_disk_nor_sees_what_does(protocol, on_quorum, seen):
    cluster = Cluster(protocol, respond_on_quorum=on_quorum)
    cluster.stalled_disks.add(2)
    cluster.write(B)
    cluster.write(Command(7, 1, "put", "y", 1))  # carries the commit index
    assert cluster.world.servers[2].waiting and cluster.read(2) == seen.value
    cluster.stalled_disks.clear()
    cluster.tick()
    assert cluster.read(2) == B.value


@all_protocols
@pytest.mark.parametrize("snapshot_every", [0, 1])
@pytest.mark.parametrize("lose_disk", [False, True])
def test_a_restarted_replica_does_not_report_an_old_key_as_missing(protocol, snapshot_every, lose_disk):
    cluster = Cluster(protocol, snapshot_every=snapshot_every)
    cluster.write(B)
    cluster.write(C)
    cluster.lose_disk(2) if lose_disk else cluster.crash(2)
    assert cluster.read(2) in ((NO_RESPONSE,) if lose_disk else (NO_RESPONSE, B.value, C.value))
    first = cluster.last
    cluster.tick(times=30)
    assert cluster.values[first] in (B.value, C.value)
    assert cluster.read(2) == C.value


def test_epaxos_serves_no_local_read_until_its_repaired_disk_is_durable():
    cluster = Cluster(EPaxos)
    cluster.lose_disk(2)
    while cluster.world.servers[2].replica.repair.lost:
        cluster.exchange()
        cluster.world.fire(2, "tick")
    assert cluster.world.servers[2].pending
    assert cluster.read(2) == NO_RESPONSE
    early = cluster.last
    cluster.exchange()
    assert (cluster.values[early], cluster.read(2)) == (A.value, A.value)


@pytest.mark.parametrize("protocol", [Raft, MultiPaxos])
def test_a_read_sees_an_installed_snapshot(protocol):
    cluster = Cluster(protocol, snapshot_every=1)
    writes = [put(sequence, client=4) for sequence in range(1, 7)]
    for write in writes:
        cluster.write(write, among=(0, 1))
    assert cluster.read(2) == A.value
    cluster.tick(times=20)
    assert any(name.startswith("Install") for name in cluster.world.summary.messages)
    assert cluster.read(2) == writes[-1].value


def test_a_removed_server_keeps_serving_its_last_state():
    cluster = Cluster(Raft)
    cluster.world.receive((OPERATOR, 0, ChangeMembers((0, 1))))
    cluster.tick(times=3)
    assert cluster.world.view(0).members == (0b011,)
    cluster.write(B, among=(0, 1))
    assert [cluster.read(me) for me in range(3)] == [B.value, B.value, A.value]


def test_a_server_serves_reads_before_it_is_a_member():
    assert Cluster(Raft, first_members=2).read(2) == A.value


@all_protocols
def test_a_retry_at_another_replica_may_return_an_older_value(protocol):
    cluster = Cluster(protocol)
    cluster.write(B, among=(0, 1))
    assert cluster.read(0) == B.value
    cluster.submit(2, cluster.last)
    assert cluster.values[cluster.last] == A.value


class _LocalByDefault(RaftOptions, frozen=True, kw_only=True):
    reads: Literal["log", "index", "lease", "local"] = "local"


def test_a_default_does_not_select_the_weaker_check():
    protocol = type("Weak", (Raft,), {"__slots__": (), "options_type": _LocalByDefault})
    with pytest.raises(PropertyViolated, match="not selected"):
        Cluster(protocol).read(1)


def test_the_checker_rejects_values_outside_the_replicas_prefix():
    checker, get = LocalReads(2), Command(9, 1, "get", "x")
    checker.executed(0, A, 10)
    checker.executed(0, B, 20)
    checker.executed(1, A, 30)
    assert checker.read(1, get, A.value, 50) == (30, True)
    assert checker.read(1, msgspec.structs.replace(get, key="y"), None, 50) == (30, False)
    assert checker.read(0, get, B.value, 50) == (0, False)
    for replica, value in ((0, A.value), (0, None), (1, B.value), (1, C.value)):
        with pytest.raises(PropertyViolated, match=CONSISTENT_PREFIX):
            checker.read(replica, get, value, 50)
    checker.restarted(1)
    assert checker.read(1, get, None, 50) == (40, True)
    checker.installed(1, Snapshot(2, (("x", B.value),)))
    assert checker.read(1, get, B.value, 60) == (0, False)
    with pytest.raises(PropertyViolated, match=CONSISTENT_PREFIX):
        checker.installed(1, Snapshot(3, (("x", C.value),)))
