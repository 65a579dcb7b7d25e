"""Leadership transfer in Raft (Raft thesis, section 3.10)."""

from collections.abc import Callable
from random import Random
from typing import Any

import msgspec
import pytest
import raft_mutants as mutants
from fault_worlds import loaded
from paxos_network import put
from raft_network import MS, A, B, RaftNetwork, violated
from refusal_causes import Cause, cause_of

from consensus_bench.checking.harness.world import Summary
from consensus_bench.checking.random_runs import Faults, Scheduler
from consensus_bench.contract import CORRUPT, OPERATOR, Cluster, Effect, HandOver, PropertyViolated
from consensus_bench.contract.context import BROADCAST, NOTE, SEND, SET_TIMER
from consensus_bench.contract.registry import find_protocol, make_options
from consensus_bench.contract.steps import Deliver, Recover, Request, Start, Timer, step
from consensus_bench.measure.execution import run_and_check
from consensus_bench.measure.operations import operations_of
from consensus_bench.protocols.common.leadership import NO_LEASE
from consensus_bench.protocols.raft import Raft, RaftOptions
from consensus_bench.protocols.raft.core import Appended, AppendEntries, RequestVote, Vote
from consensus_bench.protocols.raft.reads import Confirmed
from consensus_bench.protocols.raft.transfer import Declined, TimeoutNow
from consensus_bench.simulation.world import World
from consensus_bench.simulation.world_state import SECOND_NS


def new_leader(**options: Any) -> Raft:
    """Return server 0 of three as leader of term 1, with its no-op committed and fully replicated."""
    raft = Raft(0, Cluster(3, first_leader=0), RaftOptions(**options))
    step(raft, Start())
    for source in (0, 1):
        step(raft, Deliver(source, Vote(1, True)))
    for source in (0, 1, 2):
        step(raft, Deliver(source, Appended(1, 1)))
    return raft


def sent(effects: list[Effect], kind: type) -> list[tuple[Any, Any]]:
    return [(a, b) for _, a, b in effects if isinstance(b, kind)]


def hand_over(raft: Raft, to: int) -> list[Effect]:
    return step(raft, Deliver(OPERATOR, HandOver(to)))


def test_an_up_to_date_transferee_gets_timeout_now_immediately() -> None:
    assert sent(hand_over(new_leader(), 1), TimeoutNow) == [(1, TimeoutNow(1))]


def test_a_lagging_transferee_catches_up_first() -> None:
    raft = new_leader()
    step(raft, Request(put(1)))
    assert not sent(hand_over(raft, 1), TimeoutNow)
    assert sent(step(raft, Deliver(1, Appended(1, 2))), TimeoutNow) == [(1, TimeoutNow(1))]


def test_queued_requests_are_served_after_a_failed_transfer() -> None:
    raft = new_leader()
    assert (SET_TIMER, "transfer") in [(tag, a) for tag, a, _ in hand_over(raft, 1)]
    assert not sent(step(raft, Request(put(1))), AppendEntries)
    [(_, message)] = sent(step(raft, Timer("transfer")), AppendEntries)
    assert [entry.command for entry in message.entries] == [put(1)]
    assert sent(step(raft, Request(put(2))), AppendEntries), "later requests are served too"


def test_queued_requests_go_to_the_new_leader() -> None:
    raft = new_leader()
    hand_over(raft, 1)
    step(raft, Request(put(1)))
    effects = step(raft, Deliver(1, AppendEntries(2, 1, 1, (), 1)))
    assert [(a, b.command) for _, a, b in effects if hasattr(b, "command")] == [(1, put(1))]


def test_the_transferee_bypasses_pre_vote_and_leader_stickiness() -> None:
    target = Raft(1, Cluster(3), RaftOptions())
    step(target, Start())
    step(target, Deliver(0, AppendEntries(1, 0, 0, (), 0)))
    effects = step(target, Deliver(0, TimeoutNow(1)))
    [request] = [b for tag, _, b in effects if tag == BROADCAST]
    assert request == RequestVote(2, 0, 0, transfer=True)
    voter = Raft(2, Cluster(3), RaftOptions())
    step(voter, Start())
    step(voter, Deliver(0, AppendEntries(1, 0, 0, (), 0)))
    assert not step(voter, Deliver(1, msgspec.structs.replace(request, transfer=False)))
    assert [b for tag, _, b in step(voter, Deliver(1, request)) if tag == SEND] == [Vote(2, True)]


def test_a_stale_timeout_now_is_ignored() -> None:
    target = Raft(1, Cluster(3), RaftOptions())
    step(target, Start())
    step(target, Deliver(2, AppendEntries(3, 0, 0, (), 0)))
    assert not step(target, Deliver(0, TimeoutNow(1)))


def test_timeout_now_revokes_the_lease_for_the_term() -> None:
    raft = new_leader(reads="lease")
    step(raft, Timer("heartbeat"), clock_ns=SECOND_NS)
    hand_over(raft, 1)
    step(raft, Timer("transfer"), clock_ns=2 * SECOND_NS)
    step(raft, Deliver(1, Confirmed(1, raft.reads.round)), clock_ns=2 * SECOND_NS)
    assert raft.reads.lease_end_ns == NO_LEASE


@pytest.mark.parametrize("command", [HandOver(0), HandOver(7)])
def test_invalid_transfers_have_no_effect(command: HandOver) -> None:
    raft = new_leader()
    before = raft.key()
    step(raft, Deliver(OPERATOR, command))
    assert raft.key() == before


def refusals(effects: list[Effect]) -> list[Cause]:
    return [cause_of(note) for tag, note, _ in effects if tag == NOTE]


def test_an_impossible_transfer_is_rejected_immediately() -> None:
    raft = new_leader()
    assert refusals(hand_over(raft, 0)) == [Cause.INVALID_TARGET]
    for _ in range(4):
        step(raft, Timer("heartbeat"))
        step(raft, Deliver(2, Appended(1, 1)))
    assert refusals(hand_over(raft, 1)) == [Cause.UNRESPONSIVE_TARGET]
    assert raft.transfer.transferee is None
    assert refusals(hand_over(raft, 2)) == []
    assert refusals(hand_over(raft, 2)) == [Cause.TRANSFER_IN_PROGRESS]
    assert refusals(hand_over(Raft(1, Cluster(3), RaftOptions()), 2)) == [Cause.NOT_LEADER]


def test_the_default_transferee_is_the_nearest_active_follower() -> None:
    """Server 2 is nearer than 1, and 3 is the farthest."""
    delays = ((0, 20, 10, 30), (20, 0, 9, 9), (10, 9, 0, 9), (30, 9, 9, 0))
    for active, transferee in (((1, 2, 3), 2), ((1, 3), 1)):
        raft = Raft(0, Cluster(4, delays, first_leader=0), RaftOptions())
        step(raft, Start())
        for source in (0, 1, 2, 3):
            step(raft, Deliver(source, Vote(1, True)))
        for source in (0, 1, 2, 3):
            step(raft, Deliver(source, Appended(1, 1)))
        for _ in range(4):
            step(raft, Timer("heartbeat"))
            for source in active:
                step(raft, Deliver(source, Appended(1, 1)))
        assert sent(step(raft, Deliver(OPERATOR, HandOver(None))), TimeoutNow) == [(transferee, TimeoutNow(1))]


def test_an_ineligible_transferee_declines() -> None:
    """The transferee's disk is damaged, and the leader resumes without a timeout."""
    target = Raft(1, Cluster(3), RaftOptions())
    step(target, Recover({"vote": (1, 0), 1: CORRUPT}))
    step(target, Deliver(0, AppendEntries(1, 0, 0, (), 0)))
    assert sent(step(target, Deliver(0, TimeoutNow(1))), Declined) == [(0, Declined(1))]
    raft = new_leader()
    hand_over(raft, 1)
    step(raft, Request(put(1)))
    effects = step(raft, Deliver(1, Declined(1)))
    assert refusals(effects) == [Cause.INELIGIBLE_TARGET]
    assert sent(effects, AppendEntries), "queued requests are served"


@pytest.mark.slow
@pytest.mark.xslow
def test_random_schedules_with_transfers() -> None:
    protocol, total = find_protocol("raft"), Summary()
    for seed in range(120):
        settings = {"reads": "index"} if seed % 2 else {}
        faults = msgspec.structs.replace(Faults.drawn(Random(seed), 3), order=0.03)
        total.add(Scheduler(protocol, make_options(protocol, settings, 3), 3, seed, faults=faults).run())
    assert total.messages["TimeoutNow"] > 100


def run_checked(faults: list[str], **settings: Any) -> World:
    world = loaded("raft", faults, client_timeout_ms=3000.0, **settings)
    result = run_and_check(world)
    assert {check.verdict for check in result.checks} == {"holds"}
    return world


@pytest.mark.slow
def test_a_transfer_completes_within_a_few_round_trips() -> None:
    world = run_checked(["hand-over:leader@1,to=p1"], duration_s=3.5)
    [_, (when_ns, successor)] = world.elections
    assert successor == 1
    assert when_ns < 1.2 * SECOND_NS, "20 ms to the target, 30 to 50 ms for its votes, and its disk"
    latencies = operations_of(world).latency_ns
    assert latencies.max() < 0.5 * SECOND_NS


@pytest.mark.slow
def test_a_dead_transferee_costs_one_timeout() -> None:
    """The transferee crashes just before the transfer, so the leader still considers it active."""
    world = run_checked(["crash:p1@0.9+4", "hand-over:leader@1,to=p1"], duration_s=5.5)
    assert len(world.elections) == 1
    latencies = operations_of(world).latency_ns
    at_leader = operations_of(world).site == 0
    assert 0.9 * SECOND_NS < latencies[at_leader].max() < 1.2 * SECOND_NS
    assert latencies.max() < 4.5 * SECOND_NS, "clients of the crashed replica retry after 3 s"


# Schedules that kill mutants.


def start_transfer(protocol: type[Raft], *lost: int) -> RaftNetwork:
    """Leader 0 appends an entry that does not reach ``lost``, and then starts a transfer to 1."""
    network = RaftNetwork(protocol, 3, 0)
    network.exchange()
    network.now_ns += 100 * MS
    network.submit(0, A)
    network.exchange(among=[server for server in range(3) if server not in lost])
    network.world.in_flight.append((OPERATOR, 0, HandOver(1)))
    return network


def require_completed_transfer(network: RaftNetwork) -> None:
    """Require that server 1 is leader once lost messages are retransmitted."""
    network.exchange()
    for _ in range(2):
        if network.leaders() == [0]:
            network.fire(0, "retry")
            network.exchange()
    if network.leaders() != [1]:
        raise PropertyViolated("transfer", f"leaders {network.leaders()}")


def lagging_transferee(protocol: type[Raft]) -> None:
    """Server 1 lacks an entry that 2 has, so 2 would not vote for it."""
    require_completed_transfer(start_transfer(protocol, 1))


def transfer_from_an_active_leader(protocol: type[Raft]) -> None:
    """All followers have just heard from leader 0."""
    require_completed_transfer(start_transfer(protocol))


def unreachable_transferee(protocol: type[Raft]) -> None:
    """Server 1 is unreachable. A request arrives during the transfer and is never retried."""
    network = start_transfer(protocol)
    network.exchange(among=(0, 2, OPERATOR))
    network.submit(0, B)
    network.fire(0, "transfer")
    network.exchange(among=(0, 2))
    if (0, B) not in network.responses:
        raise PropertyViolated("progress", "a request that came during the transfer is lost")


def stalled_leader_disk(protocol: type[Raft]) -> None:
    """The disk of leader 0 stalls. The followers commit A, but the response waits for the disk."""
    network = RaftNetwork(protocol, respond_on_quorum=False)
    network.elect(0)
    network.stalled_disks.add(0)
    network.submit(0, A)
    network.exchange()
    assert network.responses == []
    network.run_heartbeats(0)
    if network.leaders() not in ([1], [2]) or [command for _, command in network.responses] != [A]:
        raise PropertyViolated("progress", f"leaders {network.leaders()}, responses {network.responses}")
    for _ in range(3):
        network.now_ns += 3000 * MS
        network.fire(0, "election")
        network.exchange()
    if 0 in network.leaders():
        raise PropertyViolated("progress", "server 0 was re-elected although its disk is still stalled")


@pytest.mark.parametrize(
    ("schedule", "mutant"),
    [
        (stalled_leader_disk, mutants.LeadsWithStalledDisk),
        (stalled_leader_disk, mutants.OmitsPredecessorResponses),
        (lagging_transferee, mutants.SendsTimeoutNowTooEarly),
        (transfer_from_an_active_leader, mutants.DeniesVoteToTransferee),
        (unreachable_transferee, mutants.DropsQueueOnTransferTimeout),
    ],
)
def test_a_schedule_breaks_the_mutant_and_not_the_protocol(schedule: Callable[[Any], None], mutant: Any) -> None:
    assert violated(schedule, Raft) is None
    assert violated(schedule, mutant) is not None
