"""EPaxos instance numbers, which are never reused, even by a replica that has lost its disk.

The numbers of a row are divided into *epochs* of ``EPOCH_SIZE``. A replica starts in epoch 0 and persists each number
before any message names it. After a disk loss it cannot know which numbers it has used: its peers may know some only as
dependencies, in messages still in flight, or not at all. It therefore continues in a new epoch, that of the fence that
all peers have confirmed (repair/). The peers keep every confirmed fence and a new fence exceeds them all, so no epoch
is used twice.

This leaves a *gap* in the row, from the start of the fence to the base of the new epoch. All peers have promised the
fence before seeing any of these instances, and their leader will not propose in them, so they can only be no-ops.
Replicas skip a gap as a whole instead of committing each no-op. One that recovers an instance of the gap first commits
a no-op there, with the same effect.

A fence that only some peers have confirmed may be abandoned, and then leaves no gap. No message announces the outcome.
A number in the new epoch is the proof, because the first such number comes from the row's leader after its repair.
"""

from collections.abc import Iterator
from typing import Final

from consensus_bench.contract import State

EPOCH_SIZE: Final = 10**12
"""More instances than a replica can lead: 11 days at a million per second. Epoch e has the base ``e * EPOCH_SIZE``,
which is the last number of the gap before it."""


class Numbering(State):
    """The gaps in each row."""

    __slots__ = ("fenced", "skipped")

    def __init__(self) -> None:
        self.fenced: dict[tuple[int, int], int] = {}
        """By (row, epoch): the start of the fence, which may have been abandoned."""
        self.skipped: dict[int, list[tuple[int, int]]] = {}
        """By row: the gaps that this replica skips, as returned by ``gaps``."""

    def gaps(self, row: int, number: int) -> list[tuple[int, int]]:
        """Return the (first, last) numbers of the gaps that the existence of ``number`` proves, in ascending order."""
        found: list[tuple[int, int]] = []
        while (first := self.fenced.get((row, number // EPOCH_SIZE))) is not None:
            found.insert(0, (first, number - number % EPOCH_SIZE))
            number = first - 1
        return found

    def between(self, row: int, first: int, last: int) -> Iterator[int]:
        """Yield the numbers from ``first`` to ``last`` that are not in a gap. ``last`` must exist."""
        for start, end in self.gaps(row, last):
            yield from range(first, start)
            first = max(first, end + 1)
        yield from range(first, last + 1)

    def successor(self, row: int, number: int) -> int:
        """Return the first number above ``number`` that is not skipped."""
        number += 1
        for first, last in self.skipped.get(row, ()):
            if first <= number <= last:
                number = last + 1
        return number
