"""The strip of the timeline that shows for how long a replica catches up."""

import math
from typing import Any

from consensus_bench.report.common.drawing.bar_labels import Bar, label_bars, name_lanes
from consensus_bench.report.common.drawing.chart_data import Mark, Series, state
from consensus_bench.report.common.drawing.colours import Looks
from consensus_bench.report.document.table import with_unit
from consensus_bench.report.failover.results import FailoverResults
from consensus_bench.report.failover.summary import fault_trials
from consensus_bench.report.formatting import display_name
from consensus_bench.report.topics.catch_up import catch_up_row, is_notable


def catching_up(run: FailoverResults, fault: str) -> list[str]:
    """Return the protocols that get a lane. After a fault that repeats, the longest time has no fixed place."""
    trials = fault_trials(run, fault)
    repeats = trials.fault.times > 1 or (trials.fault.every and not trials.fault.times)
    return [*catch_up_row(trials).cells] if is_notable(trials) and not repeats else []


def catch_up_lanes(axes: Any, run: FailoverResults, fault: str) -> None:
    """Draw a bar per protocol, from the replica's return for the median time."""
    row = catch_up_row(fault_trials(run, fault), ["p50"])
    start = run.definition(fault).time_ns("duration") / 1e9
    _, high = axes.get_xlim()
    axes.set_title("Replica", loc="left", fontsize="medium", pad=2)
    name_lanes(axes, [*map(display_name, row.cells)])
    for lane, (protocol, (median,)) in enumerate(row.cells.items()):
        end = high if math.isinf(median.value) else start + median.value / 1000
        colour = Looks(run.protocols).colour(protocol)
        axes.barh(lane, end - start, left=start, height=0.7, color=colour, alpha=0.3)
        state(
            axes,
            Series("catching up", colour, [Mark(end, lane, x_start=start, row=display_name(protocol))], pick="row"),
        )

        time = with_unit(row.measures[0], median)
        text = "never catches up" if math.isinf(median.value) else f"catches up in {time}"
        label_bars(axes, lane, [Bar(start, end, text)])
