"""Parses the size of a value."""

from __future__ import annotations

import re

from consensus_bench.contract import ConfigError


def parse_size(text: str) -> int:
    """Convert "16", "1KB" or "1.5MiB" to bytes. KB and KiB are both 1,024 bytes."""
    match = re.fullmatch(r"(-?\d{1,15}(?:\.\d+)?) ?(?:([kmg])i?)?b?", text.strip().lower())
    if match is None or not (match[2] or float(match[1]).is_integer()):
        raise ConfigError(f"size = {text!r}: expected a number of bytes, such as 16, 1KB or 2MB")
    return round(float(match[1]) * (1 << 10 * " kmg".index(match[2] or " ")))
