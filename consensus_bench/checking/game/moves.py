"""The text format of moves (docs/guide/play.md#moves-as-text). Reading it runs no code."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec

from consensus_bench.contract import ConfigError, did_you_mean
from consensus_bench.files.documents import read_document

VERSION: Final = 1
"""The version of the format. A text that states none has version 1."""
MAX_MOVES: Final = 500
"""The limit on the moves of a game, also after its shortcuts are expanded. Some protocols never fall quiet."""
MESSAGE_VERBS: Final = ("deliver", "duplicate", "drop")
DROP_ALL: Final = "drop all"
_MINOR_BUTTONS: Final = {"duplicate": "\u00d72 ", "drop": "drop "}
_MAX_REPLICAS: Final = 9
_MAX_BYTES: Final = 1_000_000
_MAX_QUOTED: Final = 60
_LINE_END: Final = re.compile(r"\r\n|\r|\n")
_EXAMPLES: Final = {
    "version": f"version {VERSION}",
    "level": "level own-value",
    "protocol": "protocol raft",
    "replicas": f"replicas 5, with at most {_MAX_REPLICAS}",
    "request": "request 0 x=1",
    "deliver": "deliver 0 1 Prepare",
    "duplicate": "duplicate 0 1 Prepare",
    "drop": "drop 0 1 Prepare, or drop all",
    "timeout": "timeout 0 retry",
    "crash": "crash 0",
    "inbox": "inbox 0",
    "settle": "settle, or settle 0 1",
}


class Move(msgspec.Struct, frozen=True):
    """One move. ``name`` is a request, a timer or a message type. ``nth`` is as in ``ManualNetwork.deliver``."""

    verb: str
    replicas: tuple[int, ...] = ()
    name: str = ""
    nth: int | None = None

    def __str__(self) -> str:
        words = [self.verb, *self.replicas, self.name, self.nth]
        return " ".join(str(word) for word in words if word not in ("", None))

    @property
    def label(self) -> str:
        """The words on the button of a single move, in the row of its last replica."""
        if self.verb in MESSAGE_VERBS:
            return f"{_MINOR_BUTTONS.get(self.verb, '')}R{self.replicas[0]} → {self.name}"
        return f"{self.name} timeout" if self.verb == "timeout" else f"{self.verb} {self.name}".rstrip()


class Line(msgspec.Struct, frozen=True):
    """A statement of a text, for error messages."""

    number: int
    text: str

    def text_before(self, whole: str) -> str:
        """Return the lines of ``whole`` that precede this one."""
        return "\n".join(_LINE_END.split(whole)[: self.number - 1])


class LineError(ConfigError):
    """The statement ``line`` is malformed or impossible."""

    def __init__(self, line: Line, reason: object) -> None:
        super().__init__(f"line {line.number}: {line.text[:_MAX_QUOTED]!r}: {reason}")
        self.line = line


class Script(msgspec.Struct):
    """The ``moves`` of a text, with the level or protocol and the number of replicas, if it names them."""

    name: tuple[Line, str] | None = None
    replicas: tuple[Line, int] | None = None
    moves: list[tuple[Line, Move]] = []


def read_moves(path: Path) -> str:
    """Return the text of a file of moves."""
    return read_document(path, "a file of moves", _MAX_BYTES)


def holds_moves(path: Path) -> bool:
    """Whether the file holds moves, rather than a trace or a scenario, which may start with ``version = 5``."""
    if not path.is_file() or path.suffix.lower() == ".json":
        return False
    try:
        first = next(_statements(read_moves(path)), None)
    except ConfigError:
        return False
    return first is not None and not re.match("version ?=", first.text) and first.text.split()[0].lower() in _EXAMPLES


def parse_script(text: str) -> Script:
    """Raise ``LineError`` at the first malformed statement."""
    script = Script()
    for line in _statements(text):
        keyword, *words = line.text.split()
        keyword = keyword.lower()
        if keyword not in _EXAMPLES:
            raise LineError(line, f"this is not a move{did_you_mean(keyword[:_MAX_QUOTED], _EXAMPLES)}")
        if len(script.moves) == MAX_MOVES:
            raise LineError(line, f"a game has at most {MAX_MOVES} moves")
        try:
            _add(script, line, keyword, words)
        except _Malformed:
            raise LineError(line, f"write it like: {_EXAMPLES[keyword]}") from None
    return script


def moves_in(text: str) -> list[Move]:
    """Parse the moves that a level declares."""
    return [move for _, move in parse_script(text).moves]


def _statements(text: str) -> Iterator[Line]:
    for number, line in enumerate(_LINE_END.split(text.removeprefix("\ufeff")), 1):
        for statement in line.partition("#")[0].split(";"):
            if words := statement.split():
                yield Line(number, " ".join(words))


class _Malformed(Exception):
    """A statement's arguments are invalid for its keyword."""


def _add(script: Script, line: Line, keyword: str, words: list[str]) -> None:
    if keyword not in ("version", "level", "protocol", "replicas"):
        script.moves.append((line, _move(keyword, words)))
    elif len(words) != 1:
        raise _Malformed
    elif keyword == "version":
        if not 1 <= _number(words[0]) <= VERSION:
            raise LineError(line, f"this release reads version {VERSION} of the format; a later one needs an upgrade")
    elif script.moves or (script.replicas if keyword == "replicas" else script.name):
        raise LineError(line, "name the level or protocol and the replicas once, before the first move")
    elif keyword != "replicas":
        script.name = (line, words[0].lower())
    elif 1 <= _number(words[0]) <= _MAX_REPLICAS:
        script.replicas = (line, _number(words[0]))
    else:
        raise _Malformed


def _move(verb: str, words: list[str]) -> Move:
    match words:
        case [word] if verb == "drop" and word.lower() == "all":
            return Move(DROP_ALL)
        case [source, to, kind] if verb in MESSAGE_VERBS:
            return Move(verb, (_replica(source), _replica(to)), kind)
        case [source, to, kind, nth] if verb in MESSAGE_VERBS:
            return Move(verb, (_replica(source), _replica(to)), kind, _number(nth))
        case [replica, *value] if verb == "request" and value:
            return Move(verb, (_replica(replica),), "".join(value).lower())  # also "x = 1"
        case [replica, timer] if verb == "timeout":
            return Move(verb, (_replica(replica),), timer)
        case [replica] if verb in ("crash", "inbox"):
            return Move(verb, (_replica(replica),))
        case _ if verb == "settle" and len(words) != 1:
            return Move(verb, tuple(map(_replica, words)))
    raise _Malformed


def _replica(word: str) -> int:
    return _number(word.lower().removeprefix("r"))


def _number(word: str) -> int:
    if not re.fullmatch(r"[0-9]{1,6}", word):
        raise _Malformed
    return int(word)
