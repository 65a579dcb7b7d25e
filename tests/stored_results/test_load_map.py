"""The example study that draws the map by load, and its committed result in results/map."""

import shutil
import tomllib

import pandas as pd
import pytest

import consensus_bench
from tools.results import load_map

EXAMPLE = tomllib.loads(load_map.STUDY.read_text(encoding="utf-8"))


@pytest.fixture(scope="module")
def cells():
    return pd.read_csv(load_map.FOLDER / "map.csv").set_index(["conflict", "rate"])


def test_each_load_of_the_example_is_measured_for_enough_operations():
    counts = [point["rate"] * (point["duration"] - EXAMPLE["warmup"]) for point in EXAMPLE["points"]]
    assert min(counts) == pytest.approx(2000)


def test_the_committed_map_has_every_cell_of_the_example(cells):
    rates = [point["rate"] for point in EXAMPLE["points"]]
    assert {*cells.index} == {(conflict, rate) for conflict in EXAMPLE["vary"]["conflict"] for rate in rates}


def test_more_load_or_more_conflicts_never_favour_epaxos(cells):
    steps = cells["verdict"].map({"epaxos": 0, "trade-off": 1, "raft": 2}).unstack()
    assert {*steps.to_numpy().flat} == {0, 1, 2}
    assert steps.diff(axis=0).min().min() >= 0 and steps.diff(axis=1).min().min() >= 0


def test_the_page_matches_the_csv_file(tmp_path):
    folder = shutil.copytree(load_map.FOLDER, tmp_path / "map")
    load_map.render_page(folder)
    assert (folder / "map.md").read_bytes() == (load_map.FOLDER / "map.md").read_bytes()


@pytest.mark.slow
@pytest.mark.xslow
def test_the_load_reverses_the_verdict_at_one_conflict_rate(tmp_path):
    """These points are off the map's grid, and have other seeds."""
    points = [{"rate": 15, "duration": 41}, {"rate": 600, "duration": 2.5}]
    settings = {"protocols": ["raft", "epaxos"], "runs": [21, 22], "warmup": 1, "jobs": 1, "out": tmp_path}
    study = consensus_bench.study({"conflict": [4]}, points=points, **settings)
    claims = {each["where"]["rate"]: (each["kind"], each["winners"]) for each in study.winners}
    assert claims == {15: ("win", ["epaxos"]), 600: ("trade-off", [])}
