"""Reads the file of a finished run. A power loss or an interrupted copy may have damaged it."""

from __future__ import annotations

from multiprocessing import parent_process
from pathlib import Path

import msgspec

from consensus_bench.inputs.notices import warn_once


def read_run[R](file: Path, kind: type[R]) -> R | None:
    """Return the result in ``file``, or None if it is missing or unreadable."""
    try:
        return msgspec.msgpack.decode(file.read_bytes(), type=kind)
    except FileNotFoundError:
        return None
    except msgspec.MsgspecError, ValueError:
        warn_of_damage(file)
        return None


def warn_of_damage(file: Path) -> None:
    """A lab looks at a file before its workers do, so these need not repeat the warning."""
    if parent_process() is None:
        warn_once(f"{file}: cannot be read, so its run counts as unfinished")
