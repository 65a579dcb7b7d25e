"""Parses the invocation and completion events of Jepsen-style histories. An event is one of:

- an EDN map ``{:process 0, :type :invoke, :f :read, :value nil}``, perhaps with a tag (Jepsen's ``history.edn``), or a
  vector ``[0 :invoke :read nil]`` (Knossos);
- a JSON object with the same keys;
- a line ``0 :invoke :read nil``, after any prefix such as a date, thread or line number (Jepsen's ``history.txt``
  and ``jepsen.log``).

Maps, vectors and objects may be consecutive or enclosed in one vector. Other lines are skipped. If the events
have a prefix, so are the lines without it, because the checker's closing report repeats operations.
"""

import re
from collections.abc import Hashable, Iterator, Mapping
from contextlib import suppress
from functools import lru_cache
from typing import Any, Final

import msgspec
from msgspec import UNSET

from consensus_bench.inputs.histories.edn import EdnError, Map, Symbol, read_simple, read_value, write
from consensus_bench.inputs.histories.fields import MAX_DEPTH, error_text, from_json, read_json, timestamp, word
from consensus_bench.inputs.histories.recorded import Source

TYPES: Final = ("invoke", "ok", "fail", "info")


class Event(msgspec.Struct, frozen=True, gc=False):
    """An invocation, or a completion with "ok", "fail" or "info".

    An absent value or key is ``UNSET``. ``at`` is the offset in the text.
    """

    at: int
    process: Hashable
    type: str
    f: Any
    value: Any
    key: Any
    error: str
    time: float | None
    index: float | None


# The fast path: values without braces or escapes, and vectors at most two deep. _Reader parses everything else.
_STRING: Final = r'"[^"\\]*"'
_FLAT: Final = rf'(?>(?:[^;"(){{}}\[\]#\\]++|{_STRING})*)'
_VALUE: Final = rf'(?:[^\s,;"(){{}}\[\]#\\]+|{_STRING}|\[{_FLAT}(?:\[{_FLAT}\]{_FLAT})*\])'
_FIELDS: Final = {
    "process": r"(?P<process>\d{1,30}|:nemesis)",
    "type": r":(?P<type>invoke|ok|fail|info)",
    "f": r':(?P<f>[^\s,;"(){}\[\]#/A-Z]+)',
    "value": f"(?P<value>{_VALUE})",
    "key": f"(?P<key>{_VALUE})",
    "error": f"(?P<error>{_VALUE})",
    "time": r"(?P<time>-?\d{1,30})",
    "index": r"(?P<index>-?\d{1,30})",
}


@lru_cache(maxsize=64)
def _pattern(form: str) -> re.Pattern[str]:
    """Compile ``form``, adding a group that never matches for each missing field, so that all patterns have the same
    groups."""
    return re.compile(form + "".join(f"(?P<{name}>(?!))?" for name in _FIELDS if f"?P<{name}>" not in form))


_NO_COMMENT: Final = r"(?![ \t]*(?:;|//|--|#(?![:\w])))"  # a tag like #jepsen.history.Op is not a comment
_BEFORE: Final = _NO_COMMENT + r"(?:[^\n]*?[ \t])??"
_LINE_EVENT: Final = (
    rf"{_BEFORE}{_FIELDS['process']}[ \t]+:(?P<type>invoke|ok|(?P<failed>fail|info))[ \t]+{_FIELDS['f']}"
    rf"(?:[ \t]+{_FIELDS['value']}(?(failed)(?:[ \t]+(?P<error>[^\s][^\n]*))?))?[ \t]*(?:\n|\Z)"
)
_NAMED: Final = r"[^\s:;#{(\"]\S*(?=[ \t]+:(?:invoke|ok|fail|info)[ \t]+:)"
_TYPE: Final = r"(?P<type>(?!(?:nemesis|type|f|value|key|error|time|index)\b)[\w-]+)"  # not a field of a map
_LINE: Final = re.compile(
    rf"(?P<event>{_BEFORE}(?P<process>\d+|:nemesis|{_NAMED})[ \t]+"
    rf":(?:{_TYPE}[ \t]+:(?P<f>\S+)|(?:invoke|ok|fail|info)(?=\s|\Z)))?(?P<rest>[^\n]*)\n?"
)
_LOOKS_LIKE_EVENT: Final = re.compile(_NO_COMMENT + r"[^\n]*?\binvoke[^\w\n]+(?:read|write|cas|get|put|append)\b")
_MAY_BE_EVENT: Final = re.compile(
    _NO_COMMENT + r"(?=[^\n]*?\b(?:invoke|ok|fail)(?![\w-]))[^\n]*?\b(?:read|write|cas|get|put|append)\b"
)
_LOGGER: Final = re.compile(r"[^\n]*?(\bjepsen\.[a-z][\w.-]*)(?::| -)?[ \t]+(?:\S+[ \t]+:|\{|#[\w.]+\{)")
_TYPE_AND_F: Final = re.compile(r"[ \t]+:(?:invoke|ok|fail|info)[ \t]+:")
_PREFIXED: Final = rf"(?![ \t]*\S+{_TYPE_AND_F.pattern})"
_NEW_RUN: Final = "Relative time begins now"  # Jepsen logs this once per run

_BEFORE_MAP: Final = re.compile(_NO_COMMENT + r'(?:[^\n{]|\{(?![\s:"]))*+(?=\{)')
_END_OF_LINE: Final = re.compile(r"[ \t,\])]*(?:\n|\Z)")

_SPACE: Final = re.compile(r"(?:[\s,]|;[^\n]*)*")
_VALUE_AHEAD: Final = re.compile(r"\{|#_|#:?[A-Za-z]|\[\s*(?:\d+|:nemesis)\s+:(?:invoke|ok|fail|info)\s")
_VALUES: Final = re.compile(rf"{_SPACE.pattern}(?:{_VALUE_AHEAD.pattern}|[\[(]{_SPACE.pattern}[\[{{(#\])])")
_OBJECT: Final = re.compile(r'\{\s*["}]')
_ALIASES: Final = {
    **dict.fromkeys(("client", "client-id", "clientid", "proc", "p"), "process"),
    **dict.fromkeys(("op", "operation"), "f"),
    **dict.fromkeys(("t", "timestamp", "ts", "at", "nanos", "wall", "wall-time", "monotonic"), "time"),
    **dict.fromkeys(("k", "register", "register-id", "reg", "object", "object-id", "obj"), "key"),
    **dict.fromkeys(("v", "result", "output", "ret", "response", "return"), "value"),
    **dict.fromkeys(("err", "exception", "reason", "message", "msg", "cause"), "error"),
}
_UNIT: Final = re.compile(r"-(?:ns|us|ms|s|nanos|micros|millis|seconds)$")
EXAMPLE: Final = "{:process 0, :type :invoke, :f :read, :value nil}"


def read_events(source: Source) -> Iterator[Event]:
    """Yield the client events in file order. Raises ``ConfigError`` for a malformed event."""
    text = source.text
    at = 0
    reader = _Reader(source)
    while at < len(text):
        for pattern in reader.fast_patterns:
            match = pattern.match(text, at)
            if match is not None:
                break
        else:
            event, at = reader.read(at)
            if event is not None:
                yield event
            continue
        process, type_, f, value, key, error, time, index = match.group(*_FIELDS)
        if process != ":nemesis":
            yield Event(
                match.start("type"),
                int(process),
                type_,
                f,
                UNSET if value is None else read_simple(value),
                UNSET if key is None else read_simple(key),
                error_text(error) if error else "",
                None if time is None else int(time),
                None if index is None else int(index),
            )
        at = match.end()


class _Reader:
    """The general parser. After parsing a log line or an EDN map, it adds a regular expression to ``fast_patterns``
    that matches later events with the same layout."""

    def __init__(self, source: Source) -> None:
        self.fast_patterns: list[re.Pattern[str]] = []
        self._source = source
        self._text = source.text
        self._structured = _VALUES.match(source.text) is not None  # EDN or JSON, as opposed to log lines
        self._seen_event = self._closed = self._has_line_events = False
        self._prefix = re.compile("")
        """A lookahead that matches at the start of each line that may hold an event."""

    def read(self, at: int) -> tuple[Event | None, int]:
        """Return the event at offset ``at``, if any, and the offset at which to continue."""
        space = _SPACE.match(self._text, at)
        at = space.end() if space else at
        if at == len(self._text):
            return None, at
        if self._structured and _VALUE_AHEAD.match(self._text, at):
            try:
                fields, end = self._fields(at)
            except EdnError as error:
                self._source.refuse(error.at, str(error))
            if not self._seen_event and fields.keys().isdisjoint(("process", "type", "f")):
                return None, end  # metadata of the test
            return self._event(at, fields), end
        if self._structured and self._text[at] in "[]()":  # the collection that encloses all events
            if self._text[at] in "])":
                self._closed = True
                self.fast_patterns.clear()
            return None, at + 1
        line = _LINE.match(self._text, at)
        assert line is not None
        if not (self._seen_event or self._structured):
            self._prefix = re.compile(self._prefix_of(line))
        may_be_event = self._prefix.match(self._text, at)
        if line["event"] is not None and not may_be_event:
            self._source.assume("lines without the log prefix of the first event are not events", at)
            return None, line.end()
        if line["event"] is not None:
            return None if line["process"] == ":nemesis" else self._event(at, self._line(line)), line.end()
        if self._seen_event and _NEW_RUN in line["rest"]:
            self._source.refuse(at, "a second run begins here: use one file per run")
        found = self._map_in(line) if may_be_event else None
        if found is not None:
            return found
        if may_be_event and _LOOKS_LIKE_EVENT.match(self._text, at):
            if self._source.skipped is None:
                self._source.skipped = at
        elif _MAY_BE_EVENT.match(self._text, at):
            self._source.assume("lines that name an operation but do not have the form of an event are skipped", at)
        return None, line.end()

    def _prefix_of(self, line: re.Match[str]) -> str:
        """The pattern for ``_prefix``, if ``line`` is the first event: the same logger or, without one, any prefix."""
        if logger := _LOGGER.match(self._text, line.start()):
            return rf"(?=[^\n]*?{re.escape(logger[1])})"
        if line["event"] is not None and (second := _TYPE_AND_F.search(self._text, line.end())):
            starts = (line.start(), self._text.rfind("\n", 0, second.start()) + 1)
            if all(re.compile(_PREFIXED).match(self._text, start) for start in starts):
                return _PREFIXED
        return ""

    def _line(self, line: re.Match[str]) -> dict[str, Any]:
        """The fields of an event that is written as a line."""
        at = line.start()
        rest = line["rest"]
        if line["f"] is None or self._structured:
            self._source.refuse(at, f"invalid event: expected `0 :invoke :read nil` in every line, or `{EXAMPLE}`")
        self.fast_patterns = [_pattern(self._prefix.pattern + _LINE_EVENT)]
        self._has_line_events = True
        fields: dict[str, Any] = {name: line[name] for name in ("process", "type", "f")}
        try:
            found = read_value(rest, 0, MAX_DEPTH)
        except EdnError as error:
            self._source.refuse(at, f"{error}, in the value {rest.strip()[:80]!r}")
        if found is None:
            return fields
        trailing = error_text(rest[found[1] :])
        if trailing and word(line["type"]) in ("invoke", "ok"):
            self._source.refuse(at, f"unexpected {trailing!r} after the value: quote strings that contain spaces")
        return fields | {"value": found[0], "error": Symbol(trailing)}  # free text

    def _map_in(self, line: re.Match[str]) -> tuple[Event | None, int] | None:
        """Parse an event map that follows a line prefix, such as a date or line number."""
        before = _BEFORE_MAP.match(self._text, line.start())
        if before is not None and not self._has_line_events:
            with suppress(EdnError):
                fields, end = self._fields(before.end())
                if {"process", "type"} <= fields.keys() and _END_OF_LINE.match(self._text, end):
                    return self._event(before.end(), fields), end
        return None

    def _fields(self, at: int) -> tuple[dict[str, Any], int]:
        """Return the fields and end offset of the map, vector or object at ``at``. Raises ``EdnError``."""
        if _OBJECT.match(self._text, at):
            found, end = read_json(self._text, at)
            return dict(zip(field_names(tuple(found)), from_json(found, at).values(), strict=True)), end
        value, end = read_value(self._text, at, MAX_DEPTH) or (None, len(self._text))
        if isinstance(value, tuple):
            return dict(zip(("process", "type", "f", "value", "error"), value, strict=False)), end
        if not isinstance(value, Map):
            raise EdnError(at, f"expected a map like {EXAMPLE}, not {write(value)}")
        self._add_fast_pattern(value)
        return dict(zip(field_names(tuple(value)), value.values(), strict=True)), end

    def _add_fast_pattern(self, event: Map) -> None:
        """Add a fast-path pattern for maps with the same keys in the same order."""
        names = field_names(tuple(event))
        if len(set(names)) < len(names) or not {"process", "type"}.issubset(names):
            return
        fields = [
            rf"{re.escape(str(key))}[\s,]+{_FIELDS.get(name, _VALUE)}" for key, name in zip(event, names, strict=True)
        ]
        if self._structured:
            before = r"[\s,]*(?:#[A-Za-z][\w.]*)?"
            after = ""
        else:
            before = self._prefix.pattern + _BEFORE_MAP.pattern
            after = _END_OF_LINE.pattern
        shape = _pattern(before + r"\{" + r"[\s,]+".join(fields) + r"\}" + after)
        if shape not in self.fast_patterns:
            self.fast_patterns = [shape, *self.fast_patterns[:3]]

    def _event(self, at: int, fields: Mapping[str, Any]) -> Event | None:
        """Build an event from its fields. Return None if it belongs to the nemesis or is an "info" event without a
        process."""
        self._seen_event = True
        if self._closed:
            self._source.refuse(at, "a second history begins here: use one file per history")
        process = fields.get("process")
        f = fields.get("f")
        error = fields.get("error")
        type_ = word(fields.get("type", ""))
        if (process is None and type_ != "info") or not type_:
            missing = "process" if process is None else "type"
            self._source.refuse(at, f"the event has no {missing}: expected one like {EXAMPLE}")
        if not fields.keys() <= _FIELDS.keys():
            self._source.ignored_fields.update(fields.keys() - _FIELDS.keys())
        if process is None or (type(process) is not int and word(process) == "nemesis"):
            return None
        if type_ not in TYPES:
            self._source.refuse(at, f"unknown event type :{type_}: expected :invoke, :ok, :fail or :info")
        index = fields.get("index")
        time = fields.get("time")
        if isinstance(time, str) and timestamp(time) is None:
            self._source.refuse(at, f"the time {time!r} is neither a number nor a date")
        return Event(
            at,
            int(process) if isinstance(process, str) and process.isdecimal() and len(process) <= 30 else process,
            type_,
            None if f is None else word(f),
            fields.get("value", UNSET),
            fields.get("key", UNSET),
            "" if error is None else error_text(write(error)),
            timestamp(time),
            timestamp(index),
        )


@lru_cache(maxsize=1000)
def field_names(keys: tuple[Hashable, ...]) -> tuple[str, ...]:
    """Return canonical field names without namespaces or units.

    An alias such as "client" is mapped to its canonical name, "process", only if no other key has that name.
    """
    plain = [_UNIT.sub("", word(key).rpartition("/")[2].replace("_", "-")) for key in keys]
    names: list[str] = []
    for name in plain:
        canonical = _ALIASES.get(name, name)
        names.append(name if canonical in plain or canonical in names else canonical)
        if names.count(names[-1]) > 1:
            names[-1] = str(keys[len(names) - 1])
    return tuple(names)
