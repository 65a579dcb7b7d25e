"""Two EPaxos* optimizations in which the command leader waits for votes beyond its quorum.

**Last votes** (option ``last_votes``). The leader normally persists a fast-path decision before announcing it. It need
not wait for that disk write if all replicas voted for its proposal unchanged, because recovery then finds the decision
without the leader (core.py). If the remaining votes are expected sooner than that disk write would finish, the leader
waits for them instead.

**Common replica** (only with the pairwise execution order of graph.py). Each leader's quorum is normally the majority
of replicas nearest to it. The *common replica* is the one that appears in the largest number of these quorums. It
learns of more conflicts early than any other replica, so every leader waits for the common replica's vote before
starting the slow path. A command's sequence number is its expected arrival time at the common replica. That
approximates the order in which dependencies form, so a command rarely waits for a command that was submitted later.
The wait ends once that vote is later than the round-trip times predict, so a slow common replica is not critical.

A thrifty leader whose quorum lacks the common replica asks it too, but only about commands with an unexecuted conflict.
Otherwise the common replica would never vote on that leader's commands, and a hot key would stall.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING, ClassVar, Final

from consensus_bench.contract import Cluster, Command, Context, State
from consensus_bench.protocols.common.quorums import majority
from consensus_bench.protocols.epaxos.attributes import Dependencies, InstanceId
from consensus_bench.protocols.epaxos.core import EPaxosCore
from consensus_bench.protocols.epaxos.messages import Leading

if TYPE_CHECKING:
    from consensus_bench.protocols.epaxos.epaxos import EPaxos
    from consensus_bench.protocols.epaxos.options import EPaxosOptions

_MAX_MISSES: Final = 3
"""After this many missed deadlines in a row, the leader waits for the common replica only once per sweep."""


def most_common(cluster: Cluster) -> int:
    """Return the common replica (see the module docstring). Ties go to the lowest total delay from all replicas."""
    replicas = cluster.ranked()
    quorums = [tuple(cluster.nearest(r))[: majority(cluster.size)] for r in replicas]
    return min(replicas, key=lambda r: (-sum(r in quorum for quorum in quorums), sum(d[r] for d in cluster.delay_ns)))


def _common_wait_ns(me: int, common: int, cluster: Cluster) -> int:
    """Return the expected time from the votes of a majority to that of ``common``, plus a margin for jitter: a tenth of
    the round trip and one disk write."""
    round_trips = [cluster.delay_ns[me][r] + cluster.delay_ns[r][me] for r in range(cluster.size)]
    behind = round_trips[common] - sorted(round_trips)[majority(cluster.size) - 1]
    return max(0, behind) + round_trips[common] // 10 + cluster.write_ns


class LateVotes(State):
    """Decides when a command leader waits for extra votes."""

    __slots__ = (
        "awaiting_common", "awaiting_last_votes", "common", "common_delay_ns", "common_wait_ns", "misses",
        "waits_for_last_votes",
    )  # fmt: skip
    constants: ClassVar[tuple[str, ...]] = ("common", "common_delay_ns", "common_wait_ns")

    def __init__(self, me: int, cluster: Cluster, options: EPaxosOptions) -> None:
        pairwise = options.rules == "star" and options.execution_order == "pairwise"
        uses_common = pairwise and any(map(any, cluster.delay_ns))
        self.common = most_common(cluster) if uses_common else me
        self.common_delay_ns = cluster.delay_ns[me][self.common] if uses_common else 0
        """The one-way delay to the common replica."""
        self.common_wait_ns = _common_wait_ns(me, self.common, cluster) if uses_common else 0
        """How long the slow path waits for the common replica after a majority has voted."""
        self.awaiting_common: dict[InstanceId, int] = {}
        """The local time at which each of these waits ends, earliest first. Some may be over already."""
        self.misses = 0
        """How many of these waits in a row have ended without the vote."""
        self.waits_for_last_votes = False
        """Whether to wait for the last votes, which is done if they are expected before a disk write would finish."""
        self.awaiting_last_votes: list[InstanceId] = []
        """Instances that have a fast quorum and are waiting for the last votes."""

    def update_timing(self, epaxos: EPaxos) -> None:
        """Decide whether to wait for the last votes. The leader never waits in thrifty mode, or while a peer's
        heartbeats are missing, because some votes would not arrive."""
        options = epaxos.options
        delays = epaxos.cluster.delay_ns
        me = epaxos.me
        self.misses = min(self.misses, _MAX_MISSES - 1)
        self.waits_for_last_votes = False
        enabled = options.last_votes and options.rules == "star" and not options.thrifty
        if enabled and delays and not any(epaxos.missed_sweeps):
            round_trips = sorted(delays[me][r] + delays[r][me] for r in range(epaxos.cluster.size))
            self.waits_for_last_votes = round_trips[-1] - round_trips[epaxos.fast - 1] < epaxos.cluster.write_ns

    # --- the last votes -----------------------------------------------------------------------------------------------

    def await_last(self, epaxos: EPaxos, ctx: Context, leading: Leading) -> bool:
        """Return whether a proposal with a fast quorum should wait for the last votes. If so, start the timer unless it
        is already running."""
        if not self.waits_for_last_votes or leading.voters.bit_count() == epaxos.cluster.size:
            return False
        if leading.proposal.instance not in self.awaiting_last_votes:
            if not self.awaiting_last_votes:
                ctx.set_timer("votes", epaxos.cluster.write_ns)
            self.awaiting_last_votes.append(leading.proposal.instance)
        return True

    def stop_waiting(self, epaxos: EPaxos, ctx: Context) -> None:
        """Commit all instances that still wait for their last votes. They share one timer, which has just fired."""
        timed_out = self.awaiting_last_votes
        self.awaiting_last_votes = []
        for instance_id in timed_out:
            leading = epaxos.leading.get(instance_id)
            if leading is not None and not leading.accepting:
                EPaxosCore._commit_fast(epaxos, ctx, leading)

    # --- the vote of the common replica -------------------------------------------------------------------------------

    def with_common(self, epaxos: EPaxos, commands: Sequence[Command], deps: Dependencies) -> tuple[int, ...]:
        """Return the peers of a thrifty quorum, and the common replica if a command has an unexecuted conflict."""
        targets = epaxos.targets
        common = self.common
        if common == epaxos.me or common in targets:
            return targets
        if epaxos.suspected >> common & 1 or epaxos.peers.cost_ns(common) > epaxos.peers.expected_ns[common]:
            return targets  # it is down or slow, and more work would not help it
        for command in commands:
            if not epaxos.graph.all_executed(command, deps):
                return (*targets, common)
        return targets

    def await_common(self, epaxos: EPaxos, leading: Leading, late: bool) -> bool:
        """Whether to delay phase 2 until the common replica has voted. ``late`` means that phase 1 has timed out."""
        common = self.common
        if leading.voters >> common & 1:
            self.misses = 0
        if not leading.quorum or leading.voters >> common & 1 or self.misses >= _MAX_MISSES:
            return False
        was_asked = epaxos._recipients(leading.proposal.instance) >> common & 1
        if epaxos.overdue >> common & 1 or epaxos.missed_sweeps[common] or not was_asked:
            return False
        if late:
            epaxos.overdue |= 1 << common  # stop waiting for it, even if its heartbeats still arrive
        return not late

    def limit_wait(self, epaxos: EPaxos, ctx: Context, leading: Leading) -> None:
        """Set the deadline for the common replica's vote once a majority has voted."""
        if leading.voters.bit_count() >= epaxos.majority:
            if not self.awaiting_common:
                ctx.set_timer("common", self.common_wait_ns)
            self.awaiting_common.setdefault(leading.proposal.instance, ctx.clock_ns + self.common_wait_ns)

    def stop_waiting_for_common(self, epaxos: EPaxos, ctx: Context) -> None:
        """Start the slow path of the proposals whose deadline has passed, and set the timer for the next one.

        The timer was set for the first deadline, so that one has passed even if the clock has been set back.
        """
        waiting = self.awaiting_common
        self.awaiting_common = {}
        misses = self.misses + 1  # a batch counts once
        now = max(ctx.clock_ns, next(iter(waiting.values()), 0))
        for instance_id, deadline in waiting.items():
            leading = epaxos.leading.get(instance_id)
            if leading is None or leading.accepting:
                continue
            if deadline <= now:
                self.misses = misses
                epaxos._slow_path(ctx, leading)
                continue
            if not self.awaiting_common:
                ctx.set_timer("common", min(deadline - now, self.common_wait_ns))
            self.awaiting_common[instance_id] = deadline
