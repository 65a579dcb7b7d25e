"""Repeats a win on the intact protocol, up to the rule that prevents it."""

import inspect
import textwrap
from contextlib import suppress

import msgspec

from consensus_bench.checking.game.game import Game
from consensus_bench.checking.game.moves import Move
from consensus_bench.checking.game.stages import Stage
from consensus_bench.checking.harness.execution import length_of
from consensus_bench.checking.report.labels import command_label
from consensus_bench.checking.report.missing_rule import first_departure
from consensus_bench.checking.report.reasons import reasons_of
from consensus_bench.contract import ConfigError
from consensus_bench.report.formatting import display_name


class Side(msgspec.Struct, frozen=True):
    """What one version of the protocol does, and its ``code``."""

    text: str
    code: str


class _Contrast(msgspec.Struct, frozen=True):
    """The ``game`` in which the attack fails. ``sides`` has the broken and the intact version, if there are two."""

    game: Game
    text: str
    sides: tuple[Side, ...] = ()


def contrast_of(won: Game) -> _Contrast | None:
    """Compare the win with the intact protocol. Return None if there is none, or if it behaves the same."""
    if won.stage.is_duel:
        return _without_timeouts(won)
    stage = won.stage.intact()
    if stage is None:
        return None
    departure = first_departure(won.trace(), _played(stage, won.played, won.trace().length).trace())
    if departure is None:
        return None
    intact = _played(stage, won.played, departure.step)
    protocol = intact.network.execution.protocol
    step = departure.step
    names = _overridden(won.network.execution.protocol, protocol)
    sides = (_side(won, step, departure.broken, names), _side(intact, step, departure.intact, names))
    title = display_name(protocol.name.removesuffix("-core"))
    return _Contrast(intact, f"Intact {title} does something else at step {departure.step}.", sides)


def _played(stage: Stage, moves: list[Move], steps: int) -> Game:
    """Play up to the step number ``steps``, or to the first impossible move."""
    game = Game(stage)
    with suppress(ConfigError):
        for move in moves:
            if length_of(game.network.execution.steps) < steps:
                game.play(move)
    return game


def _without_timeouts(won: Game) -> _Contrast:
    game = Game(won.stage, won.played)
    referee = game.referee
    game.referee = None
    assert referee is not None
    with suppress(ConfigError):  # the limit on moves
        game.play(Move("settle"))
    value = referee.chosen()
    return _Contrast(game, f"Without further timeouts, {command_label(value) if value else 'nothing'} is chosen.")


def _overridden(broken: type, intact: type) -> list[str]:
    own = [each for each in broken.__mro__ if each not in intact.__mro__]
    return [name for each in own for name, value in vars(each).items() if callable(value) and hasattr(intact, name)]


def _side(game: Game, step: int, text: str, names: list[str]) -> Side:
    execution = game.network.execution
    reasons = [each.text for found in reasons_of(game.trace())[step - 1 : step] for each in found]
    parts = []
    for name in names:
        with suppress(OSError, TypeError):  # a generated method has no source
            parts.append(textwrap.dedent(inspect.getsource(getattr(execution.protocol, name))))
    return Side(" ".join([text, *reasons]).rstrip(), "\n".join(parts))
