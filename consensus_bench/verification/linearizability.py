"""Checks histories for linearizability (Herlihy and Wing, TOPLAS 12(3), 1990).

A history is linearizable if each operation appears to take effect atomically between its invocation and its response.
The property is local (section 3.1), so each key is checked separately. If all writes to a key have distinct values and
no comparison fails, as in this package's workloads, register.py decides in O(n log n). Other keys need a search over
linearizations (search.py). These searches share one budget round-robin, so that one expensive key cannot hide a
violation on another.

Times are integers. An operation precedes another only if its response is strictly earlier than the other's invocation;
equal times are concurrent. An operation without a response may take effect at any time after its invocation, or never.
"""

from array import array
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from types import MappingProxyType
from typing import Final, Literal, NamedTuple, TypeAlias

import msgspec

from consensus_bench.contract import ConfigError, Key
from consensus_bench.verification.appends import NotSplittable, as_register
from consensus_bench.verification.check import Check
from consensus_bench.verification.register import NotApplicable, refute_origin, refute_register
from consensus_bench.verification.search import Search, concatenate
from consensus_bench.verification.step import ANY, APPEND, DIFFERENT, EXACT, FOREVER, HIDDEN, NONE, SET, Step

LINEARIZABILITY: Final = "linearizability"
DEFAULT_BUDGET: Final = 2_000_000
"""The maximum number of configurations (search states) to visit per history, over all keys. Each takes about 10 µs."""
_FIRST_SHARE: Final = 1000
"""The configurations that each search may visit in the first round."""
_SHARE_GROWTH: Final = 4
_LISTED_KEYS: Final = 5
_LISTED_OPERATIONS: Final = 8

Model: TypeAlias = Literal["register", "cas-register", "kv"]
MODELS: Final[dict[str, tuple[str, ...]]] = {
    "register": ("get", "put", "swap"),
    "cas-register": ("get", "put", "swap", "cas"),
    "kv": ("get", "put", "swap", "append"),
}
"""The operations that each model supports. Every model allows multiple keys."""


class Operation(msgspec.Struct, frozen=True):
    """A client operation. ``kind`` is one of:

    - "get": returns the state.
    - "put": writes ``value``.
    - "swap": writes ``value`` and returns the previous state.
    - "cas": compare-and-set with ``value`` = (expected, new); returns whether it succeeded.
    - "append": appends ``value`` to a string or tuple.

    ``answered`` is the time of the response. If it is None, there was no response and ``result`` is ignored.
    """

    client: Hashable
    key: Hashable
    kind: str
    value: Hashable
    result: Hashable
    invoked: int
    answered: int | None

    def __str__(self) -> str:
        argument = "" if self.kind == "get" else f" {self.value!r}"
        returned = "" if self.answered is None or self.kind in ("put", "append") else f" -> {self.result!r}"
        until = "no response" if self.answered is None else self.answered
        return f"client {self.client}: {self.kind}{argument}{returned} [{self.invoked}, {until}]"


class HistoryCheck(Check, frozen=True, kw_only=True):
    """The verdict on a history.

    For a violation, ``operations`` is a counterexample on ``key``: either a set of contradictory operations, or the
    first operation that cannot be linearized followed by those concurrent with it.

    ``keys`` counts the keys checked, ``open`` the operations without a response, and ``configurations`` the search
    states visited.
    """

    key: Hashable = None
    reason: str = ""
    operations: tuple[Operation, ...] = ()
    keys: int = 0
    open: int = 0
    configurations: int = 0


class Counts(NamedTuple):
    """The size of a part of a history that needs no check. ``open`` counts the operations without a response."""

    operations: int = 0
    keys: int = 0
    open: int = 0


_NOTHING: Final = Counts()


def _observed(answered: int, result: Hashable) -> tuple[int, Hashable]:
    return (ANY, None) if answered == FOREVER else (EXACT, result)


def _step(number: int, kind: str, value: Hashable, result: Hashable, invoked: int, answered: int) -> Step:
    """Convert an operation to a precondition and an effect."""
    if kind == "get":
        observes, seen = _observed(answered, result)
        return Step(invoked, answered, observes, seen, NONE, None, number)
    if kind == "put":
        return Step(invoked, answered, ANY, None, SET, value, number)
    if kind == "swap":
        observes, seen = _observed(answered, result)
        return Step(invoked, answered, observes, seen, SET, value, number)
    if kind == "append":
        return Step(invoked, answered, ANY, None, APPEND, value, number)
    if kind != "cas" or not isinstance(value, tuple) or len(value) != 2:
        raise ConfigError(f"operation {number}: a {kind} needs the tuple (expected, new), not {value!r}")
    expected, new = value
    if answered != FOREVER and result is not True:
        return Step(invoked, answered, DIFFERENT, expected, NONE, None, number)
    if expected == new:  # the state does not change, so this is equivalent to a read
        return Step(invoked, answered, EXACT, expected, NONE, None, number)
    return Step(invoked, answered, EXACT, expected, SET, new, number)


def _show(state: Hashable) -> str:
    return "an unobserved value" if state == HIDDEN else repr(state)


def _accepts(step: Step, value: Hashable) -> bool:
    """Whether ``step`` observes nothing, or exactly ``value``."""
    return step.observes == ANY or (step.observes, step.seen) == (EXACT, value)


def violation_detail(key: Hashable, reason: str, operations: Sequence[Operation]) -> str:
    """Describe a counterexample in one line."""
    listed = "; ".join(map(str, operations[:_LISTED_OPERATIONS]))
    if len(operations) > _LISTED_OPERATIONS:
        listed += "; ..."
    where = "" if key is None else f"key {key!r}: "
    return f"{where}{reason}: {listed}"


class _Checker:
    """Checks a history that is partitioned by key."""

    def __init__(self, operation: Callable[[int], Operation], budget: int, counted: Counts = _NOTHING) -> None:
        self._operation = operation
        self._budget = budget
        self._configurations = 0
        self._checked = counted.operations
        self._indeterminate = counted.open
        self._keys = counted.keys

    def check(
        self,
        partitions: Iterable[tuple[Hashable, list[Step]]],
        initial: Hashable,
        starts: Mapping[Hashable, Hashable] = MappingProxyType({}),
    ) -> HistoryCheck:
        """Check the keys up to the first violation. ``starts`` overrides ``initial`` for individual keys."""
        searches: list[tuple[Hashable, Search]] = []
        for key, steps in partitions:
            self._keys += 1
            self._checked += len(steps)
            self._indeterminate += sum(1 for step in steps if step.answered == FOREVER)

            start = starts.get(key, initial)
            if len(steps) == 1 and _accepts(steps[0], start):
                continue  # most keys of an open-loop run have one operation, which only has to see the initial state

            grow = concatenate
            show = _show
            if any(step.effect == APPEND for step in steps):
                with suppress(NotSplittable):
                    steps, start, tree = as_register(steps, start)
                    grow = tree.grow
                    show = tree.show

            try:
                refutation = refute_register(steps, start)
            except NotApplicable:
                refutation = refute_origin(steps, start)
                if refutation is None:
                    searches.append((key, Search(steps, start, grow, show)))
            if refutation is not None:
                return self._violated(key, refutation.reason, refutation.steps)

        return self._search(searches)

    def _search(self, searches: list[tuple[Hashable, Search]]) -> HistoryCheck:
        """Run the searches round-robin, with a larger share of the budget in each round."""
        share = _FIRST_SHARE
        while searches:
            unfinished = []
            for key, search in searches:
                before = search.configurations
                remaining = self._budget - self._configurations
                linearizable = search.run(min(share, remaining))
                self._configurations += search.configurations - before
                if linearizable is False:
                    return self._counterexample(key, search)
                if linearizable is None:
                    unfinished.append((key, search))
            searches = unfinished

            if searches and self._configurations >= self._budget:
                names = ", ".join(repr(key) for key, _ in searches[:_LISTED_KEYS])
                detail = f"budget exhausted after {self._configurations} configurations; undecided keys: {names}"
                return self._verdict("not decided", detail)
            share *= _SHARE_GROWTH

        keys = "1 key" if self._keys == 1 else f"{self._keys} keys"
        return self._verdict("holds", f"operations on {keys}; {self._indeterminate} without a response")

    def _counterexample(self, key: Hashable, search: Search) -> HistoryCheck:
        step, pending, states = search.counterexample()
        concurrent = [p for p in pending if p.operation != step.operation]
        known = ", ".join(sorted(map(search.show, states)))
        reason = f"the first listed operation cannot be linearized; the state before it could be {known}"
        return self._violated(key, reason, [step, *concurrent])

    def _violated(self, key: Hashable, reason: str, steps: list[Step]) -> HistoryCheck:
        operations = tuple(self._operation(step.operation) for step in steps)
        return self._verdict("violated", violation_detail(key, reason, operations), key, reason, operations)

    def _verdict(
        self,
        verdict: Literal["holds", "violated", "not decided"],
        detail: str,
        key: Hashable = None,
        reason: str = "",
        operations: tuple[Operation, ...] = (),
    ) -> HistoryCheck:
        return HistoryCheck(
            LINEARIZABILITY,
            verdict,
            self._checked,
            detail,
            key=key,
            reason=reason,
            operations=operations,
            keys=self._keys,
            open=self._indeterminate,
            configurations=self._configurations,
        )


def check_operations(
    operations: Iterable[Operation],
    model: Model = "register",
    initial: Hashable = None,
    budget: int = DEFAULT_BUDGET,
    starts: Mapping[Hashable, Hashable] = MappingProxyType({}),
) -> HistoryCheck:
    """Check a list of operations for linearizability.

    Each key starts with its value in ``starts``, or else with ``initial``. ``budget`` limits the number of
    configurations that the search visits.
    """
    if model not in MODELS:
        raise ConfigError(f"unknown model {model!r}: it must be one of {', '.join(MODELS)}")
    recorded = list(operations)
    partitions: dict[Hashable, list[Step]] = {}
    for number, op in enumerate(recorded):
        if op.kind not in MODELS[model]:
            raise ConfigError(f"operation {number}: model {model} has no {op.kind}, only {', '.join(MODELS[model])}")
        answered = FOREVER if op.answered is None else op.answered
        step = _step(number, op.kind, op.value, op.result, op.invoked, answered)
        partitions.setdefault(op.key, []).append(step)
    return _Checker(recorded.__getitem__, budget).check(partitions.items(), initial, starts)


_KINDS: Final = ("get", "put", "swap")
_CODES: Final = {kind: code for code, kind in enumerate(_KINDS)}
_NIL: Final = -(2**63)  # encodes None in an integer column


class History:
    """A columnar store of client operations, about 50 bytes each. Values and times are integers.

    Call ``append`` once per operation, in any order, including operations without a response. A retried request is one
    operation that lasts from its first invocation to its first response.
    """

    __slots__ = ("_answered", "_clients", "_invoked", "_keys", "_kinds", "_results", "_values")

    def __init__(self) -> None:
        self._clients = array("q")
        self._keys: list[Key] = []
        self._kinds = array("b")
        self._values = array("q")
        self._results = array("q")
        self._invoked = array("q")
        self._answered = array("q")

    def __len__(self) -> int:
        return len(self._keys)

    def append(
        self, client: int, key: Key, kind: str, value: int, result: int | None, invoked: int, answered: int | None
    ) -> None:
        """Record a "get", "put" or "swap". If ``answered`` is None, there was no response and ``result`` is ignored."""
        self._kinds.append(_CODES[kind])
        self._clients.append(client)
        self._keys.append(key)
        self._values.append(value)
        self._results.append(_NIL if result is None else result)
        self._invoked.append(invoked)
        self._answered.append(FOREVER if answered is None else answered)

    def operation(self, number: int) -> Operation:
        """The ``number``-th operation that was appended."""
        kind = _KINDS[self._kinds[number]]
        result = self._results[number]
        answered = self._answered[number]
        return Operation(
            client=self._clients[number],
            key=self._keys[number],
            kind=kind,
            value=None if kind == "get" else self._values[number],
            result=None if result == _NIL else result,
            invoked=self._invoked[number],
            answered=None if answered == FOREVER else answered,
        )

    def check(
        self, initial: int | None = None, budget: int = DEFAULT_BUDGET, counted: Counts = _NOTHING
    ) -> HistoryCheck:
        """Check linearizability, treating each key as a register that starts with ``initial``.

        The verdict's numbers include ``counted``, which stands for the operations on other keys.
        """
        return _Checker(self.operation, budget, counted).check(self._partitions(), initial)

    def _partitions(self) -> Iterator[tuple[Key, list[Step]]]:
        """Yield the steps of each key lazily, to limit memory use."""
        numbers: dict[Key, array[int]] = {}
        for number, key in enumerate(self._keys):
            known = numbers.get(key)
            if known is None:
                known = numbers[key] = array("q")
            known.append(number)
        for key, members in numbers.items():
            yield key, [self._step(number) for number in members]

    def _step(self, number: int) -> Step:
        kind = self._kinds[number]
        answered = self._answered[number]
        observes = ANY if kind == 1 or answered == FOREVER else EXACT
        seen = self._results[number] if observes == EXACT else None
        if seen == _NIL:
            seen = None
        if kind == 0:
            return Step(self._invoked[number], answered, observes, seen, NONE, None, number)
        return Step(self._invoked[number], answered, observes, seen, SET, self._values[number], number)
