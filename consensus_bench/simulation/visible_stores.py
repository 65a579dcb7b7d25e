"""The state machines as local reads see them.

The simulator applies an execution when its handler runs, but the execution becomes visible only once the CPU has
reached it and the replica's earlier writes are durable. A local read does not wait for that, so it must not see it.
"""

from collections.abc import Callable
from heapq import heappop, heappush
from itertools import count

from consensus_bench.contract import Command, Key, Snapshot, apply
from consensus_bench.simulation.events import Incarnation
from consensus_bench.verification.local_reads import LocalReads


class VisibleStores:
    """Applies each replica's executions at the time at which they become visible, unless it crashes first."""

    def __init__(self, replicas: int) -> None:
        self.checker = LocalReads(replicas)
        self._stores: list[dict[Key, int]] = [{} for _ in range(replicas)]
        self._pending: list[tuple[int, int, Incarnation, Command | Snapshot | None]] = []
        self._order = count()
        self._as_issued: Callable[[Command], Command] | None = None

    def sibling(self, as_issued: Callable[[Command], Command]) -> VisibleStores:
        """Return the stores of one group. Its reads are recorded here, in the numbering of ``as_issued``."""
        other = VisibleStores(len(self._stores))
        other.checker.served = self.checker.served
        other._as_issued = as_issued
        return other

    def change(self, process: Incarnation, change: Command | Snapshot | None, now_ns: int, visible_ns: int) -> None:
        """Schedule a write, the installation of a snapshot or, for None, the start of ``process``."""
        self._advance(now_ns)
        heappush(self._pending, (visible_ns, next(self._order), process, change))

    def read(self, replica: int, command: Command, now_ns: int, response_ns: int) -> int | None:
        """Return the visible value of the command's key, and record the read's staleness."""
        self._advance(now_ns)
        result = self._stores[replica].get(command.key)
        staleness = self.checker.read(replica, command, result, now_ns)
        issued = command if self._as_issued is None else self._as_issued(command)
        self.checker.served[issued.client, issued.sequence, response_ns] = staleness
        return result

    def _advance(self, now_ns: int) -> None:
        pending = self._pending
        while pending and pending[0][0] <= now_ns:
            at_ns, _, process, change = heappop(pending)
            me = process.me
            if at_ns > process.died_ns:
                continue
            if change is None:
                self._stores[me] = {}
                self.checker.restarted(me)
            elif isinstance(change, Snapshot):
                self._stores[me] = dict(change.items)
                self.checker.installed(me, change)
            else:
                apply(self._stores[me], change)
                self.checker.executed(me, change, at_ns)
