"""Reads the latency table of a scenario that an earlier release saved, whose reader had fewer checks."""

from __future__ import annotations

from contextlib import suppress
from typing import Final, NamedTuple

from msgspec.structs import replace

from consensus_bench.contract import ConfigError
from consensus_bench.topology.readers.pairs import Table
from consensus_bench.topology.readers.tables import parse_table
from consensus_bench.topology.table_format import TableFormat

FORMER_RULES: Final = "0.5.0"
RULES_WITHOUT_OFFICES: Final = "0.6.0"
RULES_WITH_MARGINS: Final = "0.7.0"
_AS_SAVED: Final = "read as when the scenario was saved"


class _SavedTable(NamedTuple):
    """``notice`` is "" if the reading has not changed. Without ``is_usual``, a new command would not get ``table``."""

    table: Table
    notice: str = ""
    is_usual: bool = True


def parse_saved_table(data: bytes, file: str, given: TableFormat) -> _SavedTable:
    """Read the table of a scenario that the release ``given.rules`` saved. The default is the oldest one."""
    if given.rules in (RULES_WITHOUT_OFFICES, RULES_WITH_MARGINS):
        return _since_0_6_0(data, file, given)
    saved = _since_0_5_0(data, file, given)
    if not saved.is_usual:
        return saved
    later = _since_0_6_0(data, file, given)
    return later._replace(notice="; ".join(filter(None, (saved.notice, later.notice))))


def _since_0_6_0(data: bytes, file: str, given: TableFormat) -> _SavedTable:
    """Keep the reading of 0.6.0 or 0.7.0 if today's has other columns as its endpoints, more tables or no margin."""
    saved = given if given.rules == RULES_WITH_MARGINS else replace(given, rules=RULES_WITHOUT_OFFICES)
    usual = replace(given, rules="")
    try:
        former = parse_table(data, file, saved)
    except ConfigError:
        return _SavedTable(parse_table(data, file, usual))
    try:
        current = parse_table(data, file, usual)
    except ConfigError as error:
        return _SavedTable(former, f"{_AS_SAVED}; a new command refuses it: {error}", is_usual=False)
    if former.reading == current.reading:
        return _SavedTable(current)
    now = "; ".join(part for part in current.reading if part not in former.reading)
    return _SavedTable(former, f"{_AS_SAVED}; a new command reads: {now}", is_usual=False)


def _since_0_5_0(data: bytes, file: str, given: TableFormat) -> _SavedTable:
    """Prefer the reading of 0.6.0, then that of the rows that are round trips, and then the one of 0.5.0."""
    usual = replace(given, rules=RULES_WITHOUT_OFFICES)
    try:
        former = parse_table(data, file, replace(given, rules=FORMER_RULES))
    except ConfigError:
        return _SavedTable(_since_0_6_0(data, file, given).table)
    try:
        current = parse_table(data, file, usual)
    except ConfigError as error:
        if former.round_trip_rows:
            with suppress(ConfigError):
                corrected = parse_table(data, file, replace(usual, where=former.round_trip_rows))
                notice = f"corrected: earlier releases mixed its rows; only those with {former.round_trip_rows} count"
                if _links(corrected) == _links(former):  # the scenario may need any of them
                    return _SavedTable(corrected, notice, is_usual=False)
        return _SavedTable(former, f"{_AS_SAVED}; a new command refuses it: {error}", False)
    if _sites(former) != _sites(current):  # the scenario names the former sites
        return _SavedTable(former, f"{_AS_SAVED}; a new command finds other sites in it", False)
    if _values(former) != _values(current):
        before = ", ".join(part for part in former.reading if part not in current.reading)
        now = ", ".join(part for part in current.reading if part not in former.reading)
        return _SavedTable(current, f"corrected: now {now}; when the scenario was saved, {before}")
    return _SavedTable(current)


def _sites(table: Table) -> set[str]:
    return {site for pair in table.pairs for site in (pair.source, pair.destination)}


def _links(table: Table) -> set[frozenset[str]]:
    return {frozenset((pair.source, pair.destination)) for pair in table.pairs}


def _values(table: Table) -> list[str]:
    return [repr(pair.values) for pair in table.pairs]  # a missing value is NaN, which equals nothing
