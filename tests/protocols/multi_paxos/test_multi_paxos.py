"""Tests Multi-Paxos against Paxos Made Simple ("PMS", Lamport 2001), Paxos Made Moderately Complex ("PMMC", van Renesse
and Altinbuken 2015) and Flexible Paxos (Howard et al. 2016)."""

from typing import Any

import multi_paxos_mutants as mutants
import pytest
from paxos_network import PLAIN, Network, put, sent, violated

from consensus_bench.contract import NOOP, Cluster, Command, ConfigError, Replica
from consensus_bench.contract.context import (
    ANSWER,
    BROADCAST,
    BROADCAST_UNSYNCED,
    COMMIT,
    EXECUTE,
    PERSIST,
    SEND,
    SEND_UNSYNCED,
)
from consensus_bench.contract.registry import make_options
from consensus_bench.contract.steps import Deliver, Recover, Request, Start, Timer, step
from consensus_bench.protocols.common.slots import CHOSEN
from consensus_bench.protocols.multi_paxos import MultiPaxos, MultiPaxosOptions, core
from consensus_bench.protocols.multi_paxos.core import (
    MAX_BEHIND,
    Accept,
    Accepted,
    Chosen,
    Fetch,
    Forward,
    Heartbeat,
    Nack,
    Prepare,
    Promise,
)

A, B, C, D = (put(1, client=client) for client in range(1, 5))
OLD_BALLOT = (1, 2)


def replica(me: int = 0, size: int = 3, first_leader: int | None = None, **options: Any) -> MultiPaxos:
    return MultiPaxos(me, Cluster(size, (), first_leader), MultiPaxosOptions(**{**PLAIN, **options}))


def candidate(**options: Any) -> MultiPaxos:
    """Replica 0, which has sent Prepare at ballot (1, 0)."""
    paxos = replica(0, first_leader=0, **options)
    step(paxos, Start())
    return paxos


def leader(**options: Any) -> MultiPaxos:
    """Replica 0, which leads at ballot (1, 0) with an empty log."""
    paxos = candidate(**options)
    for source in range(paxos.phase1_quorum):
        step(paxos, Deliver(source, Promise((1, 0), ())))
    assert paxos.role == "leader"
    return paxos


def follower(ballot: tuple[int, int] = (1, 0)) -> MultiPaxos:
    """Replica 1, which follows replica 0."""
    paxos = replica(1)
    step(paxos, Deliver(ballot[1], Heartbeat(ballot, 1)))
    return paxos


def committed(effects: list[Any]) -> list[tuple[int, Command]]:
    return [(a, b) for tag, a, b in effects if tag == COMMIT]


def log_of(paxos: MultiPaxos) -> dict[Any, Command | None]:
    return {slot: entry.command for slot, entry in paxos.view().entries.items()}


# --- phase 1 ----------------------------------------------------------------------------------------------------------


def test_a_ballot_is_persisted_before_prepare_is_sent() -> None:
    effects = step(replica(0, first_leader=0), Start())
    kinds = [effect[0] for effect in effects]
    assert kinds.index(PERSIST) < kinds.index(BROADCAST)
    assert (BROADCAST, (0, 1, 2), Prepare((1, 0), 1)) in effects


def test_an_acceptor_persists_its_promise_and_reports_accepted_values() -> None:
    acceptor = follower()
    step(acceptor, Deliver(0, Accept((1, 0), 1, (A, B), 1)))
    step(acceptor, Deliver(0, Accept((1, 0), 4, (C,), 2)))
    effects = step(acceptor, Deliver(2, Prepare((2, 2), 1)))
    reported = ((1, CHOSEN, A), (2, (1, 0), B), (4, (1, 0), C))
    assert effects[0] == (PERSIST, "promised", (2, 2))
    assert effects[-1] == (SEND, 2, Promise((2, 2), reported))
    assert sent(step(acceptor, Deliver(2, Prepare((2, 2), 4))), Promise) == [(2, Promise((2, 2), ((4, (1, 0), C),)))], (
        "a repeated Prepare is answered again"
    )


@pytest.mark.parametrize("message", [Prepare(OLD_BALLOT, 1), Accept(OLD_BALLOT, 1, (A,), 1), Heartbeat(OLD_BALLOT, 1)])
def test_a_lower_ballot_is_refused(message: Any) -> None:
    acceptor = follower((2, 0))
    assert step(acceptor, Deliver(2, message)) == [(SEND_UNSYNCED, 2, Nack((2, 0)))]
    assert log_of(acceptor) == {}


def test_a_new_leader_proposes_the_reported_value_of_the_highest_ballot() -> None:
    """PMS 2.2, phase 2a, applies to each slot regardless of the order of the promises."""
    for order in ((1, 2), (2, 1)):
        paxos = candidate(phase1_quorum=2)
        reports = {1: ((1, (0, 1), A), (2, (0, 2), B)), 2: ((1, (0, 2), C), (2, (0, 1), D))}
        step(paxos, Deliver(order[0], Promise((1, 0), reports[order[0]])))
        effects = step(paxos, Deliver(order[1], Promise((1, 0), reports[order[1]])))
        assert sent(effects, Accept) == [((1, 2), Accept((1, 0), 1, (C, B), 1))]


def test_the_example_of_paxos_made_simple() -> None:
    """PMS 3: the new leader knows commands 1-134, 138 and 139. Phase 1 reports values for 135 and 140 only. It
    proposes those again, no-ops in the gap 136 and 137, and its clients' next command as 141."""
    paxos = candidate()
    step(paxos, Request(D))
    known = tuple(put(sequence) for sequence in range(1, 140))
    step(paxos, Deliver(1, Chosen((0, 1), 1, known[:134], 135)))
    step(paxos, Deliver(1, Chosen((0, 1), 138, known[137:139], 135)))
    assert paxos.slot_out == 135
    step(paxos, Deliver(0, Promise((1, 0), ((138, CHOSEN, known[137]), (139, CHOSEN, known[138])))))
    effects = step(paxos, Deliver(1, Promise((1, 0), ((135, (0, 1), A), (140, (0, 1), B)))))
    reproposed = Accept((1, 0), 135, (A, NOOP, NOOP, known[137], known[138], B), 135)
    assert sent(effects, Accept) == [((1, 2), reproposed), ((1, 2), Accept((1, 0), 141, (D,), 135))]


def test_values_reported_as_chosen_are_learnt_and_not_proposed_again() -> None:
    paxos = candidate()
    effects = step(paxos, Deliver(1, Promise((1, 0), ((1, CHOSEN, A), (2, CHOSEN, B), (3, (0, 1), C)))))
    assert committed(effects) == [(1, A), (2, B)]
    assert sent(step(paxos, Deliver(2, Promise((1, 0), ()))), Accept) == [((1, 2), Accept((1, 0), 3, (C,), 3))]


def test_requests_are_queued_during_phase_1() -> None:
    paxos = candidate()
    assert step(paxos, Request(A)) == []
    assert step(paxos, Deliver(1, Forward(B, (0, 0)))) == []
    step(paxos, Deliver(1, Promise((1, 0), ((1, (0, 1), C),))))
    effects = step(paxos, Deliver(2, Promise((1, 0), ())))
    assert [message.commands for _, message in sent(effects, Accept)] == [(C,), (A,), (B,)]


def test_a_recovered_request_gets_no_second_slot() -> None:
    paxos = candidate()
    step(paxos, Request(A))
    step(paxos, Deliver(1, Promise((1, 0), ((1, (0, 1), A),))))
    effects = step(paxos, Deliver(2, Promise((1, 0), ())))
    assert [message.commands for _, message in sent(effects, Accept)] == [(A,)]


def test_promises_for_another_ballot_do_not_count() -> None:
    paxos = candidate()
    step(paxos, Timer("election"))
    assert paxos.promised == (2, 0)
    for source in (1, 2):
        step(paxos, Deliver(source, Promise((1, 0), ())))
    assert paxos.role == "candidate"


def test_a_rejected_candidate_retries_with_a_higher_ballot() -> None:
    paxos = candidate()
    step(paxos, Deliver(1, Nack((7, 1))))
    assert paxos.role == "follower"
    assert sent(step(paxos, Timer("election")), Prepare) == [((0, 1, 2), Prepare((8, 0), 1))]


def test_prepare_is_retransmitted_to_unresponsive_acceptors() -> None:
    paxos = candidate()
    step(paxos, Deliver(2, Promise((1, 0), ())))
    assert sent(step(paxos, Timer("retry")), Prepare) == [((0, 1), Prepare((1, 0), 1))]


def test_a_lagging_candidate_catches_up_before_it_gets_a_promise() -> None:
    network = Network(MultiPaxos, first_leader=0)
    network.exchange()
    for sequence in range(1, 2 * MAX_BEHIND + 50):
        network.submit(0, put(sequence))
    network.exchange(among={0, 1})
    assert network.replica(2).slot_out == 1
    network.fire(2, "election")
    network.deliver(2, 0, Prepare)
    assert len(network.in_flight(Chosen)) == 1
    assert not network.in_flight(Promise)
    network.exchange()
    assert network.replica(2).role == "leader"
    assert network.replica(2).slot_out == 2 * MAX_BEHIND + 50


@pytest.mark.parametrize(
    ("max_behind", "slots", "size", "promises"),
    [
        (3, 3, 0, True), (3, 4, 0, False), (3, 2, 16_000, False), (0, 300, 0, True), (0, 5, 1 << 20, True),
        (MAX_BEHIND, 5, 1 << 20, False), (1000, 5, 1 << 20, True),
    ],
)  # fmt: skip
def test_max_behind_limits_what_a_promise_carries(max_behind: int, slots: int, size: int, promises: bool) -> None:
    paxos = replica(max_behind=max_behind)
    commands = tuple(Command(0, sequence, "put", "x", sequence, size) for sequence in range(1, slots + 1))
    step(paxos, Deliver(2, Chosen(OLD_BALLOT, 1, commands, slots + 1)))
    effects = step(paxos, Deliver(1, Prepare((2, 1), 1)))
    assert [len(promise.accepted) for _, promise in sent(effects, Promise)] == [slots] * promises
    assert bool(sent(effects, Chosen)) is not promises
    assert paxos.promised == ((2, 1) if promises else OLD_BALLOT)


def test_without_max_behind_a_lagging_candidate_wins_in_one_round_trip() -> None:
    network = Network(MultiPaxos, first_leader=0, max_behind=0)
    network.exchange()
    for sequence in range(1, MAX_BEHIND + 10):
        network.submit(0, put(sequence))
    network.exchange(among={0, 1})
    network.fire(2, "election")
    for acceptor in (0, 2):
        network.deliver(2, acceptor, Prepare)
        network.deliver(acceptor, 2, Promise)
    assert (network.replica(2).role, network.replica(2).slot_out) == ("leader", MAX_BEHIND + 10)
    with pytest.raises(ConfigError, match="max_behind"):
        make_options(MultiPaxos, {"max_behind": -1}, 3)


# --- phase 2 ----------------------------------------------------------------------------------------------------------


def test_a_request_costs_the_leader_one_broadcast_one_write_and_its_own_vote() -> None:
    """Accept does not wait for the leader's disk, but the leader's own vote does."""
    assert step(leader(), Request(A)) == [
        (BROADCAST_UNSYNCED, (1, 2), Accept((1, 0), 1, (A,), 1)),
        (PERSIST, 1, ((1, 0), A)),
        (SEND, 0, Accepted((1, 0), 1)),
    ]


def test_an_acceptor_writes_and_then_votes() -> None:
    acceptor = follower()
    effects = step(acceptor, Deliver(0, Accept((1, 0), 1, (A, B), 1)))
    assert effects[:3] == [(PERSIST, 1, ((1, 0), A)), (PERSIST, 2, ((1, 0), B)), (SEND, 0, Accepted((1, 0), 1))]


def test_the_leader_commits_executes_and_responds_after_a_quorum_of_votes() -> None:
    paxos = leader()
    step(paxos, Request(A))
    assert step(paxos, Deliver(1, Accepted((1, 0), 1))) == []
    assert step(paxos, Deliver(1, Accepted((1, 0), 1))) == [], "a vote that arrives twice counts once"
    assert step(paxos, Deliver(2, Accepted((1, 0), 1))) == [(COMMIT, 1, A), (EXECUTE, A, None), (ANSWER, A, None)]
    assert step(paxos, Deliver(0, Accepted((1, 0), 1))) == []


def test_votes_for_an_older_ballot_do_not_count() -> None:
    paxos = leader()
    step(paxos, Request(A))
    step(paxos, Deliver(1, Nack((2, 1))))
    step(paxos, Timer("election"))
    assert paxos.promised == (3, 0)
    for source in (0, 1):
        step(paxos, Deliver(source, Promise((3, 0), ())))
    assert paxos.proposed == {1: Accept((3, 0), 1, (A,), 1)}
    for source in (0, 1, 2):
        assert step(paxos, Deliver(source, Accepted((1, 0), 1))) == []


def test_slots_chosen_out_of_order_execute_in_order() -> None:
    paxos = leader()
    for command in (A, B):
        step(paxos, Request(command))
    step(paxos, Deliver(1, Accepted((1, 0), 2)))
    early = step(paxos, Deliver(2, Accepted((1, 0), 2)))
    assert committed(early) == [(2, B)]
    assert not [effect for effect in early if effect[0] in (EXECUTE, ANSWER)]
    step(paxos, Deliver(1, Accepted((1, 0), 1)))
    late = step(paxos, Deliver(2, Accepted((1, 0), 1)))
    assert committed(late) == [(1, A)]
    assert [a for tag, a, _ in late if tag == EXECUTE] == [A, B]


def test_a_partly_learned_batch_is_executed() -> None:
    """A delayed Chosen can cover the first slots of a batch that the leader is re-proposing."""
    paxos = candidate()
    step(paxos, Deliver(1, Promise((1, 0), ((1, (0, 1), A), (2, (0, 1), B)))))
    step(paxos, Deliver(2, Promise((1, 0), ())))
    step(paxos, Deliver(1, Chosen((0, 1), 1, (A,), 2)))
    step(paxos, Deliver(1, Accepted((1, 0), 1)))
    assert committed(step(paxos, Deliver(2, Accepted((1, 0), 1)))) == [(2, B)]


def test_a_duplicate_command_executes_once_and_a_no_op_never() -> None:
    acceptor = follower()
    step(acceptor, Deliver(0, Accept((1, 0), 1, (A, NOOP, A, B), 1)))
    effects = step(acceptor, Deliver(0, Heartbeat((1, 0), 5)))
    assert committed(effects) == [(1, A), (2, NOOP), (3, A), (4, B)]
    assert [a for tag, a, _ in effects if tag == EXECUTE] == [A, B]


def test_unchosen_proposals_are_retransmitted_after_a_full_interval() -> None:
    paxos = leader()
    for command in (A, B):
        step(paxos, Request(command))
    for source in (1, 2):
        step(paxos, Deliver(source, Accepted((1, 0), 1)))
    step(paxos, Deliver(0, Accepted((1, 0), 2)))
    assert sent(step(paxos, Timer("retry")), Accept) == []
    step(paxos, Request(C))
    assert sent(step(paxos, Timer("retry")), Accept) == [((1, 2), Accept((1, 0), 2, (B,), 1))]


def test_slow_votes_do_not_trigger_retransmission() -> None:
    """Votes that arrive late but in order do not indicate loss. A proposal counts as lost once a later one is
    chosen."""
    paxos = leader()
    for command in (A, B, C, D):
        step(paxos, Request(command))
    step(paxos, Timer("retry"))
    for source in (1, 2):
        step(paxos, Deliver(source, Accepted((1, 0), 1)))
    assert sent(step(paxos, Timer("retry")), Accept) == []
    for source in (1, 2):
        step(paxos, Deliver(source, Accepted((1, 0), 2)))
        step(paxos, Deliver(source, Accepted((1, 0), 4)))
    assert sent(step(paxos, Timer("retry")), Accept) == [((1, 2), Accept((1, 0), 3, (C,), 1))]


def test_an_old_leader_is_fenced_and_its_requests_go_to_its_successor() -> None:
    """The partitioned leader keeps proposing without success, and learns of its successor when the partition heals."""
    network = Network(MultiPaxos, first_leader=0)
    network.exchange()
    network.fire(1, "election")
    network.exchange(among={1, 2})
    network.submit(0, A)
    network.exchange(among={0})
    network.submit(1, B)
    network.exchange(among={1, 2})
    assert network.responses == [(1, B)]
    network.submit(0, C)
    network.exchange()
    assert network.replica(0).role == "follower"
    network.fire(1, "heartbeat")
    network.fire(1, "heartbeat")
    network.exchange()
    assert network.responses == [(1, B), (1, A), (1, C)]
    network.fire(1, "heartbeat")
    network.fire(1, "heartbeat")
    network.exchange()
    assert [network.world.servers[me].executed for me in range(3)] == [3, 3, 3]


# --- learning on followers --------------------------------------------------------------------------------------------


def test_followers_learn_of_commits_from_the_next_accept() -> None:
    acceptor = follower()
    step(acceptor, Deliver(0, Accept((1, 0), 1, (A,), 1)))
    effects = step(acceptor, Deliver(0, Accept((1, 0), 2, (B,), 2)))
    assert committed(effects) == [(1, A)]
    assert not [effect for effect in effects if effect[0] == ANSWER]


def test_a_leader_sends_heartbeats_also_just_after_a_proposal() -> None:
    """Skipping one would leave a gap of nearly two intervals, which triggers elections with short timeouts."""
    paxos = leader()
    step(paxos, Request(A))
    for _ in range(2):
        assert sent(step(paxos, Timer("heartbeat")), Heartbeat) == [((1, 2), Heartbeat((1, 0), 1))]


def test_a_value_from_an_older_ballot_is_not_assumed_chosen() -> None:
    """The chosen value of slot 1 may differ from the one accepted at an earlier ballot, so it must be fetched."""
    acceptor = follower()
    step(acceptor, Deliver(0, Accept((1, 0), 1, (A,), 1)))
    effects = step(acceptor, Deliver(2, Heartbeat((2, 2), 2)))
    assert committed(effects) == []
    assert sent(effects, Fetch) == [(2, Fetch(1))]
    assert committed(step(acceptor, Deliver(2, Chosen((2, 2), 1, (B,), 2)))) == [(1, B)]


def test_a_follower_stops_at_a_gap_and_fetches_it_once() -> None:
    acceptor = follower()
    step(acceptor, Deliver(0, Accept((1, 0), 1, (A,), 1)))
    effects = step(acceptor, Deliver(0, Accept((1, 0), 3, (C,), 3)))
    assert committed(effects) == [(1, A)]
    assert sent(effects, Fetch) == [(0, Fetch(2))]
    assert sent(step(acceptor, Deliver(0, Heartbeat((1, 0), 3))), Fetch) == []
    step(acceptor, Timer("retry"))
    assert sent(step(acceptor, Deliver(0, Heartbeat((1, 0), 3))), Fetch) == [(0, Fetch(2))]


def in_a_series_of_chunks():
    """Return a follower that has executed slot 1, has accepted slot 2, and has asked a peer for the next chunk."""
    acceptor = follower()
    step(acceptor, Deliver(0, Accept((1, 0), 2, (B,), 1)))
    assert sent(step(acceptor, Deliver(2, Chosen((1, 0), 1, (A,), 9))), Fetch) == [(2, Fetch(2))]
    return acceptor


def test_a_follower_that_advances_meanwhile_starts_no_second_series_of_chunks():
    acceptor = in_a_series_of_chunks()
    effects = step(acceptor, Deliver(0, Heartbeat((1, 0), 9)))
    assert (committed(effects), sent(effects, Fetch)) == ([(2, B)], [])
    assert sent(step(acceptor, Deliver(0, Chosen((1, 0), 1, (A, B), 9))), Fetch) == []  # a duplicate
    assert sent(step(acceptor, Deliver(0, Chosen((1, 0), 2, (B, C), 9))), Fetch) == [(0, Fetch(4))]


def test_a_chunk_from_the_leader_also_shows_which_accepted_slots_are_chosen():
    acceptor = follower()
    step(acceptor, Deliver(0, Accept((1, 0), 2, (B,), 1)))
    effects = step(acceptor, Deliver(0, Chosen((1, 0), 1, (A,), 9)))
    assert (committed(effects), sent(effects, Fetch)) == ([(1, A), (2, B)], [(0, Fetch(3))])


def test_a_value_of_an_earlier_ballot_is_fetched_although_a_chunk_shows_that_its_slot_is_chosen():
    acceptor = follower()
    step(acceptor, Deliver(0, Accept((1, 0), 2, (B,), 1)))
    step(acceptor, Deliver(2, Heartbeat((2, 2), 1)))
    effects = step(acceptor, Deliver(2, Chosen((2, 2), 1, (A,), 9)))
    assert (committed(effects), sent(effects, Fetch)) == ([(1, A)], [(2, Fetch(2))])


def test_a_chunk_is_requested_again_only_after_a_whole_interval_without_progress():
    acceptor = in_a_series_of_chunks()
    for repeated in ([], [(0, Fetch(3))]):
        step(acceptor, Timer("retry"))
        assert sent(step(acceptor, Deliver(0, Heartbeat((1, 0), 9))), Fetch) == repeated


def test_a_new_leader_is_asked_for_the_next_chunk_at_once():
    acceptor = in_a_series_of_chunks()
    step(acceptor, Deliver(0, Heartbeat((1, 0), 9)))
    assert sent(step(acceptor, Deliver(2, Heartbeat((2, 2), 9))), Fetch) == [(2, Fetch(3))]


def test_a_lagging_replica_catches_up_in_chunks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(core, "MAX_CHOSEN", 100)
    network = Network(MultiPaxos, first_leader=0)
    network.exchange()
    for sequence in range(1, 250):
        network.submit(0, put(sequence))
    network.exchange(among={0, 1})
    network.fire(0, "heartbeat")
    network.fire(0, "heartbeat")
    network.deliver(0, 2, Heartbeat)
    chunk_sizes = []
    while network.in_flight(Fetch):
        network.deliver(2, 0, Fetch)
        chunk_sizes.append(len(network.in_flight(Chosen)[0][2].commands))
        network.deliver(0, 2, Chosen)
    assert chunk_sizes == [100, 100, 49]
    assert network.world.servers[2].executed == 249


# --- requests ---------------------------------------------------------------------------------------------------------


def test_a_follower_forwards_a_request_immediately() -> None:
    assert step(follower(), Request(A)) == [(SEND_UNSYNCED, 0, Forward(A, (1, 0)))]


def test_a_request_is_queued_until_a_leader_is_known() -> None:
    paxos = replica(1, queue_limit=2)
    for command in (A, B, A, C):
        assert step(paxos, Request(command)) == []
    effects = step(paxos, Deliver(0, Heartbeat((1, 0), 1)))
    assert sent(effects, Forward) == [(0, Forward(A, (1, 0))), (0, Forward(B, (1, 0)))], "C is beyond the limit"


def test_a_forwarded_request_goes_only_to_a_leader_of_a_higher_ballot() -> None:
    """Otherwise a request would loop between two replicas that each consider the other the leader."""
    paxos = follower((2, 0))
    assert sent(step(paxos, Deliver(2, Forward(A, (1, 1)))), Forward) == [(0, Forward(A, (2, 0)))]
    assert step(paxos, Deliver(2, Forward(A, (2, 0)))) == []


def test_forwarded_requests_are_resubmitted_to_the_next_leader() -> None:
    """A follower resubmits its unexecuted requests up to the queue limit; clients retry the rest."""
    paxos = replica(1, queue_limit=2)
    step(paxos, Deliver(0, Heartbeat((1, 0), 1)))
    for command in (A, B, C):
        assert sent(step(paxos, Request(command)), Forward) == [(0, Forward(command, (1, 0)))]
    step(paxos, Deliver(0, Accept((1, 0), 1, (A,), 1)))
    step(paxos, Deliver(0, Heartbeat((1, 0), 2)))
    assert sent(step(paxos, Deliver(2, Prepare((2, 2), 2))), Forward) == [], "2 does not lead yet"
    assert sent(step(paxos, Deliver(2, Heartbeat((2, 2), 2))), Forward) == [(2, Forward(B, (2, 2)))]
    assert sent(step(paxos, Deliver(2, Heartbeat((2, 2), 2))), Forward) == []


def test_any_replica_deduplicates_retries_and_responds() -> None:
    network = Network(MultiPaxos, first_leader=0)
    network.exchange()
    network.submit(0, A, A)
    network.submit(1, A)
    network.exchange()
    assert network.replica(0).next_slot == 2
    assert network.responses == [(0, A)]
    network.submit(0, A)
    network.submit(2, B)
    network.exchange()
    network.submit(1, A)
    assert network.responses == [(0, A), (0, A), (0, B), (1, A)]


def test_the_window_limits_proposals_in_flight() -> None:
    """The option ``window`` corresponds to WINDOW in PMMC."""
    paxos = leader(window=2)
    accepts = [sent(step(paxos, Request(command)), Accept) for command in (A, B, C, D)]
    assert [len(messages) for messages in accepts] == [1, 1, 0, 0]
    step(paxos, Deliver(1, Accepted((1, 0), 1)))
    effects = step(paxos, Deliver(2, Accepted((1, 0), 1)))
    assert sent(effects, Accept) == [((1, 2), Accept((1, 0), 3, (C,), 2))]


def test_a_batch_is_sent_when_full_or_on_timeout() -> None:
    paxos = leader(batch_size=2, batch_ms=5.0)
    assert sent(step(paxos, Request(A)), Accept) == []
    assert sent(step(paxos, Request(B)), Accept) == [((1, 2), Accept((1, 0), 1, (A, B), 1))]
    assert sent(step(paxos, Request(C)), Accept) == []
    assert sent(step(paxos, Timer("batch")), Accept) == [((1, 2), Accept((1, 0), 3, (C,), 1))]
    step(paxos, Deliver(1, Accepted((1, 0), 1)))
    assert committed(step(paxos, Deliver(2, Accepted((1, 0), 1)))) == [(1, A), (2, B)]


def test_commands_queued_behind_the_window_are_batched() -> None:
    paxos = leader(batch_size=3, window=3)
    inputs = [event for command in (A, B, C, D) for event in (Request(command), Timer("batch"))]
    accepts = [message for event in inputs for _, message in sent(step(paxos, event), Accept)]
    assert [message.commands for message in accepts] == [(A,), (B,), (C,)]
    step(paxos, Request(put(2)))
    for slot in (2, 3, 1):
        for source in (1, 2):
            effects = step(paxos, Deliver(source, Accepted((1, 0), slot)))
    assert sent(effects, Accept) == [((1, 2), Accept((1, 0), 4, (D, put(2)), 4))]


# --- quorums and options ----------------------------------------------------------------------------------------------


def test_flexible_quorums() -> None:
    """With five replicas and a phase-1 quorum of four, two votes choose a value."""
    network = Network(MultiPaxos, size=5, first_leader=0, phase1_quorum=4, phase2_quorum=2)
    network.exchange(among={0, 1, 2})
    assert network.replica(0).role == "candidate"
    network.fire(0, "retry")
    network.exchange(among={0, 1, 2, 3})
    assert network.replica(0).role == "leader"
    network.submit(0, A)
    network.exchange(among={0, 4})
    assert network.responses == [(0, A)]


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"phase1_quorum": 2, "phase2_quorum": 3}, "need not intersect among 5 replicas"),
        ({"phase2_quorum": 6}, "phase-2 quorum of 6 cannot be formed from 5 replicas"),
        ({"batch_size": 0}, "batch_size = 0: must be at least 1"),
        ({"batch_ms": -1.0}, "batch_ms = -1.0: must not be negative"),
        ({"window": 3, "batch_size": 4}, "must hold at least one batch"),
        ({"queue_limit": 0}, "queue_limit = 0"),
        ({"quorum": 3}, "option 'multi-paxos.quorum' is unknown"),
    ],
)
def test_invalid_options_are_rejected(settings: dict[str, Any], message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        make_options(MultiPaxos, settings, 5)


def test_disjoint_quorums_need_the_unsafe_option() -> None:
    make_options(MultiPaxos, {"phase1_quorum": 1, "phase2_quorum": 1, "unsafe_quorums": True}, 5)


# --- restart ----------------------------------------------------------------------------------------------------------


def test_a_restart_restores_acceptor_state_and_executes_chosen_slots() -> None:
    disk = {"promised": (3, 2), "committed": 3, 1: ((1, 0), A), 2: (CHOSEN, B), 3: ((2, 1), C), 5: (CHOSEN, D)}
    paxos = replica()
    effects = step(paxos, Recover(disk))
    assert committed(effects) == [(1, A), (2, B), (5, D)]
    assert [a for tag, a, _ in effects if tag == EXECUTE] == [A, B]
    assert (paxos.promised, paxos.slot_out) == ((3, 2), 3)
    assert log_of(paxos) == {1: A, 2: B, 3: C, 5: D}
    assert step(paxos, Deliver(1, Prepare((3, 1), 3))) == [(SEND_UNSYNCED, 1, Nack((3, 2)))]


def test_a_restarted_leader_takes_a_new_ballot() -> None:
    network = Network(MultiPaxos, first_leader=0)
    network.crash(0)
    network.fire(0, "election")
    assert network.replica(0).promised == (2, 0)


def test_slot_out_is_persisted_periodically() -> None:
    paxos = follower()
    step(paxos, Deliver(0, Accept((1, 0), 1, (A,), 1)))
    step(paxos, Deliver(0, Heartbeat((1, 0), 2)))
    assert (PERSIST, "committed", 2) in step(paxos, Timer("retry"))
    assert not [effect for effect in step(paxos, Timer("retry")) if effect[0] == PERSIST]


# --- schedules that kill mutants --------------------------------------------------------------------------------------


def two_candidates(protocol: type[Replica], crash: bool) -> Network:
    """Acceptor 2 promises to candidate 0, then to candidate 1, and optionally crashes. Both candidates propose in slot
    1, with the quorums {0, 2} and {1, 2}."""
    network = Network(protocol)
    network.fire(0, "election")
    network.fire(1, "election")
    for source, to in ((0, 0), (0, 2), (1, 1), (1, 2)):
        network.deliver(source, to, Prepare)
    if crash:
        network.crash(2)
    for source, to in ((0, 0), (2, 0), (1, 1), (2, 1)):
        network.deliver(source, to, Promise)
    network.submit(0, A)
    network.submit(1, B)
    for source in (0, 1):
        network.deliver(source, 2, Accept)
    network.world.in_flight = network.in_flight(Accepted)
    network.exchange()
    return network


def promise_forgotten(protocol: type[Replica]) -> Network:
    """The second promise does not survive the crash."""
    return two_candidates(protocol, crash=True)


def ballot_shared(protocol: type[Replica]) -> Network:
    """Both candidates have the same ballot."""
    return two_candidates(protocol, crash=False)


def ballot_reused(protocol: type[Replica]) -> Network:
    """Leader 0 proposes A in slot 1 and crashes before it is durable. It is re-elected and proposes B there. Then the
    old proposals arrive."""
    network = Network(protocol)
    network.fire(0, "election")
    network.exchange()
    network.stalled_disks.add(0)
    network.submit(0, A)
    network.crash(0)
    network.fire(0, "election")
    network.exchange(keep=Accept)
    network.submit(0, B)
    for me in (1, 2):
        network.deliver(0, me, Accept)
    network.exchange(among={0, 1, 2}, keep=Accept)
    network.world.in_flight.clear()
    network.fire(1, "election")
    network.exchange(among={1, 2})
    return network


def vote_from_an_older_ballot(protocol: type[Replica]) -> Network:
    """Replica 1 accepts A in slot 1. Leader 0 crashes before A is durable and is re-elected by {0, 2}, which lack A. It
    proposes B in slot 1 and has only its own vote when the old vote of 1 arrives."""
    network = Network(protocol)
    network.fire(0, "election")
    network.exchange()
    network.stalled_disks.add(0)
    network.submit(0, A)
    network.deliver(0, 1, Accept)
    old_vote = network.in_flight(Accepted)
    network.crash(0)
    network.world.in_flight.clear()
    network.fire(0, "election")
    network.exchange(among={0, 2})
    network.submit(0, B)
    network.deliver(0, 0, Accepted)
    network.world.in_flight = old_vote
    network.deliver(1, 0, Accepted)
    network.world.in_flight.clear()
    network.fire(1, "election")
    network.exchange(among={1, 2})
    return network


def command_chosen_twice(protocol: type[Replica]) -> Network:
    """The partitioned leader 0 has accepted B in slot 1 and A in slot 2. A is retried at replica 1 and chosen in slot
    1. Once re-elected, 0 must re-propose A in slot 2."""
    network = Network(protocol)
    network.fire(0, "election")
    network.exchange()
    network.submit(0, B, A)
    network.exchange(among={0})
    network.fire(1, "election")
    network.exchange(among={1, 2})
    network.submit(1, A)
    network.exchange(among={1, 2})
    for _ in range(2):
        network.fire(1, "heartbeat")
    network.deliver(1, 0, Heartbeat)
    network.world.in_flight.clear()
    network.fire(0, "election")
    network.exchange(among={0, 2})
    assert log_of(network.replica(0)) == {1: A, 2: A, 3: B}, "B is resubmitted in a new slot"
    return network


def accepted_without_a_promise(protocol: type[Replica]) -> Network:
    """Acceptor 2 first hears from leader 1 through an Accept, which chooses C in slot 1. It then receives a proposal
    for that slot that the old leader 0 has lost in a crash."""
    network = Network(protocol)
    network.fire(0, "election")
    network.exchange()
    network.stalled_disks.add(0)
    network.submit(0, A)
    network.crash(0)
    network.drop(0, 1, Accept)
    network.fire(1, "election")
    network.exchange(among={0, 1}, keep=Accept)
    network.submit(1, C)
    network.deliver(1, 2, Accept)
    network.exchange(among={1, 2}, keep=Accept)
    assert network.responses == [(1, C)]
    network.deliver(0, 2, Accept)
    network.world.in_flight.clear()
    network.fire(0, "election")
    network.exchange(among={0, 2})
    return network


def vote_not_on_disk(protocol: type[Replica]) -> Network:
    """Replica 1 accepts A and is told that it is chosen. Leader 0 crashes before A is durable. Then 0 and 2 decide
    without 1."""
    network = Network(protocol)
    network.fire(0, "election")
    network.exchange()
    network.stalled_disks.add(0)
    network.submit(0, A)
    network.deliver(0, 1, Accept)
    network.deliver(1, 0, Accepted)
    network.fire(0, "heartbeat")
    network.deliver(0, 1, Heartbeat)
    network.crash(0)
    network.world.in_flight.clear()
    network.fire(0, "election")
    network.exchange(among={0, 2})
    network.submit(0, B)
    network.exchange(among={0, 2})
    assert network.responses == [(0, B)]
    return network


def learnt_from_a_higher_ballot(protocol: type[Replica]) -> Network:
    """Replica 0 fetches slot 1 from leader 4 and is then elected by {0, 1, 2}. Only 1 accepts its B in slot 2. {2, 3,
    4} elect 3 and choose C there. When 4 answers the old Fetch, 0 must not announce slot 2 as chosen at its own
    ballot."""
    network = Network(protocol, size=5)
    network.fire(4, "election")
    network.exchange()
    network.submit(4, A)
    network.exchange(among={2, 3, 4})
    network.fire(4, "heartbeat")
    network.deliver(4, 0, Heartbeat)
    network.fire(0, "election")
    network.exchange(among={0, 1, 2}, keep=Fetch)
    network.submit(0, B)
    network.exchange(among={0, 1}, keep=Fetch)
    network.fire(3, "election")
    network.exchange(among={2, 3, 4}, keep=Fetch)
    network.submit(3, C)
    network.exchange(among={2, 3, 4}, keep=Fetch)
    network.fire(3, "heartbeat")
    network.exchange(among={3, 4}, keep=Fetch)
    network.deliver(0, 4, Fetch)
    network.deliver(4, 0, Chosen)
    assert log_of(network.replica(0)) == {1: A, 2: C}
    network.submit(0, D)
    network.exchange(among={0, 1})
    return network


def vote_repeated(protocol: type[Replica]) -> Network:
    """Only replica 0 accepts A, and its vote is duplicated."""
    network = Network(protocol, first_leader=0)
    network.exchange()
    network.submit(0, A)
    network.deliver(0, 0, Accepted, duplicate=True)
    network.exchange(among={0})
    network.fire(2, "election")
    network.exchange(among={1, 2})
    network.submit(2, B)
    network.exchange(among={1, 2})
    return network


SCHEDULES: list[tuple[Any, type[Replica], str]] = [
    (vote_repeated, mutants.CountsAVoteTwice, "agreement"),
    (promise_forgotten, mutants.ForgetsPromises, "agreement"),
    (ballot_shared, mutants.BallotOmitsReplicaId, "agreement"),
    (ballot_reused, mutants.ReusesBallots, "agreement"),
    (vote_from_an_older_ballot, mutants.CountsOldVotes, "agreement"),
    (command_chosen_twice, mutants.ExecutesRetries, "exactly once"),
    (accepted_without_a_promise, mutants.AcceptsWithoutPromising, "agreement"),
    (vote_not_on_disk, mutants.CountsOwnVoteBeforeFsync, "agreement"),
    (learnt_from_a_higher_ballot, mutants.IgnoresBallotInChosen, "agreement"),
]


@pytest.mark.parametrize(
    ("schedule", "mutant", "expected_violation"), SCHEDULES, ids=[mutant.__name__ for _, mutant, _ in SCHEDULES]
)
def test_a_schedule_breaks_the_mutant_and_not_the_protocol(
    schedule: Any, mutant: type[Replica], expected_violation: str
) -> None:
    assert violated(schedule, MultiPaxos) is None
    assert violated(schedule, mutant) == expected_violation
