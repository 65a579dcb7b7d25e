"""A stall that ends gives finite latencies, wherever it falls. Saturation and starvation remain unbounded."""

import math

import numpy as np
import pytest
from checking_helpers import slow_if
from operation_tables import from_columns

from consensus_bench.folder.latency_tables import SUMMARY, rows_of_run
from consensus_bench.measure.execution import measure
from consensus_bench.measure.metrics.backlog import backlog
from consensus_bench.measure.metrics.latency import latency_samples, summarise, with_stalls
from consensus_bench.measure.operations import Window
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.simulation.operations import KIND_CODES, NEVER

MS = 1_000_000
WINDOW = Window(0, 10_000 * MS)
DUE = np.arange(0, 10_000, 5) * MS


def writes(committed, answered=None):
    answered = committed if answered is None else answered
    values = {"due_ns": DUE, "committed_ns": committed, "executed_ns": answered, "answered_ns": answered}
    return from_columns(len(DUE), kind=KIND_CODES["put"], **values)


def stalled(committed, begin_ms, end_ms):
    return np.where((committed > begin_ms * MS) & (committed < end_ms * MS), end_ms * MS, committed)


def summary(table):
    return summarise(latency_samples(table, WINDOW, "execute"))


@pytest.mark.parametrize("stalls", [[(8000, 10_500)], [(7000, 9500)], [(1000, 12_000)], [(7000, 9000), (8999, 10_100)]])
def test_a_stall_gives_the_observed_latencies(stalls):
    committed = DUE + 2 * MS
    for stall in stalls:
        committed = stalled(committed, *stall)
    found = summary(writes(committed))
    assert found.mean_ms == pytest.approx((committed - DUE).mean() / MS)
    assert (found.max_ms, found.stuck_share) == ((committed - DUE).max() / MS, 0)
    assert not backlog(writes(committed), WINDOW).grows


@pytest.mark.parametrize("stall", [(0, 0), (3000, 6000), (9000, 10_200)])
def test_saturation_is_recognized_with_or_without_a_stall(stall):
    table = writes(stalled(2 * MS + DUE * 5 // 4, *stall))
    assert backlog(table, WINDOW).grows and not with_stalls(WINDOW, table).stalled


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["crash:Tokyo@0", "pause:Oregon@1"])
def test_a_fault_in_the_warm_up_costs_one_client_timeout(fault):
    settings = {"protocols": ["raft"], "faults": [fault], "workload": {"rate": 100}, "load_rates": []}
    setup = prepare(make_scenario(settings))
    run = next(each for each in plan(setup) if each.purpose == "main")
    result = measure(run)
    assert 0 < result.numbers.execute.p99_ms - setup.scenario.client_timeout_ms < 1000


@pytest.mark.parametrize("stall", [(0, 0), (0, 3000), (1000, 3000), (1000, 5000)])
def test_a_stall_in_the_warm_up_hides_no_overload_from_a_search(stall):
    begin_ms, end_ms = stall
    committed = 2 * MS + DUE * 5 // 4
    committed[committed > begin_ms * MS] += (end_ms - begin_ms) * MS
    assert backlog(writes(committed), Window(4000 * MS, 10_000 * MS)).grows


@pytest.mark.slow
def test_quick_lease_reads_in_the_warm_up_hide_no_overload_from_a_search():
    """The leader's CPU serves about 1,400 ops/s. Its own reads take 1 ms until the queue builds."""
    settings = {
        "protocols": ["raft"],
        "topology": "gcp-2019",
        "sites": ["us-east1", "europe-west1", "asia-east1"],
        "options": {"raft": {"thrifty": True, "reads": "lease"}},
        "profile": {"receive_us": 300, "execute_us": 500},
        "workload": {"rate": 1600, "reads": 0.5},
    }
    setup = prepare(make_scenario(settings | {"warmup": 1.3, "duration": 2.8, "load_rates": []}))
    table = measure(next(each for each in plan(setup) if each.purpose == "main")).operations
    assert backlog(table, Window(1300 * MS, 2800 * MS)).grows


def test_an_earlier_outage_of_some_clients_is_no_saturation():
    committed = DUE + 2 * MS
    committed[::3] = stalled(committed[::3], 0, 4100)
    committed[DUE > 4000 * MS] = 10_500 * MS
    assert summary(writes(committed)).mean_ms == pytest.approx((committed - DUE).mean() / MS)


def test_a_long_stall_does_not_hide_the_saturation_before_it():
    table = writes(stalled(2 * MS + DUE * 11 // 10, 8000, 13_000))
    assert backlog(table, WINDOW).grows
    assert summary(table).mean_ms == math.inf


@pytest.mark.parametrize(("from_ms", "mean_ms"), [(4000, 6002), (500, 9502)])
@pytest.mark.parametrize("slowest", [800, 1400, 1999])
def test_waiting_for_the_client_timeout_is_bounded_whichever_retry_is_slowest(slowest, from_ms, mean_ms):
    is_retried = from_ms * MS <= DUE
    committed = DUE + 2 * MS + is_retried * 10_000 * MS
    committed[slowest] += MS
    table = writes(committed)
    table.attempts[:] = 1 + is_retried
    assert summary(table).mean_ms == pytest.approx(mean_ms)


def test_saturation_is_recognized_although_clients_retry():
    table = writes(stalled(2 * MS + DUE * 5 // 4, 9000, 10_200))
    table.attempts[:] = 2
    assert backlog(table, WINDOW).grows


def test_committed_operations_that_starve_are_unbounded():
    committed = DUE + 2 * MS
    assert summary(writes(committed, stalled(committed, 6000, 10_005))).mean_ms == math.inf


@pytest.mark.parametrize(("lost_ms", "is_only_a_stall"), [(500, True), (9000, False)])
def test_a_lost_request_counts_only_after_the_warm_up(lost_ms, is_only_a_stall):
    committed = stalled(DUE + 2 * MS, 3000, 6000)
    committed[DUE.searchsorted(lost_ms * MS)] = NEVER
    assert with_stalls(Window(1000 * MS, 10_000 * MS), writes(committed)).stalled is is_only_a_stall


def test_an_outage_that_never_ends_is_unbounded():
    assert summary(writes(np.where(DUE < 8000 * MS, DUE + 2 * MS, NEVER))).mean_ms == math.inf


@pytest.mark.parametrize(
    ("protocol", "seed"),
    [("raft", 3), slow_if(True, "raft", 7), slow_if(True, "multi-paxos", 4), slow_if(True, "epaxos", 1)],
)
def test_a_disk_with_rare_stalls_has_finite_latencies(protocol, seed):
    disk = {"min": 0.5, "p80": 1, "p95": 16, "p99": 600, "p99.9": 3500, "max": 9000}
    given = {"sites": "Virginia:3", "protocols": protocol, "seed": seed, "rate": 20, "no_sweeps": True}
    [run] = plan(prepare(make_scenario({**given, "profile": {"fsync_percentiles_ms": disk}})))
    result = measure(run)
    table = result.operations
    slowest_ms = [row[SUMMARY.index("max_ms")] for row in rows_of_run(run, table)]
    assert 500 < max(slowest_ms) < 4 * disk["max"] and not result.numbers.backlog.grows
