"""A comparison's crash trials have a light load, and grow in number only while an outcome is open."""

from collections import Counter

import pytest
from msgspec.structs import replace

from consensus_bench.experiments.comparison.crash_trials import plan_crashes
from consensus_bench.experiments.comparison.leader_crash import crash_runs
from consensus_bench.folder.comparison import RECOVERIES, SURVIVING_SITES
from consensus_bench.lab.lab import Lab
from consensus_bench.lab.store import Store
from consensus_bench.measure.lateness import Lateness
from consensus_bench.measure.metrics.outage import Outage
from consensus_bench.measure.outcome import FaultImpact, Outcome
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import make_scenario

PRIVATE_KEYS, CRASHED_SITE, _ = RECOVERIES
UNHARMED = Outage(0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0)


def counts(row, downtime_ms, stalls=lambda _run: True, **settings):
    """Count each protocol's trials of ``row``, if they have these downtimes. All other outages last for 3 s."""

    def modelled(run, _stop):
        ms = downtime_ms(run) if run.row == row else 3000
        key_waits_ms = dict.fromkeys(run.sites, 1500 if stalls(run) else 0)
        outages = dict.fromkeys(run.sites, replace(UNHARMED, downtime_ms=ms))
        elect_ms = None if run.protocol == "epaxos" else ms
        impact = FaultImpact(
            0, 1000, elect_ms, outages, {}, 1, 0, 0, fault_sites=run.sites[:1], key_waits_ms=key_waits_ms
        )
        return Outcome([], None, impact=replace(impact, lateness=dict.fromkeys(run.sites, Lateness(ms, 0, None, 0))))

    finished = plan_crashes(prepare(make_scenario(settings)), Lab(Store(simulator=modelled)))()
    assert len({run.key for run, _ in finished}) == len(finished)
    return Counter(run.protocol for run, _ in finished if run.row == row)


@pytest.mark.slow
@pytest.mark.parametrize(("long_outages", "trials"), [(1, 75), (4, 200), (8, 75)])
def test_only_an_undecided_tail_gets_more_probes(long_outages, trials) -> None:
    def downtime_ms(run):
        return 3400 if run.protocol == "raft" and run.seed <= long_outages else 1800

    assert counts(PRIVATE_KEYS, downtime_ms) == {"raft": trials, "multi-paxos": trials, "epaxos": 9}


@pytest.mark.parametrize(("outages", "trials"), [(0, 9), (1, 9), (2, 19), (7, 19), (8, 9), (9, 9)])
def test_more_trials_decide_whether_most_crashes_cause_downtime(outages, trials) -> None:
    """Of nine trials, the second and the eighth bound the median. Later ones side with the majority."""

    def downtime_ms(run):
        return 1500 * (run.seed <= outages if run.seed <= 9 else outages > 4)

    assert counts(SURVIVING_SITES, downtime_ms, protocols=["epaxos"]) == {"epaxos": trials}


@pytest.mark.parametrize(("conflict", "stalls", "trials"), [(2, 0, 27), (2, 1, 9), (0, 0, 9)])
def test_no_downtime_needs_a_crash_that_stops_a_shared_key(conflict, stalls, trials) -> None:
    settings = {"protocols": ["epaxos"], "workload": {"conflict": conflict, "clients": 10}}
    assert counts(SURVIVING_SITES, lambda _: 0, lambda run: run.seed <= stalls, **settings) == {"epaxos": trials}


def test_three_trials_without_an_outage_decide_nothing() -> None:
    assert counts(SURVIVING_SITES, lambda _: 0, protocols=["epaxos"], seeds=1) == {"epaxos": 9}


def test_an_imprecise_median_at_the_crashed_site_gets_more_trials() -> None:
    assert counts(CRASHED_SITE, lambda run: 3000 * (1 + run.seed % 2), protocols=["epaxos"]) == {"epaxos": 27}


def test_large_values_and_slow_machines_do_not_overload_the_trials() -> None:
    given = {"protocols": ["raft"], "seeds": 1, "workload": {"size": 1_000_000}, "profile": {"receive_us": 5000}}
    runs = crash_runs(prepare(make_scenario(given)))
    workloads = [run.settings.workload for run in runs if run.row != SURVIVING_SITES]
    rates = {each.size: each.rate for each in workloads}
    assert rates == {1024: pytest.approx(10, rel=0.1), 1_000_000: 1.5}  # a quarter of 40 writes/s; the default rate
