"""Multi-Paxos with its extensions.

This is the third tier: the *library options*. They imitate etcd as in raft/raft.py, so that both protocols can be
compared under the same habits. Each method overrides one step of extended.py, and changes nothing by default.
"""

from typing import Any, ClassVar

from consensus_bench.contract import Cluster, Context, TimerName
from consensus_bench.protocols.common.leadership import gives_way
from consensus_bench.protocols.common.roles import leader_round_ns
from consensus_bench.protocols.common.ticks import ticked_timeouts
from consensus_bench.protocols.multi_paxos.core import LEADER, Accept, Heartbeat
from consensus_bench.protocols.multi_paxos.extended import ExtendedMultiPaxos
from consensus_bench.protocols.multi_paxos.options import MultiPaxosOptions


class MultiPaxos(ExtendedMultiPaxos):
    """A Multi-Paxos replica with all extensions and the library options."""

    __slots__ = ("broadcasts_commit",)
    constants: ClassVar[tuple[str, ...]] = ("broadcasts_commit",)
    name = "multi-paxos"

    @classmethod
    def closed_form_ns(cls, me: int, cluster: Cluster, options: Any) -> int | None:
        return leader_round_ns(me, cluster, options, options.phase2_quorum)

    def __init__(self, me: int, cluster: Cluster, options: MultiPaxosOptions) -> None:
        super().__init__(me, cluster, options)
        self.broadcasts_commit = options.broadcast_commit
        if options.one_read_batch:
            self.follower_reads = self.follower_reads_type(True, self.retry_ns)

    def _timeouts_ns(self) -> tuple[tuple[int, int], int]:
        if self.options.tick_timeouts:
            return ticked_timeouts(self.election_ns, self.heartbeat_ns, self.options.whole_ticks)
        return super()._timeouts_ns()

    def _announce(self, ctx: Context, accept: Accept) -> None:
        ExtendedMultiPaxos._announce(self, ctx, accept)  # faster than super()
        if self.broadcasts_commit and accept.slot < self.slot_out:
            heartbeat = Heartbeat(self.promised, self.slot_out)
            ctx.broadcast_unsynced(ctx.keeping_up(self.others, heartbeat), heartbeat)

    def _requests_read_index(self) -> bool:
        """With ``one_read_batch``, the leader's own reads also wait for the request in flight."""
        return self.options.one_read_batch or super()._requests_read_index()

    # --- CheckQuorum: periodic_quorum_check, transfer_on_step_down ----------------------------------------------------

    def _start_quorum_check(self, ctx: Context) -> None:
        super()._start_quorum_check(ctx)
        if self.options.periodic_quorum_check:
            # Start at a random offset, so that a fault at a fixed time does not always hit the same point of a period.
            ctx.set_timer("quorum", self._quorum_period_ns(), 2 * self._quorum_period_ns())

    def _quorum_period_ns(self) -> int:
        return self.transfer.election_timeout_heartbeats * self.heartbeat_ns

    def on_timer(self, ctx: Context, name: TimerName) -> None:
        if name == "quorum":
            ctx.set_timer("quorum", self._quorum_period_ns())
            self.transfer.require_quorum(self, ctx, self.transfer.election_timeout_heartbeats - 1)
        else:
            super().on_timer(ctx, name)

    def _check_quorum_at_heartbeat(self, ctx: Context) -> None:
        if not self.options.periodic_quorum_check:
            super()._check_quorum_at_heartbeat(ctx)

    def become_follower(self, ctx: Context) -> None:
        if self.role == LEADER and self.options.periodic_quorum_check:
            ctx.cancel_timer("quorum")
        super().become_follower(ctx)

    def _gives_way(self) -> bool:
        return gives_way(self.options)

    def _ask_to_campaign(self, ctx: Context, successor: int) -> None:
        if self.options.transfer_on_step_down:
            super()._ask_to_campaign(ctx, successor)
