"""How much a leader sends each follower, and when. No safety rule depends on it."""

from typing import TYPE_CHECKING, Final

from consensus_bench.contract import Context, State
from consensus_bench.protocols.common.flow_control import chunk_bytes, is_paced, urgent_chunk_bytes

if TYPE_CHECKING:
    from consensus_bench.protocols.raft.core import AppendEntries, RaftCore

PROBE: Final = "probe"
REPLICATE: Final = "replicate"
PAUSED: Final = "paused"


class Progress(State):
    """The leader's replication state for one follower, similar to etcd's Progress.

    - PROBE: the last matching index is unknown. The leader *probes* the follower's log: it sends one AppendEntries,
      starting at ``next_index``, and waits for the response. (The message Probe of common/peers.py is unrelated.)
    - REPLICATE: the whole log has been sent, and each new entry is sent immediately.
    - PAUSED: a flow control limit has been reached, and the entries from ``next_index`` on are held back.

    A lagging follower catches up in chunks: it is sent a limited number of bytes of its backlog per round trip
    (common/flow_control.py).
    """

    __slots__ = ("chunk_end", "credit", "next_index", "state")

    def __init__(self) -> None:
        self.state = PROBE
        self.next_index = 0
        """Index of the next entry to send; 0 in state REPLICATE, where it is always the next entry appended."""
        self.chunk_end = 0
        """During catch-up, the index that the follower must acknowledge before it is sent the next chunk."""
        self.credit = 0
        """Bytes that may still be sent in the current chunk; negative if the last entry exceeded the budget."""


def send_new(raft: RaftCore, ctx: Context, message: AppendEntries) -> None:
    """Send the entries that the leader has just appended to the followers that keep up, and older ones to the rest."""
    prev_log_index = message.prev_log_index
    count = len(message.entries)
    if prev_log_index + count - min(raft.match_index) > raft.options.window:
        _pause(raft, prev_log_index, prev_log_index + count)
    keeping_up = ctx.keeping_up(raft.others, message)
    if len(keeping_up) < len(raft.others):
        _pause_lagging(raft, keeping_up, prev_log_index)

    if raft.replicating:
        raft._replicate(ctx, message)
    if len(raft.replicating) < len(raft.others):
        for follower, progress in raft.progress.items():
            if progress.state == PAUSED:
                if follower in keeping_up or is_paced(ctx, follower):
                    progress.credit += raft.log.size(prev_log_index + 1, count)
                raft._send_missing(ctx, follower)


def _pause(raft: RaftCore, prev_log_index: int, last: int) -> None:
    """Pause each follower for which the new entries, ending at ``last``, would exceed ``window`` entries in
    flight."""
    for follower in raft.replicating:
        if last - raft.match_index[follower] > raft.options.window:
            raft._set_progress(follower, PAUSED, prev_log_index + 1)


def _pause_lagging(raft: RaftCore, keeping_up: tuple[int, ...], prev_log_index: int) -> None:
    """Pause the followers that cannot keep up. ``send_missing`` then sends them what their links carry."""
    for follower in raft.replicating:
        if follower not in keeping_up:
            raft._set_progress(follower, PAUSED, prev_log_index + 1)
            raft.progress[follower].chunk_end = prev_log_index


def send_missing(raft: RaftCore, ctx: Context, follower: int) -> None:
    """Send a follower its unsent entries, as far as its window allows.

    The budget per round trip is one chunk plus the bytes appended in the meantime. The follower's backlog therefore
    shrinks by one chunk per round trip at any load, and the leader sends it only one chunk more than it sends an
    up-to-date follower. One that cannot keep up with the load is sent as much of that as its link carries.
    """
    progress = raft.progress[follower]
    match = raft.match_index[follower]
    last = raft.log.last_index
    next_index = max(progress.next_index, match + 1)
    end = raft._last_sendable(follower, next_index)

    chunk_end = progress.chunk_end if match < progress.chunk_end else 0
    credit = progress.credit if chunk_end else _chunk_bytes(raft, ctx, follower)
    is_link_full = False
    while next_index <= min(last, end) and credit > 0:
        budget = min(credit, raft._catch_up_room(ctx, follower))
        if budget <= 0:
            is_link_full = True
            break
        sent = send_within(raft, ctx, follower, next_index, end + 1 - next_index, budget)
        assert sent > 0, f"no entries sent from index {next_index}, although the last index is {last}"
        credit -= raft.log.size(next_index, sent)
        next_index += sent

    if next_index > last and end >= last:
        raft._set_progress(follower, REPLICATE, 0)
        return
    raft._set_progress(follower, PAUSED, next_index)
    if is_link_full:
        progress.chunk_end = chunk_end or next_index - 1
        progress.credit = min(credit, chunk_bytes(ctx, follower))
    elif chunk_end:
        progress.chunk_end = chunk_end
        progress.credit = min(credit, 0)
    elif credit <= 0:
        progress.chunk_end = next_index - 1
        progress.credit = credit


def _chunk_bytes(raft: RaftCore, ctx: Context, follower: int) -> int:
    """Return the catch-up chunk size. It is larger if commits are blocked until a lagging follower catches up."""
    if raft._is_quorum(sum([1 << server for server in raft.replicating]) | 1 << raft.me):
        return chunk_bytes(ctx, follower)
    return urgent_chunk_bytes(ctx, len(raft.others) - len(raft.replicating), follower)


def send_within(raft: RaftCore, ctx: Context, to: int, first: int, count: int, budget: int) -> int:
    """Send at most ``budget`` bytes of entries, or one larger entry. Return the number sent."""
    return raft._send_entries(ctx, to, first, raft.log.count_fitting(first, min(count, raft.max_entries), budget))
