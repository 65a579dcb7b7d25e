"""The page on replacing a replica refuses claims that its stored trials contradict."""

import math
import re
import shutil

import pandas as pd
import pytest

from tools.results import storms, worked_replacement, worked_text
from tools.results.pages import ROOT
from tools.results.worked_commands import FOLDER


@pytest.mark.parametrize(
    ("table", "rows", "column", "value", "claim"),
    [
        ("times", "rate == 300 and state_gb == 1", "caught_up", 0, "at every size"),
        ("times", "state_gb == 4", "catch_up_ms", 30_000, "in proportion"),
        ("times", "state_gb == 4 and rate == 300", "catch_up_ms", 90_000, "writes prolong"),
        ("cases", "case == 'shown'", "caught_up", 0, "lower bound"),
        ("cases", "case == 'shown'", "other_sites_ms", 500, "keep being served"),
        ("cases", "case == 'shown' and protocol == 'raft'", "catch_up_ms", 60_000, "about as long"),
        ("cases", "case == 'three-follower'", "other_sites_ms", 2000, "until the copy"),
        ("cases", "case == 'five-leader'", "other_sites_ms", math.inf, "at most an election"),
        ("cases", "case == 'zones'", "catch_up_ms", 25_000, "within a region"),
        ("cases", "case == 'kept-disk'", "catch_up_ms", 25_000, "needs no copy"),
    ],
)
def test_a_contradicted_claim_is_refused(table, rows, column, value, claim, tmp_path, monkeypatch):
    for file in FOLDER.glob("replacement_*.csv"):
        shutil.copy(file, tmp_path)
    monkeypatch.setattr(worked_text, "FOLDER", tmp_path)
    file = tmp_path / f"replacement_{table}.csv"
    values = pd.read_csv(file).astype({column: float})
    values.loc[values.eval(rows), column] = value
    values.to_csv(file, index=False)
    with pytest.raises(ValueError, match=claim):
        worked_replacement.texts()


def test_the_command_for_a_storm_has_the_machines_of_its_table():
    page = (ROOT / "docs/guide/retry-storms.md").read_text(encoding="utf-8")
    given = re.findall(r"--set profile\.(\w+)=(\d+)", page)
    assert {key: int(value) for key, value in given} == storms.PROFILE
