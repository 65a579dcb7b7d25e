"""Keeps one row per request in a log that has several, such as one for its arrival and one for its response."""

import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from functools import lru_cache
from typing import Final

from consensus_bench.inputs.tabular import Row
from consensus_bench.inputs.workloads.trace_cells import words_of
from consensus_bench.inputs.workloads.trace_columns import Column
from consensus_bench.inputs.workloads.trace_layout import flag
from consensus_bench.inputs.workloads.trace_table import TraceTable

_REQUEST_ID: Final = re.compile(
    r"(?:.* )?(?:request|req|audit|call|rpc|op|operation|correlation|trace|span) ?(?:id|uid|uuid|no|number)"
    r"|id|uuid|[xr]id"
)
_CLIENT: Final = re.compile(r"(?:client|thread|worker|process|connection|conn|session|user)(?: ?id)?|[pt]id")
"""Titles of columns within which a request's number may be unique."""
_OPENING: Final = re.compile(
    r"\b(?:request|req|call|invoke|invocation|start|started|begin|enter|received?|recv|submit|submitted|issued?|queued"
    r"|pending|in|inbound|incoming)\b"
)
_CLOSING: Final = re.compile(
    r"\b(?:response|resp|res|reply|return|result|ack|end|ended|exit|done|finish|finished|complete|completed|ok|success"
    r"|fail|failed|error|panic|out|outbound|outgoing)\b"
)
_MAX_STAGES: Final = 8
_NEARLY_ALL: Final = 0.9
_MAX_METRICS: Final = 50


class Requests:
    """Selects the rows of ``table`` to replay, by an ID of the request or else by a column of stages.

    ``target`` holds the columns of the operation and the key, and ``unused`` those without a role. Nothing is removed
    if the user's filter names the column that would decide.
    """

    def __init__(self, table: TraceTable, target: Sequence[Column], unused: Sequence[Column]) -> None:
        self._table = table
        self._target = target
        self._sample = [row for row in table.sample if not row.is_comment]
        self._clients = [each for each in unused if _CLIENT.fullmatch(" ".join(each.words))]
        self._removed = 0
        ids = [each for each in unused if _REQUEST_ID.fullmatch(" ".join(each.words))]
        self._id = next(filter(self._repeats_requests, ids), None)
        self._stage: Column | None = None
        self._kept_stage = ""
        # A bare "id" may number the log's rows.
        if not self._id and not any(self._is_unique(each) for each in ids if each.words not in (["id"], ["uuid"])):
            self._stage, self._kept_stage = next(self._stages(unused), (None, ""))
        decisive = self._id or self._stage
        self._undecided = [] if decisive else [each for each in unused if each not in self._clients]
        if decisive and decisive.number in table.filter_columns:
            self._id = self._stage = None

    def rows(self) -> Iterator[Row]:
        """The rows to replay, and the comments."""
        seen: set[tuple[str, ...]] = set()
        identity = [self._id, *self._clients, *self._target] if self._id else []
        for row in self._table.rows:
            is_repeat = False
            if self._id and row.cell(self._id.number):
                is_repeat = (request := _cells(row, identity)) in seen
                seen.add(request)
            elif self._stage:
                stage = row.cell(self._stage.number)
                is_repeat = stage != self._kept_stage and _is_stage(stage)
            if is_repeat and not row.is_comment:
                self._removed += 1
            else:
                yield row

    def notes(self) -> Iterator[str]:
        """Say which rows were removed, and how to keep them."""
        if self._removed and (column := self._id or self._stage):
            kept = f"the first of each {column.label}" if self._id else f"those with {column.label}={self._kept_stage}"
            yield (
                f"requests have several rows, so {kept} {'is' if self._id else 'are'} replayed and {self._removed:,} "
                f"are not ({flag('row_filter', f'{column.label}=*')} keeps all)"
            )

    def doubt(self, time: Sequence[Column]) -> str:
        """Warn if the values of some column all have the same requests, as a log with a row per metric has."""
        rows = [row for row in self._sample if all(_cells(row, self._target))]
        copies = [(column, *_copies(rows, column, [*time, *self._target])) for column in self._undecided]
        column, values, covered = max(copies, key=lambda each: each[2], default=(None, [], 0))
        if column is None or 2 * covered <= len(rows) or column.number in self._table.filter_columns:
            return ""
        return (
            f"{len(values)} values of {column.label} have the same times, operations and keys, so each request may be "
            f"replayed {len(values)} times; replay it once with {flag('row_filter', f'{column.label}={values[0]}')}, "
            f"or keep all rows with {flag('row_filter', f'{column.label}=*')}"
        )

    def _is_unique(self, column: Column) -> bool:
        return len(set(column.values)) == len(self._sample)

    def _repeats_requests(self, column: Column) -> bool:
        """Whether ``column`` often has the same value in a few rows, which then have the same operation and key."""
        groups = defaultdict(list)
        for row in self._sample:
            if row.cell(column.number):
                groups[_cells(row, [column, *self._clients])].append(_cells(row, self._target))
        repeated = [targets for targets in groups.values() if len(targets) > 1]
        alike = sum(len(set(targets)) == 1 and len(targets) <= _MAX_STAGES for targets in repeated)
        if column.words == ["id"] and len({targets[0][-1] for targets in groups.values()}) == len(groups):
            return False  # it may identify the object
        return alike >= max(2, _NEARLY_ALL * len(repeated), 0.05 * len(groups))

    def _stages(self, columns: Sequence[Column]) -> Iterator[tuple[Column, str]]:
        """Yield each column of stages with the stage to replay: the arrival, unless it is not always logged."""
        for column in columns:
            counts = Counter(column.values)
            stages = {name: count for name, count in counts.most_common(_MAX_STAGES) if _is_stage(name)}
            if len(stages) < 2 or len(counts) > _MAX_STAGES or 2 * sum(stages.values()) < len(column.values):
                continue
            opening = [name for name in stages if not _CLOSING.search(" ".join(words_of(name)))]
            if not (0 < len(opening) < len(stages) or {"stage", "phase"} & {*column.words}):
                continue
            always = (name for name in opening if stages[name] + 1 >= _NEARLY_ALL * max(stages.values()))
            if self._covers_all(column, kept := next(always, next(iter(stages)))):
                yield column, kept

    def _covers_all(self, column: Column, kept: str) -> bool:
        """Whether the rows of each other stage only repeat operations of the stage ``kept``."""
        by_stage: dict[str, Counter[tuple[str, ...]]] = defaultdict(Counter)
        for row in self._sample:
            if all(target := _cells(row, self._target)) and _is_stage(stage := row.cell(column.number)):
                by_stage[stage][target] += 1
        own = by_stage.pop(kept, Counter())
        unmatched = sum((others - own).total() for others in by_stage.values())
        return bool(own) and unmatched <= 0.2 * sum(others.total() for others in by_stage.values())


def _copies(rows: Sequence[Row], column: Column, request: Sequence[Column]) -> tuple[list[str], int]:
    """Return the values of ``column`` that share their requests and cover the most rows, and the number of those."""
    by_value: dict[str, Counter[tuple[str, ...]]] = defaultdict(Counter)
    for row in rows:
        by_value[row.cell(column.number)][_cells(row, request)] += 1
    by_value.pop("", None)
    if len(by_value) > _MAX_METRICS:
        return [], 0

    best: tuple[list[str], int] = ([], 0)
    for own in by_value.values():
        cut_off = 1 if own.total() >= 20 else 0  # the sample may end within a request
        same = [value for value, other in by_value.items() if ((own - other) + (other - own)).total() <= cut_off]
        covered = len(same) * own.total()
        if len(same) > 1 and len(own) > 1 and covered > best[1]:
            best = (same, covered)
    return best


def _cells(row: Row, columns: Sequence[Column]) -> tuple[str, ...]:
    return tuple(row.cell(column.number) for column in columns)


@lru_cache(maxsize=256)
def _is_stage(cell: str) -> bool:
    text = " ".join(words_of(cell))
    return bool(_OPENING.search(text) or _CLOSING.search(text))
