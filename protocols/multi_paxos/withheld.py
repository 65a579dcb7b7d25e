"""What a leader has withheld from a lagging peer, and sends it later as far as its link has room.

Raft's leader knows this from ``next_index``. An acceptor can vote on later slots, so it may have several gaps.
"""

from __future__ import annotations

from consensus_bench.contract import Command, State
from consensus_bench.protocols.common.flow_control import command_bytes


class Withheld(State):
    """The slots withheld from one peer. Each range is a pair: its first slot, and the slot after its last."""

    __slots__ = ("credit", "requested", "sent", "unsent")

    def __init__(self) -> None:
        self.unsent: list[tuple[int, int]] = []
        self.sent: list[tuple[int, int]] = []
        """The ranges that have been sent since, and that no Fetch has passed yet."""
        self.credit = 0
        """Bytes that may still be sent (common/flow_control.py)."""
        self.requested = 0
        """The slot of the peer's latest Fetch."""

    def add(self, slot: int, commands: tuple[Command, ...]) -> None:
        """Record that the ``commands`` from ``slot`` on were withheld."""
        _extend(self.unsent, slot, slot + len(commands))
        self.credit += sum([command_bytes(command) for command in commands])

    def mark_sent(self, slot: int, commands: tuple[Command, ...]) -> None:
        """Record that the ``commands`` from ``slot`` on have now been sent."""
        _extend(self.sent, slot, slot + len(commands))
        self.skip_to(slot + len(commands))
        self.credit -= sum([command_bytes(command) for command in commands])

    def mark_resent(self, chunk: tuple[Command, ...]) -> None:
        """Record that the latest Fetch got ``chunk``. Otherwise each message still in flight would prompt another."""
        self.sent.insert(0, (self.requested, self.requested + len(chunk)))

    def skip_to(self, slot: int) -> None:
        """Do not send the slots below ``slot``."""
        _drop_below(self.unsent, slot)

    def note_fetch(self, slot: int) -> None:
        """Record that the peer has all slots below ``slot``. If it asks for the same slot twice, that one was lost."""
        if slot <= self.requested:
            self.sent.clear()
        self.requested = slot
        _drop_below(self.sent, slot)
        self.skip_to(slot)

    def is_in_flight(self) -> bool:
        """Return whether the requested slot is on its way."""
        return bool(self.sent) and self.sent[0][0] == self.requested

    def is_next(self) -> bool:
        """Return whether the requested slot is the first that is unsent."""
        return bool(self.unsent) and self.unsent[0][0] == self.requested


def _extend(ranges: list[tuple[int, int]], first: int, end: int) -> None:
    if ranges and ranges[-1][1] == first:
        first = ranges.pop()[0]
    ranges.append((first, end))


def _drop_below(ranges: list[tuple[int, int]], slot: int) -> None:
    while ranges and ranges[0][1] <= slot:
        del ranges[0]
    if ranges and ranges[0][0] < slot:
        ranges[0] = (slot, ranges[0][1])
