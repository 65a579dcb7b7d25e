"""Builds RTT matrices from measured pairs.

If only A to B is measured, its RTT is also used for B to A in three cases: no pair in the table has both directions, B
is never a source, or A is never a destination. Otherwise the reverse direction stays missing, and
``Topology.select`` raises an error if a deployment needs that direction. A missing diagonal defaults to 0.
"""

import math
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from consensus_bench.contract import ConfigError
from consensus_bench.files.input_records import Quoting
from consensus_bench.inputs.latency.pairs import Pair, Table
from consensus_bench.inputs.latency.plausibility import RoundTrips, implausible, not_milliseconds
from consensus_bench.inputs.latency.zeros import without_false_zeros
from consensus_bench.topology.matrix import (
    BASE_STATISTICS,
    MAX_DENSE_SITES,
    Location,
    SparseRow,
    format_sites,
    site_key,
)

MAX_SITES: Final = 20_000
_LEFT_OUT: Final = "left out for lack of any round trip"


class Matrices(NamedTuple):
    """One matrix per statistic, with the sites in the order of ``places``.

    ``reading`` tells the user how the file was interpreted, as in "5 sites; reverse directions mirrored".
    """

    places: dict[str, Location | None]
    values: tuple[tuple[Sequence[float], ...], ...]
    reading: str
    warnings: tuple[str, ...]


def assemble(table: Table, file: str, zero: str, locate: Callable[[str], Location | None]) -> Matrices:
    """Build the matrices of ``table`` and check their plausibility.

    ``zero`` is the value of --table-zero, which says how to treat an RTT of 0: "keep", "missing", or "" to infer it.
    """
    base_column = next(table.columns.index(statistic) for statistic in BASE_STATISTICS if statistic in table.columns)
    named, pairs = _distinct(table.pairs, base_column, table.merged)
    measured = {site for endpoints in pairs for site in endpoints}
    sites = [site for site in named if site in measured]
    unmeasured = format_sites([site for site in named if site and site not in measured], 5)
    if len(sites) < 2:
        cause = f"; there is no round trip for {unmeasured}" if unmeasured else ""
        raise ConfigError(f"{file}: {len(sites)} sites: a matrix needs at least two{cause}")
    if len(sites) > MAX_SITES:
        raise ConfigError(f"{file}: {len(sites):,} sites, but the limit is {MAX_SITES:,}: filter the table")

    places = {site: locate(site) for site in sites}
    written_ms = {endpoints: pair.values[base_column] for endpoints, pair in pairs.items()}
    rtt_ms, false_zeros = without_false_zeros(written_ms, places, zero)
    warnings = [*table.warnings, *false_zeros]
    if unmeasured:
        warnings.append(Quoting(f"{_LEFT_OUT}: {unmeasured}", f"some sites are {_LEFT_OUT}"))

    if table.is_unit_assumed:
        objection = not_milliseconds(rtt_ms, places)
        if objection:
            raise ConfigError(f"{file}: has no unit, and {objection}: give the unit with --table-unit s, ms, us or ns")
    warnings += implausible(rtt_ms, places)

    # The tables of offices follow their own convention, and must not change that of the others.
    offices = set(table.offices)
    of_offices = {pair: ms for pair, ms in rtt_ms.items() if not offices.isdisjoint(pair)}
    of_others = {pair: ms for pair, ms in rtt_ms.items() if pair not in of_offices}
    mirrored = _mirrored(of_others, pairs) | _mirrored(of_offices, pairs)
    known_pairs = {endpoints: pairs[endpoints] for endpoints in rtt_ms} | mirrored
    values = tuple(_matrix(sites, known_pairs, column) for column in range(len(table.columns)))

    reading = [f"{len(sites):,} sites", *table.reading]
    if mirrored:
        reading.append("reverse directions mirrored")
    return Matrices(places, values, "; ".join(reading), tuple(warnings))


def _mirrored(rtt_ms: RoundTrips, pairs: dict[tuple[str, str], Pair]) -> dict[tuple[str, str], Pair]:
    """Map each unmeasured direction that may use the RTT of its reverse to the pair of that reverse."""
    links = [(a, b) for a, b in rtt_ms if a != b]
    has_both_directions = any(rtt_ms.get((b, a)) for a, b in links)
    sources = {a for a, _ in links}
    destinations = {b for _, b in links}

    mirrored = {}
    for a, b in links:
        expects_reverse = has_both_directions and b in sources and a in destinations
        if (b, a) not in rtt_ms and not expects_reverse:
            mirrored[b, a] = pairs[a, b]
    return mirrored


def _distinct(measured: Sequence[Pair], base: int, merged: str) -> tuple[list[str], dict[tuple[str, str], Pair]]:
    """Return the distinct sites, as first spelled, and the pairs that have a value."""
    pairs: dict[tuple[str, str], Pair] = {}
    spelling_by_key: dict[str, str] = {}
    for pair in measured:
        source = spelling_by_key.setdefault(site_key(pair.source), pair.source)
        destination = spelling_by_key.setdefault(site_key(pair.destination), pair.destination)
        if math.isnan(pair.values[base]):
            continue
        if not (source and destination):
            raise ConfigError(f"{pair.where}: a site name is missing: add it or remove the row")

        first = pairs.setdefault((source, destination), pair)
        if first.values != pair.values:
            remedy = "add a column 'sample' to get their median"
            if merged:
                remedy = f"choose one of the tables ({merged}) with --table-sheet"
            raise ConfigError(
                f"{pair.where}: {pair.source},{pair.destination} is a duplicate of {first.where}: "
                f"keep one of them, or {remedy}"
            )

    return [*spelling_by_key.values()], pairs


def _matrix(sites: Sequence[str], pairs: dict[tuple[str, str], Pair], column: int) -> tuple[Sequence[float], ...]:
    numbers = {site: number for number, site in enumerate(sites)}
    rows = [SparseRow({number: 0.0}, len(sites)) for number in numbers.values()]
    for (a, b), pair in pairs.items():
        rows[numbers[a]].measured[numbers[b]] = pair.values[column]
    return tuple(rows) if len(sites) > MAX_DENSE_SITES else tuple(map(tuple, rows))
