"""Reads the file of a table within the size limit, and cleans up pasted text."""

import re
import unicodedata
from importlib.resources.abc import Traversable
from typing import Final

from consensus_bench.contract import ConfigError
from consensus_bench.files.reading import decode, read_unpacked

MAX_BYTES: Final = 256 << 20
"""The maximum file size after decompression."""
_COLOUR: Final = re.compile(r"\x1b\[[\d;]*[mK]")
_INVISIBLE: Final = re.compile(r"[\u200b\u200e\u200f\u2060\ufeff\xad]")
_OTHER_SPACE: Final = re.compile(r"[\xa0\u2000-\u200a\u202f\u3000]")
_FOOTNOTE: Final = re.compile(r"(?<=\d)[⁰¹²³⁴-⁹]+")
"""Normalization would turn these marks into extra digits."""


def read_bytes(file: Traversable) -> bytes:
    """The content of ``file``, decompressed if it is packed."""
    data = read_unpacked(file, MAX_BYTES)
    check_size(len(data), str(file))
    return data


def check_size(size: int, name: str) -> None:
    if size > MAX_BYTES:
        raise ConfigError(f"{name}: more than {MAX_BYTES >> 20} MiB uncompressed: aggregate or filter the table")


def read_text(file: Traversable) -> str:
    return decoded(read_bytes(file), str(file))


def decoded(data: bytes, name: str) -> str:
    return normalized(decode(data, name))


def visible(text: str) -> str:
    """Strip terminal colours and invisible characters, and make all spaces ordinary ones."""
    text = _COLOUR.sub("", text)
    return text if text.isascii() else _OTHER_SPACE.sub(" ", _INVISIBLE.sub("", text))


def normalized(text: str) -> str:
    """Like ``visible``, but also unify equivalent characters, such as µ and μ, and drop footnote marks after digits."""
    text = visible(text)
    if text.isascii():
        return text
    return unicodedata.normalize("NFKC", _FOOTNOTE.sub("", text)).replace("\u2212", "-")
