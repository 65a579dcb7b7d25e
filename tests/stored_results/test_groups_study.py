"""The study "EPaxos or sharded Raft?" in docs/guide/groups.md."""

import shutil

import pandas as pd
import pytest

from tools.results import groups
from tools.results.pages import RESULTS


@pytest.mark.slow
def test_the_guide_matches_the_csv_files(tmp_path):
    page = shutil.copy(groups.PAGE, tmp_path / "groups.md")
    groups.render(shutil.copytree(RESULTS / "groups", tmp_path / "groups"), page)
    assert page.read_text(encoding="utf-8") == groups.PAGE.read_text(encoding="utf-8")


@pytest.mark.parametrize(
    ("excess_ms", "expected"), [((40, 10, -30), "85 %"), ((-1, -5, -9), "always"), ((9, 5, 1), "never")]
)
def test_the_break_even_locality_is_interpolated(excess_ms, expected):
    assert groups._locality_text(groups.break_even(pd.Series(excess_ms, index=[20, 80, 100]))) == expected
