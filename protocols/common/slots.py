"""The Multi-Paxos log, which stores each slot's last accepted value and its ballot."""

from typing import Final

from consensus_bench.contract import Ballot, Command, State
from consensus_bench.protocols.common.flow_control import count_fitting

FIRST_SLOT: Final = 1
CHOSEN: Final[Ballot] = (1 << 62, 0)
"""Stored in place of a slot's ballot to mark its value as chosen. It is higher than every real ballot, so a new leader
always adopts that value. An executed slot may keep its real ballot, because it is known to be chosen anyway."""


class Slots(State):
    """The log as two parallel lists, which take a tenth of the memory of one object per slot.

    ``first`` is the slot at index 0. An empty slot holds None in both lists.
    """

    __slots__ = ("ballots", "commands", "first")

    def __init__(self) -> None:
        self.first = FIRST_SLOT
        self.ballots: list[Ballot | None] = []
        self.commands: list[Command | None] = []

    @property
    def end(self) -> int:
        """The slot after the last accepted one."""
        return self.first + len(self.ballots)

    def accept(self, slot: int, ballot: Ballot, command: Command) -> bool:
        """Store an accepted value. Return False, and change nothing, if the slot is compacted or marked chosen."""
        ballots = self.ballots
        position = slot - self.first
        length = len(ballots)
        if position < length:
            if position < 0 or ballots[position] == CHOSEN:
                return False
            ballots[position] = ballot
            self.commands[position] = command
            return True
        if position > length:
            ballots.extend([None] * (position - length))
            self.commands.extend([None] * (position - length))
        ballots.append(ballot)
        self.commands.append(command)
        return True

    def ballot(self, slot: int) -> Ballot | None:
        """Return the ballot of the value in ``slot``, or None if the slot is empty or compacted."""
        position = slot - self.first
        return self.ballots[position] if 0 <= position < len(self.ballots) else None

    def discard(self, first: int) -> range:
        """Discard the slots below ``first`` and return the range that was removed."""
        removed = range(self.first, min(first, self.end))
        del self.ballots[: len(removed)], self.commands[: len(removed)]
        self.first = max(self.first, first)
        return removed

    def accepted_from(self, slot: int) -> list[tuple[int, Ballot, Command]]:
        """Return the (slot, ballot, command) of each non-empty slot from ``slot`` onwards."""
        position = slot - self.first
        pairs = zip(self.ballots[position:], self.commands[position:], strict=True)
        return [
            (number, ballot, command)
            for number, (ballot, command) in enumerate(pairs, slot)
            if ballot is not None and command is not None
        ]

    def values(self, start: int, end: int) -> tuple[Command, ...]:
        """Return the commands in the slots [start, end), none of which may be empty."""
        commands = self.commands[start - self.first : end - self.first]
        return tuple(command for command in commands if command is not None)

    def fitting(self, start: int, end: int, budget: int) -> tuple[Command, ...]:
        """Return the leading ``values`` that fit into ``budget`` bytes. The first always counts, whatever its size."""
        first = self.first
        count = count_fitting(filter(None, (self.commands[slot - first] for slot in range(start, end))), budget)
        return self.values(start, start + count)
