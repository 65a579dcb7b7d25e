"""Builds the game as a static folder, in which Pyodide runs the same Python code in the browser.

Usage: ``python -m consensus_bench.checking.game.static FOLDER``. It downloads from npm and PyPI.
"""

import argparse
import hashlib
import json
import shutil
import subprocess
import sys
import tarfile
from importlib.metadata import distribution
from importlib.resources import files
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final
from zipfile import ZIP_DEFLATED, ZipFile

from consensus_bench.checking.game.server import page_files
from consensus_bench.contract import ConfigError

_PYODIDE: Final = "pyodide@314.0.8"
_PYODIDE_SHA256: Final = "9a52704e0ae5b07aaacb8e4fed9f1658e8024694a078695ea45ac79dee4cefcb"
_RUNTIME: Final = ("pyodide.mjs", "pyodide.asm.mjs", "pyodide.asm.wasm", "python_stdlib.zip", "pyodide-lock.json")
_PLATFORM: Final = ("--platform", "pyemscripten_2026_0_wasm32", "--python-version", "3.14", "--only-binary", ":all:")
_WHEELS: Final = {
    "msgspec==0.23.0": "1836f50ad87e7c56600b648a1b75c3bbcce62835cb1f489435fc5fee8d068831",
    "numpy==2.6.0": "25d2d483a1f15de63ea4a840f2ba0995bcf6e752a51394d67d3460632022a7fc",
    "simpy==4.1.2": "43071f84b6512c9b4fcb33ef057f240ccb1d1f3b263f9b4f9229d072e310b372",
    "tomli-w==1.2.0": "188306098d013b691fcadc011abd66727d3c414c571bb01b1a174ba8c983cf90",
}
"""What the game imports, with the SHA-256 of its wheel."""


def _build(out: Path) -> None:
    npm = shutil.which("npm")
    if npm is None:
        raise ConfigError("npm is not installed; it is needed to download Pyodide")
    with TemporaryDirectory() as name:
        downloads = Path(name)
        _run(npm, "pack", "--ignore-scripts", "--pack-destination", name, _PYODIDE)
        _run(sys.executable, "-m", "pip", "download", "--no-deps", "--dest", name, *_PLATFORM, *_WHEELS)
        for file in downloads.iterdir():
            if hashlib.sha256(file.read_bytes()).hexdigest() not in (_PYODIDE_SHA256, *_WHEELS.values()):
                raise ConfigError(f"the download {file.name} does not have its pinned SHA-256 hash")
        out.mkdir(parents=True, exist_ok=True)
        wheels = sorted(downloads.glob("*.whl"))
        for file in wheels:
            shutil.copyfile(file, out / file.name)
        with tarfile.open(next(downloads.glob("*.tgz"))) as archive:
            for each in _RUNTIME:
                member = archive.extractfile(f"package/{each}")
                assert member is not None
                (out / each).write_bytes(member.read())
    _write_sources(out / "sources.zip")
    _write_page(out, [wheel.name for wheel in wheels])


def _run(*command: str) -> None:
    done = subprocess.run(command, capture_output=True, text=True)
    if done.returncode:
        raise ConfigError(f"the download failed: {' '.join(command)}\n{done.stderr.strip()}")


def _write_sources(file: Path) -> None:
    with ZipFile(file, "w", ZIP_DEFLATED) as archive:
        sources = {}
        for package in ("consensus_bench", "consensus_bench.protocols"):  # the second may be a symbolic link
            folder = Path(str(files(package)))
            for path in folder.rglob("*.py"):
                sources["/".join([*package.split("."), *path.relative_to(folder).parts])] = path
        for name, path in sorted(sources.items()):
            archive.write(path, name)
        installed = distribution("consensus-bench")
        for name in ("METADATA", "entry_points.txt"):  # protocols are found by their entry points
            archive.writestr(f"consensus_bench-{installed.version}.dist-info/{name}", installed.read_text(name) or "")


def _write_page(out: Path, wheels: list[str]) -> None:
    worker = (files("consensus_bench.checking.game") / "page/worker.js").read_text(encoding="utf-8")
    texts = {address.lstrip("/") or "index.html": text for address, (_, text) in page_files("worker.js").items()}
    texts["worker.js"] = f"const WHEELS = {json.dumps(wheels)};\n{worker}"
    for name, text in texts.items():
        (out / name).write_text(text, encoding="utf-8")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    folder = parser.parse_args().folder
    try:
        _build(folder)
    except (ConfigError, OSError) as error:
        parser.exit(2, f"error: {error}\n")
    print(f"Publish {folder} on any web server, or try it: python -m http.server --bind 127.0.0.1 --directory {folder}")
