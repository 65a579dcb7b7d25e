"""The scorecard's row under a higher load gives all protocols one rate, and changes nothing else."""

import pytest
from msgspec.structs import replace

from consensus_bench.experiments.comparison.deviations import derived, find_deviations
from consensus_bench.experiments.comparison.heavy_load import heavy_rate
from consensus_bench.experiments.comparison.workloads import _heavy_load, alternatives
from consensus_bench.folder.comparison import HEAVY_LOAD
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.scenario import make_scenario


def setup_with(**settings):
    return prepare(make_scenario(settings))


@pytest.mark.parametrize(
    ("settings", "rate"),
    [
        ({}, 4000),
        ({"workload": {"rate": 2000}}, 4000),
        ({"workload": {"rate": 2001}}, 0),
        ({"workload": {"conflict": 0}}, 0),
        ({"workload": {"conflict": 5}}, 2000),  # 4,000 ops/s would put 43 on the hot key in a round trip of 216 ms
        ({"workload": {"conflict": 10}}, 1000),
        ({"workload": {"conflict": 25, "rate": 400}}, 800),
        ({"workload": {"reads": 1.0}}, 0),
        ({"workload": {"preset": "zipf"}}, 4000),
        ({"workload": {"preset": "ycsb-a"}}, 2000),
        ({"profile": {"receive_us": 13.0, "send_us": 13.0}}, 2000),  # a leader sustains 7,300 ops/s
        ({"profile": {"base": "zero", "execute_us": 2500}, "workload": {"rate": 100}}, 200),  # of 400 ops/s
        ({"profile": {"base": "zero", "execute_us": 2500}, "workload": {"rate": 130}}, 0),
        ({"sites": ["us-east-1:3"], "workload": {"rate": 200}}, 4000),
        ({"protocols": ["raft", "multi-paxos"]}, 4000),
        ({"leader": "none"}, 0),
        ({"options": {"raft": {"window": 100}}}, 4000),
        ({"protocols": ["raft-hashicorp", "epaxos"]}, 4000),
    ],
)
def test_the_rate_exceeds_the_given_one_and_saturates_no_plain_leader(settings, rate):
    assert heavy_rate(setup_with(**settings)) == rate


def test_the_runs_differ_only_in_the_load_and_are_long_enough_for_a_p99():
    setup = setup_with(workload={"rate": 200, "size": 64})
    planned = {each.label: each.runs for each in _heavy_load(setup)}
    runs = [run for own in planned.values() for run in own]
    assert {run.settings.workload for run in runs} == {replace(setup.workload, rate=4000)}
    assert find_deviations([run for run in plan(setup) if run.purpose == "main"], derived(runs)) == []

    measured_s = {label: run.settings.duration_s - run.settings.warmup_s for label, (run, *_) in planned.items()}
    assert 4000 * measured_s["epaxos"] == pytest.approx(6000)
    assert min(measured_s.values()) > 2 * 0.216


def test_the_row_follows_the_released_ones_in_the_tables(monkeypatch):
    monkeypatch.setattr("consensus_bench.experiments.comparison.workloads._placed", lambda _: iter(()))
    names = [each.name for each in alternatives(setup_with(protocols=["epaxos"]))]
    assert names == ["hot_key", "best_reads", HEAVY_LOAD]
