"""The files of tables that a program held in memory. A run's folder keeps copies, so that its scenario can move."""

from __future__ import annotations

import re
import shutil
from collections.abc import Callable, Mapping
from hashlib import sha256
from pathlib import Path
from typing import Any, Final

_FOLDER: Final = "tables"
_FILE: Final = re.compile(rf"(?:^|[/\\]){_FOLDER}[/\\]([^/\\]+)-[0-9a-f]{{12}}\.csv$")


def table_file(folder: Path, label: str, content: bytes) -> Path:
    """Return the file of a table below ``folder``. Each content has its own, so an edited table is a new input."""
    return folder / _FOLDER / f"{label}-{sha256(content).hexdigest()[:12]}.csv"


def is_held_table(file: object) -> bool:
    """Whether ``file`` comes from ``table_file``."""
    return isinstance(file, str) and bool(_FILE.search(file))


def with_table_labels(point: Mapping[str, Any]) -> dict[str, Any]:
    """Replace each file of a held table among a study's values by its label."""
    return dict(_replaced(point, lambda file: file[1]))


def copy_tables(settings: Mapping[str, Any], folder: Path) -> None:
    """Copy the held tables that ``settings`` name to a run's ``folder``."""

    def copy(file: re.Match[str]) -> None:
        (folder / _FOLDER).mkdir(exist_ok=True)
        shutil.copy(file.string, folder / _FOLDER)

    _replaced(settings, copy)


def with_copied_tables(settings: Mapping[str, Any], folder: Path) -> dict[str, Any]:
    """Replace each held table that is missing by its copy in ``folder``."""

    def located(file: re.Match[str]) -> str:
        copy = folder / file[0].replace("\\", "/").lstrip("/")
        return str(copy) if copy.is_file() and not Path(file.string).is_file() else file.string

    return dict(_replaced(settings, located))


def _replaced(value: Any, replace: Callable[[re.Match[str]], object]) -> Any:
    if isinstance(value, Mapping):
        return {key: _replaced(item, replace) for key, item in value.items()}
    if isinstance(value, list):
        return [_replaced(item, replace) for item in value]
    file = _FILE.search(value) if isinstance(value, str) else None
    return replace(file) if file else value
