"""Check the scorecard's throughput estimates on slow machines: python -m tools.estimates.

Each estimate that a scorecard prints is compared with ``throughput`` under the same options, and with the rate at which
one CPU can execute the writes and receive their bytes. It takes a few minutes with the compiled engine.
"""

import sys
from collections.abc import Iterator
from typing import Any, Final

from msgspec.structs import replace

from consensus_bench.experiments.throughput.findings import Findings
from consensus_bench.experiments.throughput.run import searches
from consensus_bench.experiments.throughput.tasks import scorecard_searches
from consensus_bench.experiments.throughput.variants import by_protocol
from consensus_bench.measure.execution import measure
from consensus_bench.measure.outcome import Outcome
from consensus_bench.measure.run import Run
from consensus_bench.report.topics.throughput import ESTIMATED
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import two_digits
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.scenario.throughput import make_throughput

_ZONES: Final = ["us-east-1:3"]
_EUROPE: Final = ["Dublin", "London", "Milan"]
_THREE: Final = ["Virginia", "Oregon", "Dublin"]
_FIVE: Final = [*_THREE, "Tokyo", "Singapore"]
_PROFILES: Final[tuple[tuple[list[str], int, dict[str, float]], ...]] = (
    (_THREE, 16, {"execute_us": 1000}),
    (_EUROPE, 16, {"execute_us": 400}),
    (_ZONES, 16, {"execute_us": 250}),
    (_THREE, 16, {"execute_us": 120}),
    (_EUROPE, 16, {"receive_us": 400, "execute_us": 600}),
    (_THREE, 16, {"receive_us": 1000, "execute_us": 100}),
    (_FIVE, 16, {"receive_us": 500, "send_us": 500, "execute_us": 200}),
    (_ZONES, 16, {"send_us": 1500, "execute_us": 150}),
    (_THREE, 1000, {"byte_ns": 200}),
    (_EUROPE, 4096, {"byte_ns": 20, "receive_us": 200}),
    (_THREE, 1000, {"bandwidth_mbps": 30, "receive_us": 100}),
    (_EUROPE, 4096, {"disk_mbps": 60, "receive_us": 100}),
)
"""The sites, the size of a value, and the costs that differ from the default profile."""


def _result(run: Run) -> Outcome:
    return measure(run)


def _ops(found: Findings) -> float:
    return found.capacity.ops if found.capacity else 0.0


def _printed(given: dict[str, Any]) -> Iterator[Findings]:
    """Yield each protocol's estimate with the given options, and its highest."""
    planned = scorecard_searches(prepare(make_scenario(given)))
    for task in by_protocol(replace(search, before_sweep=bool(search.loads)) for search in planned):
        variants = task.findings(_result)
        yield from dict.fromkeys([variants[0], max(variants, key=_ops)])


def _measured_ops(given: dict[str, Any], estimate: Findings) -> float:
    entry = estimate.search.entry
    options = entry.options | ({"batch_ms": estimate.batch_ms} if estimate.batch_ms else {})
    same = {
        "protocols": [entry.label],
        "options": {entry.label: options},
        "route": estimate.search.setup.scenario.route,
    }
    [search] = searches(prepare(make_throughput(given | same | {"load_rates": []})))
    return _ops(Findings(search, _result))


def main() -> int:
    """Print a line per estimate, and return the number of misses."""
    misses = 0
    for sites, size, costs in _PROFILES:
        print(f"{', '.join(sites)}; {size} bytes; {costs}")
        given = {"protocols": ["raft", "epaxos"], "seeds": 1, "sites": sites, "workload": {"size": size}}
        given["profile"] = {"base": "m5-large", **costs}
        for estimate in _printed(given):
            search = estimate.search
            profile = search.setup.profile
            limit_ops = 1e6 / (profile.execute_us + size * profile.byte_ns / 1000)
            ops = two_digits(_ops(estimate))
            error = ops / _measured_ops(given, estimate) - 1
            is_miss = abs(error) > ESTIMATED.error or ops > two_digits(limit_ops)
            misses += is_miss
            cells = f"{search.entry.label:7} {search.variant:10} {ops:6,.0f}/s {error:+5.0%}, limit {limit_ops:,.0f}/s"
            print(f"  {cells}{'  MISS' if is_miss else ''}", flush=True)
    return misses


if __name__ == "__main__":
    sys.exit(main())
