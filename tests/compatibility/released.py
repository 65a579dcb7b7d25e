"""Loads the fixtures that record.py recorded from each release."""

import json
import tarfile
from functools import cache
from pathlib import Path

import pytest
from click.testing import CliRunner

from consensus_bench.cli import group
from consensus_bench.files.checksums import SEAL, sealed

HERE = Path(__file__).parent
RELEASES = (
    "e1476ae", "7157d31", "0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0", "0.7.0", "0.8.0", "0.9.0", "0.10.0", "0.11.0",
    "0.12.0", "0.13.0", "0.14.0", "0.15.0", "0.16.0", "0.17.0", "0.18.0", "0.19.0",
)  # fmt: skip
"""Oldest first. The first two share the version 0.1.0."""
UNVERSIONED = RELEASES[:2]
"""The releases whose files record neither a format version nor the defaults that they ran with."""
OLDEST_IS_FAST = [RELEASES[0], *(pytest.param(release, marks=pytest.mark.slow) for release in RELEASES[1:])]
"""The releases as parameters of a test that is too costly to repeat for each in the fast tier."""
SNAPSHOTS = {release: json.loads((HERE / f"{release}.json").read_bytes()) for release in RELEASES}


@cache
def files(release):
    with tarfile.open(HERE / f"{release}.tar.xz") as archive:
        return {member.name: archive.extractfile(member).read() for member in archive}


def unpack(release, name, into):
    """Extract the file or folder ``name`` from the archive of ``release``, and return its path."""
    for member, content in files(release).items():
        if not name or f"{member}/".startswith(f"{name}/"):
            (into / release / member).parent.mkdir(parents=True, exist_ok=True)
            (into / release / member).write_bytes(content)
    return into / release / name


def write_manifest(folder, manifest):
    """Store a changed ``manifest`` as its release would have, with a checksum if it had one."""
    (folder / "manifest.json").write_text(json.dumps(sealed(manifest) if SEAL in manifest else manifest))


def invoke(*args):
    """Run a command in this process; ``ConfigError`` and ``PropertyViolated`` are raised."""
    result = CliRunner().invoke(group, [*map(str, args)], catch_exceptions=False, standalone_mode=False)
    result.exit_code = result.exit_code or result.return_value or 0  # like main(), use a returned status
    return result
