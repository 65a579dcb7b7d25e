"""Estimates the throughput of all variants of a protocol as one task, and checks those that a scorecard prints.

A scorecard prints the estimate with the scenario's options, which checks itself, and the highest one. If a check lowers
either, the other variants are in doubt, and are checked too.
"""

from collections.abc import Callable, Iterable

import msgspec

from consensus_bench.experiments.throughput.findings import Findings
from consensus_bench.experiments.throughput.plan import Search
from consensus_bench.lab.store import Store
from consensus_bench.measure.outcome import Outcome
from consensus_bench.measure.run import Run


class Variants(msgspec.Struct, frozen=True):
    """The searches of one protocol and seed."""

    searches: tuple[Search, ...]

    @property
    def weight(self) -> float:
        """The approximate number of simulated operations. A sweep reuses the estimates."""
        sweeps = [search for search in self.searches if search.loads and not search.before_sweep]
        return sum(search.weight for search in sweeps or self.searches)

    def findings(self, outcome_of: Callable[[Run], Outcome | None]) -> list[Findings]:
        """Execute the searches and their checks, calling ``outcome_of`` for each run."""
        found = {
            search.variant: Findings(search, outcome_of)
            for search in sorted(self.searches, key=lambda search: not search.as_configured)
        }
        variants = [found[search.variant] for search in self.searches]

        ranked = [each for each in variants if each.search.is_ranked]
        best = max(ranked or variants, key=lambda each: each.capacity.ops if each.capacity else 0.0)
        best.check_hot_key()
        if any(each.is_limited_by_key or each.capacity is None for each in variants):
            for each in variants:
                each.check_hot_key()

        for limit_ops in [each.livelock_ops for each in variants if each.livelock_ops is not None]:
            for each in variants:
                each.check_livelock(limit_ops)

        hidden = [(each.hidden_limit_ops, each.capacity) for each in variants if each.hidden_limit_ops]
        for limit_ops, capacity in hidden:
            for each in variants:
                if capacity:
                    each.share_link_limit(capacity)
                each.check_hidden_limit(limit_ops)

        for each in variants:
            each.check_lag()
        return variants


def by_protocol(searches: Iterable[Search]) -> list[Variants]:
    """Group the searches by protocol and seed."""
    groups: dict[tuple[str, int], list[Search]] = {}
    for search in searches:
        groups.setdefault((search.entry.label, search.seed), []).append(search)
    return [Variants(tuple(group)) for group in groups.values()]


def estimate(store: Store, variants: Variants) -> list[Findings]:
    """The work of a lab on ``variants``."""
    return variants.findings(store.outcome)
