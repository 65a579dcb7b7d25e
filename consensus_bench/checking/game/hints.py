"""Searches for a win from the current position. Each win is confirmed by playing it."""

import time
from bisect import bisect_left
from collections import Counter
from contextlib import suppress
from typing import Any, Final, Literal

import msgspec

from consensus_bench.checking.attacks.level import HintBounds
from consensus_bench.checking.explorer.bounds import Bounds
from consensus_bench.checking.explorer.counterexample import choices_along, event_of, path_to
from consensus_bench.checking.explorer.prefix import Prefix, prefix_of
from consensus_bench.checking.explorer.properties import find_properties
from consensus_bench.checking.explorer.search import Search
from consensus_bench.checking.game.game import Game
from consensus_bench.checking.game.moves import MAX_MOVES, MESSAGE_VERBS, Move, moves_in
from consensus_bench.checking.harness.events import Event
from consensus_bench.checking.report.labels import command_label
from consensus_bench.contract import ConfigError
from consensus_bench.contract.registry import make_options
from consensus_bench.contract.text import joined
from consensus_bench.report.formatting import plural

_HINT_SECONDS: Final = 1.8
_PROPOSERS: Final = 2
"""The search sends requests to, and fires timers at, only the first replicas."""
_DUEL_MOVES: Final = 80


class _Hint(msgspec.Struct, frozen=True):
    """A hint: the ``moves`` to a win, if one was found. The outcome "none" holds only within ``scope``."""

    outcome: Literal["win", "none", "unfinished"]
    text: str
    moves: list[Move] = []
    scope: str = ""
    undo: int = 0
    """At a dead end, the number of the player's moves to take back, after which the ``kept`` ones are played again."""
    kept: list[Move] = []


class _SearchWithoutStalls(Search):
    def disks_must_lag(self) -> bool:
        """Return False, because the game has no move that stalls a disk."""
        return False


def find_hint(game: Game, seconds: float = _HINT_SECONDS) -> _Hint:
    """Find a win. In a level that has none left, find the last position that had one."""
    hint = _win(game, seconds)
    if hint.moves or game.stage.is_free or not game.played:
        return hint
    # A win from any position is also a win from the earlier ones, so bisection finds the move that lost it.
    prefixes = [game.played[:count] for count in range(1, len(game.played))]
    fatal = bisect_left(prefixes, True, key=lambda moves: not _win(Game(game.stage, moves), seconds / 2).moves)
    turns = [start for start, _ in game.turns if start <= fatal]
    advice = f"You could still win before move {len(turns)} of {len(game.turns)}, where {_mistake(game.played[fatal])}."
    undo = len(game.turns) - len(turns) + 1
    kept = game.played[turns[-1] : fatal]
    return msgspec.structs.replace(hint, text=f"{hint.text} {advice}", undo=undo, kept=kept)


def _mistake(move: Move) -> str:
    if move.verb in MESSAGE_VERBS:
        deed = f"{'lose' if move.verb == 'drop' else 'receive'} {move.name} from R{move.replicas[0]}"
    else:
        deed = "crash" if move.verb == "crash" else f"get the {move.label}"
    return f"R{move.replicas[-1]} must not {deed}"


def _win(game: Game, seconds: float) -> _Hint:
    """Ask the model checker for a shortest win. The level's own solution, which its idea describes, wins a tie."""
    if game.referee:
        return _duel_hint(game)
    hint = _searched(game, time.monotonic() + seconds)
    own = _rest_of_solution(game)
    if own and hint.outcome != "win":
        return _Hint("win", f"A win is at most {plural(len(own), 'move')} away.", own)
    return msgspec.structs.replace(hint, moves=own) if len(own) == len(hint.moves) else hint


# --- the model checker ------------------------------------------------------------------------------------------------


def _searched(game: Game, deadline: float) -> _Hint:
    """Widen the bounds step by step."""
    prefix = _position(game)
    scope = ""
    for bounds in game.stage.level.hint_bounds:
        search = _search(game, prefix, bounds)
        search.deadline = deadline
        result = search.run()
        if result.violating_state is not None:
            path = choices_along(search, path_to(search, result.violating_state))
            if moves := _confirmed(game, [event_of(search, choice) for choice in path]):
                return _Hint("win", f"A win is {plural(len(moves), 'move')} away.", moves)
            return _Hint("unfinished", "The search found a violation that these moves cannot reproduce: use explore.")
        if not result.closed:
            reason = "ran out of time" if result.interrupted else "reached its size limit"
            return _Hint("unfinished", f"The search {reason}, so it cannot tell whether you can win.", scope=scope)
        states = plural(result.states, "state")
        scope = f"It tried everything within {_limits(bounds)} ({states}), leaving out {_left_out(game)}."
    return _Hint("none", "A bounded search finds no win from here.", scope=scope)


def _position(game: Game) -> Prefix:
    """Return the moves so far as a prefix after which only the messages in flight can arrive."""
    execution = game.network.execution
    trace = game.trace()
    sent = [(e.source, e.to, message) for e, message in zip(execution.envelopes, execution.messages, strict=True)]
    flying = {sent[envelope.number - 1] for envelope in game.network.in_flight()}
    requested = {step.command for step in trace.steps}
    commands = tuple(each for number, each in enumerate(trace.commands) if number < _PROPOSERS or each in requested)
    prefix = prefix_of(trace, execution.protocol)
    return msgspec.structs.replace(prefix, commands=commands, gone=frozenset(sent) - flying)


def _search(game: Game, prefix: Prefix, limits: HintBounds) -> Search:
    stage = game.stage
    protocol = game.network.execution.protocol
    bounds = Bounds(
        replicas=stage.replicas, proposers=min(_PROPOSERS, stage.replicas), ballots=MAX_MOVES, rounds=limits.rounds,
        timeouts=limits.timeouts, crashes=limits.crashes, timers=stage.level.timers, lost=stage.level.lost,
    )  # fmt: skip
    options = make_options(protocol, stage.settings, stage.replicas)
    return _SearchWithoutStalls(protocol, options, bounds, find_properties((), 0, protocol.decides), prefix)


def _limits(bounds: HintBounds) -> str:
    crashes = "1 more crash" if bounds.crashes == 1 else f"{bounds.crashes} more crashes"
    limits = [plural(bounds.timeouts, "more timeout"), crashes]
    if bounds.rounds:
        limits.append(plural(bounds.rounds, "more round"))
    return joined(limits)


def _left_out(game: Game) -> str:
    level = game.stage.level
    parts = ["requests and timeouts except at R0 and R1"]
    if level.timers:
        parts.append(f"timers other than {joined(level.timers)}")
    if level.lost:
        parts.append(f"the messages {joined(level.lost)}")
    return ", and ".join(parts)


def _confirmed(game: Game, events: list[Event]) -> list[Move]:
    """Play ``events`` on a copy, and return them as moves if they win."""
    copy = Game(game.stage, game.played)
    with suppress(ConfigError):
        for number, event in enumerate(events):
            copy.play(_move_for(copy, event, is_needed_again=event in events[number + 1 :]))
    return _winning_moves(game, copy)


def _move_for(game: Game, event: Event, is_needed_again: bool) -> Move:
    replicas = (event.replica,)
    if event.kind == "request":
        return Move("request", replicas, command_label(event.argument))
    if event.kind == "crash":
        return Move("crash", replicas)
    if event.kind == "timer":
        names = {timer: name for name, timer in game.timers(event.replica).items()}
        return Move("timeout", replicas, names.get(event.argument, ""))
    for envelope in game.network.in_flight():
        message = game.network.execution.messages[envelope.number - 1]
        if envelope.to == event.replica and (envelope.source, message) == event.argument:
            return game.move_of("duplicate" if is_needed_again else "deliver", envelope)
    raise ConfigError("the message is not in flight")


def _winning_moves(game: Game, continued: Game) -> list[Move]:
    return continued.played[len(game.played) :] if continued.is_won else []


# --- known strategies -------------------------------------------------------------------------------------------------


def _rest_of_solution(game: Game) -> list[Move]:
    """Play those moves of the level's solution that are still possible, and return them if they win."""
    copy = Game(game.stage, game.played)
    done = Counter(game.played)
    for move in Game(game.stage, moves_in(game.stage.level.solution)).played:
        if done[move]:
            done[move] -= 1
        else:
            with suppress(ConfigError):
                copy.play(move)
    return _winning_moves(game, copy)


def _duel_hint(game: Game) -> _Hint:
    """Find the duel's moves with a fixed strategy, because the livelock search cannot start from a position."""
    copy = Game(game.stage, game.played)
    assert game.referee and copy.referee
    if game.referee.chosen():
        return _Hint("none", "No win: a value is chosen, and stays chosen.")
    most_moves = min(len(game.played) + _DUEL_MOVES, MAX_MOVES)
    while len(copy.played) < most_moves and not (copy.is_won or copy.referee.chosen()):
        copy.play(_duel_move(copy))
    if moves := _winning_moves(game, copy):
        return _Hint("win", f"A win is at most {plural(len(moves), 'move')} away.", moves)
    return _Hint("unfinished", "The usual strategy fails from here.")


def _duel_move(game: Game) -> Move:
    replicas: dict[int, Any] = {me: game.network.replica(me) for me in game.running}
    for me, replica in replicas.items():
        if replica.client_command is None:
            return Move("request", (me,), [*game.commands][me])
    oldest = next(iter(game.network.in_flight()), None)
    if oldest is None:
        return Move("timeout", (0,), "retry")
    if oldest.kind == "Accept" and tuple(oldest.fields["ballot"]) >= replicas[oldest.to].promised:
        return Move("timeout", (oldest.to,), "retry")
    return game.move_of("deliver", oldest)
