"""A soak reports each violation at once, can stop at the first, and loses none when it is interrupted."""

import json
import re
import shlex
import shutil
import sys
from functools import partial
from pathlib import Path

import msgspec
import pandas as pd
import pytest
from blank_figures import skip_rendering
from checking_helpers import ROOT
from released import invoke

import consensus_bench
from consensus_bench.checking.soak import campaign, findings
from consensus_bench.checking.soak.failures import shortest
from consensus_bench.checking.soak.pairs import Combination
from consensus_bench.checking.soak.run import Verdict
from consensus_bench.cli import running
from consensus_bench.contract import ConfigError
from consensus_bench.lab.output_folder import Interrupted
from consensus_bench.report.document.blocks import texts_in

MINI_RAFT = f"{ROOT / 'docs/examples/mini_raft.py'}:MiniRaft"
FAILING = {2: ("agreement", 90), 4: ("agreement", 12), 5: ("progress", 4000)}
"""By seed: the violated property and the length of the failed schedule."""
ARGUMENTS = ("soak", MINI_RAFT, "--runs", 6, "--jobs", 1, "--out", "out")
OUT = Path("out")
BUG = """
class Hasty(MiniRaft):
    __slots__ = ()

    def propose(self, ctx, command):
        super().propose(ctx, command)
        self.commit(ctx, len(self.log) - 1)
"""


class Script:
    """Stands in for the seeds and the minimization. ``stops`` holds an exception to raise once at an event."""

    def __init__(self):
        self.events = []
        self.stops = {}

    def _reach(self, event):
        if event in self.stops:
            raise self.stops.pop(event)
        self.events.append(event)

    def run_seed(self, _protocol, seed, *_):
        self._reach(f"run {seed}")
        print(f"ran seed {seed}", file=sys.stderr)
        violated, length = FAILING.get(seed, ("", 0))
        return Verdict(seed=seed, property=violated, detail="why", schedule=int(bool(violated)), length=length)

    def minimized(self, failure, _verdict, _protocol, _fixed, folder):
        self._reach(f"minimize {failure.seed}")
        file = f"failures/seed-{failure.seed}.txt"
        (folder / "failures").mkdir(exist_ok=True)
        (folder / file).write_text("a transcript", encoding="utf-8")
        return msgspec.structs.replace(failure, file=file)

    def soak(self, **keywords):
        keywords.setdefault("out", OUT)
        return consensus_bench.soak(MINI_RAFT, runs=6, jobs=1, on_violation=self._violated, **keywords)

    def _violated(self, failure):
        self.events.append(f"violated {failure.seed}")


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def script(monkeypatch):
    script = Script()
    monkeypatch.setattr(campaign, "run_seed", script.run_seed)
    monkeypatch.setattr(campaign, "check", lambda _soak: None)
    monkeypatch.setattr(campaign, "possible_pairs", lambda *_: Combination((), ()))
    monkeypatch.setattr(findings, "minimized", script.minimized)
    return script


def summary():
    return (OUT / "summary.md").read_text(encoding="utf-8")


def named_seeds():
    return [int(seed) for seed in re.findall(r"^## Seed (\d+)", summary(), re.MULTILINE)]


def printed_seeds(text):
    return [int(seed) for seed in re.findall(r"^violated: .+?: seed (\d+):", text, re.MULTILINE)]


@pytest.mark.slow
def test_each_violation_precedes_the_next_run_and_the_shortest_of_each_property_is_minimized(script, monkeypatch):
    result = script.soak()
    assert script.events == [
        "run 1", "run 2", "violated 2", "run 3", "run 4", "violated 4", "run 5", "violated 5", "run 6",
        "minimize 4", "minimize 5",
    ]  # fmt: skip
    assert [failure.seed for failure in result.failures if failure.file] == [4, 5]
    assert named_seeds() == [4, 5, 2]
    assert (result.runs, result.planned_runs) == (6, 6)

    script.events.clear()
    monkeypatch.setattr("consensus_bench.lab.output_folder.has_foreign_code", lambda _: False)  # as if it were shipped
    assert script.soak().reused
    assert script.events == ["violated 2", "violated 4", "violated 5"]


@pytest.mark.parametrize(
    ("count", "seeds"), [(None, [3, 6, 4]), (0, []), (1, [3]), (4, [3, 6, 4, 2]), (9, [3, 6, 4, 2, 1, 5])]
)
def test_the_order_of_minimization(count, seeds):
    verdicts = [
        Verdict(seed=1, property="agreement", length=5),
        Verdict(seed=2, property="agreement", schedule=1, length=50),
        Verdict(seed=3, property="agreement", schedule=9, length=20),
        Verdict(seed=4, property="liveness", length=100),
        Verdict(seed=5, property="liveness", length=300),
        Verdict(seed=6, property="progress", schedule=2, length=5000),
        Verdict(seed=7, property="agreement", schedule=1, length=1, reproducible=False),
        Verdict(seed=8),
    ]
    assert [verdict.seed for verdict in shortest(verdicts, count)] == seeds


@pytest.mark.parametrize("mode", [(), ("--quiet",), ("--json",)])
def test_the_command_prints_each_violation_once_when_its_seed_finishes(mode, script):
    result = invoke(*ARGUMENTS, *mode)
    assert result.exit_code == 1
    assert printed_seeds(result.stderr) == [2, 4, 5]
    assert result.stderr.index("seed 2: why") < result.stderr.index("ran seed 3")
    assert printed_seeds(result.stdout) == []
    if mode == ("--quiet",):
        assert result.stdout == "out\n"
    if mode == ("--json",):
        assert len(json.loads(result.stdout)["violations"]) == 3


def test_the_progress_line_counts_the_violations(script, monkeypatch):
    minutes = iter(range(0, 6000, 60))
    monkeypatch.setattr(running, "log_progress", partial(running.log_progress, lambda: next(minutes)))
    lines = re.findall(r"^(\d) of 6 runs, (?:(\d) with)?", invoke(*ARGUMENTS).stderr, re.MULTILINE)
    assert lines == [("1", ""), ("2", "1"), ("3", "1"), ("4", "2"), ("5", "3")]


def test_fail_fast_claims_only_the_runs_that_it_made(script):
    result = invoke(*ARGUMENTS, "--fail-fast", "--json")
    assert result.exit_code == 1
    assert script.events == ["run 1", "run 2", "minimize 2"]
    output = json.loads(result.stdout)
    assert (output["runs"], output["summary"]["runs"], output["planned_runs"]) == (2, 2, 6)
    manifest = consensus_bench.load(OUT).manifest
    assert (manifest["complete"], manifest["runs"], manifest["planned_runs"]) == (False, 2, 6)
    assert pd.read_csv(OUT / "runs.csv")["seed"].tolist() == [1, 2]
    assert "1 of 2 runs" in summary()


@pytest.mark.slow
def test_a_soak_that_stopped_at_its_first_violation_resumes(script):
    first = script.soak(fail_fast=True, out=None)
    script.events.clear()
    assert script.soak(fail_fast=True, out=None).runs == 2
    assert script.events == ["violated 2", "minimize 2"]

    script.events.clear()
    resumed = script.soak(out=None)
    assert resumed.folder == first.folder
    assert script.events[:2] == ["violated 2", "run 3"]
    whole = script.soak()
    assert (resumed.summary, resumed.failures) == (whole.summary, whole.failures)


@pytest.mark.parametrize(
    ("event", "runs", "seeds"), [("run 2", 1, []), ("run 5", 4, [2, 4]), ("minimize 5", 6, [4, 2, 5])]
)
def test_an_interruption_keeps_the_findings(event, runs, seeds, script):
    script.stops[event] = KeyboardInterrupt()
    result = invoke(*ARGUMENTS)
    assert result.exit_code == 130
    assert named_seeds() == seeds
    assert (str(OUT / "summary.md") in result.stderr) == bool(seeds)
    assert (OUT / "failures/seed-4.txt").exists() == (event == "minimize 5")
    manifest = consensus_bench.load(OUT).manifest
    assert (manifest["complete"], manifest["runs"], manifest["summary"]["runs"]) == (False, runs, runs)

    again = invoke(*ARGUMENTS)
    assert (again.exit_code, printed_seeds(again.stderr)) == (1, [2, 4, 5])
    assert [script.events.count(f"run {seed}") for seed in range(1, 7)] == [1] * 6
    assert consensus_bench.load(OUT).manifest["complete"]


def test_an_interruption_before_the_first_verdict_writes_no_summary(script):
    script.stops["run 1"] = KeyboardInterrupt()
    with pytest.raises(Interrupted):
        script.soak(fail_fast=True)
    assert not (OUT / "summary.md").exists()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("event", "headline", "seeds"), [("run 4", "1 of 2", [2]), ("minimize 4", "3 of 5", [2, 4, 5])]
)
def test_a_process_that_dies_has_already_written_its_findings(event, headline, seeds, script):
    script.stops[event] = SystemExit()
    with pytest.raises(SystemExit):
        script.soak()
    assert named_seeds() == seeds
    assert f"{headline} runs" in summary()
    assert script.soak().runs == 6


def test_the_callback_must_be_a_function():
    with pytest.raises(ConfigError, match="on_violation"):
        consensus_bench.soak("raft", on_violation=True)


@pytest.fixture
def broken_protocol():
    """A protocol in a file whose relative path needs quotes."""
    Path("my work").mkdir()
    shutil.copy(ROOT / "docs/examples/mini_raft.py", "my work/it's.py")
    with Path("my work/it's.py").open("a", encoding="utf-8") as file:
        file.write(BUG)
    return "my work/it's.py:Hasty"


@pytest.mark.slow
@pytest.mark.xslow
def test_workers_stop_at_the_first_violation(broken_protocol):
    seen = []
    result = consensus_bench.soak(broken_protocol, runs=500, jobs=2, shrink=0, fail_fast=True, on_violation=seen.append)
    assert sorted(seen, key=lambda failure: failure.seed) == result.failures != []
    assert result.runs == len(result.results) < result.planned_runs == 500


@pytest.mark.slow
@pytest.mark.xslow
def test_the_diagram_is_named_and_the_view_command_runs_as_printed(broken_protocol, monkeypatch):
    monkeypatch.setattr("consensus_bench.checking.soak.failures.SHRINK_RUNS", 2)
    skip_rendering(monkeypatch)
    result = invoke("soak", broken_protocol, "--fail-fast", "--replicas", 3, "--jobs", 1, "--out", "the soak")
    [diagram] = re.findall(r"diagram: (.+)", result.stderr)
    assert Path(diagram).stat().st_size > 0
    [view] = re.findall(r"consensus-bench (view .+)", result.stderr)
    assert invoke(*shlex.split(view)).exit_code == 0
    text = Path("the soak/summary.md").read_text(encoding="utf-8")
    assert view in text and Path(diagram).name in text
    assert texts_in(consensus_bench.load("the soak").first_screen())[1].endswith(view)
