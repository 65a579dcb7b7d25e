"""Protocols with one defect each, of the kinds that the soak must find."""

from collections.abc import Mapping
from typing import Any, ClassVar

from consensus_bench.contract import NOOP, Command, Context, Entry, Message, Replica, View
from consensus_bench.protocols.epaxos import EPaxos
from consensus_bench.protocols.raft import Raft


class ForgetsNoopsAtRestart(EPaxos):
    """After a restart, ignores the conflicts of commands that it voted for and that became no-ops."""

    __slots__ = ()

    def recover(self, ctx: Context, disk: Mapping[Any, Any]) -> None:
        super().recover(ctx, disk)
        commands = self.index.image()
        self.index = type(self.index)(self.cluster.size, self.index.counts_sequence)
        self.index.merge(commands)


class RepairsOnlyWhenIdle(EPaxos):
    """Postpones its disk repair for as long as commits keep arriving."""

    __slots__ = ("busy",)

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.busy = False

    def _dispatch(self, ctx: Context, source: int, message: Any) -> None:
        self.busy = self.busy or type(message).__name__ == "Commit"
        super()._dispatch(ctx, source, message)

    def on_timer(self, ctx: Context, name: Any) -> None:
        if name == "tick" and self.repair.lost_state and self.busy:
            self.busy = False
            self._set_tick(ctx)
        else:
            super().on_timer(ctx, name)


class WaitsForAFastQuorum(EPaxos):
    """Waits for a timeout before it takes the slow path, even if too few replicas are up for a fast quorum."""

    __slots__ = ()

    def _leave_fast_path(self, ctx: Context, leading: Any, late: bool = False) -> None:
        if late or not leading.unanimous:
            super()._leave_fast_path(ctx, leading, late)


class DropsReadsWithoutALeader(Raft):
    __slots__ = ()

    def on_request(self, ctx: Context, command: Command) -> None:
        if command.kind != "get" or self.leader is not None:
            super().on_request(ctx, command)


class ViewIsADict(Replica):
    __slots__ = ()

    def on_start(self, ctx: Context) -> None: ...
    def recover(self, ctx: Context, disk: Any) -> None: ...
    def on_request(self, ctx: Context, command: Command) -> None: ...
    def on_timer(self, ctx: Context, name: Any) -> None: ...

    def view(self) -> Any:
        return {}


class EntriesAreText(ViewIsADict):
    __slots__ = ()

    def view(self) -> Any:
        entries: Any = {0: "accepted"}
        return View(entries, (0, 0))


class DropsEntriesAfterSnapshot(Raft):
    """Discards the entries that follow an installed snapshot even if its log matches the snapshot."""

    __slots__ = ()

    def on_install_snapshot(self, ctx: Context, source: int, message: Any) -> None:
        position, log = message.snapshot.position, self.log
        is_inside = message.term >= self.current_term and self.commit_index < position < log.last_index
        if is_inside and log.holds(position, message.last_term):
            for index in log.begin_after(position, message.last_term):
                ctx.forget(index)
        super().on_install_snapshot(ctx, source, message)


class RejectsStaleReplies(EPaxos):
    """Fails when a reply to an earlier recovery of its own arrives while it waits for replies of that type."""

    __slots__ = ()

    def on_validate_ok(self, ctx: Context, source: int, message: Any) -> None:
        recovery = self.recovering.get(message.instance)
        assert not (recovery and recovery.stage == recovery.VALIDATING and message.ballot < recovery.ballot), "stale"
        super().on_validate_ok(ctx, source, message)


class Ask(Message, frozen=True):
    read: Command


class Ping(Message, frozen=True):
    term: int
    read: Command


class Pong(Ping, frozen=True):
    pass


class NamesConfirmationsAfterReads(Raft):
    """Names each leadership confirmation after its read, and lets it release all reads that were queued earlier.

    This is correct for three replicas until a read is queued twice, when its old confirmation counts again.
    """

    __slots__ = ("asked",)
    messages = (*Raft.messages, Ask, Ping, Pong)

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.asked: list[Ping] = []

    def on_request(self, ctx: Context, command: Command) -> None:
        if command.kind != "get":
            super().on_request(ctx, command)
        elif self.leader is not None:
            ctx.send(self.leader, Ask(command))

    def on_ask(self, ctx: Context, source: int, message: Ask) -> None:
        ping = Ping(self.current_term, message.read)
        if self.leader == self.me and self._has_committed_in_term():
            self.asked += [] if ping in self.asked else [ping]
            ctx.broadcast(self.others, ping)

    def on_ping(self, ctx: Context, source: int, message: Ping) -> None:
        if message.term == self.current_term:
            ctx.send(source, Pong(message.term, message.read))

    def on_pong(self, ctx: Context, source: int, message: Pong) -> None:
        while self.leader == self.me and Ping(self.current_term, message.read) in self.asked:
            read = self.asked.pop(0).read
            ctx.read(read)
            ctx.answer(read)


class Decision(Message, frozen=True):
    deps: frozenset[tuple[int, int]]


class DependsOnTheFuture(ViewIsADict):
    """Commits each request alone, with dependencies on all its earlier instances and on the next one."""

    __slots__ = ("next",)
    decides = "graph"
    exempt_from: ClassVar[Mapping[str, str]] = {"durable decisions": "there is one replica"}

    def on_start(self, ctx: Context) -> None:
        self.next = 0

    def on_request(self, ctx: Context, command: Command) -> None:
        ctx.commit((0, self.next), command, Decision(frozenset((0, number) for number in range(self.next + 2))))
        self.next += 1

    def view(self) -> Any:
        return View({}, (0, 0))


class SkipsAlone(ViewIsADict):
    """Decides a no-op at the start, and then each request, without a quorum."""

    __slots__ = ("log",)

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.log: list[Command] = []

    def on_start(self, ctx: Context) -> None:
        self.on_request(ctx, NOOP)

    def on_request(self, ctx: Context, command: Command) -> None:
        if self.me == 0:
            ctx.commit(len(self.log), command)
            self.log.append(command)

    def view(self) -> Any:
        return View({slot: Entry("committed", command) for slot, command in enumerate(self.log)}, (0, 0))
