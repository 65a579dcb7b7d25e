"""Masks the directories in a stored path, so that this machine finds them again and no reader learns their names.

A mask has 12 bits of the name's hash. That tells a directory from its siblings, but fits countless other names too.
"""

import os
import re
from hashlib import sha256
from pathlib import Path
from typing import Final

_MASK: Final = re.compile(r"_[0-9a-f]{3}_")
_KIND_OF_HOST: Final = re.compile(r"^[\w-]{2,}[:@](?=\.\./)")
_NAMELESS: Final = re.compile(rf"\.{{0,2}}|[A-Za-z]:|{_MASK.pattern}")


def masked(directory: str) -> str:
    """Replace each name in ``directory``, a path with forward slashes, by its mask."""
    return "/".join(part if _NAMELESS.fullmatch(part) else _mask(part) for part in directory.split("/"))


def has_masks(name: str) -> bool:
    """Whether a directory in the file's ``name`` is masked."""
    return any(map(_MASK.fullmatch, name.split("/")[:-1]))


def unmasked(name: str, start: Path = Path()) -> str:
    """Restore the directories of a file's ``name``, which leads from ``start``. It stays unless exactly one way fits.

    It may be part of a setting, as in ``exec:PATH``, ``PATH:Class`` or ``PATH#member``.
    """
    path = _KIND_OF_HOST.sub("", name)
    if not has_masks(path):
        return name

    *directories, last = path.split("/")
    ways = [""]
    for part in directories:
        ways = [f"{way}{each}/" for way in ways for each in _fitting(start / way, part)]
    if len(ways) > 1:
        ways = [way for way in ways if os.path.lexists(start / way / re.split("[:#]", last)[0])]
    return name.removesuffix(path) + ways[0] + last if len(ways) == 1 else name


def _fitting(directory: Path, part: str) -> list[str]:
    if not _MASK.fullmatch(part):
        return [part]
    try:
        return [entry.name for entry in directory.iterdir() if part in (entry.name, _mask(entry.name))]
    except OSError:
        return []


def _mask(name: str) -> str:
    return f"_{sha256(os.fsencode(name)).hexdigest()[:3]}_"
