"""The search for the load that meets a latency target, against systems whose short runs mislead."""

import pytest
from model_system import ROUND, Model
from msgspec.structs import replace

from consensus_bench.experiments.throughput.findings import Findings
from consensus_bench.experiments.throughput.prober import Prober
from consensus_bench.experiments.throughput.run import searches
from consensus_bench.experiments.throughput.search import meets
from consensus_bench.experiments.throughput.tables import capacity_range
from consensus_bench.measure.execution import measure
from consensus_bench.measure.metrics.latency import Latencies
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.throughput import make_throughput


def seconds_of(run):
    return run.settings.duration_s - run.settings.warmup_s


def search(p99_ms, mean_ms=lambda _rate: 100, spread_ms=10, above_ms=None, **changes):
    """Search for a p99 of 300 ms. ``p99_ms`` is a function of a probe's rate and length."""

    def system(run):
        rate = run.settings.workload.rate
        ms = p99_ms(rate, seconds_of(run))
        latencies = Latencies(round(rate * seconds_of(run)), mean_ms(rate), ms / 2, p95_ms=ms - spread_ms, p99_ms=ms)
        latencies = replace(latencies, p999_ms=None if above_ms is None else ms + above_ms)
        result = Model()(run)
        return replace(result, numbers=replace(result.numbers, execute=latencies))

    [planned] = searches(prepare(make_throughput(ROUND | {"slo": {"p99_ms": 300}, "load_rates": []} | changes)))
    return Findings(planned, system)


@pytest.mark.parametrize("error_ms", [-60, 60])
def test_a_few_slow_operations_do_not_decide(error_ms):
    found = search(lambda rate, seconds: 240 + rate / 10 + (error_ms if rate * seconds < 10_000 else 0))
    low, high = capacity_range(found)
    assert 600 / 1.04 <= found.capacity.ops <= 600
    assert 500 < low < 600 < high < 700


def test_a_target_that_idle_machines_miss_is_not_met():
    assert search(lambda _rate, seconds: 305 if seconds > 30 else 295).capacity.ops == 0


@pytest.mark.parametrize(
    "reason",
    [{"mean_ms": lambda rate: 120 if rate < 1000 else 100}, {"options": {"*": {"batch_size": 2, "batch_ms": 5}}}],
)
def test_a_system_that_is_slower_when_idle_can_meet_the_target(reason):
    assert search(lambda rate, _seconds: 305 if rate < 1000 else 295, **reason).capacity.ops > 6000


def test_a_flat_curve_with_a_long_tail_gives_a_wide_range():
    """At 1,000 ops/s, a probe of 20 s has an error of 1.4 × 50 ms / ln 5 / √20 = 10 ms."""
    low, high = capacity_range(search(lambda rate, _seconds: 280 + rate / 50, spread_ms=50))
    assert 450 < low < 620 and 1600 < high < 3100


@pytest.mark.parametrize("ms", [150, 1000])
def test_probes_stay_short_far_from_the_target(ms):
    assert max(seconds_of(run) for run, _ in search(lambda *_: ms).finished) <= 8


def test_a_passing_fault_changes_no_probe():
    assert search(lambda *_: 295, faults=["crash:C@1+0.2"]).finished == search(lambda *_: 295).finished


@pytest.mark.parametrize(("below_ms", "above_ms"), [(120, 25), (15, 500)])
def test_a_step_beside_the_percentile_does_not_widen_the_range(below_ms, above_ms):
    """The p99 is 50 ms below the target. The p95 lies below it, and the p99.9 above."""
    low, high = capacity_range(search(lambda *_: 250, spread_ms=below_ms, above_ms=above_ms))
    assert 0.95 * 6250 < low <= high == pytest.approx(6250)


def test_a_long_tail_on_both_sides_widens_the_range():
    low, _ = capacity_range(search(lambda *_: 250, spread_ms=120, above_ms=170))
    assert low <= 0.8 * 6250


def test_a_burst_that_saturates_a_short_probe_does_not_miss_a_loose_target():
    def bursty(run):
        result = Model()(run)
        grows = result.numbers.backlog.grows or (not run.settings.is_paced and seconds_of(run) < 2)
        numbers = replace(result.numbers, backlog=replace(result.numbers.backlog, grows=grows))
        return replace(result, numbers=numbers)

    [planned] = searches(prepare(make_throughput(ROUND | {"slo": {"p99_ms": 1e6}, "load_rates": []})))
    assert Findings(planned, bursty).capacity.ops == pytest.approx(6250, rel=0.04)


@pytest.mark.parametrize(("share", "is_met"), [(1, True), (20, False)])
def test_a_far_site_decides_the_p99_only_if_it_has_over_one_percent_of_the_users(share, is_met):
    """Only the writes from C take over 60 ms."""
    users = {"client_sites": [f"A={1000 - share}", f"C={share}"], "profile": {"base": "zero", "receive_us": 500}}
    [planned] = searches(prepare(make_throughput(ROUND | users | {"slo": {"p99_ms": 60}, "load_rates": []})))
    found = Prober(planned, measure).probe_with(planned.settings(200, operations=400))
    assert meets(found, planned.slo) is is_met
