"""The crash trials of a running comparison: adds probes while a tail is undecided, and writes a row per trial."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from msgspec.structs import astuple

from consensus_bench.experiments.comparison.leader_crash import (
    MOST_PROBES,
    RECOVERIES,
    CrashTrial,
    crash_runs,
    crash_settings,
    measured_crash,
)
from consensus_bench.experiments.config.resolve import Setup
from consensus_bench.experiments.config.run_list import Run
from consensus_bench.experiments.metrics.tails import unequal_tails
from consensus_bench.experiments.runs.checkpoints import Checkpoints
from consensus_bench.experiments.runs.measure import Result
from consensus_bench.experiments.runs.tables import write_csv

CRASH_TRIALS_FILE: Final = "crash_trials.csv"
CRASH_TRIALS: Final = CrashTrial.__struct_fields__
_MOST_GROWTH: Final = 3


def next_probes(probes: int, first_probes: int) -> int:
    """Return the number of probe trials at which to decide again. It stops growing at a limit."""
    return min(probes + (first_probes + 1) // 2, _MOST_GROWTH * first_probes, MOST_PROBES)


def with_undecided_tails(downtimes_ms: Mapping[str, Sequence[float]]) -> set[str]:
    """Return the protocols whose tails differ, but not yet significantly."""
    tails = [*unequal_tails(downtimes_ms)]
    decided = {tail.slow for tail in tails if tail.is_significant}
    return {name for tail in tails if tail.slow not in decided for name in (tail.slow, tail.quick)}


class CrashTrials:
    """``runs`` are the trials that have been planned so far. Each is measured only once."""

    def __init__(self, setup: Setup, parts: Checkpoints[Result]) -> None:
        self._setup = setup
        self._parts = parts
        self._measured: dict[str, CrashTrial | None] = {}
        self._first_probes: int = (crash_settings(setup.scenario) or {}).get("probe_trials", 0)
        self._probes = self._first_probes
        self.runs = crash_runs(setup)

    def finished(self) -> list[CrashTrial]:
        """Return the measurements of the finished trials."""
        for run in self.runs:
            if run.key not in self._measured and self._parts.holds(run):
                self._measured[run.key] = measured_crash(self._setup, run, self._parts.result(run.key), self._parts)
        return [*filter(None, (self._measured.get(run.key) for run in self.runs))]

    def add_probes(self) -> list[Run]:
        """Once all trials are finished, plan and return more for the protocols whose tails may differ."""
        probes = next_probes(self._probes, self._first_probes)
        undecided = self._undecided() if self._probes < probes else set()
        if not undecided:
            return []

        self._probes = probes
        planned = {run.key for run in self.runs}
        wanted = crash_runs(self._setup, self._probes)
        added = [run for run in wanted if run.protocol in undecided and run.key not in planned]
        self.runs += added
        return added

    def _undecided(self) -> set[str]:
        times: dict[str, list[float]] = {}
        for trial in self.finished():
            if trial.metric == RECOVERIES[0] and trial.downtime_ms is not None:
                times.setdefault(trial.protocol, []).append(trial.downtime_ms)

        return with_undecided_tails({name: own for name, own in times.items() if len(own) >= self._first_probes})

    def write(self) -> None:
        """Write ``crash_trials.csv``."""
        write_csv(self._parts.folder / CRASH_TRIALS_FILE, CRASH_TRIALS, map(astuple, self.finished()))
