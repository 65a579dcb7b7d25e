"""The batched estimate for commands with several keys."""

import pytest
from model_system import ROUND, Model

from consensus_bench.experiments.throughput.findings import Findings
from consensus_bench.experiments.throughput.tasks import scorecard_searches
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import make_scenario


@pytest.mark.parametrize(("protocol", "workload", "is_searched"), [
    ("epaxos", {"keys": "zipf"}, True), ("raft", {"keys": "zipf"}, False), ("epaxos", {"keys": "uniform"}, False),
    ("epaxos", {"keys": "zipf", "keys_per_command": 1}, False),
])  # fmt: skip
def test_batches_of_transactions_are_not_extrapolated(protocol, workload, is_searched):
    settings = {"protocols": [protocol], "workload": {"keys_per_command": 2, "records": 10_000} | workload}
    searches = scorecard_searches(prepare(make_scenario(ROUND | settings)))
    [search] = [each for each in searches if each.variant == "batched"]
    found = Findings(search, Model())
    sustained = max(probe.offered_ops for probe in found.probes if not probe.saturated)
    assert any(probe.saturated for probe in found.probes) == is_searched
    assert (sustained > 0.8 * found.capacity.ops) == is_searched
