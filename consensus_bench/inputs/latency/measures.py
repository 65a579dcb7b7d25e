"""Reads the columns whose values say what a row measures, such as "rtt_us", "one-way", "p99" or "resolve"."""

from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import Final, NamedTuple

from consensus_bench.contract import ConfigError
from consensus_bench.files.input_records import Quoting
from consensus_bench.files.shell import quoted
from consensus_bench.inputs.latency.headers import (
    ENDPOINT_WORDS,
    LATENCY_WORDS,
    ONE_WAY,
    OTHER_QUANTITIES,
    UNITS,
    is_plain_latency,
    is_statistic,
    statistic,
    words,
)
from consensus_bench.inputs.latency.layouts import Layout, unit_column
from consensus_bench.inputs.latency.scale import title_unit
from consensus_bench.inputs.tabular import Row
from consensus_bench.inputs.tabular.numbers import is_number
from consensus_bench.topology.matrix import BASE_STATISTICS, format_sites, site_key

_QUANTILE_TITLES: Final = {"quantile", "percentile"}
_MEDIANS: Final = ("50", "50.0", "50%", "50th", "p50", "median")
_MEASURE_TITLES: Final = {
    "metric", "field", "measure", "measurement", "variable", "phase", "stat", "statistic", "unit", "units", "uom",
    "scale", "einheit", *_QUANTILE_TITLES,
}  # fmt: skip
_UNRELATED_TITLES: Final = {"job", "instance", "region", "country", "cluster", *ENDPOINT_WORDS, *OTHER_QUANTITIES}
"""A value of such a column, as in job=ping-us or resolution=microseconds, says nothing about the latencies."""
_NOT_ROUND_TRIPS: Final = {
    "resolve", "dns", "lookup", "setup", "processing", "transfer", "jitter", "loss", "count", "sum", "packets", "ttl",
    "bandwidth", "throughput", "std", "stddev", "stdev", "mdev", "deviation", "ttfb",
}  # fmt: skip
_ONE_ROUND_TRIP: Final = ({"connect"}, {"tcp", "rtt"}, {"icmp"})
_MAX_VALUES: Final = 1000
_MAX_LABEL_WORDS: Final = 3


class Column(NamedTuple):
    """A column beside the sites and the latencies, with its distinct values in the order of the file."""

    number: int
    title: str
    values: list[str]

    @classmethod
    def of(cls, layout: Layout, number: int) -> Column:
        return cls.among(entry_rows(layout), layout.header, number)

    @classmethod
    def among(cls, rows: Sequence[Row], header: Row, number: int) -> Column:
        values = list(dict.fromkeys(row.cell(number) for row in rows))
        return cls(number, header.cells[number] or str(number + 1), values)

    @property
    def is_quantile(self) -> bool:
        return not _QUANTILE_TITLES.isdisjoint(words(self.title))

    @property
    def names_measures(self) -> bool:
        """Whether the values show that the rows hold different quantities, statistics or units."""
        are_units = len(self.values) > 1 and all(value in UNITS for value in self.values)
        return self.is_quantile or are_units or any(map(_names_a_measure, self.values))

    @property
    def may_name_measures(self) -> bool:
        return self.names_measures or not _MEASURE_TITLES.isdisjoint(words(self.title))

    @property
    def others(self) -> list[str]:
        """The values that name something other than a round trip, such as "jitter"."""
        return [value for value in self.values if _NOT_ROUND_TRIPS.intersection(words(value))]

    def round_trip(self) -> str:
        """The value that best names a typical round trip, or "" if none does."""
        if self.is_quantile:
            return next((v for v in self.values if v.replace(",", ".").rstrip("0") == "0.5" or v in _MEDIANS), "")
        typical = [v for v in self.values if is_plain_latency(v) and statistic(v) in BASE_STATISTICS]
        probes = [v for v in self.values if set(words(v)).difference(UNITS, ["time"]) in _ONE_ROUND_TRIP]
        return min(typical or probes, key=_distance_from_round_trip, default="")

    def advice(self, where: str) -> str:
        """Say how to select one value. It is named only if its name shows that it holds round trips."""
        value = self.round_trip()
        choice = quoted(",".join(filter(None, (where, f"{self.title}={value or 'VALUE'}"))))
        keep = "keep one value, as" if value else "keep the value that holds your round trips, if one does,"
        return f"the column '{self.title}' ({format_sites(self.values, 10)}): {keep} with --table-where {choice}"


def entry_rows(layout: Layout) -> list[Row]:
    """The rows that hold the entries. A loop over columns must use these: a matrix has an entry for each cell."""
    return [row for row, _ in groupby(entry.row for entry in layout.entries)]


def _names_a_measure(value: str) -> bool:
    """Whether ``value`` is like "avg", "tcp_rtt" or "dns_latency_ms", and not like the tier "low-latency"."""
    tokens = set(words(value))
    is_specific = "rtt" in tokens or not tokens.isdisjoint(UNITS)
    return is_plain_latency(value) or (is_specific and bool(statistic(value)) and _is_about_time(value))


def _distance_from_round_trip(value: str) -> tuple[bool, bool, bool]:
    tokens = set(words(value))
    return bool(tokens & ONE_WAY), not tokens & {"rtt", "roundtrip"}, statistic(value) == "mean"


class Description(NamedTuple):
    """What the cells say about all the numbers. ``labels`` count like a title, and ``notes`` like a caption."""

    labels: list[str]
    notes: list[str]
    warnings: list[str]


def describe(whole: Layout, selected: Layout, where: str) -> Description:
    """Describe the rows that ``where`` has selected. Raises ``ConfigError`` if they measure different things."""
    found = Description([], [], [])
    all_rows = entry_rows(whole)
    for column in _other_columns(selected):
        is_measure = Column.among(all_rows, whole.header, column.number).may_name_measures
        if len(column.values) > 1 and not is_measure:
            continue
        texts = [value for value in column.values if not is_number(value) and (is_measure or _is_about_time(value))]
        _reject_mixture(selected, column, where)
        for text in texts:
            if len(text.split()) <= _MAX_LABEL_WORDS:
                found.labels.append(text)
            if words(text) != ["ping"]:  # the name of a tool, whose results may have been halved
                found.notes.append(text)
        if is_measure and column.others == column.values:
            doubt = "do not seem to be round trips"
            rows = f"the rows with {column.title}={column.values[0]}"
            found.warnings.append(Quoting(f"{rows} {doubt}", f"the rows {doubt}"))
    return found


def _other_columns(layout: Layout) -> Iterator[Column]:
    rows = entry_rows(layout)
    units = None if layout.is_matrix else unit_column(layout.header)
    for number, title in enumerate(layout.header.cells):
        is_total = title in layout.titles.values() and title.endswith(("_bucket", "_sum"))
        if (title == "le" or is_total) and not layout.is_matrix:
            raise ConfigError(
                f"{layout.header.where}: the column '{title}' marks a histogram's totals, which are not latencies: "
                "query histogram_quantile(0.5, ...)"
            )
        if title in layout.titles.values() or _UNRELATED_TITLES.intersection(words(title)):
            continue
        if number == units:
            continue  # each cell already has its unit
        if all(entry.row.cell(number) in (entry.source, entry.destination) for entry in layout.entries):
            continue
        column = Column.among(rows, layout.header, number)
        if len(column.values) <= _MAX_VALUES and (column.is_quantile or not any(map(is_number, column.values))):
            yield column


def _is_about_time(value: str) -> bool:
    """Whether ``value`` is about times in a column of any title. "us" alone may be a country."""
    tokens = words(value)
    spells_unit = any(UNITS.get(word) in ("ns", "us", "ms") and word not in ("ns", "us", "ms") for word in tokens)
    return spells_unit or any(word in {*LATENCY_WORDS, "time", "duration"} or is_statistic(word) for word in tokens)


def _reject_mixture(layout: Layout, column: Column, where: str) -> None:
    """Reject a pair that has several measures, and pairs whose measures differ in their unit or direction."""
    if len(column.values) == 1:
        return
    if column.names_measures:
        first: dict[tuple[str, str], str] = {}
        for entry in layout.entries:
            value = entry.row.cell(column.number)
            if first.setdefault((site_key(entry.source), site_key(entry.destination)), value) != value:
                rows = f"the rows of {entry.source},{entry.destination}"
                raise ConfigError(f"{entry.row.where}: {rows} differ in {column.advice(where)}")
    place = layout.header.where
    scales = {(title_unit(value, place) or "ms", ONE_WAY.isdisjoint(words(value))) for value in column.values}
    if len(scales) > 1 or 0 < len(column.others) < len(column.values):
        raise ConfigError(f"{place}: the rows measure different things, according to {column.advice(where)}")


def labels_unit(title: str, labels: Sequence[str], where: str) -> str:
    """The unit on which a column's ``title`` and the ``labels`` of its rows agree, or "" if none gives one."""
    named = {unit: text for text in (*labels, title) if (unit := title_unit(text, where))}
    if len(named) > 1:
        both = " and ".join(f"'{text}'" for text in named.values())
        raise ConfigError(f"{where}: {both} give different units: use --table-unit")
    return min(named, default="")
