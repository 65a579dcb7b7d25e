"""Turns a choice of site, percentile, operation or time window into scenes or an export."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any, Final

import msgspec

from consensus_bench.contract import ConfigError
from consensus_bench.experiments.config.flag_values import check_choice
from consensus_bench.experiments.config.run_list import expected_operations
from consensus_bench.report.load import Frame
from consensus_bench.report.player.scene import Scene
from consensus_bench.report.player.stored import StoredScenes, save_scenes
from consensus_bench.reruns.crashes import crash_scene, typical_trial
from consensus_bench.reruns.operations import Operation, at_percentile, by_number, operation_scene, telling_site
from consensus_bench.reruns.stored_run import StoredRun
from consensus_bench.reruns.windows import Window, chrome_trace, window_scene

_PERCENTILES: Final = {"median": 50.0, "tail": 99.0}
MAX_REPORT_OPERATIONS: Final = 10_000
"""A report omits a scene if one of its reruns would simulate more operations than this."""


class Selection(msgspec.Struct, frozen=True):
    """What to show of a comparison. The default is a median and a tail operation, and the leader crash."""

    protocols: tuple[str, ...] = ()
    seed: int | None = None
    site: str | None = None
    percentile: float | None = None
    operation: tuple[int, int] | None = None
    window_ns: tuple[int, int] | None = None


class _Selected:
    """A selection, checked against a stored run."""

    def __init__(self, stored: StoredRun, selection: Selection) -> None:
        self.stored, self.selection = stored, selection
        table = self.stored.results.operations
        known = [name for name in self.stored.results.protocols if (table["protocol"] == name).any()]
        for protocol in selection.protocols:
            check_choice("--protocols", protocol, known)
        self.protocols = [*dict.fromkeys(selection.protocols or known)]
        table = table[table["protocol"].isin(self.protocols)]
        seeds = [*dict.fromkeys(table["seed"].tolist())]
        self.seed = seeds[0] if selection.seed is None else selection.seed
        check_choice("--seed", str(self.seed), map(str, seeds))
        self.table: Frame = table if selection.seed is None else table[table["seed"] == self.seed]
        self.has_crash = selection == Selection(selection.protocols)

    def operations(self) -> Iterator[tuple[str, float | None, list[Operation]]]:
        """Yield the key, the percentile and the operations of each side-by-side scene."""
        selection, table = self.selection, self.table
        if selection.operation is not None:
            yield "", None, by_number(table[table["seed"] == self.seed], self.protocols, *selection.operation)
        elif selection.window_ns is None:
            site = telling_site(table) if selection.site is None else self._site(selection.site)
            percentiles = _PERCENTILES if selection.percentile is None else {"": selection.percentile}
            for key, percentile in percentiles.items():
                yield key, percentile, at_percentile(table, self.protocols, site, percentile)

    def windows(self) -> Iterator[Window]:
        """Yield the chosen time window of each protocol."""
        if self.selection.window_ns is not None:
            start_ns, end_ns = self.selection.window_ns
            last_ns = max(self.table["answered_ns"].fillna(0).max(), self.stored.setup.scenario.duration * 1e9)
            if end_ns > last_ns:
                raise ConfigError(f"--between: the run ends at {last_ns / 1e9:.3f} s")
            for protocol in self.protocols:
                yield self.window(protocol, self.seed, start_ns, end_ns)

    def window(self, protocol: str, seed: int, start_ns: int, end_ns: int) -> Window:
        subject = self.stored.latency_run(protocol, seed)
        return Window(subject, self.stored.record(subject, start_ns, end_ns), start_ns, end_ns)

    def operation_scene(self, key: str, percentile: float | None, chosen: list[Operation]) -> Scene:
        scene = operation_scene(self.stored, chosen, percentile)
        return msgspec.structs.replace(scene, key=key, tab=key.capitalize())

    def crash_scenes(self) -> Iterator[Scene]:
        trials = map(partial(typical_trial, self.stored), self.protocols if self.has_crash else ())
        return map(crash_scene, filter(None, trials))

    def _site(self, name: str) -> str:
        sites = self.stored.setup.client_sites
        matching = (
            [name] if name in sites else [site for site in self.stored.setup.topology.find(name) if site in sites]
        )
        if not matching:
            raise ConfigError(f"--site {name}: has no clients in this run; choose from {', '.join(sites)}")
        return matching[0]


def scenes_of(folder: Path, selection: Selection) -> list[Scene]:
    """Rerun the selected parts. Raises ``ConfigError`` if they do not exist, or do not reproduce the stored run."""
    selected = _Selected(StoredRun(folder), selection)
    operations = [selected.operation_scene(*each) for each in selected.operations()]
    return [*operations, *map(window_scene, selected.windows()), *selected.crash_scenes()]


def perfetto_trace(folder: Path, selection: Selection) -> dict[str, Any]:
    """Export all events in the selected window, or during the selected operation, by default the median one."""
    selected = _Selected(StoredRun(folder), selection)
    for _, _, chosen in selected.operations():
        return chrome_trace(selected.window(o.protocol, o.seed, o.due_ns, o.answered_ns) for o in chosen)
    return chrome_trace(selected.windows())


def store_report_scenes(folder: Path) -> None:
    """Save the default scenes for the report. A scene that is costly or cannot be made is replaced by a note."""
    found = StoredScenes()
    try:
        selected = _Selected(StoredRun(folder, is_own=True), Selection())
        setup = selected.stored.setup
        for key, percentile, chosen in selected.operations():
            seconds = max(each.answered_ns for each in chosen) / 1e9
            if expected_operations(setup, setup.workload, seconds) <= MAX_REPORT_OPERATIONS:
                found.scenes.append(selected.operation_scene(key, percentile, chosen))
            else:
                found.notes.append(f"The {key} operation needs a long rerun; 'consensus-bench view' shows it.")
        found.scenes.extend(selected.crash_scenes())
    except ConfigError as error:
        found.notes.append(f"Not shown: {str(error).removeprefix(f'{folder}: ')}.")
    save_scenes(folder, found)
