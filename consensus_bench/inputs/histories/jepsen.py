"""Pairs the events of a Jepsen-style history into operations.

A process invokes an operation and completes it with ``:ok`` (it took effect), ``:fail`` (it did not) or ``:info``
(indeterminate: it may take effect at any later time, or never). An operation without a completion is indeterminate too.
The error text affects the outcome only if the caller passes an ``indeterminate`` pattern or ``fail="compare-failed"``.
"""

import math
import re
from array import array
from collections.abc import Hashable, Iterator, Sequence
from itertools import chain
from typing import Any, Final, Literal, TypeAlias

from msgspec import UNSET

from consensus_bench.inputs.histories.edn import Keyword, Map, write
from consensus_bench.inputs.histories.events import EXAMPLE, Event, field_names, read_events
from consensus_bench.inputs.histories.fields import FALSE, TRUE, timestamp
from consensus_bench.inputs.histories.recorded import KEY_VALUE_NAMES, KINDS, Recorded, Source
from consensus_bench.verification.linearizability import Model, Operation

Fail: TypeAlias = Literal["did-not-happen", "compare-failed"]
"""The meaning of ``:fail`` for a compare-and-set: it did not happen, or it observed an unexpected value."""

_UNSUPPORTED: Final = {
    "txn": "transactions",
    "add": "sets and counters",
    "enqueue": "queues",
    "dequeue": "queues",
    "acquire": "locks",
    "release": "locks",
    "transfer": "bank accounts",
}
_MICRO_OPERATIONS: Final = ("r", "w", "append", "read", "write")
_COMPARISON_ERROR: Final = re.compile(
    r"precondition|mismatch|compar|\bexpected|not equal|did-not-succeed", re.IGNORECASE
)
"""Matches errors that report a failed comparison."""

_ACKNOWLEDGEMENTS: Final = frozenset({UNSET, None, TRUE, "OK", "ok", Keyword("OK"), Keyword("ok")})
"""Responses that only acknowledge a write or compare-and-set."""
_DATE: Final = re.compile(r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d([.,]\d+)?")


def parse_jepsen(source: Source, fail: Fail, indeterminate: re.Pattern[str] | None) -> Recorded:
    """Parse the history in ``source``. A ``:fail`` whose error matches ``indeterminate`` counts as ``:info``."""
    return _Parser(source, fail, indeterminate).parse()


class _Parser:
    def __init__(self, source: Source, fail: Fail, indeterminate: re.Pattern[str] | None) -> None:
        self._source = source
        self._fail = fail
        self._indeterminate = indeterminate
        self._keyed = False  # values are pairs [key value]
        self._failed: list[tuple[str, Operation]] = []

    def parse(self) -> Recorded:
        offsets = array("q")
        times = array("d")
        operations: list[Operation | None] = []
        pending: dict[Hashable, tuple[int, int, Event]] = {}  # process -> (operation index, event index, invocation)
        index = -math.inf
        named_kv = False
        indexed = True
        for now, event in enumerate(self._detect_keyed_values(read_events(self._source))):
            offsets.append(event.at)
            if event.time is not None:
                times.append(event.time)
            indexed &= event.index is not None and event.index > index
            if event.index is not None:
                if event.index < index:
                    reason = f"index {event.index} comes after {index}: events out of order, or a second history"
                    self._source.refuse(event.at, reason)
                index = event.index
            started = pending.pop(event.process, None)
            if event.type == "invoke":
                if started is not None:
                    line = self._source.line(started[2].at)
                    reason = f"process {event.process} invokes while its operation on line {line} is pending"
                    self._source.refuse(event.at, reason)
                pending[event.process] = len(operations), now, event
                operations.append(None)
                named_kv |= event.f in KEY_VALUE_NAMES
            elif started is None:
                reason = f"process {event.process} completes with :{event.type}, but has no pending invocation"
                self._source.refuse(event.at, reason)
            else:
                operations[started[0]] = self._operation(started[2], started[1], event, now)
        for position, invoked, invocation in pending.values():
            operations[position] = self._operation(invocation, invoked, None, 0)
        model: Model = "kv" if named_kv else "register"
        happened = [operation for operation in operations if operation is not None]
        if len(times) < len(offsets):
            times = _dates(self._source.text, offsets)
        return Recorded(happened, model, self._source, offsets, times, self._failed, indexed)

    def _detect_keyed_values(self, events: Iterator[Event]) -> Iterator[Event]:
        """Detect whether values are [key value] pairs (Jepsen's independent keys), then return all events."""
        before = []
        for event in events:
            before.append(event)
            if event.type != "invoke":
                continue
            kind = self._kind(event)
            value = event.value
            if event.key is not UNSET:
                break
            if kind == "get":
                self._keyed = _is_pair(value)
                if self._keyed and value[1] is not None:
                    reason = "expected nil or [key nil]; versioned values are not supported"
                    self._source.refuse(event.at, f"the read has {write(value)}: {reason}")
                break
            if kind == "cas":
                self._keyed = isinstance(value, tuple) and (len(value) == 3 or (_is_pair(value) and _is_pair(value[1])))
                break
        else:
            self._keyed = all(_is_pair(event.value) for event in before if event.type == "invoke")
        return chain(before, events)

    def _kind(self, event: Event) -> str:
        """The kind of the operation that ``event`` invokes."""
        f = "txn" if _is_transaction(event.value) else event.f
        kind = KINDS.get(f)
        if kind is None:
            what = f"the event has no :f: expected one like {EXAMPLE}"
            if f is not None:
                what = f":{event.f or f} is not supported ({_UNSUPPORTED.get(f, 'an unknown operation')}), only "
                what += ", ".join(f":{name}" for name in KINDS)
            self._source.refuse(event.at, what)
        return kind

    def _operation(self, invocation: Event, invoked: int, completion: Event | None, now: int) -> Operation | None:
        """Build an operation, or return None if it neither changed nor observed the state."""
        kind = self._kind(invocation)
        key, value = self._split(invocation)
        if kind != "get":
            self._check_argument(invocation, kind, value)
        call = invocation.process, key, kind, None if kind == "get" else value
        if completion is not None:
            self._check_completion(invocation, completion, kind, key)
        if completion is None or completion.type == "info":
            return Operation(*call, None, invoked, None)
        if completion.type == "ok" and not (kind == "cas" and self._response(completion) == FALSE):
            if completion.error:
                self._source.assume("an operation that completed with :ok succeeded despite its error", completion.at)
            return Operation(*call, self._result(invocation, completion, kind, key, value), invoked, now)
        if kind == "get":
            return None
        error = _error(invocation, completion)
        if completion.type == "fail" and self._indeterminate and self._indeterminate.search(error):
            return Operation(*call, None, invoked, None)
        if kind == "cas" and self._fail == "compare-failed" and (not error or _COMPARISON_ERROR.search(error)):
            return Operation(*call, False, invoked, now)
        self._failed.append((error, Operation(*call, None, invoked, None)))
        return None

    def _response(self, completion: Event) -> Any:
        """The value of a completion, without its key."""
        return completion.value[1] if self._keyed and _is_pair(completion.value) else completion.value

    def _split(self, event: Event) -> tuple[Hashable, Any]:
        """The key and the value of an event."""
        value = event.value
        if isinstance(value, Map) and "key" in field_names(tuple(value)):
            self._source.refuse(event.at, f"the value {write(value)} contains a key: move it to the event's :key")
        if event.key is not UNSET:
            return event.key, value
        if not self._keyed:
            return None, value
        if isinstance(value, tuple) and len(value) == 3:
            return value[0], value[1:]  # a compare-and-set as [key expected new]
        if not _is_pair(value):
            self._source.refuse(event.at, f"expected a pair [key value] as before, not {write(value)}")
        return value[0], value[1]

    def _check_argument(self, invocation: Event, kind: str, value: Any) -> None:
        if kind == "append" and isinstance(value, tuple):
            self._source.refuse(invocation.at, f"an append takes one element, not {write(value)}")
        if value is UNSET or (kind == "append" and value is None):
            self._source.refuse(invocation.at, f":{invocation.f} needs a value")
        if kind == "cas" and not _is_pair(value):
            self._source.refuse(invocation.at, f"a cas needs the pair [expected new], not {write(value)}")

    def _check_completion(self, invocation: Event, completion: Event, kind: str, key: Hashable) -> None:
        if completion.f is not None and KINDS.get(completion.f) != kind:
            line = self._source.line(invocation.at)
            reason = (
                f"process {completion.process} completes :{completion.f}, but invoked :{invocation.f} on line {line}"
            )
            self._source.refuse(completion.at, reason)
        completed_key = completion.key
        if self._keyed and key is not None and completion.type == "ok" and _is_pair(completion.value):
            completed_key = completion.value[0]
        if completed_key not in (key, UNSET, None, ""):  # Go encodes an unset key as ""
            reason = f":{invocation.f} is invoked on key {write(key)} and completes on key {write(completed_key)}"
            self._source.refuse(completion.at, reason)

    def _result(self, invocation: Event, completion: Event, kind: str, key: Hashable, value: Any) -> Hashable:
        """Return the result of a successful operation."""
        if kind != "get" and self._response(completion) in _ACKNOWLEDGEMENTS:
            return kind == "cas" or None
        if completion.value is UNSET:
            self._source.refuse(completion.at, "a read completes without a value: use `:value nil` for an empty result")
        completed_key, result = self._split(completion)
        if invocation.key is not UNSET:
            completed_key = key
        if completed_key != key or (result != value and (kind != "get" or value not in (UNSET, None))):
            was = write(invocation.value)
            now = write(completion.value)
            reason = f":{invocation.f} is invoked with {was} and completes with {now}"
            self._source.refuse(completion.at, f"{reason}: versioned or changing values are not supported")
        return result if kind == "get" else kind == "cas" or None


def _dates(text: str, offsets: Sequence[int]) -> array[float]:
    """Return the timestamp that starts each event's line, or an empty array if any line has none.

    The timestamps reveal the true order of events if several logs were concatenated.
    """
    found = array("d")
    for at in offsets:
        date = _DATE.match(text, text.rfind("\n", 0, at) + 1)
        time = None if date is None else timestamp(date[0])
        if time is None:
            return array("d")
        found.append(time)
    return found


def _is_pair(value: Any) -> bool:
    return isinstance(value, tuple) and len(value) == 2


def _is_transaction(value: Any) -> bool:
    """Return whether ``value`` is a vector of micro-operations, such as [[:r 3 nil] [:append 4 1]]."""
    if type(value) is not tuple or not value or type(value[0]) is not tuple or len(value[0]) != 3:
        return False
    return str(value[0][0]).removeprefix(":") in _MICRO_OPERATIONS


def _error(invocation: Event, completion: Event) -> str:
    """Return a failure's error text. Logs may put the error in place of the value."""
    value_is_error = isinstance(completion.value, Keyword) and completion.value != invocation.value
    return f"{completion.error} {completion.value if value_is_error else ''}".strip()
