"""Plays a file of moves."""

from pathlib import Path

from consensus_bench.checking.game.game import Game, named_stage, play_script
from consensus_bench.checking.game.moves import parse_script, read_moves
from consensus_bench.checking.game.stages import Stage, shipped_stages
from consensus_bench.contract import ConfigError


def play_file(path: Path, stage: Stage | None = None) -> Game:
    """Play on ``stage``, or else on the one that the file names. Raises ``ConfigError`` at an impossible move."""
    text = read_moves(path)
    try:
        script = parse_script(text)
        return play_script(script, stage or named_stage(script, shipped_stages()))
    except ConfigError as error:
        raise ConfigError(f"{path}: {error}") from None
