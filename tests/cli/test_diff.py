"""Regression checks for CI: the ``diff`` command and the ``--limit`` flag."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any, Final

import numpy as np
import pandas as pd
import pytest
import run_folder
from click.testing import CliRunner
from scipy.stats import ttest_rel
from text_checks import mentions, numbers

from consensus_bench.cli import group
from consensus_bench.contract import ConfigError
from consensus_bench.experiments.comparison.limits import OF_COMPARISON, exceeded, parse_limits
from consensus_bench.experiments.elections.run import Elections, prepare, run_elections

REFERENCE: Final = Path(__file__).resolve().parents[2] / "results"


def diff(*args: str) -> tuple[int, str]:
    result = CliRunner().invoke(group, ["diff", *args], catch_exceptions=False)
    return result.exit_code, result.stdout


def totals(output: str) -> dict[str, float]:
    """Return the counts and the threshold, in percent, from the last line of the output."""
    return dict(zip(("compared", "changed", "worse", "threshold"), numbers(output.splitlines()[-1]), strict=True))


@pytest.fixture
def before(tmp_path: Path) -> Path:
    return run_folder.write(tmp_path / "before", seeds=4)


def scaled(tmp_path: Path, measure: str, factors: list[float]) -> str:
    """Write a run in which Raft's ``measure`` is multiplied by one factor per seed, and return its folder."""
    folder = run_folder.write(tmp_path / "after", seeds=4)
    table = pd.read_csv(folder / "summary.csv", dtype={"seed": str})
    for seed, factor in enumerate(factors, 1):
        table.loc[(table["protocol"] == "raft") & (table["seed"] == str(seed)), measure] *= factor
    table.to_csv(folder / "summary.csv", index=False)
    return str(folder)


@pytest.mark.parametrize(
    ("measure", "factors", "threshold", "status"),
    [
        ("mean_ms", [1, 1, 1, 1], "0", 0),
        ("mean_ms", [1.05, 1.06, 1.05, 1.06], "1%", 1),
        ("mean_ms", [1.05, 1.06, 1.05, 1.06], "10%", 0),
        ("mean_ms", [0.9, 0.9, 0.91, 0.9], "1%", 0),  # faster
        ("throughput_ops", [0.9, 0.9, 0.91, 0.9], "1%", 1),
        ("mean_ms", [1.5, 0.8, 1.3, 0.9], "1%", 0),  # not significant
    ],
)
def test_a_regression_beyond_the_threshold_exits_with_1(
    before: Path, tmp_path: Path, measure: str, factors: list[float], threshold: str, status: int
) -> None:
    after = scaled(tmp_path, measure, factors)
    found = diff(str(before), after, "--threshold", threshold)
    assert found[0] == status
    parsed = json.loads(diff(str(before), after, "--threshold", threshold, "--json")[1])
    assert [(each["protocol"], each["measure"]) for each in parsed["changes"] if each["worse"]] == status * [
        ("raft", measure)
    ]


def study(folder: Path, rows: dict[str, Any]) -> str:
    """Write a study folder with the given result columns, and return its path."""
    (folder / "results").mkdir(parents=True)
    pd.DataFrame(rows).to_parquet(folder / "results" / "1-of-1.parquet")
    (folder / "manifest.json").write_text(json.dumps({"kind": "study", "scenario": {}}))
    return str(folder)


@pytest.mark.slow
def test_noise_in_many_metrics_is_not_a_regression(tmp_path: Path) -> None:
    """Without a correction for multiple comparisons, one in twenty would be significant."""
    points = [(clients, seed) for clients in range(400) for seed in range(1, 6)]
    clients, seeds = zip(*points, strict=True)
    rng = np.random.default_rng(1)
    common = {"clients": clients, "protocol": "raft", "seed": seeds, "site": "ALL", "metric": "execute"}
    noise = rng.normal(100, 5, (2, len(points)))
    assert sum(ttest_rel(*noise.reshape(2, 400, 5), axis=1).pvalue < 0.05) > 10
    folders = [study(tmp_path / name, common | {"mean_ms": noise[number]}) for number, name in enumerate("ab")]
    status, output = diff(*folders, "--threshold", "0")
    assert (status, len(output.splitlines())) == (0, 1)
    assert totals(output) == {"compared": 400, "changed": 0, "worse": 0, "threshold": 0}
    slower = common | {"mean_ms": rng.normal(100, 5, len(points)) + 100 * (np.array(clients) == 7)}
    status, output = diff(folders[0], study(tmp_path / "slower", slower))
    assert status == 1
    assert (totals(output)["worse"], totals(output)["threshold"]) == (1, 1)


@pytest.mark.parametrize(
    ("earlier", "later"),
    [
        (["m5-large", "zero"], ["m5-large@1", "zero"]),
        (["m5-large", "m5-large@1"], ["m5-large", "m5-large@1"]),
    ],
)
def test_a_study_of_profiles_pairs_with_its_rerun(tmp_path: Path, earlier: list[str], later: list[str]) -> None:
    common = {"protocol": "raft", "seed": 1, "site": "ALL", "metric": "execute", "mean_ms": [100.0, 50.0]}
    folders = [study(tmp_path / name, {"profile": each} | common) for name, each in (("a", earlier), ("b", later))]
    status, output = diff(*folders)
    assert (status, totals(output)["compared"], totals(output)["changed"]) == (0, 2, 0)


def test_failover_is_compared_at_the_worst_site(tmp_path: Path) -> None:
    """Downtime at one site grows from 3 s to 7 s, and half of the trials never recover."""
    seeds = [seed for seed in range(1, 21) for _ in range(2)]
    common = {"protocol": "raft", "seed": seeds, "fault": "crash-leader", "site": ["Tokyo", "ALL"] * 20}
    downtimes = np.random.default_rng(1).normal(3000, 100, 40)
    before = study(tmp_path / "a", common | {"unavailable_ms": downtimes, "recovered_ms": downtimes, "failed": 0})
    longer = downtimes + 4000 * (np.arange(40) % 2 == 0)
    recovery_times = np.where(np.array(seeds) > 10, np.nan, downtimes)
    after = study(tmp_path / "b", common | {"unavailable_ms": longer, "recovered_ms": recovery_times, "failed": 0})
    parsed = json.loads(diff(before, after, "--json")[1])["changes"]
    assert [(each["measure"], round(each["after"], -3) or each["after"]) for each in parsed if each["worse"]] == [
        ("unavailable_ms", 7000),
        ("recovered_ms unbounded", 0.5),
    ]


def test_slower_elections_are_a_regression(tmp_path: Path) -> None:
    for name, low in (("a", 300), ("b", 330)):
        settings = Elections(election_timeout=(low, 600), trials=30)
        run_elections(prepare(settings), tmp_path / name, jobs=1)
    status, output = diff(str(tmp_path / "a"), str(tmp_path / "b"), "--threshold", "2%")
    assert status == 1
    assert totals(output) == {"compared": 1, "changed": 1, "worse": 1, "threshold": 2}


def test_runs_that_have_nothing_in_common_are_rejected(before: Path, tmp_path: Path) -> None:
    other = run_folder.write(tmp_path / "other", ("basic",))
    with pytest.raises(ConfigError, match="in common"):
        diff(str(before), str(other))
    with pytest.raises(ConfigError, match="different kinds"):
        diff(str(before), str(REFERENCE / "failover" / "leader"))


def test_limits_are_checked_per_site(before: Path) -> None:
    def violations(*lines: str) -> list[str]:
        return [*exceeded(before, parse_limits(lines, OF_COMPARISON, ["raft", "epaxos"]))]

    assert violations("mean_ms=110", "in_time_share=0.999") == []
    assert [line.split(":")[0] for line in violations("mean_ms=75")] == ["raft, eu-west-1", "epaxos, eu-west-1"]
    assert [line.split(":")[0] for line in violations("epaxos.mean_ms=75")] == ["epaxos, eu-west-1"]
    [line] = violations("raft.in_time_share=1.5")
    assert mentions(line, "raft", "in_time_share") and numbers(line) == [1, 1.5]


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("p99=300", "unknown metric 'p99'; did you mean 'p99_ms'"),
        ("p99_ms", r"write \[PROTOCOL.\]MEASURE=NUMBER"),
        ("rafd.p99_ms=3", "'rafd' is not in this run; did you mean 'raft'"),
    ],
)
def test_invalid_limits_are_rejected(line: str, message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        parse_limits([line], OF_COMPARISON, ["raft"])
