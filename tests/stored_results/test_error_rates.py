"""The result ``calibration`` counts what its table says."""

import shutil
from functools import partial
from pathlib import Path

import pandas as pd
import pytest

from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.report.topics.throughput import searched_topic
from tools.results import calibration
from tools.results.pages import ROOT


def test_the_table_matches_its_csv_file(tmp_path):
    page = Path(shutil.copy(ROOT / "docs/validation.md", tmp_path))
    calibration.render(page)
    assert page.read_bytes() == (ROOT / "docs/validation.md").read_bytes()


def test_diff_is_seldom_inconclusive_between_equal_settings():
    [row] = pd.read_csv(calibration.DATA).query("metric == 'Status 3'").itertuples()
    assert row.found <= 0.15 * row.experiments


@pytest.mark.parametrize(("difference", "found"), [(0, 4), (0.1, 4), (0.6, 6)])
def test_an_outlier_wins_falsely_and_hides_a_difference(difference, found):
    pool = [pd.DataFrame({"max_throughput_ops": [ops]}) for ops in (100, 100, 200)]
    build = partial(searched_topic, manifest=Manifest(protocols=["first", "second"]))
    winners = calibration.throughput_winners(pool, build, difference)
    assert calibration.counted(winners, differ=difference > 0) == {"experiments": 6, "found": found}


@pytest.mark.parametrize(("second_ms", "trials"), [(1000, 60), (2000, 10)])
def test_an_experiment_stops_like_the_command(second_ms, trials):
    first, second = ([{"average_downtime_ms": ms, "other_sites_ms": ms}] * 200 for ms in (1000, second_ms))
    stopped = calibration.as_failover({"first": first, "second": second})
    assert [*map(len, stopped.values())] == [trials] * 2


def test_a_longer_tail_keeps_the_median():
    times = calibration.with_longer_tail(range(1, 101), 0.2)
    assert (times[0], times[49], times[94]) == (1, 50, 114)
