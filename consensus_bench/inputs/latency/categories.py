"""Handles columns, such as a network tier, that distinguish several rows of one pair of sites."""

import math
import re
from collections import defaultdict
from collections.abc import Sequence
from decimal import Decimal
from statistics import median
from typing import Final

from consensus_bench.contract import ConfigError, did_you_mean
from consensus_bench.inputs.latency.headers import OTHER_QUANTITIES, SAMPLE_WORDS, statistic, words
from consensus_bench.inputs.latency.layouts import Entry, Layout, column_named
from consensus_bench.inputs.latency.measures import Column, entry_rows
from consensus_bench.inputs.tabular.numbers import is_missing, is_number
from consensus_bench.topology.matrix import format_sites, site_key

_NOT_CATEGORIES: Final = (OTHER_QUANTITIES | SAMPLE_WORDS | {"unit", "units"}) - {"size", "bytes", "id"}
_MAX_VALUES: Final = 50
_ALIKE: Final = 1.25
"""Samples may be pooled if the medians of their categories are within this factor."""
_ONE_QUANTITY: Final = 3
"""Categories that typically differ by more than this factor are not taken to be round trips alike."""
_NANOSECOND_MS: Final = 1e-6


def selected_rows(layout: Layout, where: str) -> Layout:
    """Keep the rows that meet each COLUMN=VALUE in ``where``."""
    if not (where and layout.entries):
        return layout
    for condition in re.split(r",(?=[^,]*=)", where):
        name, equals, value = map(str.strip, condition.partition("="))
        if not equals:
            raise ConfigError(f"--table-where {where}: expected COLUMN=VALUE, as in tier=premium")
        if (column := column_named(layout.header, name)) is None:
            raise ConfigError(f"{layout.header.where}: has no column '{name}'{did_you_mean(name, layout.header.cells)}")
        present = Column.of(layout, column).values
        if not (kept := _matching(present, value)):
            raise ConfigError(f"{layout.header.where}: no row has {name}={value}; choose from {format_sites(present)}")
        layout = layout._replace(entries=[entry for entry in layout.entries if entry.row.cell(column) in kept])
    return layout


def _matching(values: Sequence[str], wanted: str) -> set[str]:
    """The values that are spelled like ``wanted`` or, failing that, are the same number."""
    if spelled := {value for value in values if value.casefold() == wanted.casefold()}:
        return spelled
    return {value for value in values if _number(value) == _number(wanted)}


def _number(text: str) -> Decimal:
    """The number in ``text``, or NaN if there is none or a comma may separate thousands."""
    is_plain = re.fullmatch(r"[-+]?\d+(\.\d*|,(?!\d{3}$)\d+)?(e[-+]?\d{1,3})?", text, re.I)
    return Decimal(text.replace(",", ".") if is_plain else "NaN")


def mixed_categories(layout: Layout, rtt_ms: Sequence[float], has_samples: bool, where: str) -> str:
    """Describe the first pair whose RTT depends on another column, or return "". ``rtt_ms`` is by entry.

    Raises ``ConfigError`` instead unless the rows may be samples of one quantity.
    """
    warning = ""
    tolerated_ratio = _ALIKE if has_samples else 1
    for number in _category_columns(layout, has_samples):
        column = Column.of(layout, number)
        ratios = _ratios(layout, rtt_ms, number)
        entry = next((entry for entry, ratio in ratios if ratio > tolerated_ratio), None)
        if entry is None:
            continue

        problem = f"{entry.row.where}: the rows of {entry.source},{entry.destination} differ in {column.advice(where)}"
        typical_ratio = median(ratio for _, ratio in ratios)
        are_unlike = column.may_name_measures or column.others or typical_ratio > _ONE_QUANTITY
        if not has_samples or are_unlike:
            raise ConfigError(problem)
        warning = warning or problem
    return warning


def _ratios(layout: Layout, rtt_ms: Sequence[float], column: int) -> list[tuple[Entry, float]]:
    """For each pair with several values in ``column``, its first entry and its highest median over its lowest."""
    pairs: dict[tuple[str, str], dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))
    for entry, ms in zip(layout.entries, rtt_ms, strict=True):
        if not math.isnan(ms):
            by_value = pairs[site_key(entry.source), site_key(entry.destination)]
            by_value[entry.row.cell(column)].append(ms)
    ratios = []
    for entry in layout.entries:
        by_value = pairs.pop((site_key(entry.source), site_key(entry.destination)), {})
        if len(by_value) > 1:
            medians = [max(median(samples), _NANOSECOND_MS) for samples in by_value.values()]
            ratios.append((entry, max(medians) / min(medians)))
    return ratios


def _category_columns(layout: Layout, has_samples: bool) -> list[int]:
    """The columns with a few values, the fewest first. Numbers and the labels of samples must also repeat."""
    rows = entry_rows(layout)
    counts = {}
    for column, title in enumerate(layout.header.cells):
        if statistic(title) or title in layout.titles.values() or _NOT_CATEGORIES.intersection(words(title)):
            continue
        if all(entry.row.cell(column) in (entry.source, entry.destination) for entry in layout.entries):
            continue
        values = {row.cell(column) for row in rows}
        if layout.is_matrix and all(map(is_missing, values)):
            continue  # a site that was never reached
        is_numeric = any(map(is_number, values))
        repeats = 2 * len(values) <= len(layout.entries)
        if is_numeric:
            is_label = repeats and not layout.is_matrix
        else:
            is_label = repeats or not has_samples
        if is_label and 1 < len(values) <= _MAX_VALUES:
            counts[column] = is_numeric, len(values)
    return sorted(counts, key=counts.__getitem__)
