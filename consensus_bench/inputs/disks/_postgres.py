"""Reads the mean time of a durable write from the output of PostgreSQL's ``pg_test_fsync``."""

from __future__ import annotations

import re
from typing import Final

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.disks._conditions import Conditions
from consensus_bench.inputs.disks.measurement import MIN_MS, Disk, Measurement
from consensus_bench.simulation.profiles import DEFAULT_PROFILE, find_profile

_SECTION: Final = re.compile(
    r"^[ \t]*Compare file sync methods using one (\d{1,6}) ?kB write(.*?)(?=Compare |Test if |Non-sync|\Z)", re.M | re.S
)
_METHODS: Final = ("fsync_writethrough", "fdatasync", "fsync", "open_datasync", "open_sync")
"""In order of preference. Where the first exists, as on macOS, the others do not flush the disk's cache."""


def read_pg_test_fsync(text: str) -> Measurement | None:
    """The measurement in ``text``, or None if it is not this program's output."""
    if not (sections := _SECTION.findall(text)):
        return None
    if len(sections) > 1:
        raise ConfigError(f"has {len(sections)} reports of pg_test_fsync; keep one")
    [(kilobytes, table)] = sections
    rows = re.findall(r"(\w+)[ \t]+(\d{1,12}[.,]\d+)[ \t]+ops/sec", table)
    rates = {name: float(rate.replace(",", ".")) for name, rate in rows}
    if not (method := next((name for name in _METHODS if rates.get(name)), None)):
        raise ConfigError("is not the complete output of pg_test_fsync: it has no rate for one write")
    duration = re.search(r"(\d{1,9}) seconds? per test", text)
    failure = re.search(r"pg_test_fsync: (?:error|fatal): (.*)", text)
    conditions = Conditions(
        syncs=round(rates[method] * int(duration[1])) if duration else None,
        seconds=int(duration[1]) if duration else None,
        block_bytes=1024 * int(kilobytes),
        error=failure[1] if failure else "",
    )
    mean_ms = max(MIN_MS, round(1000 / rates[method], 3))
    disk = Disk(mean_ms, cv=find_profile(DEFAULT_PROFILE).fsync_cv, warnings=tuple(conditions.checked()))
    reading = f"pg_test_fsync's mean for {method}, with the default profile's spread"
    return Measurement("; ".join([reading, *conditions.described()]), {"": disk})
