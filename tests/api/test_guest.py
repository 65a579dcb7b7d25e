"""What a user's program or notebook can rely on."""

from pathlib import Path

import pytest
from released import RELEASES, unpack

import consensus_bench
from consensus_bench.report.study.folder import StudyReport

REFERENCE = Path(__file__).parents[2] / "results" / "reference"
SMALL = {"protocols": "raft", "sites": "Virginia,Ohio,Oregon", "clients": 1, "runs": 1, "jobs": 1}


@pytest.mark.slow
@pytest.mark.xslow
def test_the_columns_of_scores_do_not_depend_on_the_number_of_operations():
    def scores(count):
        run = consensus_bench.load(REFERENCE)
        run.summary["count"] = count
        run.workloads["count"] = count
        return run.scores, run.workloads.query("seed == 'ALL' and workload == 'best_reads'")

    (few, stored), (many, _) = scores(100), scores(1000)
    assert [*few] == [*many]
    assert [*few["best_reads_mean_ms"]] == [*stored["sites_mean_ms"]]  # too few writes to be printed
    assert [*few["best_reads_p90_ms"]] == [*many["best_reads_p90_ms"]] == [*stored["sites_p90_ms"]]
    assert few[["execute_p99_ms", "best_reads_p99_ms"]].isna().all(axis=None)
    assert [*many["best_reads_p99_ms"]] == [*stored["sites_p99_ms"]]


def test_scores_have_the_columns_that_are_not_printed(tmp_path):
    failover = consensus_bench.load(unpack(RELEASES[-1], "failover", tmp_path))
    assert failover.scores["downtime_p95_ms"].isna().all()
    study = StudyReport(unpack(RELEASES[-1], "study", tmp_path))
    assert {*study.scores["in_time_share"]} == {1}


def test_a_notebook_shows_a_mistyped_setting_as_one_line():
    with pytest.raises(consensus_bench.ConfigError) as caught:
        consensus_bench.compare(loss="1%")
    assert caught.value._render_traceback_() == [f"ConfigError: {caught.value}"]


@pytest.mark.parametrize(("delays", "count"), [([3], 1), ([10**6, 999], 1), ([0, 1000], 0), ([3, *[10**6] * 9], 0)])
def test_a_process_that_waits_for_nanoseconds_gets_a_warning(delays, count, tmp_path):
    (tmp_path / "mine.py").write_text(f"def hasty(sim):\n    for ns in {delays}:\n        yield sim.env.timeout(ns)\n")
    processes = [f"{tmp_path}/mine.py:hasty"]
    result = consensus_bench.compare(processes=processes, duration=2, no_sweeps=True, out=tmp_path / "run", **SMALL)
    assert sum("hasty" in warning for warning in result.run.recorded.warnings) == count
