"""Checksums of files, and of JSON documents that hold their own."""

from collections.abc import Collection, Mapping
from hashlib import file_digest, sha256
from pathlib import Path
from typing import Any, Final

import msgspec

SEAL: Final = "checksum"
"""The key under which a document holds its checksum."""
_UNCOVERED: Final = (SEAL, "created", "wall_seconds")
"""Without the times, equal results have equal checksums."""


def sha256_of(path: Path) -> str:
    """Return the checksum of a file."""
    with path.open("rb") as file:
        return file_digest(file, "sha256").hexdigest()


def matches(path: Path, checksums: Collection[str]) -> bool:
    """Whether ``path`` is a file with one of the ``checksums``, or was before Git converted its line endings."""
    return path.is_file() and (sha256_of(path) in checksums or _sha256_with_lf(path) in checksums)


def _sha256_with_lf(path: Path) -> str:
    digest = sha256()
    with path.open("rb") as file:
        for line in file:
            digest.update(line.replace(b"\r\n", b"\n"))
    return digest.hexdigest()


def sealed(document: Mapping[str, Any]) -> dict[str, Any]:
    """Add its own checksum to a JSON ``document``. It covers the values, and not their layout."""
    covered = {key: value for key, value in document.items() if key not in _UNCOVERED}
    as_read = msgspec.json.decode(msgspec.json.encode(covered))
    return {**document, SEAL: sha256(msgspec.json.encode(as_read)).hexdigest()}


def is_intact(document: Mapping[str, Any]) -> bool:
    """Whether a ``sealed`` document still has its values."""
    return bool(document.get(SEAL) == sealed(document)[SEAL])
