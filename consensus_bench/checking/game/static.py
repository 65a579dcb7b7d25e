"""Builds the game as a static folder, in which Pyodide runs the same Python code in the browser.

Usage: ``python -m consensus_bench.checking.game.static FOLDER``. It downloads from npm and PyPI.
"""

from __future__ import annotations

import argparse
import json
import shutil
import subprocess
import sys
from importlib.metadata import distribution
from importlib.resources import files
from importlib.util import find_spec
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final
from zipfile import ZIP_DEFLATED, ZipFile

from consensus_bench.checking.game.server import page_files
from consensus_bench.contract import ConfigError

_PYODIDE: Final = "pyodide@314.0.8"
_RUNTIME: Final = ("pyodide.mjs", "pyodide.asm.mjs", "pyodide.asm.wasm", "python_stdlib.zip", "pyodide-lock.json")
_PLATFORM: Final = ("--platform", "pyemscripten_2026_0_wasm32", "--python-version", "3.14", "--only-binary", ":all:")
_WHEELS: Final = ("msgspec==0.23.0", "numpy==2.6.0rc1", "simpy==4.1.2", "tomli-w==1.2.0")
"""What the game imports. PyPI has no earlier WebAssembly build of NumPy."""


def _build(out: Path) -> None:
    npm = shutil.which("npm")
    if npm is None:
        raise ConfigError("npm is not installed; it is needed to download Pyodide")
    out.mkdir(parents=True, exist_ok=True)
    with TemporaryDirectory() as name:
        downloads = Path(name)
        _run(npm, "install", "--no-audit", "--no-fund", "--ignore-scripts", "--prefix", name, _PYODIDE)
        _run(*_pip(), "download", "--no-deps", "--dest", name, *_PLATFORM, *_WHEELS)
        wheels = sorted(downloads.glob("*.whl"))
        for file in [*wheels, *(downloads / "node_modules/pyodide" / each for each in _RUNTIME)]:
            shutil.copyfile(file, out / file.name)
    _write_sources(out / "sources.zip")
    _write_page(out, [wheel.name for wheel in wheels])


def _pip() -> list[str]:
    """An environment that uv made has no pip."""
    return [sys.executable, "-m", "pip"] if find_spec("pip") else ["uv", "tool", "run", "pip"]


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
