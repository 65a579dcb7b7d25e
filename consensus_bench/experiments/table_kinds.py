"""Kinds of experiment that consist of one function and one table.

See docs/internals/architecture.md#a-kind-of-experiment.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from consensus_bench.folder.latency_tables import check_tables, read_csv
from consensus_bench.folder.manifest_file import SCENARIO_FILE
from consensus_bench.folder.tables import Csv, Results
from consensus_bench.lab.lab import Lab, Notify, Progress
from consensus_bench.lab.manifest import RunOutcome, manifest_of, single_run_scenario
from consensus_bench.lab.output_folder import run_scenario
from consensus_bench.measure.limits import Measurements
from consensus_bench.measure.metrics.definition import Metric
from consensus_bench.measure.outcome import Finished
from consensus_bench.scenario.command_line import command_line
from consensus_bench.scenario.resolve import Setup
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.scenario.study import SETTINGS


class TableKind(NamedTuple):
    """A kind whose table has the columns protocol and seed, followed by its ``metrics``."""

    settings: type[Scenario]
    """Its ``command`` names the kind and its table."""
    experiment: Callable[[Setup, Lab], tuple[Iterable[Sequence[Any]], Finished]]
    """Returns the rows, and the runs behind them. Those of one protocol and seed must not depend on the others."""
    metrics: Mapping[str, Metric]

    @property
    def columns(self) -> tuple[str, ...]:
        return ("protocol", "seed", *self.metrics)

    @property
    def file(self) -> str:
        return f"{self.settings.command}.csv"

    @property
    def measurements(self) -> Measurements:
        return Measurements(self.metrics, self._rows_in)

    def run(self, setup: Setup, progress: Progress, notify: Notify) -> RunOutcome:
        """Run or resume the experiment, and write its folder."""
        return run_scenario(self._results, setup, (self.file, "checks.json", SCENARIO_FILE), progress, notify)

    def command(self, scenario: Scenario) -> str:
        """Return the command line that repeats ``scenario``."""
        return command_line(scenario, self.settings.command, self.settings())

    def singles(self, setup: Setup) -> list[Setup]:
        """Divide ``setup`` into one for each seed and protocol, for a study."""
        return [
            replace(setup, scenario=single_run_scenario(setup, entry.label, seed), entries=(entry,))
            for seed in setup.scenario.seeds
            for entry in setup.entries
        ]

    def _results(self, setup: Setup, lab: Lab) -> Results:
        rows, finished = self.experiment(setup, lab)
        manifest = {"kind": self.settings.command, **manifest_of(setup, finished, self.command)}
        return Results({self.file: Csv(self.columns, rows)} | check_tables(finished), manifest, len(finished))

    def _rows_in(self, folder: Path) -> list[dict[str, str]]:
        return [row | {"where": f"seed {row['seed']}"} for row in read_csv(folder / self.file)]


TABLE_KINDS: Final[dict[str, TableKind]] = {}


def add_kind(kind: TableKind) -> None:
    """Let ``run``, ``load``, limits and studies know ``kind``."""
    TABLE_KINDS[kind.settings.command] = kind
    SETTINGS[kind.settings.command] = kind.settings
