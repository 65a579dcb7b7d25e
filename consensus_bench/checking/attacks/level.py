"""Declares an attack as a level of the game (docs/guide/play.md)."""

from typing import Final

import msgspec

_TWO_VALUES: Final = "Make two replicas commit different values."


class HintBounds(msgspec.Struct, frozen=True):
    """How many more timeouts, crashes and ballot rounds the search for a hint may use."""

    timeouts: int = 0
    crashes: int = 0
    rounds: int | None = None


class Level(msgspec.Struct, frozen=True, kw_only=True):
    """What the player is told, and where the game starts. The attack supplies the protocol and its options."""

    number: int = 0
    """The place among the levels, or 0 for free play."""
    title: str
    goal: str = _TWO_VALUES
    situation: str
    idea: str = ""
    """The first hint, in one sentence."""
    lesson: str = ""
    """Shown after a win, next to the intact protocol."""
    commands: int = 2
    """Clients may request x=1 up to x=``commands``."""
    setup: str = ""
    """The moves that lead to the starting position."""
    solution: str = ""
    hint_bounds: tuple[HintBounds, ...] = (HintBounds(), HintBounds(timeouts=1))
    """A hint tries these in turn."""
    timers: tuple[str, ...] = ()
    """The timers that a hint may fire; by default, all."""
    lost: tuple[str, ...] = ()
    """The message types that a hint never delivers."""
