"""The scenes that a comparison stores, so that its report can be regenerated without a simulation."""

from pathlib import Path
from typing import Any, Final

import msgspec

from consensus_bench.files.known_files import is_generated, known_files
from consensus_bench.files.output import writing
from consensus_bench.folder.files import DEFERRED_FILE, SCENES_FILE
from consensus_bench.folder.manifest_file import read_manifest
from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.migrations.scenes import SCENES_FORMAT, migrate_scenes
from consensus_bench.report.player.scene import Scene

LIVE: Final = "a live run cannot be repeated step by step; view its folder simulated/ instead"


class StoredScenes(msgspec.Struct):
    """The contents of ``scenes.json``. ``notes`` say why scenes are missing, and ``run`` identifies the results."""

    scenes: list[Scene] = []
    notes: list[str] = []
    run: str = ""
    format: int = SCENES_FORMAT


def _identity(folder: Path) -> str:
    manifest = Manifest.of(read_manifest(folder) or {})
    return f"{manifest.code.sha256} {manifest.runs}"


def save_scenes(folder: Path, scenes: StoredScenes) -> None:
    """Write ``scenes.json``."""
    with writing(folder, obsolete=[DEFERRED_FILE]) as stage:
        (stage / SCENES_FILE).write_bytes(msgspec.json.encode(msgspec.structs.replace(scenes, run=_identity(folder))))


def read_scenes(folder: Path) -> StoredScenes | None:
    """Read ``scenes.json``, or return None if it is missing, damaged or left over from other results."""
    known = known_files(folder)
    if SCENES_FILE in known and not is_generated(folder, SCENES_FILE, known):
        return None
    try:
        stored = migrate_scenes(msgspec.json.decode((folder / SCENES_FILE).read_bytes(), type=dict[str, Any]))
        found = msgspec.convert(stored, StoredScenes, str_keys=True)
    except OSError, LookupError, TypeError, ValueError, AttributeError, RecursionError, msgspec.MsgspecError:
        return None
    return found if (found.format, found.run) == (SCENES_FORMAT, _identity(folder)) else None
