"""Limits the AppendEntries messages in flight to each follower (option ``max_inflight``; etcd's MaxInflightMsgs).

Replication to a follower pauses at the limit. After the next acknowledgement, the accumulated entries are sent together
and count as one message. A higher load therefore makes messages larger instead of more frequent. A pause is equivalent
to network delay, so safety is unaffected. With ``max_append_entries``, a message takes only that many of them.

With ``commit_notice_ms``, a follower that has been sent nothing for a while is sent the commit index. The notice is a
heartbeat, except that it counts as a message in flight. On a long link, notices therefore delay entries even at a light
load, as they do in hashicorp/raft.
"""

from bisect import bisect_right
from typing import TYPE_CHECKING, ClassVar

from consensus_bench.contract import Context, Message, State
from consensus_bench.protocols.common.leadership import NEVER
from consensus_bench.protocols.raft.core import AppendEntries
from consensus_bench.protocols.raft.flow_control import PAUSED, REPLICATE

if TYPE_CHECKING:
    from consensus_bench.protocols.raft.raft import Raft


class CommitNotice(Message, frozen=True, gc=False):
    """Commit notices: a heartbeat that counts as a message in flight. ``number`` counts those sent to the receiver in
    this term."""

    append: AppendEntries
    number: int


class Noticed(Message, frozen=True, gc=False):
    """Commit notices: acknowledges the notices of ``term`` up to ``number``."""

    term: int
    number: int


class Inflights(State):
    """The leader's record of unacknowledged messages."""

    __slots__ = ("last_indexes", "limit", "noticed", "notices", "notices_at_retry")
    constants: ClassVar[tuple[str, ...]] = ("limit",)

    def __init__(self, size: int, limit: int) -> None:
        self.limit = limit
        self.last_indexes: list[list[int]] = [[] for _ in range(size)]
        """For each follower, the last index of each message in flight, in ascending order."""
        self.notices = [0] * size
        """For each follower, the number of the last notice sent."""
        self.noticed = [0] * size
        """For each follower, the number of the last notice that is acknowledged or considered lost."""
        self.notices_at_retry = [0] * size

    def room(self, raft: Raft, follower: int) -> int:
        """Drop the acknowledged messages, and return how many more the limit allows."""
        indexes = self.last_indexes[follower]
        del indexes[: bisect_right(indexes, raft.match_index[follower])]
        return self.limit - len(indexes) - (self.notices[follower] - self.noticed[follower])

    def is_full(self, raft: Raft, follower: int) -> bool:
        """Return whether the unacknowledged messages reach the limit."""
        return self.room(raft, follower) <= 0

    def record(self, raft: Raft, follower: int, first: int = NEVER) -> None:
        """Record the entries just sent to ``follower``, if any, and pause replication at the limit. With
        ``max_append_entries``, those from index ``first`` on may have taken several messages."""
        progress = raft.progress[follower]
        indexes = self.last_indexes[follower]
        last = raft.log.last_index if progress.state == REPLICATE else progress.next_index - 1
        if raft.options.max_append_entries:
            indexes.extend(range(first + raft.max_entries - 1, last, raft.max_entries))
        if not indexes or last > indexes[-1]:
            indexes.append(last)
        if self.is_full(raft, follower) and progress.state == REPLICATE:
            raft._set_progress(follower, PAUSED, last + 1)

    def reset(self, follower: int) -> None:
        """Treat all messages in flight to ``follower`` as lost."""
        self.last_indexes[follower].clear()
        self.noticed[follower] = self.notices[follower]

    # --- commit notices -----------------------------------------------------------------------------------------------

    def restart_idle_timer(self, raft: Raft, ctx: Context, follower: int) -> None:
        """Schedule the next notice, unless replication to ``follower`` is paused."""
        if raft.notice_ns and follower in raft.replicating:
            ctx.set_timer(("notice", follower), raft.notice_ns, 2 * raft.notice_ns)

    def send_notice(self, raft: Raft, ctx: Context, follower: int) -> None:
        """Send the commit index to an idle follower."""
        if follower in raft.replicating:
            self.notices[follower] += 1
            append = raft._commit_notice(raft.log.last_index).append
            ctx.send(follower, CommitNotice(append, self.notices[follower]))  # after entries that wait for the disk
            self.record(raft, follower)
            self.restart_idle_timer(raft, ctx, follower)

    def release(self, raft: Raft, ctx: Context, follower: int, number: int) -> None:
        """Stop counting the notices up to ``number``, and resume replication."""
        if self.noticed[follower] < number:
            self.noticed[follower] = number
            if raft.progress[follower].state == PAUSED:
                raft._send_missing(ctx, follower)

    def release_lost(self, raft: Raft, ctx: Context) -> None:
        """Give up the notices that were sent before the retry timer last fired."""
        for follower in raft.others:
            self.release(raft, ctx, follower, self.notices_at_retry[follower])
        self.notices_at_retry = self.notices[:]
