"""The reader that ``load`` returns for a failover experiment: its tables, scores and figures."""

from functools import partial
from typing import TYPE_CHECKING, Final

from consensus_bench.measure.metrics.latency import NS_PER_S
from consensus_bench.migrations.fault_units import table_with_units
from consensus_bench.report.common.drawing.style import RC, literal_text
from consensus_bench.report.common.drawing.whole_figures import WholeFigure
from consensus_bench.report.common.outcomes.impact import times_by_seed
from consensus_bench.report.common.pages.folder import Charts
from consensus_bench.report.failover import charts
from consensus_bench.report.failover.results import own_operations
from consensus_bench.report.failover.sections import FailoverReport
from consensus_bench.report.failover.summary import fault_topic, fault_trials
from consensus_bench.report.failover.timeline import timeline_of
from consensus_bench.report.frames import Frame, Series, protocol_table, split_by
from consensus_bench.report.intervals import Sample, WithIntervals
from consensus_bench.report.latencies import WithLatencies
from consensus_bench.report.memo import remembering
from consensus_bench.report.samples import (
    WithDowntimes,
    fault_times,
    with_milestones,
)
from consensus_bench.report.topics.downtime_scores import fault_scores, values_of
from consensus_bench.scenario.flag_values import check_choice

if TYPE_CHECKING:
    from matplotlib.figure import Figure

_FAILOVER_FIGURES: Final = {
    "timeline": charts.draw_timeline,
    "outage": charts.draw_outage,
    "phases": charts.draw_phases,
    "downtime_by_phase": charts.draw_downtime_by_phase,
}


class FailoverRun(FailoverReport, WithLatencies, WithDowntimes, WithIntervals):
    """The folder of a failover experiment. Each table is a data frame that is read on first use."""

    def figure(self, name: str = "timeline", fault: str | None = None) -> Figure:
        """Draw "timeline", "outage" or "phases" for one of ``faults``, by default the first."""
        fault = fault or self.faults[0]
        check_choice("figure", name, _FAILOVER_FIGURES)
        check_choice("fault", fault, self.faults)
        with literal_text(RC | {"figure.figsize": (7, 4.5)}):
            return _FAILOVER_FIGURES[name](self, fault)

    @remembering()
    def _scores(self) -> Frame:
        import pandas as pd

        tables = {}
        for fault in self.faults:
            columns = values_of(fault_scores(fault_trials(self, fault), fault_topic(self, fault)))
            tables[fault] = protocol_table(columns, self.protocols)
        return pd.concat(tables, names=["fault"]) if tables else pd.DataFrame()

    def _charts(self, fault: str = "") -> Charts:
        if not self.faults:
            return {}
        check_choice("fault", fault := fault or self.faults[0], self.faults)

        title, times = next(iter(charts.downtimes(self, fault).items()))
        return {
            "timeline": lambda axes: charts.around_fault(axes, self, fault, timeline_of(self, fault, coarse=True)),
            "outage": lambda axes: charts.cdf(axes, self, title, times, "does not recover"),
            "failover": lambda axes: charts.trial_chart(self, fault).draw(axes),
        }

    def whole_figures(self, **options: str) -> dict[str, WholeFigure]:
        if not self.faults:
            return {}
        fault = options.get("fault") or self.faults[0]
        return {
            name: WholeFigure(partial(_FAILOVER_FIGURES[name], self, fault), charts.chart_caption(self, name, fault))
            for name in ("phases", "downtime_by_phase")
        }

    def seed_samples(self) -> list[Sample]:
        samples = []
        for fault, trials in split_by(self.downtimes(), "fault").items():
            stem = fault_trials(self, fault).column.removesuffix("_ms")
            names = {
                f"{stem}_ms": stem,
                "fault_site_ms": f"fault_site_{stem}",
                "average_downtime_ms": "average_downtime",
            }
            for column, name in names.items():
                for protocol, times in times_by_seed(trials.dropna(subset=column), column, self.protocols).items():
                    samples.append(Sample(protocol, f"{name}_p50_ms", times, median=True, fault=fault))
        return samples

    def trial_rows(self) -> Frame:
        import pandas as pd

        trials = {fault: fault_trials(self, fault).rows for fault in self.faults}
        times = [fault_times(rows, self.surviving_sites(fault)) for fault, rows in trials.items()]
        if not times:
            return pd.DataFrame()
        return with_milestones(pd.concat(times), self.failover, ["protocol", "fault", "seed"])

    def measured_operations(self) -> tuple[Frame, bool]:
        import pandas as pd

        if not (self.has_operations and self.faults):
            return pd.DataFrame(), False
        rows = table_with_units(pd.read_parquet(self.folder / "operations.parquet"))
        rows = own_operations(rows[rows["measured"] | _outlast_warmup(rows, self.recorded.scenario.warmup)]).copy()
        starts = pd.concat({fault: self.fault_starts_ms(fault) for fault in self.faults})
        start_ms = starts.reindex(pd.MultiIndex.from_frame(rows[["fault", "protocol", "seed"]].astype(str)))
        rows["since_fault_s"] = rows["answered_ns"].astype("float64") / NS_PER_S - start_ms.to_numpy() / 1000
        return rows.dropna(subset="since_fault_s"), bool(self.failover["failed"].any())


def _outlast_warmup(operations: Frame, warmup_s: float) -> Series:
    """Mark the warm-up's operations that count in the mean before a fault: not those that awaited the first leader."""
    end_ns = warmup_s * NS_PER_S
    first_ns = operations.groupby(["fault", "protocol", "seed", "site"], observed=True)["answered_ns"].transform("min")
    return (operations["due_ns"] < end_ns) & (operations["answered_ns"] >= end_ns) & (first_ns < end_ns)
