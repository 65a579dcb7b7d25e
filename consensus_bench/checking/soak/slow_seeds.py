"""Reports the progress of a seed that runs for a long time, which a stuck or slow protocol can cause."""

import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from typing import Final

from consensus_bench.checking.soak.world import SoakWorld
from consensus_bench.simulation.world_state import SECOND_NS

_INTERVAL_S: Final = 30.0
_CLEAR_LINE: Final = "\r\x1b[K"


class Activity:
    """What a seed is doing: the name of its current part and, if that is a simulation, its world."""

    def __init__(self) -> None:
        self._current: tuple[str, SoakWorld | None] = ("starting", None)

    def begin(self, part: str, world: SoakWorld | None = None) -> None:
        """Record that ``part`` has begun."""
        self._current = part, world

    def __str__(self) -> str:
        part, world = self._current
        if world is None:
            return part
        now_s = world.env.now / SECOND_NS
        stop_s = world.stop_ns / SECOND_NS
        return (
            f"{part}, at {now_s:.1f} simulated seconds (the load ends at {stop_s:.1f}), "
            f"with {world.population.in_flight():,} operations in flight"
        )


@contextmanager
def watched(seed: int, announce: bool) -> Iterator[Activity]:
    """With ``announce``, print the activity on standard error at intervals, until the block ends."""
    activity = Activity()
    ended = threading.Event()

    def watch() -> None:
        for intervals in count(1):
            if ended.wait(_INTERVAL_S):
                return
            # A worker writes past the progress bar of its parent. In the parent, the bar replaces sys.stderr.
            clear = _CLEAR_LINE if sys.stderr.isatty() and sys.stderr is sys.__stderr__ else ""
            note = f"note: seed {seed} is still running after {intervals * _INTERVAL_S:g} s: {activity}"
            print(clear + note, file=sys.stderr, flush=True)

    if announce:
        threading.Thread(target=watch, daemon=True).start()
    try:
        yield activity
    finally:
        ended.set()
