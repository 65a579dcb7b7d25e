"""One test per rule of Paxos Made Simple (PMS, Lamport 2001), and schedules that kill the mutants."""

from typing import Any

import basic_paxos_mutants as mutants
import pytest
from paxos_network import Network, put, violated

from consensus_bench.contract import Cluster, ConfigError, Replica
from consensus_bench.contract.context import BROADCAST, PERSIST, SEND, SET_TIMER
from consensus_bench.contract.registry import make_options
from consensus_bench.contract.steps import Deliver, Request, Start, Timer, step
from consensus_bench.protocols.basic_paxos import (
    Accept,
    Accepted,
    BasicPaxos,
    BasicPaxosOptions,
    Decided,
    Nack,
    Prepare,
    Promise,
    Query,
)

A, B, C = put(1, client=1), put(1, client=2), put(1, client=3)


def replica(me: int = 0, size: int = 3) -> BasicPaxos:
    return BasicPaxos(me, Cluster(size), BasicPaxosOptions())


def test_a_new_ballot_is_persisted_before_prepare_is_sent() -> None:
    effects = step(replica(), Request(A))
    assert [effect[:1] for effect in effects[:2]] == [(PERSIST,), (BROADCAST,)]
    assert effects[1] == (BROADCAST, (0, 1, 2), Prepare((1, 0)))


def test_an_acceptor_promises_only_higher_ballots_and_each_once() -> None:
    """PMS 2.2, phase 1b: "a prepare request with number n greater than that of any" before."""
    acceptor = replica(2)
    first = step(acceptor, Deliver(1, Prepare((2, 1))))
    assert [effect[0] for effect in first] == [PERSIST, SEND]
    assert first[1] == (SEND, 1, Promise((2, 1), (0, 0), None))
    assert step(acceptor, Deliver(1, Prepare((2, 1)))) == []
    assert step(acceptor, Deliver(0, Prepare((2, 0)))) == [(SEND, 0, Nack((2, 1)))]


def test_an_acceptor_accepts_unless_it_has_promised_a_higher_ballot() -> None:
    """PMS 2.2, phase 2b. The acceptor need not have promised this particular ballot."""
    acceptor = replica(2)
    step(acceptor, Deliver(1, Prepare((2, 1))))
    assert step(acceptor, Deliver(0, Accept((1, 0), A))) == [(SEND, 0, Nack((2, 1)))]
    effects = step(acceptor, Deliver(0, Accept((3, 0), B)))
    assert [effect[0] for effect in effects] == [PERSIST, PERSIST, SEND], "both writes precede the reply"
    assert effects[2] == (SEND, 0, Accepted((3, 0), B))
    assert (acceptor.promised, acceptor.accepted_ballot, acceptor.accepted) == ((3, 0), (3, 0), B)


def test_the_value_of_the_highest_reported_ballot_is_proposed() -> None:
    """PMS 2.2, phase 2a."""
    proposer = replica(0, size=5)
    step(proposer, Request(A))
    assert step(proposer, Deliver(1, Promise((1, 0), (0, 4), B))) == []
    assert step(proposer, Deliver(2, Promise((1, 0), (0, 3), C))) == []
    effect = step(proposer, Deliver(3, Promise((1, 0), (0, 0), None)))[0]
    assert effect == (BROADCAST, (0, 1, 2, 3, 4), Accept((1, 0), B))
    assert step(proposer, Deliver(4, Promise((1, 0), (0, 5), C))) == [], "phase 2 has begun"


def test_own_value_is_proposed_if_none_was_reported() -> None:
    proposer = replica()
    step(proposer, Request(A))
    step(proposer, Deliver(1, Promise((1, 0), (0, 0), None)))
    effects = step(proposer, Deliver(2, Promise((1, 0), (0, 0), None)))
    assert effects[0] == (BROADCAST, (0, 1, 2), Accept((1, 0), A))


def test_each_phase_resets_the_retry_timer() -> None:
    """Otherwise, a lone proposer preempts itself indefinitely if two round trips exceed ``retry_ms``."""
    proposer = replica()
    assert (SET_TIMER, "retry", (800_000_000, 800_000_000)) in step(proposer, Request(A))
    step(proposer, Deliver(1, Promise((1, 0), (0, 0), None)))
    effects = step(proposer, Deliver(2, Promise((1, 0), (0, 0), None)))
    assert effects[-1] == (SET_TIMER, "retry", (800_000_000, 800_000_000))


def test_a_promise_or_a_vote_that_arrives_twice_counts_once() -> None:
    proposer = replica()
    step(proposer, Request(A))
    assert step(proposer, Deliver(1, Promise((1, 0), (0, 0), None))) == []
    assert step(proposer, Deliver(1, Promise((1, 0), (0, 0), None))) == []
    step(proposer, Deliver(2, Promise((1, 0), (0, 0), None)))
    assert step(proposer, Deliver(1, Accepted((1, 0), A))) == []
    assert step(proposer, Deliver(1, Accepted((1, 0), A))) == []
    assert step(proposer, Deliver(0, Accepted((1, 0), A)))
    assert proposer.decided == A


def test_a_single_proposer_decides_and_all_replicas_learn() -> None:
    network = Network(BasicPaxos)
    network.submit(1, A)
    network.exchange()
    assert [network.replica(me).decided for me in range(3)] == [A, A, A]
    assert network.responses == [(1, A)]


def test_only_the_chosen_command_gets_a_response() -> None:
    network = Network(BasicPaxos)
    network.submit(1, A)
    network.exchange()
    network.submit(2, B)
    network.exchange()
    assert network.responses == [(1, A)]
    network.submit(2, A)
    assert network.responses == [(1, A), (2, A)]


def test_dueling_proposers_can_livelock() -> None:
    """PMS 2.4: each proposer's Prepare arrives between the other proposer's phase 1 and phase 2."""
    network = Network(BasicPaxos)
    network.submit(0, A)
    network.submit(1, B)
    for me in (0, 1, 2):
        network.deliver(0, me, Prepare)
    for duel in range(10):
        proposer, other = duel % 2, 1 - duel % 2
        for me in (0, 1, 2):
            network.deliver(me, proposer, Promise)
        for me in (0, 1, 2):
            network.deliver(other, me, Prepare)
        for me in (0, 1, 2):
            network.deliver(proposer, me, Accept)
        for me in (0, 1, 2):
            network.deliver(me, proposer, Nack)
        network.fire(proposer, "retry")
    assert [network.replica(me).accepted for me in range(3)] == [None, None, None]
    assert network.replica(2).promised == (10, 0)


def test_a_preempted_proposer_backs_off_and_uses_a_higher_ballot() -> None:
    proposer = BasicPaxos(0, Cluster(3), BasicPaxosOptions(backoff_ms=(50, 70)))
    step(proposer, Request(A))
    assert step(proposer, Deliver(1, Nack((7, 1)))) == [(SET_TIMER, "retry", (50_000_000, 70_000_000))]
    assert step(proposer, Timer("retry"))[1] == (BROADCAST, (0, 1, 2), Prepare((8, 0)))


def test_restart_restores_the_acceptor_and_never_reuses_a_ballot() -> None:
    network = Network(BasicPaxos)
    network.submit(0, A)
    network.deliver(0, 1, Prepare)
    network.deliver(1, 0, Promise)
    network.deliver(0, 0, Prepare)
    network.deliver(0, 0, Promise)
    network.deliver(0, 1, Accept)
    before = network.replica(1).view()
    network.crash(1)
    assert network.replica(1).view() == before
    network.crash(0)
    network.submit(0, B)
    assert network.replica(0).ballot == (2, 0)


def test_a_restarted_replica_knows_the_decision() -> None:
    network = Network(BasicPaxos)
    network.submit(0, A)
    network.exchange()
    network.crash(0)
    assert network.replica(0).decided == A
    network.submit(0, A)
    assert network.responses == [(0, A), (0, A)]


def test_a_replica_that_missed_the_decision_requests_it() -> None:
    """PMS 2.3: message loss can hide the decision from a learner."""
    network = Network(BasicPaxos)
    network.submit(0, A)
    network.exchange(among={0, 1})
    assert network.replica(2).decided is None
    network.fire(2, "retry")
    assert len(network.in_flight(Query)) == 2
    network.exchange()
    assert network.replica(2).decided == A


def test_the_reply_to_prepare_is_the_decision_if_it_is_known() -> None:
    network = Network(BasicPaxos)
    network.submit(0, A)
    network.exchange(among={0, 1})
    network.submit(2, B)
    network.deliver(2, 1, Prepare)
    network.deliver(1, 2, Decided)
    assert network.replica(2).decided == A


def test_an_invalid_backoff_is_rejected() -> None:
    with pytest.raises(ConfigError, match=r"backoff_ms "):
        make_options(BasicPaxos, {"backoff_ms": [9, 3]}, 3)


# --- schedules that violate agreement only if a rule is removed -------------------------------------------------------


def promised_then_crashed(protocol: type[Replica]) -> Network:
    """Acceptor 2 promises proposer 0's ballot, then proposer 1's higher one, and crashes. Both proposers then run phase
    2 with their own values, using the quorums {0, 2} and {1, 2}."""
    network = Network(protocol)
    network.submit(0, A)
    network.submit(1, B)
    for source, to in ((0, 0), (0, 2), (1, 1), (1, 2)):
        network.deliver(source, to, Prepare)
    network.crash(2)
    for source, to in ((0, 0), (2, 0), (1, 1), (2, 1)):
        network.deliver(source, to, Promise)
    for source, to in ((0, 0), (0, 2), (1, 1), (1, 2)):
        network.deliver(source, to, Accept)
    network.exchange()
    return network


def accepted_then_crashed(protocol: type[Replica]) -> Network:
    """A is chosen by {0, 2}; 2 crashes; proposer 1 prepares with {1, 2}."""
    network = Network(protocol)
    network.submit(0, A)
    network.exchange(among={0, 2}, keep=Decided)
    network.world.in_flight.clear()
    network.crash(2)
    network.submit(1, B)
    network.exchange(among={1, 2})
    return network


def lower_of_two_reports(protocol: type[Replica]) -> Network:
    """Replica 0 accepts A at (1, 0), and {1, 2} choose B at (1, 1). Proposer 2 receives both values in promises."""
    network = Network(protocol)
    network.submit(0, A)
    for me in (0, 1):
        network.deliver(0, me, Prepare)
    for me in (0, 1):
        network.deliver(me, 0, Promise)
    network.deliver(0, 0, Accept)
    network.world.in_flight.clear()
    network.submit(1, B)
    network.exchange(among={1, 2}, keep=Decided)
    network.world.in_flight.clear()
    network.submit(2, C)
    network.exchange(among={0, 2})
    return network


def old_promises_for_a_reused_ballot(protocol: type[Replica]) -> Network:
    """Proposer 0 proposes A at (1, 0) and crashes; with copies of the promises it proposes C at the same ballot."""
    network = Network(protocol)
    network.submit(0, A)
    for me in (1, 2):
        network.deliver(0, me, Prepare)
    for me in (1, 2):
        network.deliver(me, 0, Promise, duplicate=True)
    for me in (1, 2):
        network.deliver(0, me, Accept)
    network.crash(0)
    network.submit(0, C)
    for me in (1, 2):
        network.deliver(me, 0, Promise)
    for me in (1, 2):
        network.deliver(me, 0, Accepted)
    network.exchange(among={0, 1, 2}, keep=Decided)
    network.world.in_flight.clear()
    network.submit(1, B)
    network.exchange(among={1, 2})
    return network


def vote_from_an_older_ballot(protocol: type[Replica]) -> Network:
    """Replica 1 accepts A at (1, 0), and 2 accepts B at (1, 2). Proposer 0 then proposes B at (2, 0), accepts it, and
    receives 1's old vote."""
    network = Network(protocol)
    network.submit(0, A)
    for me in (0, 1):
        network.deliver(0, me, Prepare)
    for me in (0, 1):
        network.deliver(me, 0, Promise)
    network.deliver(0, 1, Accept)
    network.submit(2, B)
    for me in (0, 2):
        network.deliver(2, me, Prepare)
    for me in (0, 2):
        network.deliver(me, 2, Promise)
    network.deliver(2, 2, Accept)
    network.drop(0, 2, Prepare)
    network.drop(0, 0, Accept)
    network.fire(0, "retry")
    for me in (0, 2):
        network.deliver(0, me, Prepare)
    for me in (0, 2):
        network.deliver(me, 0, Promise)
    network.deliver(0, 0, Accept)
    network.deliver(0, 0, Accepted)
    network.deliver(1, 0, Accepted)
    network.world.in_flight.clear()
    network.fire(2, "retry")
    network.exchange(among={1, 2})
    return network


def lower_after_higher(protocol: type[Replica]) -> Network:
    """Replica 0 accepts B at a ballot that it never promised, and then its own A at a lower ballot."""
    network = Network(protocol)
    network.submit(0, A)
    for me in (0, 2):
        network.deliver(0, me, Prepare)
        network.deliver(me, 0, Promise)
    network.submit(1, B)
    for me in (1, 2):
        network.deliver(1, me, Prepare)
        network.deliver(me, 1, Promise)
    for me in (0, 1):
        network.deliver(1, me, Accept)
        network.deliver(me, 1, Accepted)
    network.deliver(0, 0, Accept)
    network.world.in_flight.clear()
    network.submit(2, C)
    network.exchange(among={0, 2})
    return network


SCHEDULES: list[tuple[Any, type[Replica]]] = [
    (promised_then_crashed, mutants.ForgetsPromises),
    (accepted_then_crashed, mutants.ForgetsAcceptances),
    (lower_of_two_reports, mutants.ProposesLowestBallotValue),
    (old_promises_for_a_reused_ballot, mutants.ReusesBallots),
    (vote_from_an_older_ballot, mutants.CountsOldVotes),
    (lower_after_higher, mutants.AcceptsWithoutPromising),
]


@pytest.mark.parametrize(("schedule", "mutant"), SCHEDULES, ids=[mutant.__name__ for _, mutant in SCHEDULES])
def test_a_schedule_breaks_the_mutant_and_not_the_protocol(schedule: Any, mutant: type[Replica]) -> None:
    assert violated(schedule, BasicPaxos) is None
    assert violated(schedule, mutant) == "agreement"


def test_the_schedules_end_in_a_decision() -> None:
    """Without a decision, agreement would hold trivially."""
    for schedule, _ in SCHEDULES:
        network = schedule(BasicPaxos)
        assert any(network.replica(me).decided for me in range(3)), schedule.__name__


def test_starting_only_arms_the_timer() -> None:
    assert [effect[0] for effect in step(replica(), Start())] == [SET_TIMER]
