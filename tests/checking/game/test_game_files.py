"""The version of a file of moves, and the hashes of the static folder's downloads."""

import json
from pathlib import Path

import pytest

from consensus_bench.checking.game import static
from consensus_bench.checking.game.answers import Question, answer
from consensus_bench.checking.game.files import play_file
from consensus_bench.checking.game.moves import holds_moves
from consensus_bench.checking.game.stages import shipped_stages
from consensus_bench.contract import ConfigError

MOVES = "level one-vote\nrequest 0 x=1\ncrash 1\n"


@pytest.mark.parametrize("first", ["", "version 1\n", "# mine\nVersion 1; "])
def test_moves_play_with_or_without_a_version(tmp_path, first):
    (file := tmp_path / "moves.txt").write_text(first + MOVES)
    assert holds_moves(file) and "crash" in {step.kind for step in play_file(file).trace().steps}
    position = json.loads(answer(shipped_stages(), Question(text=first + "level one-vote")))
    assert (position["version"], position["error"]) == (1, "")


@pytest.mark.parametrize("version", ["2", "0", "one", ""])
def test_another_version_is_refused_at_its_line(tmp_path, version):
    (file := tmp_path / "moves.txt").write_text(f"version {version}\nfly 0\n")
    assert holds_moves(file)
    with pytest.raises(ConfigError, match=r"line 1: .*version 1"):
        play_file(file)


def test_a_scenario_is_not_taken_for_moves(tmp_path):
    (file := tmp_path / "scenario.toml").write_text("version = 5\n")
    assert not holds_moves(file)


def test_a_download_with_another_hash_is_not_published(tmp_path, monkeypatch):
    def download(*command):
        if "--dest" in command:
            Path(command[command.index("--dest") + 1], "simpy-4.1.2-py3-none-any.whl").write_bytes(b"other")

    monkeypatch.setattr(static, "_run", download)
    monkeypatch.setattr(static.shutil, "which", lambda name: name)
    with pytest.raises(ConfigError, match=r"simpy-4\.1\.2.*SHA-256"):
        static._build(tmp_path / "game")
    assert not (tmp_path / "game").exists()
