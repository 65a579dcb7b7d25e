"""With ``epochs``, a Multi-Paxos request made to one leader is not served by a later one unless the client retries."""

from collections.abc import Callable
from typing import Any

import multi_paxos_mutants as mutants
import pytest
from fault_worlds import loaded
from paxos_network import Network, put

from consensus_bench.checking.random_runs import run_seeds
from consensus_bench.contract import Cluster, Command
from consensus_bench.contract.context import SEND_UNSYNCED
from consensus_bench.contract.steps import Deliver, Request, step
from consensus_bench.measure.execution import run_and_check
from consensus_bench.measure.operations import operations_of
from consensus_bench.protocols.multi_paxos import MultiPaxos, MultiPaxosOptions
from consensus_bench.protocols.multi_paxos.core import Forward, Heartbeat
from consensus_bench.protocols.multi_paxos.epochs import Outdated

A, B = put(1, client=1), put(1, client=2)


def follower() -> MultiPaxos:
    """Replica 1, which follows replica 0."""
    paxos = MultiPaxos(1, Cluster(3), MultiPaxosOptions(epochs=True))
    step(paxos, Deliver(0, Heartbeat((1, 0), 1)))
    return paxos


def test_a_request_from_another_epoch_is_rejected_and_dropped() -> None:
    paxos = follower()
    effects = step(paxos, Deliver(2, Forward(A, (0, 1))))
    assert (SEND_UNSYNCED, 2, Outdated(1, 1, (0, 1))) in effects
    step(paxos, Request(B))
    step(paxos, Deliver(2, Outdated(2, 1, (0, 1))))
    assert paxos.forwarded, "the rejection is stale"
    step(paxos, Deliver(0, Outdated(2, 1, (1, 0))))
    assert not paxos.forwarded


def test_requests_queued_without_a_leader_go_to_the_next_one() -> None:
    paxos = MultiPaxos(1, Cluster(3), MultiPaxosOptions(epochs=True))
    step(paxos, Request(A))
    effects = step(paxos, Deliver(0, Heartbeat((1, 0), 1)))
    assert (SEND_UNSYNCED, 0, Forward(A, (1, 0))) in effects


# --- schedules that show which commands get a slot --------------------------------------------------------------------


def elect(network: Network, me: int, among: set[int]) -> None:
    network.fire(me, "election")
    network.exchange(among=among, keep=Forward)


def late_request(protocol: type[MultiPaxos], epochs: bool) -> set[Command]:
    """Replica 1 forwards a request to leader 0. It arrives when 0 follows 2."""
    network = Network(protocol, first_leader=0, epochs=epochs)
    network.exchange()
    network.submit(1, A)
    elect(network, 2, {0, 1, 2})
    network.replica(1).forwarded.clear()
    network.exchange()
    return chosen(network)


def late_request_after_reelection(protocol: type[MultiPaxos], epochs: bool) -> set[Command]:
    """A forwarded request arrives after replica 0 has been deposed and re-elected."""
    network = Network(protocol, first_leader=0, epochs=epochs)
    network.exchange()
    network.submit(1, A)
    elect(network, 2, {0, 1, 2})
    network.replica(1).forwarded.clear()
    elect(network, 0, {0, 1, 2})
    network.exchange()
    return chosen(network)


def forwarded_to_a_failed_leader(protocol: type[MultiPaxos], epochs: bool) -> set[Command]:
    """Replica 1 forwards a request to leader 0, which crashes before receiving it. Replica 2 is elected."""
    network = Network(protocol, first_leader=0, epochs=epochs)
    network.exchange()
    network.submit(1, A)
    network.world.in_flight.clear()
    elect(network, 2, {1, 2})
    network.exchange(among={1, 2})
    return chosen(network)


def proposal_lost_before_failover(protocol: type[MultiPaxos], epochs: bool) -> set[Command]:
    """The proposal of leader 0 reaches no acceptor before a successor is elected."""
    network = Network(protocol, first_leader=0, epochs=epochs)
    network.exchange()
    network.submit(0, A)
    network.world.in_flight.clear()
    elect(network, 2, {1, 2})
    network.fire(2, "heartbeat")
    network.exchange()
    return chosen(network)


def chosen(network: Network) -> set[Command]:
    return set(network.world.verifier.chosen())


@pytest.mark.parametrize(
    ("schedule", "mutant"),
    [
        (late_request, mutants.ServesOldEpochs),
        (late_request_after_reelection, mutants.ServesOwnOldEpochs),
        (forwarded_to_a_failed_leader, mutants.ForwardsAcrossEpochs),
        (proposal_lost_before_failover, mutants.KeepsQueueAcrossEpochs),
    ],
)
def test_a_request_has_no_effect_in_a_later_epoch(schedule: Callable[[Any, bool], set[Command]], mutant: Any) -> None:
    assert schedule(MultiPaxos, True) == set()
    assert schedule(mutant, True) == {A}
    assert schedule(MultiPaxos, False) == {A}


# --- liveness ---------------------------------------------------------------------------------------------------------


@pytest.mark.slow
def test_random_schedules() -> None:
    summary = run_seeds("multi-paxos", range(40), settings={"epochs": True})
    assert summary.messages["Outdated"] > 20


@pytest.mark.slow
def test_clients_retry_after_a_leader_change() -> None:
    faults = ["crash:p0@2+2", "hand-over:leader@6"]
    world = loaded("multi-paxos", faults, options={"epochs": True}, client_timeout_ms=700.0)
    result = run_and_check(world)
    assert {check.verdict for check in result.checks} == {"holds"}
    assert len(world.elections) == 3
    assert (operations_of(world).answered_ns > 0).all()
