"""The health rule in Raft: a leader steps down in favour of a follower that would do clearly better.

common/health.py measures and compares the servers. This module supplies what is specific to Raft: the times of the
acknowledgements, the current members, and the entries that the successor needs to win its election.
"""

from typing import TYPE_CHECKING

from consensus_bench.contract import Context
from consensus_bench.protocols.common.flow_control import chunk_bytes
from consensus_bench.protocols.common.health import Report
from consensus_bench.protocols.common.leadership import Leadership
from consensus_bench.protocols.common.quorums import majority
from consensus_bench.protocols.common.roles import mask_of
from consensus_bench.protocols.raft.core import LEADER, AppendEntries
from consensus_bench.protocols.raft.flow_control import PAUSED, PROBE

if TYPE_CHECKING:
    from consensus_bench.protocols.raft.extended import ExtendedRaft


class HealthRule(Leadership):
    """Decides when the leader gives way, and to whom. It is the base class of the part ``Transfer``."""

    __slots__ = ()

    def check_health(self, raft: ExtendedRaft, ctx: Context) -> None:
        """Time the replication of entries, and check possible successors if it is late. Called at each heartbeat."""
        if raft.roles.is_witness:
            return
        raft.health.ignored = mask_of([server for server in raft.roles.voters if not raft.membership.includes(server)])
        successors: list[int] = []
        if raft._gives_way():
            successors = [server for server in raft.roles.successors if raft.membership.will_be_member(server)]
            raft.health.time_commands(ctx, raft.log.last_index, raft.match_index)
            raft.health.late |= self.silent()
        raft.health.check_peers(ctx, successors, list(raft.succession.healthy))

    def _urgent_successor(self, raft: ExtendedRaft, ctx: Context) -> int | None:
        """Return the follower to which an overloaded leader must give way at once, if there is one."""
        faster = [server for server in raft.health.urgent_successors(ctx) if raft.membership.will_be_member(server)]
        return self.best_transferee(faster, raft.match_index) if faster and raft._gives_way() else None

    def on_report(self, raft: ExtendedRaft, ctx: Context, source: int, message: Report) -> None:
        """Step down if the sender would do clearly better, and can be sent what it needs to win."""
        if raft.role != LEADER:
            return
        members = [server for server in raft.roles.voters if raft.membership.includes(server)]
        quorum_ns = raft.health.quorum_ns(message, members, majority(len(members)))
        is_better = raft.health.should_give_way(ctx, source, message, quorum_ns, ~mask_of(raft.options.witnesses))
        is_free = self.transferee is None and not raft.membership.is_changing(raft)
        if is_better and raft._gives_way() and is_free and _is_nearly_up_to_date(raft, ctx, source):
            _bring_up_to_date(raft, ctx, source)
            raft.transfer._step_down(raft, ctx, source)


def _last_sent(raft: ExtendedRaft, follower: int) -> int:
    """Return the last index that ``follower`` is known to have been sent."""
    if follower in raft.replicating:
        return raft.log.last_index
    progress = raft.progress[follower]
    match = raft.match_index[follower]
    return max(progress.next_index - 1, match) if progress.state == PAUSED else match


def _end_of_next_chunk(raft: ExtendedRaft, ctx: Context, follower: int) -> int:
    """Return the last index that ``follower`` has if it is sent one more chunk. A longer burst would delay Resigned."""
    sent = _last_sent(raft, follower)
    return sent + raft.log.count_fitting(sent + 1, raft.log.last_index - sent, chunk_bytes(ctx, follower))


def _is_nearly_up_to_date(raft: ExtendedRaft, ctx: Context, follower: int) -> bool:
    """Return whether one more chunk gives ``follower`` all that is committed or was sent to a voter, so it can win.

    The rest of the log does not count: flow control can hold back ever more of it for as long as a slow server leads.
    """
    is_behind_log = _last_sent(raft, follower) + 1 < raft.snapshots.first_offered(raft)
    if is_behind_log or ctx.snapshot_in_flight(follower) or raft.progress[follower].state == PROBE:
        return False
    voters = [server for server in raft.others if raft.membership.includes(server)]
    sent = [_last_sent(raft, voter) for voter in voters]
    return _end_of_next_chunk(raft, ctx, follower) >= max([raft.commit_index, *sent])


def _bring_up_to_date(raft: ExtendedRaft, ctx: Context, successor: int) -> None:
    """Send ``successor`` its unacknowledged entries and one more chunk, which is usually the rest of the log.

    The entries bypass flow control and the disk, because Resigned must not overtake them. Those beyond the chunk are
    lost, as in any leader change.
    """
    if raft._is_log_on_its_way(successor):
        return
    log = raft.log
    end = _end_of_next_chunk(raft, ctx, successor)
    for previous in range(max(raft.match_index[successor], log.base_index), end, raft.max_entries):
        entries = log.slice(previous + 1, min(raft.max_entries, end - previous))
        message = AppendEntries(raft.current_term, previous, log.term(previous), entries, raft.commit_index)
        ctx.send_unsynced(successor, message)
