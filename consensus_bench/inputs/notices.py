"""Notes and warnings for the user. Warnings go to standard error unless the calling program configures logging."""

import logging
import sys
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from functools import cache
from typing import Final, Self

_KEPT: Final[ContextVar[list[str]]] = ContextVar("warnings")


class Doubt(str):
    """A warning on an input that affects the numbers. Captions state its ``fact``, which names no flag or file."""

    fact: str

    def __new__(cls, warning: str, fact: str = "") -> Self:
        doubt = super().__new__(cls, warning)
        doubt.fact = fact
        return doubt


def with_facts(warnings: Iterable[str], facts: Mapping[str, str]) -> list[str]:
    """Restore the doubts among the ``warnings`` that a folder stores."""
    return [Doubt(each, facts[each]) if each in facts else each for each in warnings]


def table_doubts(warnings: Iterable[str]) -> list[str]:
    """Give the warnings on a latency table their common fact."""
    return [Doubt(warning, "The latency table may contain errors.") for warning in warnings]


@contextmanager
def kept_warnings() -> Iterator[list[str]]:
    """Collect the messages of ``warn_and_keep`` while the context is active."""
    token = _KEPT.set([])
    try:
        yield _KEPT.get()
    finally:
        _KEPT.reset(token)


def warn_and_keep(message: str, kept: str = "") -> None:
    """Like ``warn_once``, for a warning that the run's folder must repeat, if need be in the form ``kept``."""
    warn_once(str(message))
    _KEPT.get([]).append(kept or message)


@cache
def warn_once(message: str) -> None:
    """Log ``message`` once per process, however many files it applies to."""
    logging.getLogger("consensus_bench").warning("warning: %s", message)


def note_reading(file: str, message: str) -> None:
    """Log how ``file`` was interpreted. The command line prints each such note once, unless ``--quiet`` is given."""
    logging.getLogger("consensus_bench.tables").info("%s: %s", file, message)


def print_note(text: str) -> None:
    """Print a remark on standard error."""
    print(f"note: {text}", file=sys.stderr)
