"""Finds the copies of whole input files, which folders had before they recorded only the simulated values.

A folder of 0.17.0 has the file ``data/pings.csv`` as ``tables/copy-of/data/pings.csv``, or only its checksum if it was
large. Folders from 0.15.0 to 0.17.0 have each data frame as ``tables/LABEL-HASH.csv``.
"""

import os
import re
from pathlib import Path
from typing import Final
from urllib.parse import unquote

_COPIES: Final = "tables/copy-of"
_STAND_IN: Final = f"{_COPIES}/./"
_ESCAPES: Final = {"%": "%25", "..": "%2E%2E", ":": "%3A", "~": "%7E", "\\": "/"}
_FRAME: Final = re.compile(r"tables[/\\]([^/\\]+-[0-9a-f]{12}\.csv)$")


def copy_of(name: str, folder: str) -> str:
    """Return a setting that reads the copy of the input ``name`` in ``folder``, or "" if there is none."""
    copy = _copy(name, folder)
    exists = any(map(os.path.exists, (copy, copy.rpartition("#")[0])))  # a profile may end in #MEMBER
    return copy if exists else ""


def copied_name(name: str) -> str:
    """Return the name of the input whose copy is ``name``, or else ``name``."""
    _, marker, escaped = name.partition(_STAND_IN)
    return copied_name(unquote(escaped)) if marker else name


def checksum_in_place_of_copy(name: str, folder: str) -> str:
    """Return the SHA-256 of an input that was too large to be copied, or ""."""
    try:
        return Path(f"{_copy(name, folder)}.sha256").read_text(encoding="utf-8")[:64]
    except OSError, ValueError:
        return ""


def _copy(name: str, folder: str) -> str:
    if frame := _FRAME.search(name):
        return f"{folder}/tables/{frame[1]}"
    for part, escape in _ESCAPES.items():
        name = name.replace(part, escape)
    return f"{folder}/{_STAND_IN}{name}"
