"""Leadership transfer in Multi-Paxos."""

from random import Random
from typing import Any

import msgspec
import multi_paxos_mutants as mutants
import pytest
from fault_worlds import loaded
from paxos_network import Network, put, sent
from refusal_causes import Cause, cause_of
from worlds import MS

from consensus_bench.checking.harness.world import Summary
from consensus_bench.checking.random_runs import Faults, Scheduler
from consensus_bench.contract import LOST, OPERATOR, Cluster, Command, Effect, HandOver
from consensus_bench.contract.context import NOTE, READ
from consensus_bench.contract.registry import find_protocol, make_options
from consensus_bench.contract.steps import Deliver, Recover, Request, Start, Timer, step
from consensus_bench.measure.execution import run_and_check
from consensus_bench.measure.operations import operations_of
from consensus_bench.protocols.multi_paxos import MultiPaxos, MultiPaxosOptions
from consensus_bench.protocols.multi_paxos.core import (
    Accept,
    Accepted,
    Chosen,
    Fetch,
    Forward,
    Heartbeat,
    Prepare,
    Promise,
)
from consensus_bench.protocols.multi_paxos.leases import Extend, Extended
from consensus_bench.protocols.multi_paxos.transfer import Alive, Declined, TakeOver
from consensus_bench.simulation.world import World
from consensus_bench.simulation.world_state import SECOND_NS

A, B = put(1, client=1), put(1, client=2)
GET = Command(3, 1, "get", "x")


def new_leader(protocol: type[MultiPaxos] = MultiPaxos, **options: Any) -> MultiPaxos:
    """Replica 0 of three leads at ballot (1, 0)."""
    paxos = protocol(0, Cluster(3, first_leader=0), MultiPaxosOptions(**options))
    step(paxos, Start())
    for source in (0, 1):
        step(paxos, Deliver(source, Promise((1, 0), ())))
    return paxos


def new_follower(**options: Any) -> MultiPaxos:
    paxos = MultiPaxos(1, Cluster(3), MultiPaxosOptions(**options))
    step(paxos, Deliver(0, Heartbeat((1, 0), 1)))
    return paxos


def hand_over(paxos: MultiPaxos, to: int = 1) -> list[Effect]:
    return step(paxos, Deliver(OPERATOR, HandOver(to)))


# --- the leader -------------------------------------------------------------------------------------------------------


def test_an_idle_leader_sends_take_over_immediately() -> None:
    assert sent(hand_over(new_leader()), TakeOver) == [(1, TakeOver((1, 0), 1))]


def test_proposals_in_flight_finish_while_new_requests_are_queued() -> None:
    paxos = new_leader()
    step(paxos, Request(A))
    assert not sent(hand_over(paxos), TakeOver)
    assert not sent(step(paxos, Request(B)), Accept)
    step(paxos, Deliver(0, Accepted((1, 0), 1)))
    effects = step(paxos, Deliver(2, Accepted((1, 0), 1)))
    assert sent(effects, TakeOver) == [(1, TakeOver((1, 0), 2))]
    assert not sent(effects, Accept)
    assert sent(step(paxos, Timer("heartbeat")), TakeOver), "TakeOver is retransmitted"
    assert sent(step(paxos, Deliver(1, Heartbeat((2, 1), 2))), Forward) == [(1, Forward(B, (2, 1)))]


def test_the_leader_resumes_after_a_failed_transfer() -> None:
    paxos = new_leader()
    hand_over(paxos)
    step(paxos, Request(A))
    assert sent(step(paxos, Timer("transfer")), Accept) == [((1, 2), Accept((1, 0), 1, (A,), 1))]
    assert sent(step(paxos, Request(B)), Accept)


def test_a_partial_batch_is_proposed_after_a_failed_transfer() -> None:
    """Four of the seven queued commands fill the window. The other three are a partial batch, which the timer
    flushes."""
    network = Network(MultiPaxos, first_leader=0, batch_size=4, batch_ms=5.0, window=4)
    network.exchange()
    commands = [put(sequence) for sequence in range(1, 8)]
    network.submit(0, commands[0])
    network.world.in_flight.append((OPERATOR, 0, HandOver(1)))
    network.deliver(OPERATOR, 0, HandOver)
    network.drop(0, 1, TakeOver)
    network.submit(0, *commands[1:])
    network.fire(0, "transfer")
    network.exchange()
    network.fire(0, "batch")
    network.exchange()
    assert [command for _, command in network.responses] == commands


@pytest.mark.parametrize("command", [HandOver(0), HandOver(7)])
def test_invalid_transfers_have_no_effect(command: HandOver) -> None:
    paxos = new_leader()
    before = paxos.key()
    assert refusals(step(paxos, Deliver(OPERATOR, command))) == [Cause.INVALID_TARGET]
    assert paxos.key() == before


def refusals(effects: list[Effect]) -> list[Cause]:
    return [cause_of(note) for tag, note, _ in effects if tag == NOTE]


def test_an_impossible_transfer_is_rejected_immediately() -> None:
    follower = new_follower()
    assert refusals(step(follower, Deliver(OPERATOR, HandOver(2)))) == [Cause.NOT_LEADER]
    paxos = new_leader()
    for _ in range(4):
        step(paxos, Timer("heartbeat"))
        step(paxos, Deliver(2, Alive((1, 0))))
    assert refusals(hand_over(paxos, 1)) == [Cause.UNRESPONSIVE_TARGET]
    assert sent(step(paxos, Deliver(OPERATOR, HandOver(None))), TakeOver) == [(2, TakeOver((1, 0), 1))]
    assert refusals(hand_over(paxos, 2)) == [Cause.TRANSFER_IN_PROGRESS]


def test_an_ineligible_transferee_declines() -> None:
    """The transferee's disk is lost, and the leader resumes without a timeout."""
    target = MultiPaxos(1, Cluster(3), MultiPaxosOptions())
    step(target, Recover({LOST: True}))
    step(target, Deliver(0, Heartbeat((1, 0), 1)))
    assert sent(step(target, Deliver(0, TakeOver((1, 0), 1))), Declined) == [(0, Declined((1, 0)))]
    paxos = new_leader()
    hand_over(paxos)
    step(paxos, Request(A))
    effects = step(paxos, Deliver(1, Declined((1, 0))))
    assert refusals(effects) == [Cause.INELIGIBLE_TARGET]
    assert sent(effects, Accept), "queued requests are served"


# --- the transferee ---------------------------------------------------------------------------------------------------


def test_an_up_to_date_transferee_campaigns_immediately() -> None:
    effects = step(new_follower(), Deliver(0, TakeOver((1, 0), 1)))
    assert sent(effects, Prepare) == [((0, 1, 2), Prepare((2, 1), 1, (1, 0)))]


def test_a_lagging_transferee_catches_up_first() -> None:
    paxos = new_follower()
    effects = step(paxos, Deliver(0, TakeOver((1, 0), 2)))
    assert not sent(effects, Prepare)
    assert sent(effects, Fetch) == [(0, Fetch(1))]
    assert sent(step(paxos, Deliver(0, Chosen((1, 0), 1, (A,), 2))), Prepare)


def test_a_stale_take_over_is_ignored() -> None:
    paxos = new_follower()
    step(paxos, Deliver(2, Heartbeat((2, 2), 1)))
    assert step(paxos, Deliver(0, TakeOver((1, 0), 1))) == []


# --- leases -----------------------------------------------------------------------------------------------------------


def test_take_over_revokes_the_lease_and_reads_use_the_log() -> None:
    paxos = new_leader(reads="lease")
    step(paxos, Deliver(1, Extended((1, 0), 1)))
    assert [a for tag, a, _ in step(paxos, Request(GET)) if tag == READ] == [GET]
    hand_over(paxos)
    assert not [a for tag, a, _ in step(paxos, Request(GET)) if tag == READ]
    step(paxos, Deliver(2, Extended((1, 0), 1)))
    effects = step(paxos, Timer("transfer"))
    assert [message.commands for _, message in sent(effects, Accept)] == [(GET,)]
    assert not sent(step(paxos, Timer("heartbeat")), Extend)


def test_a_transfer_overrides_leases_only_up_to_its_ballot() -> None:
    """Replica 0 sent TakeOver at ballot (1, 0). A lease that it acquires after re-election at (3, 0) must stay
    valid."""
    for protocol, ballot, promised in (
        (MultiPaxos, (1, 0), True),
        (MultiPaxos, (3, 0), False),
        (mutants.TransferOverridesLaterLeases, (3, 0), True),
    ):
        acceptor = protocol(2, Cluster(3), MultiPaxosOptions(reads="lease"))
        step(acceptor, Deliver(0, Heartbeat(ballot, 1)))
        step(acceptor, Deliver(0, Extend(ballot, 1)))
        effects = step(acceptor, Deliver(1, Prepare((4, 1), 1, (1, 0))))
        assert bool(sent(effects, Promise)) == promised


def stale_read_after_a_transfer(protocol: type[MultiPaxos]) -> list[Command]:
    """Return the lease reads that the old leader serves after its successor is elected."""
    network = Network(protocol, first_leader=0, reads="lease")
    network.exchange()
    network.fire(0, "heartbeat")
    network.exchange()
    network.world.in_flight.append((OPERATOR, 0, HandOver(1)))
    network.exchange(among={OPERATOR, 0, 1}, keep=Prepare)
    network.deliver(1, 1, Prepare)
    network.deliver(1, 2, Prepare)
    network.exchange(among={1, 2})
    assert network.replica(1).role == "leader"
    network.submit(0, GET)
    return [command for me, command in network.responses if me == 0]


def test_the_old_leader_does_not_read_when_its_successor_may_lead() -> None:
    assert stale_read_after_a_transfer(MultiPaxos) == []
    assert stale_read_after_a_transfer(mutants.KeepsLeaseDuringTransfer) == [GET]


def late_take_over(protocol: type[MultiPaxos]) -> list[Command]:
    """Like ``stale_read_after_a_transfer``, but TakeOver arrives after the transfer was aborted."""
    network = Network(protocol, first_leader=0, reads="lease")
    network.exchange()
    network.world.in_flight.append((OPERATOR, 0, HandOver(1)))
    network.deliver(OPERATOR, 0, HandOver)
    network.fire(0, "transfer")
    network.fire(0, "heartbeat")
    network.exchange(keep=TakeOver)
    network.deliver(0, 1, TakeOver)
    network.exchange(among={1, 2})
    assert network.replica(1).role == "leader"
    network.submit(0, GET)
    return [command for me, command in network.responses if me == 0]


def test_no_lease_is_held_when_a_late_take_over_arrives() -> None:
    assert late_take_over(MultiPaxos) == []
    assert late_take_over(mutants.RenewsLeaseAfterFailedTransfer) == [GET]


# --- random schedules and simulated runs ------------------------------------------------------------------------------


@pytest.mark.parametrize("settings", [{}, {"reads": "lease"}, {"snapshot_every": 5, "batch_size": 3, "batch_ms": 5.0}])
@pytest.mark.slow
def test_random_schedules_with_transfers(settings: dict[str, Any]) -> None:
    protocol, total = find_protocol("multi-paxos"), Summary()
    for seed in range(30):
        faults = msgspec.structs.replace(Faults.drawn(Random(seed), 3), order=0.03)
        total.add(Scheduler(protocol, make_options(protocol, settings, 3), 3, seed, faults=faults).run())
    assert total.messages["TakeOver"] > 25


def run_checked(faults: list[str], protocol: str = "multi-paxos", **settings: Any) -> World:
    world = loaded(protocol, faults, client_timeout_ms=3000.0, **settings)
    result = run_and_check(world)
    assert {check.verdict for check in result.checks} == {"holds"}
    return world


@pytest.mark.slow
@pytest.mark.parametrize("reads", ["log", "lease"])
def test_a_transfer_completes_within_a_few_round_trips(reads: str) -> None:
    world = run_checked(["hand-over:leader@1,to=p1"], duration_s=3.5, options={"reads": reads})
    [_, (when_ns, successor)] = world.elections
    assert successor == 1
    assert when_ns < 1.2 * SECOND_NS, "40 ms to drain proposals, 10 ms to the target, 30 to 50 ms for promises"
    latencies = operations_of(world).latency_ns
    assert latencies.max() < 500 * MS


@pytest.mark.slow
def test_a_dead_transferee_costs_one_timeout() -> None:
    """The transferee crashes just before the transfer, so the leader still considers it active."""
    world = run_checked(["crash:p1@0.9+4", "hand-over:leader@1,to=p1"], duration_s=5.5)
    assert len(world.elections) == 1
    latencies = operations_of(world).latency_ns
    at_leader = operations_of(world).site == 0
    assert 0.9 * SECOND_NS < latencies[at_leader].max() < 1.2 * SECOND_NS
    assert latencies.max() < 4.5 * SECOND_NS, "clients of the crashed replica retry after 3 s"


@pytest.mark.slow
def test_proposing_during_a_transfer_starves_it() -> None:
    """The mutant keeps proposing during the transfer. A proposal is then always in flight, so the transferee is elected
    late or never."""
    world = run_checked(["hand-over:leader@1,to=p1"], "multi_paxos_mutants:ProposesDuringTransfer", duration_s=3.5)
    assert len(world.elections) == 1
