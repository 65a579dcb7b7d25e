"""Builds text for messages and captions."""

from __future__ import annotations

from collections.abc import Iterable


def joined(names: Iterable[str], word: str = "and") -> str:
    """Join names as in "a, b and c"."""
    *first, last = names
    return f"{', '.join(first)} {word} {last}" if first else last
