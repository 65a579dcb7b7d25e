"""Histories with one record per operation and its call and return times, such as Porcupine's ``Operation``.

{"ClientId": 0, "Input": {"Op": "put", "Key": "a", "Value": "1"}, "Call": 1, "Output": {}, "Return": 5}
{"client": 1, "op": "get", "key": "a", "value": "1", "start": 6, "end": 9}
"""

import re
from collections.abc import Hashable, Iterable, Iterator, Mapping
from functools import lru_cache
from typing import Any, Final

from consensus_bench.inputs.histories.edn import EdnError, Map, write
from consensus_bench.inputs.histories.fields import FALSE, error_text, from_json, read_json, timestamp, word
from consensus_bench.inputs.histories.recorded import (
    KEY_VALUE_NAMES,
    KINDS,
    Interval,
    Recorded,
    Source,
    from_intervals,
)

type Record = tuple[int, dict[str, Any]]
"""The offset of a record in the text, and its fields."""

_FIELDS: Final = {
    "client": "clientid process",
    "start": "call invoke invoked begin",
    "end": "return ret complete completed finish",
    "op": "f operation kind type",
    "key": "",
    "input": "",
    "value": "val new",
    "expected": "old",
    "output": "result",
    "found": "exists",
    "status": "outcome",
    "ok": "success",
    "unknown": "",
    "error": "err",
}
_NAMES: Final = {alias: name for name, aliases in _FIELDS.items() for alias in (name, *aliases.split())}
_TIME_SUFFIX: Final = re.compile(r"(?:time|at|ts)?(?:ns|us|ms|s)?$")
_OPERATIONS: Final = KINDS | {"set": "put", "delete": "delete", "del": "delete"}
_CODES: Final = {"0": "get", "1": "put", "2": "append"}  # kvInput in Porcupine's tests
_STATUS: Final = {"ok": "ok", "fail": "fail", "info": "info", "unknown": "info", "timeout": "info"}
_NEVER: Final = (None, -1, 2**63 - 1)  # return times of an operation without a response
_LOCAL_READS: Final = (
    "local reads (records with a staleness_ns) are held to linearizability, which reads=local does not promise: "
    "remove them to check the other operations"
)
_OBJECT: Final = re.compile(r'^[ \t]*(?:#|//).*|(?P<object>\{)(?=\s*")|["\'](?P<field>\w+)["\']\s*:', re.MULTILINE)
_PREAMBLE: Final = 100_000  # the first record must start within this many characters


@lru_cache(maxsize=1000)
def field_name(key: Hashable) -> str:
    """Return the standard name of a field, ignoring case, punctuation and time units. Unknown names are unchanged."""
    plain = re.sub(r"[\W_]", "", word(key))
    time = _NAMES.get(_TIME_SUFFIX.sub("", plain))
    return _NAMES.get(plain) or (time if time in ("start", "end") else str(key))


def is_record(keys: Iterable[Hashable]) -> bool:
    """Return whether the fields describe a whole operation, as opposed to only its invocation or its completion."""
    names = set(map(field_name, keys))
    return "start" in names and not names.isdisjoint(("op", "input"))


def json_records(source: Source) -> Iterator[Record]:
    """Yield the records in JSON lines, an array or an enclosing object. Yield nothing for any other format.

    Records that lack a field are yielded too, so that their parser refuses them.
    """
    at = 0
    parsed = 0  # the end of the valid JSON so far
    begun = False
    is_listed = False  # whether the records are a list in an enclosing object, whose named members are settings
    incomplete: list[tuple[Record, int, bool]] = []  # with end and ``like_settings``, until the format is known
    stray: dict[str, int] = {}  # the first offset of each field outside valid JSON
    while match := _OBJECT.search(source.text, at, len(source.text) if begun else _PREAMBLE):
        at = match.end()
        if match["field"] and at > parsed:
            stray.setdefault(field_name(match["field"]), match.start())
        if not match["object"]:
            continue

        try:
            record, end = read_json(source.text, match.start())
        except EdnError:
            if begun or _starts_line(source.text, match.start()):
                raise
            continue
        parsed = max(parsed, end)

        if not begun and any(isinstance(v, str) and word(v) == "invoke" for v in record.values()):
            return

        is_member = source.text[max(0, match.start() - 100) : match.start()].rstrip().endswith(":")
        like_settings = is_member and not is_record(record) and not _describes_operation(record, is_member=True)
        if is_listed and like_settings:
            continue
        if is_record(record) or (begun and not _FIELDS.keys().isdisjoint(map(field_name, record))):
            at = end
            if not begun:
                is_listed = end < parsed and not is_member
                doubtful = ((each, its_end) for each, its_end, named in incomplete if not (is_listed and named))
                before = (earlier for earlier, its_end in doubtful if its_end < end)  # not an enclosing object
                yield from _without_headers(source, before, record)
            begun = True
            yield match.start(), record
        elif _describes_operation(record):
            incomplete.append(((match.start(), record), end, like_settings))

    if begun and is_record(stray):
        source.refuse(stray["start"], "this record is not a valid JSON object")
    if begun and "end" in stray:
        source.assume("text that has a time field but is not valid JSON is skipped", stray["end"])


def _describes_operation(record: Mapping[str, Any], *, is_member: bool = False) -> bool:
    """Return whether an object that is no complete record is an incomplete one, as opposed to a header."""
    fields = {field_name(key): value for key, value in record.items()}
    is_nested = any(isinstance(fields.get(name), Mapping) for name in ("input", "output"))
    names_operation = is_nested or word(str(fields.get("op"))) in (*_OPERATIONS, *_CODES)

    if is_member:  # one such as "config" may have a key, a value and times
        return names_operation or isinstance(fields.get("client"), int)
    if "start" in fields or "end" in fields:
        # A header may name the client's software and the start of the run.
        has_caller = isinstance(fields.get("client"), int) or fields.keys() >= {"client", "end"}
        return names_operation or has_caller or not fields.keys().isdisjoint(("key", "value"))
    return names_operation and not fields.keys().isdisjoint(("client", "input", "value"))


def _without_headers(source: Source, doubtful: Iterable[Record], complete: Mapping[str, Any]) -> Iterator[Record]:
    """Skip the objects that differ in their fields or types from the ``complete`` record, and cannot be a write."""
    numbers = {field_name(key) for key, value in complete.items() if isinstance(value, int | float)}
    for at, record in doubtful:
        texts = {field_name(key) for key, value in record.items() if isinstance(value, str)}
        names = set(map(field_name, record))
        has_other_fields = names.isdisjoint(("op", "client", "end")) and names - set(map(field_name, complete))
        may_be_write = names >= {"op", "key"} or not names.isdisjoint(("value", "input", "output"))
        if (has_other_fields or texts & numbers & {"client", "start", "end"}) and not may_be_write:
            source.assume("an object before the first record, with other types of fields, is a header", at)
        else:
            yield at, record


def _starts_line(text: str, at: int) -> bool:
    """Return whether a line starts with a JSON object at ``at``. The colon distinguishes it from an EDN map."""
    return re.compile(r'^\{\s*"\w+":', re.MULTILINE).match(text, at) is not None


def parse_records(source: Source, records: Iterable[Record], indeterminate: re.Pattern[str] | None) -> Recorded:
    """Build a history from ``records``.

    A failed operation is dropped, unless its error matches ``indeterminate``. In that case it may have taken effect.
    """
    intervals = []
    key_value = False
    for at, record in records:
        fields = _flatten(source, at, from_json(record, at))
        source.ignored_fields.update(fields.keys() - _FIELDS.keys())
        if fields.get("staleness_ns") is not None:
            source.assume(_LOCAL_READS, at)
        name = _operation_name(source, at, fields)
        key_value |= name in KEY_VALUE_NAMES
        status = _status(source, at, name, fields, indeterminate)
        if status != "fail":
            intervals.append(_interval(source, at, _OPERATIONS[name], fields, status == "ok"))
    return from_intervals(source, "kv" if key_value else "register", intervals)


def _flatten(source: Source, at: int, record: Map) -> dict[str, Any]:
    """The fields of a record and of its input and output, under their standard names."""

    def named(part: Map) -> dict[str, Any]:
        found: dict[str, Any] = {}
        for key, value in part.items():
            name = "status" if word(key) == "type" and word(value) in _STATUS else field_name(key)
            if found.setdefault(name, value) != value:
                source.refuse(at, f"{key!r} and another field both give the {name}: remove one")
        return found

    fields = named(record)
    if isinstance(fields.get("input"), Map):
        fields = named(fields.pop("input")) | fields
    elif "input" in fields:
        fields.setdefault("value", fields["input"])
    if isinstance(fields.get("output"), Map):
        output = named(fields.pop("output"))
        if "value" in output or output.keys() <= _FIELDS.keys():  # Go omits an empty value
            output.setdefault("output", output.pop("value", None))
        elif _OPERATIONS.get(_operation_name(source, at, fields)) == "get":
            source.refuse(at, f"the output of a read has no field 'value', only {', '.join(output)}")
        fields = output | fields
    return fields


def _operation_name(source: Source, at: int, fields: Mapping[str, Any]) -> str:
    name = word(fields.get("op"))
    if name in _CODES:
        source.assume("operation 0 is get, 1 is put and 2 is append, as in Porcupine's key-value model")
        return _CODES[name]
    if name not in _OPERATIONS:
        source.refuse(at, f"the field 'op' is {write(fields.get('op'))}: expected one of {', '.join(_OPERATIONS)}")
    return name


def _status(
    source: Source, at: int, name: str, fields: Mapping[str, Any], indeterminate: re.Pattern[str] | None
) -> str:
    """Jepsen's completion type for a record: "ok", "fail" or "info"."""
    error = "" if word(fields.get("error")) == "ok" else error_text(write(fields.get("error")))
    if fields.get("status") is not None:
        status = _STATUS.get(word(fields["status"]))
        if status is None:
            source.refuse(at, f"the status is {write(fields['status'])}: expected one of {', '.join(_STATUS)}")
        return "info" if status == "fail" and indeterminate and indeterminate.search(error) else status
    if word(fields.get("unknown")) in ("true", "1"):
        return "info"
    if error or (name != "cas" and _is_false(fields.get("ok"))):
        source.assume("an operation with an error or ok=false, and no status, may or may not have taken effect", at)
        return "info"
    return "ok"


def _is_false(value: Hashable) -> bool:
    return value in (FALSE, 0) or word(value) == "false"


def _interval(source: Source, at: int, kind: str, fields: Mapping[str, Any], completed: bool) -> Interval:
    def required(*names: str) -> Any:
        """The first of these fields that the record has, preferring one that is not null."""
        values = [fields[name] for name in names if name in fields]
        if not values:
            source.refuse(at, f"the {kind} has no field {' or '.join(map(repr, names))}")
        return next((value for value in values if value is not None), None)

    def time(name: str) -> float:
        found = timestamp(required(name))
        if found is None:
            source.refuse(at, f"the {name} time {write(fields[name])} is neither a number nor a date")
        return found

    if completed and "end" not in fields:
        source.assume("an operation without a field 'end' or 'return' got no response", at)
    end = time("end") if completed and fields.get("end") not in _NEVER else None
    value: Hashable = None
    result: Hashable = None
    if kind == "delete":
        kind = "put"
    elif kind != "get":
        value = required("value")
        if kind != "cas" and word(fields.get("output") or "ok") not in ("ok", "true", word(value)):
            source.assume("the output of a write does not matter; a field 'status' would give its outcome", at)
    elif end is not None and not _is_false(fields.get("found")):
        result = fields["output"] if "output" in fields else required("output", "value")
        if fields.get("value") and fields["value"] != result:
            source.refuse(at, f"the read has both the value {write(fields['value'])} and the output {write(result)}")
    if kind == "cas":
        if "expected" in fields or not (isinstance(value, tuple) and len(value) == 2):
            value = required("expected"), value
        if end is not None:
            outcome = required("ok", "output", "status")
            if word(outcome) not in ("true", "false", "ok"):
                source.refuse(at, f"a cas returns true or false, not {write(outcome)}")
            result = not _is_false(outcome)
    return Interval(at, fields.get("client", "?"), fields.get("key"), kind, value, result, time("start"), end)
