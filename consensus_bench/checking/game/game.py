"""Plays moves on the real protocol classes."""

import re
from collections.abc import Hashable, Iterable, Mapping
from contextlib import suppress

import msgspec

from consensus_bench.checking.attacks.duel import PROPOSERS
from consensus_bench.checking.attacks.scheduled import swap
from consensus_bench.checking.game.livelock import Referee
from consensus_bench.checking.game.moves import DROP_ALL, MAX_MOVES, MESSAGE_VERBS, LineError, Move, Script, moves_in
from consensus_bench.checking.game.progress import chosen_values, overwrite_text, progress_text
from consensus_bench.checking.game.stages import OWN_STAGE, Stage
from consensus_bench.checking.harness.manual import ManualNetwork, ViolationFound
from consensus_bench.checking.harness.trace import Envelope, Trace, as_data
from consensus_bench.checking.report.labels import command_label, timer_label
from consensus_bench.checking.report.trace_scene import trace_scene
from consensus_bench.contract import ConfigError, did_you_mean
from consensus_bench.contract.registry import find_protocol, make_options
from consensus_bench.report.formatting import plural
from consensus_bench.report.player.scene import Scene


class Game:
    """A stage after its setup and some moves."""

    def __init__(self, stage: Stage, moves: Iterable[Move] = ()) -> None:
        self.stage = stage
        self.commands = {command_label(swap(client)): swap(client) for client in range(stage.level.commands)}
        self.network = ManualNetwork(stage.spec, stage.settings, stage.replicas, [*self.commands.values()], strict=True)
        self.running = PROPOSERS if stage.is_duel else tuple(range(stage.replicas))
        """The replicas that are up."""
        self.referee = Referee(self.network) if stage.is_duel else None
        self.played: list[Move] = []
        """The single moves after the setup, with each shortcut expanded."""
        self.last_played: list[Move] = []
        """The single moves that the last move stood for."""
        self.turns: list[tuple[int, Move]] = []
        """The player's moves and shortcuts, each after the number of single moves that preceded it."""
        for move in moves_in(stage.level.setup):
            self.play(move)
        self.played = []
        self.last_played = []
        self.turns = []
        for move in moves:
            self.play(move)

    # --- the position -------------------------------------------------------------------------------------------------

    @property
    def is_won(self) -> bool:
        """Whether a check has failed, or the duel has become a livelock."""
        return self.network.execution.violation is not None or bool(self.referee and self.referee.cycle)

    def trace(self) -> Trace:
        """Return the execution so far, including the setup."""
        trace = self.network.trace()
        if self.referee and self.referee.cycle:
            return trace.with_cycle(*self.referee.cycle, "higher ballots")
        return trace

    def scene(self) -> Scene:
        """Draw the execution. Messages to a replica that is down are left out."""
        level = self.stage.level
        flying = {envelope.number for envelope in self.network.in_flight()}
        scene = trace_scene(self.trace(), level.title, "" if self.stage.is_free else level.situation, in_flight=flying)
        [panel] = scene.panels
        panel.arrows = [arrow for arrow in panel.arrows if arrow.to in self.running]
        if self.stage.family == "raft":
            panel.violation = overwrite_text(self.network.execution) or panel.violation
        return scene

    def verdict(self) -> str:
        """Describe the state of the game."""
        if self.is_won:
            [panel] = self.scene().panels
            return panel.cycle.text if panel.cycle else panel.violation
        execution = self.network.execution
        if self.referee is None or self.referee.chosen():
            return progress_text(execution, chosen_values(execution))
        if proposals := self.referee.proposals().total():
            return f"Nothing is chosen after {plural(proposals, 'proposal')}, and no state has returned yet."
        return "Nothing is chosen yet."

    def timers(self, replica: int) -> dict[str, Hashable]:
        """Return the armed timers, each under a name of one word."""
        timers = sorted(self.network.execution.servers[replica].timers, key=repr)
        return {re.sub(r"[^\w.=]+", "-", timer_label(as_data(timer))).strip("-") or "timer": timer for timer in timers}

    def move_of(self, verb: str, envelope: Envelope) -> Move:
        """Return the move that delivers, duplicates or drops exactly this message."""
        return Move(verb, (envelope.source, envelope.to), envelope.kind, self.network.nth(envelope))

    # --- moves --------------------------------------------------------------------------------------------------------

    def play(self, move: Move) -> None:
        """Play a move or a shortcut, up to a win. Raises ``ConfigError`` if it is impossible."""
        for replica in move.replicas:
            if replica not in self.running:
                raise ConfigError(f"the running replicas are {', '.join(map(str, self.running))}")
        if self.stage.is_duel and move.verb in ("drop", DROP_ALL, "duplicate", "crash"):
            raise ConfigError("this level allows only delays and timeouts")
        start = len(self.played)
        if move.verb == DROP_ALL:
            self._play_each("drop", self.network.in_flight())
        elif move.verb == "inbox":
            self._play_each("deliver", [each for each in self.network.in_flight() if each.to in move.replicas])
        elif move.verb == "settle":
            while not self.is_won and (left := self._between(move.replicas or self.running)):
                self._play_each("deliver", left)
        else:
            self._play_single(move)
        self.last_played = self.played[start:]
        self.turns.append((start, move))

    def _between(self, replicas: tuple[int, ...]) -> list[Envelope]:
        return [each for each in self.network.in_flight() if each.source in replicas and each.to in replicas]

    def _play_each(self, verb: str, envelopes: list[Envelope]) -> None:
        for envelope in envelopes:
            self._play_single(self.move_of(verb, envelope))

    def _play_single(self, move: Move) -> None:
        if self.is_won:
            return
        if len(self.played) == MAX_MOVES:
            raise ConfigError(f"a game has at most {MAX_MOVES} moves, counting each message of a shortcut")
        move = msgspec.structs.replace(move, name=self._spelled(move))
        with suppress(ViolationFound):
            self._apply(move)
        self.played.append(move)
        if self.stage.is_duel:
            for replica in self.running:
                self.network.cut(replica, len(self.running))
        if self.referee:
            self.referee.look()

    def _spelled(self, move: Move) -> str:
        """Return the name in ``move`` in the protocol's letter case."""
        if move.verb in MESSAGE_VERBS:
            what = "message types"
            names = [kind.__name__ for kind in self.network.execution.protocol.messages]
        elif move.verb == "timeout":
            what = "armed timers of that replica"
            names = [*self.timers(move.replicas[0])]
        elif move.verb == "request":
            what = "requests"
            names = [*self.commands]
        else:
            return ""
        alike = [name for name in names if name.lower() == move.name.lower()]
        if not alike:
            raise ConfigError(f"the {what} are: {', '.join(names) or 'none'}")
        return move.name if move.name in alike else alike[0]

    def _apply(self, move: Move) -> None:
        network = self.network
        replica = move.replicas[0]
        if move.verb == "request":
            network.submit(replica, self.commands[move.name])
        elif move.verb == "timeout":
            network.fire(replica, self.timers(replica)[move.name])
        elif move.verb == "crash":
            network.crash(replica)
        else:
            action = {"deliver": network.deliver, "duplicate": network.duplicate, "drop": network.drop}[move.verb]
            action(replica, move.replicas[1], move.name, move.nth)


def named_stage(script: Script, stages: Mapping[str, Stage]) -> Stage:
    """Return the one of ``stages`` that ``script`` names. This never imports what the script names."""
    if script.name is None:
        raise ConfigError("the moves must start with 'level NAME' or 'protocol NAME', such as: level own-value")
    line, name = script.name
    if name in stages:
        return stages[name]
    if ":" in name or name == OWN_STAGE:
        raise LineError(line, "only the command line can name your own protocol: break FILE.py:CLASS --moves FILE")
    raise LineError(line, f"there is no such level or shipped protocol{did_you_mean(name, stages)}")


def play_script(script: Script, stage: Stage) -> Game:
    """Play ``script`` on ``stage``, ignoring moves after a win. Raises ``LineError`` at an impossible one."""
    game = Game(_resized(script, stage))
    for line, move in script.moves:
        if game.is_won:
            break
        try:
            game.play(move)
        except ConfigError as error:
            raise LineError(line, error) from None
    return game


def _resized(script: Script, stage: Stage) -> Stage:
    if script.replicas is None:
        return stage
    line, replicas = script.replicas
    if replicas != stage.replicas and not stage.is_free:
        raise LineError(line, f"this level has {stage.replicas} replicas")
    try:
        make_options(find_protocol(stage.spec), stage.settings, replicas)
    except ConfigError as error:
        raise LineError(line, error) from None
    return msgspec.structs.replace(stage, replicas=replicas)
