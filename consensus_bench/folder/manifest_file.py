"""Reads and writes ``manifest.json``."""

from __future__ import annotations

from pathlib import Path
from typing import Any, Final

import msgspec

from consensus_bench.contract.output import check_output, write_atomically
from consensus_bench.experiments.config.input_names import without_copied_paths
from consensus_bench.migrations.manifests import migrate_manifest

MANIFEST: Final = "manifest.json"


def write_manifest(folder: Path, manifest: dict[str, Any]) -> None:
    """Write the manifest. It must be written last, because it marks the folder as complete."""
    check_output(folder, MANIFEST)
    manifest = without_copied_paths(manifest, manifest.get("scenario", {}))
    write_atomically(folder / MANIFEST, msgspec.json.format(msgspec.json.encode(manifest), indent=1) + b"\n")


def read_manifest(folder: Path) -> dict[str, Any] | None:
    """The manifest in ``folder`` in today's format, or None if there is none."""
    try:
        stored = msgspec.json.decode((folder / MANIFEST).read_bytes(), type=dict[str, Any])
    except (OSError, ValueError, msgspec.MsgspecError):
        return None
    return migrate_manifest(stored)
