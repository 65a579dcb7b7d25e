"""The result ``calibration`` counts what its table says."""

import shutil
from pathlib import Path

import pandas as pd
import pytest

from tools.results import calibration
from tools.results.pages import ROOT


def test_the_table_matches_its_csv_file(tmp_path):
    page = Path(shutil.copy(ROOT / "docs/internals/validation.md", tmp_path))
    calibration.render(page)
    assert page.read_bytes() == (ROOT / "docs/internals/validation.md").read_bytes()


def test_diff_is_seldom_inconclusive_between_equal_settings():
    [row] = pd.read_csv(calibration.DATA).query("metric == 'Status 3'").itertuples()
    assert row.found <= 0.15 * row.experiments


@pytest.mark.parametrize(("differ", "found"), [(False, 3), (True, 2)])
def test_any_winner_between_equals_counts_but_only_the_right_one_otherwise(differ, found):
    winners = iter([("first",), (), ("second",), ("first",)])
    assert calibration.counted(winners, differ=differ) == {"experiments": 4, "found": found}


@pytest.mark.parametrize(("second_ms", "trials"), [(1000, 60), (2000, 10)])
def test_an_experiment_stops_like_the_command(second_ms, trials):
    first, second = ([{"average_downtime_ms": ms, "other_sites_ms": ms}] * 200 for ms in (1000, second_ms))
    stopped = calibration.as_failover({"first": first, "second": second})
    assert [*map(len, stopped.values())] == [trials] * 2


def test_a_longer_tail_keeps_the_median():
    times = calibration.with_longer_tail(range(1, 101), 0.2)
    assert (times[0], times[49], times[94]) == (1, 50, 114)
