"""Converts table cells to RTTs in milliseconds."""

import math
import re
from collections.abc import Iterator, Sequence
from statistics import median
from typing import Final, NamedTuple

import msgspec

from consensus_bench.contract import ConfigError
from consensus_bench.files.input_records import Quoting
from consensus_bench.inputs.latency.categories import mixed_categories, selected_rows
from consensus_bench.inputs.latency.headers import LATENCY_WORDS, ONE_WAY, SAMPLE_WORDS, UNITS, statistic, words
from consensus_bench.inputs.latency.layouts import Entry, Layout
from consensus_bench.inputs.latency.measures import (
    Description,
    describe,
    labels_unit,
)
from consensus_bench.inputs.latency.plausibility import SAME_PLACE_MS, first_with_count
from consensus_bench.inputs.latency.scale import MS_PER_UNIT, PLAUSIBLE_MS, latency_kind, text_unit, title_unit
from consensus_bench.inputs.tabular import Sheet
from consensus_bench.inputs.tabular.numbers import decimal_mark, is_missing, split_number, to_float
from consensus_bench.topology.matrix import BASE_STATISTICS, site_key
from consensus_bench.topology.table_format import TableFormat

MAX_RTT_MS: Final = 600_000
"""Ten minutes, which exceeds any real RTT and cannot overflow in nanoseconds."""
_NO_REPLY: Final = {
    r".*\bloss\b.*": r"100([.,]0*)? ?%?",
    r".*\bloss (ratio|fraction)": r"1([.,]0*)?",
    r"(packets )?(received|rcvd|recv)|success|reachable": r"0|false|no",
    r"status|result": r"timeout|timed out|fail|failed|error|lost|unreachable",
}
"""Maps column title patterns to the cell patterns that indicate a lost probe."""


class Pair(msgspec.Struct, frozen=True, gc=False):
    """The RTT statistics of one pair in ms, NaN if missing. ``where`` is the file and line, for error messages."""

    where: str
    source: str
    destination: str
    values: tuple[float, ...]


class Assumption(str):
    """A part of a table's ``reading`` for which the file has no evidence."""

    __slots__ = ()


class Table(NamedTuple):
    """The parsed pairs of a file. ``columns`` names their statistics, and ``statistic`` describes them in prose.

    ``reading`` lists the parser's decisions, such as the unit, for display to the user.
    """

    columns: tuple[str, ...]
    pairs: list[Pair]
    statistic: str
    reading: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    merged: str = ""
    """The names of the tables, if several were merged."""
    is_unit_assumed: bool = False
    is_one_way: bool = False
    offices: tuple[str, ...] = ()
    """The sites that occur only in a table from offices to the other sites."""


class CellErrors:
    """Handles the invalid cells of a column. Only those of the round trips themselves reject a table."""

    def __init__(self, title: str, is_fatal: bool) -> None:
        self._title = title
        self._is_fatal = is_fatal
        self._messages: list[str] = []

    def add(self, error: ConfigError) -> None:
        if self._is_fatal:
            raise error
        self._messages.append(str(error))

    def warnings(self) -> list[str]:
        if not self._messages:
            return []
        ignored = f"invalid values in the column '{self._title}' are ignored"
        return [Quoting(f"{ignored}: {first_with_count(self._messages)}", ignored)]


class _Number(NamedTuple):
    """A cell's digits, its explicit unit if any, and the location of its first occurrence."""

    digits: str
    unit: str
    where: str


class _Scale(NamedTuple):
    """How to read the numbers of a table.

    ``units`` has the unit that each column's title or labels give, if any. ``unit`` is that of the base column, and
    ``evidence`` is what it was inferred from. ``kind`` is "rtt", "one-way", or "" if unknown.
    """

    units: list[str]
    unit: str
    evidence: str
    decimal_mark: str
    kind: str
    is_mark_unclear: bool
    """Whether the other columns leave the decimal mark in doubt, so that only the base column gave it."""


def round_trips(layout: Layout, sheet: Sheet, given: TableFormat) -> Table:
    """Parse the latencies in ``layout`` and convert them to RTTs in ms."""
    selected = selected_rows(layout, given.where)
    statistics = tuple(selected.titles)
    base = next(statistics.index(name) for name in BASE_STATISTICS if name in statistics)
    answered = selected._replace(entries=_without_lost_probes(selected))
    described = describe(layout, answered, given.where)

    errors = [CellErrors(title, is_fatal=number == base) for number, title in enumerate(selected.titles.values())]
    columns = [_numbers(answered.entries, number, each) for number, each in enumerate(errors)]
    scale = _infer_scale(selected, sheet, given, described, columns, base)
    ms_by_column = [_column_ms(column, number, scale, errors[number]) for number, column in enumerate(columns)]
    samples = _samples(answered.entries, ms_by_column)

    has_samples = _has_samples(selected)
    base_ms = [sample.values[base] for sample in samples]
    mixed_rows = mixed_categories(answered, base_ms, has_samples, given.where)
    warnings = [*described.warnings, *(warning for each in errors for warning in each.warnings())]
    if mixed_rows:
        mixture = "its medians mix different rows"
        warnings.append(Quoting(f"{mixture}: {mixed_rows}", mixture))
    pairs = _medians(samples, base, given) if has_samples else samples
    has_medians = len(pairs) < len(samples)

    reading = [
        *_selection_reading(selected, statistics[base], given.where),
        *_scale_reading(scale, columns[base]),
        *_samples_reading(selected, samples, has_medians, ms_by_column[base]),
    ]
    is_unit_assumed = scale.evidence == "assumed" and not any(number.unit for number in columns[base].values())
    return Table(
        statistics,
        [*pairs, *_unanswered(selected, answered)],
        _summary(selected, scale, columns[base], has_medians),
        tuple(reading),
        tuple(warnings),
        is_unit_assumed=is_unit_assumed,
        is_one_way=scale.kind == "one-way",
    )


def _infer_scale(
    layout: Layout,
    sheet: Sheet,
    given: TableFormat,
    described: Description,
    columns: Sequence[dict[str, _Number]],
    base: int,
) -> _Scale:
    """Infer the units, the decimal mark and the kind of latency, unless they are ``given``."""
    titles = list(layout.titles.values())
    where = layout.header.where
    # A JSON key "us" is more likely to mean the United States than microseconds.
    keys = [key for key in sheet.name.split(".") if key != "us"]
    label = next((key for key in reversed(keys) if statistic(key)), "")
    notes = (*layout.notes, *keys, titles[base], *described.notes)

    units = [given.unit or labels_unit(title, described.labels, where) or title_unit(label, where) for title in titles]
    note_words = words(" ".join(notes))
    mark, is_mark_unclear = _decimal_mark(columns, base, [*units, *note_words], sheet.delimiter, given)

    unit = units[base]
    if not unit:
        unit, evidence = _unit_without_title(columns[base], set(units) - {""}, notes, mark, where)
    elif given.unit:
        evidence = "--table-unit"
    elif title_unit(titles[base], where):
        evidence = "header"
    else:
        evidence = next((f"'{text}'" for text in described.labels if title_unit(text, where)), "header")

    kind: str = given.latency
    if not kind:
        direction_words = {*ONE_WAY, "rtt", "roundtrip"}
        directions = [text for text in described.labels if direction_words.intersection(words(text))]
        kind = latency_kind("\n".join((titles[base], label, *directions)), notes, where)
    return _Scale(units, unit, evidence, mark, kind, is_mark_unclear)


def _column_ms(column: dict[str, _Number], position: int, scale: _Scale, errors: CellErrors) -> dict[str, float]:
    """Map each valid cell of the column at ``position`` to its RTT in ms."""
    rtt_ms = {}
    for cell, number in column.items():
        try:
            rtt_ms[cell] = _cell_ms(number, scale.units[position], scale)
        except ConfigError as error:
            errors.add(error)
    return rtt_ms


def _cell_ms(number: _Number, column_unit: str, scale: _Scale) -> float:
    other_mark = "," if scale.decimal_mark == "." else "."
    if scale.is_mark_unclear and other_mark in number.digits:
        raise ConfigError(f"{number.where}: the decimal mark of '{number.digits}' is unclear: use --table-decimal")
    rtt_factor = 2 if scale.kind == "one-way" else 1
    rtt = to_float(number.digits, scale.decimal_mark, number.where) * rtt_factor
    return _ms(rtt, number.digits, number.unit or column_unit or scale.unit, number.where)


def _samples(entries: Sequence[Entry], values: Sequence[dict[str, float]]) -> list[Pair]:
    """Look up the cells of each entry in ``values``, which has the RTTs of each column."""
    missing = [math.nan] * len(values)
    samples = []
    for entry in entries:
        rtts_ms = tuple(map(dict.get, values, entry.cells, missing))
        samples.append(Pair(entry.row.where, entry.source, entry.destination, rtts_ms))
    return samples


def _selection_reading(layout: Layout, base_name: str, row_filter: str) -> Iterator[str]:
    """Tell the user which columns and rows were read."""
    if not layout.is_matrix:
        yield f"column '{layout.titles[base_name]}'"
    if layout.description:
        yield layout.description
    if row_filter:
        yield f"rows with {row_filter}"


def _scale_reading(scale: _Scale, column: dict[str, _Number]) -> Iterator[str]:
    """Tell the user how the numbers of the base ``column`` were read."""
    units = _units_used(scale, column)
    evidence = "cells" if all(number.unit for number in column.values()) else scale.evidence
    conversion = "" if units == "ms" else ", converted to ms"
    unit = f"unit {units} ({evidence}){conversion}"
    yield Assumption(unit) if evidence == "assumed" else unit

    kinds = {"one-way": "one-way latencies, doubled", "rtt": "round trips", "": Assumption("round trips (assumed)")}
    yield kinds[scale.kind]
    if scale.decimal_mark == ",":
        yield "decimal comma"


def _samples_reading(
    layout: Layout, samples: Sequence[Pair], has_medians: bool, rtt_ms: dict[str, float]
) -> Iterator[str]:
    """Tell the user which rows were combined or left out."""
    if has_medians:
        yield f"medians of {len(samples):,} samples"
    lost = len(layout.entries) - len(samples)
    if lost:
        yield f"rows without a reply skipped: {lost:,}"
    if any(map(math.isnan, rtt_ms.values())):
        yield "-1 treated as missing"


def _summary(layout: Layout, scale: _Scale, column: dict[str, _Number], has_medians: bool) -> str:
    """Describe the statistics in prose. ``column`` is the base column."""
    units = _units_used(scale, column)
    conversion = "as given" if units == "ms" else f"converted from {units}"
    column_names = [title.strip() if statistic(title) else name for name, title in layout.titles.items()]

    summary = f"{conversion} ({', '.join(column_names)})"
    summary += {"one-way": ", twice the one-way time", "rtt": "", "": ", taken as round trips"}[scale.kind]
    if has_medians:
        summary += ", medians of all samples"
    return summary


def _units_used(scale: _Scale, column: dict[str, _Number]) -> str:
    """Name the units of the base ``column``, as in "ms and us"."""
    units = {number.unit or scale.unit for number in column.values()}
    return " and ".join(sorted(units))


def _without_lost_probes(layout: Layout) -> list[Entry]:
    """Return the entries, excluding lost probes."""
    entries = layout.entries
    if layout.is_matrix:
        return entries
    for number, title in enumerate(layout.header.cells):
        for column, cell in _NO_REPLY.items():
            if re.fullmatch(column, " ".join(words(title))):
                is_lost = re.compile(cell, re.I).fullmatch
                entries = [entry for entry in entries if not is_lost(entry.row.cell(number))]
    return entries


def _unanswered(layout: Layout, answered: Layout) -> list[Pair]:
    """The pairs that have only lost probes, without values. They keep a site from vanishing unnoticed."""
    if len(answered.entries) == len(layout.entries):
        return []
    with_reply = {(entry.source, entry.destination) for entry in answered.entries}
    rows = {(entry.source, entry.destination): entry.row for entry in layout.entries}
    missing = (math.nan,) * len(layout.titles)
    return [Pair(row.where, *ends, missing) for ends, row in rows.items() if ends not in with_reply]


def _numbers(entries: Sequence[Entry], column: int, errors: CellErrors) -> dict[str, _Number]:
    """Parse the distinct cells of a column, skipping missing values."""
    found = {}
    for entry in entries:
        cell = entry.cells[column]
        if cell in found:
            continue
        number = split_number(cell)
        if number:
            digits, unit = number
            if not unit or unit in UNITS:
                found[cell] = _Number(digits, UNITS.get(unit, ""), entry.row.where)
                continue
        if not is_missing(cell):
            errors.add(_not_a_number(cell, entry.row.where))
    return found


def _not_a_number(cell: str, where: str) -> ConfigError:
    return ConfigError(f"{where}: '{cell}' is not a number of milliseconds: expected a value like 68.2 or 68.2 ms")


def _decimal_mark(
    columns: Sequence[dict[str, _Number]], base: int, tokens: Sequence[str], delimiter: str, given: TableFormat
) -> tuple[str, bool]:
    """Return the decimal mark, and whether it fits only the ``base`` column."""
    if given.decimal:
        return "," if given.decimal == "comma" else ".", False
    try:
        return _mark_of(columns, tokens, delimiter), False
    except ConfigError:
        return _mark_of([columns[base]], tokens, delimiter), True


def _mark_of(columns: Sequence[dict[str, _Number]], tokens: Sequence[str], delimiter: str) -> str:
    numbers = [number for column in columns for number in column.values()]
    units = {*map(UNITS.get, tokens), *(number.unit for number in numbers)}
    largest = MAX_RTT_MS if units & {"us", "ns"} and "ms" not in units else PLAUSIBLE_MS[1]
    return decimal_mark({n.digits: n.where for n in numbers}, delimiter, largest, ", or use --table-decimal")


def _unit_without_title(
    column: dict[str, _Number], other_units: set[str], notes: Sequence[str], mark: str, where: str
) -> tuple[str, str]:
    """Infer the unit of a column whose title has none. Return the unit and what it was inferred from.

    ``other_units`` holds the units of the table's other latency columns.
    """
    bare = ((to_float(n.digits, mark, n.where), n.where) for n in column.values() if not n.unit)
    largest, place = max(bare, default=(0, ""))
    in_cells = {number.unit for number in column.values()} - {""}
    if largest <= 0:
        return min(in_cells, default="ms"), "cells"
    if unit := text_unit(notes, largest, where):
        return unit, "text in the file"
    if len(in_cells) == 1 and any(to_float(n.digits, mark, n.where) >= largest for n in column.values() if n.unit):
        return min(in_cells), "largest cell"
    if (in_cells | other_units) - {"ms"}:
        raise ConfigError(f"{place}: {largest:g} has no unit, unlike other values: add one, or use --table-unit")
    if not in_cells and not PLAUSIBLE_MS[0] <= largest <= PLAUSIBLE_MS[1]:
        raise ConfigError(
            f"{place}: cannot infer the unit from the largest value, {largest:g}: add a unit such as ms or s, "
            "or use --table-unit"
        )
    return "ms", "assumed"


def to_ms(text: str, where: str) -> float:
    """Parse and validate an RTT in ms. The value -1 means missing and gives NaN."""
    try:
        value = float(text)
    except ValueError:
        raise _not_a_number(text, where) from None
    return _ms(value, text, "ms", where)


def _ms(value: float, text: str, unit: str, where: str) -> float:
    if value < 0 and re.fullmatch(r"-1([.,]0*)?", text):
        return math.nan
    if unit != "ms":
        value = round(value * MS_PER_UNIT[unit], 6)  # whole nanoseconds
    if not 0 <= value <= MAX_RTT_MS:
        raise ConfigError(f"{where}: {text} {unit} is not a valid RTT: expected 0 to {MAX_RTT_MS} ms")
    return value


def _has_samples(layout: Layout) -> bool:
    """Return whether the table has a column, such as a timestamp, that marks rows as repeated samples."""
    others = (set(words(title)) for title in layout.header.cells if title not in layout.titles.values())
    return any(tokens & SAMPLE_WORDS and not tokens & LATENCY_WORDS for tokens in others)


def _medians(samples: Sequence[Pair], base: int, given: TableFormat) -> list[Pair]:
    """Reduce the samples of each pair to their median.

    Without --table-zero, a pair's zeros are dropped as lost probes if its lowest positive sample exceeds
    ``SAME_PLACE_MS``.
    """
    groups: dict[tuple[str, str], list[Pair]] = {}
    for each in samples:
        groups.setdefault((site_key(each.source), site_key(each.destination)), []).append(each)
    threshold_ms = {"keep": math.inf, "missing": 0, "": SAME_PLACE_MS}[given.zero]
    pairs = []
    for group in groups.values():
        positive = [each for each in group if each.values[base] > 0]
        lowest_ms = min((each.values[base] for each in positive), default=0)
        kept = positive if lowest_ms > threshold_ms else group
        columns = zip(*(each.values for each in kept), strict=True)
        values = tuple(_median_of_known(column) for column in columns)
        pairs.append(msgspec.structs.replace(group[0], values=values))
    return pairs


def _median_of_known(values: Sequence[float]) -> float:
    known = [value for value in values if not math.isnan(value)]
    return median(known) if known else math.nan
