"""Parses numbers with units, such as "500ms", "2 %", "10k" and "250MB/s" (docs/reference/scenarios.md#units).

Each setting has a ``Unit``, which a bare number counts. Any other unit of the same kind is converted to it.
"""

import re
from collections.abc import Mapping
from decimal import Decimal
from functools import cache
from typing import Any, Final, NamedTuple

from consensus_bench.contract.errors import ConfigError


def _by_name(*rows: tuple[str, int]) -> dict[str, int]:
    return {name: size for names, size in rows for name in names.split()}


TIME_UNITS: Final = _by_name(
    ("ns nsec nano nanos nanoseconds", 1),
    ("us μs usec micros microseconds", 10**3),
    ("ms msec millis milliseconds", 10**6),
    ("s sec secs seconds", 10**9),
    ("min minutes", 60 * 10**9),
    ("h hours", 3600 * 10**9),
    ("days", 86_400 * 10**9),
)
"""The nanoseconds in each unit."""
SIZE_UNITS: Final = _by_name(
    ("b byte bytes", 1), ("kb kib kbytes kilobytes", 1 << 10), ("mb mib mbytes megabytes", 1 << 20)
)
"""The bytes in each unit that the title of a column may state."""
_SIZE_PREFIXES: Final = {
    prefix + suffix: 1 << 10 * power for power, prefix in enumerate("kmgt", 1) for suffix in ("", "i", "b", "ib")
}
_BANDWIDTH_PREFIXES: Final = _by_name(
    ("k K", 10**3), ("M", 10**6), ("G", 10**9), ("T", 10**12), ("Ki", 1 << 10), ("Mi", 1 << 20), ("Gi", 1 << 30)
) | {"": 1}
_BANDWIDTH_UNITS: Final = {
    prefix + name: size * bits
    for prefix, size in _BANDWIDTH_PREFIXES.items()
    for name, bits in _by_name(("bps b/s bit bit/s", 1), ("Bps B/s", 8)).items()
} | _by_name(("mbps mbit mbit/s", 10**6), ("gbps gbit gbit/s", 10**9))
"""The bits per second in each unit. Case matters, because Mb/s and MB/s differ by a factor of 8."""

_QUANTITY: Final = re.compile(r"([+-]?(?:\d{1,30}(?:\.\d*)?|\.\d+)(?:[eE][+-]?\d\d?)?)\s*([^\W\d_][^\d,;:]*|%|/s|)")
_GO_TIME: Final = re.compile(r"(?:(\d{1,6})h)?(\d{1,6})m(\d{1,2}(?:\.\d+)?)s")
"""Go prints a minute or more as in 1m0.5s."""
_THOUSANDS: Final = re.compile(r"[1-9]\d{0,2}(?:,\d{3})+ \D+")
"""A number and its unit as reports write them, such as "22,400 ops/s"."""
_SPAN: Final = re.compile(r"([\d.]+) to ([\d.]+) ?(\D+)")
"""A range as reports write it, such as "1 to 2 s"."""
ELECTION_TIMEOUT: Final = "election_timeout_ms"


class Unit(NamedTuple):
    """The unit of a setting."""

    symbol: str
    size: int
    """Its size on the scale of ``units``."""
    units: Mapping[str, int]
    """The size of each unit of the same kind."""
    expected: str
    """Describes the valid values in an error message."""

    def amount(self, text: str) -> Decimal | None:
        """Return exactly how many of this unit ``text`` is, or None if it is no quantity of this kind."""
        text = text.strip()
        if self.units is TIME_UNITS and (parts := _GO_TIME.fullmatch(text.casefold())):
            hours, minutes, seconds = (Decimal(part) for part in parts.groups("0"))
            return ((hours * 60 + minutes) * 60 + seconds) * TIME_UNITS["s"] / self.size

        match = _QUANTITY.fullmatch(text)
        if match is None:
            return None
        name = match[2].replace(" ", "")
        size = self.units.get(name if self.units is _BANDWIDTH_UNITS else name.casefold()) if name else self.size
        return None if size is None else Decimal(match[1]) * size / self.size

    def parse(self, name: str, text: str) -> float:
        """Convert one quantity to this unit. ``name`` identifies the setting in the ``ConfigError``."""
        amount = self.amount(text.replace(",", "") if _THOUSANDS.fullmatch(text) else text)
        try:
            return float(text if amount is None else amount)
        except ValueError:
            raise ConfigError(f"{name} {text or repr(text)}: expected {self.expected}") from None

    def converted(self, name: str, value: Any) -> Any:
        """Convert the quantities with a unit in ``value``, which may be a list. Leave the rest to its own parser."""
        if isinstance(value, list | tuple):
            return [self.converted(name, item) for item in value]
        if not isinstance(value, str):
            return value

        words = [word.strip() for word in value.split(",")]
        if not any(map(_has_unit, words)):
            return value
        amounts = (self.parse(name, word) for word in words)
        numbers = [round(each) if self is BYTES or each.is_integer() else each for each in amounts]
        return numbers if len(numbers) > 1 else numbers[0]


def _has_unit(word: str) -> bool:
    match = _QUANTITY.fullmatch(word)
    return bool(match[2] if match else _GO_TIME.fullmatch(word))


def _time(symbol: str) -> Unit:
    return Unit(symbol, TIME_UNITS[symbol], TIME_UNITS, f"a time, such as 500ms or 3s; a bare number is in {symbol}")


def _size(symbol: str, size: int) -> Unit:
    return Unit(symbol, size, SIZE_UNITS | _SIZE_PREFIXES, f"a size, such as 64KB or 2GB; a bare number is in {symbol}")


NS: Final = _time("ns")
US: Final = _time("us")
MS: Final = _time("ms")
SECONDS: Final = _time("s")
BYTES: Final = _size("bytes", 1)
KB: Final = _size("KB", 1 << 10)
PERCENT: Final = Unit("%", 1, {"%": 1}, "a percentage, such as 2%")
FRACTION: Final = Unit("", 100, {"%": 1}, "a share, such as 25% or 0.25")
OPS: Final = Unit(
    "ops/s", 1, _by_name(("/s ops ops/s", 1), ("k k/s kops kops/s", 1000)), "operations per second, such as 400 or 10k"
)
MBPS: Final = Unit("Mbps", 10**6, _BANDWIDTH_UNITS, "a bandwidth, such as 10Gbps or 250MB/s; a bare number is in Mbps")
KM: Final = Unit("km", 1, {"km": 1}, "a distance, such as 500km")

_BY_LAST_WORD: Final = {
    "ns": NS, "us": US, "ms": MS, "s": SECONDS, "bytes": BYTES, "kb": KB, "mbps": MBPS, "ops": OPS,
    "percent": PERCENT, "share": FRACTION, "cv": FRACTION,
}  # fmt: skip
_BY_NAME: Final = {"clock_drift_bound": FRACTION}


@cache  # every run converts its options
def unit_in_name(name: str) -> Unit | None:
    """Return the unit in which the name of an option, a cost or a measure ends, as in ``heartbeat_ms``."""
    name = name.rpartition(".")[2]
    last_word = re.search(r"(?<!_per)_([a-z]+)(?:_p\d+)?$", re.sub(r"_per_op$", "", name))
    return _BY_NAME.get(name) or (_BY_LAST_WORD.get(last_word[1]) if last_word else None)


def range_ms(name: str, value: Any, *, doubles_one: bool = False) -> tuple[float, float]:
    """Parse ``LOW,HIGH`` or a pair of times."""
    parts = value if isinstance(value, list | tuple) else str(value).split(",")
    if span := _SPAN.fullmatch(str(value)):
        parts = [span[1] + span[3], span[2] + span[3]]
    try:
        times = [MS.parse(name, str(each)) for each in parts]
    except ConfigError:
        times = []

    if doubles_one and len(times) == 1:
        times.append(2 * times[0])
    if len(times) != 2:
        raise ConfigError(f"{name} {value}: expected LOW,HIGH, such as 150ms,300ms; a bare number is in ms")
    return times[0], times[1]


def timeout_range_ms(name: str, value: Any) -> tuple[float, float]:
    """Parse a range of election timeouts. One time T means T to 2T, as in etcd."""
    return range_ms(name, value, doubles_one=True)


def option_in_its_unit(name: str, value: Any) -> Any:
    """Convert the value of a protocol's option to the unit in which its ``name`` ends."""
    if name.rpartition(".")[2] == ELECTION_TIMEOUT:
        return list(timeout_range_ms(name, value))
    unit = unit_in_name(name)
    return unit.converted(name, value) if unit else value
