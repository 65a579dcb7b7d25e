"""Lets a msgspec struct accept its former field names as constructor keywords.

This needs a metaclass, because a struct's ``__init__`` cannot be wrapped, and replacing the class with a function would
break ``isinstance``.
"""

from __future__ import annotations

import inspect
from abc import ABCMeta
from functools import cache
from typing import Any

import msgspec

from consensus_bench.compat import PREFIX
from consensus_bench.compat.aliases import ATTRIBUTES


class RenamedFields(msgspec.StructMeta):
    """A metaclass that maps former constructor keywords to the current names in ``ATTRIBUTES``. It slows down
    construction, so do not use it for protocol messages."""

    @property
    def former_keywords(self) -> dict[str, str]:
        """The current name of each renamed attribute, including inherited ones."""
        return _renamed(self)

    def __call__(self, *arguments: Any, **keywords: Any) -> Any:
        if keywords and not (renamed := _renamed(self)).keys().isdisjoint(keywords):
            keywords = {renamed.get(name, name): value for name, value in keywords.items()}
        return super().__call__(*arguments, **keywords)


class WithVirtualSubclasses(msgspec.StructMeta, ABCMeta):
    """A metaclass whose ``register`` keeps ``isinstance`` true for a struct that now has another base."""


class WithElectionTimes(msgspec.StructMeta):
    """A metaclass that keeps the constructor ``ElectionsResult(folder, elect_ms, reused)``."""

    @property
    def __signature__(self) -> inspect.Signature:
        return inspect.signature(self.__call__)

    def __call__(self, folder: Any, elect_ms: Any = None, reused: Any = False, *others: Any, **fields: Any) -> Any:
        if others:  # pickle passes all current fields in order
            return super().__call__(folder, elect_ms, reused, *others)
        result = super().__call__(folder, reused=reused, **fields)
        if elect_ms is not None:
            vars(result)["elect_ms"] = elect_ms
        return result


@cache
def _renamed(cls: type) -> dict[str, str]:
    rows = (ATTRIBUTES.get(base.__module__.removeprefix(PREFIX), {}).get(base.__name__, {}) for base in cls.__mro__)
    return {former: current for row in rows for former, current in row.items()}
