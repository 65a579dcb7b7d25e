"""Finds the columns that an earlier run took from its trace. Up to 0.18.0, their titles alone decided."""

import json
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Final

_ROLES: Final = ("size", "site", "count")
_COLUMNS: Final = re.compile(r"(?<!unused )columns: (\w+ = [^;]*)")
_NEXT_ROLE: Final = re.compile(rf", (?=(?:{'|'.join(_ROLES)}) = )")


def recorded_columns(folder: Path, trace: str) -> dict[str, str]:
    """Return the ``optional_columns`` of the file ``trace`` according to the manifest in ``folder``."""
    try:
        manifest = json.loads((folder / "manifest.json").read_bytes())
        lines = manifest.get("workload_reading") or manifest["setup"]["workload_reading"]
        return optional_columns(line for line in lines if line.startswith(f"{trace}: "))
    except OSError, ValueError, RecursionError, LookupError, TypeError, AttributeError:
        return {}


def optional_columns(notes: Iterable[str]) -> dict[str, str]:
    """Return the settings that select the optional columns as ``notes`` state them. Unclear notes give none."""
    stated = {found[1] for note in notes if (found := _COLUMNS.search(note))}
    if len(stated) != 1:
        return {}
    titles = dict(part.split(" = ", 1) for part in _NEXT_ROLE.split(stated.pop())[1:])
    return {f"{role}_column": titles.get(role, "none") for role in _ROLES}
