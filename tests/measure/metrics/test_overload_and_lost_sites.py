"""A load that is not carried has no latency in any table. A mean leaves out the users that a fault took down."""

from math import inf

import numpy as np
import pytest
from four_sites import setup_with
from operation_tables import every, joined, operations, window

from consensus_bench.experiments.variants import Variant, plan_variants
from consensus_bench.folder.latency_tables import SUMMARY, summary_rows
from consensus_bench.lab.lab import Lab
from consensus_bench.measure.metrics.histograms import LatencyHistograms
from consensus_bench.measure.metrics.latency import latency_samples, summarise
from consensus_bench.measure.metrics.weighted import weighted_in_run, weighted_over_runs
from consensus_bench.scenario.run_list import plan

RUN = window(1000, 11_000, is_open_loop=True)
SITES = ["A", "B", "C"]


def queue(extra_ms, site=0):
    """1,000 ops/s that take 200 ms, and ``extra_ms`` of the time of their arrival in seconds."""
    due = np.arange(0, 11_000)
    return operations(due, due + 200 + extra_ms(due / 1000), site=site, key=due)


def means(table, run=RUN, open_loop=True):
    rows = summary_rows("raft", [(1, run, table)], SITES, open_loop=open_loop, shares=[1, 1, 1])
    cells = [dict(zip(SUMMARY, row, strict=True)) for row in rows]
    return {row["site"]: row["mean_ms"] for row in cells if row["seed"] == "ALL" and row["metric"] == "execute"}


def test_a_slight_overload_is_unbounded_in_a_summary_a_sweep_a_workload_and_a_study():
    table = queue(lambda s: 12 * s)
    samples = latency_samples(table, RUN, "execute")
    assert not samples.rising, "beside 250 operations in flight, 30 more in each quarter could be chance"
    assert summarise(samples).p50_ms == inf
    assert weighted_in_run(table, RUN, "execute", [1])["sites_mean_ms"] == inf
    assert weighted_over_runs([(table, RUN)], [1])["sites_p99_ms"] == inf
    assert summarise(LatencyHistograms.of(samples).samples()).mean_ms == inf


def test_an_overload_of_one_site_leaves_the_others_and_the_median_bounded():
    table = joined(queue(lambda s: 40 * s), queue(lambda s: 0 * s, 1), queue(lambda s: 0 * s, 2))
    assert means(table) == pytest.approx({"A": inf, "B": 200, "C": 200, "ALL": inf})
    assert summarise(latency_samples(table, RUN, "execute")).p50_ms == 200


@pytest.mark.parametrize(
    ("extra_ms", "run"),
    [
        (lambda s: 150 * (s > 8), RUN),
        (lambda s: 30 * np.minimum(s, 5), RUN),
        (lambda s: 30 * np.minimum(s, 5), window(1000, 3000, is_open_loop=True)),
    ],
    ids=["a slower quorum", "a ramp-up", "too short to tell"],
)
def test_a_latency_that_settles_is_no_overload(extra_ms, run):
    assert 200 < summarise(latency_samples(queue(extra_ms), run, "execute")).mean_ms < 350


@pytest.mark.slow
@pytest.mark.parametrize(("commands", "mean_ms", "is_repeated"), [(18, inf, True), (100, 40, False)])
def test_a_short_row_whose_backlog_grows_is_measured_for_longer(commands, mean_ms, is_repeated):
    """A window of 18 commands per round trip of 40 ms carries 450 of the 600 ops/s."""
    load = {"workload": {"rate": 600}, "seeds": 3, "duration": 0.6, "client_sites": ["C"]}
    setup = setup_with(protocols=["multi-paxos"], set=[f"multi-paxos.window={commands}"], **load)
    [row] = plan_variants(Lab(), [Variant.of("heavy_load", "multi-paxos", setup, plan(setup))])()
    assert [outcome.numbers.execute.mean_ms for _, outcome in row.finished] == pytest.approx([70 + mean_ms] * 3)
    assert [run.settings.duration_s > 0.6 for run, _ in row.finished] == [is_repeated] * 3


SURVIVORS = (every(100, 0, 11_000, 48, site=1, client=1), every(100, 0, 11_000, 96, site=2, client=2))


@pytest.mark.parametrize(
    ("first_site", "mean_ms"),
    [
        (operations([], []), 72),
        (operations([500], [None], given_up=[600]), 72),
        (operations([500], [None]), None),
        (operations([500], [12_000]), None),
    ],
    ids=["down from the start", "down in the warm-up", "waits for good", "waits throughout"],
)
def test_the_mean_is_that_of_the_remaining_users(first_site, mean_ms):
    assert means(joined(first_site, *SURVIVORS), window(1000, 11_000), open_loop=False)["ALL"] == pytest.approx(mean_ms)


def test_a_site_that_may_be_silent_by_chance_leaves_no_mean():
    few = (every(1000, 0, 11_000, 48, site=site) for site in (1, 2))
    assert means(joined(*few))["ALL"] is None
