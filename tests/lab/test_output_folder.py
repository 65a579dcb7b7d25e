"""An output folder's lock, name and store."""

from pathlib import Path
from unittest.mock import Mock

import pytest

from consensus_bench.contract import ConfigError
from consensus_bench.folder.tables import Results
from consensus_bench.lab import output_folder as module
from consensus_bench.lab.lab import Lab
from consensus_bench.lab.lock import is_unlocked, locked
from consensus_bench.lab.output_folder import OutputFolder, new_folder

WHOLE = (1, 1)


def folder_at(out, code="code"):
    return OutputFolder("x", {"name": "x"}, {"sha256": code}, out)


def test_the_store_survives_reopening_unless_the_code_changed(tmp_path):
    for value, code, expected in ((1, "code", 1), (2, "code", 1), (3, "other", 3), (4, "code", 4)):
        with folder_at(tmp_path, code).opened() as store:
            assert store.result("a", int, Mock(return_value=value)) == expected


def test_an_interrupted_repeat_with_other_code_mixes_no_tables(tmp_path):
    def tables_after(code, tables, is_closed):
        folder = OutputFolder("x", {"name": "x"}, {"sha256": code}, tmp_path, ["a.csv", "b.csv"])
        with folder.opened() as store:
            folder.finish(tables and Results(tables, {}, 1), Lab(store.closed() if is_closed else store))
        return {file.name: file.read_text() for file in tmp_path.glob("*.csv")}

    old = {"a.csv": "old", "b.csv": "old"}
    new = {"a.csv": "new"}
    assert tables_after("first", old, True) == old
    assert tables_after("second", new, True) == new
    assert tables_after("first", old, False) == old
    assert tables_after("second", new, True) == old  # a complete result outlives the interruption


def test_a_locked_folder_is_rejected(tmp_path):
    with folder_at(tmp_path).opened() as store:
        store.result("a", int, lambda: 1)
        with pytest.raises(ConfigError, match="locked"), folder_at(tmp_path).opened():
            pass
        assert store.closed().result("a", int, int) == 1
    assert is_unlocked(tmp_path)


@pytest.mark.parametrize(("first", "second"), [(WHOLE, WHOLE), (WHOLE, (1, 2)), ((1, 2), WHOLE), ((1, 2), (1, 2))])
def test_only_different_shards_share_a_folder(tmp_path, monkeypatch, first, second):
    monkeypatch.setattr("consensus_bench.lab.lock._PATIENCE_S", 0)
    with locked(tmp_path, first), pytest.raises(ConfigError, match="locked"), locked(tmp_path, second):
        pass
    with locked(tmp_path, (1, 2)), locked(tmp_path, (2, 2)):
        assert not is_unlocked(tmp_path)
    assert is_unlocked(tmp_path)
    assert [*tmp_path.iterdir()] == []


def test_the_lock_files_of_killed_processes_exclude_nobody(tmp_path):
    with locked(tmp_path, (1, 2)):
        left = [*tmp_path.iterdir()]
    with locked(tmp_path):
        left += tmp_path.iterdir()
    for file in left:
        file.touch()
    assert len(left) == 2 and is_unlocked(tmp_path)
    assert [*tmp_path.iterdir()] == []


def test_an_error_releases_the_folder(tmp_path):
    with pytest.raises(KeyboardInterrupt), folder_at(tmp_path).opened():
        raise KeyboardInterrupt
    assert is_unlocked(tmp_path)


def test_an_active_run_is_not_resumed(tmp_path, monkeypatch):
    monkeypatch.setattr(module, "RUNS", tmp_path)
    first = folder_at(None)
    with first.opened():
        assert folder_at(None).path != first.path
    assert folder_at(None).path == first.path != folder_at(None, "other code").path


def test_new_folders_are_unique(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "RUNS", tmp_path)
    assert len({new_folder("x") for _ in range(3)}) == 3


def test_a_folder_with_another_report_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "report.html").write_text("another command's report")
    with pytest.raises(ConfigError, match="contains unrelated files"), folder_at(tmp_path).opened():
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
