"""The generators in tools/results produce correct tables, and results/ stays small."""

import re
import shutil
import subprocess
from pathlib import Path

import pandas as pd
import pytest
from msgspec.structs import replace
from PIL import Image

from consensus_bench.experiments.throughput.findings import Findings
from consensus_bench.files.output import check_output, writing
from consensus_bench.lab import cpu_limit
from consensus_bench.measure.execution import measure
from consensus_bench.report.comparison_folder import load
from consensus_bench.report.formatting import display_name
from consensus_bench.report.topics.throughput import ESTIMATED
from consensus_bench.scenario.run_list import two_digits
from tools.results import (
    accuracy,
    capacity,
    failover,
    live,
    live_stalls,
    liveness,
    needless_elections,
    protection,
    reads,
    sensitivity,
    soak,
    speed,
    state_counts,
    sustained,
    validation,
)
from tools.results.compress import compress
from tools.results.pages import RESULTS, ROOT, replace_block


@pytest.fixture(autouse=True)
def one_process(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cpu_limit, "cores", lambda: 1)
    monkeypatch.chdir(ROOT)


def rows_of(page: Path) -> list[list[str]]:
    return [line[2:-2].split(" | ") for line in page.read_text(encoding="utf-8").splitlines() if line.startswith("| ")]


@pytest.mark.skipif(not (ROOT / ".git").exists(), reason="needs a git checkout")
def test_committed_results_are_small_and_every_figure_is_linked() -> None:
    files = [ROOT / name for name in subprocess.check_output(["git", "ls-files", "results"], text=True).splitlines()]
    assert sum(file.stat().st_size for file in files) < 8_000_000
    linked = {
        (page.parent / target).resolve()
        for page in (*files, *ROOT.glob("docs/**/*.md"))
        if page.suffix == ".md"
        for target in re.findall(r"\]\(([^)#\s]+)", page.read_text(encoding="utf-8"))
    }
    assert {file.resolve() for file in files if file.suffix in (".png", ".svg", ".html")} - linked == set()


@pytest.mark.parametrize("name", ["break", "break-even", "plan", "reference", "reproduce"])
def test_a_committed_report_can_be_written_again(name: str) -> None:
    """An edit by hand would break its checksum."""
    check_output(RESULTS / name, "report.md", "figures/*.png")


def test_every_make_target_has_help_and_every_generator_exists() -> None:
    makefile = "".join((ROOT / name).read_text(encoding="utf-8") for name in ("Makefile", "results/Makefile"))
    assert re.findall(r"^([a-z-]+):(?!.*## )", makefile, re.MULTILINE) == []
    modules = {path.stem for path in ROOT.glob("tools/results/*.py")}
    assert {"reads"} < set(re.findall(r"\$\(GENERATE\)\.(\w+)", makefile)) <= modules


@pytest.mark.parametrize(("protocol", "runs"), soak.RUNS.items())
def test_make_soak_repeats_the_committed_runs(protocol, runs):
    summary = pd.read_csv(RESULTS / "soak" / protocol / "summary.csv", index_col="statistic")["value"]
    assert (int(summary["runs"]), int(summary["violations"])) == (runs, 0)


def test_a_soaks_page_counts_the_schedules_of_its_data(tmp_path: Path) -> None:
    (tmp_path / "summary.csv").write_text("statistic,value\nprotocol,raft\nruns,4\nschedules,28\n")
    soak.render(tmp_path)
    assert re.findall(r"(\w+) \*schedules", (tmp_path / "summary.md").read_text(encoding="utf-8")) == ["7"]


def test_replace_block_keeps_the_surrounding_text(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    page.write_text("a<!-- begin x -->old<!-- end x -->b")
    replace_block(page, "x", "new")
    assert page.read_text() == "a<!-- begin x -->\n\nnew\n\n<!-- end x -->b"


def test_compressed_files_pass_the_output_guard(tmp_path: Path) -> None:
    folder = tmp_path / "break"
    with writing(folder) as stage:
        (stage / "figures").mkdir()
        (stage / "report.md").write_text("![a](figures/own-value.png) ![b](figures/other.png)")
        for name in ("own-value", "other"):
            Image.new("RGBA", (8, 8), "red").save(stage / f"figures/{name}.png")
    compress(folder)
    check_output(folder, "report.md", "figures/*")
    (kept,) = folder.glob("figures/*")
    assert re.findall(r"[\w-]+\.png", (folder / "report.md").read_text()) == [kept.name]
    with Image.open(kept) as image:
        assert (image.mode, image.convert("RGB").getpixel((0, 0))) == ("P", (255, 0, 0))


@pytest.mark.parametrize(
    ("render", "page"),
    [
        *((soak.render, f"soak/{protocol}/summary.md") for protocol in ("multi-paxos", "raft", "epaxos")),
        (failover.render, "failover/gray.md"),
        (liveness.render, "liveness/liveness.md"),
    ],
)
def test_pages_match_their_csv_files(render, page, tmp_path):
    render(shutil.copytree((RESULTS / page).parent, (tmp_path / page).parent))
    assert (tmp_path / page).read_text(encoding="utf-8") == (RESULTS / page).read_text(encoding="utf-8")


@pytest.mark.parametrize("name", live.RUNS)
def test_the_live_page_matches_its_csv_files(name: str) -> None:
    assert live.table_of(RESULTS / f"live/{name}.csv") in live.PAGE.read_text(encoding="utf-8")


@pytest.mark.parametrize("timeout_ms", live_stalls.TIMEOUTS_MS)
def test_the_live_page_matches_the_trials_with_stalls(timeout_ms: int) -> None:
    assert live_stalls.table_of(RESULTS / "live", timeout_ms) in live.PAGE.read_text(encoding="utf-8")


@pytest.mark.parametrize(("count", "interval"), [(0, (0, 0.168)), (9, (0.231, 0.684)), (20, (0.832, 1))])
def test_the_interval_of_a_share_is_exact(count: int, interval: tuple[float, float]) -> None:
    assert live_stalls.share_interval(count, 20) == interval


def test_the_validation_page_matches_the_results(tmp_path: Path) -> None:
    page = shutil.copyfile(live.MANUAL, tmp_path / "validation.md")
    replace_block(page, "live", live.summary_of(RESULTS / "live"))
    validation.render(page)
    assert page.read_text(encoding="utf-8") == live.MANUAL.read_text(encoding="utf-8")


def test_needless_elections_are_simulated_for_the_hours_of_their_row(tmp_path, monkeypatch):
    def measured(_above, timeout_ms, voters, seconds):
        return round(seconds), [timeout_ms + 0.4, voters, 9999]

    monkeypatch.setattr(needless_elections, "counted_and_estimated", measured)
    page = Path(shutil.copy(needless_elections.PAGE, tmp_path))
    needless_elections.update(page)
    assert rows_of(page)[2] == ["3", "500", "1.5", "5400", "500 (3 to 9999)"]
    assert [row[:3] for row in rows_of(page)] == [row[:3] for row in rows_of(needless_elections.PAGE)]


def test_the_live_summary_counts_misses(tmp_path: Path) -> None:
    (tmp_path / "latency-aws.csv").write_text("fault,deviation,deviation_ms\n,0.1,2\n,-0.02,-5\n,0.04,8\n,,\n")
    assert live.summary_of(tmp_path).endswith("| -2.0 to +10.0 % | 2 of 4 |")


@pytest.mark.slow
def test_the_smallest_state_count_is_current() -> None:
    assert list(state_counts.row(*state_counts.SEARCHES[0])) in rows_of(RESULTS / "explored/counts.md")


@pytest.mark.slow
@pytest.mark.xslow
def test_lease_reads_are_local_and_raise_throughput(tmp_path: Path) -> None:
    reads.generate(tmp_path, [reads.Mode("raft", "log"), reads.Mode("raft", "lease")], duration=3)
    log, lease = pd.read_csv(tmp_path / "reads.csv").itertuples()
    assert lease.read_leader_site_ms < 1 < 60 < log.read_leader_site_ms
    assert lease.most_ops_per_s > 3 * log.most_ops_per_s


@pytest.mark.slow
@pytest.mark.xslow
def test_acknowledging_early_saves_about_one_fsync(tmp_path: Path) -> None:
    protection.generate(tmp_path, protection.RULES[:1], {"wan": ("us-east-1", "us-west-2", "eu-west-1")}, trials=1)
    (row,) = pd.read_csv(tmp_path / "protection.csv").itertuples()
    assert 0.5 < row.latency_ms_with - row.latency_ms_without < 2
    assert row.most_ops_with == pytest.approx(1e6 / (3 * 13 + 7), rel=0.1)  # the leader's CPU time per operation


@pytest.mark.slow
@pytest.mark.xslow
def test_failover_tables(tmp_path: Path) -> None:
    failover.gray(tmp_path, trials=1, faults=["pause-leader"])
    times = pd.read_csv(tmp_path / "gray.csv", index_col="protocol")
    assert times["other_sites_ms"]["epaxos"] < 1000 < times["other_sites_ms"]["raft"]
    assert times["average_downtime_ms"]["epaxos"] == pytest.approx(3000 / 5, rel=0.1)  # one site waits for its timeout
    failover.presets(tmp_path, trials=3)
    etcd_ms, hashicorp_ms = pd.read_csv(tmp_path / "presets.csv")["downtime_p50_ms"]
    assert 1000 < etcd_ms < hashicorp_ms < 5000


@pytest.mark.parametrize(
    ("errors", "cell"),
    [
        ([-0.03, -0.08, -0.13], "-8 % (-13 to -3)"),
        ([-0.09, -0.02, 0.001], "-2 % (-9 to 0)"),
        ([0.02, 0.04, 0.09], "+4 % (+2 to +9)"),
        ([-0.3, 0.01, 0.1, None], "10 % (-30 to +10); no result for 1 of 4"),
    ],
)
def test_errors_that_share_a_sign_keep_it(errors: list[float | None], cell: str) -> None:
    assert accuracy.error_cell(errors) == cell


@pytest.mark.slow
@pytest.mark.xslow
def test_speed_page_has_a_row_per_point(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    shutil.copy(RESULTS / "speed/speed.md", tmp_path)
    monkeypatch.setattr(speed, "ROUNDS", 1)
    cost = round(speed.measure(10, 5)["raft"])
    monkeypatch.setattr(speed, "_output", lambda *_, **__: f"raft 10 5 pure {cost}\nraft 10 3 pure 7\n")
    speed.simulator(tmp_path)
    rows = [row for row in rows_of(tmp_path / "speed.md") if row[0] in ("SimPy", "compiled")]
    assert rows == [["SimPy", "5", "10", f"{cost:,}"], ["SimPy", "3", "10", "7"]]


@pytest.mark.slow
@pytest.mark.xslow
def test_the_documented_maximum_for_large_values_is_that_of_the_model() -> None:
    [row] = (row for row in rows_of(capacity.PAGE) if row[0] == "multi-paxos-4KB")
    search = replace(capacity.search_of(row[0], 1), variant="unbatched")
    found = Findings(search, measure).capacity
    assert int(row[7].replace(",", "")) == pytest.approx(found.ops, rel=0.05)
    assert int(row[3].replace(",", "")) == pytest.approx(found.ops, rel=ESTIMATED.error), "the bisection"


@pytest.mark.parametrize(("real_share", "status"), [(0.84, 1), (0.86, 0), (1.14, 0), (1.16, 1)])
def test_an_estimate_fails_only_beyond_the_stated_error(real_share, status, tmp_path, monkeypatch) -> None:
    def offer(_setup, search, ops):
        return sustained._Outcome(ops <= real_share * round(search["max_throughput_ops"], -3), ops, 1.0)

    monkeypatch.setattr(sustained, "offer", offer)
    monkeypatch.setattr(sustained, "PAGE", Path(shutil.copy(sustained.PAGE, tmp_path)))
    monkeypatch.setattr("sys.argv", ["sustained"])
    assert sustained.main() == status
    assert rows_of(sustained.PAGE)[-1][0].startswith("yes") == (real_share > 0.9), "thrifty EPaxos"


def test_each_batched_maximum_is_within_the_stated_error_of_its_estimate() -> None:
    rows = [row for row in rows_of(sustained.PAGE) if len(row) > 1 and row[-1].startswith(("yes:", "no:"))]
    searches = pd.read_csv(RESULTS / "reference/capacity.csv")
    estimates = {(display_name(each.protocol), each.variant): each.max_throughput_ops for each in searches.itertuples()}
    assert len(rows) == searches.loc[searches["batch_size"] > 1, "max_throughput_ops"].nunique()
    for protocol, variant, printed, *cells in rows:
        estimate = estimates[protocol, variant.strip("`")]
        assert printed == f"{two_digits(estimate):,.0f}"
        assert [cell.split()[0] for cell in cells] == ["yes:", "no:"]

        served, served_in_overload = (int(cell.split()[1].replace(",", "")) for cell in cells)
        offered = (1 - ESTIMATED.error) * two_digits(estimate)
        assert served == pytest.approx(offered, rel=0.005)  # the arrivals are random
        assert served_in_overload <= (1 + ESTIMATED.error) * estimate


@pytest.mark.slow
@pytest.mark.xslow
def test_the_sensitivity_table_marks_a_verdict_that_changed() -> None:
    usual, changed = load(RESULTS / "reference"), load(RESULTS / "reference")
    changed.summary.loc[changed.summary["protocol"] == "raft", ["mean_ms", "sites_mean_ms"]] /= 10
    runs = {"Default": usual, "--same": usual, "--other": changed}
    text = sensitivity.verdict_table(pd.concat(sensitivity.records(name, run) for name, run in runs.items()))
    assert re.findall(r"\*\*(.*?)\*\*", text) == ["trade-off"], "EPaxos keeps the lower p99"
    assert [re.findall(r"`(.*?)`", part) for part in text.split("\n\n")] == [["--other"], ["--same"]]


@pytest.mark.slow
@pytest.mark.xslow
def test_the_sensitivity_data_has_the_p99_and_the_median_of_too_few_trials() -> None:
    run = load(RESULTS / "reference")
    samples = run.scorecard_samples
    samples.loc[samples.eval("protocol == 'epaxos' and metric == 'failover_surviving_sites_ms'"), "value"] = 620.0
    rows = sensitivity.records("Default", run)
    pooled = run.summary.query("seed == 'ALL' and site == 'ALL' and metric == 'execute'")
    assert list(rows["p99_ms"]) == [f"{ms:.0f}" for ms in pooled["sites_p99_ms"]]
    assert list(rows.set_index("protocol").loc["epaxos", ["downtime_p50_s", "downtime_p95_s"]]) == ["0.6", ""]
    assert list(rows) == list(pd.read_csv(sensitivity.DATA))


def test_only_a_stated_condition_changes_a_verdict() -> None:
    data = pd.read_csv(sensitivity.DATA, index_col="setting").loc[[sensitivity.DEFAULT, *sensitivity.CHANGES]]
    verdicts = data.filter(regex="protocol|verdict|outages").drop_duplicates()
    assert list(verdicts["protocol"]) == ["multi-paxos", "raft", "epaxos"]


def test_the_sensitivity_table_matches_its_csv_file(tmp_path: Path) -> None:
    page = Path(shutil.copy(ROOT / "docs/internals/validation.md", tmp_path))
    sensitivity.render(page, sensitivity.DATA)
    assert page.read_text(encoding="utf-8") == (ROOT / "docs/internals/validation.md").read_text(encoding="utf-8")
