"""The internal form of an operation in the linearizability checkers: a precondition and an effect."""

import sys
from collections.abc import Hashable
from typing import Final, NamedTuple

ANY: Final = 0  # observes nothing
EXACT: Final = 1  # the state is ``seen``
DIFFERENT: Final = 2  # the state is not ``seen``

NONE: Final = 0  # the state is unchanged
SET: Final = 1  # the state becomes ``value``
APPEND: Final = 2  # ``value`` is appended to the state

FOREVER: Final = sys.maxsize
"""The response time of an operation that has no response."""

HIDDEN: Final = ("hidden",)
"""Stands for any value of a key that no operation observes. Such values are interchangeable, so they are merged."""


class Step(NamedTuple):
    """A normalized operation, with the times of its invocation (``invoked``) and response (``answered``).

    ``observes`` and ``seen`` are its precondition; ``effect`` and ``value`` are its effect. ``operation`` is its index
    in the history, used to report counterexamples.
    """

    invoked: int
    answered: int
    observes: int
    seen: Hashable
    effect: int
    value: Hashable
    operation: int
