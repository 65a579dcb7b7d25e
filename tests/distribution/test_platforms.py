"""The package works on a system without Unix's modules, and Git never converts its line endings."""

import ast
import shutil
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import psutil
import pytest

from consensus_bench.contract import ConfigError
from consensus_bench.hosted import build, process
from consensus_bench.scenario import memory_limit

ROOT = Path(__file__).parents[2]
UNIX_ONLY = {"curses", "fcntl", "grp", "posix", "pty", "pwd", "readline", "resource", "syslog", "termios", "tty"}
WITHOUT_RESOURCE = """
import sys
sys.modules["resource"] = None
from consensus_bench import *
from consensus_bench.cli import main
sys.argv[1:] = ["live", "--protocols", "raft"]
main()
"""


def test_no_module_needs_unix_to_be_imported():
    found = []
    for path in (path for folder in ("consensus_bench", "protocols") for path in (ROOT / folder).rglob("*.py")):
        text = path.read_text(encoding="utf-8")
        if not any(f"import {name}" in text or f"from {name}" in text for name in UNIX_ONLY):
            continue  # parsing is slow
        for node in ast.parse(text).body:
            if isinstance(node, ast.Import):
                found += [(path.name, each.name) for each in node.names if each.name in UNIX_ONLY]
            elif isinstance(node, ast.ImportFrom) and node.module in UNIX_ONLY:
                found.append((path.name, node.module))
    assert found == []


@pytest.mark.slow
def test_without_resource_every_name_imports_and_live_is_refused(tmp_path):
    done = subprocess.run([sys.executable, "-c", WITHOUT_RESOURCE], cwd=tmp_path, capture_output=True, text=True)
    (line,) = done.stderr.splitlines()
    assert done.returncode == 2 and "WSL" in line


@pytest.mark.skipif(not (shutil.which("git") and (ROOT / ".git").exists()), reason="needs a Git checkout")
def test_a_checkout_on_windows_has_the_stored_bytes():
    def git(*arguments):
        command = ["git", "-c", "core.autocrlf=true", "cat-file", *arguments]
        return subprocess.run(command, cwd=ROOT, capture_output=True, check=True).stdout

    for name in ("results/reference/report.md", "consensus_bench/__init__.py", "topologies/aws-2025.csv", "Makefile"):
        assert git("--filters", f"HEAD:{name}") == git("blob", f"HEAD:{name}")


def test_windows_has_the_machines_memory(monkeypatch):
    monkeypatch.setattr(memory_limit, "sys", SimpleNamespace(platform="win32"))
    monkeypatch.setattr(psutil, "virtual_memory", lambda: SimpleNamespace(total=8e9))
    assert memory_limit.memory_limit() == 8e9


def test_a_library_is_refused_before_it_is_built(monkeypatch):
    monkeypatch.setattr(process, "os", SimpleNamespace(name="nt"))
    with pytest.raises(ConfigError, match="WSL"):
        build.built(build.Recipe("etcd-raft", "go.etcd.io/raft/v3"))
