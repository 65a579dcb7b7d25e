"""Formats the messages, disk records and replica states of a trace as short labels.

Sentinel values, such as -1 or the infinite ballot of a chosen value, are replaced by their meaning.
"""

from __future__ import annotations

import re
import textwrap
from collections.abc import Iterable
from typing import Any, Final

from consensus_bench.checking.harness.formatting import show_detail
from consensus_bench.checking.harness.trace import AdminCommand, Envelope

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
"""Message fields that diagrams omit to save space."""

INFINITY: Final = 1 << 62
"""Protocols use this as the ballot round of a chosen value, and as an index that is never reached."""
FENCE: Final = 1 << 32
"""After a disk repair, EPaxos continues with ballot rounds that start at a multiple of this."""
PHASES: Final = ("no vote", "pre-accepted", "accepted")
"""The phases of an uncommitted EPaxos instance, by number."""

_SENTINELS: Final = (
    (rf"\({INFINITY}, 0\)", "chosen"),
    (rf"\b{INFINITY}\b", "none"),
    (r"\b(accepted_ballot=|waives=|promised = )\(0, 0\)", r"\1none"),
    (r"\bterm=-1\b", "term=unknown"),
    (r"(\(|, )-1(?=[,)])", r"\1none"),
)
SHORT: Final = (
    (r"\bPreAccept\(", "(pre-accepted "),
    (r"\bCommit\(", "(committed "),
    (r"\b[A-Z]\w+\(", "("),
    (r"\bcommand=|\binstance=\(\d+, \d+\), |, seq=0\b|, deps=\{\}", ""),
    (r"\bballot=\(0, \d+\), |, (?:quorum|open_after_ns)=\d+", ""),
    (r", deps=\{(.*?)\}", r" after \1"),
    (r"\b(term|ballot|seq)=", r"\1 "),
    (r"\b(?:swap|put) (\w+=)", r"\1"),
    (r"\bnoop\b", "no-op"),
    (r"\(chosen, ", "(chosen: "),
    (r"\bvote = \((\d+), none\)", r"term \1, no vote"),
    (r"\bvote = \((\d+), (\d+)\)", r"term \1, voted for \2"),
    (r" forgotten$", " deleted"),
    (r"^(\d+) (?==|deleted)", r"log[\1] "),
    (r"^lost(?: = \w+$|(?= deleted))", "damage marker"),
    (r"\((\d+|fence[\d+]+), (\d+)\)", r"\1.\2"),
)
"""The substitutions that shorten a disk record, in order."""
_INSTANCE: Final = re.compile(
    r"\((?P<phase>[012]), (?P<promised>\(\d+, \d+\)), \(\d+, \d+\), (?P<command>[^,]+), (?P<noop>True|False), "
    r"(?P<deps>\([-\d, ]+\)), \d+, (?:none|\([-\d, ]+\)), \d+\)"
)
"""Matches the disk record of an uncommitted EPaxos instance."""


def position_in(detail: str) -> str:
    """Return the first position that the text of a violation names, as the player writes it, or ""."""
    found = re.search(r"\b(?:position|instance|committed entry) (\d+|\(\d+, \d+\))", detail)
    return found[1].strip("()").replace(", ", ".") if found else ""


def readable(text: str) -> str:
    """Replace the sentinel values in the text of a step, record or violation with their meanings."""
    text = _INSTANCE.sub(_instance_record, show_detail(text))
    text = re.sub(
        r"(deps|upto)=\((-?\d+(?:, -?\d+)*)\)", lambda m: f"{m[1]}={{{_instances(map(int, m[2].split(',')))}}}", text
    )
    for pattern, meaning in _SENTINELS:
        text = re.sub(pattern, meaning, text)
    return re.sub(r"(?<=\()\d{10,}(?=, \d+\))", lambda match: _round(int(match[0])), text)


def _instance_record(match: re.Match[str]) -> str:
    vote = PHASES[int(match["phase"])]
    if match["phase"] != "0":
        vote += f" {'noop' if match['noop'] == 'True' else match['command']}, deps={match['deps']}"
    return f"({vote})" if match["promised"].startswith("(0,") else f"({vote}, promised {match['promised']})"


def _round(number: int) -> str:
    fence, offset = divmod(number, FENCE)
    return f"fence{fence}+{offset}" if fence > 0 else str(number)


def _instances(last: Iterable[int]) -> str:
    """List the instances in an EPaxos vector, which holds the last instance number of each replica or -1."""
    return ", ".join(f"{row}.{number}" for row, number in enumerate(last) if number >= 0)


def label_of(envelope: Envelope) -> str:
    """Return the label of a message: its type, its ballot or term, and its payload."""
    return textwrap.shorten(f"{envelope.kind} {_fields(envelope.fields)}", MAX_LABEL, placeholder=" ...")


def admin_command_label(order: AdminCommand) -> list[str]:
    """Return the label of an admin command as lines."""
    return wrapped(" ".join([order.kind, *(f"{name} {value}" for name, value in order.fields.items())]))


def unreadable(damage: Any) -> list[str]:
    """Describe the disk damage that a replica finds when it restarts."""
    if damage is None:
        return []
    if damage == "lost":
        return ["disk lost"]
    return [f"unreadable: {value_of(key)}" for key in damage]


def _fields(fields: dict[str, Any]) -> str:
    return " ".join(filter(None, (_field(name, value) for name, value in fields.items())))


def _field(name: str, value: Any) -> str:
    """Format a message field, or return "" if it is unset or omitted."""
    title = name.replace("_", " ")
    if name == "granted":
        return title if value else "rejected"
    if value is True:
        return title
    if name in ("instance", "start"):
        return value_of(value)
    if name in ("deps", "upto") and isinstance(value, list) and all(isinstance(last, int) for last in value):
        instances = _instances(value)
        return instances and f"{'after' if name == 'deps' else 'up to'} {instances}"
    if name in OMITTED_FIELDS or not value or value in (-1, INFINITY) or (_is_pair(value) and value[0] == 0):
        return ""
    if name in ("ballot", "command", "commands", "entries"):
        return value_of(value)
    return f"{title} {value_of(value)}"


def _is_pair(value: Any) -> bool:
    """Whether ``value`` has the form of a ballot or an instance ID."""
    return isinstance(value, list) and len(value) == 2 and all(isinstance(part, int) and part >= 0 for part in value)


def value_of(value: Any) -> str:
    """Format a JSON value from a trace: a ballot as ``round.replica``, and a write as ``key=value``."""
    if isinstance(value, dict):
        if "kind" in value and "key" in value:
            if value["kind"] == "noop":
                return "no-op"
            return f"{value['key']}={value['value']}" if value["kind"] != "get" else f"get {value['key']}"
        return value_of(value["command"]) if value.keys() == {"term", "command"} else _fields(value)
    if isinstance(value, list):
        if _is_pair(value) and value[1] != INFINITY:
            return "chosen" if value[0] == INFINITY else f"{_round(value[0])}.{value[1]}"
        if len(value) == 3 and _is_pair(value[1]) and isinstance(value[2], dict):  # an entry of a Multi-Paxos promise
            slot, ballot, command = map(value_of, value)
            return f"slot {slot}: {command} {ballot if ballot == 'chosen' else f'at {ballot}'}"
        return "[" + ", ".join(map(value_of, value)) + "]"
    return "none" if value in (None, -1, INFINITY) else str(value)


def compact(text: str) -> str:
    """Shorten text from a trace, using the notation of message labels for ballots and commands."""
    text = readable(text)
    for pattern, short in SHORT:
        text = re.sub(pattern, short, text)
    return textwrap.shorten(text, MAX_LABEL, placeholder=" ...")


def record_of(text: str) -> str:
    """Return the label of a disk write, which is given as ``key = value``."""
    label = compact(text)
    key, equals, _ = label.partition(" = ")
    return label if len(label) <= MAX_RECORD or not equals else f"{key} written"


def state_changes(before: str, after: str, terms: bool) -> list[str]:
    """List the promise and the accepted values that are in ``after`` but not in ``before``.

    Both are replica states as formatted by ``show_view``. With ``terms``, ballots are shown as Raft terms.
    """
    known = before.split("; ")
    changes = []
    for part in after.split("; "):
        position, accepted, value = part.partition(": accepted ")
        if part not in known and (accepted or re.match(r"ballot \(?[1-9]", part)):  # round 0 is not a promise
            label = f"accepted {value}" if accepted else part.replace("ballot", "promised", 1)
            label = compact(label if position == "0" or not accepted else f"{position}: {label}")
            changes.append(re.sub(r"(promised|at) (\d+)\.0", r"term \2", label) if terms else label)
    return changes


def wrapped(text: str) -> list[str]:
    """Wrap a label into lines, breaking first between a record's key and value."""
    key, equals, value = text.partition(" = ")
    if equals and len(value) <= MAX_LINE < len(text):
        return [*wrapped(f"{key} ="), value]
    return textwrap.wrap(text, MAX_LINE, break_on_hyphens=False) or [""]
