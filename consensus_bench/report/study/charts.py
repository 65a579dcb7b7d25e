"""Charts a metric of a study along one setting, with a figure per combination of the other settings."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Final

from consensus_bench.experiments.study.grid import independent_keys
from consensus_bench.report.common.drawing.style import PANEL
from consensus_bench.report.common.formatting import filled, joined
from consensus_bench.report.study.curves import Curves, Line, PlotSpec, Points
from consensus_bench.report.study.query import with_saturated
from consensus_bench.report.study.ranking import Combination, conditions, lines_along, value_words
from consensus_bench.report.study.values import Measure, StudyValues

if TYPE_CHECKING:
    from matplotlib.figure import Figure

MAX_CHARTS: Final = 6
"""The maximum number of charts of the second metric. The first may have twice as many."""


def charted(study: StudyValues, measure: Measure) -> tuple[dict[Combination, list[Combination]], int]:
    """Choose the lines to draw, evenly among the longest if there are too many. Also return the number of all."""
    lines = lines_along(study.runs[measure], study.rankings[measure].axis)
    most = MAX_CHARTS * (2 if measure is study.measures[0] else 1)
    shortest = min(sorted(map(len, lines.values()))[-most:])
    long = [fixed for fixed, line in lines.items() if len(line) >= shortest]
    chosen = long if len(long) <= most else [long[n * (len(long) - 1) // (most - 1)] for n in range(most)]
    return {fixed: lines[fixed] for fixed in chosen}, len(lines)


def charts_of(study: StudyValues, measure: Measure) -> Iterator[tuple[Figure, str]]:
    """Yield a figure and its caption for each of the ``charted`` lines."""
    found = study.rankings[measure]
    runs = study.runs[measure]
    x = study.keys[found.axis]
    for fixed, points in charted(study, measure)[0].items():
        lines: dict[Line, Points] = {Line(name): {} for name in study.protocols}
        for point in points:
            at = value_words(point[found.axis]) if isinstance(point[found.axis], bool) else point[found.axis]
            for name, seeds in runs[point].items():
                lines[Line(name)][at] = seeds
        curves = Curves.of(_spec(study, measure, x, lines), lines, {}, study.outages)
        figure = curves.figure(PANEL["figure.figsize"][0], 8.5, {measure.column: filled(measure.title, 32)})
        changing = [key for key in study.shown if len({study.settings_at[point][key] for point in points}) > 1]
        yield (
            figure,
            f"{measure.title} by {joined(changing or [x])}{conditions(found.others, fixed)}; {curves.estimate}.",
        )


def draw_along(study: StudyValues, measure: Measure, x: str, axes: Any) -> None:
    """Draw a line for each protocol and each combination of the settings other than ``x``."""
    lines: dict[Line, Points] = {}
    keys = independent_keys([*dict.fromkeys([x, *study.shown])], study.listed)
    keys = keys if x in keys else study.varied
    values = study.by_run(measure, keys).dropna()
    for (*point, protocol, seed), value in zip(values.index, values, strict=True):
        others = dict(zip(keys, point, strict=True))
        at = others.pop(x)
        line = Line(protocol, ", ".join(f"{key} {value_words(each, key)}" for key, each in others.items()))
        lines.setdefault(line, {}).setdefault(value_words(at) if isinstance(at, bool) else at, {})[seed] = value
    Curves.of(_spec(study, measure, x, lines), lines, {}, study.outages).draw_on(axes, {measure.column: measure.title})


def _spec(study: StudyValues, measure: Measure, x: str, lines: dict[Line, Points]) -> PlotSpec:
    spec = PlotSpec(x, measure.column, names=study.axis_names, by_mean=study.kind != "failover")
    if measure.section != "Latency" or "injected_faults" in study.results or x not in study.keys:
        return spec
    return with_saturated(spec, lines, {point[study.keys.index(x)] for point in study.too_short(measure)})
