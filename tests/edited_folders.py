"""Lets a test change the tables or the manifest of a run folder, which its checksums would otherwise forbid."""

import json
import shutil
from pathlib import Path


def without_checksums(folder):
    """Make ``folder`` like that of a release whose manifest had no checksums, and return it."""
    file = Path(folder, "manifest.json")
    manifest = json.loads(file.read_bytes())
    file.write_text(json.dumps({key: value for key, value in manifest.items() if key not in ("files", "checksum")}))
    return folder


def editable_copy(folder, target, **options):
    return without_checksums(shutil.copytree(folder, target, **options))
