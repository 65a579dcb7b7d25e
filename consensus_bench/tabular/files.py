"""Reads files, handling compression, encodings, line endings and the size limit."""

from __future__ import annotations

import codecs
import gzip
import io
import re
import unicodedata
import zlib
from contextlib import suppress
from importlib.resources.abc import Traversable
from typing import IO, Final

from consensus_bench.contract import ConfigError

MAX_BYTES: Final = 256 << 20
"""The maximum file size after decompression."""
_COLOUR: Final = re.compile(r"\x1b\[[\d;]*[mK]")
_IGNORED_CHARACTERS: Final = re.compile(r"[\u200b\u200e\u200f\u2060\ufeff\xad]|(?<=\d)[¹²³⁴-⁹]")
"""Matches invisible characters, and footnote marks that normalization would turn into extra digits."""


def read_bytes(file: Traversable) -> bytes:
    """The content of ``file``, decompressed if it is gzip."""
    try:
        with file.open("rb") as stream:
            data = _read_limited(stream, str(file))
        return (
            _read_limited(gzip.GzipFile(fileobj=io.BytesIO(data)), str(file)) if data.startswith(b"\x1f\x8b") else data
        )
    except (gzip.BadGzipFile, EOFError, zlib.error) as error:
        raise ConfigError(f"{file}: is a damaged gzip file ({error})") from error
    except OSError as error:
        raise ConfigError(f"{file}: cannot be read ({error.strerror})") from error


def _read_limited(stream: IO[bytes] | gzip.GzipFile, name: str) -> bytes:
    data = io.BytesIO()
    while chunk := stream.read(1 << 20):
        data.write(chunk)
        check_size(data.tell(), name)
    return data.getvalue()


def check_size(size: int, name: str) -> None:
    if size > MAX_BYTES:
        raise ConfigError(f"{name}: more than {MAX_BYTES >> 20} MiB uncompressed: aggregate or filter the table")


def read_text(file: Traversable) -> str:
    """Read ``file`` as text. See ``decoded`` for the supported encodings."""
    return decoded(read_bytes(file), str(file))


def decoded(data: bytes, name: str) -> str:
    """Decode UTF-8, UTF-16 with a byte-order mark, or Windows-1252 to normalized text with Unix line endings."""
    utf16 = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    for encoding in ("utf-16",) if utf16 else ("utf-8-sig", "cp1252"):
        with suppress(UnicodeDecodeError):
            text = data.decode(encoding)
            if "\0" not in text:
                return normalized(re.sub(r"\r{1,2}\n|\r", "\n", text) if "\r" in text else text)
    raise ConfigError(f"{name}: is neither text nor a spreadsheet: save it as CSV in UTF-8")


def normalized(text: str) -> str:
    """Strip terminal colours and normalize equivalent characters, such as µ and μ."""
    text = _COLOUR.sub("", text)
    if text.isascii():
        return text
    return unicodedata.normalize("NFKC", _IGNORED_CHARACTERS.sub("", text)).replace("\u2212", "-")
