"""Parses the text in which early traces hold states, disk records and violations, and returns typed values."""

import re
from ast import literal_eval
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from functools import cache
from typing import Any, Final

from consensus_bench.migrations.nested import Data
from consensus_bench.migrations.trace_values import BALLOT, FENCE, INFINITY, INSTANCE, typed_value

_PHASES: Final = ("no vote", "pre-accepted", "accepted")
_WORDED_BY_PROTOCOL: Final = ("own invariants", "no exception")
_REPLICA: Final = re.compile(r"(?<!key )(?<!')\breplica (0|[1-9]\d{0,3})\b")
_COMMAND: Final = re.compile(
    r"Command\(client=(-?\d{1,30}), sequence=(\d{1,30}), kind='(\w+)', "
    r"""key=(-?\d{1,30}|'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*"), value=(-?\d{1,30}), size=(\d{1,30})\)"""
)
_SENTINELS: Final = (
    (rf"\({INFINITY}, 0\)", "chosen"),
    (rf"\b{INFINITY}\b", "none"),
    (r"\b(accepted_ballot=|waives=|promised = )\(0, 0\)", r"\1none"),
    (r"\bterm=-1\b", "term=unknown"),
    (r"(\(|, )-1(?=[,)])", r"\1none"),
)
_SHORT: Final = (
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
_ENTRY: Final = re.compile(r"(?P<at>.+?): (?P<status>\w+) (?P<command>.*?)(?: at (?P<ballot>\([^()]*\)))?", re.DOTALL)
_PARTS: Final = re.compile(r"; (?=follows \d+(?:;|$)|[^;]+?: (?:promised|preaccepted|accepted|committed|executed) )")
"""Together, these parse a step's ``holds``."""


# Violations.


def with_parts(violation: Mapping[str, Any], has_sentinels: bool) -> Data:
    """Find the commands and replicas in the text. In a protocol's own message, find only the commands."""
    pieces: list[tuple[str, Any]] = []
    for text, command in _split_at_commands(violation["detail"]):
        if command:
            pieces.append((text, command))
            continue
        words = [text] if violation["property"] in _WORDED_BY_PROTOCOL else _REPLICA.split(text)
        for index, word in enumerate(words):
            if index % 2:
                pieces.append((f"replica {word}", ["replica", int(word)]))
            elif word:
                shown = _without_sentinels(word) if has_sentinels else word
                pieces.append((shown, shown))
    return {**violation, "detail": "".join(text for text, _ in pieces), "parts": [part for _, part in pieces]}


def _split_at_commands(text: str) -> Iterator[tuple[str, list[Any] | None]]:
    end = 0
    for found in _COMMAND.finditer(text):
        client, sequence, kind, key, value, size = found.groups()
        with suppress(SyntaxError, ValueError):  # the key is no literal
            command = ["command", int(client), int(sequence), kind, literal_eval(key), int(value), int(size)]
            yield text[end : found.start()], None
            yield found[0], command
            end = found.end()
    yield text[end:], None


def disputed_position(detail: str) -> Any:
    """Return the position that the text of a violation names, if any."""
    found = re.search(r"\b(?:position|instance|committed entry) (\d+|\(\d+, \d+\))", detail)
    return _position(found[1]) if found else None


# States.


class StateParser:
    """Parses the steps of one trace. Most log entries and disk records recur in many of them."""

    def __init__(self, commands: Iterable[Mapping[str, Any]]) -> None:
        self._commands = {_command_text(each): ["command", each] for each in commands}
        self._record = cache(disk_record)
        self._entry = cache(self._parse_entry)

    def typed_step(self, step: Mapping[str, Any]) -> Data:
        """Return ``step`` with its typed state and writes."""
        disk = [self._record(f"{key} = {value}") for key, value in step.get("disk", {}).items()]
        state = {**self._view(step.get("holds", "")), "disk": disk}
        return {**step, "state": state, "writes": [*map(self._record, step.get("written", ()))]}

    def _view(self, holds: str) -> Data:
        ballot, *parts = _PARTS.split(holds)
        leader = None
        log = []
        for part in parts:
            if follows := re.fullmatch(r"follows (\d{1,4})", part):
                leader = int(follows[1])
            elif entry := self._entry(part):
                log.append(entry)
        return {"ballot": _ballot(ballot.removeprefix("ballot ")), "leader": leader, "log": log}

    def _parse_entry(self, part: str) -> list[Any] | None:
        found = _ENTRY.fullmatch(part)
        if found is None:
            return None
        command = None
        if found["command"] != "none":
            command = self._commands.get(found["command"]) or _worded(found["command"])
        return [_position(found["at"]), found["status"], command, _ballot(found["ballot"] or "")]


def _command_text(command: Mapping[str, Any]) -> str:
    kind, key = command["kind"], command["key"]
    if kind == "noop":
        return f"noop: {key}" if key else "noop"
    return f"get {key}" if kind == "get" else f"{kind} {key}={command.get('value', 0)}"


def disk_record(text: str) -> list[Any]:
    """Parse ``key = value`` or ``key forgotten``."""
    key, _, value = text.partition(" = ")
    key_label, _, value_label = _shortened(text).partition(" = ")
    return [["worded", key, key_label], ["worded", readable(value), value_label]]


def _numbers(text: str) -> int | list[int] | None:
    if pair := re.fullmatch(r"\((\d{1,30}), (\d{1,30})\)", text):
        return [int(pair[1]), int(pair[2])]
    return int(text) if re.fullmatch(r"\d{1,30}", text) else None


def _ballot(text: str) -> Any:
    return typed_value(_numbers(text), BALLOT, shipped=True)


def _position(text: str) -> Any:
    numbers = _numbers(text)
    return _worded(text) if numbers is None else typed_value(numbers, INSTANCE, shipped=False)


def _worded(text: str) -> list[str]:
    return ["worded", readable(text), _shortened(text)]


# Wording.


def readable(text: str) -> str:
    """Replace the sentinel values in the text of a step or record with their meanings."""
    return _without_sentinels(_INSTANCE.sub(_instance_record, text))


def _without_sentinels(text: str) -> str:
    """Write the shipped protocols' vectors, sentinels and fenced rounds as diagrams do."""

    def instances(found: re.Match[str]) -> str:
        last = enumerate(map(int, found[2].split(",")))
        return f"{found[1]}={{{', '.join(f'{row}.{number}' for row, number in last if number >= 0)}}}"

    def fenced_round(found: re.Match[str]) -> str:
        fence, number = divmod(int(found[0]), FENCE)
        return f"fence{fence}+{number}" if fence else str(number)

    text = re.sub(r"(deps|upto)=\((-?\d+(?:, -?\d+)*)\)", instances, text)
    for pattern, meaning in _SENTINELS:
        text = re.sub(pattern, meaning, text)
    return re.sub(r"(?<=\()\d{10,}(?=, \d+\))", fenced_round, text)


def _instance_record(match: re.Match[str]) -> str:
    vote = _PHASES[int(match["phase"])]
    if match["phase"] != "0":
        vote += f" {'noop' if match['noop'] == 'True' else match['command']}, deps={match['deps']}"
    return f"({vote})" if match["promised"].startswith("(0,") else f"({vote}, promised {match['promised']})"


def _shortened(text: str) -> str:
    """Shorten a record or a value, using the notation of labels for ballots and commands."""
    text = readable(text)
    for pattern, short in _SHORT:
        text = re.sub(pattern, short, text)
    return text
