"""Run folders that predate the availability columns still load and produce reports."""

import math
import re
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest
from blank_figures import skip_rendering
from click.testing import CliRunner

import consensus_bench
from consensus_bench.cli import group
from consensus_bench.folder import latency_tables as tables

OLDER = Path(__file__).parents[1] / "older"


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("kind", ["compare", "failover"])
def test_an_older_folder_has_a_report(
    kind: str, tmp_path: Path, golden: Callable[[str, str], None], monkeypatch: pytest.MonkeyPatch
) -> None:
    skip_rendering(monkeypatch)
    folder = shutil.copytree(OLDER / kind, tmp_path / kind)
    done = CliRunner().invoke(group, ["report", str(folder)], catch_exceptions=False)
    assert done.exit_code == 0
    markdown = (folder / "report.md").read_text(encoding="utf-8")
    assert not re.search(r"\bnan\b", markdown)
    golden(f"{kind}_report.md", markdown)
    assert (folder / "report.html").is_file()


def test_availability_is_recomputed_from_the_operations() -> None:
    """Raft's leader crashes after 1 s of 6 and is never replaced, but its few responses are the fastest."""
    run = consensus_bench.load(OLDER / "compare")
    s = run.summary.query("seed == 'ALL' and site == 'ALL' and metric == 'execute'").set_index("protocol")
    assert tuple(name for name in run.summary if not name.startswith("stored_")) == tables.SUMMARY
    assert s.loc["raft", "in_time_share"] < 0.1 < 0.8 < s.loc["epaxos", "in_time_share"]
    assert math.isinf(s.loc["raft", "mean_ms"]) and s.loc["raft", "unanswered"] == 2
    assert s.loc["epaxos", "stored_p50_ms"] == pytest.approx(122.77141), "the stored value"
    assert s.loc["epaxos", "p50_ms"] == s.loc["epaxos", "sites_p50_ms"]


@pytest.mark.slow
def test_missing_columns_stay_empty_without_operations(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    skip_rendering(monkeypatch)
    folder = shutil.copytree(OLDER / "compare", tmp_path / "run")
    (folder / "operations.parquet").unlink()
    run = consensus_bench.load(folder)
    assert run.summary["in_time_share"].isna().all()
    assert run.load["stuck_share"].isna().all()
    assert CliRunner().invoke(group, ["report", str(folder)], catch_exceptions=False).exit_code == 0
