"""With local reads, a Raft leader sends its learners each new commit index without waiting for a heartbeat."""

from typing import Any

import pytest
from paxos_network import Network, put
from raft_network import MS, A, B, C

from consensus_bench.contract import OPERATOR, ChangeMembers
from consensus_bench.protocols.raft import Raft
from consensus_bench.protocols.raft.core import Appended, AppendEntries
from consensus_bench.protocols.raft.etcd import RaftEtcd
from consensus_bench.protocols.raft.flow_control import PAUSED, PROBE
from consensus_bench.protocols.raft.snapshots import InstallSnapshot
from consensus_bench.protocols.raft.thrifty import AppendNoAck

VOTERS, LEARNER = (0, 1, 2), 3


class Cluster(Network):
    """Three voters and a learner. Replica 0 campaigns first."""

    def __init__(self, protocol: Any = Raft, **settings: Any) -> None:
        super().__init__(protocol, 4, 0, **{"learners": (LEARNER,), "reads": "local", **settings})

    def hold(self) -> list[Any]:
        """Let the voters finish. Return the messages to the learner, which stay in flight."""
        flight = self.world.in_flight
        while others := [packet for packet in flight if packet[1] != LEARNER]:
            source, to, message = others[0]
            self.deliver(source, to, type(message))
        return [message for _, _, message in flight]

    def commit_indexes(self) -> list[int]:
        return [self.replica(me).commit_index for me in range(4)]


def elected(protocol: Any = Raft, **settings: Any) -> Cluster:
    """Return a cluster in which every replica has committed the no-op of leader 0."""
    cluster = Cluster(protocol, **settings)
    cluster.exchange()
    cluster.fire(0, "heartbeat")
    cluster.exchange()
    assert cluster.commit_indexes() == [1, 1, 1, 1]
    return cluster


def notices(messages: list[Any]) -> list[tuple[int, int]]:
    """Return the previous index and the commit index of each commit notice."""
    appends = [message.append for message in messages if type(message) is AppendNoAck]
    return [(append.prev_log_index, append.commit_index) for append in appends if not append.entries]


@pytest.mark.parametrize(
    ("protocol", "settings", "expected"),
    [
        (Raft, {}, [2, 1, 1, 2]),
        (Raft, {"thrifty": True}, [2, 1, 1, 2]),
        (Raft, {"witnesses": (2,)}, [2, 1, 1, 2]),
        (Raft, {"reads": "index"}, [2, 1, 1, 1]),
        (RaftEtcd, {}, [2, 2, 2, 2]),
    ],
)
def test_who_hears_of_a_commit_at_once(protocol: Any, settings: dict[str, Any], expected: list[int]) -> None:
    cluster = elected(protocol, **settings)
    cluster.submit(0, A)
    cluster.exchange()
    assert cluster.commit_indexes() == expected


def test_a_notice_commits_no_more_than_the_leader_has_and_is_not_acknowledged() -> None:
    cluster = elected()
    cluster.submit(0, A, B)
    for _ in range(2):
        cluster.deliver(0, LEARNER, AppendEntries)
        cluster.drop(LEARNER, 0, Appended)
    cluster.drop(0, 1, AppendEntries)
    cluster.deliver(0, 2, AppendEntries)
    cluster.drop(0, 2, AppendEntries)
    cluster.drop(0, 1, AppendEntries)
    assert notices(cluster.hold()) == [(3, 2)]
    cluster.deliver(0, LEARNER, AppendNoAck)
    assert cluster.commit_indexes() == [2, 1, 1, 2] and not cluster.world.in_flight


def test_a_notice_does_not_commit_the_entry_of_another_leader() -> None:
    """The learner has A at index 2, where leader 1 commits its no-op. It gets a notice but not the no-op."""
    cluster = elected()
    cluster.submit(0, A)
    cluster.exchange(among=(0, LEARNER))
    cluster.now_ns += 3000 * MS
    cluster.fire(1, "election")
    cluster.exchange(among=(1, 2))
    assert cluster.commit_indexes() == [1, 2, 1, 1]
    cluster.world.in_flight.append((1, LEARNER, AppendNoAck(AppendEntries(2, 2, 2, (), 2))))
    cluster.deliver(1, LEARNER, AppendNoAck)
    assert cluster.replica(LEARNER).commit_index == 1 and cluster.replica(LEARNER).log.entries[1].command == A


def test_a_notice_reveals_a_lost_entry() -> None:
    cluster = elected()
    cluster.submit(0, A)
    cluster.drop(0, LEARNER, AppendEntries)
    cluster.hold()
    cluster.deliver(0, LEARNER, AppendNoAck)
    assert cluster.replica(LEARNER).commit_index == 1
    cluster.exchange()
    assert cluster.replica(LEARNER).commit_index == 2


def test_a_learner_that_is_probed_during_a_commit_hears_of_it_when_it_responds() -> None:
    cluster = Cluster()
    assert notices(cluster.hold()) == [] and cluster.commit_indexes() == [1, 0, 0, 0]
    cluster.exchange()
    assert cluster.commit_indexes() == [1, 0, 0, 1]


@pytest.mark.parametrize(
    ("settings", "expected"),
    [({"max_inflight": 1}, [(2, 2)]), ({"max_inflight": 2}, [(3, 2), (3, 3)]), ({"window": 2}, [(3, 2), (3, 3)])],
)
def test_a_paused_learner_hears_only_of_the_entries_that_it_was_sent(
    settings: dict[str, Any], expected: list[tuple[int, int]]
) -> None:
    cluster = elected(**settings)
    cluster.submit(0, A, B, C)
    cluster.hold()
    for sequence in range(1, 11):
        cluster.submit(0, put(sequence))
        cluster.hold()
    assert cluster.replica(0).commit_index == 14 and cluster.replica(0).progress[LEARNER].state == PAUSED
    assert notices(cluster.hold()) == expected
    cluster.exchange(keep=Appended)
    assert cluster.replica(LEARNER).commit_index == expected[-1][1]


def test_a_learner_that_is_down_or_awaits_a_snapshot_gets_no_notices() -> None:
    cluster = elected(snapshot_every=2)
    for sequence in range(1, 9):
        cluster.submit(0, put(sequence))
        cluster.exchange(among=VOTERS)
    for _ in range(2):
        cluster.fire(0, "retry")
    assert cluster.replica(0).progress[LEARNER].state == PROBE
    cluster.submit(0, A)
    assert [type(message) for message in cluster.hold()] == [InstallSnapshot]
    cluster.exchange()
    assert cluster.replica(LEARNER).commit_index == 10


def test_a_leader_reports_the_commit_of_its_own_removal() -> None:
    cluster = elected()
    cluster.world.in_flight.append((OPERATOR, 0, ChangeMembers((1, 2))))
    assert notices(cluster.hold()) == [(2, 2), (3, 3)] and cluster.world.leaders() == [1]
