"""Finds transactions that a trace's settings would split or merge: several rows with one ID, or a list of keys.

Only the values decide. Either reading can be right, and they often have different winners, so the user must choose.
"""

import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Sequence
from typing import Final, NamedTuple

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.tabular import Row
from consensus_bench.inputs.workloads.trace_columns import Column
from consensus_bench.inputs.workloads.trace_commands import NO_ID
from consensus_bench.inputs.workloads.trace_layout import COMPOSITE, NONE, SEVERAL, flag

SAMPLE_ROWS: Final = 20_000
"""The number of rows in which an ID is looked for."""
_LEAST_SHARE: Final = 0.02
"""Fewer rows or keys than this share may look like transactions by chance."""
_LEAST_TRANSACTIONS: Final = 3
_MOST_MEAN_ROWS: Final = 50
_CLOSE_SHARE: Final = 0.9
"""This share of the values that repeat must do so only close to their first row."""
_CLOCK: Final = re.compile(r"\d:\d\d|\d{4}-\d\d-\d\d")
_MARKERS: Final = frozenset(("begin", "commit", "start transaction", "multi", "exec"))

_BRACKETED: Final = re.compile(r"\[(.*)\]|\((.*)\)|\{([^:]*)\}", re.S)
_SEPARATORS: Final = ";,| "
"""In order of precedence."""
_QUOTED: Final = r"""b?"((?:[^"\\]|\\.)*)"|b?'((?:[^'\\]|\\.)*)'"""
_NESTED: Final = r"(\[[^][]*\]|\([^()]*\)|\{[^{}]*\})"
_ITEMS: Final = {separator: re.compile(rf"\s*(?:{_QUOTED}|{_NESTED}|([^{separator}]+))") for separator in _SEPARATORS}


class Sampled(NamedTuple):
    """A replayed row, with its time and the number of its key."""

    time_ns: int
    key: int
    row: Row


def refuse_unjoined_rows(sample: Sequence[Sampled], unused: Sequence[Column], file: str) -> None:
    """Raise ``ConfigError`` if an unused column has the same value in short runs of rows with different keys."""
    in_time_order = sorted(sample, key=lambda each: each.time_ns)
    counts = {column: _count_transactions(in_time_order, column) for column in unused}
    if not any(counts.values()):
        return
    column = max(counts, key=counts.__getitem__)
    raise ConfigError(
        f"{file}: neighbouring rows with different keys share their value in column {column.label!r}, like the "
        f"statements of a transaction; to join them into one command, add {flag('command_column', column.label)}, or "
        f"if each row is a request of its own, {flag('command_column', NONE)}"
    )


def _count_transactions(sample: Sequence[Sampled], column: Column) -> int:
    """Count the values of ``column`` that join several keys, or return 0 if its values are not like IDs.

    Concurrent transactions interleave, but unlike the ID of a client, that of a transaction does not return later.
    """
    places: dict[str, list[int]] = defaultdict(list)
    for place, each in enumerate(sample):
        places[each.row.cell(column.number)].append(place)
    repeated = {value: own for value, own in places.items() if len(own) > 1 and value.casefold() not in NO_ID}
    joined = [own for own in repeated.values() if len({sample[place].key for place in own}) > 1]
    rows = sum(map(len, joined))
    if len(joined) < _LEAST_TRANSACTIONS or not _LEAST_SHARE * len(sample) <= rows <= _MOST_MEAN_ROWS * len(joined):
        return 0

    close = sum(own[-1] - own[0] < max(2 * len(own), len(sample) / 10) for own in joined)
    is_clock = all(map(_CLOCK.search, repeated))
    return len(joined) if close >= _CLOSE_SHARE * len(joined) and not is_clock else 0


def skipped_markers(skipped: Collection[str]) -> Iterator[str]:
    """Warn if the ``skipped`` operations delimit transactions, which no column identifies."""
    if markers := sorted(_MARKERS.intersection(name.casefold().rstrip(";") for name in skipped)):
        yield (
            f"the skipped rows ({', '.join(markers)}) delimit transactions, but each statement is replayed as a "
            f"command of its own, which hides conflicts; give the rows of a transaction an ID and add "
            f"{flag('command_column', 'COLUMN')}, or to confirm this, {flag('command_column', NONE)}"
        )


def keys_in(cell: str) -> list[str]:
    """Split a list of keys, such as ``["a", "b"]``, ``{a,b}`` or ``a;b``. Quoted and nested items stay whole."""
    bracketed = _BRACKETED.fullmatch(cell)
    text = bracketed[bracketed.lastindex or 0] if bracketed else cell
    items = ("".join(groups).strip() for groups in _ITEMS[_separator(text)].findall(text))
    return list(dict.fromkeys(filter(None, items)))


def _separator(text: str) -> str:
    outside = re.sub(f"{_QUOTED}|{_NESTED}", "", text)
    return next((separator for separator in _SEPARATORS if separator in outside), _SEPARATORS[0])


def refuse_key_lists(keys: Collection[str], where: Callable[[str], str]) -> None:
    """Raise ``ConfigError`` if some of the distinct ``keys`` are lists. ``where`` gives the first line of a key."""
    may_be_list = re.compile(f"[{_SEPARATORS}]").search
    candidates = [key for key in keys if may_be_list(key)]
    lists = {key: items for key in candidates[:SAMPLE_ROWS] if len(items := keys_in(key)) > 1}
    example = next(filter(_BRACKETED.fullmatch, lists), None)
    if example is None and len(lists) >= _LEAST_TRANSACTIONS and _are_lists(lists, len(candidates) / len(keys), keys):
        example = next(iter(lists))
    if example is not None:
        raise ConfigError(
            f"{where(example)}: the key {example[:60]!r} is a list; if a row's command has all these keys, add "
            f"{flag('key_list', SEVERAL)}, or if they are the parts of one key, {flag('key_list', COMPOSITE)}"
        )


def _are_lists(split: dict[str, list[str]], share: float, keys: Collection[str]) -> bool:
    """Whether keys without brackets are lists. Most may have a separator, or their items may be used like keys."""
    if share >= 0.5 and not all(_separator(key) == " " for key in split):
        return True
    positions: dict[str, set[int]] = defaultdict(set)
    for items in split.values():
        for position, item in enumerate(items):
            positions[item].add(position)
    like_keys = sum(any(len(positions[item]) > 1 or item in keys for item in items) for items in split.values())
    return share * like_keys / len(split) >= _LEAST_SHARE
