"""Decides which reruns a comparison's report can afford, from the work that the stored runs measured.

Work is counted in events: the messages, and the execution of each operation at each replica.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from consensus_bench.reruns.lineups import Lineup, shared_reruns
from consensus_bench.reruns.stored_run import StoredComparison
from consensus_bench.scenario.run_list import expected_operations

_USUAL_PROTOCOLS: Final = 3
_USUAL_REPLICAS: Final = 5
"""A larger cluster gets proportionally fewer events, because its scenes also show the state of more replicas."""


class Budget:
    """Allows ``events`` for up to three ``protocols`` together, and a third of them for each further one."""

    def __init__(self, stored: StoredComparison, protocols: Sequence[str], events: int) -> None:
        relative_size = max(1, len(stored.setup.sites) / _USUAL_REPLICAS)
        self.events_per_protocol = int(events / relative_size) // _USUAL_PROTOCOLS
        self._events = self.events_per_protocol * max(_USUAL_PROTOCOLS, len(protocols))
        self._events_per_s = {protocol: _events_per_s(stored, protocol) for protocol in protocols}

    def seconds(self, protocol: str) -> float:
        """Return the simulated time in which ``protocol`` uses up its share."""
        return self.events_per_protocol / self._events_per_s[protocol]

    def allows(self, lineups: Iterable[Lineup]) -> bool:
        """Whether the reruns for all of ``lineups`` are affordable."""
        events = 0.0
        for rerun in shared_reruns(lineups):
            seconds = max(each.until_ns for each in rerun) / 1e9
            events += seconds * self._events_per_s[rerun[0].operation.protocol]
        return events <= self._events


def _events_per_s(stored: StoredComparison, protocol: str) -> float:
    """If the protocol has completed nothing while it was measured, assume a message between each pair of replicas."""
    setup = stored.setup
    replicas = len(setup.sites)
    costs = stored.results.costs
    rows = costs[(costs["protocol"] == protocol) & (costs["commits"] > 0)] if len(costs) else costs
    if not len(rows):
        return expected_operations(setup, setup.workload, 1) * (replicas**2 + replicas)

    events = rows["commits"] * (rows["messages_per_commit"] + replicas)
    return float(events.mean()) / (setup.scenario.duration - setup.scenario.warmup)
