"""Protocols that order by ``command.key`` alone, as a user's might. They are correct while commands have one key."""

from broken_primaries import FixedPrimary
from epaxos_mutants import IndexOfFirstKeys, first_key_only
from msgspec.structs import replace
from swift_raft_mutants import SwiftRaft

from consensus_bench.contract import Message, ns
from consensus_bench.protocols.atlas import Atlas
from consensus_bench.protocols.mencius import Mencius


class DropsKeys(Atlas):
    """Copies a command without the field that it does not know."""

    __slots__ = ()

    def on_request(self, ctx, command):
        super().on_request(ctx, first_key_only(command))


class ReadsAtOnce(Atlas):
    __slots__ = ()

    def on_request(self, ctx, command):
        if command.kind == "get":
            ctx.read(command)
            ctx.answer(command)
        else:
            super().on_request(ctx, command)


class ReadsWhatItShouldWrite(Atlas):
    __slots__ = ()

    def on_request(self, ctx, command):
        super().on_request(ctx, replace(command, only_read=len(command.more_keys)))


class FirstKeyAtlas(Atlas):
    __slots__ = ()

    def __init__(self, me, cluster, options):
        super().__init__(me, cluster, options)
        self.index = IndexOfFirstKeys(cluster.size)


class FirstKeyMencius(Mencius):
    __slots__ = ()

    def _lanes(self, command):
        return super()._lanes(command)[:1]


class FirstKeySwiftRaft(SwiftRaft):
    """Its replicas agree on a log, so only real time shows that a recovery has reordered the commands of a key."""

    __slots__ = ()

    def all_proposals(self):
        return tuple(sorted(super().all_proposals(), key=lambda command: repr(command.key)))


class Early(Message, frozen=True):
    pass


class SortsBatches(FixedPrimary):
    """Its primary responds at once, and later appends a batch of requests in the order of their first keys."""

    __slots__ = ("batch",)
    counts_replies = True

    def __init__(self, me, cluster, options):
        super().__init__(me, cluster, options)
        self.batch = []

    @classmethod
    def completes(cls, replies, cluster, options):
        return min(replies, default=None)

    def on_request(self, ctx, command):
        if self.me == 0 and command not in self.batch and command not in self.log:
            ctx.reply(command, Early(), after=[*self.log[self.committed :], *self.batch])
            if not self.batch:
                ctx.set_timer("batch", ns(400))
            self.batch.append(command)

    def on_timer(self, ctx, name):
        if name != "batch":
            super().on_timer(ctx, name)
            return
        for command in sorted(self.batch, key=lambda command: command.key):
            super().on_request(ctx, command)
        self.batch = []
