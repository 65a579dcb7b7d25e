"""Plots the time and the number of ballots that dueling proposers need, by backoff."""

import math
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from consensus_bench.folder.elections import Decision, needing_more
from consensus_bench.report.common.drawing.chart_data import curve
from consensus_bench.report.common.drawing.style import BOUND, drawing, line, save, subplots

MAX_BALLOTS: Final = 40
MIN_SHARE: Final = 0.0008
"""The lower limit of the right plot's y axis, just below one run in a thousand."""
_BOUND: Final = "upper bound, computed"


def draw_backoff(
    panels: Mapping[str, Mapping[str, Sequence[Decision]]],
    bounds: Mapping[str, Mapping[str, Sequence[float]]],
    folder: Path,
    name: str,
) -> str:
    """Draw one row of two plots per entry of ``panels`` (title -> label -> runs), save the figure and return its SVG.

    The left plot is the CDF of the time to decide. The right one is the share of runs that needed more than k ballots.
    ``bounds`` (title -> label -> values for k = 1, 2, ...) holds analytical upper bounds on that share, drawn as dots.
    """
    with drawing():
        figure, rows = subplots(len(panels), 2, figsize=(12, 3.5 * len(panels)), layout="constrained", squeeze=False)
        for (left, right), (title, series) in zip(rows, panels.items(), strict=True):
            for number, (label, decisions) in enumerate(series.items()):
                times_s = sorted(d.chosen_ns / 1e9 for d in decisions if d.chosen_ns is not None)
                shares = [(i + 1) / len(decisions) for i in range(len(times_s))]
                curve(left, label, [*times_s[:1], *times_s], [0, *shares], drawstyle="steps-post", **line(number))
                counts = range(1, MAX_BALLOTS + 1)
                tail = [needing_more(decisions, k) or math.nan for k in counts]
                curve(right, label, counts, tail, drawstyle="steps-mid", **line(number))
                bound = bounds.get(title, {}).get(label)
                if bound is not None:
                    style: dict[str, Any] = {"color": line(number)["color"], "ls": "", "marker": ".", "ms": 5}
                    highest = [share or math.nan for share in bound[:MAX_BALLOTS]]
                    curve(right, label, counts, highest, detail=_BOUND, **style)
            if title in bounds:
                right.plot([], [], ls="", marker=".", color=BOUND, label=_BOUND)
                right.legend(loc="upper right")
            left.set(xscale="log", xlim=(0.09, 12), ylim=(0, 1.03), title=title, ylabel="share of runs decided")
            left.xaxis.set_major_formatter(lambda v, _: f"{v:g}")
            right.set(yscale="log", ylim=(MIN_SHARE, 1.4), xlim=(0.5, MAX_BALLOTS), title=title)
            right.yaxis.set_major_formatter("{x:g}")
            right.set(ylabel="share needing more ballots")
            left.legend(loc="lower right", title="back-off")
        rows[-1][0].set(xlabel="time until a value is chosen (s)")
        rows[-1][1].set(xlabel="ballots")
        return save(figure, folder, name)
