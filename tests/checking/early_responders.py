"""Small protocols that respond before they commit: one that is correct, and others with one mistake each."""

from pathlib import Path

from msgspec.structs import replace

from consensus_bench.contract import NOOP, Message, ns
from consensus_bench.contract.registry import find_protocol
from consensus_bench.protocols.epaxos.core import EPaxosCore

MiniRaft = find_protocol(f"{Path(__file__).parents[2] / 'docs/examples/mini_raft.py'}:MiniRaft")


def spec(name):
    return f"{__file__}:{name}"


class Ack(Message, frozen=True):
    term: int
    leads: bool


class DirectAcks(MiniRaft):
    """Raft whose followers acknowledge to the client. The leader sends the result."""

    __slots__ = ()
    name = "direct-acks"
    counts_replies = True

    @classmethod
    def needed(cls, size):
        return size // 2 + 1

    @classmethod
    def completes(cls, replies, cluster, options):
        for leader, ack in replies.items():
            if ack.leads and sum(other.term == ack.term for other in replies.values()) >= cls.needed(cluster.size):
                return leader
        return None

    def on_request(self, ctx, command):
        if self.leader in (self.me, None):
            super().on_request(ctx, command)

    def write(self, ctx, index, entry):
        super().write(ctx, index, entry)
        term, command = entry
        if command != NOOP and term == self.term and not self.sessions.executed(command):
            leads = self.leader == self.me
            ctx.reply(command, Ack(term, leads), self.earlier(command) if leads else None)

    def earlier(self, command):
        """The commands that are executed from now on, up to the first copy of ``command``."""
        waiting = [*dict.fromkeys(each for _, each in self.log if each == NOOP or not self.sessions.executed(each))]
        return waiting[: waiting.index(command)]


class LeaderAlone(DirectAcks):
    """Replicates asynchronously, so a failover can lose an acknowledged write."""

    __slots__ = ()

    @classmethod
    def needed(cls, size):
        return 1


class IgnoresUncommitted(DirectAcks):
    __slots__ = ()

    def earlier(self, command):
        return ()


class RepliesAndForgets(LeaderAlone):
    """Stores nothing."""

    __slots__ = ()

    def on_request(self, ctx, command):
        ctx.reply(command, Ack(0, True))


class ReadsWrites(MiniRaft):
    """Stores nothing, without ``ctx.reply``."""

    __slots__ = ()

    def on_request(self, ctx, command):
        ctx.read(command)
        ctx.answer(command)


class ReadsACopy(MiniRaft):
    """Stores nothing: reads a get in place of the write."""

    __slots__ = ()

    def on_request(self, ctx, command):
        ctx.read(replace(command, kind="get"))
        ctx.answer(command)


class AnswersACopy(MiniRaft):
    """Also responds to that get."""

    __slots__ = ()

    def on_request(self, ctx, command):
        ctx.read(get := replace(command, kind="get"))
        ctx.answer(get)


class CommitsAnotherValue(RepliesAndForgets):
    """Commits its writes long after the measurement, each with a wrong value."""

    __slots__ = ()

    def on_request(self, ctx, command):
        super().on_request(ctx, command)
        ctx.set_timer(command, ns(5000))

    def on_timer(self, ctx, name):
        if isinstance(name, str):
            super().on_timer(ctx, name)
        elif self.leader == self.me:
            self.propose(ctx, replace(name, value=1))


class RepliesNone(DirectAcks):
    __slots__ = ()

    def on_request(self, ctx, command):
        ctx.reply(command, None)


class Undeclared(DirectAcks):
    __slots__ = ()
    counts_replies = False


class ReturnsTrue(DirectAcks):
    __slots__ = ()

    @classmethod
    def completes(cls, replies, cluster, options):
        return True


class CorrectsItself(DirectAcks):
    """The leader sends a wrong result just before the right one. Only a client that misses the latter accepts it."""

    __slots__ = ()

    def write(self, ctx, index, entry):
        if self.leader == self.me and entry[1] != NOOP:
            ctx.reply(entry[1], Ack(self.term, True), (entry[1],))
        super().write(ctx, index, entry)


class Version(Message, frozen=True):
    writes: int
    is_idle: bool


class QuorumReads(EPaxosCore):
    """Leaderless. A get completes early if a majority has executed as many writes to its key, and knows no others."""

    __slots__ = ()
    name = "quorum-reads"
    counts_replies = True

    @classmethod
    def counts(cls, version):
        return version.is_idle

    @classmethod
    def completes(cls, replies, cluster, options):
        for replica, version in replies.items():
            if cls.counts(version) and sum(other == version for other in replies.values()) > cluster.size // 2:
                return replica
        return None

    def on_request(self, ctx, command):
        if command.kind == "get":
            entries = [entry for entry in self.view().entries.values() if entry.command is not None]
            writes = [each for each in entries if each.command.key == command.key and each.command.kind != "get"]
            executed = {each.command for each in writes if each.status == "executed"}
            ctx.reply(command, Version(len(executed), all(each.command in executed for each in writes)), ())
        super().on_request(ctx, command)


class ReadsPastOpenWrites(QuorumReads):
    """The client also counts replicas that know of a write which they have not executed."""

    __slots__ = ()

    @classmethod
    def counts(cls, version):
        return True


def fails_late(sim):
    """A user process that fails while the cluster settles."""
    yield sim.env.timeout(5_000_000_000)
    raise ValueError("late")
