"""The health rule in Multi-Paxos: a leader steps down in favour of a follower that would do clearly better.

common/health.py measures and compares the replicas. This module supplies the times of the votes and the quorum sizes.
"""

from typing import TYPE_CHECKING

from consensus_bench.contract import Context
from consensus_bench.protocols.common.health import Report
from consensus_bench.protocols.common.leadership import Leadership
from consensus_bench.protocols.common.peers import Probe, ProbeReply
from consensus_bench.protocols.common.roles import mask_of
from consensus_bench.protocols.multi_paxos.core import LEADER

if TYPE_CHECKING:
    from consensus_bench.protocols.multi_paxos.extended import ExtendedMultiPaxos


class HealthRule(Leadership):
    """Decides when the leader gives way, and to whom. It is the base class of the part ``Transfer``."""

    __slots__ = ("accepted",)

    def __init__(self, size: int, election_timeout_ns: int, heartbeat_ns: int) -> None:
        super().__init__(size, election_timeout_ns, heartbeat_ns)
        self.accepted = [0] * size
        """If the leader's health is measured: the first slot of the proposal that each replica accepted last."""

    def check_health(self, paxos: ExtendedMultiPaxos, ctx: Context) -> None:
        """Time the proposals, and check possible successors if they are late. Called at each heartbeat."""
        successors: tuple[int, ...] = ()
        if paxos._gives_way():
            successors = paxos.roles.successors
            self._time_proposals(paxos, ctx)
            paxos.health.late |= self.silent()
        paxos.health.check_peers(ctx, successors, list(paxos.succession.healthy))

    def _time_proposals(self, paxos: ExtendedMultiPaxos, ctx: Context) -> None:
        """Time the replicas that acknowledge every proposal. The others get a Probe, as with ``thrifty``."""
        newest = max(next(reversed(paxos.proposed), 0), max(self.accepted))
        for replica in paxos.learners if paxos.thrifty is None else paxos.others:
            self.accepted[replica] = newest
        paxos.health.time_commands(ctx, newest, self.accepted)
        if paxos.learners and paxos.thrifty is None:
            ctx.broadcast_unsynced(paxos.learners, Probe(ctx.clock_ns))

    def on_probe_reply(self, paxos: ExtendedMultiPaxos, ctx: Context, source: int, message: ProbeReply) -> None:
        """Time a replica that does not acknowledge every proposal. A learner sends no other sign of life."""
        if paxos.role == LEADER and paxos.health.is_measured:
            paxos.health.record(ctx, source, ctx.clock_ns - message.sent_ns)
            if source in paxos.learners:
                self.heartbeats_since_response[source] = 0

    def _urgent_successor(self, paxos: ExtendedMultiPaxos, ctx: Context) -> int | None:
        """Return the follower to which an overloaded leader must give way at once, if there is one."""
        successor = self.best_transferee(paxos.health.urgent_successors(ctx))
        return successor if paxos._gives_way() else None

    def on_report(self, paxos: ExtendedMultiPaxos, ctx: Context, source: int, message: Report) -> None:
        """Step down if the sender would do clearly better."""
        if paxos.role != LEADER:
            return
        quorum_ns = paxos.health.quorum_ns(message, paxos.everyone, max(paxos.phase1_quorum, paxos.phase2_quorum))
        is_better = paxos.health.should_give_way(ctx, source, message, quorum_ns, ~mask_of(paxos.options.witnesses))
        if is_better and paxos._gives_way() and self.transferee is None:
            paxos.transfer._step_down(paxos, ctx, source)
