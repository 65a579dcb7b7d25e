"""Declares the columns of a study's ``results/``: those of its command's tables, and the ones that it adds."""

from collections.abc import Collection
from typing import Final, NamedTuple

from consensus_bench.folder.elections import TIMES
from consensus_bench.folder.failover import TRIAL_COLUMNS
from consensus_bench.folder.latency_tables import SUMMARY_COLUMNS
from consensus_bench.folder.throughput import CAPACITY_COLUMNS
from consensus_bench.measure.metrics.definition import COST, MERIT, TIME, Column, columns_of
from consensus_bench.measure.metrics.populations import POPULATION_COLUMNS


class OnLinks(NamedTuple):
    """A site's cells in a failover study, if the fault impairs the links of one replica."""

    nearest_replica: str | None = None
    on_faulty_links: int | None = None


_TEXT: Final = Column(cell=str)
_COUNT: Final = Column(cell=int)
_RESOURCES: Final = "Resource use"

LATENCY_COLUMNS: Final = {
    **SUMMARY_COLUMNS,
    "messages_per_commit": Column(COST, "Messages per operation, sent by all replicas", section=_RESOURCES),
    "leader_messages_per_commit": Column(COST, "Messages per operation, at the busiest replica", section=_RESOURCES),
    "bytes_per_commit": Column(COST, "Bytes per operation, sent by all replicas", section=_RESOURCES, digits=0),
    "fsyncs_per_commit": Column(COST, "Fsyncs per operation, at all replicas", section=_RESOURCES, digits=2),
    "cpu": Column(COST, "CPU utilization of the busiest replica", section=_RESOURCES, digits=2),
    "contended_p50_ms": Column(TIME, "Response time on the hot key, p50", section="Latency"),
    "private_p50_ms": Column(TIME, "Response time on other keys, p50", section="Latency"),
    "fast_share": Column(MERIT, "Share of commits on the fast path", section="Latency", digits=3),
    "leader_changes": Column(),  # stored as a float
    "below_lower_bound": _COUNT,
    "busiest_site": _TEXT,
    "busiest_resource": _TEXT,
}
"""Those with a label are the further ``scores`` of a latency study."""
COLUMNS: Final = {
    **{name: Column(TIME) for name in (*POPULATION_COLUMNS, *TIMES) if name.endswith("_ms")},
    **dict.fromkeys(("tolerated_failures", "elections", "without_leader"), _COUNT),
    **CAPACITY_COLUMNS,
    **TRIAL_COLUMNS,
    **columns_of(OnLinks),
    **LATENCY_COLUMNS,
}
"""Those of all kinds. Any other is a number."""
_OF_OUR_KINDS: Final = frozenset({"stuck_share", "unavailable_ms", "bottleneck", "without_leader"})
"""Each of our kinds has one of these columns."""


def cell_types(names: Collection[str]) -> dict[str, type]:
    """Return the type of each column of a table. In a user's kind, one with the name of our counts may hold means."""
    types = {name: COLUMNS.get(name, Column()).cell for name in names}
    if _OF_OUR_KINDS.isdisjoint(names):
        return {name: float if cell is int and name != "seed" else cell for name, cell in types.items()}
    return types
