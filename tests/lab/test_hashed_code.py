"""The code hash covers what determines a run's numbers, and the import linter's contracts speak of the same code."""

import os
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from consensus_bench.contract import ConfigError
from consensus_bench.lab import hashed_code
from consensus_bench.lab.hashed_code import (
    CHECKERS,
    EVERY_RUN,
    LIVE,
    PLANNER,
    REPRODUCE,
    hash_modules,
    hash_running,
)

ROOT = Path(__file__).parents[2]
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))
CONTRACTS = {contract["name"]: contract for contract in PROJECT["tool"]["importlinter"]["contracts"]}
STUDY = """
import sys, consensus_bench
def stop_early(finished, planned, share):
    print(finished, flush=True)
    if finished == int(sys.argv[1]):
        raise KeyboardInterrupt
try:
    consensus_bench.study({"clients": [1, 2, 3]}, sites="Virginia,Ohio,Montreal", protocols=["raft"], runs=1,
                          duration=1.2, jobs=1, out="study", progress=stop_early)
except KeyboardInterrupt:
    pass
except consensus_bench.ConfigError:
    print("refused")
"""


def relative(module):
    return module.removeprefix("consensus_bench.").removesuffix(".*")


def is_within(module, names):
    return any(f"{module}.".startswith(f"{name}.") for name in names)


@pytest.mark.parametrize(
    ("contract", "hashed"),
    [("every run", EVERY_RUN), ("checkers", CHECKERS), ("live", LIVE), ("planner", PLANNER), ("reproduce", REPRODUCE)],
)
def test_every_module_is_hashed_or_forbidden(contract, hashed):
    rule = CONTRACTS[f"hash: {contract}"]
    assert sorted(map(relative, rule["source_modules"])) == sorted(hashed)
    assert not rule.get("allow_indirect_imports")
    known = [*EVERY_RUN, *hashed, *map(relative, rule["forbidden_modules"])]
    package = ROOT / "consensus_bench"
    modules = {".".join(path.relative_to(package).with_suffix("").parts) for path in package.rglob("*.py")}
    others = {module for module in modules if not is_within(module, known)}
    assert others <= {"__init__", "__main__", "checking.__init__", "planner.__init__", "reproduce.__init__"}


def test_every_entry_point_is_hashed():
    targets = [target for group in PROJECT["project"]["entry-points"].values() for target in group.values()]
    assert len(targets) > 10
    assert [target for target in targets if not is_within(relative(target.partition(":")[0]), EVERY_RUN)] == []


def test_the_hash_follows_contents_and_names_of_the_listed_files_only(tmp_path, monkeypatch):
    monkeypatch.setattr(hashed_code, "PACKAGE", tmp_path)
    (tmp_path / "package/inner").mkdir(parents=True)
    hashes = []
    for name in ("module", "package/inner/a", "package/b", "other", "package_too"):
        (tmp_path / f"{name}.py").write_text("")
        hashes.append(hash_modules(["module", "package"]))
    assert [hashes.index(each) for each in hashes] == [0, 1, 2, 2, 2]
    assert hash_modules(["module", "package"], "input") not in hashes
    (tmp_path / "module.py").write_text("edited")
    assert hash_modules(["module", "package"]) not in hashes


def test_an_edit_of_a_commands_own_modules_asks_for_a_restart(tmp_path, monkeypatch):
    monkeypatch.setattr(hashed_code, "PACKAGE", tmp_path)
    (tmp_path / "running.py").write_text("")
    assert hash_running(("running",), "a") == hash_running(("running",), "a") != hash_running(("running",), "b")
    (tmp_path / "running.py").write_text("edited")
    with pytest.raises(ConfigError, match="restart Python"):
        hash_running(("running",), "a")


@pytest.mark.slow
@pytest.mark.xslow
def test_a_study_resumes_after_an_edit_of_a_report_but_not_of_a_protocol_or_a_metric(tmp_path):
    package = shutil.copytree(ROOT / "consensus_bench", tmp_path / "consensus_bench")
    shutil.copytree(ROOT / "topologies", tmp_path / "topologies")

    def study(stop_after, edited):
        source = (package / edited).read_bytes()
        (package / edited).write_bytes(source + b"# edited\n")
        command = [sys.executable, "-c", STUDY, str(stop_after)]
        printed = subprocess.check_output(command, cwd=tmp_path, env=os.environ | {"PYTHONPATH": str(tmp_path)})
        (package / edited).write_bytes(source)
        return printed.decode().split()

    assert study(1, "cli/study.py") == ["0", "1"]
    assert study(2, "report/study/page.py") == ["1", "2"]
    assert study(3, "protocols/raft/core.py") == ["refused"]
    assert study(3, "measure/metrics/latency.py") == ["refused"]
