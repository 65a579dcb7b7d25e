"""Builds a shipped host into the user's cache, against its pinned library, another version or a local checkout."""

import os
import platform
import re
import shutil
import subprocess
import sys
import tempfile
import time
import tomllib
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from hashlib import sha256
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgspec
from filelock import FileLock, Timeout

from consensus_bench.contract import ConfigError
from consensus_bench.hosted.process import guarded, require_posix

SOURCES: Final = Path(__file__).parent / "hosts"
_SHARED: Final = "common"
"""The folder of the crate that the Rust hosts share."""
_PROGRESS_S: Final = 15
_COMPILING: Final = re.compile(r"^(?: +Compiling )?([\w./-]+)(?: v\d.*)?$", re.MULTILINE)
"""The line that ``cargo build`` or ``go build -v`` prints for each package."""
_ENVIRONMENT: Final = {"GOWORK": "off", "CGO_ENABLED": "0", "CARGO_TERM_COLOR": "never"}
_TOOLS: Final = {
    "go": ("/usr/local/go/bin", "Go 1.27 or newer (https://go.dev/dl)"),
    "cargo": ("~/.cargo/bin", "Rust 1.100 or newer (https://rustup.rs)"),
}


class Recipe(NamedTuple):
    """What to build: the host in ``SOURCES / host``, whose dependency ``library`` is pinned unless one of ``version``
    and ``checkout`` is given."""

    host: str
    library: str
    version: str = ""
    checkout: Path | None = None

    @property
    def tool(self) -> str:
        """The name of the build tool."""
        return "go" if manifest_of(self.host) == "go.mod" else "cargo"


def manifest_of(host: str) -> str:
    """Return the name of the file that declares the package of ``host``, and that of its library."""
    return "go.mod" if (SOURCES / host / "go.mod").exists() else "Cargo.toml"


def find_tool(name: str) -> str | None:
    """Return the path of ``go`` or ``cargo``, from the PATH or else the folder that its installer uses."""
    return shutil.which(name) or shutil.which(name, path=os.path.expanduser(_TOOLS[name][0]))  # noqa: PTH111


def built(recipe: Recipe) -> tuple[Path, str]:
    """Return the host's program and its library's version. Builds the host unless the cache has it."""
    require_posix()
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache").absolute() / "consensus-bench" / "hosts"
    try:
        folder = cache / f"{recipe.host}-{_digest(recipe)}"
    except OSError as error:
        raise ConfigError(f"lib-{recipe.host}: cannot read {error.filename}: {error.strerror}") from error
    program = folder / "host"
    version = folder / "version"
    try:
        if not (program.exists() and version.exists()):
            if (tool := find_tool(recipe.tool)) is None:
                raise ConfigError(f"lib-{recipe.host} is built on first use: install {_TOOLS[recipe.tool][1]}")
            folder.mkdir(parents=True, exist_ok=True)
            with _locked(FileLock(folder / "lock"), recipe.host):
                if not (program.exists() and version.exists()):
                    _build(recipe, tool, folder)
        return program, version.read_text(encoding="utf-8")
    except OSError as error:
        raise ConfigError(
            f"lib-{recipe.host}: cannot be built in {cache}: {error.strerror}; XDG_CACHE_HOME selects the cache"
        ) from error


def _locked(lock: FileLock, host: str) -> AbstractContextManager[object]:
    try:
        return lock.acquire(timeout=0)
    except Timeout:
        _say(f"waiting for another process that builds lib-{host}")
        return lock.acquire()


def _say(text: str) -> None:
    print(f"note: {text}", file=sys.stderr, flush=True)


def _folders(recipe: Recipe) -> list[Path]:
    shared = SOURCES / _SHARED
    return [SOURCES / recipe.host, *([shared] if recipe.tool == "cargo" and shared.exists() else [])]


def _files(folder: Path) -> Iterator[Path]:
    """Yield the files below ``folder`` in a fixed order, without hidden ones and Cargo's output."""
    for path in sorted(folder.iterdir()):
        if path.name.startswith(".") or path.name == "target":
            continue
        if path.is_file():
            yield path
        elif path.is_dir() and not path.is_symlink():
            yield from _files(path)


def _digest(recipe: Recipe) -> str:
    digest = sha256(f"{sys.platform} {platform.machine()} {recipe.version}".encode())
    for folder in (*_folders(recipe), *filter(None, [recipe.checkout])):
        for file in _files(folder):
            if folder != recipe.checkout or file.name.endswith((".go", "go.mod", ".rs", "Cargo.toml", ".proto")):
                digest.update(bytes(file.relative_to(folder)) + sha256(file.read_bytes()).digest())
    return digest.hexdigest()[:16]


def _build(recipe: Recipe, tool: str, folder: Path) -> None:
    wanted = recipe.checkout or recipe.version
    title = f"lib-{recipe.host}" + (f"@{wanted}" if wanted else "")
    _say(f"building {title} with {recipe.tool}, once, in {folder}")
    log = folder / "build.log"
    work = folder / "work"
    started = time.monotonic()
    log.write_bytes(b"")
    shutil.rmtree(work, ignore_errors=True)
    for source in _folders(recipe):
        for file in _files(source):
            copy = work / file.relative_to(SOURCES)
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_bytes(file.read_bytes())

    def run(*arguments: str, packages: int = 0) -> str:
        with log.open("ab") as errors, tempfile.TemporaryFile() as output:
            streams = {"stdin": subprocess.DEVNULL, "stdout": output, "stderr": errors}
            with guarded([tool, *arguments], cwd=work / recipe.host, env=os.environ | _ENVIRONMENT, **streams) as child:
                while not _ends(child):
                    _say(f"still building {title} after {time.monotonic() - started:.0f} s: {_progress(log, packages)}")
            if child.returncode:
                raise ConfigError(f"{title}: {recipe.tool} {arguments[0]} failed: {_cause(log)}; see {log}")
            output.seek(0)
            return output.read().decode().strip()

    program, version = (_with_go if recipe.tool == "go" else _with_cargo)(recipe, work / recipe.host, run)
    (folder / "version").write_text("(local checkout)" if recipe.checkout else version, encoding="utf-8")
    program.replace(folder / "host")
    shutil.rmtree(work)


def _ends(child: subprocess.Popen[bytes]) -> bool:
    try:
        child.wait(_PROGRESS_S)
    except subprocess.TimeoutExpired:
        return False
    return True


def _progress(log: Path, packages: int) -> str:
    """Describe how far a build of at most ``packages`` has come. Those that its tool has cached are not counted."""
    text = log.read_text(errors="replace")
    if started := _COMPILING.findall(text):
        return f"compiling {started[-1]}, package {len(started)} of at most {max(packages, len(started))}"
    return "fetching its dependencies"


def _cause(log: Path) -> str:
    lines = [line.strip() for line in log.read_text(errors="replace").replace(":\n", ": ").splitlines() if line.strip()]
    errors = [line for line in lines if re.match(r"error|\S+\.go:\d+|go: (?!downloading|added|\w+graded)", line)]
    return errors[0] if errors else "".join(lines[-1:])


def _with_go(recipe: Recipe, source: Path, run: Callable[..., str]) -> tuple[Path, str]:
    if recipe.checkout:
        run("mod", "edit", f"-replace={recipe.library}={recipe.checkout}")
    elif recipe.version:
        run("mod", "edit", f"-require={recipe.library}@v{recipe.version}")
    mode = "-mod=mod" if recipe.checkout or recipe.version else "-mod=readonly"
    # Before release 3.7, etcd's library generated its message types with gogo/protobuf, which gave them another API.
    tags = "-tags=gogo" if "github.com/gogo/protobuf" in run("list", mode, "-deps", recipe.library) else "-tags="
    packages = len(run("list", mode, "-buildvcs=false", tags, "-deps", ".").split())
    run("build", mode, "-v", "-trimpath", "-buildvcs=false", tags, "-o", "host", ".", packages=packages)
    return source / "host", run("list", mode, "-f", "{{.Module.Version}}", recipe.library).removeprefix("v")


def _with_cargo(recipe: Recipe, source: Path, run: Callable[..., str]) -> tuple[Path, str]:
    changed = recipe.checkout or recipe.version
    if changed:
        manifest = source / "Cargo.toml"
        path = msgspec.json.encode(str(recipe.checkout)).decode()
        origin = f"path = {path}" if recipe.checkout else f'version = "={recipe.version}"'
        pin = re.compile(rf'^({re.escape(recipe.library)} = \{{ )version = "[^"]*"', re.MULTILINE)
        manifest.write_text(pin.sub(lambda found: found[1] + origin, manifest.read_text("utf-8")), "utf-8")
    target = Path(os.environ.get("CARGO_TARGET_DIR") or source / "target").absolute()
    target.mkdir(parents=True, exist_ok=True)
    with _locked(FileLock(target / "host.lock"), recipe.host):  # builds of other versions write the same file
        locked = [] if changed else ["--locked"]
        run("build", "--release", f"--target-dir={target}", *locked, packages=len(_crates(source)))
        shutil.copy(target / "release" / f"{recipe.host}-host", source / "host")
    return source / "host", next(crate["version"] for crate in _crates(source) if crate["name"] == recipe.library)


def _crates(source: Path) -> list[dict[str, Any]]:
    crates: list[dict[str, Any]] = tomllib.loads((source / "Cargo.lock").read_text("utf-8"))["package"]
    return crates
