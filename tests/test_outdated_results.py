"""A result is outdated exactly if its inputs changed, and a sample makes it current only if its outcome is the same."""

import json
import re
import subprocess

import pandas as pd
import pytest
from PIL import Image

from tools.results import outdated, speed
from tools.results.pages import RESULTS, ROOT

SAMPLE = 'cp "$PYTHONPATH/table.csv" .'


@pytest.fixture
def repository(tmp_path, monkeypatch):
    """A repository with one commit, whose result ``mine`` is current and depends on generator.py."""
    for name, text in {"generator.py": "", "table.csv": "a\n1\n", "inputs.json": "{}"}.items():
        (tmp_path / name).write_text(text)
    script = "git init -q && git add . && git -c user.name=a -c user.email=a@example.com commit -qm a"
    subprocess.run(script, shell=True, cwd=tmp_path, check=True)
    monkeypatch.setattr(outdated, "ROOT", tmp_path)
    monkeypatch.setattr(outdated, "RECORD", tmp_path / "inputs.json")
    monkeypatch.setattr(outdated, "EVERY_RUN", ("examples",))
    monkeypatch.setattr(outdated, "INPUTS", {"mine": outdated.Inputs(files=("generator.py",))})
    outdated.record_generated("mine")
    return tmp_path


def test_every_result_is_recorded_by_its_target_and_its_input_files_exist():
    makefile = (RESULTS / "Makefile").read_text(encoding="utf-8")
    names = re.search(r"RESULTS := ((?:.*\\\n)*.*)", makefile)[1].replace("\\", "").split()
    recording = re.findall(r"^([a-z-]+):.*\n(?:\t.*\n)*\t\$\(RECORD\)\n", makefile, re.MULTILINE)
    assert set(names) == set(recording) == set(outdated.INPUTS) == set(json.loads(outdated.RECORD.read_bytes()))
    assert [files for inputs in outdated.INPUTS.values() for files in inputs.files if not any(ROOT.glob(files))] == []


def test_only_an_input_outdates_a_result(repository):
    (repository / "report.py").write_text("edited")
    assert outdated.outdated() == {}
    (repository / "generator.py").write_text("edited")
    assert list(outdated.outdated()) == ["mine"]


def test_an_identical_sample_makes_a_result_current(repository):
    (repository / "generator.py").write_text("edited")
    (repository / "table.csv").write_text("a,new\n1,2\n")
    outdated.verify(["mine"], SAMPLE)
    assert outdated.outdated() == {}
    assert json.loads(outdated.RECORD.read_bytes())["mine"]["sample"] == SAMPLE


@pytest.mark.parametrize("sample", [SAMPLE, 'cat "$PYTHONPATH/table.csv"', "true", "echo same; false"])
def test_a_different_empty_or_failing_sample_verifies_nothing(repository, sample):
    (repository / "generator.py").write_text("edited")
    (repository / "table.csv").write_text("a\n2\n")
    with pytest.raises(SystemExit):
        outdated.verify(["mine"], sample)
    assert list(outdated.outdated()) == ["mine"]


def test_make_passes_a_sample_on_as_it_was_typed(tmp_path):
    sample = 'cat "$PYTHONPATH/table.csv" $(ls)'
    no_install = [f"VENV={tmp_path}", f"--old-file={tmp_path}/.installed"]
    echo = "GENERATE=printenv SAMPLE; true "
    command = ["make", "--silent", "--no-print-directory", *no_install, "verify", f"SAMPLE={sample}", echo]
    assert subprocess.check_output(command, cwd=ROOT, text=True) == f"{sample}\n"


def test_a_result_of_uncommitted_code_cannot_be_verified(repository):
    (repository / "protocols").write_text("edited")
    outdated.record_generated("mine")
    with pytest.raises(SystemExit, match="uncommitted"):
        outdated.verify(["mine"], SAMPLE)


@pytest.mark.parametrize("after", [{}, {"t": pd.DataFrame({"b": [1]})}, {"t": pd.DataFrame({"a": [1, 1]})}])
def test_a_lost_table_or_column_and_an_added_row_are_differences(after):
    assert outdated.first_difference({"t": pd.DataFrame({"a": [1]})}, after) == "t (a)"


def test_compression_would_rewrite_no_committed_figure():
    def mode(path):
        with Image.open(path) as image:
            return image.mode

    figures = [path for path in RESULTS.glob("*/figures/*.png") if "runs" not in path.relative_to(RESULTS).parts]
    assert {mode(path) for path in figures} == {"P"}


def test_the_protocols_take_turns_when_their_speed_is_measured(monkeypatch):
    order = []
    monkeypatch.setattr(speed, "world_of", lambda case, commits: order.append(case.protocol))
    monkeypatch.setattr(speed, "_cost", lambda world, clients: 100 - len(order))
    assert speed.measure(1000, 5) == {"multi-paxos": 93, "raft": 92, "epaxos": 91}
    assert order == [*speed.PROTOCOLS] * 3
