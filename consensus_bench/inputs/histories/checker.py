"""Checks a parsed history for linearizability and lists the assumptions behind the verdict.

The defaults are Jepsen's: keys start as nil, events happened in the order of the file, and an operation that completed
with ``:fail`` had no effect.
"""

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from itertools import pairwise
from operator import itemgetter
from typing import Final, Literal, TypeAlias

from msgspec import UNSET
from msgspec.structs import asdict, replace

from consensus_bench.files.shell import quoted
from consensus_bench.inputs.histories.edn import Symbol, write
from consensus_bench.inputs.histories.recorded import Recorded
from consensus_bench.verification.linearizability import (
    DEFAULT_BUDGET,
    HistoryCheck,
    Operation,
    check_operations,
    violation_detail,
)
from consensus_bench.verification.step import FOREVER

Order: TypeAlias = Literal["lines", "time"]

FIRST_SEEN: Final = Symbol("first-seen")
"""Pass this as ``initial`` to start each key with the first value that is observed for it."""
_UNSEEN: Final = Symbol("an-unseen-value")
_PROBE_BUDGET: Final = 100_000
"""The search budget for testing whether a violation remains when one assumption about the file is dropped.

If the budget runs out, the violation is reported as depending on that assumption.
"""


class RecordedCheck(HistoryCheck, frozen=True, kw_only=True):
    """The verdict on a recorded history, and what it assumes.

    The counts are those of the whole history, also after a violation. ``detail`` has line numbers.
    """

    assumptions: tuple[str, ...] = ()


def check_history(
    recorded: Recorded,
    initial: Hashable = UNSET,
    budget: int = DEFAULT_BUDGET,
    order: Order | None = None,
    ignore_nil_reads: bool = False,
) -> RecordedCheck:
    """Check linearizability with every key starting at ``initial``. If that is ``UNSET``, nil is assumed.

    Raises ``ConfigError`` if line order and timestamps give opposite verdicts and ``order`` is None, or if a violation
    could be due to an ambiguous, unparsed or truncated part of the file.
    """
    as_read = recorded
    if order == "time":
        recorded = _in_time_order(recorded)
    if ignore_nil_reads:
        recorded = replace(recorded, operations=_without_nil_reads(recorded.operations))
    is_nil = initial in (UNSET, FIRST_SEEN) or (recorded.model == "kv" and initial in ("", ()))
    starts = _first_seen(recorded) if initial == FIRST_SEEN else {}

    def check(operations: Iterable[Operation], limit: int = budget) -> HistoryCheck:
        return check_operations(operations, recorded.model, None if is_nil else initial, limit, starts)

    def violates(operations: Iterable[Operation]) -> bool:
        return check((o for o in operations if o.key == found.key), min(budget, _PROBE_BUDGET)).verdict == "violated"

    found = check(recorded.operations)
    assumptions = list(_parser_assumptions(recorded))
    if order is None and not recorded.ordered:
        assumptions += _order_assumptions(recorded, found, check)
    if found.verdict == "violated":
        _refuse_if_incomplete(recorded, violates)
        if initial is UNSET and (seen := _first_seen(recorded)).get(found.key) is not None:
            other = check_operations(recorded.operations, recorded.model, None, budget, seen)
            if other.verdict == "violated":  # prefer a counterexample that also holds for these initial values
                found = other
                starts = seen
            else:
                assumptions.append(_initial_assumption(seen, other))
        assumptions += _violation_assumptions(recorded, found.key, violates)
        found = _located(_with_counts(found, recorded.operations), as_read, order)
    return RecordedCheck(**asdict(found), assumptions=tuple(assumptions))


def _with_counts(found: HistoryCheck, operations: Sequence[Operation]) -> HistoryCheck:
    """Count all ``operations``. The checker itself stops at the first key with a violation."""
    keys = len({operation.key for operation in operations})
    unanswered = sum(operation.answered is None for operation in operations)
    return replace(found, checked=len(operations), keys=keys, open=unanswered)


def _located(found: HistoryCheck, as_read: Recorded, order: Order | None) -> HistoryCheck:
    """Give a counterexample's operations the events of the file, and its ``detail`` their lines."""
    operations = found.operations
    if order == "time":
        operations = tuple(_renumbered(operations, _events_by_time(as_read).__getitem__))
    detail = violation_detail(found.key, found.reason, _renumbered(operations, as_read.line))
    return replace(found, operations=operations, detail=detail)


def _renumbered(operations: Iterable[Operation], number_of: Callable[[int], int]) -> list[Operation]:
    renumbered = []
    for operation in operations:
        answered = None if operation.answered is None else number_of(operation.answered)
        renumbered.append(replace(operation, invoked=number_of(operation.invoked), answered=answered))
    return renumbered


def _parser_assumptions(recorded: Recorded) -> Iterator[str]:
    source = recorded.source
    for assumption, at in source.assumptions.items():
        yield assumption if at is None else f"{assumption} (line {source.line(at)})"
    if source.skipped is not None:
        yield f"line {source.line(source.skipped)} is not an operation"
    if source.ignored_fields:
        yield f"these fields do not matter: {', '.join(map(write, sorted(source.ignored_fields)))}"


def _order_assumptions(
    recorded: Recorded, found: HistoryCheck, check: Callable[[Iterable[Operation]], HistoryCheck]
) -> Iterator[str]:
    """Yield assumptions about event order. Reject the file if line order and timestamps give opposite verdicts."""
    times = recorded.times
    violated = found.verdict == "violated"
    first_decrease = next((event for event, (before, now) in enumerate(pairwise(times), 1) if now < before), None)
    if first_decrease is not None or (violated and len(set(times)) < len(times)):
        verdicts = {found.verdict, check(_in_time_order(recorded).operations).verdict}
        if first_decrease is not None and verdicts == {"holds", "violated"}:
            reason = "the timestamp decreases and the verdict depends on the order: use --event-order lines or time"
            recorded.source.refuse(recorded.offsets[first_decrease], reason)
        if len(verdicts) > 1:
            yield "events happened in line order; --event-order time uses only their timestamps"
    elif violated and not times and len({operation.client for operation in found.operations}) > 1:
        yield "events happened in line order; the file has no timestamps"


def _initial_assumption(seen: Mapping[Hashable, Hashable], other: HistoryCheck) -> str:
    values = set(seen.values())
    flag = quoted(write(values.pop() if len(values) == 1 and _UNSEEN not in values else FIRST_SEEN))
    verdict = "linearizable" if other.verdict == "holds" else "not decided"
    return f"keys start as nil; the history is {verdict} with --initial {flag}"


def _violation_assumptions(
    recorded: Recorded, key: Hashable, violates: Callable[[Iterable[Operation]], bool]
) -> Iterator[str]:
    """Yield the assumptions on which the violation on ``key`` may depend."""
    operations = [operation for operation in recorded.operations if operation.key == key]
    failed = [(error, operation) for error, operation in recorded.failed if error and operation.key == key]
    if failed and not violates([*operations, *(operation for _, operation in failed)]):
        errors = ", ".join(list(dict.fromkeys(error[:80] for error, _ in failed))[:5])
        yield f"operations that failed with {errors} had no effect; if they may have, use --indeterminate REGEX"
    others = _without_nil_reads(operations)
    if recorded.model != "kv" and len(others) < len(operations) and not violates(others):
        yield "a read of nil found no value; --ignore-nil-reads accepts it in any state, as Knossos does"
    values = [value for operation in operations for value in _values(operation) if value is not None]
    for what, compared in (("values", values), ("keys", [operation.key for operation in recorded.operations])):
        if len(examples := {type(each): each for each in compared}) > 1:
            yield f"{what} of different types are never equal: {', '.join(write(e)[:80] for e in examples.values())}"
    if key is None and any(not isinstance(value, int | float) for value in values):
        yield "operations without a key are on one register; keys are not extracted from their values"


def _refuse_if_incomplete(recorded: Recorded, violates: Callable[[Iterable[Operation]], bool]) -> None:
    """Raise ``ConfigError`` if a violation could be due to an ambiguous, unparsed or truncated part of the file."""
    source = recorded.source
    operations = recorded.operations
    if source.ambiguity:
        source.refuse(recorded.offsets[0], source.ambiguity)
    if source.skipped is not None:
        source.refuse(source.skipped, "cannot parse this operation: expected a line like `0 :invoke :read nil`")
    last = next((o for o in reversed(operations) if o.answered == len(recorded.offsets) - 1), None)
    if last is not None and source.text[-1].isalnum() and source.text.endswith(shown := write(last.result)):
        known = {"nil", *(write(value) for o in operations if o.key == last.key for value in _values(o))} - {shown}
        if any(text.startswith(shown) for text in known) and not violates(o for o in operations if o is not last):
            source.refuse(len(source.text), "the last value may be truncated: end the line if it is complete")


def _values(operation: Operation) -> Sequence[Hashable]:
    """The values that an operation reads, expects or writes."""
    if operation.kind == "cas" and isinstance(operation.value, tuple):
        return operation.value
    return [operation.result if operation.kind == "get" else operation.value]


def _without_nil_reads(operations: Iterable[Operation]) -> list[Operation]:
    return [operation for operation in operations if operation.kind != "get" or operation.result is not None]


def _first_seen(recorded: Recorded) -> dict[Hashable, Hashable]:
    """Infer the initial value of each key.

    Observations that begin after a write completes, or after an append begins, are ignored. Prefer a value that is
    observed before any write of it is invoked. Otherwise use the first observed value that no failed write could have
    produced.
    """
    failed = {(o.key, _values(o)[-1]): o.invoked for _, o in reversed(recorded.failed)}
    first_write = dict(failed)  # key and value -> when the first write of it was invoked
    changed: dict[Hashable, int] = {}  # key -> when its initial value was overwritten or appended to
    unseen: dict[Hashable, Hashable] = {}  # fallback for keys that are observed only by a failed cas
    seen: list[tuple[int, int, Hashable, Hashable]] = []
    for operation in recorded.operations:
        key = operation.key
        invoked = operation.invoked
        value = operation.value
        answered = FOREVER if operation.answered is None else operation.answered
        if operation.kind == "get":
            seen.append((answered, invoked, key, operation.result))
            continue
        if operation.kind == "append":
            answered = invoked
        elif operation.kind == "cas" and isinstance(value, tuple):
            if operation.result is False:
                unseen[key] = _UNSEEN
                continue
            seen.append((answered, invoked, key, value[0]))
            value = value[1]
        first_write[key, value] = min(invoked, first_write.get((key, value), FOREVER))
        changed[key] = min(answered, changed.get(key, FOREVER))
    first: dict[Hashable, Hashable] = {}
    unwritten: dict[Hashable, Hashable] = {}
    for answered, invoked, key, value in sorted(seen, key=itemgetter(0)):
        if answered == FOREVER or invoked > changed.get(key, FOREVER):
            continue
        if answered < first_write.get((key, value), FOREVER):
            unwritten.setdefault(key, value)
        elif (key, value) not in failed:
            first.setdefault(key, value)
    return unseen | first | unwritten


def _in_time_order(recorded: Recorded) -> Recorded:
    """Return the history with its events renumbered by timestamp.

    If one operation ends at the timestamp at which another begins, the two are concurrent.
    """
    source = recorded.source
    times = recorded.times
    if not times:
        source.refuse(recorded.offsets[0], "--event-order time needs a timestamp on every event")
    until: dict[Hashable, float] = {}  # process -> when its last operation ended
    for operation in recorded.operations:
        start = times[operation.invoked]
        end = start if operation.answered is None else times[operation.answered]
        if end < start or (not recorded.ordered and start < until.get(operation.client, start)):
            reason = (
                f"process {operation.client} has decreasing timestamps: "
                "if the file holds only one history, use --event-order lines"
            )
            source.refuse(recorded.offsets[operation.invoked], reason)
        until[operation.client] = end
    events = _events_by_time(recorded)
    number_of = {event: number for number, event in enumerate(events)}.__getitem__
    return replace(
        recorded,
        operations=_renumbered(recorded.operations, number_of),
        failed=[(error, _renumbered([operation], number_of)[0]) for error, operation in recorded.failed],
        offsets=[recorded.offsets[event] for event in events],
        times=sorted(times),
        ordered=True,
    )


def _events_by_time(recorded: Recorded) -> list[int]:
    responses = {operation.answered for operation in recorded.operations}
    return sorted(range(len(recorded.times)), key=lambda event: (recorded.times[event], event in responses))
