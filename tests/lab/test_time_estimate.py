"""Long work is announced before its first task. The clock here advances by one second per sample."""

import itertools
import re

import pytest
from four_sites import data_with, setup_with

from consensus_bench.api.running import run_experiment
from consensus_bench.experiments.elections import run as elections
from consensus_bench.lab import time_estimate
from consensus_bench.lab.lab import Lab
from consensus_bench.lab.store import Store
from consensus_bench.measure.outcome import Outcome
from consensus_bench.scenario.run_list import plan

LEADERS = ["raft", "multi-paxos"]


class Started(Exception):
    pass


def stop(*_):
    raise Started


@pytest.fixture(autouse=True)
def clock(monkeypatch):
    for module in (time_estimate, elections):
        monkeypatch.setattr(module, "perf_counter", itertools.count().__next__)
    monkeypatch.setattr(time_estimate, "_SAMPLE_OPERATIONS", 120)  # 10 ms per operation, with its analysis
    monkeypatch.setattr(time_estimate, "_SLOW_OPERATION_S", 1)


def minutes(lines):
    return [int(re.search(r"(\d+) minutes", line)[1]) for line in lines]


@pytest.mark.parametrize(
    ("jobs", "finished", "expected"), [(1, 0, [10]), (2, 0, [5]), (1, 3, [7]), (1, 9, []), (1, 10, [])]
)
def test_the_time_is_that_of_the_unfinished_operations(jobs, finished, expected, tmp_path):
    setup = setup_with(rate=600, duration=10, seeds=10, jobs=jobs)
    lines = []
    lab = Lab(Store(tmp_path, simulator=lambda *_: Outcome([], None)), notify=lines.append)
    lab.outcomes(plan(setup)[:finished])
    lab.plan_runs(plan(setup)[::2])
    time_estimate.announce_runs(lab, setup, likely=plan(setup)[1::2])
    assert minutes(lines) == expected


def test_more_processes_do_not_shorten_the_longest_task():
    lines = []
    time_estimate.announce(lines.append, [600, 60, 60], 1, 3, [])
    assert minutes(lines) == [10]


@pytest.mark.parametrize(
    ("kind", "settings", "expected", "flags"),
    [
        ("compare", data_with(rate=6000, duration=4), 4, ["--duration"]),
        ("compare", data_with(rate=6000, duration=4, seeds=2, load_rates=[3000]), 9, ["--no-sweeps", "--runs"]),
        # 20 trials have their load for 2 s before the fault, half the client timeout, and 2 s after the recovery.
        ("failover", data_with(rate=600, duration=None, warmup=None, seeds=None), 11, ["--runs"]),
        # Two protocols that elect a leader have 10 trials each, and a budget for 54 more of 3,300 operations.
        ("failover", data_with(rate=600, duration=None, warmup=None, seeds=None, protocols=LEADERS), 70, ["--runs"]),
        # The pilots have 9,000 operations, and 2.5 probes of 6 s have 1,000 ops/s.
        ("throughput", data_with(profile={"execute_us": 1000}, duration=6), 4, []),
        ("elections", {"trials": 3000}, 5, ["--runs"]),
    ],
)
def test_each_command_names_the_flags_that_would_shorten_it(kind, settings, expected, flags, tmp_path):
    lines = []
    with pytest.raises(Started):
        run_experiment(kind, None, settings | {"jobs": 1, "out": tmp_path}, stop, lines.append)
    assert minutes(lines) == [expected]
    assert re.findall(r"--[a-z-]+", lines[0]) == flags
