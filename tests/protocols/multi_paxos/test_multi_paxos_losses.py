"""A reply counts toward a quorum only if its sender has not lost its disk since."""

import multi_paxos_mutants as mutants
import pytest
from paxos_network import Network, damage_disk, put, violated

from consensus_bench.contract import Replica
from consensus_bench.protocols.multi_paxos import MultiPaxos
from consensus_bench.protocols.multi_paxos.core import Prepare, Promise
from consensus_bench.protocols.multi_paxos.repair.relay import RelayedReply
from consensus_bench.protocols.multi_paxos.repair.repair import RepairQuery

A, B = (put(1, client=client) for client in (1, 2))


def promised_and_lost(protocol: type[Replica], size: int = 5, **settings) -> Network:
    """Replica 0 leads. The last replica campaigns and gets the promise of 1, which then loses its disk."""
    network = Network(protocol, size, first_leader=0, **settings)
    network.exchange()
    candidate = size - 1
    network.fire(candidate, "election")
    network.exchange(among={1, candidate})
    assert sorted(network.replica(candidate).promises) == [1, candidate]
    damage_disk(network, 1)
    return network


def both_ballots_choose(network: Network, with_leader: set[int], with_candidate: set[int]) -> Network:
    """The candidate retries. Then leader 0 proposes A, and the candidate B. Only replica 1 is in both quorums."""
    candidate = max(with_candidate)
    network.fire(candidate, "retry")
    network.exchange(among=with_candidate - {1})
    network.submit(0, A)
    network.exchange(among=with_leader)
    network.submit(candidate, B)
    network.exchange(among=with_candidate)
    return network


def forgotten_promise(protocol: type[Replica]) -> Network:
    """Replicas 0, 2 and 3 repair 1 at the old ballot. Then 3 promises, and would complete the candidate's quorum."""
    network = promised_and_lost(protocol)
    network.exchange(among={0, 1, 2, 3})
    assert network.replica(1).promised == (1, 0)
    return both_ballots_choose(network, {0, 1, 2}, {1, 3, 4})


def forgotten_promise_arrives_last(protocol: type[Replica]) -> Network:
    """Like ``forgotten_promise``, but the promise of 1 arrives after that of 3."""
    network = Network(protocol, 5, first_leader=0)
    network.exchange()
    network.fire(4, "election")
    network.exchange(among={1, 4}, keep=Promise)
    network.deliver(4, 4, Promise)
    late = network.in_flight(Promise)
    network.world.in_flight.clear()
    damage_disk(network, 1)
    network.exchange(among={0, 1, 2, 3})
    network.fire(4, "retry")
    network.exchange(among={3, 4})
    network.world.in_flight += late
    network.deliver(1, 4, Promise)
    return both_ballots_choose(network, {0, 1, 2}, {1, 3, 4})


def promise_between_two_losses(protocol: type[Replica]) -> Network:
    """Like ``forgotten_promise``, but 1 has lost its disk once before."""
    network = Network(protocol, 5, first_leader=0)
    network.exchange()
    damage_disk(network, 1)
    network.exchange()
    network.fire(4, "election")
    network.exchange(among={1, 4})
    damage_disk(network, 1)
    network.exchange(among={0, 1, 2, 3})
    return both_ballots_choose(network, {0, 1, 2}, {1, 3, 4})


def query_only_the_leader(network: Network) -> None:
    network.world.in_flight[:] = [packet for packet in network.in_flight(RepairQuery) if packet[1] == 0]


def repaired_through_the_leader(protocol: type[Replica]) -> Network:
    """Like ``forgotten_promise``, but the queries of 1 reach only the leader."""
    network = promised_and_lost(protocol)
    query_only_the_leader(network)
    network.exchange(among={0, 1, 2, 3})
    assert network.replica(1).promised == (1, 0)
    return both_ballots_choose(network, {0, 1, 2}, {1, 3, 4})


def relayed_loss_misses_the_disk(protocol: type[Replica]) -> Network:
    """Like ``repaired_through_the_leader``, but 3 crashes before it has stored the loss."""
    network = promised_and_lost(protocol)
    query_only_the_leader(network)
    network.stalled_disks.add(3)
    network.exchange(among={0, 1, 2, 3})
    network.crash(3)
    return both_ballots_choose(network, {0, 1, 2}, {1, 3, 4})


def relayed_replies_of_an_earlier_repair(protocol: type[Replica]) -> Network:
    """Like ``promise_between_two_losses``, but only the leader hears of the second, and relays old replies."""
    network = Network(protocol, 5, first_leader=0)
    network.exchange()
    damage_disk(network, 1)
    network.exchange(keep=RelayedReply)
    late = network.in_flight(RelayedReply)
    assert {source for source, _, _ in late} == {2, 3, 4}
    network.world.in_flight.clear()
    network.fire(4, "election")
    network.exchange(among={1, 4})
    damage_disk(network, 1)
    network.exchange(among={0, 1})
    network.world.in_flight += late
    network.exchange()
    return both_ballots_choose(network, {0, 1, 2}, {1, 3, 4})


def relayed_reply_after_a_promise(protocol: type[Replica]) -> Network:
    """Like ``repaired_through_the_leader``, but 3 has promised before, and so its promise lists no loss."""
    network = promised_and_lost(protocol)
    query_only_the_leader(network)
    network.fire(4, "retry")
    network.deliver(4, 3, Prepare)
    late = network.in_flight(Promise)
    network.exchange(among={0, 1, 2, 3})
    network.world.in_flight += late
    network.exchange(among={3, 4})
    return both_ballots_choose(network, {0, 1, 2}, {1, 3, 4})


def witness_of_the_loss_restarts(protocol: type[Replica]) -> Network:
    """Like ``forgotten_promise``, but 3 restarts before it promises."""
    network = promised_and_lost(protocol)
    network.exchange(among={0, 1, 2, 3})
    network.crash(3)
    return both_ballots_choose(network, {0, 1, 2}, {1, 3, 4})


def witness_of_the_loss_loses_its_disk(protocol: type[Replica]) -> Network:
    """Like ``forgotten_promise``, but 3 loses its disk too, and is repaired before it promises."""
    network = promised_and_lost(protocol)
    network.exchange(among={0, 1, 2, 3})
    damage_disk(network, 3)
    network.exchange(among={0, 1, 2, 3})
    assert not network.replica(3).repair.lost_state
    return both_ballots_choose(network, {0, 1, 2}, {1, 3, 4})


def forgotten_repair_reply(protocol: type[Replica]) -> Network:
    """Of seven replicas, only 3 replies to 1, and then loses its own disk. It is repaired by replicas that have yet to
    hear of the first loss. If 1 counted that reply, nobody in the candidate's quorum would know of its loss."""
    network = promised_and_lost(protocol, 7)
    late = [packet for packet in network.in_flight(RepairQuery) if packet[1] in (0, 2, 4)]
    network.exchange(among={1, 3})
    damage_disk(network, 3)
    network.exchange(among={0, 2, 3, 4, 5})
    assert not network.replica(3).repair.lost_state
    network.world.in_flight += late
    network.exchange(among={0, 1, 2, 4})
    return both_ballots_choose(network, {0, 1, 2, 4}, {1, 3, 5, 6})


SCHEDULES = [
    (forgotten_promise, mutants.CountsOutdatedPromises),
    (forgotten_promise_arrives_last, mutants.CountsLateOutdatedPromises),
    (promise_between_two_losses, mutants.ConfusesLossesOfOneDisk),
    (repaired_through_the_leader, mutants.RelayedLossNotStored),
    (relayed_loss_misses_the_disk, mutants.RelayedReplyNotDurable),
    (relayed_replies_of_an_earlier_repair, mutants.CountsStaleRelayedReplies),
    (relayed_reply_after_a_promise, mutants.IgnoresBallotInRelayedReply),
    (witness_of_the_loss_restarts, mutants.LossesNotDurable),
    (witness_of_the_loss_loses_its_disk, mutants.RejoinsWithoutOtherLosses),
    (forgotten_repair_reply, mutants.CountsOutdatedRepairReplies),
]


@pytest.mark.parametrize(("schedule", "mutant"), SCHEDULES, ids=[schedule.__name__ for schedule, _ in SCHEDULES])
def test_a_schedule_breaks_the_mutant_and_not_the_protocol(schedule, mutant) -> None:
    assert violated(schedule, MultiPaxos) is None
    assert violated(schedule, mutant) == "agreement"


def test_the_candidate_wins_with_a_new_promise_and_keeps_the_chosen_value() -> None:
    network = forgotten_promise(MultiPaxos)
    assert network.replica(4).role == "candidate"
    network.fire(4, "retry")
    network.exchange(among={1, 3, 4})
    assert network.replica(4).log.values(1, 3) == (A, B)


def test_a_loss_outlives_compaction_and_a_restart() -> None:
    network = promised_and_lost(MultiPaxos, snapshot_every=1)
    network.exchange(among={0, 1, 2, 3})
    for sequence in range(1, 6):
        network.submit(0, put(sequence))
        network.exchange(among={0, 1, 2, 3})
    network.crash(3)
    assert network.replica(3).log.first > 1
    assert network.replica(3).losses.known == ((1, 1),)


def test_unreadable_losses_are_a_loss_of_state() -> None:
    network = promised_and_lost(MultiPaxos)
    network.exchange(among={0, 1, 2, 3})
    damage_disk(network, 3, "losses")
    assert network.replica(3).repair.lost_state
    network.exchange(among={0, 1, 2, 3})
    assert network.world.servers[3].disk["losses"] == ((1, 1), (3, 1))


def test_a_replica_learns_of_its_own_interrupted_repair_from_a_candidate() -> None:
    """Only 4 hears of the first attempt. It would otherwise discard every later promise of 1."""
    network = Network(MultiPaxos, 5, first_leader=0)
    network.exchange()
    damage_disk(network, 1)
    network.exchange(among={1, 4})
    network.crash(1)
    network.exchange(among={0, 1, 2, 3})
    network.fire(4, "election")
    network.exchange(among={1, 3, 4})
    network.fire(4, "retry")
    network.exchange(among={1, 3, 4})
    assert network.replica(4).role == "leader"


def test_a_promise_is_unchanged_while_no_disk_has_been_lost() -> None:
    network = Network(MultiPaxos, first_leader=0)
    network.deliver(0, 1, Prepare)
    assert network.in_flight(Promise) == [(1, 0, Promise((1, 0), ()))]
