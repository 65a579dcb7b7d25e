"""Failover reports and the terminal output of studies show reads and writes apart, and label local reads."""

import io

import pytest
from click.testing import CliRunner
from rich.console import Console

import consensus_bench
from consensus_bench.cli.diff import command as diff
from consensus_bench.contract import ConfigError
from consensus_bench.report.failover.charts import draw_timeline
from consensus_bench.report.failover.sections import FailoverReport
from consensus_bench.report.study.folder import StudyReport
from consensus_bench.report.study.page import print_results, print_study

pytestmark = pytest.mark.slow

SMALL = {"protocols": ["raft"], "runs": 1, "jobs": 1, "profile": "zero", "jitter": "none", "read_percent": 50}


def test_failover_separates_reads_from_writes(tmp_path):
    load = {"sites": "Virginia,Dublin,Tokyo", "rate": 60, "read_by": "local", "client_timeout": 300}
    consensus_bench.failover(**SMALL, **load, faults=["crash:Tokyo"], at=2, duration=6, out=tmp_path)
    run = FailoverReport(tmp_path)
    rows = run.estimates.query("site == 'ALL' and measure.str.contains('_mean_')")
    ms = rows.set_index(["condition", "measure"])["value"]
    assert ms["failover", "read_mean_before_ms"] == 0 < ms["failover", "read_mean_after_ms"]
    assert ms["failover", "read_mean_after_ms"] < (writes_before := ms["failover", "write_mean_before_ms"])
    assert ms["failover", "write_mean_after_ms"] == pytest.approx(writes_before, rel=0.02), "Tokyo's go to the leader"
    assert ms["other_sites"].tolist() == pytest.approx([0, 0, 100, 100], rel=0.02)
    assert "reads=local" in " ".join(run.setup_lines())
    _, reads, writes, *_ = draw_timeline(run, run.faults[0]).axes
    assert (reads.get_ylabel(), writes.get_ylabel()) == ("read, ms", "write, ms")


def test_local_reads_do_not_hide_the_downtime_of_writes(tmp_path):
    load = {"sites": "Virginia,Ohio,Montreal", "rate": 150, "read_by": "local", "profile": "m5-large"}
    limits = ["unavailable_ms=9000", "write_unavailable_ms=900"]
    result = consensus_bench.failover(
        **SMALL | load, faults=["crash:leader"], at=2, duration=7, limits=limits, out=tmp_path
    )
    assert [each.verdict for each in result.limits] == ["passed", "exceeded"]
    run = FailoverReport(tmp_path)
    assert run.failover.query("site == 'ALL'")["downtime_ms"].max() == 0
    assert run.winners[0]["values"]["median"]["raft"] > 900


def test_the_downtime_of_writes_cannot_be_limited_without_writes(tmp_path):
    with pytest.raises(ConfigError, match="no writes"):
        consensus_bench.failover(read_percent=100, limits=["write_unavailable_ms=900"], out=tmp_path / "run")
    assert not (tmp_path / "run").exists()


def test_diff_shows_the_digits_of_a_local_read(tmp_path):
    load = {"profile": "m5-large", "rate": 100, "duration": 2, "no_sweeps": True}
    folders = [consensus_bench.compare(**SMALL | load, read_by=by, out=tmp_path / by).folder for by in ("local", "log")]
    lines = CliRunner().invoke(diff, [*map(str, folders)]).stdout.splitlines()
    assert 0 < float(next(line for line in lines if "read_execute_mean_ms" in line).split()[2]) < 0.05


@pytest.mark.xslow
def test_a_study_prints_its_roles_and_each_kind(tmp_path):
    cluster = {"sites": "Virginia,Ohio,Montreal,Sydney", "learners": "Sydney", "clients": 1, "duration": 3}
    consensus_bench.study({"reads": ["log", "local"]}, **SMALL, **cluster, out=tmp_path)
    report = StudyReport(tmp_path)
    cells = report.scores.groupby(level=0).first().map("{:.1f}".format)
    reads, writes = cells["read_p50_ms"], cells["write_p50_ms"]
    assert float(reads["local"]) == 0 < float(writes["local"]) == float(writes["log"])
    print_results(tmp_path, console := Console(file=(out := io.StringIO()), width=200))
    print_study(tmp_path, console)
    assert all(
        part in " ".join(out.getvalue().split()) for part in ("Learner: Sydney", "stale", "10 ms", writes["local"])
    )
