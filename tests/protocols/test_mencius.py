"""Mencius under written schedules and the model checker. tests/simulation/test_mencius_runs.py simulates it.

Most schedules contest slot 0, in which replica 0 suggests A. A and B write the key that READ and READ2 read.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Any

import mencius_mutants as mutants
import pytest

from consensus_bench.checking.explorer.bounds import Bounds
from consensus_bench.checking.explorer.campaign import explore
from consensus_bench.checking.harness.events import Event
from consensus_bench.checking.harness.execution import Execution
from consensus_bench.checking.harness.manual import ManualNetwork, ViolationFound
from consensus_bench.contract import NOOP, Cluster, Command, ConfigError
from consensus_bench.contract.registry import make_options
from consensus_bench.protocols.mencius import Fetch, Heartbeat, Mencius

A, B = Command(0, 1, "swap", "x", 1), Command(1, 1, "swap", "x", 2)
READ, READ2 = Command(2, 1, "get", "x"), Command(3, 1, "get", "x")
OTHER = [Command(4 + number, 1, "swap", f"y{number}", 3) for number in range(8)]
"""Commands that conflict with no other."""
PHASE_1, PHASE_2 = ("Prepare", "Promise"), ("Propose", "Voted")


class Network(ManualNetwork):
    """Runs one phase at a time. Decisions stay with the replica that makes them until ``finish``."""

    def __init__(self, size: int = 3, protocol: type[Mencius] = Mencius, **settings: Any) -> None:
        super().__init__("mencius", settings, size, (A, B, READ, READ2, *OTHER), strict=True)
        options = make_options(protocol, settings, size)
        self.execution = Execution(protocol, options, Cluster(size), self.commands, record_trace=False)
        self.execution.start()
        self.size = size
        self._late = 0
        """The last message before the latest suggestion or revocation."""

    def __getitem__(self, number: int) -> Any:
        return self.replica(number)

    def run(self, among: Collection[int], *kinds: str) -> None:
        """Deliver these messages of the latest suggestion or revocation within a group."""
        self.settle(lambda e: e.number > self._late and e.kind in kinds and {e.source, e.to} <= set(among))

    def suggest(self, me: int, command: Command, voters: Collection[int] = ()) -> None:
        self._late = len(self.execution.envelopes)
        self.submit(me, command)
        self.run({me, *voters}, "Suggest", "Accept")

    def revoke(self, me: int, promisers: Collection[int] = (), voters: Collection[int] = ()) -> None:
        """Let ``me`` revoke replica 0, whose slot holds up a command of its own."""
        if not self[me].pending:
            self.suggest(me, OTHER[me])
        self.fire(me, "retry")  # abandons an earlier attempt
        self._late, before = len(self.execution.envelopes), self[me].promises[0][0]
        self.fire(me, "heartbeat" if 0 in self[me].silent else ("suspect", 0))
        assert self[me].promises[0][0] > before
        self.run({me, *promisers}, *PHASE_1)
        self.run({me, *voters}, *PHASE_2)

    def stalled(self, me: int, kind: Any, argument: Any) -> None:
        """Take a step whose writes never reach the disk."""
        self._take(Event(kind, me, argument, durable=False))

    def deliver_stalled(self, source: int, to: int, kind: str) -> None:
        """Deliver the latest such message to a replica whose writes never reach the disk."""
        self.stalled(to, "deliver", (source, self.execution.messages[self._sent(source, to, kind)[-1].number - 1]))

    def flush(self, source: int, to: int, *kinds: str) -> None:
        """Deliver these messages, however old, if there are any."""
        self.settle(lambda e: (e.source, e.to) == (source, to) and e.kind in kinds)

    def executed(self, me: int) -> set[Command]:
        return {command for command in self.commands if self[me].sessions.executed(command)}

    def finish(self) -> set[Command]:
        """Deliver everything until each replica has executed all slots in use, and return the commands."""
        replicas = [self[me] for me in range(self.size)]
        for _ in range(10):
            self.settle(lambda _: True)
            horizon = max(replica.horizon for replica in replicas)
            if all(min(each.frontier) >= horizon and not (each.pending or each.queue) for each in replicas):
                assert all(self.executed(me) == self.executed(0) for me in range(self.size))
                return self.executed(0)
            for timer in ("heartbeat", "retry"):
                for me in range(self.size):
                    self.fire(me, timer)
                self.settle(lambda _: True)
        raise AssertionError("the replicas do not converge")


# --- schedules: each is harmless to Mencius, and breaks the mutants that KILLS lists ----------------------------------


def the_suggestion_is_chosen_before_the_revocation(net: Network) -> None:
    """The two quorums share one replica, which restarts in between."""
    half = net.size // 2
    net.suggest(0, A, voters=range(half + 1, net.size))
    net.crash(half + 1)
    net.revoke(1, range(1, half + 2), range(1, half + 2))
    assert net[1].chosen[0] == A


def the_suggestion_arrives_after_the_revocation(net: Network) -> None:
    """The owner's voters include one replica of the revoker's quorum, which restarts in between."""
    half = net.size // 2
    net.suggest(0, A)
    net.revoke(1, range(1, half + 2), range(1, half + 2))
    net.crash(half + 1)
    for voter in range(half + 1, net.size):
        net.flush(0, voter, "Suggest")
        net.flush(voter, 0, "Accept")
    assert net[1].chosen[0] == NOOP and 0 not in net[0].chosen


def the_owner_helps_to_revoke_itself(net: Network) -> None:
    net.revoke(1, {0}, {0})
    net.suggest(0, A, voters={2})
    assert net[1].chosen[0] == NOOP


def a_slow_revoker_is_overtaken(net: Network) -> None:
    net.suggest(0, A)
    net.revoke(1, {2})
    net.revoke(2, {0}, {0})
    net.flush(1, 2, "Propose")
    net.flush(2, 1, "Voted")
    assert net[2].chosen[0] == A and 0 not in net[1].chosen


def a_second_revoker_finds_the_suggestion_and_a_later_noop(net: Network) -> None:
    net.suggest(0, A)
    net.revoke(1, {2}, {2})
    net.revoke(2, {0}, {0})
    assert net[1].chosen[0] == net[2].chosen[0] == NOOP


def a_revoker_finds_its_noop_and_a_later_vote_for_the_suggestion(net: Network) -> None:
    net.suggest(0, A)
    net.revoke(1, {2})
    net.revoke(2, {0}, {0})
    net.flush(2, 1, "Prepare")
    net.revoke(1, {0}, {0})
    assert net[1].chosen[0] == net[2].chosen[0] == A


def a_promise_arrives_during_the_next_attempt(net: Network) -> None:
    net.suggest(0, A)
    net.revoke(1)
    net.deliver(1, 2, "Prepare")
    net.revoke(2, {0}, {0})
    net.deliver(2, 1, "Prepare")
    net.revoke(1)
    net.deliver(2, 1, "Promise", nth=1)
    net.run({0, 1}, *PHASE_2)
    assert net[2].chosen[0] == A and 0 not in net[1].chosen


def a_vote_arrives_during_the_next_attempt(net: Network) -> None:
    """Replica 1 proposes a no-op and later A. Replica 2 has voted only for the no-op, which is chosen in the end."""
    net.suggest(0, A)
    net.revoke(1, {2, 3})
    net.deliver(1, 2, "Propose")
    net.revoke(4, {0, 3})
    net.deliver(4, 1, "Prepare")
    net.revoke(1, {3, 4}, {4})
    net.deliver(2, 1, "Voted")
    net.revoke(3, {0, 2}, {0, 2})
    assert net[3].chosen[0] == NOOP and 0 not in net[1].chosen


def a_shorter_block_is_revoked_at_a_higher_ballot(net: Network) -> None:
    """The owner hears only of the shorter block, and suggests between the ends of the two."""
    net.suggest(1, OTHER[5])
    net.suggest(1, OTHER[6])
    net.revoke(1, {2}, {2})
    net.revoke(2, {0})
    net.suggest(0, A, voters={2})
    assert net[1].chosen[net[0].next_slot - 3] == NOOP


def a_revoker_restarts_before_its_ballot_is_on_disk(net: Network) -> None:
    """It uses the ballot again for a longer block, about which a promise for the first block says nothing."""
    net.suggest(1, OTHER[0])
    net.stalled(1, "timer", ("suspect", 0))
    net.flush(1, 2, "Prepare")
    net.crash(1)
    for command in OTHER[1:4]:
        net.suggest(0, command)
    net.suggest(0, A, voters={2})
    for command in OTHER[4:7]:
        net.suggest(1, command)
    net.revoke(1)
    net.flush(2, 1, "Promise")
    net.run({1, 2}, *PHASE_2)
    assert net[0].chosen[9] == A


def the_suggestion_reaches_a_voter_that_missed_the_prepare(net: Network) -> None:
    """Replica 4 is the only voter for the no-op that the second revoker asks."""
    net.suggest(0, A)
    net.revoke(1, {2, 3}, {2, 4})
    net.flush(0, 4, "Suggest")
    net.revoke(3, {0, 4}, {0, 4})
    assert net[1].chosen[0] == net[3].chosen[0] == NOOP


def a_promise_is_lost_in_a_crash(net: Network) -> None:
    net.suggest(0, A)
    net.revoke(1)
    net.deliver_stalled(1, 2, "Prepare")
    net.crash(2)
    net.deliver(0, 2, "Suggest")
    net.deliver(2, 0, "Accept")
    net.flush(2, 1, "Promise")
    net.run({1, 2}, *PHASE_2)
    assert net[0].chosen[0] == A and 0 not in net[1].chosen


def a_vote_is_lost_in_a_crash(net: Network) -> None:
    net.suggest(0, A)
    net.revoke(1, {2})
    net.deliver_stalled(1, 2, "Propose")
    net.crash(2)
    net.flush(2, 1, "Voted")
    net.revoke(2, {0}, {0})
    assert net[2].chosen[0] == A and 0 not in net[1].chosen


def a_suggestion_is_lost_in_a_crash(net: Network) -> None:
    """The owner then skips the slot, and gets the command again."""
    net.stalled(0, "request", A)
    net.flush(0, 1, "Suggest")
    net.crash(0)
    net.suggest(2, B, voters={0})
    net.revoke(1, {2}, {2})
    net.suggest(0, A)
    assert net[0].chosen[0] == net[1].chosen[0] == NOOP


def a_skip_is_lost_in_a_crash(net: Network) -> None:
    """Before the crash, replica 0 handles everything that would make it report its skip of slot 3."""
    net.suggest(0, B, voters={2})
    net.fire(0, "heartbeat")
    net.deliver(0, 1, "Heartbeat")
    net.suggest(1, OTHER[0])
    net.suggest(1, OTHER[1])
    net.fire(1, "heartbeat")
    net.fire(1, "heartbeat")
    net.deliver_stalled(1, 0, "Suggest")
    net.stalled(0, "timer", "heartbeat")
    net.deliver_stalled(1, 0, "Fetch")
    net.flush(0, 1, "Accept", "Heartbeat", "Learn")
    net.crash(0)
    net.suggest(0, A, voters={2})
    assert net[0].chosen[3] == A


def the_owner_restarts_after_a_skip(net: Network) -> None:
    net.suggest(1, B)
    net.fire(1, "heartbeat")
    net.deliver(1, 0, "Heartbeat")
    net.fire(0, "heartbeat")
    net.deliver(0, 1, "Heartbeat")
    net.crash(0)
    net.suggest(0, A, voters={2})
    assert net[1].chosen[0] == NOOP and net[0].chosen[3] == A


def the_owner_restarts_after_its_suggestion_is_chosen(net: Network) -> None:
    net.suggest(0, A, voters=range(net.size))
    net.crash(0)


def the_owner_restarts_after_its_suggestion_is_revoked(net: Network) -> None:
    net.suggest(0, A)
    net.revoke(1, {2}, {2})
    net.deliver(1, 0, "Learn")
    net.fire(0, "retry")
    net.crash(0)
    assert net[0].chosen[0] == NOOP


def later_messages_overtake_a_suggestion(net: Network) -> None:
    net.suggest(0, A, voters={2})
    net.suggest(0, OTHER[0], voters={1})
    net.suggest(1, B, voters={0})
    assert 0 not in net[1].chosen


def an_earlier_slot_is_used_after_a_later_one_is_chosen(net: Network) -> None:
    net.suggest(1, B, voters={2})
    net.suggest(0, A, voters={2})


def _second_is_chosen_first(net: Network, first: Command, second: Command) -> None:
    """Replica 1 knows that slot 1 is chosen, and of slot 0 only the suggestion."""
    net.suggest(0, first, voters={1})
    net.suggest(1, second, voters={0})


def a_write_is_chosen_before_an_earlier_write(net: Network) -> None:
    _second_is_chosen_first(net, A, B)


def a_read_is_chosen_before_an_earlier_write(net: Network) -> None:
    _second_is_chosen_first(net, A, READ)


def a_write_is_chosen_before_an_earlier_read(net: Network) -> None:
    _second_is_chosen_first(net, READ, A)


def a_client_retries_at_another_replica(net: Network) -> None:
    net.suggest(0, A)
    net.suggest(1, A)


Schedule = Callable[[Network], None]
KILLS: list[tuple[type[Mencius], Schedule, int]] = [
    (mutants.OwnerNeedsOneVoteLess, the_suggestion_arrives_after_the_revocation, 3),
    (mutants.OwnerNeedsOneVoteLess, the_suggestion_arrives_after_the_revocation, 7),
    (mutants.SuggestsAfterItsPromise, the_owner_helps_to_revoke_itself, 3),
    (mutants.SuggestionIsNotDurable, a_suggestion_is_lost_in_a_crash, 3),
    (mutants.SuggestImpliesEarlierSkips, later_messages_overtake_a_suggestion, 3),
    (mutants.AcceptImpliesEarlierSkips, later_messages_overtake_a_suggestion, 3),
    (mutants.SkipInAcceptIsNotDurable, a_skip_is_lost_in_a_crash, 3),
    (mutants.SkipInHeartbeatIsNotDurable, a_skip_is_lost_in_a_crash, 3),
    (mutants.FetchedSkipIsNotDurable, a_skip_is_lost_in_a_crash, 3),
    (mutants.AcceptsARevokedSuggestion, the_suggestion_arrives_after_the_revocation, 5),
    (mutants.AcceptsBelowItsPromise, a_slow_revoker_is_overtaken, 3),
    (mutants.VoteIsNoPromise, the_suggestion_reaches_a_voter_that_missed_the_prepare, 5),
    (mutants.PromiseShrinks, a_shorter_block_is_revoked_at_a_higher_ballot, 3),
    (mutants.PromiseIsNotDurable, a_promise_is_lost_in_a_crash, 3),
    (mutants.VoteIsNotDurable, a_vote_is_lost_in_a_crash, 3),
    (mutants.BallotIsNotDurable, a_revoker_restarts_before_its_ballot_is_on_disk, 3),
    (mutants.RevokerIgnoresVotes, the_suggestion_is_chosen_before_the_revocation, 3),
    (mutants.RevokerPrefersTheSuggestion, a_second_revoker_finds_the_suggestion_and_a_later_noop, 3),
    (mutants.RevokerPrefersANoop, a_revoker_finds_its_noop_and_a_later_vote_for_the_suggestion, 3),
    (mutants.RevokerNeedsOnePromiseLess, the_suggestion_is_chosen_before_the_revocation, 3),
    (mutants.RevokerNeedsOnePromiseLess, the_suggestion_is_chosen_before_the_revocation, 7),
    (mutants.RevokerNeedsOneVoteLess, a_slow_revoker_is_overtaken, 3),
    (mutants.CountsStalePromises, a_promise_arrives_during_the_next_attempt, 3),
    (mutants.CountsStaleVotes, a_vote_arrives_during_the_next_attempt, 5),
    (mutants.RestartForgetsPromises, the_suggestion_arrives_after_the_revocation, 3),
    (mutants.RestartForgetsVotes, the_suggestion_is_chosen_before_the_revocation, 5),
    (mutants.RestartForgetsSkips, the_owner_restarts_after_a_skip, 3),
    (mutants.RestartSkipsItsSuggestions, the_owner_restarts_after_its_suggestion_is_chosen, 3),
    (mutants.RestartTakesItsVoteForTheDecision, the_owner_restarts_after_its_suggestion_is_revoked, 3),
    (mutants.OvertakesAnUnknownSlot, an_earlier_slot_is_used_after_a_later_one_is_chosen, 3),
    (mutants.OvertakesAConflict, a_write_is_chosen_before_an_earlier_write, 3),
    (mutants.ReadOvertakesAWrite, a_read_is_chosen_before_an_earlier_write, 3),
    (mutants.WriteOvertakesARead, a_write_is_chosen_before_an_earlier_read, 3),
    (mutants.ExecutesARetryAgain, a_client_retries_at_another_replica, 3),
]


@pytest.mark.parametrize("out_of_order", [True, False])
@pytest.mark.parametrize(("schedule", "size"), list(dict.fromkeys(row[1:] for row in KILLS)))
def test_a_schedule_is_harmless(schedule: Schedule, size: int, out_of_order: bool) -> None:
    net = Network(size, out_of_order=out_of_order)
    schedule(net)
    assert A in net.finish()


@pytest.mark.parametrize(("mutant", "schedule", "size"), KILLS)
def test_a_schedule_kills_its_mutant(mutant: type[Mencius], schedule: Schedule, size: int) -> None:
    """The checkers report the violation. An exception in the mutant does not count."""
    net = Network(size, mutant)
    with pytest.raises(ViolationFound, match=r"^(agreement|exactly once|execution order|linearizability)"):
        schedule(net)
        net.finish()


def test_every_mutant_has_a_schedule() -> None:
    assert {row[0].__name__ for row in KILLS} == {mutant.__name__ for mutant in mutants.UNSCORED}


# --- progress ---------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(("first", "second"), [(A, OTHER[0]), (READ, READ2)])
@pytest.mark.parametrize("out_of_order", [True, False])
def test_commuting_commands_overtake_only_out_of_order(first: Command, second: Command, out_of_order: bool) -> None:
    net = Network(out_of_order=out_of_order)
    _second_is_chosen_first(net, first, second)
    assert net.executed(1) == ({second} if out_of_order else set())
    assert net.finish() == {first, second}


def test_a_revoked_command_is_suggested_again_after_the_block() -> None:
    net = Network()
    net.suggest(0, A)
    net.revoke(1, {2}, {2})
    net.deliver(1, 0, "Learn")
    assert net.finish() == {A, OTHER[1]}
    assert [net[2].chosen[slot] for slot in (0, 3, 6, 9)] == [NOOP, NOOP, NOOP, A]


def test_one_revocation_serves_later_commands() -> None:
    net = Network()
    net.revoke(1, {2}, {2})
    net.deliver(1, 2, "Learn")
    net.settle(lambda e: 0 not in (e.source, e.to))
    net.suggest(2, A, voters={1})
    net.suggest(2, B, voters={1})
    assert net.executed(2) == {OTHER[1], A, B} and net[2].promises[0][0] == (1, 1)


def test_the_owner_finishes_a_revocation_whose_revoker_has_crashed() -> None:
    net = Network()
    net.suggest(0, A)
    net.revoke(1, {2})
    net.crash(1)
    net.lose()
    assert A in net.finish()
    assert net[0].promises[0][0] == (2, 0)


@pytest.mark.parametrize(("heartbeats", "is_suspected"), [(19, True), (18, False)])
def test_a_peer_that_lags_by_an_election_timeout_stays_suspected(heartbeats: int, is_suspected: bool) -> None:
    """Its heartbeat predates A, and arrives 20 heartbeat intervals after A or just before that."""
    net = Network()
    net.fire(2, "heartbeat")
    net.suggest(0, A)
    for _ in range(heartbeats):
        net.fire(0, "heartbeat")
    net.fire(0, ("suspect", 2))
    net.deliver(2, 0, "Heartbeat")
    assert (2 in net[0].silent) == is_suspected


@pytest.mark.parametrize(("count", "announcements"), [(0, 6), (2, 2), (20, 0)])
def test_skips_are_announced_once_too_many_wait_or_after_a_timeout(count: int, announcements: int) -> None:
    net = Network(skip_flush_count=count)
    for command in OTHER[:6]:
        net.suggest(2, command, voters={0})
    assert len(net._sent(0, 1, "Heartbeat")) == announcements
    if not announcements:
        net.fire(0, "skips")
    net.deliver_all(0, 1)
    assert net[1].frontier[0] == 18


@pytest.mark.parametrize("name", ["skip_flush_ms", "skip_flush_count"])
def test_a_negative_limit_is_refused(name: str) -> None:
    with pytest.raises(ConfigError, match=name):
        make_options(Mencius, {name: -1}, 3)


# --- the model checker ------------------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize(
    ("commands", "timer", "lost", "states", "mutant"),
    [
        (1, "suspect", (), 182_396, "RevokerIgnoresVotes"),
        (2, "('suspect', 0)", ("Heartbeat", "Reject", "Learn", "Chosen"), 596_664, "AcceptsARevokedSuggestion"),
    ],
)
def test_one_revocation_is_safe_in_every_order(
    commands: int, timer: str, lost: tuple[str, ...], states: int, mutant: str
) -> None:
    """The mutant shows that the search includes the revocation."""
    bounds = Bounds(commands=commands, ballots=1, timeouts=1, timers=(timer,), lost=lost)
    report = explore("mencius", bounds)
    assert (report.extent, report.states, report.missing) == ("closed", states, [])
    assert explore(f"{mutants.__file__}:{mutant}", bounds).extent == "violated"


# --- forwarding and catch-up ------------------------------------------------------------------------------------------


@pytest.mark.parametrize(("lost_by_the_peer", "forwards"), [((), True), ((2, 3, 4), False)])
def test_a_replica_without_a_majority_forwards_only_to_a_peer_with_one(
    lost_by_the_peer: tuple[int, ...], forwards: bool
) -> None:
    net = Network(5)
    for peer in (2, 3, 4):
        net.fire(0, ("suspect", peer))
    for peer in lost_by_the_peer:
        net.fire(1, ("suspect", peer))
    net.flush(1, 0, "Heartbeat")
    net.submit(0, A)
    assert [e.to for e in net.in_flight() if e.kind in ("Forward", "Suggest")] == [1] * forwards
    assert net.finish() == {A}


def test_a_chunk_is_followed_by_one_fetch_even_if_it_is_duplicated(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("consensus_bench.protocols.mencius.chunk_bytes", lambda _: 1)
    net = Network()
    for command in OTHER[:3]:
        net.suggest(0, command, voters={1})
    net.lose()
    net[2].reported = 7
    net[2].heard[0] = Heartbeat(0, 0, first_undecided=7)
    net.fire(2, "heartbeat")
    net.deliver(2, 0, "Fetch")
    net.lose(among={0, 2}, keep={"Learn"})
    net.duplicate(0, 2, "Learn")
    net.deliver(0, 2, "Learn")
    assert [net.execution.messages[e.number - 1] for e in net.in_flight() if e.kind == "Fetch"] == [Fetch(3)]
