"""The model checker's transition table for a pair of replicas.

A global state is a 64-bit integer with a bit field per replica, and one for fault counters and the client history (the
*environment*). A transition is stored as a *difference*: the number to add to a state to get its successor.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Final

import numpy as np
import numpy.typing as npt

type States = npt.NDArray[np.int64]

CHUNK: Final = 1 << 18
"""The number of states expanded at once, which limits the size of temporary arrays."""


def chunks(states: States) -> Iterator[States]:
    """Split ``states`` into chunks."""
    for start in range(0, len(states), CHUNK):
        yield states[start : start + CHUNK]


def distinct(states: States) -> States:
    """Sort ``states`` in place and return the distinct values. This avoids the copy that ``numpy.unique`` sorts."""
    if not len(states):
        return states
    states.sort()
    keep = np.empty(len(states), dtype=bool)
    keep[0] = True
    np.not_equal(states[1:], states[:-1], out=keep[1:])
    return states[keep]


def positions(known: States, states: States) -> tuple[npt.NDArray[np.intp], npt.NDArray[np.bool_]]:
    """Return the index of each state in the sorted array ``known``, and whether it was found."""
    at = np.searchsorted(known, states)
    at[at == len(known)] = 0
    return at, known[at] == states if len(known) else np.zeros(len(states), dtype=bool)


class Table:
    """The transitions of one pair of replicas.

    ``inputs`` lists the transitions that this table stores. (receiver, sender) stands for message deliveries in that
    direction, and (replica, -1) for that replica's local transitions, such as timeouts and crashes.

    The lookup key of a state is ``state & mask``: the fields of both replicas and the environment. The code calls these
    keys ``contents``.
    """

    __slots__ = ("_contents", "_counts", "_differences", "_starts", "inputs", "mask", "replicas")

    def __init__(self, replicas: tuple[int, ...], own: Sequence[int]) -> None:
        self.replicas = replicas
        self.inputs = (*((r, s) for r in replicas for s in replicas if r != s), *((r, -1) for r in own))
        self.mask = 0
        self._contents: States = np.empty(0, dtype=np.int64)
        self._starts: States = np.empty(0, dtype=np.int64)
        self._counts: States = np.empty(0, dtype=np.int64)
        self._differences: States = np.empty(0, dtype=np.int64)

    def __len__(self) -> int:
        return len(self._contents)

    def missing(self, states: States) -> list[int]:
        """Return the lookup keys of ``states`` that are not in the table, sorted."""
        found = [np.empty(0, dtype=np.int64)]
        for chunk in chunks(states):
            contents = distinct(chunk & self.mask)
            found.append(contents[~positions(self._contents, contents)[1]])
        missing: list[int] = distinct(np.concatenate(found)).tolist()
        return missing

    def add(self, contents: Sequence[int], differences: Sequence[Sequence[int]]) -> None:
        """Add the new lookup keys ``contents``, each with its list of transitions in ``differences``."""
        counts = np.fromiter(map(len, differences), dtype=np.int64, count=len(contents))
        starts = len(self._differences) + np.cumsum(counts) - counts
        flat = np.fromiter((d for row in differences for d in row), dtype=np.int64, count=int(counts.sum()))
        self._differences = np.concatenate([self._differences, flat])
        merged = np.concatenate([self._contents, np.array(contents, dtype=np.int64)])
        order = np.argsort(merged, kind="stable")
        self._contents = merged[order]
        self._starts = np.concatenate([self._starts, starts])[order]
        self._counts = np.concatenate([self._counts, counts])[order]

    def expand(self, states: States) -> tuple[States, States]:
        """Return parallel arrays of source and successor states. Every state's lookup key must be in the table."""
        at = np.searchsorted(self._contents, states & self.mask)
        counts = self._counts[at]
        ends = np.cumsum(counts)
        sources = np.repeat(states, counts)
        picks = np.arange(len(sources)) + np.repeat(self._starts[at] - (ends - counts), counts)
        return sources, sources + self._differences[picks]

    def convert(self, wider: Callable[[States], States]) -> None:
        """Convert the table to a new field layout. ``mask`` must already be updated."""
        new = wider(self._contents)
        owners = np.empty(len(self._differences), dtype=np.int64)
        old = np.empty(len(self._differences), dtype=np.int64)
        picks = np.arange(len(owners)) + np.repeat(
            self._starts - (np.cumsum(self._counts) - self._counts), self._counts
        )
        owners[picks] = np.repeat(new, self._counts)
        old[picks] = np.repeat(self._contents, self._counts)
        self._differences = wider(old + self._differences) - owners
        self._contents = new
