"""Finds and parses the latency table in a file."""

import math
import re
from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Final, NamedTuple

import msgspec

from consensus_bench.contract import ConfigError, did_you_mean
from consensus_bench.files.input_records import Quoting
from consensus_bench.inputs.latency.endpoints import refuse_stray_row
from consensus_bench.inputs.latency.headers import OTHER_QUANTITIES, words
from consensus_bench.inputs.latency.layouts import LATENCY, Entry, Layout, column_named, find_layout
from consensus_bench.inputs.latency.margins import without_margins
from consensus_bench.inputs.latency.offices import fits_sites, guess_warnings, office_layout, untitled_office_layout
from consensus_bench.inputs.latency.pairs import Pair, Table, round_trips
from consensus_bench.inputs.latency.pings import is_ping_output
from consensus_bench.inputs.latency.shapes import pair_tables
from consensus_bench.inputs.tabular import Row, Sheet, parse_sheets
from consensus_bench.inputs.tabular.files import decoded
from consensus_bench.inputs.tabular.formats import is_binary
from consensus_bench.inputs.tabular.numbers import is_missing, is_number
from consensus_bench.inputs.tabular.text import MAX_TITLE_ROWS
from consensus_bench.topology.matrix import BASE_STATISTICS, format_sites, site_key
from consensus_bench.topology.table_format import TableFormat

EXAMPLES: Final = (
    "expected a line for each pair ('source,destination,rtt_ms', then 'us-east-1,eu-west-1,68.2') "
    "or a matrix (',us-east-1,eu-west-1', then 'us-east-1,,68.2')"
)
_PROMETHEUS_TEXT: Final = re.compile(r'^[ \t]*(?:# TYPE \w+ [a-z]+\s*$|[\w:]+\{\w+="[^\n]*"\}[ \t]+\d)', re.M)
_PING_CHARACTERS: Final = 10_000
_SNIFFED_CHARACTERS: Final = 100_000


class _Loaded(NamedTuple):
    sheet: Sheet
    rows: list[Row]


class _Found(NamedTuple):
    sheet: Sheet
    layout: Layout


class _Tables(NamedTuple):
    """The tables that name their own sites, those from offices to these sites, and the remaining sheets."""

    main: list[_Found]
    offices: list[_Found]
    skipped: list[_Loaded]
    has_only_offices: bool
    """Whether ``main`` holds tables of offices, for lack of any other."""


def parse_table(data: bytes, file: str, given: TableFormat) -> Table:
    """Parse ``data``, the content of ``file``. The tables of an HTML or Markdown page are merged."""
    beginning = "" if is_binary(data, file) else decoded(data, file)[:_SNIFFED_CHARACTERS]
    if not (beginning.strip() or (data and is_binary(data, file))):
        raise ConfigError(f"{file}: the file is empty: {EXAMPLES}")
    if is_ping_output(beginning[:_PING_CHARACTERS]):
        raise ConfigError(f"{file}: ping output needs a folder with one file per source (SOURCE.txt): pass that folder")
    if _PROMETHEUS_TEXT.search(beginning):
        raise ConfigError(
            f"{file}: is in Prometheus' text format, which is not read as a latency table: pass the JSON result of a "
            "query that has labels for the source and the destination, such as the ratio of _sum to _count with "
            "--table-unit s, or a table with the header source,destination,rtt_ms"
        )

    sheets = parse_sheets(data, file, given.delimiter, pair_tables)
    main, offices, skipped, has_only_offices = _find_tables(sheets, file, given)
    table = _merged(main, offices, file, given)
    if skipped:
        untitled, skipped = _with_untitled_offices(skipped, main, table, given)
        if untitled:
            offices += untitled
            table = _merged(main, offices, file, given)

    unread = () if given.sheet else _skipped_warnings(skipped, sheets[0])
    warnings: list[str] = [Quoting(each, "a part of the file was skipped") for each in unread]
    for found in [*main, *offices] if has_only_offices else offices:
        warnings += guess_warnings(*found)
    return table._replace(warnings=(*warnings, *table.warnings))


def _merged(main: Sequence[_Found], offices: Sequence[_Found], file: str, given: TableFormat) -> Table:
    main = [_Found(sheet, without_margins(layout)) for sheet, layout in main]
    offices = [_Found(sheet, without_margins(layout)) for sheet, layout in offices]

    tables = [round_trips(layout, sheet, given) for sheet, layout in main]
    for table, (_, layout) in zip(tables, main, strict=True):
        if table.columns != tables[0].columns:
            where = layout.entries[0].row.where if layout.entries else file
            raise ConfigError(f"{where}: the tables have different statistics: choose one with --table-sheet")
    tables += [_office_table(found, main[0].layout, tables[0].columns, given) for found in offices]

    known = _site_keys(main)
    ends = [end for _, layout in offices for entry in layout.entries for end in (entry.source, entry.destination)]
    office_sites = [site for site in dict.fromkeys(ends) if site_key(site) not in known]

    names = ", ".join(sheet.name for sheet, _ in (*main, *offices))
    reading = [f"table {names}"] if names else []
    reading += [part for table in tables for part in table.reading]
    if office_sites:
        reading.append(f"client sites {format_sites(office_sites, 5)}")
    return tables[0]._replace(
        pairs=[pair for table in tables for pair in table.pairs],
        reading=tuple(dict.fromkeys(reading)),
        warnings=tuple(warning for table in tables for warning in table.warnings),
        merged=names if len(tables) > 1 else "",
        is_unit_assumed=all(table.is_unit_assumed for table in tables),
        offices=tuple(office_sites),
    )


def _office_table(found: _Found, main: Layout, statistics: Sequence[str], given: TableFormat) -> Table:
    """Read a table of offices, with the ``statistics`` of the ``main`` table. That table's title is its caption."""
    base = next(name for name in BASE_STATISTICS if name in statistics)
    layout = found.layout._replace(notes=(*found.layout.notes, main.titles[base]))
    table = round_trips(layout, found.sheet, given)

    own_base = next(name for name in BASE_STATISTICS if name in table.columns)
    pairs = []
    for pair in table.pairs:
        by_name = dict(zip(table.columns, pair.values, strict=True))
        by_name[base] = by_name[own_base]
        values = tuple(by_name.get(name, math.nan) for name in statistics)
        pairs.append(msgspec.structs.replace(pair, values=values))
    return table._replace(columns=tuple(statistics), pairs=pairs)


def _find_tables(sheets: Sequence[Sheet], file: str, given: TableFormat) -> _Tables:
    loaded = [_Loaded(sheet, sheet.load()) for sheet in _selected(sheets, file, given.sheet)]

    main = []
    others = []
    for each in loaded:
        layout = find_layout(msgspec.structs.replace(each.sheet, rows=iter(each.rows)), LATENCY, given)
        if layout and not _has_numbers(layout) and office_layout(*each, given):
            layout = None  # a corner such as "RTT (ms)" was taken for the title of a column of pairs
        if layout:
            main.append(_Found(each.sheet, layout))
        else:
            others.append(each)
    has_only_offices = not main
    if has_only_offices:
        main, others = _with_offices(others, given, known=set(), fewest_columns=2 if len(sheets) == 1 else 1)
    if not main:
        for each in loaded:
            refuse_stray_row([row for row in each.rows if not row.is_comment])
        top_rows = [row for each in loaded for row in each.rows[:MAX_TITLE_ROWS] if not row.is_comment]
        raise ConfigError(f"{file}: {_why_no_table(top_rows, given)}")

    # Prefer the sheets that are not named after another quantity, such as "jitter".
    main = [found for found in main if OTHER_QUANTITIES.isdisjoint(words(found.sheet.name))] or main
    if len(main) > 1 and not main[0].sheet.can_merge:
        several = ", ".join(sheet.name for sheet, _ in main)
        raise ConfigError(f"{file}: holds several tables ({several}): keep one of them, or choose with --table-sheet")

    offices, others = _with_offices(others, given, _site_keys(main))
    return _Tables(main, offices, others, has_only_offices)


def _selected(sheets: Sequence[Sheet], file: str, name: str) -> Sequence[Sheet]:
    """The sheets that --table-sheet selects by ``name``, or all if it is empty."""
    if not name:
        return sheets
    selected = [sheet for sheet in sheets if name in (sheet.name, *sheet.name.split("."))]
    if not selected:
        names = [sheet.name for sheet in sheets if sheet.name]
        hint = did_you_mean(name, names) if names else ": omit --table-sheet"
        raise ConfigError(f"{file}: has no table '{name}'{hint}")
    return selected


def _with_offices(
    loaded: Sequence[_Loaded], given: TableFormat, known: set[str], fewest_columns: int = 1
) -> tuple[list[_Found], list[_Loaded]]:
    """Separate the tables of offices from the other sheets."""
    found = []
    others = []
    for each in loaded:
        layout = office_layout(each.sheet, each.rows, given, known, fewest_columns)
        if layout:
            found.append(_Found(each.sheet, layout))
        else:
            others.append(each)
    return found, others


def _with_untitled_offices(
    loaded: Sequence[_Loaded], main: Sequence[_Found], table: Table, given: TableFormat
) -> tuple[list[_Found], list[_Loaded]]:
    """Separate the tables that only their shape and values mark as offices. ``table`` was read from ``main``."""
    known = _site_keys(main)
    links = {_link(pair) for pair in table.pairs}
    found = []
    others = []
    for each in loaded:
        layout = untitled_office_layout(each.sheet, each.rows, given, known)
        own_links = set(map(_link, layout.entries if layout else []))
        is_new = links.isdisjoint(own_links)  # a second table of the same pairs holds something else
        if layout and is_new and _has_round_trips(_Found(each.sheet, layout), main[0].layout, table, given):
            found.append(_Found(each.sheet, layout))
            links |= own_links
        else:
            others.append(each)
    return found, others


def _link(pair: Pair | Entry) -> frozenset[str]:
    return frozenset((site_key(pair.source), site_key(pair.destination)))


def _has_round_trips(offices: _Found, main: Layout, table: Table, given: TableFormat) -> bool:
    try:
        return fits_sites(_office_table(offices, main, table.columns, given), table)
    except ConfigError:  # cells such as "64 GB"
        return False


def _has_numbers(layout: Layout) -> bool:
    return any(is_number(cell) for entry in layout.entries for cell in entry.cells)


def _site_keys(tables: Sequence[_Found]) -> set[str]:
    names = {end for _, layout in tables for entry in layout.entries for end in (entry.source, entry.destination)}
    return set(map(site_key, names))


def _skipped_warnings(skipped: Sequence[_Loaded], first: Sheet) -> Iterator[str]:
    """Name each table of a page that was not read. ``first`` is any sheet of the file."""
    if not first.can_merge:
        return
    names = [f"{sheet.name} ({format_sites([*filter(None, rows[0].cells)], 3)})" for sheet, rows in skipped if rows]
    if names:
        yield (
            f"skipped table {format_sites(names)}: no round trips between the sites were recognized; "
            "if it has them, write 'Office RTT' in its first cell and spell the sites alike"
        )
    for description in first.unread:
        yield f"skipped {description} on the page: to use it, save it as a file of its own"


def _why_no_table(top: Sequence[Row], given: TableFormat) -> str:
    """Explain why no table was found in a file that starts with the rows ``top``."""
    widest = max(top, key=lambda row: sum(map(bool, row.cells)), default=Row("", 0, ()))
    has_titles = not all(is_number(cell) or is_missing(cell) for cell in widest.cells)
    if names := [name for name in (given.column, given.source, given.destination) if name]:
        unknown = [name for name in names if name not in ("rows", "columns") and column_named(widest, name) is None]
        if unknown and has_titles:
            return f"has no column '{unknown[0]}'; choose from {format_sites([*filter(None, widest.cells)])}"
        return (
            f"no table fits {' '.join(given.flags())}: name the latency, source and destination columns by "
            "title or number; a matrix takes only --table-source 'rows' or 'columns'"
        )
    for above, row in pairwise(top):
        if len(above.cells) == 1 and len(above.cells[0].split()) == len(row.cells) > 1 and is_number(row.cells[-1]):
            return (
                f"line {above.number} has one cell and the next {len(row.cells)}: "
                "separate its titles like the values, or if it is a caption, start it with #"
            )
    if widest.cells and not has_titles:
        return (
            "no latency table found: its numbers have no names, and are not a square with the lowest on the diagonal: "
            "add the sites' names as a first row and column, or a header such as source,destination,rtt_ms"
        )
    return (
        f"no latency table found: {EXAMPLES}; "
        "name other columns with --table-column, --table-source and --table-destination"
    )
