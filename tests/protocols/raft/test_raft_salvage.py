"""Raft can restore unreadable entries without a leader, and repair a lost vote while removed servers are down."""

from itertools import product

import pytest
from raft_damage import damage, restarted, sent
from raft_network import PLAIN, A, B, C, D, RaftNetwork, disk, entries, violated

from consensus_bench.checking.attacks.rules import with_part
from consensus_bench.contract import CORRUPT, LOST, OPERATOR, ChangeMembers, Context
from consensus_bench.contract.steps import Deliver, step
from consensus_bench.protocols.raft import Raft
from consensus_bench.protocols.raft.core import AppendEntries, RequestVote, Vote
from consensus_bench.protocols.raft.repair.barrier import AskBarrier, Barrier, BarrierCommitted
from consensus_bench.protocols.raft.repair.salvage import GapEntries


def run_repair(network: RaftNetwork, among: tuple[int, ...]) -> None:
    for _ in range(3):
        network.exchange(among)
        for me in among:
            if network.replica(me).repair.is_damaged():
                network.fire(me, "ask")
            elif network.replica(me).role == "leader":
                network.fire(me, "heartbeat")
    network.exchange(among)


@pytest.mark.parametrize(("first", "second"), [*product((1, 2, 3), repeat=2), (4, 2), (2, 5)])
def test_entries_that_only_two_damaged_servers_hold_survive(first: int, second: int) -> None:
    network = RaftNetwork()
    network.elect(0)
    network.submit(0, A, B)
    network.exchange()
    network.submit(0, C, D)
    network.exchange(among=(0, 1))
    log = network.replica(0).log.entries[:]
    for me, index in enumerate((first, second)):
        damage(network, me, {index: CORRUPT})
        network.fire(me, "ask")
        network.exchange(among=())
        network.crash(me)
    run_repair(network, (0, 1, 2))
    network.elect(0)
    assert network.leaders() == [0]
    for me in range(3):
        assert network.replica(me).log.entries[:5] == log
        assert not {"repair", "salvage"} & network.world.servers[me].disk.keys()


@pytest.mark.parametrize(("holders", "leaders"), [((0, 1, 2), [2]), ((0, 1), [])])
def test_servers_without_their_last_entry_elect_only_one_that_has_it(
    holders: tuple[int, ...], leaders: list[int]
) -> None:
    network = RaftNetwork()
    network.elect(0)
    network.submit(0, A)
    network.exchange(holders)
    for me in (0, 1):
        damage(network, me, {2: CORRUPT})
    network.elect(2)
    assert network.leaders() == leaders


@pytest.mark.parametrize(("unreadable", "bound"), [(2, (2, 4)), (4, (3, 4))])
def test_a_damaged_server_compares_candidates_with_its_repair_goal(unreadable: int, bound: tuple[int, int]) -> None:
    for term, index in product(range(1, 5), range(2, 6)):
        raft, _ = restarted({**disk([1, 1, 2, 2], 3), unreadable: CORRUPT})
        [vote] = sent(step(raft, Deliver(2, RequestVote(5, index, term))), Vote)
        assert vote.granted == ((term, index) >= bound)


@pytest.mark.parametrize(
    ("peer", "restored"),
    [([1, 3], [1, 3, 3, 3]), ([1, 1, 3], [1, 1, 3, 3]), ([1, 2], [1, 2]), ([2, 3], [1]), ([1, 4], [1])],
)
def test_entries_of_different_logs_are_never_joined(peer: list[int], restored: list[int]) -> None:
    raft, _ = restarted({**disk([1, 3, 3, 3]), 2: CORRUPT})
    step(raft, Deliver(0, GapEntries(1, peer[0], entries(peer)[1:])))
    assert tuple(raft.log.entries) == entries(restored)
    assert raft.repair.is_damaged() == (len(restored) < 4)


@pytest.mark.parametrize("unreadable", [2, 3, 4])
def test_a_deposed_leader_with_a_damaged_tail_is_repaired_and_leads_again(unreadable: int) -> None:
    network = RaftNetwork()
    network.elect(2)
    network.submit(2, A, B, C)
    network.exchange(among=())
    network.elect(1, among=(0, 1))
    network.fire(1, "heartbeat")
    network.deliver(1, 2, AppendEntries)
    network.exchange(among=())
    damage(network, 2, {unreadable: CORRUPT})
    network.fire(1, "heartbeat")
    network.exchange()
    assert not network.replica(2).repair.is_damaged()
    network.elect(2, among=(0, 2))
    assert network.terms(0) == [1, 2, 3]


def after_membership_change(protocol: type[Raft], first_members: int) -> RaftNetwork:
    """Return five servers after a change to the members {0, 1, 2}, with 0 as leader."""
    network = RaftNetwork(protocol, 5, **PLAIN, first_members=first_members)
    network.elect(0)
    network.world.in_flight.append((OPERATOR, 0, ChangeMembers((0, 1, 2))))
    network.exchange()
    assert network.replica(4).membership.members == (0b111,)
    return network


@pytest.mark.parametrize("first_members", [1, 2, 4, 5])
def test_a_lost_disk_is_repaired_by_the_current_members(first_members: int) -> None:
    network = after_membership_change(Raft, first_members)
    damage(network, 0, {LOST: None})
    network.elect(1, among=(1, 2))
    for _ in range(2):
        run_repair(network, (0, 1, 2))
    network.elect(0, among=(0, 2))
    network.submit(0, A)
    network.exchange(among=(0, 2))
    assert (0, A) in network.responses


@with_part(Raft)
class SkipsTheBarrier(Barrier):
    """Rejoins as soon as the leader has replied, without a barrier."""

    __slots__ = ()

    def on_ask_barrier(self, raft: Raft, ctx: Context, source: int, message: AskBarrier) -> None:
        ctx.send(source, BarrierCommitted(message.term, message.index))


def removed_server_holds_the_forgotten_vote(protocol: type[Raft]) -> None:
    """The removed server 4 campaigns. Server 1 votes for it, loses its disk, rejoins and acknowledges A. Then the
    delayed RequestVote reaches 2, whose vote would elect 4 without A."""
    network = after_membership_change(protocol, 5)
    network.fire(4, "election")
    [late] = [packet for packet in network.in_flight(RequestVote) if packet[1] == 2]
    network.exchange(among=(1, 4))
    damage(network, 1, {LOST: None})
    for _ in range(2):
        run_repair(network, (0, 1, 2))
    network.submit(0, A)
    network.exchange(among=(0, 1))
    assert (0, A) in network.responses
    network.world.in_flight.append(late)
    network.exchange(among=(1, 2, 4))


def unreachable_server_holds_the_forgotten_vote(protocol: type[Raft]) -> None:
    """Server 4 campaigns. Server 1 votes for it, loses its disk, rejoins without it and acknowledges A, as does 2. Then
    the delayed RequestVote reaches 3, whose vote would elect 4 without A."""
    network = RaftNetwork(protocol, 5, **PLAIN)
    network.elect(0)
    network.fire(4, "election")
    [late] = [packet for packet in network.in_flight(RequestVote) if packet[1] == 3]
    network.exchange(among=(1, 4))
    damage(network, 1, {LOST: None})
    for _ in range(2):
        run_repair(network, (0, 1, 2, 3))
    network.submit(0, A)
    network.exchange(among=(0, 1, 2))
    assert (0, A) in network.responses
    network.world.in_flight.append(late)
    network.exchange(among=(1, 3, 4))


@pytest.mark.parametrize(
    "schedule", [removed_server_holds_the_forgotten_vote, unreachable_server_holds_the_forgotten_vote]
)
def test_the_barrier_voids_a_forgotten_vote(schedule) -> None:
    assert violated(schedule, Raft) is None
    assert violated(schedule, SkipsTheBarrier) == "agreement"


def test_a_second_corruption_during_repair_keeps_a_goal_that_covers_it() -> None:
    network = RaftNetwork()
    network.restart_with_logs([[1] * 5] * 3, 2)
    for me, index in product((0, 1), (4, 2)):
        damage(network, me, {index: CORRUPT})
        network.fire(me, "ask")
        network.exchange(among=())
        assert network.replica(me).repair.goal == (1, 5)
    run_repair(network, (0, 1, 2))
    network.elect(0)
    assert network.leaders() == [0]
