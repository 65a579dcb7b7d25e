"""Tests Raft against its paper (Ongaro and Ousterhout 2014) and thesis (Ongaro 2014). Test names cite sections:
"raft_5_2" stands for section 5.2 of the paper."""

from collections.abc import Callable, Sequence
from typing import Any

import pytest
import raft_mutants as mutants
from checking_helpers import slow_except
from hypothesis import given, settings
from hypothesis import strategies as st
from paxos_network import put
from raft_network import (
    MS,
    PLAIN,
    A,
    B,
    C,
    D,
    RaftNetwork,
    acknowledged_in_another_term,
    disk,
    entries,
    figure_8,
    leader_with_one_follower,
    link_to_the_leader_cut,
    longest_log_loses,
    own_copy_forgotten,
    returns_from_isolation,
    violated,
    vote_for_another_forgotten,
    vote_for_oneself_forgotten,
    vote_given_twice,
)

from consensus_bench.checking.random_runs import Faults, Observer, Scheduler
from consensus_bench.contract import NOOP, Cluster, ConfigError, Effect, Message
from consensus_bench.contract.context import (
    ANSWER,
    BROADCAST,
    BROADCAST_UNSYNCED,
    CANCEL_TIMER,
    COMMIT,
    EXECUTE,
    FORGET,
    NOTE,
    PERSIST,
    SEND,
    SEND_UNSYNCED,
    SET_TIMER,
)
from consensus_bench.contract.registry import make_options
from consensus_bench.contract.steps import Deliver, Input, Recover, Request, Start, Timer, step
from consensus_bench.protocols.raft import Raft, RaftOptions
from consensus_bench.protocols.raft.core import (
    MAX_ENTRIES,
    Appended,
    AppendEntries,
    Conflict,
    CoreOptions,
    Forward,
    RaftCore,
    Refused,
    RequestVote,
    Vote,
)
from consensus_bench.protocols.raft.flow_control import PAUSED
from consensus_bench.protocols.raft.log import Log, LogEntry
from consensus_bench.protocols.raft.pre_vote import PreVote, PreVoteReply
from consensus_bench.protocols.raft.transfer import Durable, Resigned


def server(terms: Sequence[int] = (), me: int = 0, size: int = 3, term: int | None = None, **options: Any) -> Raft:
    """A follower whose log has these terms."""
    raft = Raft(me, Cluster(size), RaftOptions(**options))
    step(raft, Recover(disk(terms, term)))
    return raft


def leader(terms: Sequence[int] = (), size: int = 3, term: int | None = None, **options: Any) -> Raft:
    """Return server 0, newly elected in the term after ``term``, with its no-op appended."""
    raft = server(terms, 0, size, term, **{**PLAIN, **options})
    step(raft, Timer("election"))
    for source in range(raft.majority):
        step(raft, Deliver(source, Vote(raft.current_term, True)))
    assert raft.role == "leader"
    return raft


def steady_leader(size: int = 3, **options: Any) -> Raft:
    """Return server 0 as leader of term 1, with its no-op fully replicated."""
    raft = leader((), size, **options)
    for source in range(size):
        step(raft, Deliver(source, Appended(1, 1)))
    assert raft.replicating == raft.others
    assert raft.commit_index == 1
    return raft


def append(previous: int, terms: Sequence[int], term: int | None = None, commit: int = 0) -> AppendEntries:
    """Build the AppendEntries for the entries after ``previous``, in the term of the log's last entry."""
    log = entries(terms)
    prev_log_term = terms[previous - 1] if previous else 0
    return AppendEntries(terms[-1] if term is None else term, previous, prev_log_term, log[previous:], commit)


def sent(effects: Sequence[Effect], kind: type[Message]) -> list[tuple[int, Any]]:
    """Return (effect type, message) for each message of type ``kind`` that ``effects`` sends."""
    return [(tag, b) for tag, _, b in effects if tag <= BROADCAST_UNSYNCED and type(b) is kind]


def terms_of(raft: Raft) -> list[int]:
    return [entry.term for entry in raft.log.entries]


def arguments_of(tag: int, effects: Sequence[Effect]) -> list[Any]:
    """Return the first argument of each effect of type ``tag``, such as a timer name or a log index."""
    return [a for kind, a, _ in effects if kind == tag]


def election_timer_was_set(effects: Sequence[Effect]) -> bool:
    return "election" in arguments_of(SET_TIMER, effects)


# --- the mutants ------------------------------------------------------------------------------------------------------

SCHEDULES: list[tuple[type[Raft], Callable[[type[Raft]], None]]] = [
    (mutants.CountsOlderTerms, figure_8),
    (mutants.VotedForNotDurable, vote_given_twice),
    (mutants.VotesTwice, vote_given_twice),
    (mutants.RequestsVotesBeforeFsync, vote_for_oneself_forgotten),
    (mutants.VotesBeforeFsync, vote_for_another_forgotten),
    (mutants.CountsOldAcknowledgements, acknowledged_in_another_term),
    (mutants.CountsOwnEntryBeforeFsync, own_copy_forgotten),
    (mutants.ComparesLengthsOnly, longest_log_loses),
    (mutants.VotesForAnyLog, longest_log_loses),
    (mutants.PreVoteIncrementsTerm, returns_from_isolation),
    (mutants.VotesDespiteActiveLeader, link_to_the_leader_cut),
    (mutants.LeadsWithoutAMajority, leader_with_one_follower),
]
"""Mutants that random schedules rarely kill, each with a schedule that does."""


@pytest.mark.parametrize(("mutant", "schedule"), SCHEDULES, ids=lambda value: value.__name__)
def test_a_schedule_breaks_the_mutant_and_not_the_protocol(mutant: type[Raft], schedule: Callable[..., None]) -> None:
    assert violated(schedule, Raft) is None
    assert violated(schedule, mutant) is not None


# --- 5.1: terms -------------------------------------------------------------------------------------------------------

HIGHER_TERM_MESSAGES: list[Message] = [
    RequestVote(7, 9, 6),
    Vote(7, False),
    append(0, [1], term=7),
    Refused(7),
    PreVoteReply(7, False),
]


@pytest.mark.parametrize("role", ["follower", "candidate", "leader"])
@pytest.mark.parametrize("message", HIGHER_TERM_MESSAGES, ids=lambda message: type(message).__name__)
def test_raft_5_1_a_higher_term_is_adopted_durably_by_a_follower(message: Message, role: str) -> None:
    raft = leader([1, 1]) if role == "leader" else server([1, 1], **PLAIN)
    if role == "candidate":
        step(raft, Timer("election"))
    assert raft.role == role
    effects = step(raft, Deliver(1, message))
    assert (raft.current_term, raft.role) == (7, "follower")
    first_write = next(effect for effect in effects if effect[0] == PERSIST)
    assert first_write == (PERSIST, "vote", (7, None))
    raft.check()


def test_raft_5_1_a_stale_request_is_rejected_with_the_current_term() -> None:
    raft = server([1, 3], term=5)
    assert step(raft, Deliver(1, append(2, [1, 3, 3]))) == [(SEND_UNSYNCED, 1, Refused(5))]
    assert step(raft, Deliver(1, RequestVote(4, 9, 4))) == [(SEND, 1, Vote(5, False))]
    assert terms_of(raft) == [1, 3]


# --- 5.2: elections ---------------------------------------------------------------------------------------------------


def test_raft_5_2_a_candidate_persists_its_term_and_vote_before_requesting_votes() -> None:
    raft = server([1, 1, 2], **PLAIN)
    effects = step(raft, Timer("election"))
    assert effects == [
        (NOTE, "suspected", None),
        (PERSIST, "vote", (3, 0)),
        (SET_TIMER, "election", (1000 * MS, 2000 * MS)),
        (BROADCAST, (1, 2), RequestVote(3, 3, 2)),
        (SEND, 0, Vote(3, True)),
        (SET_TIMER, "retry", (800 * MS, 800 * MS)),
    ]
    assert raft.role == "candidate"


def test_raft_5_2_at_most_one_vote_per_term_first_come_first_served() -> None:
    raft = server([], **PLAIN)
    assert (SEND, 1, Vote(1, True)) in step(raft, Deliver(1, RequestVote(1, 0, 0)))
    assert step(raft, Deliver(2, RequestVote(1, 5, 1))) == [(SEND, 2, Vote(1, False))]
    assert (SEND, 1, Vote(1, True)) in step(raft, Deliver(1, RequestVote(1, 0, 0))), "the request was repeated"
    assert (SEND, 2, Vote(2, True)) in step(raft, Deliver(2, RequestVote(2, 0, 0)))


def test_raft_5_2_a_vote_survives_a_crash() -> None:
    raft = server([], **PLAIN)
    effects = step(raft, Deliver(1, RequestVote(1, 0, 0)))
    writes = {key: value for tag, key, value in effects if tag == PERSIST}
    restarted = Raft(0, Cluster(3), RaftOptions(**PLAIN))
    step(restarted, Recover(writes))
    assert (restarted.current_term, restarted.voted_for) == (1, 1)
    assert step(restarted, Deliver(2, RequestVote(1, 5, 1))) == [(SEND, 2, Vote(1, False))]


@pytest.mark.parametrize(("size", "needed"), [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3), (7, 4)])
def test_raft_5_2_votes_from_a_majority_make_a_leader(size: int, needed: int) -> None:
    raft = server([], size=size, **PLAIN)
    step(raft, Timer("election"))
    for source in range(needed):
        assert raft.role == "candidate"
        step(raft, Deliver(source, Vote(1, True)))
        step(raft, Deliver(source, Vote(1, True)))  # a duplicate vote counts once
    assert raft.role == "leader"
    for source in range(size):
        step(raft, Deliver(source, Vote(1, True)))
    assert terms_of(raft) == [1], "further votes do not append a second no-op"


def test_raft_5_2_rejections_and_stale_votes_do_not_count() -> None:
    raft = server([], size=5, term=4, **PLAIN)
    step(raft, Timer("election"))
    for source in (1, 2, 3, 4):
        step(raft, Deliver(source, Vote(4, True)))
        step(raft, Deliver(source, Vote(5, False)))
    assert raft.role == "candidate"


def test_raft_5_2_a_candidate_follows_a_leader_of_its_term_and_no_earlier_one() -> None:
    raft = server([1], **PLAIN)
    step(raft, Timer("election"))
    step(raft, Deliver(1, append(1, [1, 1])))
    assert raft.role == "candidate"
    step(raft, Deliver(1, append(1, [1, 2])))
    assert (raft.role, raft.leader, raft.current_term, raft.voted_for) == ("follower", 1, 2, 0)


def test_raft_5_2_a_split_vote_leads_to_a_new_term() -> None:
    network = RaftNetwork(size=4, **PLAIN)
    for me in (0, 1):
        network.fire(me, "election")
    network.deliver(0, 2, RequestVote)
    network.deliver(1, 3, RequestVote)
    network.exchange()
    assert [network.replica(me).voted_for for me in range(4)] == [0, 1, 0, 1]
    assert network.leaders() == []
    network.elect(1)
    assert network.leaders() == [1]
    assert network.replica(1).current_term == 2


def test_raft_figure_2_election_timer_resets() -> None:
    """Only granting a vote, hearing from the current leader and starting an election reset the timer."""
    raft = server([2], term=3, **PLAIN)
    assert not election_timer_was_set(step(raft, Deliver(1, RequestVote(3, 9, 1)))), "the vote is rejected"
    assert not election_timer_was_set(step(raft, Deliver(1, RequestVote(4, 9, 1)))), "only the term is adopted"
    assert not election_timer_was_set(step(raft, Deliver(1, append(1, [2, 2])))), "the leader's term is stale"
    assert election_timer_was_set(step(raft, Deliver(1, RequestVote(4, 9, 2))))
    assert election_timer_was_set(step(raft, Deliver(1, append(1, [2], term=4))))
    assert election_timer_was_set(step(raft, Timer("election")))
    assert raft.role == "candidate"
    effects = step(raft, Deliver(1, Refused(9)))
    assert raft.role == "follower"
    assert not election_timer_was_set(effects), "a candidate that steps down keeps its timer"


def test_raft_5_2_a_leader_has_no_election_timer() -> None:
    raft = server([], **PLAIN)
    step(raft, Timer("election"))
    step(raft, Deliver(0, Vote(1, True)))
    effects = step(raft, Deliver(1, Vote(1, True)))
    assert arguments_of(CANCEL_TIMER, effects) == ["election"]
    assert arguments_of(SET_TIMER, effects) == ["heartbeat", "retry"]


def test_raft_5_2_a_leader_that_steps_down_gets_an_election_timer() -> None:
    raft = steady_leader()
    effects = step(raft, Deliver(1, RequestVote(5, 9, 4)))
    assert election_timer_was_set(effects)
    assert arguments_of(CANCEL_TIMER, effects) == ["heartbeat", "retry", "batch"]
    raft.check()


def test_the_first_leader_skips_pre_vote() -> None:
    for options in ({}, PLAIN):
        network = RaftNetwork(size=5, first_leader=2, **options)
        network.exchange()
        assert network.leaders() == [2]
        assert network.world.summary.notes == {"elected": 1}


def test_a_single_server_cluster_commits() -> None:
    network = RaftNetwork(size=1)
    network.fire(0, "election")
    network.exchange()
    network.submit(0, A)
    network.exchange()
    assert network.responses == [(0, A)]


# --- 5.3: log replication ---------------------------------------------------------------------------------------------


def test_raft_5_3_a_command_commits_in_one_round_trip() -> None:
    """The leader replicates while it persists, counts its own copy once durable, and commits with a majority."""
    raft = steady_leader(size=5)
    entry = LogEntry(1, A)
    assert step(raft, Request(A)) == [
        (PERSIST, 2, entry),
        (BROADCAST_UNSYNCED, (1, 2, 3, 4), AppendEntries(1, 1, 1, (entry,), 1)),
        (SEND, 0, Appended(1, 2)),
    ]
    assert step(raft, Deliver(3, Appended(1, 2))) == []
    assert step(raft, Deliver(4, Appended(1, 2))) == []
    assert step(raft, Deliver(0, Appended(1, 2))) == [(COMMIT, 2, A), (EXECUTE, A, None), (ANSWER, A, None)]
    assert step(raft, Deliver(1, Appended(1, 2))) == []


def test_raft_5_3_a_follower_acknowledges_when_durable_and_executes_what_is_committed() -> None:
    raft = server([1])
    step(raft, Deliver(1, append(1, [1], commit=1)))
    effects = step(raft, Deliver(1, append(1, [1, 1, 1], commit=2)))
    assert effects[1:] == [
        (PERSIST, 2, raft.log.entries[1]),
        (PERSIST, 3, raft.log.entries[2]),
        (SEND, 1, Appended(1, 3)),
        (COMMIT, 2, raft.log.entries[1].command),
        (EXECUTE, raft.log.entries[1].command, None),
    ]


@pytest.mark.parametrize(
    ("terms", "previous", "prev_log_term", "hint"),
    [
        ([], 1, 1, (0, 0)),
        ([1, 1], 5, 4, (2, 1)),
        ([1, 1, 2, 2], 4, 4, (4, 2)),
        ([1, 1, 5, 5], 4, 4, (2, 1)),
        ([3, 3], 2, 2, (0, 0)),
    ],
)
def test_raft_5_3_a_failed_consistency_check_returns_a_hint(
    terms: list[int], previous: int, prev_log_term: int, hint: tuple[int, int]
) -> None:
    raft = server(terms, term=6)
    effects = step(raft, Deliver(1, AppendEntries(6, previous, prev_log_term, entries([6]), 0)))
    assert sent(effects, Conflict) == [(SEND_UNSYNCED, Conflict(6, previous, *hint))]
    assert not sent(effects, Appended)
    assert terms_of(raft) == terms


def test_raft_figure_2_a_conflict_truncates_the_log() -> None:
    raft = server([1, 1, 2, 2, 2])
    effects = step(raft, Deliver(1, append(2, [1, 1, 3, 3])))
    assert terms_of(raft) == [1, 1, 3, 3]
    assert arguments_of(FORGET, effects) == [3, 4, 5]
    assert arguments_of(PERSIST, effects) == ["vote", 3, 4]
    assert sent(effects, Appended) == [(SEND, Appended(3, 4))]


def test_raft_figure_2_a_stale_message_does_not_truncate() -> None:
    raft = server([1, 1, 2, 2, 2])
    for previous, end in ((0, 2), (1, 3), (2, 5), (4, 4)):
        effects = step(raft, Deliver(1, append(previous, [1, 1, 2, 2, 2][:end], term=2)))
        assert terms_of(raft) == [1, 1, 2, 2, 2]
        assert not arguments_of(PERSIST, effects) and not arguments_of(FORGET, effects)
        assert sent(effects, Appended) == [(SEND, Appended(2, end))], "later entries are not acknowledged"


def test_raft_figure_2_commit_index_stops_at_the_last_new_entry() -> None:
    """Entries 3 to 5 are from an old leader; the new leader has committed different ones."""
    raft = server([1, 1, 2, 2, 2], term=3)
    step(raft, Deliver(1, append(2, [1, 1], term=3, commit=5)))
    assert raft.commit_index == 2
    step(raft, Deliver(1, append(2, [1, 1, 3], commit=5)))
    assert raft.commit_index == 3
    step(raft, Deliver(1, append(0, [1, 1], term=3, commit=5)))
    assert raft.commit_index == 3, "the commit index never decreases"


FIGURE_7 = {
    "leader": [1, 1, 1, 4, 4, 5, 5, 6, 6, 6],
    "a": [1, 1, 1, 4, 4, 5, 5, 6, 6],
    "b": [1, 1, 1, 4],
    "c": [1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 6],
    "d": [1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 7, 7],
    "e": [1, 1, 1, 4, 4, 4, 4],
    "f": [1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3],
}


@pytest.mark.parametrize("window", [1, 2, 10_000])
def test_raft_figure_7_all_logs_converge(window: int) -> None:
    network = RaftNetwork(size=7, **PLAIN, window=window)
    network.restart_with_logs(list(FIGURE_7.values()), current_term=7)
    network.elect(0)
    assert network.leaders() == [0], "a, b, e and f grant their votes; c and d have more up-to-date logs"
    for me in range(7):
        assert network.terms(me) == [*FIGURE_7["leader"], 8]
        assert network.replica(0).match_index[me] == 11
    network.fire(0, "heartbeat")
    network.exchange()
    assert {network.replica(me).commit_index for me in range(7)} == {11}
    for me in range(7):
        assert network.world.servers[me].disk.keys() == {"vote", *range(1, 12)}


@pytest.mark.parametrize("follower", ["a", "b", "c", "d", "e", "f"])
def test_raft_5_3_backing_up_takes_at_most_one_rejection_per_conflicting_term(follower: str) -> None:
    follower_log, leader_log = FIGURE_7[follower], [*FIGURE_7["leader"], 8]
    common_prefix = next(
        (i for i, pair in enumerate(zip(follower_log, leader_log, strict=False)) if pair[0] != pair[1]),
        len(follower_log),
    )
    conflicting_terms = len(set(follower_log[common_prefix:])) + (len(follower_log) < len(FIGURE_7["leader"]))
    network = RaftNetwork(size=3, **PLAIN)
    network.restart_with_logs([FIGURE_7["leader"], FIGURE_7[follower], []], current_term=7)
    network.elect(0, among=(0, 2))
    rejections = 0
    network.fire(0, "retry")
    while network.world.in_flight:
        source, to, message = network.world.in_flight[0]
        rejections += isinstance(message, Conflict) and source == 1
        network.deliver(source, to, type(message))
    assert network.terms(1) == leader_log
    assert rejections <= conflicting_terms


@pytest.mark.slow
def test_raft_5_3_a_long_divergence_of_one_term_is_skipped_at_once() -> None:
    """One rejection skips 1,000 entries of term 2 where the leader has entries of term 3."""
    network = RaftNetwork(size=3, **PLAIN)
    network.restart_with_logs([[1] + [3] * 1000, [1] + [2] * 1000, [1] + [3] * 1000], current_term=3)
    network.elect(0, keep=AppendEntries)
    network.deliver(0, 1, AppendEntries)
    network.deliver(1, 0, Conflict)
    (_, to, probe) = network.in_flight(AppendEntries)[-1]
    assert (to, probe.prev_log_index, len(probe.entries)) == (1, 1, MAX_ENTRIES)
    network.exchange()
    assert network.terms(1) == network.terms(0) == [1] + [3] * 1000 + [4]


def test_raft_5_3_a_leader_never_overwrites_or_deletes_its_own_entries() -> None:
    raft = leader([1, 1, 2])
    before = list(raft.log.entries)
    step(raft, Deliver(1, Conflict(3, 3, 0, 0)))
    step(raft, Deliver(1, append(0, [1, 1, 1, 1], term=1)))
    step(raft, Request(A))
    assert raft.log.entries[: len(before)] == before


def test_raft_5_5_lost_entries_are_retransmitted_until_acknowledged() -> None:
    network = RaftNetwork(size=3)
    network.elect(0)
    network.submit(0, A)
    network.exchange(among=(0, 2))
    assert network.responses == [(0, A)]
    for _ in range(3):
        network.fire(0, "retry")
        network.exchange(among=(0, 2))
    assert network.terms(1) == [1]
    network.crash(1)
    network.fire(0, "retry")
    network.exchange()
    assert network.replica(1).log == network.replica(0).log
    network.fire(0, "retry")
    assert not network.in_flight(AppendEntries), "the follower has caught up"


def test_no_retransmission_to_followers_that_make_progress() -> None:
    raft = steady_leader()
    step(raft, Request(A))
    step(raft, Deliver(1, Appended(1, 2)))
    assert not sent(step(raft, Timer("retry")), AppendEntries), "in flight for less than retry_ms"
    step(raft, Request(B))
    effects = step(raft, Timer("retry"))
    assert [(to, m.prev_log_index) for tag, to, m in effects if tag == SEND_UNSYNCED] == [(2, 1)]
    raft.check()


def test_no_retransmission_to_a_slow_follower() -> None:
    raft = steady_leader()
    for command in (A, B):
        step(raft, Request(command))
    step(raft, Timer("retry"))
    step(raft, Deliver(1, Appended(1, 2)))
    effects = step(raft, Timer("retry"))
    assert [(to, m.prev_log_index) for tag, to, m in effects if tag == SEND_UNSYNCED] == [(2, 1)]


def test_stale_responses_are_ignored() -> None:
    raft = steady_leader()
    for command in (A, B):
        step(raft, Request(command))
    step(raft, Deliver(1, Appended(1, 3)))
    before = raft.key()
    for message in (Conflict(1, 1, 0, 0), Conflict(1, 3, 0, 0), Appended(1, 2), Appended(0, 3), Conflict(0, 5, 0, 0)):
        assert step(raft, Deliver(1, message)) == []
        assert raft.key() == before


def test_an_unacknowledged_probe_is_retransmitted_unchanged() -> None:
    """A retry keeps the next index that earlier rejections established."""
    raft = leader([1, 1, 1, 1], term=1)
    step(raft, Deliver(1, Conflict(2, 4, 2, 1)))
    step(raft, Timer("retry"))
    effects = step(raft, Timer("retry"))
    assert [(to, m.prev_log_index) for tag, to, m in effects if tag == SEND_UNSYNCED] == [(1, 2), (2, 4)]


def test_a_reordered_conflict_does_not_back_up_past_the_match_index() -> None:
    raft = steady_leader()
    for command in (A, B, C):
        step(raft, Request(command))
    step(raft, Deliver(1, Appended(1, 3)))
    (_, probe), *_ = sent(step(raft, Deliver(1, Conflict(1, 4, 1, 1))), AppendEntries)
    assert (probe.prev_log_index, len(probe.entries)) == (3, 1)
    raft.check()


def test_only_the_response_to_the_latest_probe_counts() -> None:
    """Three rejections from the same follower trigger a single probe."""
    raft = steady_leader()
    for command in (A, B, C):
        step(raft, Request(command))
    (_, probe), *_ = sent(step(raft, Deliver(1, Conflict(1, 3, 1, 1))), AppendEntries)
    assert (probe.prev_log_index, len(probe.entries)) == (1, 3)
    assert step(raft, Deliver(1, Conflict(1, 2, 1, 1))) == []
    assert step(raft, Deliver(1, Conflict(1, 4, 1, 1))) == []
    step(raft, Deliver(1, Appended(1, 4)))
    assert raft.replicating == (1, 2)
    raft.check()


# --- 5.4: safety ------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("voter_log", "candidate_last", "granted"),
    [
        ([], (0, 0), True),
        ([1, 1], (2, 1), True),
        ([1, 1], (3, 1), True),
        ([1, 1], (1, 1), False),
        ([1, 1, 1], (1, 2), True),
        ([1, 2], (9, 1), False),
    ],
)
def test_raft_5_4_1_a_vote_needs_a_log_at_least_as_up_to_date(
    voter_log: list[int], candidate_last: tuple[int, int], granted: bool
) -> None:
    assert sent(step(server(voter_log, **PLAIN), Deliver(1, RequestVote(5, *candidate_last))), Vote) == [
        (SEND, Vote(5, granted))
    ]
    reply = PreVoteReply(5, True) if granted else PreVoteReply(max(voter_log, default=0), False)
    effect = SEND_UNSYNCED if granted else SEND
    assert step(server(voter_log), Deliver(1, PreVote(5, *candidate_last))) == [(effect, 1, reply)]


def test_raft_5_4_2_an_entry_of_an_earlier_term_is_not_committed_by_counting() -> None:
    """Entry 2 of term 1 is on every server, but commits only together with the no-op of term 3."""
    raft = leader([1, 1], size=3, term=2)
    for source in (0, 1, 2):
        assert not arguments_of(COMMIT, step(raft, Deliver(source, Appended(3, 2))))
    step(raft, Deliver(1, Appended(3, 3)))
    assert arguments_of(COMMIT, step(raft, Deliver(0, Appended(3, 3)))) == [1, 2, 3]


@pytest.mark.parametrize("size", slow_except([2, 3, 4, 5, 7], 4))
@settings(max_examples=20)
@given(data=st.data())
def test_commit_index_is_independent_of_acknowledgement_order(size: int, data: st.DataObject) -> None:
    """Compare with Figure 2: the highest N of the current term that a majority's matchIndex reaches."""
    raft = leader([1, 1, 1], size=size, window=data.draw(st.sampled_from([1, 3, 100])))
    for sequence in range(1, 6):
        step(raft, Request(put(sequence)))
    last, known = raft.log.last_index, [0] * size
    acks = data.draw(st.lists(st.tuples(st.integers(0, size - 1), st.integers(1, last)), max_size=40))
    for source, index in acks:
        step(raft, Deliver(source, Appended(2, index)))
        known[source] = max(known[source], index)
        majority = max(n for n in range(last + 1) if sum(m >= n for m in known) > size / 2)
        assert raft.commit_index == (majority if majority >= 4 else 0)
        raft.check()


def test_raft_8_the_no_op_commits_entries_of_earlier_terms() -> None:
    raft = leader([1, 1], term=1)
    assert raft.log.entries[2] == LogEntry(2, NOOP)
    step(raft, Deliver(0, Appended(2, 3)))
    effects = step(raft, Deliver(1, Appended(2, 3)))
    assert arguments_of(COMMIT, effects) == [1, 2, 3]
    assert (
        arguments_of(EXECUTE, effects) == arguments_of(ANSWER, effects) == [e.command for e in raft.log.entries[:2]]
    ), "the no-op is not executed"


# --- clients (section 8, thesis 6.3) ----------------------------------------------------------------------------------


def test_a_follower_forwards_a_request_immediately() -> None:
    raft = server([1])
    step(raft, Deliver(2, append(1, [1])))
    assert step(raft, Request(A)) == [(SEND_UNSYNCED, 2, Forward(A))]
    step(raft, Timer("election"))
    assert step(raft, Request(B)) == [], "the request waits for the next leader"


def test_requests_during_an_election_wait_and_are_not_lost() -> None:
    network = RaftNetwork(size=3)
    network.submit(0, A)
    network.submit(1, B)
    network.submit(2, C)
    assert not network.world.in_flight
    network.elect(1)
    assert sorted(command.client for _, command in network.responses) == [1, 2, 3]
    assert network.replica(1).queue == network.replica(0).queue == []


def test_queued_requests_are_replicated_with_the_no_op() -> None:
    network = RaftNetwork(size=3, **PLAIN)
    network.submit(0, A, B, A)
    network.elect(0, keep=AppendEntries)
    sent_first = network.in_flight(AppendEntries)
    assert [(to, [entry.command for entry in m.entries]) for _, to, m in sent_first] == [
        (1, [NOOP, A, B]),
        (2, [NOOP, A, B]),
    ], "each follower gets one message, without the duplicate of A"


def test_a_queue_is_bounded() -> None:
    raft = server([], queue_limit=2)
    for command in (A, B, C, D):
        step(raft, Request(command))
    assert raft.queue == [A, B]
    step(raft, Deliver(1, append(0, [1])))
    for command in (A, B, C, D):
        assert sent(step(raft, Request(command)), Forward)
    assert list(raft.pending.values()) == [A, B], "forwarded requests have the same limit"


@pytest.mark.parametrize("next_leader", [1, 2])
def test_forwarded_requests_are_resubmitted_and_executed_once(next_leader: int) -> None:
    """Server 1 forwarded A and B. The failed leader replicated A without committing it, and never received B."""
    network = RaftNetwork(size=3)
    network.elect(0)
    network.submit(1, A)
    network.exchange(keep=Appended)
    network.exchange(among=())
    network.submit(1, B)
    network.exchange(among=())
    network.crash(0)
    network.elect(next_leader)
    assert set(network.responses) == {(next_leader, A), (next_leader, B)}
    network.fire(next_leader, "heartbeat")
    network.exchange()
    assert [network.terms(me) for me in range(3)] == [[1, 1, 2, 2]] * 3
    assert not network.replica(1).pending and not network.replica(next_leader).pending


def test_a_retry_of_a_pending_command_is_not_appended_again() -> None:
    raft = steady_leader()
    step(raft, Request(A))
    assert step(raft, Request(A)) == []
    assert step(raft, Deliver(1, Forward(A))) == []
    assert raft.log.last_index == 2
    elected = leader([1, 1], term=1)
    assert step(elected, Request(entries([1, 1])[1].command)) == [], "entries of earlier leaders are deduplicated too"


def test_any_server_responds_to_a_retry_of_an_executed_command() -> None:
    network = RaftNetwork(size=3)
    network.elect(0)
    network.submit(0, A)
    network.exchange()
    network.fire(0, "heartbeat")
    network.fire(0, "heartbeat")
    network.exchange()
    for me in (0, 1, 2):
        network.submit(me, A)
    assert network.responses == [(0, A), (0, A), (1, A), (2, A)]
    assert network.terms(0) == [1, 1]


def test_a_new_leader_responds_to_outstanding_requests() -> None:
    network = RaftNetwork(size=3)
    network.elect(0)
    network.submit(0, A)
    # the followers have the entry, but their acknowledgements are lost
    network.exchange(among=(0, 1, 2), keep=Appended)
    network.exchange(among=())
    network.crash(0)
    network.elect(1)
    assert network.responses == [(1, A)]
    network.submit(1, A)
    assert network.terms(1) == [1, 1, 2], "the retry was answered, not appended"


def test_a_command_whose_entry_is_overwritten_goes_to_the_new_leader() -> None:
    network = RaftNetwork(size=3)
    network.elect(0)
    network.submit(0, A)
    network.exchange(among=(0,))
    network.elect(1, among=(1, 2))
    network.submit(1, B)
    network.exchange(among=(1, 2))
    network.fire(1, "retry")
    network.fire(1, "retry")
    network.exchange()
    assert {command for _, command in network.responses} == {A, B}
    network.fire(1, "retry")
    network.exchange()
    assert network.terms(0) == network.terms(1) == [1, 2, 2, 2]


# --- the core and the extensions --------------------------------------------------------------------------------------


class CoreComparison(Observer):
    """Feeds each input to a core replica as well, and requires the same effects."""

    def __init__(self) -> None:
        self.cluster, self.steps = Cluster(0), 0
        self.cores: dict[int, RaftCore] = {}

    def stepped(self, replica: int, event: Input, clock_ns: int, effects: list[Effect]) -> None:
        if isinstance(event, Start | Recover):
            self.cores[replica] = RaftCore(replica, self.cluster, CoreOptions())
        expected = [effect for effect in effects if effect[:2] != (CANCEL_TIMER, "batch")]
        assert step(self.cores[replica], event, clock_ns) == expected
        self.cores[replica].check()
        self.steps += 1


@pytest.mark.slow
@pytest.mark.parametrize("size", [3, 5])
def test_raft_without_extensions_matches_the_core(size: int) -> None:
    """Compare every effect in random runs with crashes, message loss and partitions."""
    comparison = CoreComparison()
    faults = Faults(crash=0.01, restart=0.1, timer=0.05, early=0.3, partition=0.01, heal=0.05)
    for seed in range(5):
        run = Scheduler(Raft, RaftOptions(**PLAIN), size, seed, faults=faults, observer=comparison)
        comparison.cluster = run.world.cluster
        run.run()
    assert comparison.steps > 2_000


# --- stable storage ---------------------------------------------------------------------------------------------------


def test_recovery_restores_term_vote_and_log_without_committing() -> None:
    raft = Raft(1, Cluster(3), RaftOptions())
    effects = step(raft, Recover(disk([1, 1, 3], 4, 2)))
    assert (raft.current_term, raft.voted_for, terms_of(raft), raft.commit_index) == (4, 2, [1, 1, 3], 0)
    assert [effect[0] for effect in effects] == [SET_TIMER]
    effects = step(raft, Deliver(0, append(3, [1, 1, 3], term=5, commit=3)))
    assert arguments_of(COMMIT, effects) == [1, 2, 3]


def test_the_log_survives_a_full_cluster_restart() -> None:
    network = RaftNetwork(size=3)
    network.elect(0)
    network.submit(0, A, B)
    network.exchange()
    for me in range(3):
        network.crash(me)
    network.elect(2)
    network.submit(1, C)
    network.exchange()
    assert network.terms(2) == [1, 1, 1, 2, 2]
    assert network.responses == [(0, A), (0, B), (2, A), (2, B), (2, C)]


# --- thesis: pre-votes (9.6), CheckQuorum (6.2), leader stickiness (4.2.3) --------------------------------------------


def test_thesis_9_6_requesting_pre_votes_changes_neither_term_nor_disk() -> None:
    raft = server([1, 1], term=3)
    effects = step(raft, Timer("election"))
    assert (BROADCAST_UNSYNCED, (1, 2), PreVote(4, 2, 1)) in effects
    assert raft.current_term == 3
    assert not arguments_of(PERSIST, effects)
    before = server([1], term=3).key()
    voter = server([1], term=3)
    step(voter, Deliver(1, PreVote(9, 5, 5)))
    assert voter.key() == before, "granting a pre-vote changes no state"


def test_thesis_9_6_a_majority_of_pre_votes_starts_the_election() -> None:
    raft = server([1], size=5, term=3)
    step(raft, Timer("election"))
    for message in (PreVoteReply(3, False), PreVoteReply(3, True), PreVoteReply(5, True)):
        step(raft, Deliver(4, message))
    step(raft, Deliver(1, PreVoteReply(4, True)))
    assert (raft.role, raft.current_term) == ("pre-candidate", 3)
    step(raft, Deliver(2, PreVoteReply(4, True)))
    assert (raft.role, raft.current_term) == ("candidate", 4)


def test_thesis_9_6_late_pre_votes_are_ignored() -> None:
    """A server that hears its leader again ignores the pre-votes still in flight."""
    raft = server([1], size=5)
    step(raft, Timer("election"))
    step(raft, Deliver(1, PreVoteReply(2, True)))
    step(raft, Deliver(4, append(1, [1])))
    for source in (1, 2, 3):
        step(raft, Deliver(source, PreVoteReply(2, True)))
    assert (raft.role, raft.leader, raft.current_term) == ("follower", 4, 1)


@pytest.mark.parametrize("term", [4, 5])
def test_thesis_9_6_a_pre_vote_for_a_stale_term_is_rejected(term: int) -> None:
    """The rejection carries the current term. Granting would only start an election that cannot be won."""
    raft = server([1], term=5)
    assert step(raft, Deliver(1, PreVote(term, 9, 1))) == [(SEND, 1, PreVoteReply(5, False))]


@pytest.mark.parametrize(("silent_ms", "granted"), [(0, False), (999, False), (1000, True)])
def test_thesis_9_6_no_pre_vote_while_a_leader_is_active(silent_ms: int, granted: bool) -> None:
    raft = server([1])
    step(raft, Deliver(2, append(1, [1])), clock_ns=5 * MS)
    (reply,) = step(raft, Deliver(1, PreVote(2, 9, 1)), clock_ns=(5 + silent_ms) * MS)
    assert reply[2] == (PreVoteReply(2, True) if granted else PreVoteReply(1, False))
    leading = steady_leader()
    assert step(leading, Deliver(1, PreVote(2, 9, 9)), clock_ns=10**12) == [(SEND, 1, PreVoteReply(1, False))]


def test_a_rejected_pre_vote_updates_a_stale_term() -> None:
    network = RaftNetwork(size=3)
    network.restart_with_logs([[1], [1], [1]], current_term=1)
    for me in (1, 2):
        step(network.replica(me), Deliver(0, Refused(6)))
    network.elect(0)
    network.elect(0)
    assert network.leaders() == [0]
    assert network.replica(0).current_term == 7


@pytest.mark.parametrize("check_quorum", [False, True])
def test_thesis_4_2_3_request_vote_is_ignored_while_a_leader_is_active(check_quorum: bool) -> None:
    raft = server([1], check_quorum=check_quorum)
    step(raft, Deliver(2, append(1, [1])), clock_ns=5 * MS)
    effects = step(raft, Deliver(1, RequestVote(2, 9, 1)), clock_ns=6 * MS)
    assert (effects == []) == check_quorum
    assert (raft.current_term == 1) == check_quorum
    assert sent(step(raft, Deliver(1, RequestVote(3, 9, 1)), clock_ns=5000 * MS), Vote) == [(SEND, Vote(3, True))]


def test_thesis_6_2_a_leader_without_a_majority_steps_down() -> None:
    raft = steady_leader(size=5, check_quorum=True)
    for _ in range(30):
        step(raft, Timer("heartbeat"))
        step(raft, Deliver(0, Durable(1, 1)))
        step(raft, Deliver(1, Appended(1, 1)))
        step(raft, Deliver(2, Conflict(1, 1, 0, 0)))
    assert raft.role == "leader", "two of the four followers respond"
    for _ in range(10):
        step(raft, Timer("heartbeat"))
        step(raft, Deliver(0, Durable(1, 1)))
        step(raft, Deliver(1, Appended(1, 1)))
    assert raft.role == "leader", "heartbeats are 100 ms apart, the shortest timeout is 1 s"
    effects = step(raft, Timer("heartbeat"))
    assert (raft.role, raft.leader, raft.current_term) == ("follower", None, 1)
    assert sent(effects, Resigned) == [(SEND_UNSYNCED, Resigned(1, 1))], "a follower campaigns immediately"
    assert election_timer_was_set(effects)
    step(raft, Request(A))
    assert raft.queue == [A]
    raft.check()


def test_a_former_leader_ignores_acknowledgements() -> None:
    """In particular, it must not commit an entry of an earlier term (section 5.4.2)."""
    raft = leader([1, 1], term=1, check_quorum=True)
    for _ in range(11):
        step(raft, Timer("heartbeat"))
    assert (raft.role, raft.current_term) == ("follower", 2)
    for source in (0, 1, 2):
        assert step(raft, Deliver(source, Appended(2, 2))) == []
        assert step(raft, Deliver(source, Conflict(2, 2, 1, 1))) == []


def test_a_candidate_with_a_higher_term_can_rejoin_under_check_quorum() -> None:
    """Server 2 raised its term during a partition, without PreVote. The others ignore its RequestVote, so it can rejoin
    only if its rejection of AppendEntries tells the leader the higher term."""
    network = RaftNetwork(size=3, pre_vote=False)
    network.elect(0)
    network.elect(2, among=(2,))
    network.now_ns = 0
    network.fire(2, "election")
    network.exchange()
    assert network.leaders() == [0]
    network.fire(0, "heartbeat")
    network.exchange()
    assert network.leaders() == []
    network.elect(0)
    assert network.leaders() == [0]
    assert network.terms(2) == network.terms(0)


# --- heartbeats, batches, windows -------------------------------------------------------------------------------------


def test_a_leader_sends_heartbeats_that_carry_the_commit_index() -> None:
    """Heartbeats are sent even right after entries; skipping one could leave a gap of two intervals."""
    raft = steady_leader()
    assert [m for _, m in sent(step(raft, Timer("heartbeat")), AppendEntries)] == [AppendEntries(1, 1, 1, (), 1)] * 2
    step(raft, Request(A))
    assert [m for _, m in sent(step(raft, Timer("heartbeat")), AppendEntries)] == [AppendEntries(1, 1, 1, (), 1)] * 2
    step(raft, Deliver(1, Appended(1, 2)))
    step(raft, Deliver(0, Appended(1, 2)))
    effects = step(raft, Timer("heartbeat"))
    assert [(to, m) for tag, to, m in effects if tag == SEND_UNSYNCED] == [
        (1, AppendEntries(1, 2, 1, (), 2)),
        (2, AppendEntries(1, 1, 1, (), 2)),  # the heartbeat refers to the match index of server 2
    ]


def test_up_to_date_followers_share_one_broadcast() -> None:
    """A dead follower does not prevent the shared broadcast."""
    raft = steady_leader(size=5, window=2)
    for sequence in range(1, 4):
        effects = step(raft, Request(put(sequence)))
        for source in (0, 1, 2, 3):
            step(raft, Deliver(source, Appended(1, sequence + 1)))
    assert arguments_of(BROADCAST_UNSYNCED, effects) == [(1, 2, 3)]
    assert (raft.progress[4].state, raft.progress[4].next_index) == (PAUSED, 4)
    assert raft.commit_index == 4


@pytest.mark.parametrize("window", slow_except([1, 2, 5], 2))
@settings(max_examples=20)
@given(data=st.data())
def test_thesis_10_2_2_the_window_limits_entries_in_flight(window: int, data: st.DataObject) -> None:
    """With arbitrarily delayed acknowledgements, each entry is sent once and in order, and at most ``window`` are in
    flight."""
    raft = steady_leader(window=window)
    sequence, last_sent, acknowledged = 0, 1, 1
    for is_request in data.draw(st.lists(st.booleans(), max_size=40)):
        if is_request:
            sequence += 1
            effects = step(raft, Request(put(sequence)))
        elif acknowledged < last_sent:
            acknowledged = data.draw(st.integers(acknowledged + 1, last_sent))
            effects = step(raft, Deliver(1, Appended(1, acknowledged)))
        else:
            continue
        for tag, to, message in effects:
            if type(message) is AppendEntries and (to == 1 if tag == SEND_UNSYNCED else 1 in to):
                assert message.prev_log_index == last_sent
                last_sent += len(message.entries)
        assert last_sent - acknowledged <= window
        assert last_sent == min(raft.log.last_index, acknowledged + window)
        raft.check()


def test_thesis_10_2_2_windows_are_per_follower() -> None:
    raft = steady_leader(window=3)
    for command in (A, B, C):
        step(raft, Request(command))
    step(raft, Deliver(2, Conflict(1, 4, 1, 1)))
    step(raft, Deliver(2, Appended(1, 4)))
    assert raft.replicating == (1, 2)
    assert arguments_of(BROADCAST_UNSYNCED, step(raft, Request(D))) == [(2,)]
    raft.check()


def test_without_batching_requests_are_sent_immediately() -> None:
    raft = steady_leader(batch_size=1)
    for sequence in (1, 2, 3):
        assert len(sent(step(raft, Request(put(sequence))), AppendEntries)) == 1


def test_a_batch_is_sent_when_full_or_on_timeout() -> None:
    raft = steady_leader(batch_size=3, batch_ms=5.0)
    assert step(raft, Request(A)) == [(SET_TIMER, "batch", (5 * MS, 5 * MS))]
    assert step(raft, Request(B)) == []
    assert step(raft, Request(B)) == []
    effects = step(raft, Request(C))
    assert arguments_of(CANCEL_TIMER, effects) == ["batch"]
    assert [entry.command for entry in sent(effects, AppendEntries)[0][1].entries] == [A, B, C]
    assert sent(effects, Appended) == [(SEND, Appended(1, 4))]
    step(raft, Request(D))
    effects = step(raft, Timer("batch"))
    assert [entry.command for entry in sent(effects, AppendEntries)[0][1].entries] == [D]


def test_a_partial_batch_goes_to_the_next_leader() -> None:
    network = RaftNetwork(size=3, batch_size=3, batch_ms=5.0, **PLAIN)
    network.elect(0)
    network.submit(0, A)
    network.elect(1)
    assert network.replica(0).queue == []
    network.fire(1, "batch")
    network.exchange()
    assert network.responses == [(1, A)]


def test_catch_up_is_chunked() -> None:
    network = RaftNetwork(size=3)
    network.elect(0)
    network.submit(0, *[put(sequence) for sequence in range(1, 3 * MAX_ENTRIES)])
    network.exchange(among=(0, 1))
    sizes = []
    for _ in range(2):
        network.fire(0, "retry")
    while network.world.in_flight:
        source, to, message = network.world.in_flight[0]
        if to == 2 and type(message) is AppendEntries:
            sizes.append(len(message.entries))
        network.deliver(source, to, type(message))
    assert sizes[:3] == [MAX_ENTRIES, MAX_ENTRIES, MAX_ENTRIES - 1]
    assert network.terms(2) == network.terms(0)


# --- options, log -----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"batch_size": 0}, "batch_size = 0"),
        ({"batch_ms": -1}, "batch_ms = -1"),
        ({"window": 0}, "window = 0"),
        ({"queue_limit": 0}, "queue_limit = 0"),
        ({"heartbeat_ms": 2000}, "heartbeat_ms = 2000"),
        ({"prevote": True}, "raft.prevote"),
    ],
)
def test_invalid_options_are_rejected(settings: dict[str, Any], message: str) -> None:
    with pytest.raises(ConfigError, match=message) as caught:
        make_options(Raft, settings, 3)
    assert "\n" not in str(caught.value)


@pytest.mark.slow
@given(
    base=st.integers(0, 3), terms=st.lists(st.integers(1, 6), max_size=12).map(sorted), index=st.integers(0, 16),
    term=st.integers(0, 7),
)  # fmt: skip
def test_the_log_behaves_like_a_list(base: int, terms: list[int], index: int, term: int) -> None:
    """Compare the log with a plain mapping from index to term, with and without compaction."""
    log = Log()
    log.base_index, log.base_term = base, 1 if base else 0
    log.entries = list(entries(terms))
    numbered = {base: log.base_term, **dict(enumerate(terms, base + 1))}
    assert (log.last_index, log.last_term) == max(numbered.items())
    assert log.holds(index, term) == (index < base or numbered.get(index) == term), "compacted entries always match"
    at_most = [i for i, t in numbered.items() if i <= index and t <= term]
    assert log.last_up_to(index, term) == max(at_most, default=min(index, base - 1))
    if base < index <= log.last_index:
        assert log.term(index) == numbered[index]
        assert log.slice(index, 3) == tuple(log.entries[index - base - 1 : index - base + 2])
        assert log.truncate(index) == range(index, base + len(terms) + 1)
        assert log.last_index == index - 1


def test_a_view_shows_executed_and_accepted_entries_with_their_terms() -> None:
    raft = server([1, 1, 2])
    step(raft, Deliver(1, append(3, [1, 1, 2], commit=2)))
    view = raft.view()
    assert [(view.entries[i].status, view.entries[i].ballot) for i in (1, 2, 3)] == [
        ("executed", (1, 0)),
        ("executed", (1, 0)),
        ("accepted", (2, 0)),
    ]
    assert (view.ballot, view.leader) == ((2, 0), 1)


def test_decreasing_terms_violate_a_local_invariant() -> None:
    raft = server([1, 2])
    raft.log.entries.append(LogEntry(1, A))
    with pytest.raises(AssertionError, match="terms decrease"):
        raft.check()
