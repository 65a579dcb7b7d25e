"""Reads the files that users supply: the one place that unpacks gzip and turns bytes into text."""

from __future__ import annotations

import gzip
import io
import zlib
from pathlib import Path
from typing import IO, TYPE_CHECKING

from consensus_bench.contract.errors import ConfigError

if TYPE_CHECKING:
    from importlib.resources.abc import Traversable


def path_exists(path: Path) -> bool:
    """Whether ``path`` exists. Raises ``OSError`` if that is unknown, as in a folder that the user may not enter.

    ``Path.exists`` hides such errors.
    """
    try:
        path.stat()
    except FileNotFoundError, NotADirectoryError, ValueError:
        return False
    return True


def read_unpacked(file: Traversable, max_bytes: float) -> bytes:
    """The content of a file or pipe, decompressed if it is gzip.

    Reading stops soon after ``max_bytes``, so the caller must refuse a longer result.
    """
    try:
        with file.open("rb") as stream:
            data = _read_beginning(stream, max_bytes)
        if data.startswith(b"\x1f\x8b") and len(data) <= max_bytes:
            return _read_beginning(gzip.GzipFile(fileobj=io.BytesIO(data)), max_bytes)
    except (gzip.BadGzipFile, EOFError, zlib.error) as error:
        raise ConfigError(f"{file}: is a damaged gzip file ({error})") from None
    except OSError as error:
        raise ConfigError(f"{file}: cannot be read: {error.strerror}") from None
    return data


def _read_beginning(stream: IO[bytes] | gzip.GzipFile, max_bytes: float) -> bytes:
    data = io.BytesIO()
    while data.tell() <= max_bytes and (chunk := stream.read(1 << 20)):
        data.write(chunk)
    return data.getvalue()


def decode(data: bytes, file: str) -> str:
    """Decode UTF-8, or UTF-16 with a byte-order mark, to text with Unix line endings. Raises ``ConfigError``."""
    import webencodings  # the game's static build reads no files, and lacks it

    remedy = 'save it as "CSV UTF-8"' if file.lower().endswith(".csv") else "save it as UTF-8 text"
    try:
        text: str = webencodings.decode(data, "utf-8", "strict")[0]
    except UnicodeDecodeError as error:
        line = _with_unix_lines(error.object[: error.start].decode(error.encoding)).count("\n") + 1
        raise ConfigError(f"{file}:{line}: is not valid {error.encoding.upper()}: {remedy}") from None
    if "\0" in text:
        line = text.count("\n", 0, text.index("\0")) + 1
        raise ConfigError(f"{file}:{line}: is binary, or UTF-16 without a byte-order mark: {remedy}")
    return _with_unix_lines(text)


def _with_unix_lines(text: str) -> str:
    """Python's ``csv`` on Windows, and its ping, may end a line with two carriage returns."""
    return text.replace("\r\r\n", "\n").replace("\r\n", "\n").replace("\r", "\n") if "\r" in text else text
