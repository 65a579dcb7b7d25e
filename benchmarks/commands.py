"""Compares the CPU time and peak memory of each command and Python function with those in another checkout.

Each program runs on a pseudo-terminal in a new folder. Its CPU time includes its children, and its memory is that of
its largest process. The checkouts take turns to go first. Their bytecode is compiled beforehand.
Build both compiled engines with the same `OPTIMIZE`, which matters more than any change of the code.
"""

import argparse
import csv
import os
import pty
import shlex
import subprocess
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory, mkdtemp
from typing import Final, NamedTuple

from benchmarks.command_cases import CASES, USUAL_TARGET, WARM_UP, Case, is_python
from benchmarks.engines import ROOT

_COMMAND: Final = "from consensus_bench.cli import main; main()"
_HAS_ENGINE: Final = "from consensus_bench import IS_COMPILED; assert IS_COMPILED, 'run `make fast` in this checkout'"
_TERMINAL: Final = {"TERM": "xterm-256color", "COLUMNS": "120", "LINES": "50"}
_VERDICT_STATUSES: Final = (0, 1, 3)
"""A command that finds a regression, or reaches a bound of its search, has done its work."""
_MAXRSS_PER_MB: Final = 1024 * (1024 if sys.platform == "darwin" else 1)


class Cost(NamedTuple):
    """What one program used."""

    cpu_s: float
    peak_mb: float


class Row(NamedTuple):
    """The medians of a case. A ratio is now over before, and is computed within each round."""

    case: str
    size: str
    form: str
    cpu_before_s: float
    cpu_now_s: float
    cpu_ratio: float
    cpu_target: float
    peak_before_mb: int
    peak_now_mb: int
    peak_ratio: float
    program: str

    def __str__(self) -> str:
        is_met = self.cpu_ratio <= self.cpu_target and self.peak_ratio <= USUAL_TARGET
        return (
            f"{self.case:22}{self.size:>18} {self.form:9}"
            f"{self.cpu_before_s:7.2f} ->{self.cpu_now_s:7.2f} s  {self.cpu_ratio:.2f} (target {self.cpu_target:.2f})"
            f"{self.peak_before_mb:6} ->{self.peak_now_mb:5} MB  {self.peak_ratio:.2f}{'' if is_met else '  missed'}"
        )


class Checkout:
    """Runs programs with the code in ``root``, below the folder ``scratch``."""

    def __init__(self, root: Path, python: Path, scratch: str) -> None:
        self._root = root
        self._python = python
        self._scratch = scratch
        self._outputs: dict[str, Path] = {}

    def warm_up(self) -> None:
        """Check that the compiled engine is current, and compile the bytecode."""
        self._run(_HAS_ENGINE)
        self._run(WARM_UP)
        self._run("from compileall import compile_dir; compile_dir(cb.__path__[0], quiet=2)")

    def cost(self, case: Case) -> Cost:
        """Run ``case``, after any of its inputs that have not run yet."""
        for program in case.inputs:
            if program not in self._outputs:
                self._run(program)
        inputs = [f"../{self._outputs[program].name}/out" for program in case.inputs]
        return self._run(case.program.format(*inputs), case.is_compiled)

    def _run(self, program: str, is_compiled: bool = True) -> Cost:
        folder = Path(mkdtemp(dir=self._scratch))
        code = [f"import consensus_bench as cb; {program}"] if is_python(program) else [_COMMAND, *shlex.split(program)]
        environment = os.environ | _TERMINAL | {"PYTHONPATH": str(self._root), "PYTHONDONTWRITEBYTECODE": ""}
        environment["CONSENSUS_BENCH_PURE"] = "" if is_compiled else "1"

        screen, terminal = pty.openpty()
        command = [str(self._python), "-c", *code]
        with subprocess.Popen(command, env=environment, cwd=folder, stdout=terminal, stderr=terminal) as process:
            os.close(terminal)
            output = _read_all(screen)
            _, status, usage = os.wait4(process.pid, 0)
        if os.waitstatus_to_exitcode(status) not in ((0,) if is_python(program) else _VERDICT_STATUSES):
            sys.exit(f"error: `{program}` failed in {self._root}:\n{output[-2000:].decode(errors='replace')}")
        self._outputs.setdefault(program, folder)
        return Cost(usage.ru_utime + usage.ru_stime, usage.ru_maxrss / _MAXRSS_PER_MB)


def _read_all(screen: int) -> bytes:
    output = bytearray()
    with open(screen, "rb", buffering=0) as file, suppress(OSError):  # Linux reports the end as an error
        for chunk in iter(lambda: file.read(1 << 16), b""):
            output += chunk
    return bytes(output)


def measure(case: Case, before: Checkout, now: Checkout, turns: range) -> Row:
    """Run ``case`` in both checkouts once for each turn. In an odd one, ``now`` goes first."""
    old, new = [], []
    for turn in turns:
        for checkout, costs in [(before, old), (now, new)][:: -1 if turn % 2 else 1]:
            costs.append(checkout.cost(case))
    cpu_s = _medians([cost.cpu_s for cost in old], [cost.cpu_s for cost in new])
    old_mb, new_mb, ratio = _medians([cost.peak_mb for cost in old], [cost.peak_mb for cost in new])
    form = "function" if is_python(case.program) else "command"
    return Row(case.name, case.size, form, *cpu_s, case.target, round(old_mb), round(new_mb), ratio, case.program)


def _medians(old: Sequence[float], new: Sequence[float]) -> tuple[float, float, float]:
    ratios = [after / before for before, after in zip(old, new, strict=True)]
    return round(median(old), 2), round(median(new), 2), round(median(ratios), 2)


def main() -> None:
    names = [*dict.fromkeys(case.name for case in CASES)]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("cases", nargs="*", default=names, metavar="CASE", help=f"{', '.join(names)} (default: all)")
    parser.add_argument("--before", type=Path, required=True, help="another checkout, with its .venv")
    parser.add_argument("--rounds", type=int, default=1, help="how often each program runs (default: 1)")
    parser.add_argument("--csv", type=Path, default=os.devnull, help="write the table to this file")
    arguments = parser.parse_args()
    root = arguments.before.resolve()
    python = root / ".venv/bin/python"
    if not python.exists():
        parser.error(f"{python} does not exist")
    if not {*arguments.cases} <= {*names}:
        parser.error(f"choose from {', '.join(names)}")
    if arguments.rounds < 1:
        parser.error("--rounds must be at least 1")

    with TemporaryDirectory() as scratch, arguments.csv.open("w", encoding="utf-8", newline="") as file:
        before = Checkout(root, python, scratch)
        now = Checkout(ROOT, Path(sys.executable), scratch)
        before.warm_up()
        now.warm_up()
        table = csv.writer(file, lineterminator="\n")
        table.writerow(Row._fields)
        for number, case in enumerate(case for case in CASES if case.name in arguments.cases):
            row = measure(case, before, now, range(number, number + arguments.rounds))
            print(row, flush=True)
            table.writerow(row)


if __name__ == "__main__":
    main()
