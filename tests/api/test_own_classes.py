"""Protocol classes defined in a notebook or script can be benchmarked, and loaded runs display a summary."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import nbformat
import pytest
import run_folder
from blank_figures import skip_rendering
from nbclient import NotebookClient

import consensus_bench
from consensus_bench.checking.soak.campaign import Soak, run_soak
from consensus_bench.contract import ConfigError
from consensus_bench.contract.registry import find_protocol
from consensus_bench.lab.user_protocols import definition_of, spec_of
from consensus_bench.report.comparison_folder import load as load_comparison

EXAMPLE = Path(__file__).parents[2] / "docs" / "examples" / "fixed_primary.py"
OLDER = Path(__file__).parents[1] / "report" / "older"
WORKER_SCRIPT = """
import msgspec
from consensus_bench.lab.lab import Lab
from consensus_bench.lab.workers import Processes
class Task(msgspec.Struct, frozen=True):
    number: int
    weight: float = 1.0
def work(store, task):
    return store.result(str(task.number), int, lambda: task.number ** 2)
if __name__ == "__main__":
    with Lab(workers=Processes(2)) as lab:
        print(lab.map(work, [Task(3), Task(4)]))
"""
SHORT = "duration=1, warmup=0.2, seeds=2, load_rates=[], conflict_levels=[], workload={'clients': 1}, jobs=2"


@pytest.mark.slow
@pytest.mark.xslow
def test_a_class_defined_in_a_notebook_can_be_benchmarked(tmp_path: Path) -> None:
    """The class uses message types from another cell. Extracting it must not rerun unrelated statements.

    The notebook uses the compiled engine if one is installed.
    """
    text = EXAMPLE.read_text(encoding="utf-8")
    split = text.index("class FixedPrimary")
    cells = [
        text[:split],
        "import time, consensus_bench\nstarted = time.time()\n%who_ls",
        text[split:],
        f"done = consensus_bench.compare(protocols=['raft', FixedPrimary], {SHORT}, out='run')\n"
        "assert len(done.summary) and 'figure' in dir(done)\ndone",
        "consensus_bench.load('run')",
    ]
    notebook = nbformat.v4.new_notebook(cells=[nbformat.v4.new_code_cell(cell) for cell in cells])
    environment = {**os.environ, "CONSENSUS_BENCH_PURE": ""}
    NotebookClient(notebook, timeout=300, resources={"metadata": {"path": str(tmp_path)}}).execute(env=environment)
    for cell in notebook.cells[-2:]:
        shown = cell.outputs[-1].data["text/html"]
        assert "checks passed" in shown and "fixed-primary" in shown and "<svg" in shown
    (kept,) = (tmp_path / "results/runs/protocols").iterdir()
    assert find_protocol(f"{kept}:FixedPrimary").__name__ == "FixedPrimary"
    assert "started" not in kept.read_text(encoding="utf-8")


@pytest.mark.slow
@pytest.mark.xslow
def test_a_script_needs_no_main_guard(tmp_path: Path) -> None:
    """Neither the worker processes nor loading the class run the script again."""
    end = f"print('once')\nprint(cb.compare(protocols=[FixedPrimary], {SHORT}, out='run').ok)\n"
    script = tmp_path / "mine.py"
    script.write_text(f"{EXAMPLE.read_text(encoding='utf-8')}\nimport consensus_bench as cb\n{end}", encoding="utf-8")
    done = subprocess.run([sys.executable, script], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert (done.stdout, done.stderr) == ("once\nTrue\n", "")


@pytest.mark.slow
def test_a_script_with_a_main_guard_can_define_worker_tasks(tmp_path: Path) -> None:
    script = tmp_path / "own.py"
    script.write_text(WORKER_SCRIPT, encoding="utf-8")
    done = subprocess.run([sys.executable, script], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert (done.stdout, done.stderr) == ("[9, 16]\n", "")


def test_a_definition_includes_exactly_its_dependencies() -> None:
    cells = [
        "from __future__ import annotations\nimport math, sys",
        "SIZE = 3\nUNUSED = print('again')",
        "SIZE = SIZE + math.floor(1.5)",
        "def helper():\n    return SIZE",
        "this is no Python",
        "class A: old = True",
        "@staticmethod\ndef other(): ...\nclass A:\n    # kept\n    def run(self): return helper(), A",
    ]
    text = definition_of("A", cells)
    assert "UNUSED" not in text and "old" not in text and "other" not in text and "# kept" in text
    names: dict[str, type] = {}
    exec(text, names)
    assert names["A"]().run()[0] == 4


def test_registered_classes_are_identified_by_name_and_others_by_file() -> None:
    assert spec_of(find_protocol("raft")) == "raft"
    assert spec_of(find_protocol(f"{EXAMPLE}:FixedPrimary")) == f"{EXAMPLE}:FixedPrimary"
    with pytest.raises(ConfigError, match="Replica"):
        consensus_bench.compare(protocols=[dict])


@pytest.mark.slow
@pytest.mark.xslow
def test_every_kind_of_run_loads_and_displays_its_summary(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    skip_rendering(monkeypatch)
    consensus_bench.elections(runs=20, out=tmp_path / "elections", jobs=1)
    run_soak(Soak(protocol="raft", runs=1, replicas=3), tmp_path / "soak", jobs=1)
    folders = {
        run_folder.write(tmp_path / "compare"): "passed",
        Path(shutil.copytree(OLDER / "failover", tmp_path / "failover")): "the leader crashes",
        tmp_path / "elections": "trials without a leader",
        tmp_path / "soak": "no violation",
    }
    for folder, shown in folders.items():
        run = consensus_bench.load(folder)
        assert run.folder == folder
        assert shown in run._repr_html_().lower() and shown in repr(run).lower()
    assert len(consensus_bench.load(tmp_path / "soak").runs) == 1
    with pytest.raises(ConfigError, match="`consensus-bench soak`"):
        load_comparison(tmp_path / "soak")
