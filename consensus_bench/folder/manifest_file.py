"""Reads and writes ``manifest.json``."""

from pathlib import Path
from typing import Any, Final

import msgspec

from consensus_bench.files.checksums import sealed
from consensus_bench.files.input_records import with_masked_places
from consensus_bench.files.output import check_output, write_atomically
from consensus_bench.files.signatures import MANIFEST
from consensus_bench.migrations.manifests import migrate_manifest
from consensus_bench.scenario.input_names import with_texts, without_directories

SCENARIO_FILE: Final = "scenario.toml"
DEFAULT_LOAD: Final = "has_default_load"
"""This key of a manifest is true if the command chose a rate, because the user gave no load."""
SIZING_LIMITS: Final = "sizing_limits"
"""This key of a manifest has the limits that made the runs longer or more, if any did."""
STUDY_ROW: Final = "study_row"
"""If the run repeats a row of a study, this key of its manifest has the ``study`` and ``where`` that row is."""


class Violation(msgspec.Struct, frozen=True):
    """A violated property, and the command that reproduces it."""

    protocol: str
    seed: int
    purpose: str
    property: str
    detail: str
    replay: str


def write_manifest(folder: Path, manifest: dict[str, Any]) -> None:
    """Write the manifest. It must be written last, because it marks the folder as complete."""
    check_output(folder, MANIFEST)
    violations = with_texts(msgspec.to_builtins(manifest.get("violations")), with_masked_places)
    manifest = without_directories(manifest, manifest.get("scenario", {}))
    if violations:  # their commands must run
        manifest["violations"] = violations
    write_atomically(folder / MANIFEST, msgspec.json.format(msgspec.json.encode(sealed(manifest)), indent=1) + b"\n")


def read_manifest(folder: Path) -> dict[str, Any] | None:
    """The manifest in ``folder`` in today's format, or None if there is none."""
    try:
        stored = msgspec.json.decode((folder / MANIFEST).read_bytes(), type=dict[str, Any])
    except OSError, ValueError, msgspec.MsgspecError:
        return None
    return migrate_manifest(stored)
