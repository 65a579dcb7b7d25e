"""Finds a table whose sources and destinations are different sites, such as offices and data centres.

Any table of numbers has that shape, so its titles or its caption must say that it holds round trips or places. Without
such words, its columns must all be sites, and its values must fit the round trips between them.
"""

import math
import re
from collections import defaultdict
from collections.abc import Sequence, Set
from typing import Final

from msgspec.structs import replace

from consensus_bench.inputs.latency.headers import (
    ENDPOINT_WORDS,
    LATENCY_WORDS,
    OTHER_QUANTITIES,
    SAMPLE_WORDS,
    UNITS,
    statistic,
    words,
)
from consensus_bench.inputs.latency.layouts import (
    LATENCY,
    Layout,
    SiteTitle,
    candidate_tables,
    find_layout,
    is_non_site,
    is_value,
    label_columns,
    matrix_layout,
    split_title,
)
from consensus_bench.inputs.latency.pairs import Table
from consensus_bench.inputs.tabular import Row, Sheet
from consensus_bench.inputs.tabular.numbers import is_number, split_number
from consensus_bench.topology.matrix import BASE_STATISTICS, format_sites, site_key
from consensus_bench.topology.table_format import TableFormat

_CLIENT_WORDS: Final = {
    "office", "offices", "branch", "branches", "client", "clients", "user", "users", "customer", "customers", "campus",
    "store", "stores", "shop", "plant", "büro", "filiale", "niederlassung", "bureau", "oficina",
}  # fmt: skip
_PLACE_WORDS: Final = {
    *_CLIENT_WORDS, *ENDPOINT_WORDS, "site", "sites", "location", "locations", "city", "country", "region", "place",
    "name", "dc", "datacenter", "datacentre", "center", "centre", "pop", "edge", "standort",
}  # fmt: skip
_TIME_WORDS: Final = LATENCY_WORDS | {word for word, unit in UNITS.items() if unit in ("ms", "us") and word != "us"}
_OTHER_WORDS: Final = (OTHER_QUANTITIES - {"id", "index"}) | {
    "prices", "costs", "usd", "eur", "km", "miles", "mbps", "gbps", "mbit", "gbit", "mb", "gb", "traffic", "requests",
    "percent", "availability", "capacity",
}  # fmt: skip
_FACT_WORDS: Final = _OTHER_WORDS | {
    "hardware", "cores", "cpu", "cpus", "vcpus", "ram", "memory", "disk", "disks", "storage", "racks", "servers",
    "nodes", "replicas", "machines", "staff", "power", "load", "weight", "share", "year", "month", "metric", "property",
}  # fmt: skip
"""Words of a table that describes the sites in its columns."""
_OTHER_SIGNS: Final = re.compile("[$€£¥%]")
_DETOUR: Final = 2
_DETOUR_MS: Final = 5
"""A real route can take longer than one through a third site, but rarely this factor and this time longer."""


def office_layout(
    sheet: Sheet, rows: Sequence[Row], given: TableFormat, known: Set[str] = frozenset(), fewest_columns: int = 1
) -> Layout | None:
    """Read ``rows`` as such a table, or return None.

    ``known`` has the keys of the sites in the file's other tables. If there are any, one side must name some of them.
    """
    for header, body, notes, has_header in candidate_tables(sheet, rows):
        if not (has_header and body):
            continue
        ends = _endpoint_columns(header, body, known)
        if ends and not (given.source or given.destination):
            by_position = replace(given, source=str(ends[0] + 1), destination=str(ends[1] + 1))
            return find_layout(replace(sheet, rows=iter(rows)), LATENCY, by_position)

        for corner in label_columns(header, given):
            numeric = _numeric_columns(header, body, corner, known)
            columns = _site_columns(sheet, header, body, corner, numeric, known)
            if len(columns) < fewest_columns:
                continue

            layout = matrix_layout(header, body, corner, columns, sheet.delimiter, notes, given)
            ignored = [header.cells[number] for number in numeric if number not in columns]
            remark = f"; ignored columns {format_sites(ignored, 5)}" if ignored else ""
            return layout._replace(description=layout.description + remark, notes=notes)
    return None


def untitled_office_layout(sheet: Sheet, rows: Sequence[Row], given: TableFormat, known: Set[str]) -> Layout | None:
    """Read ``rows`` as a matrix whose columns are all ``known`` sites and whose rows are not, or return None.

    Nothing says that it holds round trips, so check the result with ``fits_sites``.
    """
    for header, body, notes, has_header in candidate_tables(sheet, rows):
        if not (has_header and body):
            continue
        for corner in label_columns(header, given):
            columns = _numeric_columns(header, body, corner, known)
            labels = [row.cell(corner) for row in body]
            title = words(f"{sheet.caption} {sheet.name} {header.cells[corner]}")
            has_site_columns = len(columns) > 1 and all(site_key(each.site) in known for each in columns.values())
            if not (has_site_columns and known.isdisjoint(map(site_key, labels))):
                continue
            if _FACT_WORDS.isdisjoint(title) and not _has_facts(body, corner, columns):
                return matrix_layout(header, body, corner, columns, sheet.delimiter, notes, given)._replace(notes=notes)
    return None


def guess_warnings(sheet: Sheet, layout: Layout) -> list[str]:
    """Warn of a table of offices that only its shape, or a word such as "RTT", marks as one."""
    if not layout.is_matrix:  # its titles name the endpoints
        return []
    corner = set(words(layout.titles["rtt"]))
    caption = set(words(f"{sheet.caption} {sheet.name}"))
    if corner & (_PLACE_WORDS - {"name"}) or (corner <= _TIME_WORDS and caption & _CLIENT_WORDS):
        return []

    sources = format_sites([*dict.fromkeys(entry.source for entry in layout.entries)], 3)
    destinations = format_sites([*dict.fromkeys(entry.destination for entry in layout.entries)], 3)
    table = f"table {sheet.name}" if sheet.name else "the table"
    remedy = "choose another with --table-sheet" if sheet.name else "give each site one name in rows and columns"
    return [
        f"guessed that {table} has round trips from the sites {sources} to other sites, {destinations}: "
        f"if so, write 'Office' in its first cell; if not, {remedy}"
    ]


def fits_sites(offices: Table, sites: Table) -> bool:
    """Whether each office, its nearest site and any other site form a triangle. Prices and sizes rarely do."""
    between = _rtts_ms(sites)
    for office, rtts in _rtts_ms(offices).items():
        if office in between:  # a site, with its round trips to the offices
            continue
        nearest = min(rtts, key=rtts.__getitem__)
        for site in rtts.keys() & between.get(nearest, {}).keys() - {nearest}:
            shortest, middle, longest = sorted([rtts[nearest], rtts[site], between[nearest][site]])
            if longest > _DETOUR * (shortest + middle) + _DETOUR_MS:
                return False
    return True


def _rtts_ms(table: Table) -> dict[str, dict[str, float]]:
    """The measured round trips by the keys of both sites, in either order."""
    base = next(table.columns.index(name) for name in BASE_STATISTICS if name in table.columns)
    found: dict[str, dict[str, float]] = defaultdict(dict)
    for pair in table.pairs:
        source, destination = site_key(pair.source), site_key(pair.destination)
        if not math.isnan(pair.values[base]):
            found[source][destination] = found[destination][source] = pair.values[base]
    return found


def _endpoint_columns(header: Row, body: Sequence[Row], known: Set[str]) -> tuple[int, int] | None:
    """The columns of the offices and of the data centres, if the table has a row for each such pair."""
    titles = [set(words(title)) for title in header.cells]
    numeric = {n for n in range(len(titles)) if any(is_number(row.cell(n)) for row in body)}
    if not any(statistic(header.cells[n]) and titles[n] & _TIME_WORDS for n in numeric):
        return None

    text_columns = [n for n in range(len(titles)) if n not in numeric]
    places = [n for n in text_columns if titles[n] & _PLACE_WORDS]
    clients = [n for n in places if titles[n] & _CLIENT_WORDS]
    if known:
        targets = [n for n in text_columns if any(site_key(row.cell(n)) in known for row in body)]
        sources = [n for n in (*clients, *places) if n not in targets]
        is_about_targets = len({row.cell(n) for n in targets[:1] for row in body}) == len(body)
        if is_about_targets and not clients:  # one row for each data centre, with its city
            return None
    else:
        targets = [n for n in places if n not in clients]
        sources = clients
    return (sources[0], targets[0]) if sources and targets else None


def _numeric_columns(header: Row, body: Sequence[Row], corner: int, known: Set[str]) -> dict[int, SiteTitle]:
    """The columns with numbers whose titles may be sites. There are none unless the column ``corner`` has names."""
    labels = [row.cell(corner) for row in body if row.cell(corner)]
    if all(map(is_value, labels)) or len(set(labels)) < len(labels):
        return {}

    columns = {}
    for number, cell in enumerate(header.cells):
        title = split_title(cell, known)
        if number == corner or not any(is_number(row.cell(number)) for row in body):
            continue
        if site_key(title.site) in known or _may_be_site(title.site):
            columns[number] = title
    return columns


def _may_be_site(title: str) -> bool:
    is_quantity = statistic(title) or not (_OTHER_WORDS | SAMPLE_WORDS | ENDPOINT_WORDS).isdisjoint(words(title))
    return not (is_value(title) or is_non_site(title) or is_quantity)


def _site_columns(
    sheet: Sheet, header: Row, body: Sequence[Row], corner: int, numeric: dict[int, SiteTitle], known: Set[str]
) -> dict[int, SiteTitle]:
    """Those of the ``numeric`` columns that hold round trips to the sites in the column ``corner``."""
    if not numeric:
        return {}
    title = set(words(header.cells[corner]))
    caption = set(words(f"{sheet.caption} {sheet.name}"))
    if title & _OTHER_WORDS or (caption & _OTHER_WORDS and not (title | caption) & _TIME_WORDS):
        return {}
    says_time = bool(title & _TIME_WORDS) or _has_time_units(body, numeric)
    is_about_time = says_time or bool(caption & _TIME_WORDS)

    known_columns = {number: column for number, column in numeric.items() if site_key(column.site) in known}
    if known_columns:
        has_bare_corner = not title and (sheet.can_merge or bool(caption & _PLACE_WORDS))
        is_about_places = bool(title & _PLACE_WORDS) or has_bare_corner
        has_offices = is_about_time or (is_about_places and not _has_facts(body, corner, known_columns))
        return known_columns if has_offices else {}

    if known and known.isdisjoint(site_key(row.cell(corner)) for row in body):
        return {}
    if not all(is_value(row.cell(number)) for row in body for number in numeric):
        return {}
    if known:  # the columns may be facts about the sites, such as their number of racks
        return numeric if is_about_time or title & (ENDPOINT_WORDS - {"host"} | _CLIENT_WORDS) else {}

    is_whole_table = len(numeric) == sum(map(bool, header.cells)) - bool(title)
    return numeric if is_whole_table and (is_about_time or title & (ENDPOINT_WORDS | _CLIENT_WORDS)) else {}


def _has_facts(body: Sequence[Row], corner: int, columns: dict[int, SiteTitle]) -> bool:
    """Whether a row has a label such as "CPU cores", or cells such as "$20"."""
    for row in body:
        label = set(words(row.cell(corner)))
        if (label and label <= _FACT_WORDS) or any(_OTHER_SIGNS.search(row.cell(number)) for number in columns):
            return True
    return False


def _has_time_units(body: Sequence[Row], columns: dict[int, SiteTitle]) -> bool:
    """Whether the titles or the first cells of all ``columns`` have a unit such as ms."""
    for number, column in columns.items():
        _, cell_unit = split_number(body[0].cell(number)) or ("", "")
        if UNITS.get(column.unit or cell_unit) not in ("ms", "us"):
            return False
    return True
