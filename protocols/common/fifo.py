"""A command queue with amortized constant-time operations."""

from collections.abc import Iterable
from typing import Final

from consensus_bench.contract import Command, State

SHORT: Final = 64
"""Up to this length, ``take`` deletes consumed items immediately. That is cheap, and short queues with the same
contents then compare equal, which the model checker needs to recognize a repeated state."""


class Fifo(State):
    """A list-backed FIFO queue. Removing a list's head takes linear time, so consumed items stay in ``items`` until
    they make up half of it."""

    __slots__ = ("items", "taken")

    def __init__(self, commands: Iterable[Command] = ()) -> None:
        self.items = list(commands)
        """The consumed commands followed by the queued ones. The list is empty exactly when the queue is empty."""
        self.taken = 0
        """The number of consumed commands at the start of ``items``."""

    def __len__(self) -> int:
        return len(self.items) - self.taken

    def waiting(self) -> list[Command]:
        """Return the queued commands in order."""
        return self.items[self.taken :]

    def append(self, command: Command) -> None:
        """Add a command to the end of the queue."""
        self.items.append(command)

    def take(self, count: int) -> tuple[Command, ...]:
        """Remove and return the first ``count`` commands. The queue must hold at least that many."""
        start = self.taken
        end = start + count
        commands = tuple(self.items[start:end])
        if len(self.items) <= SHORT or 2 * end >= len(self.items):
            del self.items[:end]
            end = 0
        self.taken = end
        return commands
