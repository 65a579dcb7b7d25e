"""A replicated log with a fixed primary and majority quorums.

Only replica 0 proposes, so the protocol needs no ballots or elections. It is safe, but unavailable while the primary is
down, which ``soak`` reports as a liveness violation. A restarted primary continues with the log on its disk.

1. The primary writes a request to the next slot of its log and sends ``Append`` to the backups.
2. A backup writes it to the same slot and replies with ``Appended``.
3. A slot is committed once a majority has it. The primary executes slots in order and responds to the clients. Backups
   learn of commits from the next ``Append`` or heartbeat. Heartbeats also retransmit unacknowledged slots.
"""

from collections.abc import Mapping
from typing import Any

from consensus_bench.contract import Cluster, Command, Context, Entry, Message, Options, Replica, TimerName, View, ns
from consensus_bench.protocols.common.quorums import majority
from consensus_bench.protocols.common.sessions import Sessions

PRIMARY = 0
BATCH = 64
"""The maximum number of slots in one retransmission."""


class Forward(Message, frozen=True, gc=False):
    """A client command forwarded to the primary."""

    command: Command


class Append(Message, frozen=True, gc=False):
    """The primary's log from slot ``first`` on; slots below ``committed`` are committed."""

    first: int
    commands: tuple[Command, ...]
    committed: int


class Appended(Message, frozen=True, gc=False):
    """The sender has every slot below ``length`` on disk."""

    length: int


class FixedPrimary(Replica):
    """The primary if its ID is ``PRIMARY``, otherwise a backup."""

    __slots__ = ("committed", "lengths", "log", "sessions", "slots")
    name = "fixed-primary"
    options_type = Options
    messages = (Forward, Append, Appended)
    durable = ("log",)

    def __init__(self, me: int, cluster: Cluster, options: Options) -> None:
        super().__init__(me, cluster, options)
        self.log: list[Command] = []
        self.slots: dict[tuple[int, int], int] = {}
        """The slot of each (client, sequence), so that a retry does not get a second one."""
        self.committed = 0
        """The number of committed and executed slots."""
        self.lengths = [0] * cluster.size
        """The log length that each replica has acknowledged to the primary."""
        self.sessions = Sessions()

    def on_start(self, ctx: Context) -> None:
        """Only the primary needs a timer."""
        if self.me == PRIMARY:
            ctx.set_timer("heartbeat", ns(self.options.heartbeat_ms))

    def recover(self, ctx: Context, disk: Mapping[Any, Any]) -> None:
        """Restore the log. The commit index is not persisted and must be learned again."""
        for slot in range(len(disk)):
            self._write(disk[slot])
        if self.me == PRIMARY:
            ctx.send(self.me, Appended(len(self.log)))
        self.on_start(ctx)

    def on_request(self, ctx: Context, command: Command) -> None:
        """Step 1: append the command, or forward it to the primary."""
        if self.me != PRIMARY:
            ctx.send_unsynced(PRIMARY, Forward(command))
        elif self.sessions.executed(command):
            ctx.answer(command)
        elif (command.client, command.sequence) not in self.slots:
            slot = len(self.log)
            self._write(command)
            ctx.persist(slot, command)
            ctx.broadcast(self.others, Append(slot, (command,), self.committed))
            ctx.send(self.me, Appended(len(self.log)))  # arrives once the write is durable

    def on_forward(self, ctx: Context, source: int, message: Forward) -> None:
        """Handle a forwarded request like a direct one."""
        self.on_request(ctx, message.command)

    def on_append(self, ctx: Context, source: int, message: Append) -> None:
        """Step 2: append the new slots unless that would leave a gap, and acknowledge the log length."""
        for slot, command in enumerate(message.commands, message.first):
            if slot == len(self.log):
                self._write(command)
                ctx.persist(slot, command)
        ctx.send(source, Appended(len(self.log)))
        self._commit(ctx, min(message.committed, len(self.log)))

    def on_appended(self, ctx: Context, source: int, message: Appended) -> None:
        """Step 3: commit the slots that a majority has acknowledged."""
        self.lengths[source] = max(self.lengths[source], message.length)
        ordered = sorted(self.lengths, reverse=True)
        self._commit(ctx, ordered[majority(self.cluster.size) - 1])

    def on_timer(self, ctx: Context, name: TimerName) -> None:
        """Send a heartbeat with the commit index and any unacknowledged slots."""
        for to in self.others:
            first = self.lengths[to]
            ctx.send(to, Append(first, tuple(self.log[first : first + BATCH]), self.committed))
        ctx.set_timer("heartbeat", ns(self.options.heartbeat_ms))

    def _write(self, command: Command) -> None:
        self.slots[command.client, command.sequence] = len(self.log)
        self.log.append(command)

    def _commit(self, ctx: Context, length: int) -> None:
        for slot in range(self.committed, length):
            command = self.log[slot]
            ctx.commit(slot, command)
            self.sessions.add(command)
            ctx.execute(command)
            if self.me == PRIMARY:
                ctx.answer(command)
        self.committed = max(self.committed, length)

    def view(self) -> View:
        """Report slots below ``committed`` as executed and the rest as accepted."""
        status = ("executed", "accepted")
        entries: dict[Any, Entry] = {}
        for slot, command in enumerate(self.log):
            entries[slot] = Entry(status[slot >= self.committed], command)
        return View(entries, (0, PRIMARY), PRIMARY)

    def check(self) -> None:
        """Assert the local invariants."""
        assert self.committed <= len(self.log), f"committed {self.committed} of {len(self.log)} slots"
        assert len(self.slots) == len(self.log), "a command has two slots"
