"""Reads the files that users supply: the one place that unpacks them and turns bytes into text."""

import io
import re
from importlib import import_module
from pathlib import Path
from typing import IO, TYPE_CHECKING, Final

from consensus_bench.contract.errors import ConfigError

if TYPE_CHECKING:
    from importlib.resources.abc import Traversable

_PACKINGS: Final = {
    "gzip": re.compile(rb"\x1f\x8b"),
    "bz2": re.compile(rb"BZh[1-9](?:1AY&SY|\x17rE8P\x90)"),
    "lzma": re.compile(rb"\xfd7zXZ\0"),
    "zstd": re.compile(rb"\x28\xb5\x2f\xfd|[\x50-\x5f]\x2a\x4d\x18"),
}
"""The modules of ``compression``, and how their files start. A pipe has no suffix to tell."""
_PACKED_SUFFIX: Final = re.compile(r"\.(?:gz|bz2|xz|zstd?)$", re.I)
_MAX_HELD_BYTES: Final = 1 << 30
_held: Final[dict[Path, bytes]] = {}


def hold(file: Path, content: bytes) -> None:
    """Let this process read ``content`` as ``file``, which is never written. The oldest contents make room."""
    _held.pop(file, None)
    _held[file] = content
    while sum(map(len, _held.values())) > max(_MAX_HELD_BYTES, len(content)):
        del _held[next(iter(_held))]


def is_held(file: Traversable) -> bool:
    """Whether ``file`` exists only in this process."""
    return file in _held


def opened(file: Traversable) -> IO[bytes]:
    """Open a file on disk, or one that is held. Raises ``OSError``."""
    return io.BytesIO(_held[file]) if isinstance(file, Path) and is_held(file) else file.open("rb")


def unpacked_name(name: str) -> str:
    """Return ``name`` without a suffix such as ".gz"."""
    return _PACKED_SUFFIX.sub("", name)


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
    """The content of a file or pipe, decompressed if it is gzip, bzip2, xz or zstd.

    Reading stops soon after ``max_bytes``, so the caller must refuse a longer result.
    """
    try:
        with opened(file) as stream:
            data = _read_beginning(stream, max_bytes)
    except OSError as error:
        raise ConfigError(f"{file}: cannot be read: {error.strerror}") from None

    packing = next((name for name, start in _PACKINGS.items() if start.match(data)), "")
    if not packing or len(data) > max_bytes:
        return data
    try:
        with import_module(f"compression.{packing}").open(io.BytesIO(data)) as stream:
            return _read_beginning(stream, max_bytes)
    except Exception as error:  # each module has errors of its own, and a Python may be built without one
        raise ConfigError(f"{file}: cannot be unpacked as {packing} ({error})") from None


def _read_beginning(stream: IO[bytes], max_bytes: float) -> bytes:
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
        if error.encoding == "utf-8" and b"\0" in data:
            raise ConfigError(f"{file}: is binary: unpack it, or {remedy}") from None
        line = _with_unix_lines(error.object[: error.start].decode(error.encoding)).count("\n") + 1
        raise ConfigError(f"{file}:{line}: is not valid {error.encoding.upper()}: {remedy}") from None
    if "\0" in text:
        line = text.count("\n", 0, text.index("\0")) + 1
        raise ConfigError(f"{file}:{line}: is binary, or UTF-16 without a byte-order mark: {remedy}")
    return _with_unix_lines(text)


def _with_unix_lines(text: str) -> str:
    """Python's ``csv`` on Windows, and its ping, may end a line with two carriage returns."""
    return text.replace("\r\r\n", "\n").replace("\r\n", "\n").replace("\r", "\n") if "\r" in text else text
