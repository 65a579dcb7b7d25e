"""A batched estimate does not depend on where its few batches fall in the measured interval."""

import pytest
from model_system import ROUND
from msgspec.structs import replace
from searching import searched

from consensus_bench.experiments.throughput.tasks import scorecard_searches
from consensus_bench.measure.execution import measure
from consensus_bench.measure.probes import Probe
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.scenario import make_scenario


def test_the_fit_halves_the_error_from_a_burst_at_the_edge_of_the_interval():
    """Every 200 ms, a write takes 1 ms of CPU. Six of them fall into the 1.02 s."""
    load = {"client_sites": ["A"], "workload": {"clients": 1}, "profile": {"base": "zero", "execute_us": 1000}}
    [run, *_] = plan(prepare(make_scenario(ROUND | load | {"options": {"*": {"batch_size": 9, "batch_ms": 179}}})))
    table = measure(replace(run, settings=replace(run.settings, warmup_s=0.0, duration_s=1.0))).operations
    start_s = table.answered_ns[2] / 1e9 - 0.01
    run = replace(run, settings=replace(run.settings, warmup_s=start_s, duration_s=start_s + 1.02))

    plain, fitted = (measure(replace(run, fits_usage=fits)).numbers.usage[0].cpu for fits in (False, True))
    assert plain == pytest.approx(6 / 1020, rel=0.01)
    assert abs(fitted - 1 / 200) < abs(plain - 1 / 200) / 2


@pytest.mark.slow
@pytest.mark.xslow
def test_the_default_estimate_of_batched_epaxos_is_that_of_a_long_run():
    searches = scorecard_searches(prepare(make_scenario({"protocols": ["epaxos"]})))
    found = searched(next(each for each in searches if each.variant == "batched"))

    run = found.finished[-1][0]
    settings = replace(run.settings, duration_s=run.settings.warmup_s + 12)
    long = Probe(1, measure(replace(run, settings=settings, fits_usage=False)).numbers)
    assert found.capacity.ops == pytest.approx(long.offered_ops / long.utilization, rel=0.04)
