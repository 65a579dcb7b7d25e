"""The generator of results/storms, and the manual's tables from it."""

import pandas as pd
import pytest
from operation_tables import operations

from tools.results import storms
from tools.results.pages import RESULTS, ROOT


def test_only_the_last_seconds_decide_whether_a_cluster_came_back():
    due = [0, 11_000, 12_000, 13_000, 14_000]
    rows = operations(
        due, [9000, 11_010, 16_000, None, 14_030], failed=[None] * 3 + [19_000, None], attempts=[4, 1, 2, 4, 1]
    )
    storm = storms.ending(rows, 20)
    assert storm == (0.5, 0.75, 2, 0.03, 1) and not storm.came_back


def test_the_search_refuses_a_limit_outside_its_range():
    assert storms.highest(range(60, 135, 5), lambda rate: rate < 93) == 90
    for answer in (True, False):
        with pytest.raises(RuntimeError):
            storms.highest(range(60, 135, 5), lambda _, answer=answer: answer)


def test_the_manual_has_the_stored_loads():
    page = (ROOT / "docs/guide/retry-storms.md").read_text(encoding="utf-8").replace("`", "")
    for clients, rows in pd.read_csv(RESULTS / "storms/loads.csv").groupby("clients"):
        cells = [storms.rate_range(own.tolist()) for _, own in rows.groupby("protocol", sort=False)["highest_rate_ops"]]
        assert f"{clients} | {' | '.join(cells)} |" in page
