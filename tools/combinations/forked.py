"""Runs commands in forks of one warm process, with a limit on their CPU time."""

import gc
import os
import pkgutil
import resource
import signal
import sys
import traceback
from collections.abc import Callable
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final, NamedTuple, NoReturn

from matplotlib.figure import Figure
from matplotlib.layout_engine import ConstrainedLayoutEngine

from consensus_bench import cli

ANSWERED: Final = (0, 1, 3)
CAPPED: Final = 99
"""The status of an action that reached its limit."""
_CRASHED: Final = 4


class Outcome(NamedTuple):
    status: int
    out: str
    err: str
    cpu_s: float


def warm_up() -> None:
    """Import what the commands need, and let them save a blank image in place of each figure that they build."""
    for name in ("matplotlib.pyplot", "pyarrow.dataset", "pyarrow.parquet", "scipy.stats"):
        import_module(name)
    for name in ("cli", "api", "report", "experiments", "protocols"):
        package = import_module(f"consensus_bench.{name}")
        for module in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
            with suppress(ImportError):  # an optional dependency
                import_module(module.name)

    Figure.savefig = Figure(figsize=(0.1, 0.1)).savefig
    ConstrainedLayoutEngine.execute = lambda *_: None
    gc.freeze()


def command(arguments: list[str]) -> None:
    sys.argv = ["consensus-bench", *arguments]
    cli.main()


def run(action: Callable[[], object], cap_s: int) -> Outcome:
    sys.stdout.flush()
    with TemporaryDirectory() as folder:
        out = Path(folder, "out")
        err = Path(folder, "err")
        child = os.fork()
        if not child:
            _run_as_child(action, cap_s, out, err)

        _, ended, usage = os.wait4(child, 0)
        status = os.waitstatus_to_exitcode(ended)
        errors = err.read_text("utf-8")
        if status == -signal.SIGXCPU or f"exited with status {-signal.SIGXCPU}" in errors:  # or a child of its own
            status = CAPPED
        return Outcome(status, out.read_text("utf-8"), errors, usage.ru_utime + usage.ru_stime)


def _run_as_child(action: Callable[[], object], cap_s: int, out: Path, err: Path) -> NoReturn:
    status = _CRASHED
    try:
        os.dup2(os.open(out, os.O_WRONLY | os.O_CREAT), sys.stdout.fileno())
        os.dup2(os.open(err, os.O_WRONLY | os.O_CREAT), sys.stderr.fileno())
        _, hard_cap_s = resource.getrlimit(resource.RLIMIT_CPU)  # it stays, so that a step may give its own steps more
        resource.setrlimit(resource.RLIMIT_CPU, (cap_s, hard_cap_s))
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        action()
        status = 0
    except SystemExit as stop:
        status = int(stop.code or 0)
    except BaseException:
        traceback.print_exc()
    finally:
        sys.stdout.flush()
        os._exit(status)
