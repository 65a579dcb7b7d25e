"""Broken variants of Multi-Paxos. Each class docstring states the rule that the variant removes."""

from collections.abc import Mapping
from typing import Any

from consensus_bench.checking.attacks.rules import with_part
from consensus_bench.checking.attacks.rules.retries import NoSessions
from consensus_bench.contract import CORRUPT, NOOP, Ballot, Cluster, Command, Context
from consensus_bench.protocols.common.leadership import NEVER
from consensus_bench.protocols.common.slots import CHOSEN
from consensus_bench.protocols.multi_paxos import MultiPaxos, MultiPaxosOptions
from consensus_bench.protocols.multi_paxos.core import CANDIDATE, Accept, Forward
from consensus_bench.protocols.multi_paxos.epochs import Epochs
from consensus_bench.protocols.multi_paxos.extended import ExtendedMultiPaxos
from consensus_bench.protocols.multi_paxos.leases import Leases
from consensus_bench.protocols.multi_paxos.repair.repair import Repair


class UnsafeNoPhase1(MultiPaxos):
    """A replica becomes leader only with promises from a quorum."""

    __slots__ = ()

    def _campaign(self, ctx: Context) -> None:
        super()._campaign(ctx)
        self.become_leader(ctx)


class UnsafeOwnValue(MultiPaxos):
    """A new leader re-proposes the values reported in phase 1 before any of its own."""

    __slots__ = ()

    def _highest_accepted(self) -> dict[int, tuple[Ballot, Command]]:
        return {}


class UnsafeGapsClosed(MultiPaxos):
    """A slot without a reported value gets a no-op, so that later values stay in their slots."""

    __slots__ = ()

    def _values_to_repropose(self, reported: Mapping[int, tuple[Ballot, Command]]) -> list[Command]:
        return [command for command in super()._values_to_repropose(reported) if command is not NOOP]


class UnsafeServesDuringRecovery(MultiPaxos):
    """Requests wait for phase 1 to finish, because only then is it known which slots are free."""

    __slots__ = ()

    def on_request(self, ctx: Context, command: Command) -> None:
        """Propose the command in the next locally free slot while still a candidate."""
        if self.role == CANDIDATE:
            self.next_slot = max(self.next_slot, self.log.end)
            ctx.broadcast_unsynced(self.others, Accept(self.promised, self.next_slot, (command,), self.slot_out))
        super().on_request(ctx, command)


class UnsafeGapsSkipped(MultiPaxos):
    """Slots are executed in order, without gaps."""

    __slots__ = ()

    def _advance(self, ctx: Context, ballot: Ballot = CHOSEN, limit: int = 0) -> None:
        super()._advance(ctx, ballot, limit)
        known = [slot for slot, accepted, _ in self.log.accepted_from(self.slot_out) if accepted in (ballot, CHOSEN)]
        if known and known[0] < limit:
            self.slot_out = known[0]
            super()._advance(ctx, ballot, limit)


class UnsafePromiseNotOnDisk(MultiPaxos):
    """A promise is persisted before it is sent."""

    __slots__ = ()

    def _save_promise(self, ctx: Context) -> None:
        """Skip the write."""


class UnsafeAcceptanceNotOnDisk(MultiPaxos):
    """An accepted value is persisted before it is acknowledged."""

    __slots__ = ()

    def _accept(self, ctx: Context, accept: Accept) -> None:
        """Accept in memory only."""
        for slot, command in enumerate(accept.commands, accept.slot):
            self.log.accept(slot, accept.ballot, command)


class UnsafeRetriesExecuted(MultiPaxos):
    """A retried command is executed once (Ongaro's thesis, section 6.3)."""

    __slots__ = ()

    def __init__(self, me: int, cluster: Cluster, options: MultiPaxosOptions) -> None:
        super().__init__(me, cluster, options)
        self.sessions = NoSessions()


@with_part(MultiPaxos)
class UnsafeUnaskedReads(Leases):
    """A leader that serves reads from its state machine holds a lease (Paxos Made Live, section 5.2)."""

    __slots__ = ()

    def serve(self, paxos: ExtendedMultiPaxos, ctx: Context, command: Command) -> None:
        """Serve the read without checking the lease."""
        ctx.read(command)
        ctx.answer(command)


class UnsafeOldLeadersServed(MultiPaxos):
    """An acceptor rejects proposals below its promised ballot."""

    __slots__ = ()

    def on_accept(self, ctx: Context, source: int, message: Accept) -> None:
        """Accept regardless of the promise."""
        promised = self.promised
        leader = self.leader
        if message.ballot < promised and leader != self.me:
            self.promised = message.ballot
            self.leader = source
            super().on_accept(ctx, source, message)
            self.promised = promised
            self.leader = leader
        else:
            super().on_accept(ctx, source, message)


@with_part(MultiPaxos)
class UnsafeEpochsUnchecked(Epochs):
    """A request from an earlier epoch is rejected (option ``epochs``)."""

    __slots__ = ()

    def is_current(self, paxos: ExtendedMultiPaxos, message: Forward) -> bool:
        """Accept requests from any epoch."""
        return True


@with_part(MultiPaxos)
class UnsafeNeverWritten(Repair):
    """A corrupt record may have been acknowledged, so it must be repaired rather than discarded."""

    __slots__ = ()

    def read_disk(self, ctx: Context, disk: Mapping[Any, Any]) -> Mapping[Any, Any]:
        """Load the log up to the first corrupt slot and drop the rest."""
        first_corrupt = min((key for key in disk if isinstance(key, int) and disk[key] is CORRUPT), default=NEVER)
        intact = {key: value for key, value in disk.items() if value is not CORRUPT}
        return super().read_disk(ctx, {k: v for k, v in intact.items() if not isinstance(k, int) or k < first_corrupt})
