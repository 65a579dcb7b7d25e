"""Detects the layout of a latency or price table: one row per pair, or a matrix."""

import re
from collections.abc import Callable, Collection, Iterator, Sequence
from functools import cache
from itertools import takewhile
from typing import Final, NamedTuple

import msgspec

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.latency.endpoints import Endpoints, find_endpoints
from consensus_bench.inputs.latency.headers import (
    DESTINATION_WORDS,
    ENDPOINT_WORDS,
    LATENCY_WORDS,
    OTHER_QUANTITIES,
    SAMPLE_WORDS,
    STATISTICS,
    UNITS,
    latency_columns,
    statistic,
    words,
)
from consensus_bench.inputs.tabular import Row, Sheet
from consensus_bench.inputs.tabular.numbers import is_missing, is_number
from consensus_bench.inputs.tabular.text import MAX_TITLE_ROWS, SAMPLE_LINES
from consensus_bench.topology.matrix import names_in, site_key
from consensus_bench.topology.table_format import TableFormat

MAX_LABEL_COLUMNS: Final = 12
"""The number of leading columns searched for a matrix's row labels. The last column is also searched."""
_NON_SITE_WORDS: Final = {
    *STATISTICS, "total", "sum", "grand", "overall", "gesamt", "gesamtergebnis", "loss", "jitter", "hops", "ttl",
    "distance", "km", "miles", "samples", "count", "population", "weight", "cost", "price", "latitude", "longitude",
}  # fmt: skip
"""A matrix row or column whose label has only these words is not a site."""
MARGIN: Final = re.compile(
    r"[(_]*(?:all(?: (?:sites|regions|sources|destinations))?|margins?|totals|total (?:result|g[eé]n[eé]ral)"
    r"|(?:row|col|column)[ _](?:mean|average|avg|median|total)s?)[)_]*",
    re.I,
)
"""Matches the label of a pivot table's margin."""
_SITE_TITLE: Final = re.compile(r"(?:.*\b(to|from)\s+)?(.+?)\s*(?:[(\[](\w+)[)\]])?", re.I)
"""Matches column titles such as "Latency to Paris" and "Paris (ms)"."""
_COLUMNS_ARE_SOURCES: Final = re.compile(
    r"\b(?:columns?\s*(?:are|is|[:=])\s*(?:the )?(?:source|sender|from)"
    r"|rows?\s*(?:are|is|[:=])\s*(?:the )?(?:dest|target|to\b))",
    re.I,
)


class Quantity(NamedTuple):
    """The quantity that a table holds: latency or price.

    ``is_named`` tests whether a column title names the quantity. ``columns`` finds the column index of each statistic.
    """

    is_named: Callable[[str], object]
    columns: Callable[[Row, Sequence[Row], int | None], dict[str, int]]
    may_lack_names: bool = False


LATENCY: Final = Quantity(statistic, latency_columns, may_lack_names=True)


class Entry(msgspec.Struct, frozen=True, gc=False):
    """A source, a destination and the unparsed text of their values."""

    row: Row
    source: str
    destination: str
    cells: tuple[str, ...]


class Layout(NamedTuple):
    """A detected table. ``titles`` maps statistics to column titles; ``notes`` is the surrounding text."""

    header: Row
    titles: dict[str, str]
    entries: list[Entry]
    description: str
    is_matrix: bool = False
    notes: tuple[str, ...] = ()


class SiteTitle(NamedTuple):
    """The parts of a column title such as "Latency to Paris (ms)": "to", "Paris" and "ms"."""

    direction: str
    site: str
    unit: str


def find_layout(sheet: Sheet, quantity: Quantity, given: TableFormat) -> Layout | None:
    """Detect the table in ``sheet``, or return None if there is none. ``given`` has the user's overrides."""
    rows = sheet.load()

    @cache
    def labels(column: int) -> set[str]:
        cells = {row.cell(column) for row in rows}
        return set(map(site_key, cells))

    for header, body, notes, has_header in candidate_tables(sheet, rows):
        found = None
        if has_header and _may_be_matrix(header, body, labels):
            found = _matrix(header, body, sheet.delimiter, notes, given)
        if not found:
            found = _pairs(header, body, sheet.delimiter, quantity, given)
        if not found and has_header and _lacks_row_names(header, body):
            found = _square(header, body, sheet.delimiter, notes, given, "rows in the order of the columns")
        if not found:
            continue

        if found.is_matrix and _has_no_names(header, body):
            break  # the supposed names are values
        return found._replace(notes=notes)

    if quantity.may_lack_names:
        return _matrix_without_names(sheet, rows, given)
    return None


def candidate_tables(sheet: Sheet, rows: Sequence[Row]) -> Iterator[tuple[Row, list[Row], tuple[str, ...], bool]]:
    """Yield each possible header of ``rows`` with its body, the text around them, and whether the file has it."""
    for candidate, below in _headers(rows):
        body, surrounding = _body_and_surrounding(rows, candidate, below)
        header, body = _complete_header(candidate, body, sheet.delimiter)
        yield header, body, _notes(sheet, surrounding), len(below) < len(rows)


def _body_and_surrounding(rows: Sequence[Row], header: Row, below: Sequence[Row]) -> tuple[list[Row], list[Row]]:
    """Return the data rows ``below`` the header, and the rows of text around them: titles, comments and the footer."""
    body = [row for row in below if not row.is_comment and row.cells != header.cells]
    footer = list(takewhile(_is_prose, reversed(body)))
    body = body[: len(body) - len(footer)]

    through_header = rows[: len(rows) - len(below)]
    comments = [row for row in below if row.is_comment]
    above_header = through_header[:-1]
    return body, [*above_header, *comments, *footer]


def _complete_header(header: Row, body: list[Row], delimiter: str) -> tuple[Row, list[Row]]:
    """Add a missing corner cell to the header, and move a row of units from the body into its titles."""
    if _lacks_corner(header, body, delimiter):
        header = header.with_cells(["", *header.cells])
    if not body or not _is_unit_row(body[0]):
        return header, body

    unit_row, *data_rows = body
    titles = []
    for number, title in enumerate(header.cells):
        unit = unit_row.cell(number).strip("()[]")
        titles.append(f"{title} ({unit})" if unit else title)
    return header.with_cells(titles), data_rows


def _notes(sheet: Sheet, surrounding: Sequence[Row]) -> tuple[str, ...]:
    separator = f"{sheet.delimiter.strip()} "
    lines = [separator.join(filter(None, row.cells)) for row in surrounding]
    return (*sheet.notes, *lines)


def _headers(rows: Sequence[Row]) -> Iterator[tuple[Row, Sequence[Row]]]:
    """Yield each candidate header with the rows below it.

    The candidates are, in order: the top rows, the comments above them, and a generated header for a table that has
    none.
    """
    data_positions = [position for position, row in enumerate(rows) if not row.is_comment]
    if not data_positions:
        return

    top = data_positions[0]
    comments_upward = range(top)[::-1]
    for position in (*data_positions[:MAX_TITLE_ROWS], *comments_upward[:MAX_TITLE_ROWS]):
        if len(rows) < SAMPLE_LINES or position == top or not any(map(is_number, rows[position].cells)):
            yield rows[position], rows[position + 1 :]
    first = rows[top]
    if all(len(rows[position].cells) == len(first.cells) for position in data_positions):
        yield _generated_header([rows[position] for position in data_positions]), rows


def _generated_header(rows: Sequence[Row]) -> Row:
    """Number the columns. If only one is numeric, name it "value"."""
    first = rows[0]
    columns = [{row.cells[n] for row in rows} for n in range(len(first.cells))]
    numeric = [n for n, cells in enumerate(columns) if any(map(is_number, cells)) and all(map(is_value, cells))]
    titles = [f"column {n + 1}" for n in range(len(columns))]
    if len(numeric) == 1 and not _has_rival(numeric[0], first, columns):
        titles[numeric[0]] = "value"
    return first.with_cells(titles)


def _has_rival(chosen: int, first: Row, columns: Sequence[set[str]]) -> bool:
    """Whether another column may hold the values. A title such as "x" reads as a missing value, and "y" does not."""
    if any(map(is_number, first.cells)):
        return False  # these are no titles
    not_values = ENDPOINT_WORDS | SAMPLE_WORDS | OTHER_QUANTITIES
    others = [n for n, title in enumerate(first.cells) if n != chosen and not_values.isdisjoint(words(title))]
    return any(is_number(cell) for n in others for cell in columns[n])


def is_value(cell: str) -> bool:
    """Whether ``cell`` holds a number or marks a missing one."""
    return is_number(cell) or is_missing(cell)


def _is_prose(row: Row) -> bool:
    return len(words(row.cells[0])) > 1 and " " in row.cells[0] and not any(row.cells[1:])


def _lacks_corner(header: Row, body: Sequence[Row], delimiter: str) -> bool:
    """Return whether the header omits the cell above the row labels, as in the output of R and pandas."""
    if not body or any(len(row.cells) != len(header.cells) + 1 for row in body):
        return False
    names = {site_key(row.cells[0]) for row in body}
    return delimiter == " " or site_key(header.cells[0]) in names or names == {*map(str, range(1, len(body) + 1))}


def _is_unit_row(row: Row) -> bool:
    tokens = [" ".join(words(cell)) for cell in row.cells]
    return any(tokens[1:]) and all(not unit or unit in UNITS for unit in tokens)


def _reject_extra_cells(row: Row, header: Row) -> None:
    if any(row.cells[len(header.cells) :]):
        raise ConfigError(
            f"{row.where}: {len(row.cells)} cells, but the header has {len(header.cells)}: {','.join(header.cells)}"
        )


def _too_short(row: Row) -> ConfigError:
    return ConfigError(f"{row.where}: cells are missing, and it is unclear which: write - for each missing value")


# Tables with one row per pair.


def _pairs(header: Row, body: Sequence[Row], delimiter: str, quantity: Quantity, given: TableFormat) -> Layout | None:
    """Read the rows as one site pair each. Return None if ``header`` does not fit that layout."""
    names = (given.column, given.source, given.destination)
    numbers = [column_named(header, name) for name in names]
    if any(name and number is None for name, number in zip(names, numbers, strict=True)):
        return None
    chosen, source, destination = numbers
    if chosen is not None and is_number(header.cells[chosen]):
        return None

    value_columns = _value_columns(header, body, quantity, chosen)
    if not value_columns or _header_follows(body, value_columns, quantity):
        return None

    body = [row for row in body if not _is_total(row)]
    endpoints = find_endpoints(header, body, value_columns, source, destination)
    if endpoints is None:
        return None

    columns = quantity.columns(header, body, chosen)
    entries = _pair_entries(header, body, delimiter, endpoints, columns.values())
    titles = {name: header.cells[number] for name, number in columns.items()}
    return Layout(header, titles, entries, endpoints.description)


def _is_total(row: Row) -> bool:
    """Whether a row has a label such as "Total" in place of its two endpoints."""
    return is_non_site(row.cells[0]) and not row.cell(1)


def _value_columns(header: Row, body: Sequence[Row], quantity: Quantity, chosen: int | None) -> list[int]:
    """Return the columns that may hold the quantity."""
    named = [n for n, title in enumerate(header.cells) if n == chosen or quantity.is_named(title)]
    if named:
        return named

    if all(header.cells[:-1]) and header.cells[-1] in ("", "0"):  # an unnamed pandas Series
        header_is_data = any(header.cells[0] in row.cells for row in body)
        if not header_is_data:
            return [len(header.cells) - 1]
    return []


def _pair_entries(
    header: Row, body: Sequence[Row], delimiter: str, endpoints: Endpoints, columns: Collection[int]
) -> list[Entry]:
    """Return an entry for each row, with its cells in ``columns``."""
    unit = unit_column(header)
    may_shift = delimiter == " " and any(is_number(row.cell(len(header.cells) - 1)) for row in body)

    entries = []
    for row, source, destination in zip(body, endpoints.sources, endpoints.destinations, strict=True):
        _reject_extra_cells(row, header)
        cells = tuple(map(row.cell, columns))
        if may_shift and len(row.cells) < len(header.cells) and any(map(is_number, cells)):
            raise _too_short(row)
        if unit is not None:
            cells = tuple(_with_unit(cell, row.cell(unit)) for cell in cells)
        entries.append(Entry(row, source, destination, cells))
    return entries


def _header_follows(body: Sequence[Row], value_columns: Sequence[int], quantity: Quantity) -> bool:
    """Whether a row above the numbers has titles. A label that recurs beside a number, such as "rtt_us", is none."""

    def has_number(row: Row) -> bool:
        return any(is_number(row.cell(n)) for n in value_columns)

    for row in takewhile(lambda row: not has_number(row), body[:MAX_TITLE_ROWS]):
        named = [n for n, cell in enumerate(row.cells) if len(row.cells) > 2 and quantity.is_named(cell)]
        if any(not any(other.cell(n) == row.cell(n) and has_number(other) for other in body) for n in named):
            return True
    return False


def unit_column(header: Row) -> int | None:
    """Return the index of the column that gives each row's unit."""
    tokens = [set(words(title)) - {"rtt", "latency"} for title in header.cells]
    return next((number for number, title in enumerate(tokens) if title in ({"unit"}, {"units"})), None)


def column_named(header: Row, name: str) -> int | None:
    """Return the index of the column that ``name`` selects, by title or by 1-based position."""
    if not name:
        return None
    for titles in (header.cells, range(1, len(header.cells) + 1)):
        for number, title in enumerate(titles):
            if site_key(str(title)) == site_key(name) and not (isinstance(title, str) and is_number(title)):
                return number
    return None


def _with_unit(cell: str, unit: str) -> str:
    return f"{cell} {unit}" if unit and cell[-1:].isdigit() else cell


# Matrices.


def _may_be_matrix(header: Row, body: Sequence[Row], labels: Callable[[int], set[str]]) -> bool:
    """A quick test for long tables: some title must occur among the ``labels`` of another column."""
    if len(body) < 2 * len(header.cells):
        return True
    titles = [{site_key(title), site_key(_bare_title(title))} for title in header.cells]
    corners = {*range(min(MAX_LABEL_COLUMNS, len(titles))), len(titles) - 1}
    return any(
        not labels(corner).isdisjoint(title)
        for corner in corners
        for number, title in enumerate(titles)
        if number != corner and not is_number(header.cells[corner])
    )


def _bare_title(title: str) -> str:
    return match[2] if (match := _SITE_TITLE.fullmatch(title)) else title


def _lacks_row_names(header: Row, body: Sequence[Row]) -> bool:
    """Whether these are a square of numbers under site names. Its diagonal confirms the order."""
    sites = list(takewhile(bool, header.cells))
    if len(body) != len(sites) or any(is_number(site) or is_non_site(site) for site in sites):
        return False
    is_caption = any(site.casefold() in LATENCY_WORDS for site in sites)  # "RTT in ms" above three columns
    return not is_caption and _is_square(body)


def _is_square(body: Sequence[Row]) -> bool:
    """Whether these are a square of numbers, or its lower triangle, with the lowest of each row on the diagonal."""
    for own, row in enumerate(body):
        if any(row.cells[len(body) :]) or not all(map(is_value, row.cells)):
            return False
        others = [_magnitude(cell) for number, cell in enumerate(row.cells) if number != own and is_number(cell)]
        if (diagonal := _magnitude(row.cell(own))) > 0 and any(0 <= other <= diagonal for other in others):
            return False
    return True


def _has_no_names(header: Row, body: Sequence[Row]) -> bool:
    """Whether the supposed names of a matrix, such as 30 and 50, are its first row and column of values."""
    corner, *names = header.cells
    if any(row.cell(own) != corner for own, row in enumerate(body, 1)) or not _is_square([header, *body]):
        return False
    if _counts(names):
        return False
    if not corner:
        raise ConfigError(
            f"{header.where}: this row may hold names or round trips: "
            "write 'site' in its first cell if they are names, or else 0"
        )
    return True


def _counts(cells: Sequence[str]) -> bool:
    """Whether ``cells`` count from 0 or from 1."""
    return any(list(cells) == [str(first + n) for n in range(len(cells))] for first in (0, 1))


def _matrix_without_names(sheet: Sheet, rows: Sequence[Row], given: TableFormat) -> Layout | None:
    """Read a square of numbers, and number its sites. Only captions, and the columns' numbers, may surround it."""
    body = []
    surrounding = []
    for row in rows:
        if not row.is_comment and all(map(is_value, row.cells)):
            body.append(row)
        elif row.is_comment or _is_caption(row):
            surrounding.append(row)
        else:
            return None
    if body and len(body) == len(body[0].cells) + 1 and _counts(body[0].cells):
        body = body[1:]  # pandas numbers the columns
    if len(body) < 2 or max(len(row.cells) for row in body) < len(body) or not _is_square(body):
        return None
    header = body[0].with_cells(f"site{number}" for number in range(1, len(body) + 1))
    remark = f"no names, so site1 to {header.cells[-1]}"
    return _square(header, body, sheet.delimiter, _notes(sheet, surrounding), given, remark)


def _is_caption(row: Row) -> bool:
    """Whether ``row`` is neither titles nor data. A delimiter may have split it."""
    tokens = words(" ".join(row.cells))
    is_text = not any(row.cells[1:]) or not LATENCY_WORDS.isdisjoint(tokens)
    return is_text and sum(map(is_number, row.cells)) < 2


def _square(
    header: Row, body: Sequence[Row], delimiter: str, notes: Sequence[str], given: TableFormat, remark: str
) -> Layout | None:
    """Read a matrix whose rows have no names and are in the order of ``header``."""
    named = [row.with_cells([site, *row.cells]) for site, row in zip(header.cells, body, strict=False)]
    found = _matrix(header.with_cells(["", *header.cells]), named, delimiter, notes, given)
    return found and found._replace(description=f"{found.description}; {remark}", notes=tuple(notes))


def _magnitude(cell: str) -> float:
    """The number in ``cell`` with either decimal mark, or 0."""
    found = re.search(r"-?\d*[.,]?\d+(?:[eE][-+]?\d+)?", cell)
    return float(found[0].replace(",", ".")) if found else 0.0


def _matrix(
    header: Row, body: Sequence[Row], delimiter: str, notes: Sequence[str], given: TableFormat
) -> Layout | None:
    """Read the rows as a matrix, trying each column for the row labels. Return None if they are not a matrix."""
    for corner in label_columns(header, given):
        names = set(map(site_key, {row.cell(corner) for row in body} - {""}))
        titles = [split_title(cell, names) for cell in header.cells]
        sites = [title.site for title in titles]
        combined = _combined_names(sites[1:], body) if corner == 0 else {}
        if combined:
            sites = [combined.get(site, site) for site in sites]
            body = [row.with_cells([combined.get(row.cell(0), row.cell(0)), *row.cells[1:]]) for row in body]
            names = {site_key(row.cell(0)) for row in body}

        found = _site_columns(sites, corner, names, body)
        if found:
            columns = {number: titles[number]._replace(site=site) for number, site in found.items()}
            return matrix_layout(header, body, corner, columns, delimiter, notes, given)
    return None


def label_columns(header: Row, given: TableFormat) -> list[int]:
    """The columns that may hold the row labels of a matrix. There are none if the overrides ask for pairs."""
    if given.column or not {given.source, given.destination} <= {"", "rows", "columns"}:
        return []
    last = len(header.cells) - 1
    searched = sorted({*range(min(MAX_LABEL_COLUMNS, last)), last})
    return [number for number in searched if not is_number(header.cell(number))]


def matrix_layout(
    header: Row,
    body: Sequence[Row],
    corner: int,
    columns: dict[int, SiteTitle],
    delimiter: str,
    notes: Sequence[str],
    given: TableFormat,
) -> Layout:
    """Read the site ``columns`` of a matrix whose row labels are in the column ``corner``."""
    sites = {number: column.site for number, column in columns.items()}
    title = header.cells[corner]
    first = body[0].cell(corner)
    if first and sum(map(bool, body[0].cells)) == 1 and site_key(first) not in map(site_key, sites.values()):
        title = first  # pandas writes the index name below the header
    transposed = _columns_are_sources(title, {column.direction for column in columns.values()}, notes, given)

    rows = [row for row in body if not is_non_site(row.cell(corner))]
    rows = [row for row in rows if row.cell(corner) or any(is_number(row.cell(n)) for n in columns)]
    _reject_shifted_rows(rows, corner, sites, delimiter)

    stated = {column.unit for column in columns.values()} & UNITS.keys()
    entries = []
    for row in rows:
        _reject_extra_cells(row, header)
        label = row.cell(corner)
        for number, column in columns.items():
            ends = (column.site, label) if transposed else (label, column.site)
            cell = _with_unit(row.cell(number), column.unit if len(stated) > 1 else "")
            entries.append(Entry(row, *ends, (cell,)))

    title += f" ({min(stated)})" if len(stated) == 1 else ""
    description = f"matrix with sources in {'columns' if transposed else 'rows'}"
    return Layout(header, {"rtt": title}, entries, description, is_matrix=True)


def split_title(title: str, names: Collection[str]) -> SiteTitle:
    """Split the title of a matrix's column. ``names`` has the keys of the known sites."""
    match = None if site_key(title) in names else _SITE_TITLE.fullmatch(title)
    if match and (site_key(match[2]) in names or match[3] in UNITS):
        unit = match[3] or ""
        return SiteTitle((match[1] or "").casefold(), match[2], unit if unit == "US" else unit.casefold())
    return SiteTitle("", title, "")


def _site_columns(sites: Sequence[str], corner: int, names: set[str], body: Sequence[Row]) -> dict[int, str]:
    """Map column indices to site names, given that column ``corner`` holds the row labels ``names``.

    The result is empty if the table is not a matrix with those labels.
    """
    if names.isdisjoint(map(site_key, sites)):
        return {}
    columns = {
        number: site
        for number, site in enumerate(sites)
        if number != corner and site and not is_non_site(site)
        if site_key(site) in names
        or (site.lower() not in OTHER_QUANTITIES and any(is_number(row.cell(number)) for row in body))
    }
    unknown = [site for site in columns.values() if site_key(site) not in names]
    if len(columns) < 2 or len(unknown) == len(columns) or any(map(is_number, unknown)):
        return {}
    if any(map(is_missing, unknown)) and any(_holds_sites(number, corner, body) for number in columns):
        return {}  # the header is really a pair of sites whose value is missing
    if any(map(is_number, columns.values())) and (corner or not all(map(str.isdecimal, columns.values()))):
        # The header is really a data row. It matches the supposed row labels because the first row of an unlabeled
        # symmetric matrix equals its first column.
        return {}
    return columns if any(is_number(row.cell(number)) for row in body for number in columns) else {}


def _holds_sites(column: int, corner: int, body: Sequence[Row]) -> bool:
    """Whether a cell of ``column`` repeats the label of another row."""
    labels = {row.cell(corner) for row in body if not is_value(row.cell(corner))}
    return any(row.cell(column) in labels and row.cell(column) != row.cell(corner) for row in body)


def _columns_are_sources(corner: str, directions: Collection[str], notes: Sequence[str], given: TableFormat) -> bool:
    if given.source or given.destination:
        return given.source == "columns" or given.destination == "rows"
    if "from" in directions or any(map(_COLUMNS_ARE_SOURCES.search, notes)):
        return True
    tokens = words(corner)
    endpoints = [word for word in tokens if word in ENDPOINT_WORDS and word != "host"]
    is_prose = endpoints == ["to"] and tokens[0] != "to"  # "site-to-site latency"
    return bool(endpoints) and endpoints[0] in DESTINATION_WORDS and not is_prose


def _reject_shifted_rows(rows: Sequence[Row], corner: int, columns: dict[int, str], delimiter: str) -> None:
    """Reject rows with omitted cells if their values could belong to other columns. A lower triangle is accepted."""
    rows = [row for row in rows if any(is_number(row.cell(number)) for number in columns)]
    diagonal = {site_key(site): number for number, site in columns.items()}
    diagonal_column = {row: diagonal.get(site_key(row.cell(corner)), max(columns)) for row in rows}
    short = [row for row in rows if len(row.cells) <= max(columns)]
    if all(diagonal_column[row] <= len(row.cells) <= diagonal_column[row] + 1 for row in rows):
        return
    for row in short:
        if delimiter == " " or (
            short[-1] is rows[-1]
            and 2 * len(short) >= len(rows)
            and not is_missing(row.cell(diagonal_column[row]).strip("0.,ms "))
        ):
            raise _too_short(row)


def is_non_site(name: str) -> bool:
    """Whether the label of a row or column is a word such as "Total"."""
    return _NON_SITE_WORDS.issuperset(site_key(name).replace("_", " ").split() or [""]) or name in ("#", "...")


def _is_all_zeros(body: Sequence[Row], column: int) -> bool:
    return all(is_number(row.cell(column)) and not _magnitude(row.cell(column)) for row in body)


def _combined_names(columns: Sequence[str], body: Sequence[Row]) -> dict[str, str]:
    """Map the differing row and column labels of a square matrix to combined names, such as "Tokyo (NRT)".

    The labels of row n and column n denote the same site if the cell at which they cross is missing or 0.
    """
    names = [row.cell(0) for row in body]
    known = {*map(site_key, names)} & {*map(site_key, columns)}
    if len(names) != len(columns) or not all(is_value(cell) for row in body for cell in row.cells[1:]):
        return {}
    if all(map(is_value, (*names, *columns))) and not _counts(columns):
        return {}  # the first column and row of a matrix without names
    combined: dict[str, str] = {}
    for number, (row, column) in enumerate(zip(body, columns, strict=True), 1):
        name = row.cell(0)
        if site_key(name) == site_key(column):
            continue
        if not name or not column or known & {site_key(name), site_key(column)}:
            return {}
        if known and (is_non_site(name) or is_non_site(column) or _is_all_zeros(body, number)):
            return {}  # a row of totals, or an unreachable site, makes the table square by chance
        if not is_missing(row.cell(number).strip("0.,")):
            if not all(map(MARGIN.fullmatch, known)):
                raise ConfigError(f"{row.where}: row '{name}' but column '{column}': use the same name for both")
            return {}
        is_part = name in names_in(column) or column in names_in(name)
        combined |= dict.fromkeys((name, column), max(name, column, key=len) if is_part else f"{name} ({column})")
    return combined
