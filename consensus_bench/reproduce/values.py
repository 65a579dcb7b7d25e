"""Compares published with simulated values, and stores the comparison in a run folder."""

from collections.abc import Mapping
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from consensus_bench.files.output import writing
from consensus_bench.folder.tables import write_csv
from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.reproduce.experiment import MEASURED, Experiment
from consensus_bench.reproduce.measures import Simulated

TABLE: Final = "reproduce.csv"
DEFINITIONS: Final = "experiments.json"
COLUMNS: Final = ("experiment", "quantity", "published", "simulated", "tolerance", "fitted", "within")
NO_VALUE: Final = "The run gave no finite value: it was too short, or had no such operation or event."


class Value(NamedTuple):
    """One published value with its simulated counterpart.

    ``fitted`` means that the value was used to calibrate the simulator. ``cause`` is the explanation to show if the
    simulated value is outside the tolerance. ``category`` is the kind of reference, such as "WAN latency".
    """

    experiment: str
    case: str
    measure: str
    published: float
    simulated: float | None
    tolerance: float
    fitted: bool
    cause: str
    category: str = ""

    @property
    def quantity(self) -> str:
        """The name in reproduce.csv."""
        return f"{self.case}: {self.measure}"

    @property
    def measured(self) -> bool:
        """Whether the published value is a number that was measured on a real system."""
        return self.category in MEASURED.values()

    @property
    def deviation(self) -> float | None:
        """The relative error, or None if it is undefined."""
        if self.simulated == self.published:
            return 0.0
        return None if self.simulated is None or not self.published else self.simulated / self.published - 1

    @property
    def within(self) -> bool:
        """Whether the deviation is at most the tolerance."""
        return self.deviation is not None and round(abs(self.deviation), 9) <= self.tolerance


def simulated_cases(manifest: Manifest, experiment: str) -> list[Simulated]:
    """Return the result of each case of an experiment."""
    return msgspec.convert(manifest.simulated[experiment], list[Simulated])


def compare_values(experiments: Mapping[str, Experiment], manifest: Manifest) -> list[Value]:
    """Pair every published value with the simulated one in a run's manifest."""
    values = []
    for name, experiment in experiments.items():
        for case, result in zip(experiment.cases, simulated_cases(manifest, name), strict=True):
            cause = " ".join(experiment.causes.get(case.cause, "").split())
            if result.violation:
                cause = f"A safety check failed: {result.violation}"
            for quantity, published in case.published.items():
                simulated = result.values.get(quantity)
                tolerance = experiment.tolerance_of(case, quantity)
                fitted = case.is_fitted(quantity)
                reason = cause or (NO_VALUE if simulated is None else "No cause is manifest.")
                category = experiment.category_of(case, quantity)
                values.append(
                    Value(name, case.name, quantity, float(published), simulated, tolerance, fitted, reason, category)
                )
    return values


def write_values(folder: Path, experiments: Mapping[str, Experiment], manifest: Manifest) -> None:
    """Write reproduce.csv and a copy of the experiments, so that the report needs only the folder."""
    rows = ([getattr(value, name) for name in COLUMNS] for value in compare_values(experiments, manifest))
    with writing(folder) as stage:
        write_csv(stage / TABLE, COLUMNS, rows)
        (stage / DEFINITIONS).write_bytes(msgspec.json.encode(experiments) + b"\n")
