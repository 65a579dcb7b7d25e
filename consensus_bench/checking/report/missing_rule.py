"""Finds the step at which a broken variant first departs from the intact protocol under the same schedule."""

from typing import Any, Final

import msgspec

from consensus_bench.checking import require_sources
from consensus_bench.checking.attacks.attack import Attack
from consensus_bench.checking.attacks.explored import Explored, same_schedule
from consensus_bench.checking.attacks.scheduled import Scheduled
from consensus_bench.checking.harness.execution import length_of
from consensus_bench.checking.harness.trace import Trace
from consensus_bench.checking.report.labels import command_label, label_of
from consensus_bench.contract import ConfigError
from consensus_bench.contract.registry import find_protocol
from consensus_bench.contract.text import joined
from consensus_bench.report.player.scene import Passage, Scene

SHIPPED: Final = "consensus_bench.protocols."


class _Departure(msgspec.Struct, frozen=True):
    """What the replica does in ``step`` without the rule and with it, each as a sentence."""

    step: int
    broken: str
    intact: str
    is_possible: bool = True
    """Whether the intact protocol can take the step at all."""


class _Effects(msgspec.Struct):
    """What a step makes visible outside its replica. ``cause`` identifies the step's input."""

    replica: int
    cause: tuple[object, ...]
    committed: list[str] = []
    sent: list[str] = []
    executed: list[str] = []
    responds: bool = False

    def actions(self) -> list[tuple[str, str]]:
        """Return each verb with its object."""
        actions = [("commit", joined(self.committed))] if self.committed else []
        actions += [("execute", " then ".join(self.executed))] if self.executed else []
        actions += [("send", label) for label in dict.fromkeys(self.sent)]
        return actions + ([("respond", "to the client")] if self.responds else [])


def shipped_base(spec: str) -> str | None:
    """Return the nearest shipped class that a protocol extends, or None if it is shipped itself or extends none."""
    protocol = find_protocol(spec)
    base = next((each for each in protocol.__mro__ if each.__module__.startswith(SHIPPED)), None)
    return None if base is None or base is protocol else f"{base.__module__}:{base.__name__}"


def supported_settings(spec: str, settings: dict[str, Any]) -> dict[str, Any]:
    """Leave out the options that a protocol lacks."""
    known = find_protocol(spec).options_type.__struct_fields__
    return {name: value for name, value in settings.items() if name in known}


def mark_missing_rule(scene: Scene, trace: Trace, attack: Attack | None = None) -> Scene:
    """Mark the first step of a counterexample at which the intact protocol, if there is one, does something else."""
    try:
        require_sources()
        intact = _intact_trace(trace, attack) if trace.violation else None
    except ConfigError:  # the protocol is compiled or cannot be loaded, or its base cannot run with these options
        return scene
    found = first_departure(trace, intact) if intact is not None and intact.violation is None else None
    if found is not None and found.is_possible:  # otherwise the labels hide the difference that came before
        text = f"The missing rule matters here. Without it, {found.broken} With it, {found.intact}"
        scene.panels[0].departure = Passage(found.step, found.step, text)
    return scene


def _intact_trace(trace: Trace, attack: Attack | None) -> Trace | None:
    if attack and isinstance(attack.runner, Explored | Scheduled) and attack.runner.unsafe == trace.protocol:
        return same_schedule(trace, attack.runner.safe, attack.runner.settings).trace
    base = shipped_base(trace.protocol)
    return None if base is None else same_schedule(trace, base, supported_settings(base, trace.options)).trace


def first_departure(broken: Trace, intact: Trace) -> _Departure | None:
    """Compare two traces step by step. ``intact`` may lack steps that are impossible for its protocol."""
    others = iter(_effects(intact))
    for step, mine in enumerate(_effects(broken), 1):
        other = next(others, None)
        if other is None or (other.replica, other.cause) != (mine.replica, mine.cause):
            return _Departure(step, f"R{mine.replica} takes this step.", f"R{mine.replica} cannot take it.", False)
        if set(mine.actions()) != set(other.actions()):
            return _Departure(step, _difference(mine, other), _difference(other, mine))
    return None


def _difference(mine: _Effects, other: _Effects) -> str:
    """Describe the actions that only ``mine`` has, and a missing one if it is a commit or the only difference."""
    own = [(verb, what) for verb, what in mine.actions() if (verb, what) not in other.actions()]
    phrases = [f"{verb}s {what}" for verb, what in own]
    omitted = [f"{verb} {what}" for verb, what in other.actions() if (verb, what) not in mine.actions()]
    if not own:
        return f"R{mine.replica} does not {omitted[0]}."
    but = f", but does not {omitted[0]}" if other.committed and not mine.committed else ""
    return f"R{mine.replica} {joined(phrases)}{but}."


def _effects(trace: Trace) -> list[_Effects]:
    """Return an entry per numbered step, which includes the self-addressed messages that follow it."""
    found: list[_Effects] = []
    for step in trace.steps:
        if length_of([step]):
            received = trace.messages[step.message - 1].kind if step.message else ""
            found.append(_Effects(step.replica, (step.kind, step.timer, received)))
        if found:
            sent = (trace.messages[number - 1] for number in step.sent)
            found[-1].sent += [label_of(envelope) for envelope in sent if envelope.to != envelope.source]
            found[-1].committed += [command_label(commit.command) for commit in step.committed]
            if trace.decides == "graph":  # in a log, execution follows from the commits
                found[-1].executed += map(command_label, step.executed)
            found[-1].responds |= bool(step.answered)
    return found
