"""Protocols that each violate one rule of consensus_bench/contract. The conformance suite must detect all of them."""

from collections.abc import Mapping
from typing import Any

from recordings import EXAMPLE

from consensus_bench.contract import Command, Context, Entry, Message, View
from consensus_bench.contract.registry import find_protocol

FixedPrimary: Any = find_protocol(EXAMPLE)
calls = 0


class SharesItsLog(FixedPrimary):
    """Shares its log with its clones."""

    __slots__ = ()

    def clone(self) -> Any:
        copy = super().clone()
        copy.log = self.log
        return copy


class CountsInAGlobal(FixedPrimary):
    """Produces effects that depend on a global variable."""

    __slots__ = ()

    def on_appended(self, ctx: Context, source: int, message: Any) -> None:
        global calls
        calls += 1
        ctx.note(f"call {calls}")
        super().on_appended(ctx, source, message)


class Listing(Message, frozen=True):
    commands: list[Command]


class SendsAList(FixedPrimary):
    """Sends a mutable message."""

    __slots__ = ()
    messages = (*FixedPrimary.messages, Listing)

    def on_listing(self, ctx: Context, source: int, message: Listing) -> None:
        """Ignore the message."""

    def on_append(self, ctx: Context, source: int, message: Any) -> None:
        super().on_append(ctx, source, message)
        ctx.send(source, Listing(self.log))


class Extra(Message, frozen=True):
    number: int


class SendsUndeclaredMessage(FixedPrimary):
    """Sends a message type that is missing from ``messages``."""

    __slots__ = ()

    def on_append(self, ctx: Context, source: int, message: Any) -> None:
        super().on_append(ctx, source, message)
        ctx.send(source, Extra(1))


class WritesAList(FixedPrimary):
    """Persists a mutable value."""

    __slots__ = ()

    def on_request(self, ctx: Context, command: Command) -> None:
        super().on_request(ctx, command)
        ctx.persist("log", self.log)

    def recover(self, ctx: Context, disk: Mapping[Any, Any]) -> None:
        super().recover(ctx, {key: value for key, value in disk.items() if key != "log"})


class LosesASlot(FixedPrimary):
    """Recovers all but the newest slot."""

    __slots__ = ()

    def recover(self, ctx: Context, disk: Mapping[Any, Any]) -> None:
        super().recover(ctx, {slot: disk[slot] for slot in range(len(disk) - 1)})


class DependsOnDiskOrder(FixedPrimary):
    """Reads the disk in the order in which it was written."""

    __slots__ = ()

    def recover(self, ctx: Context, disk: Mapping[Any, Any]) -> None:
        super().recover(ctx, dict(enumerate(disk.values())))


class FailsOnEmptyDisk(FixedPrimary):
    """Cannot recover from an empty disk."""

    __slots__ = ()

    def recover(self, ctx: Context, disk: Mapping[Any, Any]) -> None:
        assert disk[0]
        super().recover(ctx, disk)


class AssumesOrderedDelivery(FixedPrimary):
    """Assumes that ``Appended`` messages arrive in order."""

    __slots__ = ()

    def on_appended(self, ctx: Context, source: int, message: Any) -> None:
        assert message.length >= self.lengths[source], "lengths only grow"
        super().on_appended(ctx, source, message)


class ReportsUncommittedEntries(FixedPrimary):
    """Reports uncommitted entries as committed."""

    __slots__ = ()

    def view(self) -> View:
        entries: dict[Any, Entry] = {slot: Entry("committed", command) for slot, command in enumerate(self.log)}
        return View({**entries, len(self.log): Entry("committed", Command(9, 9, "get", 0))}, (0, 0), 0)
