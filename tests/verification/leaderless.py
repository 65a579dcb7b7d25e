"""Deliberately unsafe leaderless protocols whose dependencies are sets of instances."""

from collections.abc import Mapping
from typing import Any

from consensus_bench.contract import Cluster, Command, Context, Message, Position, Replica, TimerName, View


class Decided(Message, frozen=True):
    """Announces that ``command`` is committed at ``position`` and depends on the instances in ``deps``."""

    position: tuple[int, int]
    command: Command
    deps: frozenset[tuple[int, int]]


class NoQuorum(Replica):
    """Commits without a quorum, so concurrent commands miss their mutual dependency.

    It never executes commands, so only the agreement check can detect the bug.
    """

    __slots__ = ("known", "next")
    name = "no-quorum"
    messages = (Decided,)
    decides = "graph"

    def __init__(self, me: int, cluster: Cluster, options: Any) -> None:
        super().__init__(me, cluster, options)
        self.known: set[tuple[int, int]] = set()
        self.next = 0

    def on_start(self, ctx: Context) -> None:
        """Nothing to do."""

    def recover(self, ctx: Context, disk: Mapping[Any, Any]) -> None:
        """Resume at the next unused instance number."""
        self.next = disk.get("next", 0)

    def on_request(self, ctx: Context, command: Command) -> None:
        """Order the command after all known instances and broadcast the decision."""
        position, self.next = (self.me, self.next), self.next + 1
        ctx.persist("next", self.next)
        ctx.broadcast((self.me, *self.others), Decided(position, command, frozenset(self.known)))

    def on_decided(self, ctx: Context, source: int, message: Decided) -> None:
        """Commit a decision unless it is a duplicate."""
        if message.position not in self.known:
            self.known.add(message.position)
            self.learn(ctx, message)

    def learn(self, ctx: Context, message: Decided) -> None:
        """Commit the decision as received."""
        ctx.commit(message.position, message.command, message)

    def on_timer(self, ctx: Context, name: TimerName) -> None:
        """This protocol sets no timers."""

    def view(self) -> View:
        """Return an empty view."""
        entries: Mapping[Position, Any] = {}
        return View(entries, (0, 0))


class LocalDependencies(NoQuorum):
    """Each replica commits its own locally computed dependencies."""

    __slots__ = ()

    def learn(self, ctx: Context, message: Decided) -> None:
        deps = frozenset(self.known - {message.position})
        ctx.commit(message.position, message.command, Decided(message.position, message.command, deps))
