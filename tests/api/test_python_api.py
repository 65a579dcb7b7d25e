"""The functions of the Python API: their examples, their results and their use in a notebook."""

import doctest
import inspect
import json
import os
import re
import subprocess
import sys
from base64 import b64decode
from pathlib import Path
from xml.etree import ElementTree

import pandas as pd
import pytest
from blank_figures import skip_rendering, skip_reports
from checking_helpers import slow_except
from click.testing import CliRunner

import consensus_bench
from consensus_bench import ConfigError
from consensus_bench.cli import group

ROOT = Path(__file__).parents[2]
BROKEN = "consensus_bench.checking.attacks.rules.basic_paxos:UnsafeNoPhase1"
SITES = "Virginia,Oregon,Dublin"
TINY = {"protocols": ["raft"], "sites": SITES, "clients": 1, "runs": 1, "duration": 2, "no_sweeps": True}


@pytest.fixture(autouse=True)
def in_one_process_and_an_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("consensus_bench.lab.cpu_limit.cores", lambda: 1)


def run_example(name):
    """Run a function's docstring example and return its variable ``result``."""
    doc = getattr(consensus_bench, name).__doc__
    test = doctest.DocTestParser().get_doctest(doc, {"consensus_bench": consensus_bench}, name, None, 0)
    failed, attempted = doctest.DocTestRunner().run(test, clear_globs=False)
    assert attempted and not failed
    return test.globs.get("result")


@pytest.mark.xslow
@pytest.mark.parametrize(
    ("name", "table", "column"),
    [
        pytest.param("compare", "summary", "p99_ms", marks=pytest.mark.slow),
        pytest.param("throughput", "summary", "bottleneck", marks=pytest.mark.slow),
        pytest.param("failover", "failover", "unavailable_ms", marks=pytest.mark.slow),
        ("elections", "results", "elect_ms"),
        pytest.param("plan", "deployments", "mean_ms", marks=pytest.mark.slow),
        pytest.param("study", "results", "mean_ms", marks=pytest.mark.slow),
        ("explore", "steps", "event"),
    ],
)
def test_example_returns_a_frame_a_figure_and_html(name, table, column, monkeypatch):
    skip_rendering(monkeypatch)
    result = run_example(name)
    assert getattr(result, table)[column].notna().any()
    assert result.figure().axes[0].has_data()
    assert re.search("<table|<img", result._repr_html_())


@pytest.mark.parametrize("name", ["load", "replay", "check_history", "play_moves"])
def test_example(name):
    run_example(name)


@pytest.mark.slow
def test_soak_example():
    result = run_example("soak")
    pd.testing.assert_frame_equal(result.results, consensus_bench.load(result.folder).runs)
    assert '<p class="result">' in result._repr_html_() and len(repr(result)) < 400


@pytest.mark.slow
@pytest.mark.xslow
def test_plot_example_and_its_files():
    plot = consensus_bench.plot(run_example("plot"), "conflict", label={"epaxos": "Ours"}, width=5, out="figures")
    assert plot.figure().get_figwidth() == 5 and "Ours" in plot._repr_html_()
    assert [file.suffix for file in plot.files if file.is_file()] == [".pdf", ".svg", ".png", ".tex"]
    assert pd.read_csv(plot.csv_file)["mean_ms"].tolist() == pytest.approx(plot.points["mean_ms"].tolist(), abs=0.01)


@pytest.mark.slow
def test_the_cli_reuses_results_written_by_the_api(monkeypatch):
    skip_reports(monkeypatch)
    result = consensus_bench.compare(**TINY, limits={"raft": {"p99_ms": 1}}, out="run")
    assert result.ok and result.exceeded
    Path("compare.toml").write_text("limits = ['p99_ms=1']\n" + Path("run/scenario.toml").read_text())
    done = CliRunner().invoke(group, "run compare.toml --out run --json", catch_exceptions=False)
    assert done.exit_code == 1
    assert json.loads(done.stdout)["summary"][0]["p99_ms"] in result.summary["p99_ms"].tolist()


def test_a_process_may_be_a_function():
    from consensus_bench.examples import replication_lag

    assert consensus_bench.compare(**TINY, processes=[replication_lag]).metrics["value"].max() > 0


def test_reaching_the_state_limit_is_not_a_pass():
    result = consensus_bench.explore("basic-paxos", states=10, property="agreement")
    assert (result.ok, result.inconclusive, result.exhaustive, result.violation) == (False, True, False, None)
    assert result.report.always == ["agreement"] and result.steps.empty
    with pytest.raises(ConfigError, match="counterexample"):
        result.figure()


@pytest.mark.slow
def test_a_compiled_process_checks_in_a_child_process(monkeypatch):
    expected = consensus_bench.explore(BROKEN)
    monkeypatch.setattr(consensus_bench, "IS_COMPILED", True)
    monkeypatch.setattr("consensus_bench.checking.IS_COMPILED", True)
    assert consensus_bench.explore(BROKEN).trace == expected.trace
    with pytest.raises(ConfigError, match="proposers"):
        consensus_bench.explore(BROKEN, proposers=9)


@pytest.mark.parametrize(("writes", "counts"), [(1, "1 operation on 1 key"), (2, "2 operations on 1 key")])
def test_a_history_counts_its_operations_and_keys(writes, counts):
    events = [{"process": 0, "type": kind, "f": "write", "value": 1} for kind in ("invoke", "ok") * writes]
    Path("history.json").write_text("\n".join(map(json.dumps, events)))
    result = consensus_bench.check_history("history.json")
    assert f"({counts}," in repr(result) and "on 1 key;" in result.check.detail


def test_a_history_keeps_its_values_and_escapes_them():
    events = [
        ("invoke", "write", 2**62 + 1),
        ("ok", "write", 2**62 + 1),
        ("invoke", "read", None),
        ("ok", "read", "<b>"),
    ]
    lines = [json.dumps({"process": 0, "type": kind, "f": f, "value": value}) for kind, f, value in events]
    Path("history.json").write_text("\n".join(lines))
    result = consensus_bench.check_history("history.json", initial=0)
    assert not result.ok and result.operations["value"][0] == 2**62 + 1
    assert result.involved["answered"].max() == 4
    assert "&lt;b&gt;" in result._repr_html_()


@pytest.mark.parametrize(
    ("name", "arguments", "cause"),
    [
        ("explore", {"protocol": "raft", "requests": "everywhere"}, "requests"),
        ("explore", {"protocol": "raft", "crashes": 1.5}, "crashes"),
        ("explore", {"protocol": "raft", "after": "trace.json", "replicas": 5}, "replicas"),
        ("explore", {"protocol": dict}, "Replica"),
        ("soak", {"protocol": "raft", "options": {"epaxos": {"thrifty": True}}}, "epaxos"),
        ("elections", {"election_timeout": "100,200,300"}, "LOW,HIGH"),
        ("plan", {"users": ["Tokyo"], "objective": "median"}, "objective"),
        ("check_history", {"file": "history.edn", "model": "queue"}, "model"),
        ("study", {"vary": {"clients": [1]}, "at": 2}, "kind"),
        ("compare", {"duration": object()}, "duration"),
        ("compare", {"scenario": ["raft", "epaxos"]}, "keywords"),
        ("compare", {"progress": True}, "progress"),
        ("elections", {"options": 5}, "options"),
        ("elections", {"jobs": -1}, "jobs"),
        ("soak", {"protocol": "raft", "jobs": -1}, "jobs"),
    ],
)
def test_invalid_arguments_are_rejected_before_any_work(name, arguments, cause):
    with pytest.raises(ConfigError, match=cause):
        getattr(consensus_bench, name)(**arguments)
    assert not list(Path().iterdir())


@pytest.mark.parametrize(
    "options",
    slow_except([{"thrifty": True}, {"raft": {"thrifty": True}}, ["raft.thrifty=true"]], {"raft": {"thrifty": True}}),
)
def test_compare_accepts_options_in_the_same_forms_as_soak(options):
    assert consensus_bench.compare(**TINY, options=options).manifest["options"]["raft"]["thrifty"] is True


@pytest.mark.slow
def test_plan_accepts_shares_as_a_series():
    shares, candidates = pd.Series({"Frankfurt": 1, "London": 9}), ["Frankfurt", "Dublin", "London"]
    result = consensus_bench.plan(shares, protocols=["raft"], candidates=candidates, no_proof=True)
    assert result.best.leader == "eu-west-2"


def test_importing_the_package_loads_no_library():
    code = "import sys, consensus_bench; print(*{'numpy', 'pandas', 'simpy', 'matplotlib', 'click'} & {*sys.modules})"
    assert subprocess.run([sys.executable, "-c", code], capture_output=True, check=True).stdout.split() == []


@pytest.mark.slow
@pytest.mark.xslow
def test_a_class_in_a_notebook_cell_is_model_checked():
    from nbclient import NotebookClient
    from nbformat.v4 import new_code_cell, new_notebook

    header = "class Mine(BasicPaxos):\n    __slots__ = ()\n"
    cells = [
        "import consensus_bench\nfrom consensus_bench.protocols.basic_paxos import BasicPaxos",
        f"{header}    def _choose_proposal(self): return self.client_command\n"
        "result = consensus_bench.explore(Mine)\nresult",
        "result.figure()",
        f"{header}consensus_bench.explore(Mine).ok",
        "result = consensus_bench.elections(runs=3, jobs=1)\nresult.write_report()\nresult.figure()",
    ]
    notebook = NotebookClient(new_notebook(cells=[*map(new_code_cell, cells)]), timeout=300).execute()
    broken, figure, repaired, after_report = (cell.outputs[-1].data for cell in notebook.cells[1:])
    diagram = ElementTree.fromstring(b64decode(re.search(r'base64,([^"]+)', broken["text/html"])[1]))
    assert "agreement" in broken["text/html"] and "Promise" in "".join(diagram.itertext())
    assert "image/svg+xml" in figure and "image/svg+xml" in after_report
    assert repaired["text/plain"] == "True"


@pytest.mark.slow
@pytest.mark.xslow
def test_mypy_sees_the_signatures():
    lines = [
        "import consensus_bench as cb",
        "rows: int = len(cb.compare(runs=2, seeds=2, read_percent=50).summary) + cb.explore('raft').states",
        "cb.compare(read_precent=50)",
        "cb.failover(heartbeat=b'fast')",
        "states: str = cb.explore('raft').states",
        "cb.comapre()",
    ]
    # Third-party packages are skipped, because analyzing them would take most of the time.
    options = ["--strict", "--no-site-packages", "--ignore-missing-imports", "--follow-imports=silent"]
    command = [sys.executable, "-m", "mypy", *options, "-c", "\n".join(lines)]
    done = subprocess.run(command, env=os.environ | {"MYPYPATH": str(ROOT)}, capture_output=True, text=True)
    assert re.findall(r":(\d+): error", done.stdout) == ["3", "4", "5", "6"], done.stdout + done.stderr


@pytest.mark.parametrize("name", consensus_bench.__all__)
def test_a_notebook_can_show_each_signature(name):
    """``inspect.signature`` evaluates annotations, so a class that only type checkers import must be in quotes."""
    public = getattr(consensus_bench, name)
    members = inspect.getmembers(public, inspect.isfunction) if isinstance(public, type) else [(name, public)]
    assert all(inspect.signature(member) for key, member in members if callable(member) and not key.startswith("_"))
