"""The map of Raft against EPaxos in results/winners."""

import shutil
from itertools import combinations, product

import pandas as pd
import pytest

from consensus_bench.inputs.latency.loading import load_topology
from consensus_bench.topology.geography import distance_km
from tools.results import winner_runs, winners
from tools.results.winner_runs import BASE, COLUMNS, Cell

CELL = Cell("default", 0, 2)
RAFT = (100, 200)


def trial(name, epaxos):
    values = {"raft": RAFT, "epaxos": epaxos}
    rows = [(*CELL, name, each, seed, *values[each], "", "") for each in values for seed in ("1", "2", "3", "ALL")]
    return pd.DataFrame(rows, columns=COLUMNS)


@pytest.mark.parametrize(
    ("epaxos", "verdict"),
    [((80, 205), "epaxos"), ((80, 300), "trade-off"), ((98, 300), "raft"), ((98, 205), "tie")],
)
def test_the_verdict_uses_the_mean_and_the_p99(epaxos, verdict):
    assert winner_runs.verdict(trial(BASE, epaxos)) == verdict


def test_tails_that_differ_without_confirmation_are_no_tie():
    rows = trial(BASE, (98, 260))
    rows.loc[rows["protocol"] == "epaxos", "sites_p99_ms"] = [190, 200, 390, 260]
    assert winner_runs.verdict(rows) == "unclear"


@pytest.mark.parametrize(("other", "drawn", "cause"), [((70, 190), "epaxos", ""), ((80, 300), "unclear", "other")])
def test_a_verdict_that_another_trial_changes_is_drawn_without_a_winner(other, drawn, cause):
    cell = winners.cells(pd.concat([trial(BASE, (80, 200)), trial("other", other)])).loc[CELL]
    assert (cell["verdict"], cell["overturned_by"], cell["margin"]) == (drawn, cause, pytest.approx(0.2))


def test_every_cell_is_measured_at_sites_that_keep_its_distance():
    runs, topology = winners.read(), load_topology("aws-2025")
    expected = product(winner_runs.CLIENTS, winner_runs.DISTANCES_KM, winner_runs.CONFLICTS)
    assert [*runs[list(Cell._fields)].drop_duplicates().itertuples(index=False, name=None)] == [*expected]
    for km, sites in runs[["min_distance_km", "sites"]].drop_duplicates().itertuples(index=False):
        assert min(distance_km(*pair) for pair in combinations(map(topology.place, sites.split()), 2)) >= km


@pytest.mark.slow
@pytest.mark.xslow
def test_the_page_matches_the_csv_file_and_each_coloured_cell_passed_its_trials(tmp_path):
    winners.render_page(folder := shutil.copytree(winners.FOLDER, tmp_path / "winners"))
    assert (folder / "winners.md").read_bytes() == (winners.FOLDER / "winners.md").read_bytes()
    runs = winners.read()
    trials = runs.groupby(list(Cell._fields))["trial"].unique()
    for cell, verdict in winners.cells(runs).query("verdict not in ('tie', 'unclear')")["verdict"].items():
        assert [*trials[cell]] == [BASE, *winner_runs.challengers(verdict)]


@pytest.mark.slow
@pytest.mark.xslow
def test_the_committed_values_are_reproduced():
    found = winner_runs.measure_trial(Cell("continents", 3000, 2), BASE)
    committed = winners.read().merge(found[[*Cell._fields, "trial"]].drop_duplicates())
    assert found.to_numpy().tolist() == committed.to_numpy().tolist()
