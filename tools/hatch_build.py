"""The hooks that make the package's description and put the manual into the wheel.

The description is README.md. Its links lead to the repository that the environment variable
``CONSENSUS_BENCH_REPOSITORY`` names, and are left out without it.

Help texts and reports refer to the manual's pages. A wheel has another layout than the repository and lacks results/,
so the links of the pages are rewritten.

If the environment variable ``CONSENSUS_BENCH_ENGINE`` names the folder of a compiled engine, as in ``make wheel``, the
wheel contains that engine and is specific to this platform and Python version.
"""

import json
import os
import posixpath
import re
import shutil
import subprocess
import tempfile
from hashlib import sha256
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface
from hatchling.metadata.plugin.interface import MetadataHookInterface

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


def description(readme: str, repository: str, revision: str) -> str:
    """Return ``readme`` with links to a revision of the repository. Without one, only the links' texts remain."""

    def rewrite(link: re.Match[str]) -> str:
        is_image = link[0].startswith("!")
        if not repository:
            return "" if is_image else link["text"]
        if is_image:
            return f"![{link['text']}]({repository}/raw/{revision}/{link['target']})"
        return f"[{link['text']}]({repository}/blob/{revision}/{link['target']}{link['anchor'] or ''})"

    return LINK.sub(rewrite, readme)


def _revision(root: Path) -> str:
    """Return the commit that is built, or HEAD for sources that are not a clone."""
    if not (root / ".git").exists():
        return "HEAD"
    return subprocess.check_output(["git", "rev-parse", "HEAD"], cwd=root, text=True).strip()


class DescriptionHook(MetadataHookInterface):
    def update(self, metadata: dict[str, Any]) -> None:
        repository = os.environ.get("CONSENSUS_BENCH_REPOSITORY", "").rstrip("/").removesuffix(".git")
        if repository and not re.fullmatch(r"https://[^\s@()#?]+", repository):
            raise ValueError("CONSENSUS_BENCH_REPOSITORY must have the form https://HOST/OWNER/NAME")
        root = Path(self.root)
        revision = _revision(root) if repository else ""
        text = description((root / "README.md").read_text(encoding="utf-8"), repository, revision)
        metadata["readme"] = {"content-type": "text/markdown", "text": text}
        metadata["urls"] = {}
        if repository:
            metadata["urls"] = {
                "Source": repository,
                "Documentation": f"{repository}/blob/{revision}/docs/README.md",
                "Changelog": f"{repository}/blob/{revision}/CHANGELOG.md",
            }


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
