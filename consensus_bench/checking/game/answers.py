"""Handles the requests of the game's page. Each holds the whole game as text, so nothing is kept between them."""

from collections.abc import Mapping
from typing import Final

import msgspec

from consensus_bench.checking.game.comparison import Side, contrast_of
from consensus_bench.checking.game.game import Game, named_stage, play_script
from consensus_bench.checking.game.hints import find_hint
from consensus_bench.checking.game.moves import VERSION, LineError, Move, Script, parse_script
from consensus_bench.checking.game.primers import PRIMERS, Primer
from consensus_bench.checking.game.stages import FIRST_STAGE, OWN_STAGE, Stage
from consensus_bench.checking.game.tallies import Tally, tallies_of
from consensus_bench.checking.report.reasons import distinct, reasons_of
from consensus_bench.report.formatting import plural
from consensus_bench.report.player.scene import Scene, tone_of

_MAX_REASONS: Final = 4
_IN_MENU: Final = ("basic-paxos", "multi-paxos", "raft", "epaxos", OWN_STAGE)


class Question(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Asks for the position after the moves in ``text``, or for a ``hint`` there. The text may override ``level``."""

    text: str
    hint: bool = False
    level: str = FIRST_STAGE


class _Button(msgspec.Struct):
    """A button of the page. It is disabled if it has no ``move``."""

    label: str
    move: str
    verb: str
    tone: int = 0


class _Replica(msgspec.Struct):
    is_up: bool
    tallies: list[Tally]
    buttons: list[_Button]


class _Board(msgspec.Struct):
    """The scene and its controls. ``messages`` has the possible moves, by verb, for each message in flight."""

    scene: Scene
    replicas: list[_Replica]
    messages: list[dict[str, str]]


class _Intact(msgspec.Struct):
    board: _Board
    text: str
    sides: tuple[Side, ...]


class _Entry(msgspec.Struct):
    name: str
    number: int
    title: str


class _Position(msgspec.Struct, kw_only=True):
    """The state of the page. ``header`` and ``moves`` are the lines played, up to the one that caused ``error``."""

    menu: list[_Entry]
    name: str
    goal: str
    situation: str
    lesson: str
    primer: Primer | None
    is_duel: bool
    header: list[str]
    moves: list[str]
    error: str
    news: str
    verdict: str
    is_won: bool
    is_lost: bool
    board: _Board
    intact: _Intact | None
    version: int = VERSION


def answer(stages: Mapping[str, Stage], question: Question) -> bytes:
    """Return the position or the hint as JSON."""
    game, script, error = _played(stages, question.text, stages.get(question.level, stages[FIRST_STAGE]))
    if question.hint and not game.is_won:
        hint = find_hint(game)
        labels = {str(move): f"{move.label} at R{move.replicas[-1]}" for move in hint.moves}
        lines = {"moves": [*map(str, hint.moves)], "kept": [*map(str, hint.kept)], "labels": labels}
        return msgspec.json.encode({**msgspec.structs.asdict(hint), "idea": game.stage.level.idea, **lines})
    stage = game.stage
    board = _board(game)
    contrast = contrast_of(game) if game.is_won else None
    shown = [each for each in stages.values() if each.name in (*_IN_MENU, stage.name) or not each.is_free]
    position = _Position(
        menu=[_Entry(each.name, each.level.number, each.level.title) for each in shown],
        name=stage.name,
        goal=stage.level.goal,
        situation=stage.level.situation,
        lesson=stage.level.lesson,
        primer=PRIMERS.get(stage.family),
        is_duel=stage.is_duel,
        header=[f"level {stage.name}", *([f"replicas {stage.replicas}"] if script.replicas else [])],
        moves=[str(move) for _, move in script.moves],
        error=error,
        news=_news(game, script, board.scene),
        verdict=game.verdict(),
        is_won=game.is_won,
        is_lost=bool(game.referee and game.referee.chosen()),
        board=board,
        intact=_Intact(_board(contrast.game), contrast.text, contrast.sides) if contrast else None,
    )
    return msgspec.json.encode(position)


def _played(stages: Mapping[str, Stage], text: str, default: Stage) -> tuple[Game, Script, str]:
    """Play ``text`` up to its first bad line, and return the error in that line, if any."""
    try:
        script = parse_script(text)
        stage = named_stage(script, stages) if script.name else default
        return play_script(script, stage), script, ""
    except LineError as error:
        game, script, earlier = _played(stages, error.line.text_before(text), default)
        return game, script, earlier or str(error)


def _news(game: Game, script: Script, scene: Scene) -> str:
    """Say what the last move did."""
    steps = scene.panels[0].steps
    played = game.last_played
    if not script.moves and steps:
        return "The diagram shows what has happened so far. It is your move."
    if not script.moves:
        return "You are the network: nothing happens until you click. Send a request or fire a timeout, then deliver."
    if not played:
        return "Nothing happens."
    if played[-1].verb == "drop":
        return f"The network loses {plural(len(played), 'message')}."
    if len(played) == 1:
        return steps[-1].caption
    per_step = reasons_of(game.trace())[-len(played) :]
    told = distinct([each for reasons in per_step for each in reasons])
    reasons = [each.text for each in told if each not in per_step[-1]][-_MAX_REASONS:]
    return " ".join([f"{len(played)} messages arrive.", *reasons, f"Last, {steps[-1].caption}"])


def _board(game: Game) -> _Board:
    trace = game.trace()
    verbs = ("deliver",) if game.stage.is_duel else ("deliver", "duplicate", "drop")
    messages = []
    for envelope in game.network.in_flight():
        move = game.move_of("deliver", envelope)
        messages.append({verb: str(msgspec.structs.replace(move, verb=verb)) for verb in verbs})
    replicas = [
        _Replica(me in game.running, tallies_of(trace, me), _buttons(game, me) if me in game.running else [])
        for me in range(game.stage.replicas)
    ]
    return _Board(game.scene(), replicas, messages)


def _buttons(game: Game, me: int) -> list[_Button]:
    moves = [Move("timeout", (me,), name) for name in game.timers(me)]
    if not game.stage.is_duel:
        moves.append(Move("crash", (me,)))
    return [*_request_buttons(game, me), *(_Button(move.label, str(move), move.verb) for move in moves)]


def _request_buttons(game: Game, me: int) -> list[_Button]:
    """Offer replica i the value i + 1 and, where a log has room for more, further values that no other is offered.

    When none is left, the button names the last one, so that the card shows what the replica's client wants.
    """
    execution = game.network.execution
    values = [*game.commands][me :: game.stage.replicas]
    received: set[object] = set()
    for step in execution.steps:
        if step.replica == me and step.kind == "crash":
            received.clear()
        elif step.replica == me:
            received.add(step.command)
    if execution.protocol.decides == "single":
        values = values[:1]
    if not values:
        return []
    value = next((value for value in values if game.commands[value] not in received), values[-1])
    tone = tone_of([*game.commands].index(value))
    if game.commands[value] in received:
        return [_Button(f"requested {value}", "", "request", tone)]
    move = Move("request", (me,), value)
    return [_Button(move.label, str(move), move.verb, tone)]
