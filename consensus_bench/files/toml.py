"""Reads and writes TOML files, with limits on size and nesting."""

import re
import tomllib
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

import tomli_w

from consensus_bench.contract import ConfigError
from consensus_bench.files.documents import MAX_NESTING, check_nesting, read_document, too_deep

MAX_BYTES: Final = 16_000_000
_DEEP_KEY: Final = re.compile(
    rf"""^[ \t\[]*+(?:(?:[\w-]++|"[^"\n]*+"|'[^'\n]*+') *+\. *+){{{MAX_NESTING}}}""", re.MULTILINE
)
"""The time and memory that ``tomllib`` needs grow quadratically with a dotted key's depth, so deep keys are refused
before parsing."""


def to_toml(data: Mapping[str, Any]) -> str:
    """Serialize ``data``, omitting empty top-level tables."""
    return tomli_w.dumps({key: value for key, value in data.items() if value != {}})


def load_toml(path: Path, expected: str) -> dict[str, Any]:
    """Parse ``path`` or raise ``ConfigError``. ``expected`` describes the content for the error message."""
    return parse_toml(read_document(path, expected, MAX_BYTES), path)


def parse_toml(text: str, path: Path) -> dict[str, Any]:
    """Parse the ``text`` of the file ``path`` or raise ``ConfigError``."""
    if _DEEP_KEY.search(text):
        raise too_deep(path)
    try:
        data = tomllib.loads(text)
    except RecursionError:
        raise too_deep(path) from None
    except ValueError as error:  # invalid TOML, or an integer with too many digits to convert
        raise ConfigError(f"{path}: not TOML: {error}") from error
    check_nesting(path, data)
    return data
