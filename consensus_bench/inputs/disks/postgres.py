"""Reads the mean time of a durable write from the output of PostgreSQL's ``pg_test_fsync``.

The program translates everything but the names of the methods. The words below are those of version 15's translations.
"""

import re
from typing import Final

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.disks.conditions import Conditions
from consensus_bench.inputs.disks.measurement import MIN_MS, Disk, Measurement
from consensus_bench.simulation.profiles import DEFAULT_PROFILE, find_profile

_ONE: Final = r"\b(?:one|einem|μία|una|une|uma|en|ერთი|однократной|один)\b|1個|하나|一次"
_KILOBYTES: Final = r"\s?(?:kB|Ko|КБ|კბ)"
_SECONDS: Final = re.compile(r"(?<!\d)(\d{1,9}) ?(?:se[ckg]|δευτ|сек|秒|초)", re.I)
_UNAVAILABLE: Final = r"n/a|entf\.|ej tillämpbar|н/д|利用不可"
_TABLE: Final = re.compile(
    rf'^[^#="\n]{{0,200}}?(?:{_ONE})\D{{0,40}}(\d{{1,6}}){_KILOBYTES}((?s:.*?))(?=\d{_KILOBYTES}|Test if |\Z)', re.M
)
"""The table for one write. It ends where the next heading gives a size."""
_SIGNATURE: Final = re.compile(r"^[ \t]*(?:Compare file sync methods|(?:open_|f)datasync[ \t]+\d+[.,]\d)", re.M)
_METHODS: Final = ("fsync_writethrough", "fdatasync", "fsync", "open_datasync", "open_sync")
"""In order of preference. Where the first exists, as on macOS, the others do not flush the disk's cache."""
_ROW: Final = re.compile(rf"\b({'|'.join(_METHODS)})\b[\s*`|]*+(?:(\d{{1,12}}[.,]\d+)|({_UNAVAILABLE}))?")
_ADVICE: Final = "measure with: LC_ALL=C pg_test_fsync"


def read_pg_test_fsync(text: str) -> Measurement | None:
    """The measurement in ``text``, or None if it is not this program's output."""
    tables = [table for table in _TABLE.finditer(text) if "datasync" in table[2]]
    if not tables and not _SIGNATURE.search(text):
        return None
    if len(tables) > 1:
        raise ConfigError(f"has {len(tables)} reports of pg_test_fsync; keep one")
    rows = _ROW.findall(tables[0][2]) if tables else []
    rates = {name: float(rate.replace(",", ".")) for name, rate, _ in rows if rate}
    if not (method := next((name for name in _METHODS if rates.get(name)), None)):
        raise ConfigError(f"is not the complete output of pg_test_fsync: it has no rate for one write; {_ADVICE}")
    [table] = tables
    durations = _SECONDS.findall(text, 0, table.start(1))
    seconds = int(durations[-1]) if durations else None
    failure = re.search(r"pg_test_fsync: \w+ ?: ?(.*)", table[2])
    conditions = Conditions(
        syncs=round(rates[method] * seconds) if seconds else None,
        seconds=seconds,
        block_bytes=1024 * int(table[1]),
        error=failure[1] if failure else "",
        fault=_missing_rate(rows, method),
    )
    warnings = conditions.checked(_ADVICE) if conditions.fault else conditions.checked()
    mean_ms = max(MIN_MS, round(1000 / rates[method], 3))
    disk = Disk(mean_ms, cv=find_profile(DEFAULT_PROFILE).fsync_cv, warnings=tuple(warnings))
    reading = f"pg_test_fsync's mean for {method}, with the default profile's spread"
    return Measurement("; ".join([reading, *conditions.described()]), {"": disk})


def _missing_rate(rows: list[tuple[str, str, str]], used: str) -> str:
    """Name a better method than ``used`` that may exist. Methods can differ by orders of magnitude."""
    listed = {"fdatasync", *(name for name, _, _ in rows)}
    unavailable = {name for name, _, mark in rows if mark}
    missing = [name for name in _METHODS[: _METHODS.index(used)] if name in listed - unavailable]
    return f"has no rate for {missing[0]}, and {used} is no substitute" if missing else ""
