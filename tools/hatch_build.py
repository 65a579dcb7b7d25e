"""The build hook that puts the manual into the wheel, because help texts and reports refer to its pages.

A wheel has another layout than the repository and lacks results/, so the links of the pages are rewritten.

If the environment variable ``CONSENSUS_BENCH_ENGINE`` names the folder of a compiled engine, as in ``make wheel``, the
wheel contains that engine and is specific to this platform and Python version.
"""

from __future__ import annotations

import json
import os
import posixpath
import re
import shutil
import tempfile
from hashlib import sha256
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

COPIED = {
    "docs": "consensus_bench/_manual/docs",
    "README.md": "consensus_bench/_manual/README.md",
    "CHANGELOG.md": "consensus_bench/_manual/CHANGELOG.md",
    "CONTRIBUTING.md": "consensus_bench/_manual/CONTRIBUTING.md",
    "topologies": "consensus_bench/_topologies",
}
"""What this hook adds to the wheel, and where."""
PLACES = COPIED | {"protocols": "consensus_bench/protocols", "consensus_bench": "consensus_bench"}
LINK = re.compile(r"!?\[(?P<text>[^\[\]]*)\]\((?!https?:)(?P<target>[^)#\s]+)(?P<anchor>#[^)\s]*)?\)")


def place_in_wheel(path: str) -> str | None:
    """Return where the wheel has the repository's ``path``, or None if it lacks it."""
    top, slash, rest = path.partition("/")
    return PLACES[top] + slash + rest if top in PLACES else None


def relinked(page: str, text: str) -> str:
    """Return the ``text`` of ``page`` for the wheel. A link to a file that it lacks becomes that file's path."""
    folder = posixpath.dirname(place_in_wheel(page) or page)

    def rewrite(link: re.Match[str]) -> str:
        path = posixpath.normpath(posixpath.join(posixpath.dirname(page), link["target"]))
        place = place_in_wheel(path)
        if place is None:
            return f"{link['text']} (`{path}` in the repository)"
        return link[0].replace(f"]({link['target']}", f"]({posixpath.relpath(place, folder)}")

    return LINK.sub(rewrite, text)


def add_engine(engine: Path, package: Path, build_data: dict[str, Any]) -> None:
    """Add the build in the folder ``engine``, which must come from the sources in ``package``."""
    manifest = json.loads((engine / "build.json").read_bytes())
    for source, digest in manifest["sources"].items():
        if sha256((package / source).read_bytes()).hexdigest() != digest:
            raise ValueError(f"{source} has changed since {engine} was compiled")
    for name in ("__init__.py", "build.json", *manifest["sizes"]):
        build_data["force_include"][str(engine / name)] = f"{engine.name}/{name}"
    build_data["dependencies"].append("mypy-extensions>=1.0")  # compiled modules import it; it does not need mypy
    build_data.update(pure_python=False, infer_tag=True)


class ManualHook(BuildHookInterface):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        self._staging = tempfile.TemporaryDirectory()
        staged = Path(self._staging.name)
        for name, place in COPIED.items():
            source = Path(self.root, name)
            if source.is_dir():
                shutil.copytree(source, staged / name, ignore=shutil.ignore_patterns("__pycache__"))
            else:
                shutil.copy(source, staged / name)
            build_data["force_include"][str(staged / name)] = place
        for page in staged.rglob("*.md"):
            text = relinked(page.relative_to(staged).as_posix(), page.read_text(encoding="utf-8"))
            page.write_text(text, encoding="utf-8")
        if engine := os.environ.get("CONSENSUS_BENCH_ENGINE"):
            add_engine(Path(engine).resolve(), Path(self.root, "consensus_bench"), build_data)

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        self._staging.cleanup()
