"""What a user of Windows types is found, and saved in a form that every system reads."""

import sys
from pathlib import Path, PureWindowsPath
from types import SimpleNamespace

import pytest

from consensus_bench.api.keywords import plain
from consensus_bench.api.uncompiled import spec_to_check
from consensus_bench.contract import registry, text
from consensus_bench.inputs.manual import manual_root, with_installed_examples
from consensus_bench.scenario.input_names import with_forward_slashes
from consensus_bench.scenario.scenario import Scenario

PINGS = PureWindowsPath("C:/my data/pings.csv")


@pytest.fixture
def _windows(monkeypatch, tmp_path):
    monkeypatch.setattr(text, "sys", SimpleNamespace(platform="win32"))
    monkeypatch.chdir(tmp_path)


def settings_with(file):
    """Every setting that names a file, and text that only looks like one."""
    return {
        "topology": file,
        "prices": file,
        "protocols": ["raft", f"mine={file}:Mine"],
        "processes": (f"{file}:probe",),
        "workload": {"preset": file, "time_format": r"%Y\%m"},
        "profile": {"base": file, "sites": {"Tokyo": f"{file}#etcd-0"}},
        "vary": {"workload": [file], "profile.sites.Tokyo": [file], "raft.pattern": [r"\d"]},
        "points": [{"topology": file, "clients": 3}],
        "table": {"where": r"host=lab\one"},
        "options": {"mine": {"topology": r"\d"}},
    }


@pytest.mark.usefixtures("_windows")
def test_only_paths_get_forward_slashes():
    assert with_forward_slashes(settings_with(str(PINGS))) == settings_with("C:/my data/pings.csv")


@pytest.mark.skipif(sys.platform == "win32", reason="a backslash separates folders")
def test_elsewhere_a_backslash_is_part_of_a_name():
    assert with_forward_slashes(settings_with(r"a\b.csv")) == settings_with(r"a\b.csv")


@pytest.mark.usefixtures("_windows")
def test_a_scenario_and_its_command_have_forward_slashes():
    scenario = Scenario.of(plain({"topology": PureWindowsPath("data/pings.csv")}))
    assert scenario.identity()["topology"] == "data/pings.csv"
    assert "--topology data/pings.csv" in scenario.command_line()


@pytest.mark.usefixtures("_windows")
def test_a_checked_protocol_has_forward_slashes():
    assert spec_to_check(r"data\mine.py:Mine") == "data/mine.py:Mine"


@pytest.mark.usefixtures("_windows")
@pytest.mark.parametrize("target", [r"data\mine.py", "data/mine.py"])
def test_code_that_a_file_names_is_announced_with_either_separator(capsys, target):
    registry.named_in(Path("theirs.toml"), [r"data\mine.py:Mine"])
    registry.announce_import(target)
    assert "theirs.toml" in capsys.readouterr().err


@pytest.mark.usefixtures("_windows")
@pytest.mark.parametrize("given", [str(PureWindowsPath("docs/examples/map.toml")), r".\docs\examples/map.toml"])
def test_an_example_is_found_with_either_separator(given):
    assert Path(with_installed_examples(given)) == manual_root() / "docs" / "examples" / "map.toml"
