"""Stateless replicas whose bugs show only in their effects."""

from collections.abc import Mapping
from typing import Any

from consensus_bench.contract import Command, Context, Message, Replica, Snapshot, TimerName, View


class Decide(Message, frozen=True):
    """Announces that ``command`` is chosen."""

    command: Command


class CommitsAll(Replica):
    """Commits every announced command at position 1."""

    __slots__ = ()
    name = "commits-all"
    messages = (Decide,)
    decides = "single"

    def on_start(self, ctx: Context) -> None:
        """Nothing to do."""

    def recover(self, ctx: Context, disk: Mapping[Any, Any]) -> None:
        """There is no state to recover."""

    def on_request(self, ctx: Context, command: Command) -> None:
        ctx.send(2, Decide(command))

    def on_timer(self, ctx: Context, name: TimerName) -> None:
        """No timers are set."""

    def on_decide(self, ctx: Context, source: int, message: Decide) -> None:
        ctx.commit(1, message.command)

    def view(self) -> View:
        return View({}, (0, 0))


class SnapshotsAlways(CommitsAll):
    """A single replica that takes a snapshot without having a snapshot option."""

    __slots__ = ()
    name = "snapshots-always"
    messages = (Decide, Snapshot)
    decides = "log"

    def on_request(self, ctx: Context, command: Command) -> None:
        ctx.persist("chosen", command)
        ctx.commit(1, command)
        ctx.execute(command)
        ctx.take_snapshot(1)
        ctx.answer(command)

    def on_snapshot(self, ctx: Context, source: int, message: Snapshot) -> None:
        """There is no log to compact."""


class RespondsToAll(CommitsAll):
    """Responds without executing the command."""

    __slots__ = ()
    name = "answers-all"

    def on_decide(self, ctx: Context, source: int, message: Decide) -> None:
        ctx.answer(message.command)
