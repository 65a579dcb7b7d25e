"""Formats the typed values of a trace: in full for the list of steps, and as short labels for diagrams."""

import textwrap
from collections.abc import Iterator, Sequence
from typing import Any, Final

from consensus_bench.checking.harness.declarations import typed, typed_position
from consensus_bench.checking.harness.formatting import (
    describe_step,
    show,
    show_command,
    show_instances,
    show_keys,
    show_round,
    show_write,
)
from consensus_bench.checking.harness.trace import AdminCommand, Envelope, Trace, TraceStep, from_data
from consensus_bench.checking.harness.trace_state import (
    CHOSEN_BALLOT,
    UNKNOWN_TERM,
    BallotValue,
    CommandValue,
    DependenciesValue,
    DiskRecord,
    InstanceValue,
    InstanceVote,
    Items,
    Record,
    ReplicaState,
    TermVote,
    Value,
    Worded,
)
from consensus_bench.contract import Command
from consensus_bench.report.player.scene import name_and_tone

MAX_LINE: Final = 22
"""The maximum number of characters per line of a label."""
MAX_LABEL: Final = 78
"""The maximum number of characters in a label."""
MAX_RECORD: Final = 52
"""A disk record with more characters is shown by its key only."""
OMITTED_FIELDS: Final = (
    "last_log_index", "last_log_term", "previous_index", "previous_term", "prev_log_index", "prev_log_term",
    "quorum", "open_after_ns", "first_leader", "initial_deps", "committed", "first", "members", "process",
)  # fmt: skip
"""The fields of shipped messages that diagrams omit to save space, unless the message has no other."""
_UNTITLED: Final = ("ballot", "command", "commands", "entries", "instance")
"""The fields whose values need no name."""
_DEPENDENCY_TITLES: Final = {"deps": "after", "upto": "up to"}
_STORED_MESSAGES: Final = {"PreAccept": "pre-accepted ", "Commit": "committed "}
"""What it means that EPaxos has one of its messages on disk."""


# --- full text --------------------------------------------------------------------------------------------------------


def full_text(value: Value) -> str:
    """Format a value with all its parts."""
    match value:
        case BallotValue():
            return f"({show_round(value.fence, value.round)}, {value.replica})"
        case InstanceValue():
            return f"({value.row}, {value.number})"
        case DependenciesValue():
            return f"{{{show_instances(value.last)}}}"
        case CommandValue():
            return show_command(value.command)
        case Items():
            return _bracketed(value, [full_text(item) for item in value.items])
        case Record():
            return value.text or _struct_text(value)
        case TermVote():
            return f"({full_text(value.term)}, {full_text(value.candidate)})"
        case InstanceVote():
            return _vote_text(value)
        case Worded():
            return value.text
    return show(value)


def _bracketed(container: Items, items: Sequence[str]) -> str:
    text = ", ".join(items)
    return f"{{{text}}}" if container.is_set else f"({text})"


def _struct_text(record: Record) -> str:
    fields = []
    for name, value in record.fields.items():
        is_unset = record.shipped and name in ("accepted_ballot", "waives") and _is_initial(value)
        fields.append(f"{name}={full_text(None if is_unset else value)}")
    return f"{record.kind}({', '.join(fields)})"


def _vote_text(vote: InstanceVote) -> str:
    text = vote.phase
    if vote.command is not None:
        text += f" {full_text(vote.command)}, deps={full_text(vote.deps)}"
    if not _is_initial(vote.promised):
        text += f", promised {full_text(vote.promised)}"
    return f"({text})"


def _is_initial(value: Value) -> bool:
    return isinstance(value, BallotValue) and value.is_initial


def record_text(record: DiskRecord) -> str:
    """Format a disk record with all its parts."""
    return f"{full_text(record.key)} = {full_text(record.value)}"


def step_text(step: TraceStep, envelopes: Sequence[Envelope], duplicate: bool) -> str:
    """Describe a step's input in one sentence, with all fields of its message."""
    if step.message is None:
        return describe_step(step, envelopes, duplicate)
    return describe_step(step, envelopes, duplicate, full_text(message_of(envelopes[step.message - 1])))


# --- messages and other inputs ----------------------------------------------------------------------------------------


def message_of(envelope: Envelope) -> Record:
    """Return the typed message. An execution that records no trace keeps only its kind."""
    return envelope.typed or Record(envelope.kind, {})


def commands_in(value: Value) -> Iterator[Command]:
    """Yield the commands in a message."""
    if isinstance(value, CommandValue):
        yield value.command
    elif isinstance(value, Items):
        for item in value.items:
            yield from commands_in(item)
    elif isinstance(value, Record):
        for field in value.fields.values():
            yield from commands_in(field)


def label_of(envelope: Envelope) -> str:
    """Return the label of a message: its type, its ballot or term, and its payload."""
    return _clipped(f"{name_and_tone(envelope.kind, envelope.fields)[0]} {_fields_label(message_of(envelope))}")


def payload_label(envelope: Envelope) -> str:
    """Return the label of a message without its type."""
    return _clipped(_fields_label(message_of(envelope)), MAX_LABEL - len(envelope.kind) - 1)


def _clipped(label: str, width: int = MAX_LABEL) -> str:
    return textwrap.shorten(label, max(width, MAX_LINE), placeholder=" ...")


def _fields_label(record: Record) -> str:
    match record:
        case Record(
            kind="Promise",
            shipped=True,
            fields={"ballot": ballot, "accepted": CommandValue(command), "accepted_ballot": at},
        ):
            return f"{value_label(ballot)} reports {command_label(command)} at {value_label(at)}"
    shown = []
    for name, value in record.fields.items():
        if not (record.shipped and _is_omitted(record, name, value)) and (name, value) != ("granted", False):
            shown.append(_field_label(name, value, record.shipped))
    return " ".join(shown)


def _is_omitted(record: Record, name: str, value: Value) -> bool:
    """Whether a field of a shipped message is unset, or of no interest in a diagram."""
    if isinstance(value, InstanceValue):
        return False
    if name in OMITTED_FIELDS and len(record.fields) > 1:
        return True
    if isinstance(value, DependenciesValue):
        return not show_instances(value.last)
    return _is_initial(value) or value in (None, 0, -1, "", UNKNOWN_TERM, Items(()))


def _field_label(name: str, value: Value, shipped: bool) -> str:
    title = name.replace("_", " ")
    if value is True:
        return title
    if value is False:
        return f"not {title}"
    if isinstance(value, DependenciesValue):
        return f"{_DEPENDENCY_TITLES.get(name, title)} {show_instances(value.last) or 'none'}"
    is_evident = name in _UNTITLED or (shipped and isinstance(value, InstanceValue))
    if is_evident and value is not None:
        return field_value(value, shipped)
    return f"{title} {field_value(value, shipped)}"


def field_value(value: Value, shipped: bool) -> str:
    """Format the value of a message's field. Unlike in a disk record, tuples are in square brackets."""
    match value:
        case CommandValue():
            return command_label(value.command)
        case Record(fields={"term": _, "command": command}, shipped=True) if len(value.fields) == 2:  # of a Raft log
            return field_value(command, shipped)
        case Record():
            return _fields_label(value)
        case Items((int(slot), ballot, CommandValue(command))) if shipped:  # an entry of a Multi-Paxos promise
            when = CHOSEN_BALLOT if ballot == CHOSEN_BALLOT else f"at {value_label(ballot)}"
            return f"slot {slot}: {command_label(command)} {when}"
        case Items():
            return f"[{', '.join(field_value(item, shipped) for item in value.items)}]"
    return value_label(value)


def command_label(command: Command) -> str:
    """Format a command as ``x=1``, ``get x`` or ``no-op``."""
    if command.kind == "noop":
        return "no-op"
    if command.kind == "get":
        return f"get {show_keys(command.keys)}"
    return show_write(command)


def timer_label(name: Any) -> str:
    """Format the name of a timer, which is given as JSON."""
    return field_value(typed(name), shipped=False)


def position_label(position: Any) -> str:
    """Format the position of a commit, which is given as JSON, like that of a log entry."""
    return value_label(typed_position(from_data(position)))


def admin_command_label(order: AdminCommand) -> list[str]:
    """Return the label of an admin command as lines."""
    return wrapped(" ".join([order.kind, *(f"{name} {value}" for name, value in order.fields.items())]))


def unreadable(damage: Any, has_instances: bool = True) -> list[str]:
    """Describe the disk damage that a replica finds when it restarts. With ``has_instances``, a pair is an instance."""
    if damage is None:
        return []
    if damage == "lost":
        return ["disk lost"]
    key_label = position_label if has_instances else timer_label
    return [f"unreadable: {key_label(key)}" for key in damage]


# --- disk records and states ------------------------------------------------------------------------------------------


def value_label(value: Value) -> str:
    """Format a value briefly: a ballot as ``round.replica``, an instance as ``row.number`` and a write as ``x=1``."""
    match value:
        case BallotValue():
            return f"{show_round(value.fence, value.round)}.{value.replica}"
        case InstanceValue():
            return f"{value.row}.{value.number}"
        case CommandValue(Command(kind="noop", key=payload)) if payload:
            return f"no-op: {payload}"
        case CommandValue():
            return command_label(value.command)
        case Items((ballot, CommandValue() as command)) if ballot == CHOSEN_BALLOT:
            return f"({CHOSEN_BALLOT}: {value_label(command)})"
        case Items():
            return _bracketed(value, [value_label(item) for item in value.items])
        case Record():
            return _stored_struct_label(value)
        case TermVote(term, None):
            return f"term {value_label(term)}, no vote"
        case TermVote(term, candidate):
            return f"term {value_label(term)}, voted for {value_label(candidate)}"
        case InstanceVote():
            return _vote_label(value)
        case Worded():
            return value.label
    return full_text(value)


def _stored_struct_label(record: Record) -> str:
    parts: list[str] = []
    for name, value in record.fields.items():
        if record.shipped and _is_implied(name, value):
            continue
        if record.shipped and name == "deps" and parts:
            parts[-1] += _after(value)
        elif name == "command":
            parts.append(value_label(value))
        elif name in ("term", "ballot", "seq"):
            parts.append(f"{name} {value_label(value)}")
        else:
            parts.append(f"{name}={value_label(value)}")
    meaning = _STORED_MESSAGES.get(record.kind, "") if record.shipped else ""
    return f"({meaning}{', '.join(parts)})"


def _is_implied(name: str, value: Value) -> bool:
    """Whether a field of a message that EPaxos stores repeats the record's key, or is unset or of no interest."""
    return name in ("instance", "quorum", "open_after_ns") or (name, value) == ("seq", 0) or _is_initial(value)


def _after(deps: Value) -> str:
    if isinstance(deps, DependenciesValue) and (instances := show_instances(deps.last)):
        return f" after {instances}"
    return ""


def _vote_label(vote: InstanceVote) -> str:
    label = vote.phase
    if vote.command is not None:
        label += f" {value_label(vote.command)}{_after(vote.deps)}"
    if not _is_initial(vote.promised):
        label += f", promised {value_label(vote.promised)}"
    return f"({label})"


def record_label(record: DiskRecord, brief: bool = False) -> str:
    """Return the label of a disk record or write. With ``brief``, a long one is shown by its key only."""
    key = f"log[{record.key}]" if type(record.key) is int else value_label(record.key)
    value = value_label(record.value)
    if record.deleted:
        return _clipped(f"{key} deleted")
    if isinstance(record.value, TermVote):
        return value
    if isinstance(record.value, Worded) and not value:
        return _clipped(key)
    label = _clipped(f"{key} = {value}")
    return f"{key} written" if brief and len(label) > MAX_RECORD else label


def has_terms(trace: Trace) -> bool:
    """Whether the ballots of a typed trace are terms: its messages have terms, and no ballot belongs to a replica."""
    if not any("term" in envelope.fields for envelope in trace.messages):
        return False
    return not any(isinstance(step.state.ballot, BallotValue) and step.state.ballot.replica for step in trace.steps)


def ballot_label(ballot: Value, terms: bool, title: str = "ballot") -> str:
    """Format a ballot as ``term 2`` or after its ``title``. Round 0 is no promise, and has no label."""
    if ballot is None or _is_initial(ballot):
        return ""
    if terms and isinstance(ballot, BallotValue):
        return f"term {ballot.round}"
    return f"{title} {value_label(ballot)}"


def gained(before: ReplicaState, after: ReplicaState, terms: bool) -> list[str]:
    """List the promise and the accepted values that are in ``after`` but not in ``before``."""
    changes = []
    if after.ballot != before.ballot and (promise := ballot_label(after.ballot, terms, "promised")):
        changes.append(promise)
    for entry in after.log:
        if entry.status == "accepted" and entry not in before.log:
            label = f"accepted {value_label(entry.command)} {ballot_label(entry.ballot, terms, 'at')}"
            if entry.position != 0:  # the only position of a single value
                label = f"{value_label(entry.position)}: {label}"
            changes.append(_clipped(label))
    return changes


def wrapped(text: str) -> list[str]:
    """Wrap a label into lines, breaking first between a record's key and value."""
    key, equals, value = text.partition(" = ")
    if equals and len(value) <= MAX_LINE < len(text):
        return [*wrapped(f"{key} ="), value]
    return textwrap.wrap(text, MAX_LINE, break_on_hyphens=False) or [""]
