"""Regression checks for CI: the ``diff`` command and the ``--limit`` flag."""

import json
import shutil
from pathlib import Path
from typing import Any, Final

import numpy as np
import pandas as pd
import pytest
import run_folder
from checking_helpers import slow_if
from click.testing import CliRunner
from edited_folders import editable_copy, without_checksums
from released import unpack
from scipy.stats import ttest_rel
from text_checks import numbers

import consensus_bench
from consensus_bench.api.kinds import experiment
from consensus_bench.api.running import with_limits
from consensus_bench.cli import group
from consensus_bench.contract import ConfigError
from consensus_bench.folder.comparison import (
    BY_PROTOCOL,
    BY_SITE,
    FAILOVER_TAIL,
    SCORECARD_LATENCIES,
    SURVIVING_TAIL,
    SURVIVING_WAIT,
    WAITS,
)
from consensus_bench.folder.elections import election_tables
from consensus_bench.folder.tables import write_tables
from consensus_bench.lab.manifest import RunOutcome
from consensus_bench.measure.limits import parse_limits
from consensus_bench.measure.metrics.by_kind import split_kind
from consensus_bench.report.diff_tables import defined_differently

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


def test_a_diff_that_compares_nothing_is_inconclusive(tmp_path: Path) -> None:
    """These two releases measure a search with a latency target differently."""
    folders = [unpack(release, "throughput", tmp_path) for release in ("0.9.0", "0.10.0")]
    for file in (folder / "manifest.json" for folder in folders):
        manifest = json.loads(file.read_bytes())
        manifest["scenario"]["slo"] = {"p99_ms": 300}
        file.write_text(json.dumps(manifest))

    status, output = diff(*map(str, folders), "--json")
    data = json.loads(output)
    assert (status, data["ok"], data["changes"], len(data["warnings"])) == (3, False, [], 1)


def with_tails(folder: Path, by_seed: list[float], pooled: float, measure: str = "p99_ms") -> Path:
    """Write a run in which every ``measure`` of a seed is that of ``by_seed``."""
    run_folder.write(folder, ("raft",), seeds=3)
    table = pd.read_csv(folder / "summary.csv", dtype={"seed": str})
    table[measure] = table["seed"].map(dict(zip(("1", "2", "3", "ALL"), (*by_seed, pooled), strict=True)))
    table.to_csv(folder / "summary.csv", index=False)
    return folder


@pytest.mark.parametrize(("by_seed", "is_worse"), [([150, 160, 450], True), slow_if(True, [80, 130, 380], False)])
def test_the_percentile_is_that_of_all_operations_and_the_seeds_confirm_only_their_direction(
    tmp_path: Path, by_seed: list[float], is_worse: bool
) -> None:
    before = with_tails(tmp_path / "before", [100, 110, 400], 350)
    changes = consensus_bench.diff(before, with_tails(tmp_path / "after", by_seed, 420)).changes
    [tail] = (each for each in changes if each.measure == "p99_ms")
    assert (tail.before, tail.after, tail.ratio.mean) == (350, 420, 420 / 350)
    assert tail.significant == tail.is_worse(0.01) == is_worse


@pytest.mark.parametrize(
    ("measure", "pooled"), [("p99_ms", 351), slow_if(True, "p99_ms", 300), slow_if(True, "silence_ms", 380)]
)
def test_a_value_over_all_seeds_hides_no_regression_of_every_seed(tmp_path: Path, measure: str, pooled: float) -> None:
    before = with_tails(tmp_path / "before", [100, 110, 390], 350, measure)
    changes = consensus_bench.diff(before, with_tails(tmp_path / "after", [150, 160, 440], pooled, measure)).changes
    [found] = (each for each in changes if each.measure == measure)
    assert (found.before, found.after, found.is_paired_mean, found.is_worse(0.1)) == (200, 250, True, True)


def test_a_comparison_without_its_tables_is_refused(before: Path, tmp_path: Path) -> None:
    after = shutil.copytree(before, tmp_path / "after", ignore=shutil.ignore_patterns("summary.csv"))
    with pytest.raises(ConfigError, match="missing"):
        consensus_bench.diff(before, after)


def scaled(tmp_path: Path, measure: str, factors: list[float]) -> str:
    """Write a run in which Raft's ``measure`` is multiplied by one factor per seed, and return its folder."""
    folder = run_folder.write(tmp_path / "after", seeds=4)
    table = pd.read_csv(folder / "summary.csv", dtype={"seed": str})
    for seed, factor in (*enumerate(factors, 1), ("ALL", np.mean(factors))):
        table.loc[(table["protocol"] == "raft") & (table["seed"] == str(seed)), measure] *= factor
    table.to_csv(folder / "summary.csv", index=False)
    return str(folder)


@pytest.mark.parametrize(
    ("measure", "factors", "threshold", "status"),
    [
        slow_if(True, "mean_ms", [1, 1, 1, 1], "0", 0),
        ("mean_ms", [1.05, 1.06, 1.05, 1.06], "1%", 1),
        slow_if(True, "mean_ms", [1.05, 1.06, 1.05, 1.06], "10%", 0),
        slow_if(True, "mean_ms", [0.9, 0.9, 0.91, 0.9], "1%", 0),  # faster
        slow_if(True, "throughput_ops", [0.9, 0.9, 0.91, 0.9], "1%", 1),
        slow_if(True, "mean_ms", [1.5, 0.8, 1.3, 0.9], "1%", 0),  # not significant
    ],
)
def test_a_regression_beyond_the_threshold_exits_with_1(
    before: Path, tmp_path: Path, measure: str, factors: list[float], threshold: str, status: int
) -> None:
    after = scaled(tmp_path, measure, factors)
    found = diff(str(before), after, "--threshold", threshold, "--json")
    assert found[0] == status
    parsed = json.loads(found[1])
    expected = [("raft", name) for name in (("execute_mean_ms", measure) if measure == "mean_ms" else (measure,))]
    assert [(each["protocol"], each["measure"]) for each in parsed["changes"] if each["worse"]] == status * expected


@pytest.mark.parametrize(
    ("measure", "factors", "threshold", "verdict"),
    [
        ("mean_ms", [1.15, 3, 1.15, 1.2], 1, "worse"),
        slow_if(True, "mean_ms", [1.15, 3, 1.15, 1.2], 20, "unconfirmed"),
        slow_if(True, "mean_ms", [1.15, 3, 1.05, 1.2], 1, "unconfirmed"),
        slow_if(True, "mean_ms", [0.89, 0.2, 0.89, 0.88], 1, "unconfirmed"),
        slow_if(True, "mean_ms", [1.02, 1.2, 1.02, 1.01], 1, ""),
        slow_if(True, "p99_ms", [1.15, 3, 1.15, 1.2], 1, "unconfirmed"),
        slow_if(True, "throughput_ops", [0.89, 0.2, 0.89, 0.88], 1, "unconfirmed"),
    ],
)
def test_a_large_change_is_listed_although_it_is_not_significant(
    before: Path, tmp_path: Path, measure: str, factors: list[float], threshold: float, verdict: str
) -> None:
    after = scaled(tmp_path, measure, factors)
    result = consensus_bench.diff(before, after, threshold=threshold)
    row = result.results.set_index(["protocol", "measure"]).loc["raft", measure]
    assert (row["changed"], row["worse"], row["unconfirmed"]) == (False, verdict == "worse", verdict == "unconfirmed")
    assert result.scores.empty == (not verdict)
    status, output = diff(str(before), after, "--threshold", str(threshold))
    assert status == (verdict == "worse")
    assert all(line.endswith(verdict) for line in map(str.strip, output.splitlines()) if line.startswith("raft"))


@pytest.mark.parametrize(
    ("measure", "factors", "threshold", "status"),
    [
        ("p99_ms", [1.2, 1.5, 1.8, 1.3], 1, 3),
        slow_if(True, "p999_ms", [1.2, 1.5, 1.8, 1.3], 1, 3),
        slow_if(True, "throughput_ops", [0.9, 0.75, 0.6, 0.85], 1, 3),
        slow_if(True, "p99_ms", [1.2, 1.5, 1.8, 1.3], 60, 0),
        slow_if(True, "p99_ms", [0.9, 0.75, 0.6, 0.85], 1, 0),  # faster
        slow_if(True, "throughput_ops", [1.2, 1.5, 1.8, 1.3], 1, 0),
        slow_if(True, "p99_ms", [0.9, 1.5, 2, 1.3], 1, 0),  # its interval includes no change
    ],
)
def test_a_probable_regression_is_inconclusive(
    before: Path, tmp_path: Path, measure: str, factors: list[float], threshold: float, status: int
) -> None:
    """Noise in other metrics makes the test too strict for these four seeds."""
    after = Path(scaled(tmp_path, measure, factors))
    table = pd.read_csv(after / "summary.csv", dtype={"seed": str})
    table.loc[table["seed"].isin(["1", "ALL"]), ["mean_ms", "p50_ms", "p90_ms"]] *= 1.001
    table.to_csv(after / "summary.csv", index=False)

    result = consensus_bench.diff(before, after, threshold=threshold)
    assert (result.exit_status, result.ok, result.regressions) == (status, status == 0, [])
    found, output = diff(str(before), str(after), "--threshold", str(threshold))
    assert (found, "add seeds" in output) == (status, status == 3)
    assert any(line.strip().endswith("probably worse") for line in output.splitlines()) == (status == 3)
    rows = json.loads(diff(str(before), str(after), "--threshold", str(threshold), "--json")[1])["changes"]
    assert (measure in [row["measure"] for row in rows if row["probably_worse"]]) == (status == 3)


@pytest.mark.slow
@pytest.mark.xslow
def test_a_much_higher_p99_of_epaxos_does_not_pass(tmp_path: Path) -> None:
    given = {"protocols": "epaxos", "no_sweeps": True, "jobs": 1}
    before = consensus_bench.compare(**given, out=tmp_path / "before")
    after = consensus_bench.compare(**given, options={"epaxos": {"waits_for": "rows"}}, out=tmp_path / "after")
    assert consensus_bench.diff(before, after).exit_status in (1, 3)
    assert consensus_bench.diff(after, before).ok and consensus_bench.diff(after, after).ok


def study(folder: Path, rows: dict[str, Any]) -> str:
    """Write a study folder with the given result columns, and return its path."""
    (folder / "results").mkdir(parents=True)
    pd.DataFrame(rows).to_parquet(folder / "results" / "1-of-1.parquet")
    scenario = {"kind": "elections"} if "down" in rows else {"kind": "failover"} if "fault" in rows else {}
    (folder / "manifest.json").write_text(json.dumps({"kind": "study", "scenario": scenario}))
    return str(folder)


@pytest.mark.slow
@pytest.mark.xslow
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


@pytest.mark.slow
def test_slower_elections_are_a_regression(tmp_path: Path) -> None:
    for name, low in (("a", 300), ("b", 330)):
        consensus_bench.elections(election_timeout=(low, 600), runs=30, out=tmp_path / name, jobs=1)
    status, output = diff(str(tmp_path / "a"), str(tmp_path / "b"), "--threshold", "2%")
    assert status == 1
    assert (totals(output)["compared"], totals(output)["threshold"]) == (10, 2)
    assert {"elect_ms", "mean_ms"} <= worse(tmp_path / "a", tmp_path / "b")


def worse(before: Path | str, after: Path | str) -> set[str]:
    return {change.measure for change in consensus_bench.diff(before, after).regressions}


def elections(folder: Path, times: Any) -> Path:
    consensus_bench.elections(runs=1, out=folder, jobs=1)
    write_tables(folder, election_tables([each and float(each) for each in times]))
    return without_checksums(folder)


@pytest.mark.slow
@pytest.mark.xslow
def test_the_tail_of_elections_is_compared(tmp_path: Path) -> None:
    times, others = np.random.default_rng(1).uniform(150, 300, (2, 2000))
    before = elections(tmp_path / "before", times)
    assert worse(before, elections(tmp_path / "noise", others)) == set()
    slow_tail = elections(tmp_path / "tail", np.where(times > 295, times + 20, times))
    assert worse(before, slow_tail) == {"p99_ms", "p999_ms", "max_ms"}
    late_start = elections(tmp_path / "start", np.maximum(times, 160))
    assert worse(before, late_start) == {"min_ms"}
    stuck = elections(tmp_path / "stuck", [None] * 10 + list(times[10:]))
    assert worse(before, stuck) == {"without_leader", "elect_ms unbounded"}


DECLARED: Final = {
    "compare": ("summary.csv", BY_SITE),
    "throughput": ("capacity.csv", experiment("throughput").measurements[0]),
    "failover": ("failover.csv", experiment("failover").measurements[0]),
    "failover of writes": ("outages.csv", experiment("failover").measurements[1]),
}


@pytest.mark.xslow
@pytest.mark.parametrize(
    "table", [pytest.param(name, marks=() if name == "throughput" else pytest.mark.slow) for name in DECLARED]
)
def test_every_declared_metric_can_regress(tmp_path: Path, table: str) -> None:
    (file, declared), folders = DECLARED[table], []
    for factor in (1, 2):
        if table == "compare":  # an older one would get its percentiles from its operations
            folders.append(run_folder.write(tmp_path / str(factor), seeds=1))
        else:
            folders.append(unpack("0.3.0", table.split()[0], tmp_path / str(factor)))
        rows = pd.read_csv(folders[-1] / file, dtype={"seed": str})
        for number, (name, metric) in enumerate(declared.metrics.items(), 1):
            rows[name] = number * factor if metric.better == "lower" else number / factor
        rows.to_csv(folders[-1] / file, index=False)
    assert worse(*folders) >= {*declared.metrics}
    assert worse(*reversed(folders)) == set()


@pytest.mark.slow
def test_every_declared_metric_of_a_study_of_elections_can_regress(tmp_path: Path) -> None:
    names, common = experiment("elections").measurements[0].metrics, {"down": [1], "protocol": "raft", "seed": 1}
    before, after = (study(tmp_path / str(value), common | dict.fromkeys(names, value)) for value in (1.0, 2.0))
    assert worse(before, after) == {*names}
    never = study(tmp_path / "never", common | dict.fromkeys(names, 1.0) | {"max_ms": np.nan})
    assert worse(before, never) == {"max_ms unbounded"}


@pytest.mark.slow
@pytest.mark.xslow
def test_a_column_is_not_judged_across_its_two_definitions(tmp_path: Path) -> None:
    """Only the later release weights the sites."""
    one, two = (unpack(release, "compare", tmp_path) for release in ("0.2.0", "0.3.0"))
    latencies = {*SCORECARD_LATENCIES}
    found = consensus_bench.diff(one, two)
    assert {*found.redefined} >= latencies and latencies.isdisjoint(change.measure for change in found.changes)
    for folder in (one, two):
        same = consensus_bench.diff(folder, folder)
        assert same.redefined == [] and {change.measure for change in same.changes} >= latencies


@pytest.mark.slow
@pytest.mark.xslow
def test_batched_throughput_depends_on_the_method(tmp_path: Path) -> None:
    reference = REFERENCE / "reference"
    editable_copy(reference, tmp_path / "old", ignore=shutil.ignore_patterns("figures", "report.*", "*.parquet"))
    manifest = json.loads((tmp_path / "old/manifest.json").read_bytes())
    manifest["format"] = 1
    manifest["scenario"]["method"] = 1
    (tmp_path / "old/manifest.json").write_text(json.dumps(manifest))
    result = consensus_bench.diff(tmp_path / "old", reference)
    assert {*result.redefined} == {"max_throughput_batched_ops"}
    compared = {change.measure for change in result.changes}
    pooled = {FAILOVER_TAIL, SURVIVING_TAIL, "leader_changes"}  # not one value per seed
    left_out = {*result.redefined, *pooled, *WAITS, SURVIVING_WAIT}  # only groups have the waits
    assert compared >= {name for name in BY_PROTOCOL.metrics if not split_kind(name)[0]} - left_out


@pytest.mark.parametrize(("far_ms", "regressed"), [(280.0, set()), (300.0, {"p90_ms"})])
def test_a_percentile_that_fell_at_every_site_did_not_regress(
    tmp_path: Path, far_ms: float, regressed: set[str]
) -> None:
    common = {"clients": 1, "protocol": "raft", "seed": 1, "site": ["near", "far", "ALL"], "metric": "execute"}
    before = study(tmp_path / "a", common | {"p90_ms": [100.0, 290.0, 100.0]})
    assert worse(before, study(tmp_path / "b", common | {"p90_ms": [90.0, far_ms, far_ms]})) == regressed


def test_rounding_is_no_change(tmp_path: Path) -> None:
    common = {"clients": [1], "protocol": "raft", "seed": 1, "site": "ALL", "metric": "execute"}
    folders = [study(tmp_path / str(ms), common | {"mean_ms": ms}) for ms in (100 / 3, 33.333333)]
    assert totals(diff(*folders)[1])["changed"] == 0


@pytest.mark.slow
def test_runs_that_have_nothing_in_common_are_rejected(before: Path, tmp_path: Path) -> None:
    other = run_folder.write(tmp_path / "other", ("basic",))
    with pytest.raises(ConfigError, match="in common"):
        diff(str(before), str(other))
    with pytest.raises(ConfigError, match="different kinds"):
        diff(str(before), str(REFERENCE / "break-even"))


def test_limits_are_checked_per_site(before: Path) -> None:
    def violations(*lines: str) -> list[str]:
        limits = parse_limits(lines, BY_SITE.metrics, ["raft", "epaxos"])
        return [*with_limits(RunOutcome(before), limits, save=False).exceeded]

    assert violations("mean_ms=110", "in_time_share=0.999") == []
    assert [line.split(":")[0] for line in violations("mean_ms=75")] == ["raft, eu-west-1", "epaxos, eu-west-1"]
    assert [line.split(":")[0] for line in violations("epaxos.mean_ms=75")] == ["epaxos, eu-west-1"]
    assert violations("mean_ms=0.075s", "in_time_share=100%") == violations("mean_ms=75")


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("p99=300", "unknown metric 'p99'; did you mean 'p99_ms'"),
        ("p99_ms", r"write \[PROTOCOL.\]MEASURE=NUMBER"),
        ("p99_ms <= 300", r"write \[PROTOCOL.\]MEASURE=NUMBER"),
        ("raft.throughput_ops>=300", r"write \[PROTOCOL.\]MEASURE=NUMBER"),
        ("rafd.p99_ms=3", "'rafd' is not in this run; did you mean 'raft'"),
    ],
)
def test_invalid_limits_are_rejected(line: str, message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        parse_limits([line], BY_SITE.metrics, ["raft"])


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize(("factor", "variants"), [(0.93, [""]), (0.89, ["", "_batched", "_configured", "_best"])])
def test_an_estimate_with_batches_has_more_noise(tmp_path: Path, factor: float, variants: list[str]) -> None:
    reference = REFERENCE / "reference"
    after = editable_copy(reference, tmp_path / "after", ignore=shutil.ignore_patterns("figures", "*.parquet"))
    rows = pd.read_csv(after / "capacity.csv")
    rows["max_throughput_ops"] *= factor
    rows.to_csv(after / "capacity.csv", index=False)
    assert worse(reference, after) == {f"max_throughput{variant}_ops" for variant in variants}


DOWN: Final = {"downtime_ms", "other_sites_ms", "key_stall_ms", "elect_ms"}
TARGETED: Final = {"max_throughput_ops", "cpu_us_per_op"}


@pytest.mark.parametrize(
    ("kind", "settings", "releases", "skipped"),
    [
        ("throughput", {"slo": {"p99_ms": 300}}, ["0.9.0", "0.10.0"], TARGETED),
        ("throughput", {"slo": {"p99_ms": 300}}, ["0.10.0", "0.11.0.dev1"], set()),
        ("throughput", {"vary": {"slo.p99_ms": [300]}}, ["0.10.0", "0.3.0"], TARGETED),
        ("throughput", {"slo": {}}, ["0.9.0", "0.10.0"], set()),
        slow_if(True, "failover", {}, ["0.8.0", "0.10.0"], DOWN),
        slow_if(True, "failover", {}, ["0.9.0", "0.10.0"], set()),
    ],
)
def test_only_the_columns_that_a_release_corrected_are_not_judged(tmp_path, kind, settings, releases, skipped):
    file, declared = DECLARED[kind]
    folders = [unpack("0.9.0", kind, tmp_path / release) for release in releases]
    for factor, folder, release in zip((1, 2), folders, releases, strict=True):
        values = {name: factor if each.better == "lower" else 1 / factor for name, each in declared.metrics.items()}
        pd.read_csv(folder / file).assign(**values).to_csv(folder / file, index=False)
        manifest = json.loads((folder / "manifest.json").read_bytes())
        manifest["code"]["version"] = release
        manifest["scenario"] |= settings
        (folder / "manifest.json").write_text(json.dumps(manifest))

    found = json.loads(diff(*map(str, folders), "--json")[1])
    assert (found["releases"], {*found["redefined"]}) == (releases, skipped)
    assert {each["measure"] for each in found["changes"] if each["worse"]} == {*declared.metrics} - skipped


@pytest.mark.parametrize(
    ("kind", "baseline", "changes", "column", "is_corrected"),
    [
        ("failover", "0.12.0", {}, "other_sites_ms", False),
        ("failover", "0.12.0", {"probe_ops": 60}, "other_sites_ms", True),
        ("failover", "0.12.0", {"probe_ops": 60}, "leader_changes", False),
        ("failover", "0.13.0", {"probe_ops": 60}, "other_sites_ms", False),
        ("compare", "0.12.0", {"think_ms": 100}, "silence_ms", False),
        ("compare", "0.12.0", {"think_ms": 101}, "silence_ms", True),
        ("compare", "0.12.0", {"crash": {"probe_trials": 75}}, "failover_crashed_site_ms", False),
        ("compare", "0.12.0", {"crash": {"probe_trials": 75}}, "failover_contended_ms", True),
        ("compare", "0.12.0", {"crash": {"probe_trials": 0}}, "failover_crashed_site_ms", True),
    ],
)
def test_only_a_load_that_was_measured_wrongly_is_not_judged(tmp_path, kind, baseline, changes, column, is_corrected):
    before, after = (unpack("0.11.0", kind, tmp_path / name) for name in ("before", "after"))
    for folder, release in ((before, baseline), (after, "0.13.0")):
        manifest = json.loads((folder / "manifest.json").read_bytes())
        manifest["code"]["version"] = release
        manifest["scenario"]["workload"]["think_ms"] = changes.get("think_ms", 0)
        if "crash" in changes:
            manifest["crash"] = changes["crash"] | {"keeps_workload": folder == after}
        (folder / "manifest.json").write_text(json.dumps(manifest))
    if "probe_ops" in changes:
        pd.read_csv(after / "failover.csv").assign(**changes).to_csv(after / "failover.csv", index=False)
    assert (column in defined_differently(before, after, kind)) == is_corrected


@pytest.mark.slow
def test_the_json_has_the_scores_of_a_change(tmp_path: Path) -> None:
    before = run_folder.write(tmp_path / "before", seeds=4)
    _, output = diff(str(before), scaled(tmp_path, "throughput_ops", [0.5] * 4), "--json")
    [row] = json.loads(output)["scores"]
    assert (row["protocol"], row["measure"], row["ratio"]) == ("raft", "throughput_ops", pytest.approx(0.5))
