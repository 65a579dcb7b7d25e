"""Reads user-supplied text files."""

from __future__ import annotations

import gzip
import sys
import zlib
from codecs import BOM_UTF16_BE, BOM_UTF16_LE
from pathlib import Path

from consensus_bench.contract.errors import ConfigError


def forward_slashes(path: str) -> str:
    """Write ``path`` with the separator that all systems read. Outside Windows, a backslash is part of a name."""
    return path.replace("\\", "/") if sys.platform == "win32" else path


def path_exists(path: Path) -> bool:
    """Whether ``path`` exists. Raises ``OSError`` if that is unknown, as in a folder that the user may not enter.

    From Python 3.14 on, ``Path.exists`` hides such errors.
    """
    try:
        path.stat()
    except (FileNotFoundError, NotADirectoryError, ValueError):
        return False
    return True


def read_text(path: Path, expected: str) -> str:
    """Read a text file and normalize its line endings. Accepts UTF-8, UTF-16 with a byte-order mark, and gzip.

    Raises ``ConfigError`` if the file is unreadable or not text. ``expected`` describes the format for that message, as
    in "a scenario in TOML".
    """
    try:
        data = path.read_bytes()
        if data.startswith(b"\x1f\x8b"):
            data = gzip.decompress(data)
    except (gzip.BadGzipFile, EOFError, zlib.error) as error:
        raise ConfigError(f"{path}: is a damaged gzip file ({error}); expected {expected}") from None
    except OSError as error:
        raise ConfigError(f"{path}: cannot be read: {error.strerror}; expected {expected}") from None
    try:
        text = data.decode("utf-16" if data.startswith((BOM_UTF16_LE, BOM_UTF16_BE)) else "utf-8-sig")
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        encoding = "UTF-16" if error.encoding.startswith("utf-16") else "UTF-8"
        raise ConfigError(f"{path}:{line}: is not valid {encoding}; expected {expected}") from None
    if "\0" in text:
        raise ConfigError(f"{path}: is a binary file; expected {expected}")
    return text.replace("\r\n", "\n").replace("\r", "\n") if "\r" in text else text
