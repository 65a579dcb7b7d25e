"""Limits on the size and nesting of scenario and trace files (docs/cli.md)."""

from __future__ import annotations

import gzip
import zlib
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from consensus_bench.contract.errors import ConfigError
from consensus_bench.contract.files import read_text

MAX_NESTING: Final = 64


def read_document(path: Path, expected: str, max_bytes: int) -> str:
    """Like ``read_text``, but reject a file whose decompressed size exceeds ``max_bytes``. Pipes are not limited."""
    size = 0
    with suppress(OSError, EOFError, zlib.error):  # not a gzip file, or an error that read_text will report
        size = path.stat().st_size
        if path.is_file():  # a pipe can be read only once
            with gzip.open(path) as compressed:
                size = compressed.seek(max_bytes + 1)
    if size > max_bytes:
        raise ConfigError(f"{path}: is larger than {max_bytes / 1e6:g} MB, the limit for {expected}")
    return read_text(path, expected)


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
