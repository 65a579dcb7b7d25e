"""Hands a stored scenario to the migrations."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from consensus_bench.contract import ConfigError
from consensus_bench.migrations.scenarios import SCENARIO_VERSION, migrate_scenario


def _check_version(version: Any) -> None:
    """Reject a format version that this release cannot read. None stands for a file without a version."""
    if version is not None and (type(version) is not int or not 1 <= version <= SCENARIO_VERSION):
        raise ConfigError(f"version = {version!r}: this release reads the scenario formats 1 to {SCENARIO_VERSION}")


def upgrade_scenario(data: Mapping[str, Any], path: Path) -> tuple[dict[str, Any], list[str]]:
    """Convert the ``data`` of the scenario file ``path`` to the current format. Also return the notes for the user."""
    _check_version(data.get("version"))
    found, notes = migrate_scenario(data, manifest_beside(path))
    return found, [f"{path} {note}" for note in notes]


def in_current_format(data: Mapping[str, Any]) -> dict[str, Any]:
    """Convert settings that a program passes. They are current unless they state a ``version``."""
    _check_version(data.get("version"))
    return migrate_scenario(data).data if "version" in data else dict(data)


def manifest_beside(path: Path) -> Mapping[str, Any]:
    """The manifest of the run that saved the scenario ``path``. It is empty if there is none, or it is damaged."""
    try:
        manifest = json.loads(path.with_name("manifest.json").read_bytes())
    except (OSError, ValueError, RecursionError):
        return {}
    return manifest if isinstance(manifest, dict) and path.name == "scenario.toml" else {}
