"""Repeats one simulation of a run folder, and checks that it does what the stored one did."""

from __future__ import annotations

import gc
from collections.abc import Callable, Collection
from contextlib import closing
from pathlib import Path
from typing import Final

import msgspec

from consensus_bench.contract import ConfigError
from consensus_bench.experiments.config.resolve import prepare
from consensus_bench.experiments.config.run_list import Run, plan
from consensus_bench.experiments.config.scenario import make_scenario, read_toml
from consensus_bench.experiments.metrics.latency import column
from consensus_bench.experiments.runs.manifest import SCENARIO_FILE
from consensus_bench.report.common.colours import Looks
from consensus_bench.report.common.formatting import Places
from consensus_bench.report.load import Frame, load
from consensus_bench.report.player.stored import LIVE
from consensus_bench.simulation.calls import RecordedWorld

_NEVER_NS: Final = 1 << 62
_COMPARED: Final = ["client", "sequence", "due_ns", "answered_ns"]


class _NotReproduced(ConfigError):
    """A rerun differs from the stored run, or is impossible."""


class Subject(msgspec.Struct, frozen=True):
    """One simulation of a folder. ``replicas`` and ``clients`` hold the display names of the sites."""

    run: Run
    replicas: list[str]
    clients: list[str]
    tone: int

    def record(self, since_ns: int, until_ns: int) -> RecordedWorld:
        """Rerun up to the end of a window, and record it with a margin for the messages in flight."""
        margin_ns = 1 + 3 * max(map(max, self.run.settings.geography.one_way_ns)) // 2
        return self._rerun(since_ns - margin_ns, until_ns + margin_ns)

    def watch(self, calls: Collection[int], until_ns: int, watch: Callable[[RecordedWorld, int], None]) -> None:
        """Rerun without recording, and call ``watch`` before and after the calls with the given numbers."""
        self._rerun(_NEVER_NS, until_ns, calls, watch)

    def _rerun(
        self,
        since_ns: int,
        until_ns: int,
        calls: Collection[int] = (),
        watch: Callable[[RecordedWorld, int], None] = lambda _world, _number: None,
    ) -> RecordedWorld:
        was_collecting = gc.isenabled()
        gc.disable()  # as in an ordinary run
        try:
            with closing(RecordedWorld(self.run.settings, since_ns, calls, watch)) as world:
                world.run_until(until_ns)
        except (ConfigError, MemoryError):
            raise
        except Exception as error:  # the stored run had no exception, so the protocol has changed
            raise self.differs(f"it raises {type(error).__name__}") from error
        finally:
            if was_collecting:
                gc.enable()
        return world

    def differs(self, how: str) -> _NotReproduced:
        """Return the error for a rerun that departs from the stored run."""
        return _NotReproduced(
            f"the rerun of {self.run.protocol} with seed {self.run.seed} does not reproduce the stored run ({how}); "
            "the code or an input file has changed, so repeat the comparison"
        )


class StoredRun:
    """The folder of a comparison, with the settings from which its simulations can be repeated.

    ``is_own`` means that this process made the run, so that its protocols are imported without a notice.
    """

    def __init__(self, folder: Path, is_own: bool = False) -> None:
        self.results = load(folder)
        if "live" in self.results.manifest:
            raise _NotReproduced(f"{folder}: {LIVE}")
        if not len(self.results.operations):
            raise ConfigError(f"{folder}: has no operations to show; operations.parquet is missing or empty")
        file = folder / SCENARIO_FILE
        data = self.results.manifest["scenario"] if is_own else read_toml(file, lambda _note: None)
        self.setup = prepare(make_scenario(data, f"scenario {file}"))
        self.city = Places(self.results.manifest).city

    def subject(self, run: Run) -> Subject:
        """Prepare ``run`` for a rerun."""
        replicas, clients = ([*map(self.city, sites)] for sites in (self.setup.sites, self.setup.client_sites))
        return Subject(run, replicas, clients, Looks(self.results.protocols).number(run.protocol) + 1)

    def latency_run(self, protocol: str, seed: int) -> Subject:
        """Return the simulation whose operations are stored under ``protocol`` and ``seed``."""
        for run in plan(self.setup, [seed]):
            if (run.purpose, run.protocol) == ("main", protocol):
                return self.subject(run)
        raise _NotReproduced(f"{self.results.folder}: {SCENARIO_FILE} does not list {protocol}")

    def record(self, subject: Subject, since_ns: int, until_ns: int) -> RecordedWorld:
        """Record a window. Raises ``_NotReproduced`` unless all responses up to its end come at the stored times."""
        world, table = subject.record(since_ns, until_ns), self.results.operations
        stored: Frame = table[(table["protocol"] == subject.run.protocol) & (table["seed"] == subject.run.seed)]
        until_ns = min(until_ns, int(stored["answered_ns"].fillna(0).max()))
        expected = stored.loc[stored["answered_ns"] <= until_ns, _COMPARED].to_numpy("int64").tolist()
        rows = zip(*(column(world.operations.table(), name).tolist() for name in _COMPARED), strict=True)
        if different := {*map(tuple, expected)} ^ {row for row in rows if row[-1] <= until_ns}:
            raise subject.differs(f"the responses differ from {min(row[-1] for row in different) / 1e9:.3f} s on")
        return world
