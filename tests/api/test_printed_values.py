"""What a script gets from JSON, frames and limits is what the command prints."""

import json
import math

import pandas as pd
import pytest
from click.testing import CliRunner

import consensus_bench
from consensus_bench.cli import group
from consensus_bench.folder.failover import MEASUREMENTS
from consensus_bench.measure.limits import Limit, verdicts
from consensus_bench.report.failover.timeline import timeline_of
from consensus_bench.report.frames import json_rows

COMMON = {"sites": ["Virginia", "Dublin", "Mumbai"], "protocols": ["raft"], "runs": 1, "jobs": 1}
LOCAL_READS = {"rate": 60, "read_percent": 50, "read_by": "local", "leader": "Dublin"}
RUNS = {
    "local reads": LOCAL_READS | {"client_sites": ["Virginia", "Mumbai"]},
    "local reads at the fault": LOCAL_READS | {"client_sites": ["Dublin"], "client_timeout": 500},
    "light load": {"protocols": ["epaxos"], "rate": 15, "conflict": 100},
    "shares": {"client_sites": ["Virginia=3", "Dublin=1", "Mumbai=2"], "clients": 3},
}


def assert_json_has_the_scores(result):
    rows = json.loads(json.dumps(result.to_dict(), allow_nan=False))["scores"]
    found = pd.DataFrame(rows).set_index(result.scores.index.names).astype(float)
    pd.testing.assert_frame_equal(found, result.scores, check_exact=True, check_dtype=False)


def test_json_rows_keep_text_and_have_no_nan_or_infinity():
    scores = pd.DataFrame({"ms": [0.1 + 0.2, math.nan, math.inf]}, pd.Index(["007", "inf", "nan"], name="protocol"))
    assert json_rows(scores) == [
        {"protocol": "007", "ms": 0.1 + 0.2},
        {"protocol": "inf", "ms": None},
        {"protocol": "nan", "ms": "unbounded"},
    ]


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("name", RUNS)
def test_json_frames_and_limits_agree_with_the_table(name, tmp_path):
    result = consensus_bench.failover(**COMMON | RUNS[name], out=tmp_path)
    scores = result.scores.iloc[0]
    assert_json_has_the_scores(result)

    sample, every = (result.latencies(weighted=weighted) for weighted in (False, True))
    means_ms = sample.query("since_fault_s < 0").groupby("kind")["latency_ms"].mean()
    assert [*means_ms] == pytest.approx([*scores.filter(like="mean_before_ms")], rel=0.02)
    for period in ("since_fault_s < 0", "since_fault_s >= 0"):
        assert len(sample.query(period)) == len(every.query(period))

    timeline = timeline_of(result.run, "crash-leader")
    drawn = timeline.bins["all_ops"].sum() * (timeline.edges[1] - timeline.edges[0])
    assert drawn == pytest.approx(every["since_fault_s"].between(*timeline.edges[[0, -1]]).sum(), rel=0.02)

    printed_ms = scores.filter(regex="^(fault_site_)?downtime_(p50|max)").max()
    limits = [Limit("", "downtime_ms", printed_ms + step) for step in (-1, 1)]
    assert [each.verdict for each in verdicts(result.folder, limits, [MEASUREMENTS])] == ["exceeded", "passed"]


@pytest.mark.slow
@pytest.mark.xslow
def test_a_study_sees_the_outage_of_writes_at_the_faulty_replica(tmp_path):
    settings = COMMON | RUNS["local reads at the fault"]
    printed_ms = consensus_bench.failover(**settings, out=tmp_path / "one").scores["downtime_p50_ms"].item()
    vary = {"rate": [settings.pop("rate")]}
    limits = [f"downtime_ms={printed_ms - 1}"]
    study = consensus_bench.study(vary, kind="failover", **settings, limits=limits, out=tmp_path / "study")

    assert study.results["downtime_ms"].max() < 1000 < printed_ms
    assert study.scores["downtime_p50_ms"].item() == pytest.approx(printed_ms, abs=0.01)
    assert study.exit_status == 1
    assert_json_has_the_scores(study)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "column"),
    [
        ("compare --protocols raft --clients 1 --runs 1 --duration 3 --no-sweeps --no-report", "execute_mean_ms"),
        ("elections --protocol raft --runs 5 --no-report", "p50_ms"),
        pytest.param(
            "throughput --protocols raft --set profile.execute_us=5000 --no-sweeps --no-report",
            "max_throughput_ops",
            marks=pytest.mark.xslow,
        ),
        ("soak raft --runs 1", "runs"),
    ],
)
def test_other_commands_print_their_scores_as_json(command, column, tmp_path):
    done = CliRunner().invoke(group, [*command.split(), "--jobs", "1", "--json", "--out", str(tmp_path)])
    [row] = json.loads(done.stdout)["scores"]
    assert row[column] == consensus_bench.load(tmp_path).scores.loc[row["protocol"], column] > 0
