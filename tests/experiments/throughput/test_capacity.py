"""The capacity search, against model systems and closed forms."""

from typing import Any

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace
from operation_tables import from_columns
from small import HERE, SITES

from consensus_bench.experiments.comparison.scorecard import flip_factor
from consensus_bench.experiments.throughput import prober
from consensus_bench.experiments.throughput.findings import Findings
from consensus_bench.experiments.throughput.plan import Search
from consensus_bench.experiments.throughput.run import searches
from consensus_bench.experiments.throughput.search import ProbeAt, find_capacity, predicted, within_slo
from consensus_bench.experiments.throughput.tasks import COMPARE_LOADS, scorecard_searches
from consensus_bench.measure.execution import measure
from consensus_bench.measure.metrics.backlog import Backlog, backlog
from consensus_bench.measure.metrics.lag import Lag
from consensus_bench.measure.metrics.latency import Latencies
from consensus_bench.measure.operations import Window
from consensus_bench.measure.outcome import Numbers
from consensus_bench.measure.probes import Probe
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.scenario.throughput import make_throughput
from consensus_bench.simulation.fault_free_world import Usage


def model(capacity: float, kind: str = "linear") -> ProbeAt:
    """Return an analytical stand-in for the simulator, with a known ``capacity``.

    Latency is 100 ms / (1 - load), and messages take half of the CPU time.
    """

    def probe(rate: float) -> Probe:
        load = rate / capacity
        served = rate if load <= 1 else capacity / load if kind == "collapsing" else capacity
        cpu = {"window": min(load, 1) / 5, "batching": min(1, 8 * load)}.get(kind, min(load, 1))
        latency = Latencies(1, p99_ms=100 / max(1 - load, 1e-9))
        usage = [Usage(cpu, 0, 0, 1, 1, 1, 1, message_cpu=cpu / 2)]
        return Probe(1, Numbers(1, served, latency, latency, None, usage, {}, [], [], Backlog(rate, served, load > 1)))

    return probe


@given(st.floats(50, 1e5), st.floats(-3, 3), st.sampled_from(["linear", "window", "batching", "collapsing"]))
def test_the_search_converges_from_a_bad_guess(capacity: float, error: float, kind: str) -> None:
    found = find_capacity(model(capacity, kind), capacity * np.exp(error), 1e7)
    assert found.ops == pytest.approx(capacity, rel=0.01)
    assert found.resource == ("window" if kind == "window" else "CPU")


@pytest.mark.parametrize(("lags", "expected"), [(False, 1000 / 0.95), (True, 1000)])
def test_a_full_nic_is_not_extrapolated_while_replicas_catch_up(lags: bool, expected: float) -> None:
    usage = [Usage(0.1, 0.95, 0, 1, 1, 1, 1)]
    probe = Probe(1, replace(model(2000)(1000).numbers, usage=usage, lags=[Lag(100, lags)]))
    assert (predicted(probe), probe.competes_with_catch_up) == (pytest.approx(expected), lags)


def test_a_system_that_never_saturates_gets_a_lower_bound() -> None:
    found = find_capacity(model(1e9), 100, 5000)
    assert (found.ops, found.resource) == (5000, "not saturated")


@pytest.mark.parametrize(("target", "expected"), [(99, 0), (105, 476), (200, 5000), (1000, 9000), (1e6, 10_000)])
def test_a_latency_target_lowers_the_maximum(target: float, expected: float) -> None:
    system = model(10_000)
    assert 0.95 * expected <= within_slo(system, find_capacity(system, 10_000, 1e7), {"p99_ms": target}).ops <= expected


def test_only_messages_count_for_the_flip_factor() -> None:
    winner = find_capacity(model(3000), 3000, 1e7)
    assert (flip_factor(winner, 2000), flip_factor(winner, 2950)) == (2.0, None)


@pytest.mark.parametrize(("load", "grows"), [(0.3, False), (0.93, False), (1.07, True), (3, True)])
@pytest.mark.parametrize("seed", range(3))
def test_the_backlog_of_a_queue_grows_above_its_service_rate(load: float, grows: bool, seed: int) -> None:
    due = np.random.default_rng(seed).exponential(5e5 / load, round(5000 * load)).cumsum()
    work = 5e5 * np.arange(len(due))
    table = from_columns(
        len(due), due_ns=due, answered_ns=np.maximum.accumulate(due - work) + work + 2e8, given_up_ns=0
    )
    assert backlog(table, Window(500_000_000, 2_000_000_000)).grows is grows


def estimate_of(**data: Any) -> Search:
    [search] = searches(prepare(make_throughput({"sites": SITES, "protocols": ["raft"], "load_rates": [], **data})))
    return replace(search, variant="unbatched")


@pytest.mark.parametrize(
    ("costs", "options", "resource", "expected"),
    [
        ({"receive_us": 20}, {}, "CPU", 1e6 / 60),
        ({"bandwidth_mbps": 80}, {}, "network", 1e7 / 50_000 / 2),
        ({"disk_mbps": 40}, {}, "disk", 5e6 / 50_000),
        ({"receive_us": 200}, {"window": 8}, "window", 8 / 0.0609),  # the RTT between Virginia and Oregon
        ({"receive_us": 1, "execute_us": 20}, {"batch_size": 50}, "CPU", 1e6 / 20.5),
    ],
)
@pytest.mark.slow
def test_estimates_match_closed_forms(costs: Any, options: Any, resource: str, expected: float) -> None:
    workload = {"size": 16 if "receive_us" in costs else 50_000}
    search = estimate_of(profile={"base": "zero", "backlog_ms": 20, **costs}, options={"*": options}, workload=workload)
    found = Findings(search, measure).capacity
    assert found is not None
    assert (found.resource, found.ops) == (resource, pytest.approx(expected, rel=0.05))


@pytest.mark.slow
@pytest.mark.xslow
def test_a_limit_that_slowing_hides_is_found_at_full_scale(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(prober, "SLOWED_RATE", 300)
    search = estimate_of(protocols=[f"{HERE}/limited_protocols.py:Throttled"], profile={"receive_us": 300})
    findings = Findings(replace(search, loads=COMPARE_LOADS), measure)
    assert max(probe.served_ops for probe in findings.probes) > 900
    assert findings.capacity is not None
    assert (findings.capacity.resource, findings.capacity.ops) == ("unexplained", pytest.approx(500, rel=0.05))
    assert {run.settings.profile for run, _ in findings.finished if run.purpose == "load"} == {search.setup.profile}


@pytest.mark.slow
@pytest.mark.xslow
def test_batching_does_not_lower_the_maximum_of_the_fastest_quorum() -> None:
    """With large values, the far followers lag, so the leader's NIC does not carry a copy for each."""
    setup = prepare(Scenario.of({"protocols": ["raft"], "workload": {"size": 16_384}}, ""))
    by_variant = {each.variant: replace(each, before_sweep=True) for each in scorecard_searches(setup)}
    plain, batched = (Findings(by_variant[name], measure) for name in ("unbatched", "batched"))
    assert batched.capacity.ops == pytest.approx(plain.capacity.ops, rel=0.15)
