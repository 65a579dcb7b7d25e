"""Distinguishes a stall from latency that grows with the length of the run.

At the end of the load, the two look alike: some operations have waited far longer than the others. A saturated or
starving system keeps committing meanwhile. During a stall, such as a long fsync or an election, a site's operations
wait and none of them commits. A stall that ends is an ordinary sample of the latency distribution.
"""

from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from consensus_bench.measure.operations import Integers, Operations

_STALL: Final = 5
"""A stall is a wait without any commit that exceeds this multiple of the site's lowest commit latency."""
_ORDINARY: Final = 3
"""Without stalls and queueing, an operation takes at most this multiple of its site's lowest commit latency."""
_FSYNCS: Final = 4
"""An operation can wait for this many fsyncs: the one in progress and the next, before and after it is chosen."""
_CATCHING_UP: Final = 0.25
"""Working off the operations that arrived during a stall may take this fraction of its length."""


class _Commits(NamedTuple):
    """When a site's reads, or its writes, arrived and committed, in order of arrival."""

    due_ns: Integers
    commit_ns: Integers

    @property
    def lowest_latency_ns(self) -> int:
        return int((self.commit_ns - self.due_ns).min())

    def has_stall_within(self, begin_ns: int, end_ns: int) -> bool:
        import numpy as np

        order = np.argsort(self.commit_ns, kind="stable")
        until_ns = self.commit_ns[order]
        since_ns = np.maximum(self.due_ns[order], np.append(0, until_ns[:-1]))
        is_stall = until_ns - since_ns > _STALL * self.lowest_latency_ns
        return bool((is_stall & (until_ns > begin_ns) & (since_ns < end_ns)).any())

    def waiting_since(self, at_ns: int) -> int:
        """Return since when operations have waited at ``at_ns`` without any commit."""
        oldest_ns = self.due_ns[self.commit_ns > at_ns].min(initial=at_ns)
        return int(self.commit_ns[self.commit_ns <= at_ns].max(initial=oldest_ns))

    def blocked_within(self, begin_ns: int, end_ns: int) -> int:
        """Sum the longest periods in which one operation was the oldest uncommitted one.

        Such a period can outlast a stall: after a stalled leader is replaced, its own requests still wait for its disk.
        """
        import numpy as np

        since_ns = np.maximum(self.due_ns, np.append(0, np.maximum.accumulate(self.commit_ns)[:-1]))
        overlaps = (self.commit_ns.clip(max=end_ns) - since_ns.clip(min=begin_ns)).clip(min=0)
        return int(np.sort(overlaps)[-_FSYNCS:].sum())


def only_stalled(operations: Operations, load_end_ns: int, start_ns: int = 0) -> bool:
    """Whether stalls account for the high latencies of ``operations``, and every operation outlasted them.

    Two operations from ``start_ns`` on are examined: the slowest, and the oldest that was in flight when the load
    ended. Those in flight at ``start_ns`` show when a stall began. Still earlier ones do not count: beside the quick
    responses before a queue has built, any wait in that queue would pass for a stall.
    """
    import numpy as np

    is_early = operations.due_ns < start_ns
    is_over = is_early & (operations.answered_ns < start_ns)  # or lost, since NEVER is negative
    operations = operations[~operations.is_given_up & ~is_over].by_arrival()
    due = operations.due_ns
    answered = operations.answered_ns
    is_measured = due >= start_ns
    if not is_measured.any() or not operations.is_answered.all():
        return False

    commit_ns = answered - operations.execution_delay_ns  # as the client would see it

    # A site's reads form a group apart from its writes, because reads that bypass the log continue during a stall.
    write_groups = 2 * operations.site
    groups = write_groups + operations.is_read
    commits = {int(group): _Commits(due[groups == group], commit_ns[groups == group]) for group in np.unique(groups)}

    def is_explained(row: int) -> bool:
        begin_ns = due[row]
        if operations.attempts[row] > 1:  # it waits a whole client timeout, however late in the stall
            begin_ns = commits[int(groups[row])].waiting_since(begin_ns)
        blocked_ns = max(each.blocked_within(begin_ns, answered[row]) for each in commits.values())
        group = int(write_groups[row])
        if group not in commits:  # the site only reads
            group = int(groups[row])
        explained_ns = (1 + _CATCHING_UP) * blocked_ns + _ORDINARY * commits[group].lowest_latency_ns
        return bool(answered[row] - due[row] <= explained_ns)

    slowest = int(np.where(is_measured, answered - due, -1).argmax())
    met_a_stall = any(each.has_stall_within(due[slowest], answered[slowest]) for each in commits.values())
    if not met_a_stall or not is_explained(slowest):
        return False

    in_flight = np.flatnonzero(is_measured & (answered >= load_end_ns))
    if not len(in_flight):
        return True
    return is_explained(int(in_flight[0]))
