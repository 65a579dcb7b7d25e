"""Checks the toolchain, runs the build in a subprocess and installs the result."""

import os
import shlex
import shutil
import subprocess
import sys
import sysconfig
from importlib.metadata import PackageNotFoundError, version
from pathlib import Path
from tempfile import NamedTemporaryFile, TemporaryDirectory
from typing import Final

from consensus_bench.contract.errors import ConfigError
from consensus_bench.fast.loader import DISABLE, NAME, PACKAGE

MYPY_SERIES: Final = "2.5"
"""The build uses mypyc's internals, so it is tied to the release series that the ``fast`` extra pins."""


def check_toolchain() -> None:
    """Raise ``ConfigError`` naming the first missing prerequisite."""
    if os.name != "posix":
        raise ConfigError("the compiled engine needs GCC or Clang on a POSIX system; on Windows, use WSL")
    compiler, *_ = shlex.split(os.environ.get("CC", sysconfig.get_config_var("CC") or "")) or ["cc"]
    if shutil.which(compiler) is None:
        raise ConfigError(f"C compiler '{compiler}' not found; install GCC or Clang, or name one in CC")
    if not Path(sysconfig.get_path("include"), "Python.h").is_file():
        raise ConfigError("Python.h not found; install Python's headers (python3-dev on Debian and Ubuntu)")
    if not _version("mypy").startswith(f"{MYPY_SERIES}.") or not _version("setuptools"):
        raise ConfigError(f"compiling needs the 'fast' extra: pip install 'mypy=={MYPY_SERIES}.*' 'setuptools>=75'")


def _version(distribution: str) -> str:
    try:
        return version(distribution)
    except PackageNotFoundError:
        return ""


def destination(parent: Path | None) -> Path:
    """Return the build's folder inside ``parent`` (default: site-packages), which must be writable."""
    parent = (parent or Path(sysconfig.get_path("platlib"))).resolve()
    try:
        parent.mkdir(parents=True, exist_ok=True)
        TemporaryDirectory(dir=parent).cleanup()
    except OSError as error:
        raise ConfigError(f"cannot write to {parent}: {error.strerror}; choose another folder with --out") from error
    return parent / NAME


def install(folder: Path, optimize: int, jobs: int) -> None:
    """Build the engine into ``folder``. A failed or interrupted build leaves the previous one in place."""
    with TemporaryDirectory(prefix="consensus-bench-") as work:
        command = [sys.executable, "-m", "consensus_bench.fast.build", work, str(optimize), str(jobs)]
        done = subprocess.run(command, cwd=PACKAGE.parent, env=os.environ | {DISABLE: "1"}, capture_output=True)
        if done.returncode:
            with NamedTemporaryFile(prefix="consensus-bench-", suffix=".log", delete=False) as log:
                log.write(done.stdout + done.stderr)
            raise ConfigError(f"the build failed; see {log.name}")
        with TemporaryDirectory(dir=folder.parent) as staging:
            staged = shutil.copytree(Path(work, NAME), Path(staging, NAME))
            if folder.exists():
                folder.rename(Path(staging, "previous"))
            staged.rename(folder)
