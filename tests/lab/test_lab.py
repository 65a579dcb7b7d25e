"""A lab simulates each run once, in any number of workers, and a closed one only recalls."""

import pickle

import pytest
from four_sites import setup_with
from msgspec.structs import replace
from squares import Square, square

from consensus_bench.lab.lab import Lab
from consensus_bench.lab.store import Store
from consensus_bench.lab.workers import Processes
from consensus_bench.measure.outcome import Outcome
from consensus_bench.scenario.run_list import plan


def counting(folder, simulated):
    return Store(folder, simulator=lambda run, _stop: simulated.append(run.seed) or Outcome([], None))


def test_labels_do_not_make_another_run(tmp_path):
    first, second = plan(setup_with(runs=2))
    relabelled = replace(first, level=5, weight=0, row="other")
    simulated = []
    for _ in range(2):
        finished = Lab(counting(tmp_path, simulated)).outcomes([first, relabelled, second])
        assert [run for run, _ in finished] == [first, relabelled, second]
    assert simulated == [1, 2]


@pytest.mark.parametrize(
    "changes", [{"runs": None, "seed": 2}, {"duration": 3}, {"size": 17}, {"fault": "crash:B@1"}, {"set": ["window=5"]}]
)
def test_each_setting_makes_another_run_and_pickling_does_not(changes):
    run = plan(setup_with(**changes))[0]
    assert pickle.loads(pickle.dumps(run)).key == run.key != plan(setup_with())[0].key


def test_a_closed_lab_returns_only_what_is_finished(tmp_path):
    runs = plan(setup_with(runs=2))
    simulated = []
    Lab(counting(tmp_path, simulated)).outcomes(runs[1:])

    lab = Lab(counting(tmp_path, simulated).closed())
    assert lab.outcomes(runs[1:]) and not lab.has_gaps
    assert [run.seed for run, _ in lab.outcomes(runs)] == simulated == [2]
    assert lab.has_gaps


def test_progress_covers_all_planned_batches_and_starts_with_the_stored_tasks(tmp_path):
    Lab(Store(tmp_path)).map(square, [Square(1)])
    steps = []
    lab = Lab(Store(tmp_path), progress=lambda *step: steps.append(step))
    first, second = lab.plan(square, [Square(1), Square(2)]), lab.plan(square, [Square(7)])
    assert (first.results(), second.results()) == ([1, 4], [49])
    assert steps == [(1, 3, 0.1), (2, 3, 0.3), (3, 3, 1.0)]


@pytest.mark.slow
def test_workers_take_batches_that_are_planned_while_they_work(tmp_path):
    runs = plan(setup_with(runs=3))
    with Lab(Store(tmp_path), Processes(2)) as lab:
        first = lab.plan_runs(runs[:2])
        lab.start()
        finished = [*lab.outcomes(runs[2:]), *first()]
    alone = Lab().outcomes([runs[2], *runs[:2]])
    assert [(run, each.operations) for run, each in finished] == [(run, each.operations) for run, each in alone]
