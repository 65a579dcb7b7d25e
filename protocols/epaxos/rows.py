"""EPaxos: execution that also waits for instances that do not conflict (``waits_for = "rows"``).

A dependency vector names a prefix of each row. The EPaxos of imdea-software/swiftpaxos does not check which of those
instances conflict. There, an instance executes only when these are committed:

1. the earlier instances of its own row, and
2. all instances in its dependency vector, in their vectors, and so on.

``RowGraph`` withholds each decision from the ordinary graph until then. No-ops and skipped gaps count as committed, and
have no dependencies. So do the instances that a snapshot covers.

**It only delays execution.** To the ordinary graph, a withheld decision is a Commit that arrives late, and its order
depends only on the committed attributes (graph.py). Snapshots, compaction and quorum reads go by what is executed, and
a withheld instance is not. Votes and recovery go by the log, which has every decision at once.

**The delay ends** once those instances commit. ``missing`` and ``awaited`` report them, so they are recovered like any
dependency. As under the published order, a steady stream of conflicts can extend the second set forever.
"""

from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterable, Sequence

from consensus_bench.contract import Command
from consensus_bench.protocols.epaxos.attributes import Dependencies, InstanceId, including, union
from consensus_bench.protocols.epaxos.graph import DependencyGraph
from consensus_bench.protocols.epaxos.messages import Commit


class RowGraph(DependencyGraph):
    """Withholds decisions until the row prefixes that they reach are committed."""

    __slots__ = (
        "beyond_prefix", "blocked", "closed", "committed_ahead", "committed_upto", "held", "open_deps", "open_numbers",
        "searches",
    )  # fmt: skip

    def __init__(self, size: int, pairwise: bool = True) -> None:
        super().__init__(size, pairwise)
        self.committed_upto = [-1] * size
        """The end of each row's committed prefix. ``committed_ahead`` has the committed instances beyond it."""
        self.committed_ahead: list[set[int]] = [set() for _ in range(size)]

        self.held: dict[InstanceId, Commit] = {}
        """The withheld decisions. Each is listed in ``beyond_prefix`` or in ``blocked``."""
        self.beyond_prefix: list[list[int]] = [[] for _ in range(size)]
        """By row: the sorted numbers of those that wait for an earlier instance of the row (rule 1)."""
        self.blocked: list[list[tuple[int, InstanceId]]] = [[] for _ in range(size)]
        """By row: those that wait for ``closed`` to reach a number in that row (rule 2), sorted by that number."""

        self.closed: Dependencies = (-1,) * size
        """The longest committed prefixes that contain all their own dependencies."""
        self.open_numbers: list[list[int]] = [[] for _ in range(size)]
        """By row: the sorted numbers of the commands between ``closed`` and the end of the committed prefix."""
        self.open_deps: list[list[Dependencies]] = [[] for _ in range(size)]
        """For each of ``open_numbers``: the union of its dependencies and those of the earlier ones."""
        self.searches: list[Dependencies] = [self.closed] * size
        """By row: the prefixes that its first open command is known to reach. ``_close`` resumes from them."""

    def begin_at(self, upto: Dependencies, ahead: Iterable[InstanceId]) -> None:
        executed = list(ahead)
        self.committed_upto = list(upto)
        self.closed = upto
        for row, number in executed:
            self.committed_ahead[row].add(number)
        super().begin_at(upto, executed)

    def skip_gaps(self, row: int) -> Sequence[Command]:
        ready = list(super().skip_gaps(row))
        return ready + self._advance(row)

    def highest(self, row: int) -> int:
        highest = super().highest(row)
        for commit in self.held.values():
            highest = max(highest, commit.deps[row])
        return highest

    def awaited(self) -> Dependencies:
        awaited = super().awaited()
        for (row, number), commit in self.held.items():
            awaited = union(awaited, including(commit.deps, row, number - 1))
        return awaited

    def commit(self, commit: Commit) -> Sequence[Command]:
        if self.paused or self.executed(commit.instance):
            return ()
        row, number = commit.instance
        self.held[commit.instance] = commit
        self.requests.add((commit.command.client, commit.command.sequence))
        insort(self.beyond_prefix[row], number)
        return self._mark_committed(row, number)

    def commit_noop(self, instance_id: InstanceId, command: Command | None) -> Sequence[Command]:
        if self.paused or self.executed(instance_id):
            return ()
        ready = list(super().commit_noop(instance_id, command))
        return ready + self._mark_committed(instance_id[0], instance_id[1])

    def _mark_committed(self, row: int, number: int) -> list[Command]:
        if number > self.committed_upto[row]:  # otherwise it is in a skipped gap
            self.committed_ahead[row].add(number)
        return self._advance(row)

    def _advance(self, row: int) -> list[Command]:
        """Extend the row's committed prefix, release the decisions that no longer wait, and return what executes."""
        before = self.committed_upto[row]
        self.committed_upto[row] = self._extend(row, before, self.committed_ahead[row])
        if self.paused or self.committed_upto[row] == before:
            return []

        joined = self._join_prefix(row)
        for each in range(len(self.closed)):
            self._close(each)

        ready: list[Command] = []
        for instance_id in self._unblocked() + joined:
            ready += self._release_or_block(instance_id)
        return ready

    def _join_prefix(self, row: int) -> list[InstanceId]:
        """Open the withheld commands that the row's committed prefix has reached, and return their instances."""
        waiting = self.beyond_prefix[row]
        count = bisect_right(waiting, self.committed_upto[row])
        joined: list[InstanceId] = [(row, number) for number in waiting[:count]]
        del waiting[:count]

        unions = self.open_deps[row]
        for instance_id in joined:
            deps = self.held[instance_id].deps
            unions.append(union(unions[-1], deps) if unions else deps)
            self.open_numbers[row].append(instance_id[1])
        return joined

    def _close(self, row: int) -> None:
        """Extend ``closed`` along ``row``, as far as everything that its commands reach is committed."""
        numbers = self.open_numbers[row]
        while numbers and self._is_committed(self.searches[row]):
            reached = including(self.searches[row], row, numbers[0])
            self.searches[row] = self._with_dependencies(reached)
            if self.searches[row] == reached:
                self._mark_closed(reached)

        last = numbers[0] - 1 if numbers else self.committed_upto[row]  # no-ops and gaps reach nothing
        self.closed = including(self.closed, row, last)

    def _is_committed(self, prefixes: Dependencies) -> bool:
        return _first_beyond(prefixes, self.committed_upto) < 0

    def _with_dependencies(self, prefixes: Dependencies) -> Dependencies:
        """Add the dependencies of the open commands in ``prefixes``.

        ``open_deps`` is cumulative, so the entry of a row's last such command covers its earlier ones too.
        """
        reached = prefixes
        for row, last in enumerate(prefixes):
            open_count = bisect_right(self.open_numbers[row], last)
            if open_count:
                reached = union(reached, self.open_deps[row][open_count - 1])
        return reached

    def _mark_closed(self, prefixes: Dependencies) -> None:
        self.closed = union(self.closed, prefixes)
        for row, last in enumerate(prefixes):
            count = bisect_right(self.open_numbers[row], last)
            del self.open_numbers[row][:count]
            del self.open_deps[row][:count]

    def _unblocked(self) -> list[InstanceId]:
        """Remove and return the entries of ``blocked`` that ``closed`` has reached."""
        found: list[InstanceId] = []
        for row, waiting in enumerate(self.blocked):
            if waiting and waiting[0][0] <= self.closed[row]:
                count = bisect_left(waiting, (self.closed[row] + 1, (0, -1)))
                found += [instance_id for _, instance_id in waiting[:count]]
                del waiting[:count]
        return found

    def _release_or_block(self, instance_id: InstanceId) -> Sequence[Command]:
        commit = self.held[instance_id]
        row = _first_beyond(commit.deps, self.closed)
        if row >= 0:
            insort(self.blocked[row], (commit.deps[row], instance_id))
            return ()
        del self.held[instance_id]
        self.requests.discard((commit.command.client, commit.command.sequence))
        return DependencyGraph.commit(self, commit)


def _first_beyond(prefixes: Dependencies, limits: Sequence[int]) -> int:
    """Return the first row in which ``prefixes`` exceeds ``limits``, or -1 if there is none."""
    for row, last in enumerate(prefixes):
        if last > limits[row]:
            return row
    return -1
