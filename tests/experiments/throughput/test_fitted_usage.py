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


def test_the_fit_ignores_a_burst_at_the_edge_of_the_interval():
    """Every 200 ms, a write takes 1 ms of CPU. Six of them fall into the 1.02 s."""
    load = {"client_sites": ["A"], "workload": {"clients": 1}, "profile": {"base": "zero", "execute_us": 1000}}
    [run, *_] = plan(prepare(make_scenario(ROUND | load | {"options": {"*": {"batch_size": 9, "batch_ms": 179}}})))
    table = measure(replace(run, settings=replace(run.settings, warmup_s=0.0, duration_s=1.0))).operations
    start_s = table.answered_ns[2] / 1e9 - 0.01
    run = replace(run, settings=replace(run.settings, warmup_s=start_s, duration_s=start_s + 1.02))

    plain, fitted = (measure(replace(run, fits_usage=fits)).numbers.usage[0].cpu for fits in (False, True))
    assert plain == pytest.approx(6 / 1020, rel=0.01)
    assert fitted == pytest.approx(1 / 200, rel=0.01)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("protocol", "variant", "sites", "seed", "copies"),
    [
        ("raft", "forwarded", ["ap-northeast-1:3"], 1, 2),
        ("multi-paxos", "forwarded", ["Frankfurt", "Stockholm", "Milan"], 2, 2),
        ("epaxos", "batched", ["ap-northeast-1:3"], 3, 2 / 3),
    ],
)
def test_a_batched_estimate_fills_the_nic_with_the_copies_of_each_value(protocol, variant, sites, seed, copies):
    """A leader sends each value to two followers. Without one, a replica does so for a third of the values."""
    setup = prepare(make_scenario({"protocols": [protocol], "sites": sites, "size": 4096, "seed": seed}))
    found = searched(next(each for each in scorecard_searches(setup) if each.variant == variant))

    sent_bytes = 125_000 * setup.profile.bandwidth_mbps / found.capacity.ops
    assert 1.005 < sent_bytes / (copies * 4096) < 1.025  # with headers and responses


@pytest.mark.slow
@pytest.mark.xslow
def test_the_default_estimate_of_batched_epaxos_is_that_of_a_long_run():
    searches = scorecard_searches(prepare(make_scenario({"protocols": ["epaxos"]})))
    found = searched(next(each for each in searches if each.variant == "batched"))

    run = found.finished[-1][0]
    settings = replace(run.settings, duration_s=run.settings.warmup_s + 12)
    long = Probe(1, measure(replace(run, settings=settings, fits_usage=False)).numbers)
    assert found.capacity.ops == pytest.approx(long.offered_ops / long.utilization, rel=0.04)
