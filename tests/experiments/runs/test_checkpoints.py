"""Checkpoints: locking, resuming and interruption."""

from __future__ import annotations

import os
import pickle
import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import msgspec
import pytest

from consensus_bench.contract import ConfigError
from consensus_bench.experiments.runs import checkpoints as module
from consensus_bench.lab.lock import is_unlocked, locked
from consensus_bench.lab.output_folder import new_folder
from consensus_bench.lab.pool import _sigint_deferred

SCENARIO: dict[str, Any] = {"name": "x"}


class Number(msgspec.Struct, frozen=True):
    value: int


def parts_in(folder: Path, code: str = "code") -> Checkpoints[Number]:
    return Checkpoints(folder, SCENARIO, code, Number)


def test_checkpoints_survive_reopening_unless_the_code_changed(tmp_path: Path) -> None:
    with parts_in(tmp_path / "run") as parts:
        parts.save("a", Number(1))
    with parts_in(tmp_path / "run") as again:
        assert again.result("a") == Number(1)
        assert again.created == parts.created
    with parts_in(tmp_path / "run", code="other code") as other:
        assert other.result("a") is None


def test_a_locked_folder_is_rejected(tmp_path: Path) -> None:
    with parts_in(tmp_path / "run") as parts:
        parts.save("a", Number(1))
        with pytest.raises(ConfigError, match="locked"), parts_in(tmp_path / "run"):
            pass
        assert parts.result("a") == Number(1)
    with parts_in(tmp_path / "run") as again:
        assert again.result("a") == Number(1)


def test_only_shards_share_the_lock(tmp_path: Path) -> None:
    held = [acquire_lock(tmp_path, shared=True), acquire_lock(tmp_path, shared=True)]
    with pytest.raises(ConfigError, match="locked"):
        acquire_lock(tmp_path)
    for lock in held:
        assert lock is not None
        os.close(lock)
    lock = acquire_lock(tmp_path)
    assert lock is not None
    os.close(lock)


@pytest.mark.parametrize(("first", "second"), [(False, False), (False, True), (True, False)])
def test_without_flock_only_shards_share_a_folder(tmp_path, monkeypatch, first, second):
    monkeypatch.setattr(module, "_lock", lambda folder, shared: None)
    monkeypatch.setattr(module.tempfile, "tempdir", str(tmp_path))
    folder = tmp_path / "run"
    with locked(folder, shared=first), pytest.raises(ConfigError, match="locked"), locked(folder, shared=second):
        pass
    with locked(folder, shared=True), locked(folder, shared=True):
        assert not is_unlocked(folder)
    assert is_unlocked(folder)


def test_an_error_releases_the_folder(tmp_path: Path) -> None:
    with pytest.raises(KeyboardInterrupt), parts_in(tmp_path / "run"):
        raise KeyboardInterrupt
    with parts_in(tmp_path / "run"):
        pass


def test_a_worker_saves_into_the_folder_that_another_process_holds(tmp_path: Path) -> None:
    with parts_in(tmp_path / "run") as parts:
        pickle.loads(pickle.dumps(parts)).save("a", Number(1))
        assert parts.result("a") == Number(1)


def test_an_active_run_is_not_resumed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "RUNS", tmp_path)
    with parts_in(new_folder("x")) as parts:
        assert unfinished("x", SCENARIO, "code") is None
    assert unfinished("x", SCENARIO, "code") == parts.folder


def test_new_folders_are_unique(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "RUNS", tmp_path)
    assert len({new_folder("x") for _ in range(3)}) == 3


def test_a_folder_with_another_report_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "report.html").write_text("another command's report")
    with pytest.raises(ConfigError, match="contains unrelated files"), parts_in(tmp_path):
        pass
    assert [path.name for path in tmp_path.iterdir()] == ["report.html"]


def test_an_unwritable_path_is_rejected(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "file").touch()
    monkeypatch.setattr(module, "RUNS", tmp_path / "file" / "runs")
    with pytest.raises(ConfigError, match="cannot be written"):
        new_folder("x")


def test_a_parent_that_is_in_the_way_ends_the_search_for_a_name(tmp_path, monkeypatch):
    """Windows reports a file in place of a parent as ``FileExistsError``, which no other name can avoid."""
    monkeypatch.setattr(module, "RUNS", tmp_path)
    monkeypatch.setattr(Path, "mkdir", Mock(side_effect=[FileExistsError(), None]))
    with pytest.raises(ConfigError, match="cannot be written"):
        new_folder("x")


@pytest.fixture
def _ctrl_c() -> Iterator[None]:
    """Install the default SIGINT handler, because background jobs ignore the signal."""
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    yield
    signal.signal(signal.SIGINT, before)


@pytest.mark.usefixtures("_ctrl_c")
def test_sigint_is_deferred_while_workers_start() -> None:
    reached = []
    with pytest.raises(KeyboardInterrupt), _sigint_deferred():
        signal.raise_signal(signal.SIGINT)
        reached.append(True)
    assert reached
    assert signal.getsignal(signal.SIGINT) is signal.default_int_handler
