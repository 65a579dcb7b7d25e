"""Mutants of the code for copies of a large state, in all three protocols. test_mutants.py describes the attributes."""

from collections.abc import Mapping
from typing import Any, ClassVar

import multi_paxos_mutants
import raft_mutants

from consensus_bench.checking.attacks.rules import with_part
from consensus_bench.contract import LOST, Ballot, Cluster, Context
from consensus_bench.protocols.common.sessions import Sessions
from consensus_bench.protocols.common.slots import CHOSEN
from consensus_bench.protocols.epaxos import EPaxos
from consensus_bench.protocols.epaxos import snapshots as epaxos_snapshots
from consensus_bench.protocols.epaxos.copies import Copies
from consensus_bench.protocols.multi_paxos import MultiPaxos
from consensus_bench.protocols.multi_paxos import snapshots as paxos_snapshots
from consensus_bench.protocols.raft import Raft
from consensus_bench.protocols.raft import snapshots as raft_snapshots
from consensus_bench.protocols.raft.core import RaftCore


class _Paxos(multi_paxos_mutants.Mutant):
    __slots__ = ()
    fault_profile = "replacements"


class _Raft(raft_mutants.Mutant):
    __slots__ = ()
    fault_profile = "replacements"


class _EPaxos(EPaxos):
    __slots__ = ()
    fault_profile = "replacements"


class PaxosExecutesWithoutState(_Paxos):
    """Executes chosen commands before its copy of the state has arrived."""

    __slots__ = ()

    def _advance(self, ctx: Context, ballot: Ballot = CHOSEN, limit: int = 0) -> None:
        lacks_state = self.snapshots.lacks_state
        self.snapshots.lacks_state = False
        super()._advance(ctx, ballot, limit)
        self.snapshots.lacks_state = lacks_state


@with_part(_Paxos)
class PaxosInstallsStaleCopy(paxos_snapshots.Snapshots):
    """Installs every copy that arrives, although it has executed later slots since the first one."""

    __slots__ = ()

    def on_install(self, paxos: MultiPaxos, ctx: Context, source: int, message: Any) -> None:
        if not (self.lacks_state or self.is_ahead(paxos, message.snapshot)):
            ctx.install(message.snapshot)
        super().on_install(paxos, ctx, source, message)


@with_part(_Paxos)
class PaxosCopyNotDurable(paxos_snapshots.Snapshots):
    """Rejoins without persisting the copy that it has installed."""

    __slots__ = ()

    def save_after_rejoining(self, paxos: MultiPaxos, ctx: Context) -> None:
        """Skip the write."""


class PaxosSendsLogForState(_Paxos):
    """Sends its log to a replica that lacks the state, unless the log is compacted."""

    __slots__ = ()
    guards = "liveness"

    def _send_chosen(self, ctx: Context, to: int, first: int) -> None:
        if first < self.log.first:
            super()._send_chosen(ctx, to, first)
        elif first < self.slot_out and not self.repair.lost_state:
            self._send_values(ctx, to, first, self._chunk(ctx, to, first))


class RaftAppendsWithoutState(_Raft):
    """Accepts entries from the start of the log, although it lacks the data before them."""

    __slots__ = ()

    def _log_matches(self, index: int, term: int) -> bool:
        return RaftCore._log_matches(self, index, term)


class RaftForgetsLackOfState(_Raft):
    """Assumes after a restart that it has the state, unless its disk is still marked as lost."""

    __slots__ = ()

    def recover(self, ctx: Context, disk: Mapping[Any, Any]) -> None:
        super().recover(ctx, disk)
        self.snapshots.lacks_state &= LOST in disk


class _LogForSpares(raft_snapshots.Snapshots):
    __slots__ = ()

    def is_needed(self, raft: Raft, ctx: Context, follower: int, first: int) -> bool:
        is_spare = follower >= raft.options.first_members
        return first <= raft.log.base_index if is_spare else super().is_needed(raft, ctx, follower, first)


class RaftSpareGetsOnlyTheLog(_Raft):
    """Treats an empty new server like a follower with a short log, as if the log held all data."""

    __slots__ = ()
    settings: ClassVar[dict[str, Any]] = {**_Raft.settings, "first_members": 3}
    replicas = 4
    snapshots_type = _LogForSpares

    def on_start(self, ctx: Context) -> None:
        super().on_start(ctx)
        self.snapshots.lacks_state = False


@with_part(_Raft)
class RaftInstallsStaleCopy(raft_snapshots.Snapshots):
    """Installs every copy that arrives, although it has committed later entries since the first one."""

    __slots__ = ()

    def on_install_snapshot(self, raft: Raft, ctx: Context, source: int, message: Any) -> None:
        lacked_state = self.lacks_state
        self.lacks_state |= not self.every
        super().on_install_snapshot(raft, ctx, source, message)
        self.lacks_state &= lacked_state


class _NoCopy(Copies):
    __slots__ = ()

    def request_if_lacking(self, epaxos: EPaxos, ctx: Context) -> bool:
        return False


class EPaxosRejoinsWithoutState(_EPaxos):
    """Ends the repair of a lost disk without a copy of the state."""

    __slots__ = ()

    def recover(self, ctx: Context, disk: Mapping[Any, Any]) -> None:
        self.copies = _NoCopy()
        super().recover(ctx, disk)


@with_part(_EPaxos, killed_by="tests/checking/test_large_state.py::test_epaxos_ignores_a_stale_copy")
class EPaxosInstallsStaleCopy(epaxos_snapshots.Snapshots):
    """While it waits for a copy, installs any that arrives, even one that lacks an instance that it has executed."""

    __slots__ = ()

    def can_install(self, epaxos: EPaxos, image: epaxos_snapshots.Image) -> bool:
        return (epaxos.copies.source is not None and not epaxos.repair.lost) or super().can_install(epaxos, image)


class _SkipsOneMore(Sessions):
    __slots__ = ()

    def skip_reads(self, ctx: Context) -> None:
        before = dict(self.next)
        super().skip_reads(ctx)
        for client in before:
            self.next[client] += self.next[client] > before[client]


class SessionSkipsAWrite(_Raft):
    """When it advances a session past reads that bypassed the log, also skips the next write."""

    __slots__ = ()
    settings: ClassVar[dict[str, Any]] = {**_Raft.settings, "reads": "index", "snapshot_every": 1}

    def __init__(self, me: int, cluster: Cluster, options: Any) -> None:
        super().__init__(me, cluster, options)
        self.sessions = _SkipsOneMore()
        self.sessions.reads_bypass_log = True


MUTANTS = (
    PaxosExecutesWithoutState, PaxosInstallsStaleCopy, PaxosCopyNotDurable, PaxosSendsLogForState,
    RaftAppendsWithoutState, RaftForgetsLackOfState, RaftSpareGetsOnlyTheLog, RaftInstallsStaleCopy,
    EPaxosRejoinsWithoutState, EPaxosInstallsStaleCopy, SessionSkipsAWrite,
)  # fmt: skip
FORMER_NAMES: dict[str, str] = {}
