"""A comparison's crash trials have a light load, and get more probes only while a tail is undecided."""

from __future__ import annotations

from collections import Counter

import pytest

from consensus_bench.experiments.comparison.crash_measures import CrashTrial
from consensus_bench.experiments.comparison.crash_trials import CrashTrials
from consensus_bench.experiments.comparison.leader_crash import crash_runs, metric_of
from consensus_bench.experiments.config.resolve import prepare
from consensus_bench.experiments.config.scenario import make_scenario
from consensus_bench.folder.comparison import RECOVERIES, SURVIVING_SITES


@pytest.mark.parametrize(("long_outages", "added"), [(1, {}), (4, {"raft": 38, "multi-paxos": 38}), (8, {})])
def test_only_an_undecided_tail_gets_more_probes(long_outages, added, monkeypatch) -> None:
    times = {"multi-paxos": [1800] * 75, "raft": [3400] * long_outages + [1800] * (75 - long_outages), "epaxos": [0]}
    finished = [CrashTrial(name, 1, RECOVERIES[0], ms, ms) for name, own in times.items() for ms in own]
    monkeypatch.setattr(CrashTrials, "finished", lambda _: finished)
    trials = CrashTrials(prepare(make_scenario({})), None)
    assert Counter(run.protocol for run in trials.add_probes()) == added
    assert len({run.key for run in trials.runs}) == len(trials.runs)


@pytest.mark.parametrize(("outages", "added"), [(0, 0), (1, 0), (2, 4), (7, 4), (8, 0), (9, 0)])
def test_more_trials_decide_whether_most_crashes_cause_downtime(outages, added, monkeypatch) -> None:
    """Of nine trials, the second and the eighth bound the median."""
    times = [1500] * outages + [0] * (9 - outages)
    finished = [CrashTrial("epaxos", 1, SURVIVING_SITES, ms, 1600, detect_ms=1500) for ms in times]
    monkeypatch.setattr(CrashTrials, "finished", lambda _: finished)
    trials = CrashTrials(prepare(make_scenario({"protocols": ["epaxos"]})), None)
    assert [metric_of(run) for run in trials.add_probes()] == [SURVIVING_SITES] * added


@pytest.mark.parametrize(("conflict", "longest_wait_ms", "added"), [(2, 470, 4), (2, 1100, 0), (0, 470, 0)])
def test_no_downtime_needs_a_crash_that_stops_a_shared_key(conflict, longest_wait_ms, added, monkeypatch) -> None:
    finished = [CrashTrial("epaxos", 1, SURVIVING_SITES, 0, ms, detect_ms=1500) for ms in [20] * 8 + [longest_wait_ms]]
    monkeypatch.setattr(CrashTrials, "finished", lambda _: finished)
    setup = prepare(make_scenario({"protocols": ["epaxos"], "workload": {"conflict": conflict}}))
    assert len(CrashTrials(setup, None).add_probes()) == added


def test_three_trials_without_an_outage_decide_nothing(monkeypatch) -> None:
    monkeypatch.setattr(CrashTrials, "finished", lambda _: [CrashTrial("epaxos", 1, SURVIVING_SITES, 0, 0)] * 3)
    assert CrashTrials(prepare(make_scenario({"protocols": ["epaxos"], "seeds": 1})), None).add_probes()


def test_large_values_and_slow_machines_do_not_overload_the_trials() -> None:
    given = {"protocols": ["raft"], "seeds": 1, "workload": {"size": 1_000_000}, "profile": {"receive_us": 5000}}
    runs = crash_runs(prepare(make_scenario(given)))
    workloads = [run.settings.workload for run in runs if metric_of(run) != SURVIVING_SITES]
    rates = {each.size: each.rate for each in workloads}
    assert rates == {1024: pytest.approx(10, rel=0.1), 1_000_000: 1.5}  # a quarter of 40 writes/s; the default rate
