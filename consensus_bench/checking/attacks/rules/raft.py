"""Broken variants of Raft. The docstring of an ``Unsafe...`` class states the rule that the class breaks.

Sections refer to Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm" (USENIX ATC 2014, extended
version).
"""

from collections.abc import Mapping
from typing import Any, ClassVar

from consensus_bench.checking.attacks.rules import with_part
from consensus_bench.checking.attacks.rules.retries import NoSessions
from consensus_bench.contract import CORRUPT, Command, Context
from consensus_bench.protocols.raft import Raft
from consensus_bench.protocols.raft.core import LEADER, Appended, AppendEntries
from consensus_bench.protocols.raft.extended import ExtendedRaft
from consensus_bench.protocols.raft.membership import Members, Membership
from consensus_bench.protocols.raft.reads import Reads


class UnsafeVoteNotOnDisk(Raft):
    """A vote is persisted before it is sent (Figure 2)."""

    __slots__ = ()

    def _save_vote(self, ctx: Context) -> None:
        ctx.persist("vote", (self.current_term, None))


class UnsafeTermNotOnDisk(Raft):
    """The current term is persisted before it is sent (Figure 2)."""

    __slots__ = ()

    def _save_vote(self, ctx: Context) -> None:
        """Skip the write."""

    def check(self) -> None:
        """Disable the replica's assertions, which would end the run as soon as a log entry has a term above the current
        one, before any harm is done."""


class UnsafeAnyLog(Raft):
    """A vote goes only to a candidate whose log is at least as up-to-date (section 5.4.1)."""

    __slots__ = ()

    def _is_up_to_date(self, candidate: Any) -> bool:
        return True


class UnsafeOldTermsCounted(Raft):
    """Only entries of the current term are committed by counting replicas (section 5.4.2, Figure 8)."""

    __slots__ = ()

    def _can_commit_by_counting(self, index: int) -> bool:
        return True


class UnsafeOldLeadersObeyed(Raft):
    """AppendEntries with a stale term is rejected (section 5.1)."""

    __slots__ = ()

    def _is_stale_term(self, term: int) -> bool:
        return False

    def _follow(self, ctx: Context, term: int, leader: int) -> None:
        """Step down before following another leader."""
        self.become_follower(ctx)
        super()._follow(ctx, term, leader)


class UnsafeEarlyAcknowledgement(Raft):
    """Entries are on disk before they are acknowledged."""

    __slots__ = ()

    def _acknowledge(self, ctx: Context, leader: int, message: AppendEntries) -> None:
        ctx.send_unsynced(leader, Appended(self.current_term, message.prev_log_index + len(message.entries)))


class UnsafeRetriesExecuted(Raft):
    """A retry is neither appended nor executed again (Ongaro's thesis, section 6.3)."""

    __slots__ = ()
    sessions_type = NoSessions

    def _is_new(self, ctx: Context, command: Command) -> bool:
        return True


@with_part(Raft)
class UnsafeUnaskedReads(Reads):
    """A leader confirms its leadership with a majority before it serves a read (Ongaro's thesis, section 6.4)."""

    __slots__ = ()

    def serve(self, raft: ExtendedRaft, ctx: Context, command: Command) -> None:
        """Serve the read without confirmation."""
        self.read(ctx, command)


class SingleServerChange(Raft):
    """Single-server membership changes (thesis section 4.1), which need no joint consensus because old and new
    majorities intersect.

    This variant is correct. It includes a fix published after the thesis: a leader commits an entry of its own term
    before it starts a change.
    """

    __slots__ = ()

    class OneStep(Membership):
        """Changes the membership without C_old,new."""

        __slots__ = ()

        def append(self, raft: ExtendedRaft, ctx: Context, members: Members) -> None:
            """Append C_new directly."""
            super().append(raft, ctx, members[-1:])

    membership_type: ClassVar[type[Membership]] = OneStep


class UnsafeSingleServerChange(SingleServerChange):
    """A leader changes the membership only after it has committed an entry of its own term."""

    __slots__ = ()

    class Broken(SingleServerChange.OneStep):
        """Lets a newly elected leader start a change."""

        __slots__ = ()

        def rejection_reason(self, raft: ExtendedRaft, wanted: int) -> str:
            """Allow a change even if the leader has not yet committed an entry of its own term."""
            settled = raft.role == LEADER and self.configurations[-1][0] <= raft.commit_index
            return "" if settled and self.members != (wanted,) else "a membership change cannot start"

    membership_type = Broken


class UnsafeNeverWritten(Raft):
    """A corrupt record may have been acknowledged, so it must be repaired rather than discarded."""

    __slots__ = ()

    def recover(self, ctx: Context, disk: Mapping[Any, Any]) -> None:
        """Load the log up to the first corrupt record and drop the rest."""
        good: dict[Any, Any] = {key: disk[key] for key in ("vote",) if disk.get(key, CORRUPT) is not CORRUPT}
        index = 1
        while disk.get(index, CORRUPT) is not CORRUPT:
            good[index] = disk[index]
            index += 1
        super().recover(ctx, good)
