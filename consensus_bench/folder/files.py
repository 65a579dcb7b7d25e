"""The files that each kind of folder may get. A clash with a user's file is refused before the first run."""

from pathlib import Path
from typing import Final

from consensus_bench.files.output import BENCHMARK_REPORT, REPORT, images

RUNS: Final = Path("results/runs")
"""Holds the folders for which no ``--out`` is given."""

SCENES_FILE: Final = "scenes.json"
DEFERRED_FILE: Final = ".deferred-report.json"
"""Marks a folder whose scenes are still to be made."""
_ALL_COMBINATIONS: Final = "combinations.csv"

_SIMULATED: Final = (
    *BENCHMARK_REPORT,
    "scenario.toml",
    "summary.csv",
    "faults.csv",
    "checks.json",
    "operations.parquet",
)
COMPARE_FILES: Final = (
    *_SIMULATED, "load.csv", "conflict.csv", "costs.csv", "resources.csv", "bounds.csv", "timeline.parquet",
    *images("figures/latency_by_site", "figures/world", "figures/distribution"),
    *images("figures/load", "figures/conflict", "figures/timeline", "figures/crash"),
    *images("figures/breakdown_p99", "figures/fast_path", "figures/critical_path"),
    *images("figures/searches", "figures/cpu", "figures/keys", "figures/conflict_p99"),
    *images("figures/downtime", "figures/longest_wait", "figures/latency_timeline"),
    *images("figures/causes_tail"),
    *images("figures/latency", "figures/throughput", "figures/failover", "figures/downtime_by_phase"),
    *images("figures/load_mean", "figures/load_p99", "figures/cpu_by_options"),
    SCENES_FILE,
)  # fmt: skip
PROCESS_FILES: Final = ("metrics.csv", *images("figures/metric-[0-9]", "figures/metric-[0-9][0-9]"))
FAILOVER_FILES: Final = (
    *_SIMULATED, "failover.csv", "outages.csv", "leaders.csv", "timeline.csv", SCENES_FILE,
    *images("figures/outage-[0-9]", "figures/timeline-[0-9]", "figures/phases-[0-9]"),
    *images("figures/failover-[0-9]", "figures/downtime_by_phase-[0-9]"),
)  # fmt: skip
STUDY_FILES: Final = (
    *BENCHMARK_REPORT, _ALL_COMBINATIONS,
    *images("figures/study-[0-9]", "figures/study-1[0-9]", "figures/winner-[12]"),
    *images("figures/lines-[0-9]", "figures/lines-load", "figures/fast_path-[0-9]", "figures/changing-[0-9]"),
)  # fmt: skip
DEVIATION_FILE: Final = "deviation.csv"
ELECTION_FILES: Final = (*BENCHMARK_REPORT, "elections.csv", "quantiles.csv", *images("figures/elections"))
SOAK_FILES: Final = (
    "runs.csv", "summary.csv", "summary.md",
    *(f"failures/seed-*[0-9].{kind}" for kind in ("toml", "json", "txt", "png", "svg")),
)  # fmt: skip


def report_files(folder: Path) -> list[str]:
    """Name the pages and figures that a report in ``folder`` may have."""
    return [*REPORT, *(f"figures/{path.name}" for path in folder.glob("figures/*"))]


def derived_files(folder: Path) -> list[str]:
    """Name all files that may have been made from the result in ``folder``, and must go with it."""
    return [*report_files(folder), *BENCHMARK_REPORT, _ALL_COMBINATIONS, SCENES_FILE, DEFERRED_FILE]
