"""Hands a stored scenario to the migrations."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from consensus_bench.contract import ConfigError
from consensus_bench.migrations.scenarios import SCENARIO_VERSION, TODAYS_METHOD, migrate_scenario


def check_version(version: Any) -> None:
    """Reject a format version that this release cannot read. None stands for a file without a version."""
    if version is not None and (type(version) is not int or not 1 <= version <= SCENARIO_VERSION):
        raise ConfigError(f"version = {version!r}: this release reads the scenario formats 1 to {SCENARIO_VERSION}")


def upgrade_scenario(data: Mapping[str, Any], path: Path) -> tuple[dict[str, Any], list[str]]:
    """Convert the ``data`` of the scenario file ``path`` to the current format. Also return the notes for the user."""
    check_version(data.get("version"))
    found, is_remeasured = migrate_scenario(data, manifest_beside(path))
    return found, [f"{path} {TODAYS_METHOD}"] if is_remeasured else []


def manifest_beside(path: Path) -> Mapping[str, Any]:
    """The manifest of the run that saved the scenario ``path``. It is empty if there is none, or it is damaged."""
    try:
        manifest = json.loads(path.with_name("manifest.json").read_bytes())
    except (OSError, ValueError, RecursionError):
        return {}
    return manifest if isinstance(manifest, dict) and path.name == "scenario.toml" else {}
