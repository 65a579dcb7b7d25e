"""The worked pages show the stored results of their commands, which work. ``make readme`` runs these in full."""

import json
import os
import re
import shlex
import shutil
import tomllib
from pathlib import Path

import pandas as pd
import pytest
from blank_figures import skip_reports
from released import invoke

from consensus_bench.report import load
from consensus_bench.report.compare.workloads import by_workload
from tools.results import worked, worked_runs
from tools.results.pages import ROOT
from tools.website.pages import render

PAGES = [*worked_runs.COMMANDS]
MOST_WORDS = 600
in_full = pytest.mark.skipif("RUN_ALL" not in os.environ, reason="make readme runs it")


def text_of(page):
    return (ROOT / "docs" / f"{page}.md").read_text(encoding="utf-8")


def commands(page):
    return [*map(shlex.split, re.findall(r"(?m)^ {4}consensus-bench (.*)", text_of(page).replace("\\\n", "")))]


def changed(arguments, **flags):
    """Replace the values of ``flags``, as a reader would."""
    arguments = [*arguments]
    for name, value in flags.items():
        arguments[arguments.index(f"--{name.replace('_', '-')}") + 1] = value
    return arguments


def planned(arguments):
    result = invoke(*arguments, "--no-proof", "--json")
    assert result.exit_code == 0
    return json.loads(result.stdout)


def settings_of(plan, system):
    return next(each for each in plan["settings"] if each["system"] == system)


@pytest.fixture
def _readers_folder(tmp_path, monkeypatch):
    worked_runs.prepare(tmp_path)
    (tmp_path / "docs").symlink_to(ROOT / "docs")
    monkeypatch.chdir(tmp_path)
    skip_reports(monkeypatch)


as_a_reader = pytest.mark.usefixtures("_readers_folder")


def test_the_pages_have_the_stored_results():
    for path, blocks in worked.blocks().items():
        found = re.findall(r"(?s)<!-- begin (\w+) -->\n\n(.*?)\n\n<!-- end", (ROOT / path).read_text(encoding="utf-8"))
        assert dict(found) == blocks, "run `make docs`"


@pytest.mark.parametrize("page", PAGES)
def test_the_stored_output_is_of_the_command_on_the_page(page):
    stored = shlex.split(worked.stored_output(page).partition("\n")[0])
    assert stored == ["$", "consensus-bench", *commands(page)[0], "--out", page], "run `make results NAME=worked`"


@pytest.mark.parametrize("page", PAGES)
def test_a_page_is_short_with_its_output_and_has_at_most_two_commands(page):
    shown = render(ROOT / "docs" / f"{page}.md")
    assert len(shown.text_content().split()) <= MOST_WORDS
    assert len(commands(page)) + text_of(page).count("    curl ") <= 2
    assert shown.xpath(".//img")


def test_a_decision_that_the_results_do_not_support_is_refused(tmp_path, monkeypatch):
    folder = shutil.copytree(worked_runs.FOLDER, tmp_path / "worked")
    monkeypatch.setattr(worked, "FOLDER", folder)
    rows = json.loads((folder / "leaderless.json").read_bytes())
    rows["execute"]["verdict"] = "trade-off"
    (folder / "leaderless.json").write_text(json.dumps(rows))
    with pytest.raises(ValueError, match="EPaxos wins"):
        worked.blocks()


@pytest.mark.parametrize(
    ("row", "changes"),
    [
        (0, {"elections_per_day": 0.4}),
        (1, {"elections_per_day": 0}),
        (1, {"elections_per_day": 3}),
        (2, {"failing_s_per_month": 100}),
    ],
)
def test_a_timeout_is_not_advised_in_words_that_its_figures_contradict(row, changes, tmp_path, monkeypatch):
    folder = shutil.copytree(worked_runs.FOLDER, tmp_path / "worked")
    monkeypatch.setattr(worked, "FOLDER", folder)
    values = json.loads((folder / "kubernetes-etcd.json").read_bytes())
    values["timeouts"][row] |= changes
    (folder / "kubernetes-etcd.json").write_text(json.dumps(values))
    with pytest.raises(ValueError, match="do not support"):
        worked.blocks()


def test_the_committed_curve_has_every_rate_of_its_example():
    example = tomllib.loads((worked_runs.EXAMPLES / "hot-key.toml").read_text(encoding="utf-8"))
    rates = pd.read_csv(worked_runs.FOLDER / "hot_key.csv")["rate"]
    assert {*rates} == {point["rate"] for point in example["points"]}


@pytest.mark.slow
@as_a_reader
@pytest.mark.parametrize(
    "flags",
    [{}, {"replicas": "5", "per_region": "5"}, {"users": "Ohio,Oregon", "candidates": "Ohio,Oregon,Virginia"}],
    ids=["as shown", "five members", "three regions"],
)
def test_the_synthetic_week_needs_twice_the_default(flags):
    [command] = commands("kubernetes-etcd")
    if "users" in flags:
        command = command[: command.index("--per-region")]
    etcd = settings_of(planned(changed(command, **flags)), "etcd")
    assert (etcd["heartbeat_ms"], etcd["election_timeout_ms"]) == (200, 2000)


@pytest.mark.slow
@as_a_reader
@pytest.mark.parametrize(("system", "replicas"), [("Consul", 5), ("Vault", 5), ("Consul", 3)])
def test_the_tie_breaker_keeps_a_majority_when_a_site_fails(system, replicas):
    [command] = commands("two-data-centres")
    plan = planned(changed(command, system=system.lower(), replicas=str(replicas)))
    best = plan["plans"][0]
    assert (len(best["replicas"]), best["witnesses"]) == (replicas, ["cloud"])
    assert best["after_ms"] == pytest.approx(32, abs=1)
    assert settings_of(plan, system)["election_timeout_ms"] == 1000


@pytest.mark.slow
@as_a_reader
@pytest.mark.parametrize(("conflict", "faster"), [("2", "epaxos"), ("25", "raft")])
def test_another_seed_gives_the_same_winner(conflict, faster):
    command = changed(commands("leaderless")[0], conflict=conflict)
    assert invoke(*command, *"--no-sweeps --seeds 31,32 --duration 5 --jobs 1 --out run".split()).exit_code == 0
    overall = by_workload(load(Path("run")))[0]
    assert overall.mean.ms.idxmin() == overall.tail.ms.idxmin() == faster


@pytest.mark.slow
@as_a_reader
@pytest.mark.parametrize("example", ["map.toml", "hot-key.toml"])
def test_an_example_study_runs_at_one_of_its_points(example):
    command = [each.replace("map.toml", example) for each in commands("leaderless")[1]]
    text = Path(command[1]).read_text(encoding="utf-8")
    Path("one.toml").write_text(re.sub(r"(?m)^    \{ rate = (?!300,).*\n", "", text), encoding="utf-8")
    assert invoke("study", "one.toml", *command[2:], *"--sample 1 --runs 1 --jobs 1 --out run".split()).exit_code == 0
    assert {*pd.read_parquet("run/results")["protocol"]} == {"raft", "epaxos"}


@in_full
@pytest.mark.slow
@pytest.mark.parametrize("page", PAGES)
def test_the_command_prints_what_its_page_shows(page, tmp_path, monkeypatch):
    monkeypatch.delenv("CONSENSUS_BENCH_PURE")  # use the compiled engine if it is built
    printed = worked_runs.output_of(page, tmp_path)
    assert worked.excerpt(page, printed) == worked.excerpt(page, worked.stored_output(page))
