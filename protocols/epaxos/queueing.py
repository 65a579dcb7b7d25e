"""EPaxos: timestamp-ordered queueing (option ``toq``). Tollman, Park, Ousterhout: EPaxos Revisited (NSDI'21).

Each PreAccept carries the time by which the whole fast quorum should have received it. Every replica, including the
leader, processes it at that time on its local clock. Most replicas therefore process conflicting commands in the same
order and cast identical votes.

The PreAccept carries only the dependencies that are certain to precede the command (``settled_deps``). The leader
computes its full dependencies at the processing time, as a vote. The fast path requires this vote to match the others.
Safety does not depend on clocks, but recovery has less information: if the leaders of two conflicting commands both
fail, the votes may be consistent with either having committed, and recovery blocks until one of the leaders returns.
"""

from bisect import insort
from collections.abc import Sequence
from typing import TYPE_CHECKING, TypeAlias

from consensus_bench.contract import Command, Context, State, interferes, ns
from consensus_bench.protocols.epaxos.attributes import Dependencies, InstanceId
from consensus_bench.protocols.epaxos.messages import INITIAL, Conflict, Instance, Leading, PreAccept, Recovery
from consensus_bench.protocols.epaxos.published import PublishedRules

if TYPE_CHECKING:
    from consensus_bench.protocols.epaxos.core import EPaxosCore
    from consensus_bench.protocols.epaxos.epaxos import EPaxos

Queued: TypeAlias = tuple[int, InstanceId, int, PreAccept]
"""(processing time, instance, sender, message), ordered by the first two fields."""


class Queueing(State):
    """Holds PreAccepts until their processing time."""

    __slots__ = ("delay_ns", "processing", "queue")

    def __init__(self) -> None:
        self.delay_ns = 0
        """The one-way delay to the farthest replica of the fast quorum, plus ``toq_slack_ms``."""
        self.queue: list[Queued] = []
        self.processing: InstanceId | None = None
        """The instance whose PreAccept is being processed and must not be queued again."""

    def update_timing(self, epaxos: EPaxos) -> None:
        """Recompute the delay for the current fast quorum."""
        delays = epaxos.cluster.delay_ns
        nearest = epaxos._nearest()[: epaxos.fast]
        farthest = max((delays[epaxos.me][r] for r in nearest), default=0) if delays else 0
        self.delay_ns = farthest + ns(epaxos.options.toq_slack_ms)

    def submit(self, epaxos: EPaxos, ctx: Context, command: Command) -> None:
        """Persist a new instance and broadcast its PreAccept. The leader's own vote is queued like the others."""
        instance_id = epaxos._new_instance(ctx)
        ballot = epaxos._initial_ballot(instance_id)
        due_ns = max(1, ctx.clock_ns + self.delay_ns)
        deps = self.settled_deps(epaxos, command)
        proposal = PreAccept(instance_id, ballot, command, deps, 0, epaxos.quorum, due_ns)
        instance = Instance(INITIAL, ballot, ballot, command, False, deps, 0, deps, epaxos.quorum)
        epaxos.live[instance_id] = instance
        ctx.persist(instance_id, instance.record())
        epaxos.leading[instance_id] = Leading(proposal, 0)
        epaxos._send_pre_accept(ctx, proposal)
        ready = epaxos.graph.add_command(instance_id, command)
        self.add(epaxos, ctx, epaxos.me, proposal)
        epaxos._execute(ctx, ready)

    def settled_deps(self, epaxos: EPaxos, command: Command) -> Dependencies:
        """Return the dependencies that certainly precede ``command``: conflicting instances that this replica leads,
        and those in the executed prefix of another replica's instances."""
        me = epaxos.me
        own = [
            number for _, (row, number), _, queued in self.queue if row == me and interferes(queued.command, command)
        ]
        return tuple(
            max([last, *own]) if row == me else min(last, epaxos.graph.executed_upto[row])
            for row, last in enumerate(epaxos.index.conflicts(command))
        )

    def defer(self, epaxos: EPaxos, ctx: Context, source: int, message: PreAccept) -> bool:
        """Queue a timestamped PreAccept, and return whether it was queued."""
        if not message.open_after_ns or message.instance == self.processing:
            return False
        self.add(epaxos, ctx, source, message)
        return True

    def add(self, epaxos: EPaxos, ctx: Context, source: int, message: PreAccept) -> None:
        """Queue the PreAccept unless it is a duplicate, and process those that are due."""
        if all(queued[1] != message.instance for queued in self.queue):
            queued = (message.open_after_ns, message.instance, source, message)
            insort(self.queue, queued, key=lambda queued: queued[:2])
        self.process_due(epaxos, ctx, at_least_one=False)

    def process_due(self, epaxos: EPaxos, ctx: Context, at_least_one: bool) -> None:
        """Process the PreAccepts that are due, in timestamp order.

        With ``at_least_one``, the first is processed even if it is not due. The timer handler sets this, so that a slow
        clock cannot stall the queue. A timestamp more than ``retry_ms`` in the future is assumed to come from a faulty
        clock, and its PreAccept is processed immediately.
        """
        while self.queue and (at_least_one or self.queue[0][0] <= ctx.clock_ns):
            at_least_one = False
            self.process(epaxos, ctx, *self.queue.pop(0)[2:])
        while self.queue and self.queue[-1][0] > ctx.clock_ns + ns(epaxos.options.retry_ms):
            self.process(epaxos, ctx, *self.queue.pop()[2:])
        if self.queue:
            ctx.set_timer("open", max(1, self.queue[0][0] - ctx.clock_ns))

    def process(self, epaxos: EPaxos, ctx: Context, source: int, message: PreAccept) -> None:
        """Process a dequeued PreAccept."""
        if source == epaxos.me:
            self.process_own(epaxos, ctx, message)
        else:
            self.processing = message.instance
            epaxos.on_pre_accept(ctx, source, message)
            self.processing = None

    def process_own(self, epaxos: EPaxos, ctx: Context, message: PreAccept) -> None:
        """Cast the leader's own vote.

        The fast path requires it to match the other votes, because the PreAccept lacked some of the leader's
        dependencies.
        """
        instance_id = message.instance
        leading = epaxos.leading.get(instance_id)
        if leading is None or leading.ballot != message.ballot or leading.voters >> epaxos.me & 1:
            epaxos.index.add(instance_id, message.command, seq=-1)
            return  # no vote is needed; the command is indexed so that later commands still depend on it
        instance = epaxos._ensure_instance(instance_id)
        epaxos._pre_accept(ctx, message, instance)
        ctx.persist(instance_id, instance.record())
        epaxos._count_vote(ctx, epaxos.me, leading, instance.attributes)


class QueuedRules(PublishedRules):
    """The SOSP'13 recovery rules, without the assumption that a PreAccept carries all the leader's dependencies."""

    __slots__ = ()

    def fast_size(self, size: int) -> int:
        """Return the fast quorum size, rounding an even cluster size up to the next odd one.

        The smaller quorum of an even cluster is only safe with ``leader_excludes``, which these rules cannot use.
        """
        return super().fast_size(size | 1)

    def matching_votes_needed(self, epaxos: EPaxosCore) -> int:
        """Require matching votes from the whole recovery quorum, because the votes do not include the leader's
        dependencies."""
        return epaxos.majority

    def leader_excludes(self, epaxos: EPaxosCore, recovery: Recovery, conflicts: Sequence[Conflict]) -> bool:
        """Return False. The base rule assumes that a leader's votes include the commands that it has submitted. With
        ``toq``, a leader may vote on another command while its own is still queued."""
        return False
