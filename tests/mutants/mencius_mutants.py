"""Mencius mutants, one for each safety rule. Each is killed by a written schedule of tests/protocols/test_mencius.py.

test_mutants.py describes the class attributes.
"""

from collections.abc import Mapping
from typing import Any

from msgspec.structs import replace

from consensus_bench.contract import NOOP, Ballot, Command, Context, Key
from consensus_bench.contract.context import BROADCAST, BROADCAST_UNSYNCED, SEND, SEND_UNSYNCED
from consensus_bench.protocols.mencius import (
    Accept,
    Fetch,
    Heartbeat,
    Learn,
    Mencius,
    Prepare,
    Promise,
    Propose,
    Suggest,
    Voted,
)


class _Mutant(Mencius):
    """Base of these mutants."""

    __slots__ = ()
    killed_by = "tests/protocols/test_mencius.py::test_a_schedule_kills_its_mutant"


def _send_unsynced(ctx: Context, kind: type) -> None:
    """Let the handler's messages of one type leave without waiting for the disk."""
    unsynced = {SEND: SEND_UNSYNCED, BROADCAST: BROADCAST_UNSYNCED}
    ctx.effects[:] = [(unsynced.get(tag, tag) if isinstance(b, kind) else tag, a, b) for tag, a, b in ctx.effects]


def _without(disk: Mapping[Any, Any], kind: str) -> dict[Any, Any]:
    return {key: value for key, value in disk.items() if not (isinstance(key, tuple) and key[0] == kind)}


# --- the owner --------------------------------------------------------------------------------------------------------


class OwnerNeedsOneVoteLess(_Mutant):
    """Takes a suggestion as chosen with one vote less than a majority."""

    __slots__ = ()

    def _count_accept(self, ctx: Context, voter: int, slot: int) -> None:
        self.accepts.get(slot, set()).add(-1)
        super()._count_accept(ctx, voter, slot)


class SuggestsAfterItsPromise(_Mutant):
    """Still uses its slots after it has promised them to a revoker."""

    __slots__ = ()

    def _skip_to(self, ctx: Context, end: int) -> None:
        if end != self.promises[self.me][1]:
            super()._skip_to(ctx, end)


class SuggestionIsNotDurable(_Mutant):
    """Sends a suggestion before it is on disk, as a leader with a ballot of its own could."""

    __slots__ = ()

    def _send_suggestion(self, ctx: Context, peers: tuple[int, ...], message: Suggest) -> None:
        ctx.broadcast_unsynced(peers, message)


# --- skips ------------------------------------------------------------------------------------------------------------


class SuggestImpliesEarlierSkips(_Mutant):
    """Takes each earlier slot of a suggester that it has heard nothing of as skipped. This needs FIFO links."""

    __slots__ = ()

    def on_suggest(self, ctx: Context, source: int, message: Suggest) -> None:
        seen = [slot for slot in self._block(source, message.slot) if slot in self.votes]
        super().on_suggest(ctx, source, replace(message, skipped_from=seen[-1] + self.cluster.size if seen else source))


class AcceptImpliesEarlierSkips(_Mutant):
    """Takes each earlier slot of a voter that it has heard nothing of as skipped. This needs FIFO links."""

    __slots__ = ()

    def on_accept(self, ctx: Context, source: int, message: Accept) -> None:
        super().on_accept(ctx, source, message)
        self._learn(ctx, [(slot, NOOP) for slot in self._block(source, message.slot) if slot not in self.votes])


class SkipInAcceptIsNotDurable(_Mutant):
    """Sends an Accept before its skips are on disk."""

    __slots__ = ()

    def on_suggest(self, ctx: Context, source: int, message: Suggest) -> None:
        super().on_suggest(ctx, source, message)
        _send_unsynced(ctx, Accept)


class SkipInHeartbeatIsNotDurable(_Mutant):
    """Sends a heartbeat before its skips are on disk."""

    __slots__ = ()

    def _announce(self, ctx: Context) -> None:
        super()._announce(ctx)
        _send_unsynced(ctx, Heartbeat)


class FetchedSkipIsNotDurable(_Mutant):
    """Answers a Fetch before its skips are on disk."""

    __slots__ = ()

    def on_fetch(self, ctx: Context, source: int, message: Fetch) -> None:
        super().on_fetch(ctx, source, message)
        _send_unsynced(ctx, Learn)


# --- the acceptor -----------------------------------------------------------------------------------------------------


class AcceptsARevokedSuggestion(_Mutant):
    """Votes for a suggestion in a slot that it has promised to a revoker."""

    __slots__ = ()

    def _is_revoked(self, slot: int) -> bool:
        return False


class AcceptsBelowItsPromise(_Mutant):
    """Votes for a revoker's proposal at any ballot."""

    __slots__ = ()

    def _admits(self, ctx: Context, source: int, owner: int, ballot: Ballot, end: int) -> bool:
        self._promise(ctx, owner, ballot, end)
        return True


class VoteIsNoPromise(_Mutant):
    """Votes for a revoker whose Prepare it has missed, and later for the suggestion again."""

    __slots__ = ()

    def on_propose(self, ctx: Context, source: int, message: Propose) -> None:
        super().on_propose(ctx, source, replace(message, end=0))


class PromiseShrinks(_Mutant):
    """Replaces a promise with one at a higher ballot, although that covers fewer slots."""

    __slots__ = ()

    def _promise(self, ctx: Context, owner: int, ballot: Ballot, end: int) -> None:
        if ballot > self.promises[owner][0]:
            self.promises[owner] = (self.promises[owner][0], 0)
        super()._promise(ctx, owner, ballot, end)


class PromiseIsNotDurable(_Mutant):
    """Sends a promise before it is on disk."""

    __slots__ = ()

    def on_prepare(self, ctx: Context, source: int, message: Prepare) -> None:
        super().on_prepare(ctx, source, message)
        _send_unsynced(ctx, Promise)


class VoteIsNotDurable(_Mutant):
    """Acknowledges a revoker's proposal before its votes are on disk."""

    __slots__ = ()

    def on_propose(self, ctx: Context, source: int, message: Propose) -> None:
        super().on_propose(ctx, source, message)
        _send_unsynced(ctx, Voted)


class VotesWithoutTheValue(_Mutant):
    """Acknowledges a proposal that names a large value which it does not have."""

    __slots__ = ()

    def _has_all(self, message: Propose, resolved: list[tuple[int, Command]]) -> bool:
        return True


# --- the revoker ------------------------------------------------------------------------------------------------------


class BallotIsNotDurable(_Mutant):
    """Sends a Prepare before its ballot is on disk, and so can use the ballot twice."""

    __slots__ = ()

    def _revoke(self, ctx: Context, owner: int, end: int) -> None:
        super()._revoke(ctx, owner, end)
        _send_unsynced(ctx, Prepare)


class RevokerIgnoresVotes(_Mutant):
    """Always proposes no-ops."""

    __slots__ = ()

    def _highest_votes(self, votes: list[tuple[int, Ballot, Command]]) -> dict[int, Command]:
        return {}


class RevokerPrefersTheSuggestion(_Mutant):
    """Proposes the owner's command even if a no-op was accepted at a higher ballot."""

    __slots__ = ()

    def _highest_votes(self, votes: list[tuple[int, Ballot, Command]]) -> dict[int, Command]:
        return {slot: command for slot, _, command in votes if command != NOOP}


class RevokerPrefersANoop(_Mutant):
    """Proposes a no-op even if the owner's command was accepted at a higher ballot."""

    __slots__ = ()

    def _highest_votes(self, votes: list[tuple[int, Ballot, Command]]) -> dict[int, Command]:
        return super()._highest_votes(votes) | {slot: NOOP for slot, _, command in votes if command == NOOP}


class RevokerNeedsOnePromiseLess(_Mutant):
    """Ends phase 1 with one promise less than a majority."""

    __slots__ = ()

    def _completes_phase(self, source: int, reply: Promise | Voted, request: Prepare | Propose) -> bool:
        if isinstance(reply, Promise):
            self.replies[reply.owner][-1] = reply
        return super()._completes_phase(source, reply, request)


class RevokerNeedsOneVoteLess(_Mutant):
    """Ends phase 2 with one vote less than a majority."""

    __slots__ = ()

    def _completes_phase(self, source: int, reply: Promise | Voted, request: Prepare | Propose) -> bool:
        if isinstance(reply, Voted):
            self.replies[reply.owner][-1] = reply
        return super()._completes_phase(source, reply, request)


class CountsStalePromises(_Mutant):
    """Counts a promise for an earlier ballot."""

    __slots__ = ()

    def on_promise(self, ctx: Context, source: int, message: Promise) -> None:
        super().on_promise(ctx, source, replace(message, ballot=self.promises[message.owner][0]))


class CountsStaleVotes(_Mutant):
    """Counts a vote at an earlier ballot."""

    __slots__ = ()

    def on_voted(self, ctx: Context, source: int, message: Voted) -> None:
        super().on_voted(ctx, source, replace(message, ballot=self.promises[message.owner][0]))


# --- restarts ---------------------------------------------------------------------------------------------------------


class RestartForgetsPromises(_Mutant):
    """Has promised nothing after a restart."""

    __slots__ = ()

    def recover(self, ctx: Context, disk: Mapping[Any, Any]) -> None:
        super().recover(ctx, _without(disk, "promise"))


class RestartForgetsVotes(_Mutant):
    """Forgets its votes in the slots of other owners."""

    __slots__ = ()

    def recover(self, ctx: Context, disk: Mapping[Any, Any]) -> None:
        foreign = {key for key in disk if isinstance(key, int) and key % self.cluster.size != self.me}
        super().recover(ctx, {key: value for key, value in disk.items() if key not in foreign})


class RestartForgetsSkips(_Mutant):
    """Continues after its last suggestion, in a slot that it may have skipped."""

    __slots__ = ()

    def recover(self, ctx: Context, disk: Mapping[Any, Any]) -> None:
        own = [key + self.cluster.size for key in disk if isinstance(key, int) and key % self.cluster.size == self.me]
        super().recover(ctx, {**disk, "next": max(own, default=self.me)})


class RestartSkipsItsSuggestions(_Mutant):
    """Takes all its undecided slots as skipped after a restart."""

    __slots__ = ()

    def _was_skipped(self, slot: int) -> bool:
        return True


class RestartTakesItsVoteForTheDecision(_Mutant):
    """Forgets that a slot was decided against its vote."""

    __slots__ = ()

    def recover(self, ctx: Context, disk: Mapping[Any, Any]) -> None:
        super().recover(ctx, _without(disk, "chosen"))


# --- execution --------------------------------------------------------------------------------------------------------


class OvertakesAnUnknownSlot(_Mutant):
    """Executes a chosen command without knowing what the earlier slots hold."""

    __slots__ = ()

    def _order(self, ctx: Context) -> None:
        super()._order(ctx)
        for slot, command in sorted(self.chosen.items()):
            if slot >= self.ordered and command != NOOP and not self.sessions.executed(command):
                ctx.commit(slot, command)
                self._apply(ctx, command)


class OvertakesAConflict(_Mutant):
    """Lets a command overtake an undecided suggestion for its key."""

    __slots__ = ()

    def _lanes(self, command: Command) -> list[Key | None]:
        return [command.client]


class ReadOvertakesAWrite(_Mutant):
    """Lets a read overtake an undecided write of its key."""

    __slots__ = ()

    def _is_read(self, lane: Key | None, slot: int) -> bool:
        return slot not in self.chosen or super()._is_read(lane, slot)


class WriteOvertakesARead(_Mutant):
    """Lets a write overtake an undecided read of its key."""

    __slots__ = ()

    def _is_read(self, lane: Key | None, slot: int) -> bool:
        return slot in self.chosen or super()._is_read(lane, slot)


class ExecutesARetryAgain(_Mutant):
    """Executes a command once for each slot that holds it."""

    __slots__ = ()

    def _apply(self, ctx: Context, command: Command) -> None:
        if command != NOOP and self.sessions.executed(command):
            ctx.execute(command)
        super()._apply(ctx, command)


MUTANTS = tuple(_Mutant.__subclasses__())
FORMER_NAMES: dict[str, str] = {}
