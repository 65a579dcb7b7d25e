"""Remembers finished simulations, and simulates those that it lacks."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any, TypeAlias

import msgspec

from consensus_bench.files.output import atomic, write_atomically
from consensus_bench.folder.stored_runs import operations_file, read_run, run_bytes
from consensus_bench.lab.pool import cancelled
from consensus_bench.measure.outcome import Outcome
from consensus_bench.measure.run import Run
from consensus_bench.measure.simulate import simulate

Simulator: TypeAlias = Callable[[Run, Callable[[], bool]], Outcome]
"""Executes a run, until its second argument returns true. Workers get it as a pickle."""


@dataclass
class Store:
    """The finished simulations in the folder ``path``, by a hash of input and code. Without one, it remembers nothing.

    ``KEY.msgpack`` holds a result, and ``KEY.npy`` may hold a run's operations. The result is written last and
    atomically. One whose files are damaged counts as missing.
    """

    path: Path | None = None
    code: str = ""
    """The hash of the code, unless each key covers it."""
    simulator: Simulator = simulate
    is_closed: bool = False
    """A closed store simulates nothing, and returns None for whatever it lacks."""
    has_missed: bool = False
    """Whether it has returned None."""

    def closed(self) -> Store:
        """Return a closed store with the same content."""
        return replace(self, is_closed=True, has_missed=False)

    def outcome(self, run: Run) -> Outcome | None:
        """Return the outcome of ``run``, and simulate it first if it is missing."""
        outcome = self.result(run.key, Outcome, lambda: self._simulated(run))
        if outcome and self.path and outcome.source:
            return msgspec.structs.replace(outcome, source=operations_file(self.file(run.key)))
        return outcome

    def result[R](self, key: str, kind: type[R], compute: Callable[[], R]) -> R | None:
        """Like ``outcome``, for a simulation that is no ``Run``. ``key`` must cover all inputs of ``compute``."""
        found = read_run(self.file(key), kind) if self.path else None
        if found is not None:
            return found
        if self.is_closed:
            self.has_missed = True
            return None

        found = compute()
        if self.path:
            has_operations = isinstance(found, Outcome) and bool(found.source)
            write_atomically(self.file(key), run_bytes(self.file(key), found, has_operations=has_operations))
        return found

    def file(self, key: str) -> Path:
        """Return the file that holds the result ``key``."""
        assert self.path is not None
        return self.path / f"{self.code[:12]}{key}.msgpack"

    def _simulated(self, run: Run) -> Outcome:
        """Return an outcome whose ``source`` says only whether a file has the operations, if there is a folder."""
        import numpy as np

        outcome = self.simulator(run, cancelled)
        if not (run.keeps_operations and outcome.numbers):
            return msgspec.structs.replace(outcome, source=None)
        if self.path is None:
            return outcome

        with atomic(operations_file(self.file(run.key))) as new, new.open("wb") as file:
            writer: Any = SimpleNamespace(write=file.write)  # given a real file, NumPy hides why a write failed
            np.save(writer, outcome.operations.array)
        return msgspec.structs.replace(outcome, source=True)
