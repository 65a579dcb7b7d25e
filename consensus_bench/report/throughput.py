"""The report of ``consensus-bench throughput``."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Final

from consensus_bench.contract import ConfigError
from consensus_bench.experiments.runs.checkpoints import read_manifest
from consensus_bench.report.common.caveats import NOT_SATURATED, hosted_libraries
from consensus_bench.report.common.checks import alerts, safety, verification
from consensus_bench.report.common.formatting import Places, display_name
from consensus_bench.report.common.lag import up_to_date
from consensus_bench.report.common.page import MISSING, Section, Table, number, print_section, print_table
from consensus_bench.report.common.roles import role_lines
from consensus_bench.report.common.settings import settings
from consensus_bench.report.common.write import write_run_report
from consensus_bench.report.compare.best import highest
from consensus_bench.report.compare.capacity import OPEN_LOOP, bottleneck, load_table
from consensus_bench.report.compare.figures import RunWithFigures
from consensus_bench.report.compare.stale_reads import is_comparable, stale_note
from consensus_bench.report.compare.summary import kinds_of
from consensus_bench.report.compare.write import draw_panels
from consensus_bench.report.frames import Frame, Row, records

if TYPE_CHECKING:
    from rich.console import Console

KIND: Final = "throughput"
_TIE: Final = 0.05
ESTIMATED: Final = (
    "The maximum is estimated from the runs just below and above saturation. Arrivals are random, so a run at a "
    "slightly lower load can already saturate."
)


class Throughput(RunWithFigures):
    """A finished search for the maximum throughput.

    Its data frames are ``throughput``, ``capacity``, ``probes``, ``lag``, ``load`` and ``checks``.
    """

    def __init__(self, folder: Path) -> None:
        super().__init__(folder, read_manifest(folder) or {})
        if self.recorded.kind != KIND or not (folder / "throughput.csv").is_file():
            raise ConfigError(f"{folder}: holds no finished run of `consensus-bench throughput`")

    def summary_section(self) -> Section:
        """Build the summary, with each protocol's maximum throughput and bottleneck."""
        found, slo = self.by_protocol(self.throughput), self.recorded.scenario.slo
        rows = {"Max throughput (ops/s)": [_maximum(row, bool(slo)) for row in records(found)]}
        text = alerts(self)
        if slo:
            rows["  without the latency target (ops/s)"] = [number(ops, 0) for ops in found["saturation_ops"]]
            text.append(f"Latency target: {', '.join(f'{name} ≤ {ms:g}' for name, ms in slo.items())}.")
        if "all_up_to_date" in found:
            flags = found["all_up_to_date"]
            rows["  keeps all replicas up to date"] = [up_to_date(self, name, flags[name]) for name in self.protocols]
        rows |= {
            "Bottleneck": [Places(self.recorded).named(bottleneck(cell)) for cell in found["bottleneck"]],
            "CPU per operation, all replicas (µs)": [*map(number, found["cpu_us_per_op"])],
            "  at the busiest replica (µs)": [*map(number, found["busiest_cpu_us_per_op"])],
            "Batch size": [str(self.recorded.options_of(name).get("batch_size", "")) for name in self.protocols],
            "Safety checks": [safety(self, name) for name in self.protocols],
        }
        cells = [[name, *(cell or MISSING for cell in row)] for name, row in rows.items()]
        figures = [
            ("throughput", "Maximum throughput."),
            ("load", "Median latency against throughput. Open markers: saturated."),
            ("load_p99", "Tail latency against throughput, at the loads with enough operations."),
        ]
        footnote = ESTIMATED if found["bottleneck"].ne(NOT_SATURATED).any() else ""
        unsaturated = found.index[found["bottleneck"] == NOT_SATURATED]
        winner = highest(found["max_throughput_ops"], _TIE, unsaturated) if is_comparable(self) else None
        best = frozenset([(0, 1 + self.protocols.index(winner), 0)] if winner else [])
        table = Table("", ["", *map(display_name, self.protocols)], cells, footnote=footnote, best=best)
        text += stale_note(self)
        if is_comparable(self) and not slo:
            text += _ranking(found)
        text += [*role_lines(self.recorded), *hosted_libraries(self.recorded)]
        return Section("answer", "Scorecard", text, figures=figures, headline=[table])


def _maximum(row: Row, has_target: bool) -> str:
    if has_target and row["max_throughput_ops"] == 0:
        return "target not met"
    return ("≥ " if row["bottleneck"] == NOT_SATURATED else "") + number(row["max_throughput_ops"], 0)


def _ranking(found: Frame) -> list[str]:
    """Compare the two highest throughputs, and state how much more CPU cost per operation would reverse their order."""
    ranked = found[found["max_throughput_ops"] > 0].sort_values("max_throughput_ops", ascending=False)
    if len(ranked) < 2 or ranked["bottleneck"].eq(NOT_SATURATED).any():
        return []
    (first, second), (best_ops, second_ops) = map(display_name, ranked.index[:2]), ranked["max_throughput_ops"].iloc[:2]
    if best_ops <= (1 + _TIE) * second_ops:
        return [f"{first} and {second} are within {100 * _TIE:g} % of each other."]
    text = [f"{first} sustains {best_ops / second_ops:.1f}× the throughput of {second}."]
    if (cpu_us := ranked["busiest_cpu_us_per_op"].iloc[0]) > 0:
        text.append(f"The ranking flips if {first} needs about {1e6 / cpu_us / second_ops:.1f}× its modelled CPU time.")
    return text


def _load_tables(run: Throughput) -> list[Table]:
    return [*map(load_table, [run, *kinds_of(run, "load")])] if len(run.load) else []


def _probe_cells(probe: Row) -> list[str]:
    return [
        probe["protocol"],
        number(probe["offered_ops"], 0),
        number(probe["throughput_ops"], 0),
        f"{probe['utilisation']:.0%}",
        "yes" if probe["saturated"] else "no",
        f"{probe['slowdown']:.3g}",
    ]


def _load_section(run: Throughput) -> Section:
    section = Section("load", "Throughput", tables=_load_tables(run), notes=[OPEN_LOOP])
    if len(run.probes):
        rows = [_probe_cells(probe) for probe in records(run.in_order(run.probes))]
        columns = ["protocol", "offered ops/s", "achieved ops/s", "utilization", "saturated", "slowdown"]
        caption = (
            "Runs of the search. Utilization: that of the busiest resource, above 100 % if work arrives faster than it "
            "is served. Slowdown: the factor by which machines were slowed to save simulation time."
        )
        section.tables.append(Table(caption, columns, rows, grouped=True, collapsed="Runs of the search"))
    return section


def write_throughput_report(folder: Path) -> Path:
    """Write ``report.html``, ``report.md`` and ``figures/``, and return the HTML's path."""
    run = Throughput(folder)
    parts = [run.summary_section(), _load_section(run), verification(run), settings(run)]
    names = [name for name, _ in parts[0].figures]
    return write_run_report(run, "Maximum throughput", parts, lambda stage: draw_panels(run, stage, names))


def print_throughput(folder: Path, console: Console) -> None:
    """Print the maximum throughputs and the latency at each offered load."""
    run = Throughput(folder)
    print_section(run.summary_section(), console)
    for table in _load_tables(run):
        print_table(table, console)
