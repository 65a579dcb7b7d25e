"""The comparison of five protocols in results/baselines."""

import shutil

import pandas as pd
import pytest

from consensus_bench.scenario.scenario import DEFAULT_SITES
from tools.results import baselines
from tools.results.pages import RESULTS

FOLDER = RESULTS / "baselines"


def test_the_page_matches_the_csv_file(tmp_path):
    for table in FOLDER.glob("*.csv"):
        shutil.copy(table, tmp_path)
    baselines.render(tmp_path)
    assert (tmp_path / "baselines.md").read_text("utf-8") == (FOLDER / "baselines.md").read_text("utf-8")


def test_only_protocols_of_equal_fault_tolerance_compete():
    values = [("a", 2, 200), ("b", 2, 201), ("c", 2, 300), ("d", 1, 100)]
    rows = [(name, crashes, 1, 2, seed, ms + seed, 0) for name, crashes, ms in values for seed in (-1, 0, 1)]
    lines = baselines.table_of(pd.DataFrame(rows, columns=baselines.COLUMNS), "sites_mean_ms").splitlines()
    assert lines[2:] == ["| a | 2 | **200** |", "| b | 2 | **201** |", "| c | 2 | 300 |", "| d | 1 | **100** |"]


@pytest.mark.slow
@pytest.mark.parametrize("contender", baselines.CONTENDERS, ids=lambda contender: contender.title)
def test_a_stored_run_is_current(contender):
    (row,) = baselines.measure(contender, clients=1, conflict=50, seeds=1)
    assert row in pd.read_csv(FOLDER / "baselines.csv").itertuples(index=False, name=None)


@pytest.mark.slow
def test_flexible_paxos_has_its_best_leader():
    (flexible,) = (contender for contender in baselines.CONTENDERS if "phase2_quorum" in contender.options)

    def mean_ms(leader):
        (row,) = baselines.measure(flexible, clients=1, conflict=2, seeds=1, duration=3, leader=leader)
        return row[baselines.COLUMNS.index("sites_mean_ms")]

    assert min(DEFAULT_SITES, key=mean_ms) == flexible.leader
