"""EPaxos and Atlas: a sliding window of decisions, which keeps the link to a lagging peer full.

One chunk per round trip would leave that link idle for half of the time. The sender would then spend less on a peer
that lags than on one that keeps up, and its maximum throughput would depend on the size of a chunk.
"""

from collections.abc import Iterator
from typing import Final

from consensus_bench.contract import Context, State
from consensus_bench.protocols.common.flow_control import chunk_bytes, count_fitting, is_paced
from consensus_bench.protocols.common.queued_values import Replies
from consensus_bench.protocols.epaxos.messages import Commit

_MESSAGES_PER_CHUNK: Final = 8
"""The peer answers each message with its next request, so smaller ones refill the link more evenly."""


class Streams(State):
    """The decisions that are on their way to lagging peers."""

    __slots__ = ("in_flight", "replies")

    def __init__(self) -> None:
        self.in_flight: dict[tuple[int, int], tuple[int, int]] = {}
        """By peer and row: the first instance number of its latest request, and the last number that it was sent."""
        self.replies = Replies()

    def split(self, ctx: Context, peer: int, requested: list[Commit], budget: int) -> Iterator[tuple[Commit, ...]]:
        """Yield the decisions for each message that answers a request. Send it before taking the next.

        A request gets one chunk of ``budget`` bytes, unless its first decision is on its way. For a lagging peer, that
        much stays in flight, and more while its link has room. A repeated request means that the reply was lost, unless
        large values may have held it up.
        """
        row, first = requested[0].instance
        if not self.replies.may_be_queued(ctx, peer, row, first):
            yield from self._chunks(ctx, peer, requested, budget)
            self.replies.record(ctx, peer, row, first, requested[0].command)

    def _chunks(self, ctx: Context, peer: int, requested: list[Commit], budget: int) -> Iterator[tuple[Commit, ...]]:
        row, first = requested[0].instance
        earlier_first, last = self.in_flight.pop((peer, row), (0, 0))
        unsent = list(requested)
        if earlier_first < first <= last:
            self.in_flight[peer, row] = (first, last)
            unsent = [commit for commit in requested if commit.instance[1] > last]
        elif not is_paced(ctx, peer):
            yield _take(unsent, budget)
            return

        least_in_flight = count_fitting((commit.command for commit in requested), budget)
        while unsent:
            has_room = is_paced(ctx, peer) and ctx.catch_up_room(peer) > 0
            if not has_room and len(requested) - len(unsent) >= least_in_flight:
                return
            commits = _take(unsent, chunk_bytes(ctx, peer) // _MESSAGES_PER_CHUNK)
            self.in_flight[peer, row] = (first, commits[-1].instance[1])
            yield commits


def _take(commits: list[Commit], budget: int) -> tuple[Commit, ...]:
    """Remove and return the leading ``commits`` that fit into ``budget`` bytes."""
    count = count_fitting((commit.command for commit in commits), budget)
    taken = tuple(commits[:count])
    del commits[:count]
    return taken
