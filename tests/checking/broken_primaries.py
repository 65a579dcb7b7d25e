"""Variants of the example protocol with one bug each, which random runs must find."""

from pathlib import Path
from typing import Any

from consensus_bench.contract import Command, Context, TimerName
from consensus_bench.contract.context import BROADCAST, BROADCAST_UNSYNCED
from consensus_bench.contract.registry import find_protocol

EXAMPLE = f"{Path(__file__).parents[2] / 'docs' / 'examples' / 'fixed_primary.py'}:FixedPrimary"
FixedPrimary: Any = find_protocol(EXAMPLE)


class SendsEarly(FixedPrimary):
    """Replicates an entry before it is on disk, so after a crash its slot is given to another command."""

    __slots__ = ()
    name = "sends-early"
    expected = "durability"

    def on_request(self, ctx: Context, command: Command) -> None:
        before = len(ctx.effects)
        super().on_request(ctx, command)
        for position in range(before, len(ctx.effects)):
            tag, targets, message = ctx.effects[position]
            if tag == BROADCAST:
                ctx.effects[position] = (BROADCAST_UNSYNCED, targets, message)


class ExecutesRetries(FixedPrimary):
    """Gives a retry another slot and executes it again."""

    __slots__ = ()
    name = "executes-retries"
    expected = "exactly once"

    def on_request(self, ctx: Context, command: Command) -> None:
        self.slots.pop((command.client, command.sequence), None)
        super().on_request(ctx, command)

    def check(self) -> None:
        """Disabled, so that the verifier has to find the bug."""


class ReadsLocally(FixedPrimary):
    """Executes reads locally without committing them."""

    __slots__ = ()
    name = "reads-locally"
    expected = "validity"

    def on_request(self, ctx: Context, command: Command) -> None:
        if command.kind == "get":
            ctx.execute(command)
            ctx.answer(command)
        else:
            super().on_request(ctx, command)


class InventsCommands(FixedPrimary):
    """Commits a write that no client submitted, to a key that no client reads."""

    __slots__ = ()
    name = "invents-commands"
    expected = "non-triviality"

    def on_request(self, ctx: Context, command: Command) -> None:
        if command.sequence == 3:
            super().on_request(ctx, Command(command.client, 1000, "put", "unread", 1))
        super().on_request(ctx, command)


class NeverRetransmits(FixedPrimary):
    """Never retransmits lost messages."""

    __slots__ = ()
    name = "never-retransmits"
    expected = "progress"

    def on_timer(self, ctx: Context, name: TimerName) -> None:
        """Ignore the retransmission timer."""


class MiscountsItsLog(FixedPrimary):
    """Fails its own invariant check."""

    __slots__ = ()
    name = "miscounts-its-log"
    expected = "own invariants"

    def check(self) -> None:
        assert len(self.log) < 3, "too many"


class RaisesInHandler(FixedPrimary):
    """Raises an exception in a handler."""

    __slots__ = ()
    name = "raises-in-handler"
    expected = "no exception"

    def on_appended(self, ctx: Context, source: int, message: Any) -> None:
        raise KeyError("nowhere")


BROKEN = (
    SendsEarly, ExecutesRetries, ReadsLocally, InventsCommands, NeverRetransmits, MiscountsItsLog, RaisesInHandler,
)  # fmt: skip
