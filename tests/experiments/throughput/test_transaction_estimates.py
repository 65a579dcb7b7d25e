"""The batched estimate for commands with several keys."""

import pytest
from model_system import ROUND, Model

from consensus_bench.experiments.throughput.findings import Findings
from consensus_bench.experiments.throughput.tasks import scorecard_searches
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import make_scenario

FULL_BATCHES = 1e6 / (10 + 150 / 100)


@pytest.mark.parametrize(("protocol", "workload", "factor"), [
    ("epaxos", {"keys": "zipf"}, 1.25), ("raft", {"keys": "zipf"}, 1), ("epaxos", {"keys": "uniform"}, 1),
    ("epaxos", {"keys": "zipf", "keys_per_command": 1}, 1),
])  # fmt: skip
def test_batches_of_transactions_count_their_bursts(protocol, workload, factor):
    settings = {"protocols": [protocol], "workload": {"keys_per_command": 2, "records": 10_000} | workload}
    searches = scorecard_searches(prepare(make_scenario(ROUND | settings)))
    [search] = [each for each in searches if each.variant == "batched"]
    found = Findings(search, Model()).capacity
    assert found.ops == pytest.approx(FULL_BATCHES / factor)
    assert found.ops * found.probe.cpu_us_per_op[found.replica] == pytest.approx(1e6), "the cost must fill the CPU"
