"""Reads text files within limits on their size and nesting (docs/reference/cli.md)."""

import os
from pathlib import Path
from typing import Any, Final

from consensus_bench.contract.errors import ConfigError
from consensus_bench.files.reading import decode, read_unpacked

MAX_NESTING: Final = 64


def read_document(path: Path, expected: str, max_bytes: float) -> str:
    """The text of a file that has at most ``max_bytes`` once it is decompressed.

    Raises ``ConfigError`` for any other. ``expected`` names the format for that message, as in "a scenario in TOML".
    """
    try:
        may_fit = not os.path.isfile(path) or path.stat().st_size <= max_bytes  # noqa: PTH113
        if may_fit and len(data := read_unpacked(path, max_bytes)) <= max_bytes:
            return decode(data, str(path))
    except ConfigError as error:
        raise ConfigError(f"{error}; expected {expected}") from None
    raise ConfigError(f"{path}: is larger than {max_bytes / 1e6:g} MB, the limit for {expected}")


def check_nesting(path: Path, data: Any) -> None:
    """Reject lists and dictionaries that are nested deeper than ``MAX_NESTING``."""
    level = [data] if isinstance(data, dict | list) else []
    for _ in range(MAX_NESTING):
        values = (value for outer in level for value in (outer.values() if isinstance(outer, dict) else outer))
        level = [value for value in values if isinstance(value, (dict, list))]
    if level:
        raise too_deep(path)


def too_deep(path: Path) -> ConfigError:
    return ConfigError(f"{path}: is nested more than {MAX_NESTING} levels deep")
