"""Computes what is derived from a folder once, although the terminal, the report and its figures all ask for it.

Values are remembered only within a block, because a user may edit a loaded table between two calls.
"""

from collections.abc import Callable, Hashable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from copy import copy
from functools import wraps
from typing import Any, Final

_values: Final[ContextVar[dict[Hashable, Any] | None]] = ContextVar("remembered_values", default=None)


@contextmanager
def remembering() -> Iterator[dict[Hashable, Any]]:
    """Within the outermost such block, a ``remembered`` function runs once for the same arguments."""
    outer = _values.get()
    values = {} if outer is None else outer
    token = _values.set(values)
    try:
        yield values
    finally:
        _values.reset(token)


def shared[**P, T](function: Callable[P, T]) -> Callable[P, T]:
    """Decorate a function that opens a folder. Within a block, all callers get one reader, and so its tables."""

    @wraps(function)
    def call(*arguments: P.args, **keywords: P.kwargs) -> T:
        key = (function, arguments, tuple(keywords.items()))
        with remembering() as values:
            if key not in values:
                values[key] = function(*arguments, **keywords)
            value: T = values[key]
            return value

    return call


def remembered[**P, T](function: Callable[P, T]) -> Callable[P, T]:
    """Decorate a function of a folder's reader and other hashable arguments. Each call returns its own shallow copy."""
    once = shared(function)

    @wraps(function)
    def call(*arguments: P.args, **keywords: P.kwargs) -> T:
        return copy(once(*arguments, **keywords))

    return call
