"""Shipped hosts are built once into the user's cache. A script stands in for the toolchain."""

import os
import re
from concurrent.futures import ThreadPoolExecutor

import pytest

from consensus_bench.contract import ConfigError
from consensus_bench.contract.registry import find_protocol
from consensus_bench.hosted import build
from consensus_bench.hosted.build import SOURCES, Recipe, built
from consensus_bench.scenario import catalogue

RECIPE = Recipe("etcd-raft", "go.etcd.io/raft/v3")
GO = """#!/bin/sh
echo "$@" >> "$0.calls"
case $1 in
build) test -z "$BROKEN" || { printf 'go: downloading x\\n./node.go:1:2: undefined: y\\n' >&2; exit 1; }; echo > host;;
list) echo v3.7.0;;
esac
"""


@pytest.fixture
def calls(tmp_path, monkeypatch):
    """Install the script, and return a function that lists its calls with a given subcommand."""
    (tmp_path / "go").write_text(GO)
    (tmp_path / "go").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}{os.pathsep}{os.environ['PATH']}")
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    return lambda name: [line for line in (tmp_path / "go.calls").read_text().splitlines() if line.startswith(name)]


def test_concurrent_users_share_one_build(calls, tmp_path, capsys):
    with ThreadPoolExecutor(3) as pool:
        [(program, version)] = set(pool.map(built, [RECIPE] * 3))
    assert program.is_relative_to(tmp_path / "cache")
    assert (version, len(calls("build"))) == ("3.7.0", 1)
    assert capsys.readouterr().err.count("note: building") == 1


def test_each_version_and_each_state_of_a_checkout_has_its_own_build(calls, tmp_path):
    (checkout := tmp_path / "raft").mkdir()
    programs = [built(RECIPE), built(RECIPE._replace(version="3.6.0"))]
    for text in ("a", "b", "a"):
        (checkout / "raft.go").write_text(text)
        programs.append(built(RECIPE._replace(checkout=checkout)))
    assert len(set(programs)) == len(calls("build")) == 4
    assert [call.rpartition("v3")[2] for call in calls("mod")] == [".6.0", f"={checkout}", f"={checkout}"]


def test_a_failed_build_names_its_cause_and_is_tried_again(calls, monkeypatch):
    monkeypatch.setenv("BROKEN", "1")
    with pytest.raises(ConfigError, match=r"undefined: y; see .*build.log"):
        built(RECIPE)
    monkeypatch.delenv("BROKEN")
    assert built(RECIPE)[0].exists()


@pytest.mark.parametrize(
    ("log", "shown"),
    [
        ("go: downloading go.etcd.io/raft/v3 v3.7.0\n", []),
        ("go: downloading x v1\ninternal/abi\ngo.etcd.io/raft/v3\n", ["go.etcd.io/raft/v3", "2", "42"]),
        (" Downloading crates ...\n  Downloaded raft v0.7.0\n", []),
        ("   Compiling libc v0.2.1\nwarning: unused\n   Compiling host v1.0.0 (/a b)\n", ["host", "2", "42"]),
    ],
)
def test_progress_names_and_counts_the_packages(tmp_path, log, shown):
    (tmp_path / "log").write_text(log)
    found = re.findall(r"compiling (\S+), package (\d+) of at most (\d+)", build._progress(tmp_path / "log", 42))
    assert [part for each in found for part in each] == shown


def test_an_unusable_cache_is_reported(calls, tmp_path):
    (tmp_path / "cache").touch()
    with pytest.raises(ConfigError, match="XDG_CACHE_HOME"):
        built(RECIPE)


def test_a_cache_that_cannot_be_searched_is_reported(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / ("x" * 300)))  # unlike permissions, this stops root too
    with pytest.raises(ConfigError, match="XDG_CACHE_HOME"):
        built(RECIPE)


def test_an_unreadable_checkout_is_reported(tmp_path):
    with pytest.raises(ConfigError, match=r"cannot read .*removed"):
        built(RECIPE._replace(checkout=tmp_path / "removed"))


@pytest.mark.parametrize(
    ("name", "has", "needs"), [("lib-etcd-raft", "Cargo.toml", "go.mod"), ("lib-raft-rs", "go.mod", "Cargo.toml")]
)
def test_a_checkout_must_be_in_the_language_of_its_host(tmp_path, name, has, needs):
    (tmp_path / has).touch()
    with pytest.raises(ConfigError, match=f"a folder with {needs}"):
        find_protocol(f"{name}@{tmp_path}")
    (tmp_path / needs).touch()
    assert find_protocol(f"{name}@{tmp_path}").name == name


def test_only_running_a_library_needs_its_toolchain(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setattr(build, "find_tool", lambda name: None)
    assert catalogue.protocols()["lib-etcd-raft"]["options"]["max_inflight"]["default"] == 512
    with pytest.raises(ConfigError, match="install Go"):
        built(RECIPE)
    assert list(tmp_path.iterdir()) == []


def test_lock_files_name_only_the_public_registry():
    for file in (*SOURCES.glob("*/go.*"), *SOURCES.glob("*/Cargo.*")):
        places = set(re.findall(r"""\w+://[^\s"]+|(?<=[\s"])/\w[^\s"]*""", file.read_text(encoding="utf-8")))
        assert places <= {"https://github.com/rust-lang/crates.io-index"}, file
