"""Multi-Paxos never treats an unreadable, acknowledged record as unwritten."""

from typing import Any

import multi_paxos_mutants as mutants
import pytest
from fault_worlds import loaded
from paxos_network import PLAIN, Network, damage_disk, put, sent, violated

from consensus_bench.checking.random_runs import Faults, run_seeds
from consensus_bench.contract import CORRUPT, LOST, Cluster, Replica
from consensus_bench.contract.context import PERSIST
from consensus_bench.contract.steps import Deliver, Recover, Timer, step
from consensus_bench.protocols.common.slots import CHOSEN
from consensus_bench.protocols.multi_paxos import MultiPaxos, MultiPaxosOptions
from consensus_bench.protocols.multi_paxos.core import (
    Accept,
    Accepted,
    Chosen,
    Heartbeat,
    PartialPromise,
    Prepare,
    Promise,
)
from consensus_bench.protocols.multi_paxos.repair import repair
from consensus_bench.protocols.multi_paxos.repair.repair import RepairQuery, RepairReply
from consensus_bench.simulation.workload import Workload

A, B, C = (put(1, client=client) for client in range(1, 4))
LOST_DISK = {LOST: True}


def restarted(
    disk: dict[Any, Any], size: int = 3, incarnation: int = 7, protocol: type[MultiPaxos] = MultiPaxos, **options: Any
) -> MultiPaxos:
    """Return replica 1, restarted from the given disk."""
    paxos = protocol(1, Cluster(size), MultiPaxosOptions(**{**PLAIN, **options}))
    step(paxos, Recover(disk, incarnation))
    return paxos


def query(ballot: tuple[int, int], first: int) -> RepairQuery:
    """Return the query of the ``restarted`` replica after the loss of its disk."""
    return RepairQuery(7, ballot, first, ((1, 7),))


def reply(ballot: tuple[int, int], leads: bool = False, *accepted: Any, incarnation: int = 7) -> RepairReply:
    return RepairReply(incarnation, ballot, leads, accepted)


# --- exclusion from quorums -------------------------------------------------------------------------------------------


@pytest.mark.parametrize("disk", [LOST_DISK, {"promised": CORRUPT, 1: ((1, 0), A)}])
def test_a_replica_with_lost_state_does_not_vote_promise_campaign_or_serve_fetch(disk: dict[Any, Any]) -> None:
    paxos = restarted(disk)
    for message in (Prepare((5, 2), 1), Accept((5, 2), 1, (B,), 1), Heartbeat((5, 2), 1)):
        effects = step(paxos, Deliver(2, message))
        assert not sent(effects, Promise) + sent(effects, PartialPromise)
        assert not sent(effects, Accepted)
        assert not [effect for effect in effects if effect[0] == PERSIST], "a promise written now would hide the loss"
    assert not sent(step(paxos, Timer("election")), Prepare)
    assert paxos.role == "follower"
    assert step(paxos, Deliver(2, RepairQuery(9, (0, 0), 1))) == []


def test_a_reply_triggers_queries_at_most_once() -> None:
    """A broadcast for each stale reply would cause a message storm. The retry timer covers lost queries."""
    paxos = restarted(LOST_DISK)
    assert not sent(step(paxos, Deliver(0, reply((3, 0), True))), RepairQuery)
    assert sent(step(paxos, Deliver(2, reply((2, 2)))), RepairQuery) == [((2,), query((3, 0), 1))]
    for _ in range(3):
        assert not sent(step(paxos, Deliver(2, reply((2, 2)))), RepairQuery)
    assert sent(step(paxos, Deliver(2, reply((4, 2), True))), RepairQuery) == [((0,), query((4, 2), 1))]
    assert sent(step(paxos, Timer("retry")), RepairQuery) == [((0,), query((4, 2), 1))]
    mutant = restarted(LOST_DISK, protocol=mutants.ResendsQueriesOnEveryReply)
    for event in (Deliver(0, reply((3, 0))), *[Deliver(2, reply((2, 2)))] * 3):
        queries = sent(step(mutant, event), RepairQuery)
    assert queries


def test_identical_catch_up_messages_trigger_one_query() -> None:
    """Every peer may reply to a query with the same Chosen. If each one triggered a new query, the number of messages
    would grow exponentially."""
    paxos = restarted(LOST_DISK)
    chosen = Chosen((3, 0), 1, (A, B), 3)
    assert sent(step(paxos, Deliver(0, chosen)), RepairQuery) == [((0, 2), query((3, 0), 3))]
    assert not sent(step(paxos, Deliver(2, chosen)), RepairQuery)
    assert sent(step(paxos, Deliver(2, Chosen((3, 0), 3, (C,), 4))), RepairQuery)


def test_a_replica_with_lost_state_forwards_requests_and_learns() -> None:
    network = Network(MultiPaxos, first_leader=0)
    network.exchange()
    network.submit(0, A)
    network.exchange()
    damage_disk(network, 1)
    network.fire(0, "heartbeat")
    network.exchange(among={0, 1})
    network.submit(1, B)
    network.exchange()
    network.fire(0, "heartbeat")
    network.exchange()
    assert (0, B) in network.responses
    assert network.replica(1).slot_out == 3


def test_a_replica_that_cannot_read_a_slot_reports_only_above_it_and_still_votes() -> None:
    disk = {"promised": (1, 0), 1: ((1, 0), A), 2: CORRUPT}
    paxos = restarted(disk)
    assert not sent(step(paxos, Deliver(2, Prepare((2, 2), 1))), Promise)
    assert sent(step(paxos, Deliver(2, Prepare((2, 2), 3))), Promise) == [(2, Promise((2, 2), ()))]
    assert sent(step(paxos, Deliver(2, Accept((2, 2), 2, (B,), 2))), Accepted)
    assert sent(step(paxos, Deliver(0, Prepare((3, 0), 1))), Promise), "the corrupt slot was overwritten"


def test_chosen_slots_wait_for_an_earlier_corrupt_slot() -> None:
    paxos = restarted({"promised": (1, 0), "committed": 4, 1: ((1, 0), A), 2: CORRUPT, 3: ((1, 0), C)})
    assert paxos.slot_out == 2
    step(paxos, Deliver(0, reply((1, 0), True, (2, CHOSEN, B), (3, CHOSEN, C))))
    assert paxos.slot_out == 4


# --- rejoining --------------------------------------------------------------------------------------------------------


def test_repair_does_not_disrupt_a_stable_leader() -> None:
    network = Network(MultiPaxos, first_leader=0)
    network.exchange()
    network.submit(0, A)
    network.exchange()
    damage_disk(network, 1)
    network.exchange()
    assert not network.replica(1).repair.lost_state
    assert network.replica(1).promised == network.replica(0).promised == (1, 0)
    assert network.replica(0).role == "leader"
    assert LOST not in network.world.servers[1].disk
    network.crash(1)
    assert not network.replica(1).repair.lost_state


@pytest.mark.parametrize(
    ("size", "quorums", "among", "rejoins"),
    [
        (5, (3, 3), {0, 1, 2, 3}, True),
        (5, (3, 3), {0, 1, 2}, False),
        (5, (3, 3), {1, 2, 3, 4}, False),
        (5, (4, 2), {0, 1, 2, 3}, False),
        (7, (5, 3), {0, 1, 2, 3, 4, 5}, True),
        (7, (3, 5), {0, 1, 2, 3, 4}, False),
    ],
)
def test_repair_needs_a_leader_and_enough_replicas_to_elect_and_commit(size, quorums, among, rejoins) -> None:
    network = Network(MultiPaxos, size, first_leader=0, phase1_quorum=quorums[0], phase2_quorum=quorums[1])
    network.exchange()
    damage_disk(network, 1)
    network.exchange(among)
    assert network.replica(1).repair.lost_state != rejoins
    network.fire(1, "retry")
    network.exchange()
    assert not network.replica(1).repair.lost_state
    assert (network.replica(0).role, network.replica(1).promised) == ("leader", (1, 0))


def test_repair_follows_the_next_leader_without_waiting_for_a_timer() -> None:
    """The former leader has lost its disk, and replica 4 is down."""
    network = Network(MultiPaxos, size=5, first_leader=1)
    network.exchange()
    damage_disk(network, 1)
    network.exchange(among={0, 1, 2, 3})
    assert network.replica(1).repair.lost_state
    network.fire(2, "election")
    network.exchange(among={0, 1, 2, 3})
    assert (network.replica(1).repair.lost_state, network.replica(1).promised) == (False, (2, 2))


def test_repair_raises_lower_promises() -> None:
    paxos = restarted(LOST_DISK)
    step(paxos, Deliver(0, reply((1, 0), True)))
    effects = step(paxos, Deliver(2, reply((3, 2), True)))
    assert sent(effects, RepairQuery) == [((0,), query((3, 2), 1))]
    assert paxos.repair.lost_state
    effects = step(paxos, Deliver(0, reply((3, 2), False, (1, (1, 0), A))))
    assert {(PERSIST, "promised", (3, 2)), (PERSIST, 1, ((1, 0), A))} <= set(effects)
    assert not paxos.repair.lost_state


def test_repair_without_a_leader_fences_off_earlier_ballots() -> None:
    paxos = restarted(LOST_DISK)
    step(paxos, Deliver(0, reply((1, 0))))
    assert sent(step(paxos, Deliver(2, reply((1, 0)))), RepairQuery) == [((0, 2), query((2, 1), 1))]
    step(paxos, Deliver(0, reply((2, 1))))
    step(paxos, Deliver(2, reply((2, 1), False, (1, (0, 2), A))))
    assert (paxos.repair.lost_state, paxos.promised) == (False, (2, 1))
    assert sent(step(paxos, Timer("election")), Prepare)[0][1].ballot == (3, 1), "nothing is proposed at the fence"


def test_repair_adopts_the_highest_ballot_value() -> None:
    paxos = restarted({"promised": CORRUPT, 1: ((1, 0), A), 2: CORRUPT})
    step(paxos, Deliver(0, reply((4, 2), False, (1, (2, 0), B), (2, (2, 0), C))))
    effects = step(paxos, Deliver(2, reply((4, 2), True, (1, (1, 2), A), (2, (3, 2), A))))
    assert [effect[1:] for effect in effects if effect[0] == PERSIST] == [
        (1, ((2, 0), B)), (2, ((3, 2), A)), ("incarnation", 7), ("losses", ((1, 7),)), ("promised", (4, 2)),
    ]  # fmt: skip


def test_replies_to_an_earlier_incarnation_are_ignored() -> None:
    for protocol, counts in ((MultiPaxos, False), (mutants.CountsStaleRepairReplies, True)):
        paxos = restarted(LOST_DISK, incarnation=8, protocol=protocol)
        for source in (0, 2):
            step(paxos, Deliver(source, reply((1, 0), True)))
        assert paxos.repair.lost_state == (not counts)


@pytest.mark.parametrize("quorums", [(1, 3), (3, 1)])
def test_no_repair_with_a_quorum_of_one(quorums: tuple[int, int]) -> None:
    paxos = restarted(LOST_DISK, phase1_quorum=quorums[0], phase2_quorum=quorums[1])
    assert not sent(step(paxos, Timer("retry")), RepairQuery)


def test_a_long_log_is_fetched_before_repair_completes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(repair, "MAX_REPORTED", 100)
    network = Network(MultiPaxos, first_leader=0)
    network.exchange()
    for sequence in range(1, 400):
        network.submit(0, put(sequence))
    network.exchange()
    damage_disk(network, 1)
    network.exchange()
    assert network.world.summary.messages["Chosen"] > 0
    assert not network.replica(1).repair.lost_state
    assert network.replica(1).slot_out == 400


@pytest.mark.slow
@pytest.mark.xslow
def test_repair_completes_under_load() -> None:
    """About 400 slots are chosen per round trip, so peers must not wait for a complete catch-up before replying."""
    workload = Workload(rate=5000.0, conflict=0.0)
    world = loaded("multi-paxos", ["crash:p4@1+0.2,disk=lose"], workload=workload, duration_s=2.5)
    lost_state: list[bool] = []
    timeout = world.env.timeout(2_000_000_000)
    timeout.callbacks.append(lambda event: lost_state.append(world.machines[4].replica.repair.lost_state))
    world.run()
    world.verifier.finish()
    assert lost_state == [False]
    assert len(world.elections) == 1


# --- schedules that kill mutants --------------------------------------------------------------------------------------


def forgotten_vote(protocol: type[Replica]) -> Network:
    """Replica 1 accepts A and loses its disk before leader 0 counts the votes. It can reach only 2. If permitted, 1 and
    2 then decide without 0."""
    network = Network(protocol, first_leader=0)
    network.exchange()
    network.stalled_disks.add(0)
    network.submit(0, A)
    network.deliver(0, 1, Accept)
    vote = network.in_flight(Accepted)
    network.world.in_flight.clear()
    damage_disk(network, 1)
    network.exchange(among={1, 2})
    network.fire(2, "election")
    network.exchange(among={1, 2})
    network.submit(2, B)
    network.exchange(among={1, 2})
    network.stalled_disks.discard(0)
    network._sync()
    network.world.in_flight += vote
    network.exchange(among={0, 1})
    assert len(network.responses) <= 1
    return network


def unreadable_vote(protocol: type[Replica]) -> Network:
    """Like ``forgotten_vote``, but only the slot is corrupt."""
    network = Network(protocol, first_leader=0)
    network.exchange()
    network.submit(0, A)
    network.exchange(among={0, 1})
    damage_disk(network, 1, 1)
    network.fire(2, "election")
    network.exchange(among={1, 2})
    network.submit(2, B)
    network.exchange(among={1, 2})
    return network


def vote_after_the_repair_reply(protocol: type[Replica]) -> Network:
    """Replica 1 of five accepts A from leader 0 and loses its disk while the Accept is in flight to 2 and 3. All report
    the same promise. Then 2 and 3 vote, and 0 announces A as chosen and crashes before A is durable. Its reply after
    the restart lacks A."""
    network = Network(protocol, size=5, first_leader=0)
    network.exchange()
    network.stalled_disks.add(0)
    network.submit(0, A)
    network.deliver(0, 1, Accept)
    damage_disk(network, 1)
    for me in (2, 3, 4):
        network.deliver(1, me, RepairQuery)
        network.deliver(me, 1, RepairReply)
    for me in (2, 3):
        network.deliver(0, me, Accept)
    for me in (1, 2, 3):
        network.deliver(me, 0, Accepted)
    network.fire(0, "heartbeat")
    network.deliver(0, 2, Heartbeat)
    network.crash(0)
    network.deliver(1, 0, RepairQuery)
    network.deliver(0, 1, RepairReply)
    network.exchange(among={1})
    network.fire(4, "election")
    network.exchange(among={0, 1, 4})
    network.submit(4, B)
    network.exchange(among={0, 1, 4})
    return network


def replies_at_a_lower_ballot(protocol: type[Replica]) -> Network:
    """Replica 1 of five accepts A from leader 0 and loses its disk. Replicas 2 and 3 reply before accepting A, and 4
    replies as a candidate with a higher ballot. Replica 0 tells 2 that A is chosen, then crashes and loses its own
    vote."""
    network = Network(protocol, size=5, first_leader=0)
    network.exchange()
    network.stalled_disks.add(0)
    network.submit(0, A)
    network.deliver(0, 1, Accept)
    damage_disk(network, 1)
    for me in (2, 3):
        network.deliver(1, me, RepairQuery)
        network.deliver(me, 1, RepairReply)
    for me in (2, 3):
        network.deliver(0, me, Accept)
    for me in (1, 2, 3):
        network.deliver(me, 0, Accepted)
    network.fire(0, "heartbeat")
    network.deliver(0, 2, Heartbeat)
    network.crash(0)
    network.world.in_flight = [p for p in network.world.in_flight if type(p[2]) is RepairQuery]
    network.fire(4, "election")
    network.deliver(4, 4, Prepare)
    network.deliver(1, 4, RepairQuery)
    network.deliver(4, 1, RepairReply)
    network.deliver(1, 0, RepairQuery)
    network.deliver(0, 1, RepairReply)
    network.exchange(among={0, 1, 4})
    network.submit(4, B)
    network.exchange(among={0, 1, 4})
    return network


def vote_counted_after_rejoining(protocol: type[Replica], crashes: bool = False) -> Network:
    """Replica 1 accepts A from leader 0, which counts that vote only after 1 has lost its disk and rejoined."""
    network = Network(protocol, first_leader=0)
    network.exchange()
    network.submit(0, A)
    network.deliver(0, 1, Accept)
    network.drop(0, 2, Accept)
    damage_disk(network, 1)
    network.exchange(keep=Accepted)
    if crashes:
        network.crash(1)
    network.exchange(among={0, 1})
    network.fire(2, "election")
    network.exchange(among={1, 2})
    network.submit(2, B)
    network.exchange(among={1, 2})
    assert network.responses[0] == (0, A)
    assert network.responses[-1] == (2, B)
    return network


def crash_after_rejoining(protocol: type[Replica]) -> Network:
    """Like ``vote_counted_after_rejoining``, but replica 1 crashes again after rejoining."""
    return vote_counted_after_rejoining(protocol, crashes=True)


def promise_to_a_former_incarnation(protocol: type[Replica]) -> Network:
    """Replicas 0 and 1 choose A. Then 0 asks for promises at (3, 0) from the next slot on, loses its disk, and rejoins
    at a lower ballot. Its old Prepare reaches 1, whose promise omits A, and arrives when 0 has picked (3, 0) again."""
    network = Network(protocol, first_leader=0)
    network.exchange()
    network.submit(0, A)
    network.exchange(among={0, 1})
    network.fire(0, "retry")
    network.crash(0)
    network.fire(0, "election")
    network.world.in_flight.clear()
    network.fire(0, "election")
    [late] = [packet for packet in network.in_flight(Prepare) if packet[1] == 1]
    network.world.in_flight.clear()
    damage_disk(network, 0)
    network.exchange()
    network.world.in_flight.append(late)
    network.deliver(0, 1, Prepare)
    network.fire(0, "election")
    assert late[2].ballot == network.replica(0).promised
    network.deliver(0, 2, Prepare)
    for source in (1, 2):
        network.deliver(source, 0, PartialPromise)
    network.submit(0, B)
    network.exchange(among={0, 2})
    return network


SCHEDULES: list[tuple[Any, type[Replica], str]] = [
    (forgotten_vote, mutants.IgnoresDiskLoss, "agreement"),
    (forgotten_vote, mutants.RepairsFromMajorityOnly, "agreement"),
    (unreadable_vote, mutants.ReportsCorruptSlotAsEmpty, "agreement"),
    (vote_after_the_repair_reply, mutants.RejoinsWithoutFence, "agreement"),
    (replies_at_a_lower_ballot, mutants.RejoinsDespiteLowerPromises, "agreement"),
    (vote_counted_after_rejoining, mutants.RejoinsWithoutAcceptedValues, "agreement"),
    (crash_after_rejoining, mutants.RepairedValuesNotDurable, "agreement"),
    (promise_to_a_former_incarnation, mutants.CountsPromisesFromBeforeDiskLoss, "agreement"),
]


@pytest.mark.parametrize(
    ("schedule", "mutant", "expected_violation"), SCHEDULES, ids=[mutant.__name__ for _, mutant, _ in SCHEDULES]
)
def test_a_schedule_breaks_the_mutant_and_not_the_protocol(
    schedule: Any, mutant: type[Replica], expected_violation: str
) -> None:
    assert violated(schedule, MultiPaxos) is None
    assert violated(schedule, mutant) == expected_violation


@pytest.mark.slow
@pytest.mark.parametrize("size", [3, 5])
def test_random_schedules_with_damaged_disks(size: int) -> None:
    faults = Faults(damage=0.5, crash=0.006, restart=0.05, timer=0.08, early=0.5, sync=0.15, late=0.03, steps=800)
    summary = run_seeds("multi-paxos", range(12), size=size, settings={"snapshot_every": 5 * (size - 3)}, faults=faults)
    assert summary.notes["repaired"] >= 3


def test_replicas_with_different_unreadable_slots_repair_each_other() -> None:
    network = Network(MultiPaxos, 3, 0)
    network.submit(0, *map(put, range(1, 6)))
    network.exchange()
    network.fire(0, "heartbeat")
    network.exchange()
    for me in range(3):
        network.fire(me, "retry")
        network.world.crash(me)
        network.world.damage(me, (me + 2,))
        network.world.restart(me)
    for me in (0, 1, 2) * 2:
        network.exchange()
        network.fire(me, "retry")
    assert [(network.replica(me).slot_out, network.replica(me).repair.damaged) for me in range(3)] == [(6, ())] * 3


def test_an_unreadable_commit_point_is_repaired_without_peers() -> None:
    network = Network(MultiPaxos, 3, 0)
    network.submit(0, put(1))
    network.exchange()
    network.fire(0, "retry")
    network.world.crash(0)
    network.world.damage(0, ("committed",))
    network.world.restart(0)
    network.fire(0, "retry")
    server = network.world.servers[0]
    assert (server.damaged, server.disk["committed"]) == (False, 1)
