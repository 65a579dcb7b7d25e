"""Names the long steps of a command that are not simulated runs, so that a progress display can show them."""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from contextvars import ContextVar
from typing import TypeAlias

_Advance: TypeAlias = Callable[[float], None]
"""Receives the share of a phase that is done."""
_Display: TypeAlias = Callable[[str], AbstractContextManager[_Advance | None]]
_display: ContextVar[_Display] = ContextVar("display", default=lambda _description: nullcontext())


@contextmanager
def phase(description: str) -> Iterator[_Advance]:
    """Mark a block or, as a decorator, a function as a step such as "writing the report"."""
    with _display.get()(description) as advance:
        yield advance or (lambda _share: None)


@contextmanager
def showing_phases(display: _Display) -> Iterator[None]:
    """Run each phase of the block within ``display(description)``."""
    token = _display.set(display)
    try:
        yield
    finally:
        _display.reset(token)
