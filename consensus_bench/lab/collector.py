"""Tunes the garbage collector of this package's own processes. A user's program keeps its settings."""

import atexit
import gc
from typing import Final

_YOUNG_OBJECTS: Final = 10_000
"""With many more, finished worlds leave the CPU's cache before they are collected, which doubles that cost."""


def collect_rarely() -> None:
    """Collect less often, and not at the exit. The collector would mostly scan libraries and figures, in vain."""
    gc.set_threshold(_YOUNG_OBJECTS)
    atexit.register(gc.freeze)
