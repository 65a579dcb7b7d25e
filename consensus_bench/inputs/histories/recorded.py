"""The common result of all parsers: a history's operations and their locations in the source text."""

from collections.abc import Hashable, Iterable, Sequence
from typing import Final, NamedTuple, NoReturn

import msgspec

from consensus_bench.contract import ConfigError
from consensus_bench.verification.linearizability import Model, Operation

KINDS: Final = {"read": "get", "get": "get", "write": "put", "put": "put", "cas": "cas", "append": "append"}
"""Maps the operation names in a history file to ``Operation.kind``."""
KEY_VALUE_NAMES: Final = ("get", "put", "append")
"""Names that indicate a key-value store rather than a register."""


class Source:
    """The text of a history, with the parser's assumptions and diagnostics."""

    def __init__(self, name: str, text: str, files: Sequence[tuple[int, str]] = ()) -> None:
        self.name = name
        self.text = text
        self.files = files or [(0, name)]
        """The offset at which each file starts, and its name."""
        self.assumptions: dict[str, int | None] = {}
        self.ignored_fields: set[str] = set()
        self.skipped: int | None = None
        """The offset of the first line that looks like an operation but could not be parsed."""
        self.ambiguity = ""
        """The error to report instead of a violation if the file lacks essential data, such as a key column."""

    def file(self, at: int) -> tuple[int, str]:
        """The entry of ``files`` that contains offset ``at``."""
        return max(file for file in self.files if file[0] <= at)

    def line(self, at: int) -> int:
        """The line number of offset ``at`` in its file."""
        return self.text.count("\n", self.file(at)[0], at) + 1

    def assume(self, assumption: str, at: int | None = None) -> None:
        """Record an assumption, to be printed with the verdict, and the offset at which it was first made."""
        self.assumptions.setdefault(assumption, at)

    def refuse(self, at: int, reason: str) -> NoReturn:
        """Raise ``ConfigError`` for the text at offset ``at``."""
        raise ConfigError(f"{self.file(at)[1]}:{self.line(at)}: {reason}")


class Recorded(msgspec.Struct, frozen=True):
    """A parsed history. The times of its operations are event numbers, from 0."""

    operations: list[Operation]
    model: Model
    source: Source
    offsets: Sequence[int]
    """The offset of each event in the text."""
    times: Sequence[float] = ()
    """The timestamp of each event, if all have one."""
    failed: Sequence[tuple[str, Operation]] = ()
    """(error text or "", operation) for each failed update. These operations are not in ``operations``."""
    ordered: bool = False
    """Whether the file states the order of the events, by ``:index`` or by call and return times."""

    def line(self, event: int) -> int:
        """The line number of an event."""
        return self.source.line(self.offsets[event])


class Interval(NamedTuple):
    """An operation at offset ``at`` with its call and return times; ``end`` is None if its outcome is unknown."""

    at: int
    client: Hashable
    key: Hashable
    kind: str
    value: Hashable
    result: Hashable
    start: float
    end: float | None


def from_intervals(source: Source, model: Model, found: Iterable[Interval]) -> Recorded:
    """Build a history whose calls and returns are numbered in time order.

    If one operation ends at the timestamp at which another begins, the two are concurrent.
    """
    intervals = sorted(found, key=lambda interval: interval.start)
    events = [(interval.start, False, index) for index, interval in enumerate(intervals)]
    for index, interval in enumerate(intervals):
        if interval.end is not None:
            if interval.end < interval.start:
                source.refuse(interval.at, f"the return at {interval.end} precedes the call at {interval.start}")
            events.append((interval.end, True, index))
    events.sort()
    calls: dict[int, int] = {}
    returns: dict[int, int] = {}
    for number, (_, is_return, index) in enumerate(events):
        (returns if is_return else calls)[index] = number
    operations = [
        Operation(each.client, each.key, each.kind, each.value, each.result, calls[index], returns.get(index))
        for index, each in enumerate(intervals)
    ]
    return Recorded(
        operations,
        model,
        source,
        [intervals[index].at for _, _, index in events],
        [time for time, _, _ in events],
        ordered=True,
    )
