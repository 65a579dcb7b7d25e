"""Parses the size of a value."""

import re
from typing import Final

from consensus_bench.contract import ConfigError
from consensus_bench.contract.quantities import BYTES

_PART_OF_A_BYTE: Final = re.compile(r"[-+]?(?:\d*\.\d*[1-9]\d*|[1-9]\d{0,2}\.000) ?(b|bytes?)?")
"""The dot in such a number of bytes may separate thousands."""


def parse_size(text: str, unit: int = 1) -> int:
    """Convert "16", "1KB" or "1.5MiB" to bytes. KB and KiB are 1,024 bytes; a bare number counts ``unit`` bytes."""
    amount = BYTES._replace(size=unit).amount(text)
    part = _PART_OF_A_BYTE.fullmatch(text.strip().lower())
    if amount is not None and not (part and (unit == 1 or part[1])):
        return round(amount * unit)
    raise ConfigError(f"size = {text!r}: expected a number of bytes, such as 16, 1KB or 2MB")
