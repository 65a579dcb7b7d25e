"""How long a replica waits for a large value that may still be on its way, the same in EPaxos, Atlas and Mencius.

A burst of large values queues on a link for longer than a timeout, and so does every message behind them. A second copy
would join that queue, delay further messages beyond their timeouts, and so keep the link overloaded after the burst.
Each wait here is bounded, so whatever is really lost is still sent again. Small values cause no wait.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from consensus_bench.contract import Command, Context, State
from consensus_bench.protocols.common.flow_control import HEADER_BYTES, PROBE_BYTES

_LONGEST_MS: Final = 3000.0
"""The longest wait. A sender withholds further values from a link before its queue is that long."""
_BURST_VALUES: Final = 16
"""At 85 % of a link's capacity, random arrivals queue more values for only a hundredth of the time."""
_WINDOW_MS: Final = 400.0
"""A full link delivers only once per round trip."""


def is_large(command: Command) -> bool:
    """Return whether a needless copy of ``command`` costs more than waiting for it."""
    return HEADER_BYTES + command.size > PROBE_BYTES


def burst_ms(ctx: Context, size: int) -> float:
    """Return for how long a burst of values of ``size`` bytes may hold up a message in a queue that is not visible."""
    rates = [rate for rate in (ctx.link_rate, ctx.nic_rate) if rate]
    queued_ms = 1000 * _BURST_VALUES * size / min(rates) if rates else 0.0
    return min(_WINDOW_MS + queued_ms, _LONGEST_MS)


def resend_delay_ms(ctx: Context, command: Command, peers: Iterable[int]) -> float:
    """Return by how much to extend the timeout of a request that has carried ``command`` to ``peers``.

    The request has waited in the queues to them, which may then have been twice as long as now.
    """
    load = ctx.load() if is_large(command) else None
    if load is None:
        return 0.0
    return min(2 * max([load.queued_ns[peer] for peer in peers], default=0) / 1e6, _LONGEST_MS)


class Replies(State):
    """The latest large values that each peer has fetched. Its request can time out while they are still queued."""

    __slots__ = ("latest",)

    def __init__(self) -> None:
        self.latest: dict[tuple[int, int], tuple[int, int, float]] = {}
        """By peer and proposer: the first position requested, the local time then, and the wait in ms."""

    def record(self, ctx: Context, peer: int, proposer: int, first: int, command: Command) -> None:
        """Note the reply that has just been sent. ``command`` is its first value."""
        if wait_ms := resend_delay_ms(ctx, command, (peer,)):
            self.latest[peer, proposer] = (first, ctx.clock_ns, wait_ms)

    def may_be_queued(self, ctx: Context, peer: int, proposer: int, first: int) -> bool:
        """Return whether the same request has had a reply that may not have arrived before it was repeated."""
        earlier, sent_ns, wait_ms = self.latest.get((peer, proposer), (-1, 0, 0.0))
        return first == earlier and 0 <= ctx.clock_ns - sent_ns < wait_ms * 1e6  # the clock may have stepped back
