"""Turns a trace into a scene for the player. It reads only what the trace records, and runs no protocol."""

import textwrap
from collections import defaultdict
from collections.abc import Collection, Sequence
from functools import partial
from itertools import chain
from typing import Final

from consensus_bench.checking.attacks.attack import steps_of
from consensus_bench.checking.harness.formatting import show_detail
from consensus_bench.checking.harness.trace import Committed, Trace, TraceStep, Violation
from consensus_bench.checking.harness.trace_state import CommandValue, LogPosition, ReplicaState
from consensus_bench.checking.report.labels import (
    ballot_label,
    command_label,
    commands_in,
    full_text,
    has_terms,
    message_of,
    payload_label,
    position_label,
    record_label,
    step_text,
    timer_label,
    unreadable,
    value_label,
)
from consensus_bench.checking.report.reasons import reasons_of
from consensus_bench.contract import Command
from consensus_bench.contract.text import joined
from consensus_bench.report.formatting import display_name
from consensus_bench.report.player import scene
from consensus_bench.report.player.scene import DOWN, Arrow, Cell, Mark, Panel, Passage, Scene, State, Step, tone_of
from consensus_bench.report.player.wording import (
    NO_VOTE,
    lane_roles,
    listed,
    replies,
    role_of,
    sends,
    transitions,
    with_roles,
)

_MAX_DETAIL: Final = 240
_MAX_UNSYNCED: Final = 4


def trace_scene(
    trace: Trace, title: str = "", subtitle: str = "", story: Sequence[str] = (), in_flight: Collection[int] = ()
) -> Scene:
    """Build the scene. A paragraph of ``story`` that is about certain steps is shown at them.

    Steps are numbered as in the text of a trace: a restart or a self-addressed message joins the preceding step.
    ``in_flight`` holds the numbers of the envelopes that may still arrive after the last step.
    """
    panel = _Narrator(trace).panel(in_flight)
    panel.story = [Passage(each.first, each.last, each.text) for each in map(steps_of, story) if each]
    return Scene(title or display_name(trace.protocol.rpartition(":")[2]), "step", [panel], subtitle)


def _sentence(violation: Violation, replicas: Sequence[str]) -> str:
    """Name replicas and commands in the violation's message as the cards do."""
    detail = show_detail(violation.explanation, lambda command: value_label(CommandValue(command)), replicas)
    return f"Violation of {violation.property}: {textwrap.shorten(detail, 600)}."


class _Narrator:
    """Builds the panel of a trace, with a caption for each step."""

    def __init__(self, trace: Trace) -> None:
        self._trace = trace
        self._names = [f"R{me}" for me in range(trace.replicas)]
        self._lanes = with_roles(self._names, trace.options)
        self._groups: list[list[TraceStep]] = [[]]
        for step in trace.steps:
            if step.kind not in ("start", "restart") and not step.own:
                self._groups.append([])
            self._groups[-1].append(step)
        self._number = {step.number: t for t, group in enumerate(self._groups) for step in group}
        self._arrivals: dict[int | None, list[int]] = defaultdict(list)
        for step in trace.steps:
            self._arrivals[step.message].append(step.number)
        self._tones = {command_label(command): tone_of(number) for number, command in enumerate(trace.commands)}
        self._reasons = reasons_of(trace)
        self._has_terms = has_terms(trace)
        self._has_leaders = any(step.state.leader is not None for step in trace.steps)
        self._has_instances = trace.decides == "graph"
        self._recorded = [ReplicaState() for _ in self._lanes]
        self._states = [State() for _ in self._lanes]
        self._chosen: dict[str, tuple[Command, int]] = {}
        clients = ["clients"] if any(step.replied for step in trace.steps) else []
        self._panel = Panel([*self._lanes, *clients], roles=lane_roles(self._names, trace.options))

    def panel(self, in_flight: Collection[int]) -> Panel:
        trace = self._trace
        panel = self._panel
        self._apply(self._groups[0])
        panel.initial = [state.since(State(), lane) for lane, state in enumerate(self._states)]
        for t, group in enumerate(self._groups[1:], 1):
            panel.steps.append(self._response(t, group[0]) if group[0].kind == "response" else self._step(t, group))
        self._add_arrows(in_flight)
        self._add_replies()
        if trace.cycle:
            first, last = self._number[trace.cycle.first], self._number[trace.cycle.last]
            text = f"Livelock: steps {first} to {last} repeat forever, each time with {trace.cycle.changed}."
            panel.cycle = Passage(first, last, text)
        if trace.violation is not None:
            panel.violation = _sentence(trace.violation, self._names)
            if panel.steps and not panel.disputed:
                panel.steps[-1].mark = "conflict"
                panel.steps[-1].tag = "violation"
                if trace.violation.position is not None:
                    panel.disputed = value_label(trace.violation.position)
        return panel

    # States.

    def _apply(self, group: list[TraceStep]) -> None:
        for step in group:
            self._states[step.replica] = self._state(step)
            self._recorded[step.replica] = step.state

    def _state(self, step: TraceStep) -> State:
        state = step.state
        disk = self._disk(step)
        if step.kind == "crash":
            return State(DOWN, disk=disk)
        leader = state.leader if state.leader in range(len(self._lanes)) else None
        role = role_of(step.replica, leader, self._lanes, self._has_leaders)
        ballot = "" if self._has_instances else ballot_label(state.ballot, self._has_terms)
        log = {cell.at: cell for cell in map(self._cell, state.log)}
        unsynced = []
        if not step.durable:
            unsynced = [*self._states[step.replica].unsynced, *map(record_label, step.writes)]
        return State(role, ballot, log, disk, unsynced[-_MAX_UNSYNCED:])

    def _disk(self, step: TraceStep) -> dict[str, str]:
        """Label the records by key. A step changes few of them, so the others keep their labels."""
        before = {full_text(record.key): record for record in self._recorded[step.replica].disk}
        labels = {}
        for record in step.state.disk:
            key = full_text(record.key)
            labels[key] = self._states[step.replica].disk[key] if before.get(key) == record else record_label(record)
        return labels

    def _cell(self, entry: LogPosition) -> Cell:
        text = NO_VOTE if entry.command is None else value_label(entry.command)
        note = ballot_label(entry.ballot, self._has_terms)
        return Cell(value_label(entry.position), text, entry.status, note, self._tones.get(text, 0))

    # Steps.

    def _step(self, t: int, group: list[TraceStep]) -> Step:
        me = group[0].replica
        before = [*self._states]
        self._apply(group)
        cause, mark, tag = self._input(group)
        step = Step(t, me, "", mark=mark, tag=tag)
        said = [cause]
        if mark != "crash":
            said += transitions(before[me], self._states[me])
        if any("elected" in each.notes for each in group):
            step.mark = "elected"
            step.tag = "elected"
        # A replica that needs no other vote proposes and commits in one step.
        first_commit = next((index for index, each in enumerate(group) if each.committed), 0)
        said += self._sends(group[:first_commit])
        reasons = self._reasons[t - 1]
        commits = self._commits(step, group)  # a new commit replaces the mark of a crash
        explained = [reason.commit for reason in reasons if reason.commit]
        commit_verb = "replays" if step.mark == "crash" else "commits"
        then = listed(commit_verb, [name for commit, name in commits if commit not in explained])
        if self._has_instances:  # in a log, execution follows from the commits
            then += listed("executes", [command_label(command) for each in group for command in each.executed])
        then += self._sends(group[first_commit:])
        then += replies(reply.kind for each in group for reply in each.replied)
        if any(each.answered for each in group):
            then.append("responds to the client")
        sentences = [f"{self._lanes[me]} {joined(said if explained else said + then)}.", *(r.text for r in reasons)]
        step.caption = " ".join([*sentences, f"It also {joined(then)}."] if explained and then else sentences)
        step.changes = [now.since(before[lane], lane) for lane, now in enumerate(self._states) if now != before[lane]]
        detail = "\n".join(step_text(each, self._trace.messages, False) for each in group)
        step.detail = detail if len(detail) <= _MAX_DETAIL else f"{detail[:_MAX_DETAIL]} ..."
        return step

    def _response(self, t: int, step: TraceStep) -> Step:
        command = step.answered[0].command
        result = step.answered[0].result
        received = joined([f"{reply.kind} from {self._lanes[reply.source]}" for reply in step.received])
        returned = "" if command.kind == "put" else f": {'no value' if result is None else result}"
        accepts = f"accepts the result of {self._lanes[step.replica]}{returned}"
        caption = f"The client of {command_label(command)} receives {received}. It {accepts}."
        return Step(t, len(self._lanes), caption, mark="answer", tag="response")

    def _sends(self, steps: list[TraceStep]) -> list[str]:
        sent = (self._trace.messages[number - 1] for step in steps for number in step.sent)
        named = ((scene.name_and_tone(each.kind, each.fields)[0], each.to) for each in sent if each.to != each.source)
        return sends(named, self._lanes, len(self._lanes))

    def _input(self, group: list[TraceStep]) -> tuple[str, Mark, str]:
        """Return the verb phrase, mark and tag of a step's input."""
        step = group[0]
        if step.command is not None:
            request = f"request {command_label(step.command)}"
            return f"receives the {request}", "request", request
        if step.kind == "timer":
            return f"times out ({timer_label(step.timer)})", "timer", "timeout"
        if step.kind == "crash":
            return self._crash(group), "crash", "crash"
        if step.order is not None:
            return f"receives the admin command {step.order.kind}", "request", step.order.kind
        envelope = self._trace.messages[(step.message or 0) - 1]
        duplicate = "a duplicate " if self._arrivals[step.message][0] < step.number else ""
        sender = "itself" if envelope.source == step.replica else self._lanes[envelope.source]
        return f"receives {duplicate}{scene.name_and_tone(envelope.kind, envelope.fields)[0]} from {sender}", "", ""

    def _crash(self, group: list[TraceStep]) -> str:
        phrase = "crashes"
        damage = []
        if any(step.kind == "restart" and step.replica == group[0].replica for step in group):
            phrase += " and restarts from its disk"
        for step in group:
            damage += unreadable(step.damage, self._has_instances)
        return f"{phrase} ({', '.join(damage)})" if damage else phrase

    def _commits(self, step: Step, group: list[TraceStep]) -> list[tuple[Committed, str]]:
        """Name the commits of ``step``, and mark it if it is the first to commit a value or contradicts that one."""
        names = []
        for commit in chain.from_iterable(each.committed for each in group):
            at = position_label(commit.position)
            text = command_label(commit.command)
            names.append((commit, f"{text} at {at}" if self._has_leaders or self._has_instances else text))
            winner, since = self._chosen.setdefault(at, (commit.command, int(step.t)))
            if winner != commit.command:
                step.mark = "conflict"
                step.tag = f"{text} also committed"
                self._panel.disputed = at
                if since < step.t:
                    self._panel.steps[since - 1].mark = "conflict"
            elif since == step.t and step.mark != "conflict":
                step.mark = "commit"
                step.tag = f"{text} committed"
        return names

    def _add_arrows(self, in_flight: Collection[int]) -> None:
        for envelope in self._trace.messages:
            if envelope.source == envelope.to or envelope.step not in self._number:
                continue
            tones = [self._tones.get(command_label(command), 0) for command in commands_in(message_of(envelope))]
            name, tone = scene.name_and_tone(envelope.kind, envelope.fields, max(tones, default=0))
            t0 = self._number[envelope.step]
            ends: list[int | None] = [self._number[number] for number in self._arrivals[envelope.number]]
            payload = payload_label(envelope)
            arrow = partial(Arrow, envelope.source, envelope.to, t0, kind=name, fields=payload, tone=tone)
            if envelope.number in in_flight:
                self._panel.flying.append(arrow(t1=None))
            elif not ends:
                ends = [None]
            self._panel.arrows += [arrow(t1=t1) for t1 in ends]

    def _add_replies(self) -> None:
        """Draw each reply to the responses that use it. Any other counts as not delivered."""
        for reply in (reply for step in self._trace.steps for reply in step.replied):
            ends = [self._number[step.number] for step in self._trace.steps if reply in step.received]
            tone = self._tones.get(command_label(reply.command), 0)
            arrow = partial(Arrow, reply.source, len(self._lanes), self._number[reply.step], kind=reply.kind, tone=tone)
            self._panel.arrows += [arrow(t1=t1) for t1 in ends] or [arrow(t1=None)]
