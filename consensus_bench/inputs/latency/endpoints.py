"""Finds the source and destination columns in a latency table with one row per pair of sites."""

import re
from collections.abc import Collection, Sequence
from itertools import chain, dropwhile, product
from typing import Final, NamedTuple

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.latency.headers import (
    DESTINATION_WORDS,
    ENDPOINT_WORDS,
    SAMPLE_WORDS,
    SOURCE_WORDS,
    has_number,
    words,
)
from consensus_bench.inputs.tabular import Row
from consensus_bench.inputs.tabular.numbers import is_number
from consensus_bench.topology.matrix import site_key

_NON_ENDPOINT_WORDS: Final = {*SAMPLE_WORDS, "unit", "units", "loss"}
_PROVIDER: Final = {"provider", "cloud", "vendor"}
_ATTRIBUTES: Final = {*_PROVIDER, "port", "asn", "tier", "type", "lat", "lon", "latitude", "longitude", "count"}
_PLACE: Final = {"region", "site", "city", "name", "location", "dc", "datacenter"}
_AREA: Final = {"country", "countrycode", "cc", "nation", "continent", "state", "province"}
_ADDRESS: Final = re.compile(r"\d+(?:\.\d+){3}|[\da-f]*:[\da-f]*:[\da-f:]*", re.I)
_ENDPOINT_SEPARATORS: Final = (r"<?[-=]+>|[→⇒↔⇄➔]|\bto\b", r"\s[-–—]+\s|/", r"[-–—_:,|]")
"""Separators between two endpoints in one cell. Those of the last two patterns can also occur within a name."""


class Endpoints(NamedTuple):
    """The source and destination of each row, and a description of their columns for the user."""

    sources: list[str]
    destinations: list[str]
    description: str


def find_endpoints(
    header: Row,
    body: Sequence[Row],
    values: Collection[int],
    source: int | None,
    destination: int | None,
) -> Endpoints | None:
    """Find the endpoint columns.

    ``values`` has the numbers of the columns with measurements. ``source`` and ``destination`` are user overrides.
    """
    words_by_column = {n: set(words(title)) for n, title in enumerate(header.cells) if title and n not in values}
    words_by_column = {n: tokens for n, tokens in words_by_column.items() if not tokens & _NON_ENDPOINT_WORDS}
    if True:
        areas = _area_columns(words_by_column, body) - {source, destination}
        words_by_column = {n: tokens for n, tokens in words_by_column.items() if n not in areas}

    source_choices = _choices(words_by_column, SOURCE_WORDS, source, destination)
    destination_choices = _choices(words_by_column, DESTINATION_WORDS, destination, source)
    if source is None:
        source = _site_name_column({n: words_by_column[n] for n in source_choices}, body)
    if destination is None:
        destination = _site_name_column(_destination_candidates(words_by_column, source), body)
    if source is not None and destination is not None:
        alternatives = [(a, b) for a in source_choices for b in destination_choices if a != b]
        if all(_holds_places(words_by_column.get(n, set()), body, n) for n in (source, destination)):
            alternatives = [
                (a, b) for a, b in alternatives if a == source or b == destination or _holds_addresses(body, a)
            ]
        source, destination = _with_shared_names((source, destination), alternatives, words_by_column, body)

    if source is None or destination is None:
        # If exactly two columns are candidates and some name occurs in both, they are the endpoints.
        text_columns = [n for n in words_by_column if not has_number(body, n)]
        if len(text_columns) == 2:
            first, second = text_columns
        elif len(words_by_column) == 2:
            first, second = words_by_column
        else:
            return _first_pair_column(header, body, text_columns)
        if set(_column(body, first)).isdisjoint(_column(body, second)):
            return _first_pair_column(header, body, text_columns)

        # "host" can also name the machine that measures, so that title does not override the order of the columns.
        is_destination_first = destination == first and "host" not in words_by_column[first]
        is_reversed = source == second or is_destination_first
        source, destination = (second, first) if is_reversed else (first, second)

    sources, destinations = _site_names(words_by_column, body, source, destination)
    return Endpoints(sources, destinations, f"from '{header.cells[source]}' to '{header.cells[destination]}'")


def _area_columns(words_by_column: dict[int, set[str]], body: Sequence[Row]) -> set[int]:
    """The columns such as src_country, if another one names the site at the same end."""
    areas = set()
    for marks in (SOURCE_WORDS, DESTINATION_WORDS):
        end = {n: tokens for n, tokens in words_by_column.items() if tokens & marks}
        if any(_holds_places(tokens, body, n) for n, tokens in end.items()):
            areas |= {n for n, tokens in end.items() if tokens & _AREA}
    return areas


def _holds_places(title: set[str], body: Sequence[Row], column: int) -> bool:
    return title <= ENDPOINT_WORDS | _PLACE | {"office", "town"} and not _holds_addresses(body, column)


def _choices(words_by_column: dict[int, set[str]], marks: set[str], given: int | None, taken: int | None) -> list[int]:
    """The column that the user has ``given`` for one end, or else those whose titles have one of the ``marks``."""
    if given is not None:
        return [given]
    return [n for n, tokens in words_by_column.items() if tokens & marks and n != taken]


def _with_shared_names(
    by_title: tuple[int, int],
    alternatives: Sequence[tuple[int, int]],
    words_by_column: dict[int, set[str]],
    body: Sequence[Row],
) -> tuple[int, int]:
    """Return the source and destination columns that have the most names in common, preferring those ``by_title``.

    A host behind NAT reports its private address, but the others probe its public one.
    """
    if len(alternatives) < 2:
        return by_title
    names = {n: set(map(site_key, set(_column(body, n)))) - {""} for n in {*by_title, *chain(*alternatives)}}

    def shared(ends: tuple[int, int]) -> int:
        return len(names[ends[0]] & names[ends[1]])

    def names_sites(column: int, rival: int) -> bool:
        """Whether ``column`` is no attribute or group of the sites in ``rival``, such as their port or country."""
        if column == rival or _holds_addresses(body, column):
            return True
        is_attribute = words_by_column[column] & _ATTRIBUTES and not words_by_column[column] & _PLACE
        return not is_attribute and len(names[column]) >= len(names[rival])

    source, destination = by_title
    is_mostly_shared = 2 * shared(by_title) > min(len(names[source]), len(names[destination]))
    if is_mostly_shared and not any(_holds_addresses(body, column) for column in by_title):
        return by_title
    fitting = [(a, b) for a, b in alternatives if names_sites(a, source) and names_sites(b, destination)]
    return max([by_title, *fitting], key=shared)


def _holds_addresses(body: Sequence[Row], column: int) -> bool:
    cells = set(_column(body, column)) - {""}
    return 2 * sum(bool(_ADDRESS.fullmatch(cell)) for cell in cells) > len(cells)


def _destination_candidates(words_by_column: dict[int, set[str]], source: int | None) -> dict[int, set[str]]:
    """Return the titles that may be the destination's. Prefer those like the source's: "to city" for "from city"."""
    candidates = {n: tokens for n, tokens in words_by_column.items() if tokens & DESTINATION_WORDS and n != source}
    if source is None:
        return candidates

    source_qualifiers = words_by_column.get(source, set()) - ENDPOINT_WORDS
    alike = {n: tokens for n, tokens in candidates.items() if tokens - ENDPOINT_WORDS == source_qualifiers}
    return alike if source_qualifiers and alike else candidates


def _first_pair_column(header: Row, body: Sequence[Row], columns: Sequence[int]) -> Endpoints | None:
    """Split the first of ``columns`` that has both endpoints in each cell."""
    splits = (_split_pair_column(header, body, number) for number in columns)
    return next(filter(None, splits), None)


def _site_names(
    words_by_column: dict[int, set[str]], body: Sequence[Row], source: int, destination: int
) -> list[list[str]]:
    """Return the sources and the destinations. If two providers share a region name, all names get their provider."""
    sources = _column(body, source)
    destinations = _column(body, destination)
    providers = []
    for end in (source, destination):
        end_words = ENDPOINT_WORDS & words_by_column.get(end, set())
        for number, tokens in words_by_column.items():
            if number != end and tokens & _PROVIDER and tokens & end_words:
                providers.append(_column(body, number))
    if len(providers) != 2:
        return [sources, destinations]

    source_providers, destination_providers = providers
    source_sites = list(zip(source_providers, sources, strict=True))
    destination_sites = list(zip(destination_providers, destinations, strict=True))
    shares_a_name = len({*source_sites, *destination_sites}) > len({*sources, *destinations})
    if not shares_a_name:
        return [sources, destinations]
    return [[f"{provider} {name}" for provider, name in column] for column in (source_sites, destination_sites)]


def _column(body: Sequence[Row], number: int) -> list[str]:
    return [row.cell(number) for row in body]


def _site_name_column(words_by_column: dict[int, set[str]], body: Sequence[Row]) -> int | None:
    """Choose the column that holds the site name, such as src_region rather than src_provider."""
    found = [n for n, tokens in words_by_column.items() if tokens & ENDPOINT_WORDS - {"probe", "host"}] or list(
        words_by_column
    )
    found = [n for n in found if words_by_column[n] & _PLACE or not words_by_column[n] & _ATTRIBUTES] or found
    counts = {number: len(set(_column(body, number))) for number in found}
    places = [n for n in found if words_by_column[n] <= ENDPOINT_WORDS | _PLACE and counts[n] > 1]
    wanted = counts[places[0]] if places else max(counts.values(), default=0)
    return next((number for number in found if counts[number] == wanted), None)


def _split_pair_column(header: Row, body: Sequence[Row], number: int) -> Endpoints | None:
    """Parse a column with both endpoints, such as "Paris → Oslo".

    A separator that can also occur within a name, such as "-", is accepted only if some site then occurs as both a
    source and a destination.
    """
    cells = _column(body, number)
    for separator in _ENDPOINT_SEPARATORS:
        endpoints = {cell: _pair_in(cell, separator) for cell in set(cells)}
        if endpoints and all(endpoints.values()):
            sources, destinations = ([endpoints[cell][end] for cell in cells] for end in (0, 1))
            if separator != _ENDPOINT_SEPARATORS[0] and set(sources).isdisjoint(destinations):
                return None
            return Endpoints(sources, destinations, f"pairs in '{header.cells[number]}'")
    return None


def _pair_in(cell: str, separator: str) -> list[str]:
    """Return the two endpoints in ``cell``, or none if it is no pair."""
    ends = [end.strip() for end in re.split(separator, cell)]
    return ends if len(ends) == 2 and all(ends) else []


def refuse_stray_row(rows: Sequence[Row]) -> None:
    """Raise ``ConfigError`` for the first row without a pair of sites, if at least half have one in the same column."""
    body = [*dropwhile(lambda row: not any(map(is_number, row.cells)), rows)]
    text_columns = [number for row in body[:1] for number, cell in enumerate(row.cells) if not is_number(cell)]
    for number, separator in product(text_columns, _ENDPOINT_SEPARATORS):
        pairs = [row for row in body if _pair_in(row.cell(number), separator)]
        if len(pairs) < len(body) <= 2 * len(pairs) and _split_pair_column(body[0], pairs, number):
            stray = next(row for row in body if not _pair_in(row.cell(number), separator))
            raise ConfigError(
                f"{stray.where}: {stray.cell(number)!r} is not a pair of sites like {pairs[0].cell(number)!r}: "
                "correct or remove that row"
            )
