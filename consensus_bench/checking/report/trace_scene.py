"""Turns a trace into a scene for the player. It reads only what the trace records, and needs no protocol code."""

from __future__ import annotations

import re
import textwrap
from collections import defaultdict
from collections.abc import Iterator, Sequence
from functools import cache
from typing import Any, Final

import msgspec

from consensus_bench.checking.harness.formatting import describe_step, show_command
from consensus_bench.checking.harness.trace import Trace, TraceStep
from consensus_bench.checking.report.labels import compact, label_of, position_in, readable, unreadable, value_of
from consensus_bench.contract import Command
from consensus_bench.report.common.formatting import display_name, joined
from consensus_bench.report.player.scene import DOWN, Arrow, Cell, Mark, Panel, Passage, Scene, State, Step, tone_of
from consensus_bench.report.player.wording import NO_VOTE, listed, role_of, sends, transitions, with_roles

_MAX_DETAIL: Final = 240
_MAX_UNSYNCED: Final = 4
_ENTRY: Final = re.compile(r"(?P<at>.+?): (?P<status>\w+) (?P<command>.*?)(?: at (?P<ballot>\([^()]*\)))?", re.DOTALL)
_PARTS: Final = re.compile(r"; (?=follows \d+(?:;|$)|[^;]+?: (?:promised|preaccepted|accepted|committed|executed) )")
"""Together, these parse the output of ``show_view``."""
_PASSAGE: Final = re.compile(r"(\d+)(?:-(\d+))?: (.*)", re.DOTALL)


def trace_scene(trace: Trace, title: str = "", subtitle: str = "", story: Sequence[str] = ()) -> Scene:
    """Build the scene. A paragraph of ``story`` that starts like ``3-4: ...`` is shown at those steps.

    Steps are numbered as in the text of a trace: a restart or a self-addressed message joins the preceding step.
    """
    panel = _Narrator(trace).panel()
    passages = filter(None, map(_PASSAGE.fullmatch, story))
    panel.story = [Passage(int(found[1]), int(found[2] or found[1]), found[3]) for found in passages]
    return Scene(title or display_name(trace.protocol.rpartition(":")[2]), "step", [panel], subtitle)


def _text(value: Any) -> str:
    return value_of(msgspec.json.decode(msgspec.json.encode(value)))


def _commands(value: Any) -> Iterator[str]:
    """Yield the text of each command in the fields of a message."""
    if isinstance(value, dict) and {"kind", "key", "value"} <= value.keys():
        yield value_of(value)
    elif isinstance(value, dict | list):
        for part in value.values() if isinstance(value, dict) else value:
            yield from _commands(part)


class _Narrator:
    """Words the steps of one trace in order."""

    def __init__(self, trace: Trace) -> None:
        self._trace = trace
        self._lanes = with_roles([f"R{me}" for me in range(trace.replicas)], trace.options)
        self._groups: list[list[TraceStep]] = [[]]
        for step in trace.steps:
            if step.kind not in ("start", "restart") and not step.own:
                self._groups.append([])
            self._groups[-1].append(step)
        self._number = {step.number: t for t, group in enumerate(self._groups) for step in group}
        self._arrivals: dict[int | None, list[int]] = defaultdict(list)
        for step in trace.steps:
            self._arrivals[step.message].append(step.number)
        self._tones = {_text(command): tone_of(number) for number, command in enumerate(trace.commands)}
        self._names = {show_command(command): _text(command) for command in trace.commands} | {"none": NO_VOTE}
        self._has_terms = any("term" in envelope.fields for envelope in trace.messages)
        self._has_leaders = any("; follows " in step.holds for step in trace.steps)
        self._has_instances = any("instance" in envelope.fields for envelope in trace.messages)
        self._states = [State() for _ in self._lanes]
        self._chosen: dict[str, tuple[Command, int]] = {}
        self._panel = Panel(self._lanes)
        self._compact = cache(compact)
        self._cell = cache(self._parse_cell)

    def panel(self) -> Panel:
        trace, panel = self._trace, self._panel
        self._apply(self._groups[0])
        panel.initial = [state.since(State(), lane) for lane, state in enumerate(self._states)]
        for t, group in enumerate(self._groups[1:], 1):
            panel.steps.append(self._step(t, group))
        panel.arrows = [*self._arrows()]
        if trace.cycle:
            first, last = self._number[trace.cycle.first], self._number[trace.cycle.last]
            text = f"Livelock: steps {first} to {last} repeat forever, each time with {trace.cycle.changed}."
            panel.cycle = Passage(first, last, text)
        if trace.violation is not None:
            detail = re.sub(r"\breplica (\d+)", r"R\1", readable(trace.violation.detail))
            detail = re.sub(r"\bnoop\b", "no-op", re.sub(r"\b(?:swap|put) (?=\w+=)", "", detail))
            panel.violation = f"Violation of {trace.violation.property}: {textwrap.shorten(detail, 600)}."
            if panel.steps and not panel.disputed:
                panel.steps[-1].mark, panel.steps[-1].tag = "conflict", "violation"
                panel.disputed = position_in(trace.violation.detail)
        return panel

    # States.

    def _apply(self, group: list[TraceStep]) -> None:
        for step in group:
            self._states[step.replica] = self._state(step)

    def _state(self, step: TraceStep) -> State:
        disk = {key: self._compact(f"{key} = {value}") for key, value in step.disk.items()}
        if step.kind == "crash":
            return State(DOWN, disk=disk)
        ballot, *parts = _PARTS.split(step.holds)
        leader = next((int(part[8:]) for part in parts if re.fullmatch(r"follows \d{1,4}", part)), None)
        role = role_of(
            step.replica, leader if leader in range(len(self._lanes)) else None, self._lanes, self._has_leaders
        )
        log = {cell.at: cell for cell in map(self._cell, parts) if cell}
        unsynced = [] if step.durable else [*self._states[step.replica].unsynced, *map(self._compact, step.written)]
        ballot = "" if self._has_instances else self._ballot(ballot.removeprefix("ballot "))
        return State(role, ballot, log, disk, unsynced[-_MAX_UNSYNCED:])

    def _parse_cell(self, part: str) -> Cell | None:
        if not (found := _ENTRY.fullmatch(part)):
            return None
        text = self._names.get(found["command"]) or self._compact(found["command"])
        note = self._ballot(found["ballot"] or "")
        return Cell(self._compact(found["at"]), text, found["status"], note, self._tones.get(text, 0))

    def _ballot(self, text: str) -> str:
        """Word a ballot such as "(2, 1)". Round 0 is no promise."""
        if not text or text.startswith("(0,"):
            return ""
        short = self._compact(text)
        return f"term {short.removesuffix('.0')}" if self._has_terms else f"ballot {short}"

    # Steps.

    def _step(self, t: int, group: list[TraceStep]) -> Step:
        me, before = group[0].replica, [*self._states]
        self._apply(group)
        cause, mark, tag = self._input(group)
        step = Step(t, me, "", mark=mark, tag=tag)
        said = [cause]
        if mark != "crash":
            said += transitions(before[me], self._states[me])
        if any("elected" in each.notes for each in group):
            step.mark, step.tag = "elected", "elected"
        said += listed("commits", self._commits(step, group))
        if self._has_instances:  # in a log, execution follows from the commits
            said += listed("executes", [_text(command) for each in group for command in each.executed])
        sent = (self._trace.messages[number - 1] for each in group for number in each.sent)
        said += sends(((each.kind, each.to) for each in sent if each.to != me), self._lanes, len(self._lanes))
        if any(each.answered for each in group):
            said.append("responds to the client")
        step.caption = f"{self._lanes[me]} {joined(said)}."
        step.changes = [now.since(before[lane], lane) for lane, now in enumerate(self._states) if now != before[lane]]
        detail = "\n".join(readable(describe_step(each, self._trace.messages, False)) for each in group)
        step.detail = detail if len(detail) <= _MAX_DETAIL else f"{detail[:_MAX_DETAIL]} ..."
        return step

    def _input(self, group: list[TraceStep]) -> tuple[str, Mark, str]:
        """Return the verb phrase, mark and tag of a step's input."""
        step = group[0]
        if step.kind == "request":
            return f"receives the request {_text(step.command)}", "request", f"request {_text(step.command)}"
        if step.kind == "timer":
            return f"times out ({value_of(step.timer)})", "timer", "timeout"
        if step.kind == "crash":
            restarts = any(each.kind == "restart" and each.replica == step.replica for each in group)
            damage = ", ".join(text for each in group for text in unreadable(each.damage))
            return f"crashes{restarts * ' and restarts from its disk'}{damage and f' ({damage})'}", "crash", "crash"
        if step.order is not None:
            return f"receives the admin command {step.order.kind}", "request", step.order.kind
        envelope = self._trace.messages[(step.message or 0) - 1]
        duplicate = "a duplicate " if self._arrivals[step.message][0] < step.number else ""
        sender = "itself" if envelope.source == step.replica else self._lanes[envelope.source]
        return f"receives {duplicate}{envelope.kind} from {sender}", "", ""

    def _commits(self, step: Step, group: list[TraceStep]) -> list[str]:
        """Name the commits of ``step``, and mark it if it is the first to choose a value or contradicts that one."""
        names = []
        for commit in (commit for each in group for commit in each.committed):
            at, text = value_of(commit.position), _text(commit.command)
            names.append(f"{text} at {at}" if self._has_leaders or self._has_instances else text)
            winner, since = self._chosen.setdefault(at, (commit.command, int(step.t)))
            if winner != commit.command:
                step.mark, step.tag, self._panel.disputed = "conflict", f"{text} also chosen", at
                if since < step.t:
                    self._panel.steps[since - 1].mark = "conflict"
            elif since == step.t and step.mark != "conflict":
                step.mark, step.tag = "commit", f"{text} chosen"
        return names

    def _arrows(self) -> Iterator[Arrow]:
        for envelope in self._trace.messages:
            if envelope.source != envelope.to and envelope.step in self._number:
                tone = max((self._tones.get(text, 0) for text in _commands(envelope.fields)), default=0)
                fields = label_of(envelope).removeprefix(envelope.kind).strip()
                ends: list[int | None] = [self._number[number] for number in self._arrivals[envelope.number]]
                for t1 in ends or [None]:
                    yield Arrow(
                        envelope.source, envelope.to, self._number[envelope.step], t1, envelope.kind, fields, tone
                    )
