"""Handles columns, such as a network tier, that distinguish several rows of one pair of sites."""

from __future__ import annotations

import math
import re
import shlex
from collections import defaultdict
from collections.abc import Sequence
from statistics import median
from typing import Final

from consensus_bench.contract import ConfigError, did_you_mean
from consensus_bench.tabular.numbers import is_number
from consensus_bench.topology._readers.headers import OTHER_QUANTITIES, SAMPLE_WORDS, statistic, words
from consensus_bench.topology._readers.layouts import Layout, column_named
from consensus_bench.topology.matrix import format_sites, site_key

_NOT_CATEGORIES: Final = (OTHER_QUANTITIES | SAMPLE_WORDS | {"unit", "units"}) - {"size", "bytes", "id"}
_MAX_VALUES: Final = 50
_ALIKE: Final = 1.25
"""Samples may be pooled if the medians of their categories are within this factor."""


def selected_rows(layout: Layout, where: str) -> Layout:
    """Keep the rows that meet each COLUMN=VALUE in ``where``."""
    for condition in re.split(r",(?=[^,]*=)", where) if where and layout.entries else ():
        name, equals, value = map(str.strip, condition.partition("="))
        if not equals:
            raise ConfigError(f"--table-where {where}: expected COLUMN=VALUE, as in tier=premium")
        if (column := column_named(layout.header, name)) is None:
            raise ConfigError(f"{layout.header.where}: has no column '{name}'{did_you_mean(name, layout.header.cells)}")
        if not (kept := [entry for entry in layout.entries if entry.row.cell(column).casefold() == value.casefold()]):
            present = format_sites(list(dict.fromkeys(entry.row.cell(column) for entry in layout.entries)))
            raise ConfigError(f"{layout.header.where}: no row has {name}={value}; choose from {present}")
        layout = layout._replace(entries=kept)
    return layout


def mixed_categories(layout: Layout, rtt_ms: Sequence[float], has_samples: bool, where: str) -> str:
    """Describe the first pair whose RTT depends on another column, or return "". ``rtt_ms`` is by entry."""
    for column in _category_columns(layout, has_samples):
        pairs: dict[tuple[str, str], dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))
        for entry, ms in zip(layout.entries, rtt_ms, strict=True):
            if not math.isnan(ms):
                pairs[site_key(entry.source), site_key(entry.destination)][entry.row.cell(column)].append(ms)
        for entry in layout.entries:
            by_value = pairs.pop((site_key(entry.source), site_key(entry.destination)), {})
            medians = [median(samples) for samples in by_value.values()]
            if medians and max(medians) > min(medians) * (_ALIKE if has_samples else 1):
                title = layout.header.cells[column] or str(column + 1)
                values = list(dict.fromkeys(each.row.cell(column) for each in layout.entries))
                choice = shlex.quote(f"{where},{title}={values[0]}" if where else f"{title}={values[0]}")
                return (
                    f"{entry.row.where}: the rows of {entry.source},{entry.destination} differ in the column '{title}' "
                    f"({format_sites(values, 10)}): keep one value, as with --table-where {choice}"
                )
    return ""


def _category_columns(layout: Layout, has_samples: bool) -> list[int]:
    """The columns with a few values, the fewest first. Numbers and the labels of samples must also repeat."""
    counts = {}
    for column, title in enumerate(layout.header.cells):
        if statistic(title) or title in layout.titles.values() or _NOT_CATEGORIES.intersection(words(title)):
            continue
        if all(entry.row.cell(column) in (entry.source, entry.destination) for entry in layout.entries):
            continue
        values = {entry.row.cell(column) for entry in layout.entries}
        is_numeric, repeats = any(map(is_number, values)), 2 * len(values) <= len(layout.entries)
        is_label = repeats and not layout.is_matrix if is_numeric else repeats or not has_samples
        if is_label and 1 < len(values) <= _MAX_VALUES:
            counts[column] = is_numeric, len(values)
    return sorted(counts, key=counts.__getitem__)
