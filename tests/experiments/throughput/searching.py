"""Searches on machines so slow that they saturate after a few hundred operations."""

from typing import Any

from msgspec.structs import replace

from consensus_bench.experiments.throughput.findings import Findings
from consensus_bench.experiments.throughput.plan import Search
from consensus_bench.experiments.throughput.run import searches
from consensus_bench.measure.execution import measure
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.throughput import make_throughput

SLOW_CPU = {"base": "zero", "receive_us": 10_000}
"""A leader receives one message per replica and write, so two replicas sustain 50 writes/s."""
NEARBY = ["us-east-1", "us-east-2", "us-west-2"]


def planned(**settings: Any) -> Search:
    given = {"protocols": ["raft"], "sites": NEARBY, "leader": NEARBY[0], "profile": SLOW_CPU, "load_rates": []}
    return searches(prepare(make_throughput(given | settings)))[0]


def searched(search: Search, **changes: Any) -> Findings:
    return Findings(replace(search, **changes), measure)
