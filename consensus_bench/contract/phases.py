"""Names the long steps of a command that are not simulated runs, so that a progress display can show them."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from contextvars import ContextVar

_display: ContextVar[Callable[[str], AbstractContextManager[object]]] = ContextVar("display", default=nullcontext)


@contextmanager
def phase(description: str) -> Iterator[None]:
    """Mark a block or, as a decorator, a function as a step such as "writing the report"."""
    with _display.get()(description):
        yield


@contextmanager
def showing_phases(display: Callable[[str], AbstractContextManager[object]]) -> Iterator[None]:
    """Run each phase of the block within ``display(description)``."""
    token = _display.set(display)
    try:
        yield
    finally:
        _display.reset(token)
