"""A clock for measuring how long a peer has been silent.

After ``Context.clock_ns`` steps back, every earlier reading lies in the future, and a peer that stays silent would look
punctual for the length of the step. A production server avoids this with its system's monotonic clock.
"""

from consensus_bench.contract import Context, State


class SteadyClock(State):
    """The replica's clock without its backward steps. A step loses only the time since the previous reading."""

    __slots__ = ("_latest_ns", "_offset_ns")

    def __init__(self) -> None:
        self._latest_ns = 0
        self._offset_ns = 0

    def now_ns(self, ctx: Context) -> int:
        """Return a time that is never before the last one returned."""
        now_ns = ctx.clock_ns + self._offset_ns
        if now_ns < self._latest_ns:
            self._offset_ns += self._latest_ns - now_ns
            now_ns = self._latest_ns
        self._latest_ns = now_ns
        return now_ns
