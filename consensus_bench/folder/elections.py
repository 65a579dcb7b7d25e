"""Makes and reads the tables of an election experiment."""

import math
from collections.abc import Mapping, Sequence
from itertools import batched
from pathlib import Path
from statistics import fmean
from typing import Any, Final

import msgspec

from consensus_bench.contract.registry import display_name
from consensus_bench.folder.manifest_file import read_manifest
from consensus_bench.folder.tables import Csv, Tables
from consensus_bench.measure.limits import Measurements
from consensus_bench.measure.metrics.definition import FAILURES, TIME_UNTIL
from consensus_bench.measure.metrics.intervals import quantile

QUANTILES: Final = (0.1, 0.5, 0.9, 0.99, 0.999)
TIMES: Final = ("mean_ms", "min_ms", "p10_ms", "p50_ms", "p90_ms", "p99_ms", "p999_ms", "max_ms")
"""The times in ``summary``, under the names that limits and studies use."""


def election_tables(elect_ms: Sequence[float | None], series: int = 1) -> Tables:
    """Return ``elections.csv`` and ``quantiles.csv``."""
    return {
        "elections.csv": Csv(("trial", "elect_ms"), enumerate(elect_ms)),
        "quantiles.csv": Csv(("statistic", "elect_ms"), summary(elect_ms, series).items()),
    }


def read_elections(folder: Path) -> list[float | None]:
    """Read the election times in trial order."""
    lines = (folder / "elections.csv").read_text(encoding="utf-8").splitlines()[1:]
    return [float(cell) if (cell := line.partition(",")[2]) else None for line in lines]


def series_in(scenario: Mapping[str, Any]) -> int:
    """Return the number of seeds of a recorded ``scenario``. Each has an equally long series of trials."""
    return len(seeds) if isinstance(seeds := scenario.get("seed"), list) else 1


def summary(elect_ms: Sequence[float | None], series: int = 1) -> dict[str, float | int | None]:
    """Return the mean, quantiles and extremes. A timeout counts as infinite, and infinite statistics are None.

    As in a study, a quantile is the mean of those of the ``series``.
    """
    times = [math.inf if t is None else t for t in elect_ms]
    by_series = [sorted(each) for each in batched(times, len(times) // series, strict=True)]
    numbers: dict[str, float] = {"mean": math.fsum(times) / len(times), "min": min(times)}
    numbers |= {f"p{100 * share:g}": fmean(quantile(each, share) for each in by_series) for share in QUANTILES}
    numbers["max"] = max(times)
    finite = {name: value if math.isfinite(value) else None for name, value in numbers.items()}
    return {"trials": len(times), "without_leader": times.count(math.inf), **finite}


def _limited_rows(folder: Path) -> list[dict[str, Any]]:
    scenario = (read_manifest(folder) or {})["scenario"]
    cells = (display_name(scenario["protocol"]), *summary(read_elections(folder), series_in(scenario)).values())
    return [dict(zip(("protocol", "count", "without_leader", *TIMES), cells, strict=True))]


MEASUREMENTS: Final = Measurements(dict.fromkeys(TIMES, TIME_UNTIL) | {"without_leader": FAILURES}, _limited_rows)


class Decision(msgspec.Struct, frozen=True):
    """The time at which a value was chosen, and the number of ballots started up to the winning one.

    If the run reached its limit, ``chosen_ns`` is None and ``ballots`` counts all ballots.
    """

    chosen_ns: int | None
    ballots: int


def needing_more(decisions: Sequence[Decision], ballots: int) -> float:
    """The share of runs in which the value was not chosen at one of the first ``ballots`` ballots."""
    return sum(d.chosen_ns is None or d.ballots > ballots for d in decisions) / len(decisions)
