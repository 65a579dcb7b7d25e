"""``play_moves``: grade a file of moves."""

from functools import partial
from pathlib import Path

import msgspec

from consensus_bench.api.uncompiled import call_uncompiled, spec_to_check
from consensus_bench.checking.harness.trace import Trace
from consensus_bench.contract import Replica


class MovesResult(msgspec.Struct, frozen=True):
    """The result of ``play_moves``."""

    is_won: bool
    """Whether the moves reach the goal."""
    verdict: str
    explanation: str
    """After a win, what the intact protocol does instead. Otherwise a hint."""
    trace: Trace
    """The execution, which ``view`` opens."""
    captions: tuple[str, ...] = ()
    """What happens in each step, and why."""

    def __str__(self) -> str:
        steps = [f"{number:>4}. {caption}" for number, caption in enumerate(self.captions, 1)]
        return "\n".join([*steps, self.verdict, self.explanation]).rstrip()

    def __repr__(self) -> str:
        return f"<MovesResult {self.verdict}>"


def play_moves(file: str | Path, level: str | type[Replica] | None = None) -> MovesResult:
    """Play a file of moves, like ``break --moves``. A level or protocol in ``level`` replaces the file's.

    Raises ``ConfigError`` with the line number at an impossible move.

    >>> with open("moves.txt", "w") as file:
    ...     print("level one-vote", "request 0 x=1", "settle", sep="\\n", file=file)
    >>> consensus_bench.play_moves("moves.txt").is_won
    False
    """
    return call_uncompiled(partial(_play, Path(file), spec_to_check(level) if isinstance(level, type) else level))


def _play(file: Path, name: str | None) -> MovesResult:
    from consensus_bench.checking.game.comparison import contrast_of
    from consensus_bench.checking.game.files import play_file
    from consensus_bench.checking.game.hints import find_hint
    from consensus_bench.checking.game.stages import stage_of

    game = play_file(file, None if name is None else stage_of(name))
    parts = []
    level = game.stage.level
    if level.idea and not game.played:
        parts.append(f"{level.goal} {level.situation}\nHint: {level.idea}")
    elif not game.is_won:
        hint = find_hint(game)
        detail = f"Next: {hint.moves[0]}" if hint.moves else hint.scope if game.stage.is_free else ""
        parts.append(f"{level.idea}\n{hint.text} {detail}".lstrip())
    elif contrast := contrast_of(game):
        parts.append(f"{contrast.text} {level.lesson}")
        for title, side in zip(("Without the rule", "With the rule"), contrast.sides, strict=False):
            parts.append(f"{title}: {side.text}\n{side.code}")
    verdict = f"{level.title}: goal {'reached' if game.is_won else 'not reached'}. {game.verdict()}"
    captions = tuple(step.caption for step in game.scene().panels[0].steps)
    return MovesResult(game.is_won, verdict, "\n\n".join(map(str.rstrip, parts)), game.trace(), captions)
