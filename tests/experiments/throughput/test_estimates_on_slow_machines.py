"""Where the light probe is near saturation or cannot fill its batches, a batched estimate is searched for."""

import pytest
from searching import searched
from small import small

from consensus_bench.experiments.throughput.tasks import scorecard_searches
from consensus_bench.scenario.resolve import prepare


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize(
    ("protocol", "costs", "limit_ops"),
    [
        ("epaxos", {"execute_us": 1000}, 1000),
        ("raft", {"execute_us": 1000, "receive_us": 1500}, 400),
    ],
)
def test_a_batched_estimate_is_a_load_that_was_served(protocol, costs, limit_ops) -> None:
    """Every replica executes each write, and a leader also receives it."""
    setup = prepare(small(protocols=[protocol], load_rates="auto", profile=costs, workload={"conflict": 2.0}))
    [search] = (each for each in scorecard_searches(setup) if each.variant == "batched")
    found = searched(search)
    assert 0.75 * limit_ops < found.capacity.ops <= limit_ops
    assert found.capacity.ops == pytest.approx(max(probe.served_ops for probe in found.probes), rel=0.1)
