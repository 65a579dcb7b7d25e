"""The data and figure of a plot: one metric against one varied setting, with a line per protocol."""

from __future__ import annotations

import math
import re
from collections.abc import Iterable, Mapping, Sequence
from statistics import fmean, median
from typing import TYPE_CHECKING, Any, Final, NamedTuple, TypeAlias

import msgspec

from consensus_bench.experiments.metrics.by_kind import split_kind
from consensus_bench.experiments.metrics.intervals import (
    Interval,
    crossing,
    interval,
    median_interval,
    median_ratio,
    ratio,
)
from consensus_bench.report.common.colours import Looks
from consensus_bench.report.common.estimates import NOT_SIGNIFICANT
from consensus_bench.report.common.formatting import display_name, filled, joined
from consensus_bench.report.common.style import BOUND, DASHES, MARKERS, RC, literal_text

if TYPE_CHECKING:
    from matplotlib.figure import Figure

COLUMN_INCHES: Final = 3.3
"""The column width of a two-column paper."""
AVERAGED: Final = "mean_ms"
"""The only metric that is averaged over sites. The others are computed over all operations."""
LABELS: Final = {
    "mean_ms": "mean latency, ms", "p50_ms": "median latency, ms", "p99_ms": "p99 latency, ms",
    "throughput_ops": "achieved throughput, ops/s", "unavailable_ms": "downtime, ms",
    "clients": "clients per site", "conflict": "operations on the hot key, %",
}  # fmt: skip


class PlotSpec(msgspec.Struct, frozen=True):
    """Selects what to plot: the metric ``y`` against ``x``, which is a varied setting or another metric.

    ``by`` is a second varied setting, with separate lines for each value, and ``where`` fixes the remaining ones.
    ``site`` selects one client site, and ``metric`` selects "commit" or "execute" latency. ``ratio_to`` names a
    baseline protocol: the other protocols' values are divided by its value for the same seed.
    """

    x: str
    y: str = AVERAGED
    by: str = ""
    where: Mapping[str, Any] = {}
    site: str = ""
    metric: str = "execute"
    ratio_to: str = ""

    @property
    def digits(self) -> int:
        """The number of decimal places in tables."""
        return 2 if self.ratio_to else 1

    def label(self, name: str, labels: Mapping[str, str]) -> str:
        """Return the axis label for ``x`` or ``y``."""
        kind, plain = split_kind(name)
        known = LABELS[plain].replace("latency", f"{kind} latency".strip()) if plain in LABELS else name
        text = labels.get(name, known)
        relative = self.ratio_to and name == self.y and name not in labels
        return (
            f"{text.partition(', ms')[0]},\nrelative to {labels.get(self.ratio_to, display_name(self.ratio_to))}"
            if relative
            else text
        )


Lines: TypeAlias = dict[str, dict[Any, dict[int, float]]]
"""Line name -> x -> seed -> measured value."""


class Crossing(NamedTuple):
    """A crossover of two lines, estimated from ``runs`` seeds.

    The line named ``lower`` is below the one named ``higher`` before the crossover, and above it afterwards.
    ``at.mean`` is interpolated linearly. The shape of the lines between measurements is unknown, so ``at.low`` and
    ``at.high`` are measured values of x: the nearest beyond which the lines differ significantly, or infinite.
    """

    lower: str
    higher: str
    at: Interval
    runs: int


class Curves(NamedTuple):
    """The data of a plot.

    With ``ratio_to``, ``base`` holds the baseline's values under the same keys as ``values``. ``outages`` is set if the
    runs are failover trials or include an outage. Such results are heavy-tailed, so their mean has no reliable
    confidence interval. ``notes`` are caveats to print.

    If the x axis shows a metric, ``across`` holds its curves. ``spec.x`` is then the setting that varies along a line.
    """

    spec: PlotSpec
    values: Lines
    base: Lines
    outages: bool = False
    notes: tuple[str, ...] = ()
    across: Curves | None = None

    @property
    def medians(self) -> bool:
        """Whether points are medians over the runs.

        Counts, such as failed operations, always use the mean, because a median would hide rare failures.
        """
        return self.outages and self.spec.y.endswith(("_ms", "_ops", "_share"))

    @property
    def estimate(self) -> str:
        """A description of the points and their error bars."""
        if self.medians:
            return "median over runs, with a 95 % confidence interval if there are at least six runs"
        return f"mean over runs, {'no' if self.outages else 'with a 95 %'} confidence interval"

    def intervals(self) -> dict[str, dict[Any, Interval]]:
        """Return the estimate and its confidence interval for each line and x."""
        return {
            line: {x: self._interval(line, x, [*runs.values()]) for x, runs in points.items()}
            for line, points in self.values.items()
        }

    def _interval(self, line: str, x: Any, values: list[float]) -> Interval:
        centre, quotient = (median_interval, median_ratio) if self.medians else (interval, ratio)
        found = quotient(values, [*self.base[line][x].values()]) if self.base else centre(values)
        return Interval(found.mean, -math.inf, math.inf) if self.outages and not self.medians else found

    def crossings(self) -> list[Crossing]:
        """Find the pairs of lines that cross exactly once, using the seeds that both have at every point.

        The list is empty for a plot of ratios (``ratio_to``), and for one of two metrics.
        """
        found, lines = [], [] if self.base or self.across else list(self.values)
        for number, one in enumerate(lines):
            for other in lines[number + 1 :]:
                if not {*one.split(", ")} & {*other.split(", ")} and self.spec.by:
                    continue  # the lines differ in both the protocol and the value of ``by``
                a, b = self.values[one], self.values[other]
                xs = self._shared(one, other)
                seeds = [seed for seed in a[xs[0]] if all(seed in a[x] and seed in b[x] for x in xs)] if xs else []
                runs = [[a[x][seed] - b[x][seed] for x in xs] for seed in seeds]
                if runs and self.outages:  # intersect the plotted lines, which gives no confidence interval
                    centre = median if self.medians else fmean
                    runs = [[centre(a[x].values()) - centre(b[x].values()) for x in xs]]
                first, last = (sum(run[end] for run in runs) for end in (0, -1))
                if first * last < 0 and (at := crossing(xs, runs)):  # lines that only touch do not cross
                    lower, higher = (one, other) if first < 0 else (other, one)
                    found.append(Crossing(lower, higher, Interval(at.mean, *_around(xs, at.low, at.high)), len(seeds)))
        return found

    def bracket(self, found: Crossing) -> tuple[float, float]:
        """Return the measured values of x just below and just above a crossover."""
        return _around(self._shared(found.lower, found.higher), found.at.mean, found.at.mean)

    def _shared(self, one: str, other: str) -> list[float]:
        """The numeric values of x at which both lines have finite measurements."""
        a, b = self.values[one], self.values[other]
        return [x for x in a if x in b and not isinstance(x, str) and _bounded(a[x]) and _bounded(b[x])]

    def _crossing_text(self, found: Crossing) -> str:
        x, at, (before, after) = self.spec.x, found.at, self.bracket(found)
        estimate = round(at.mean, 1 - math.floor(math.log10(after - before)))
        text = (
            f"{self.spec.y} is lower under {line_name(found.lower)} at {x} = {before:g} and under "
            f"{line_name(found.higher)} at {after:g}: "
            f"the lines cross between {x} = {before:g} and {after:g} (linear interpolation: {estimate:g})"
        )
        if self.outages or found.runs == 1:
            return f"{text}; no confidence interval"
        confidence = f"95 % confidence, {found.runs} seeds"
        if (at.low, at.high) == (before, after):
            return f"{text}; they differ significantly at both values ({confidence})"
        low = f"{at.low:g}" if math.isfinite(at.low) else "below the measured range"
        high = f"{at.high:g}" if math.isfinite(at.high) else "above the measured range"
        return f"{text}; given the noise, the crossover may lie anywhere from {low} to {high} ({confidence})"

    def findings(self) -> list[str]:
        """Describe the crossovers, the ratios that do not differ significantly from 1, and any caveats."""
        x, y, baseline = self.spec.x, self.spec.y, self.spec.ratio_to
        findings = [self._crossing_text(each) for each in self.crossings()]
        for line, points in self.intervals().items() if baseline else ():
            if tied := [value_text(x_value) for x_value, value in points.items() if value.holds(1)]:
                pair = f"{line_name(line)} and {display_name(baseline)}"
                findings.append(f"{pair} are {NOT_SIGNIFICANT} at {x} = {joined(tied)}")
        return [*findings, *([f"{y}: {self.estimate}"] if self.outages else []), *self.notes]

    def with_line_labels(self, labels: Mapping[str, str]) -> dict[str, str]:
        """Extend a protocol's label to its line for each value of ``by``, unless that value would be read as math."""
        parts = {line: line.partition(", ") for line in self.values if "$" not in line}
        lines = {line: labels[name] + comma + rest for line, (name, comma, rest) in parts.items() if name in labels}
        return lines | dict(labels)

    def figure(
        self, width: float = COLUMN_INCHES, font_size: float = 8.0, labels: Mapping[str, str] | None = None
    ) -> Figure:
        """Draw the curves, ``width`` inches wide, with 95 % confidence intervals as error bars.

        ``labels`` overrides the display names of protocols, lines, ``x`` and ``y``.
        """
        import matplotlib.pyplot as plt

        spec, labels = self.spec, self.with_line_labels(labels or {})
        line_chars = int(width * 72 / (0.7 * font_size))
        size = {"figure.figsize": (width, 0.7 * width), "font.size": font_size, "pdf.fonttype": 42}
        with literal_text(RC | size):
            figure, axes = plt.subplots(layout="constrained")
            styles, places = _styles([*self.values]), self.across.intervals() if self.across else {}
            for line, points in self.intervals().items():
                finite = {x: value for x, value in points.items() if math.isfinite(value.mean)}
                xs = [_wrapped(value_text(x), line_chars // len(points)) if isinstance(x, str) else x for x in finite]
                x_errors = None
                if self.across:
                    known = {x: at for x, at in places.get(line, {}).items() if math.isfinite(at.mean) and x in finite}
                    finite = {x: finite[x] for x in known}
                    xs, x_errors = [at.mean for at in known.values()], _error_bars(known.values())
                name = labels.get(line, _wrapped(line_name(line), line_chars))
                axes.errorbar(
                    xs, [value.mean for value in finite.values()], _error_bars(finite.values()), x_errors,
                    label=name, lw=1.2, capsize=2, **styles[line],
                )  # fmt: skip
            if spec.ratio_to:
                axes.axhline(1, color=BOUND, lw=0.8)
            x_name = self.across.spec.y if self.across else spec.x
            axes.set_xlabel(spec.label(x_name, labels), parse_math=x_name in labels)
            if self.across:
                axes.set_xlim(left=0)
            over_runs = "\n(median of runs)" if self.medians and spec.y not in labels else ""
            is_label = spec.y in labels or spec.ratio_to in labels
            axes.set_ylabel(spec.label(spec.y, labels) + over_runs, parse_math=is_label)
            axes.set_ylim(bottom=0)
            _legend(figure, 0.9 * font_size, [line in labels for line in self.values])
        plt.close(figure)
        return figure


def _styles(lines: Sequence[str]) -> dict[str, dict[str, Any]]:
    """Colour each line by its protocol, and mark the values of ``by``. Lines of a single protocol differ in colour."""
    protocols, values = ({line: line.partition(", ")[part] for line in lines} for part in (0, 2))
    order = [*dict.fromkeys(values.values())]
    if len(order) == 1:
        return {line: Looks(protocols.values()).marks(protocols[line], 3.5) for line in lines}
    colours = protocols if len({*protocols.values()}) > 1 else values
    return {
        line: {"color": Looks(colours.values()).colour(colours[line]), "ms": 3.5}
        | {"marker": MARKERS[number % len(MARKERS)], "ls": DASHES[number % len(DASHES)]}
        for line, number in zip(lines, map(order.index, values.values()), strict=True)
    }


def _error_bars(values: Iterable[Interval]) -> list[list[float]] | None:
    ends = [(v.mean - v.low, v.high - v.mean) if math.isfinite(v.half) else (0, 0) for v in values]
    return [list(side) for side in zip(*ends, strict=True)] or None


def _wrapped(name: str, width: int) -> str:
    """Wrap a long name. A list of sites breaks after its commas."""
    return name if len(name) <= width else filled(re.sub(r",(?=\S)", ", ", name), max(width, 1))


def _legend(figure: Figure, font_size: float, may_be_math: Sequence[bool]) -> None:
    """Put the legend inside the axes if it is small. Otherwise put it below them, and enlarge the figure to fit."""
    (axes,) = figure.axes
    handles: list[Any] = axes.containers
    names = [str(each.get_label()) for each in handles]
    legend = axes.legend(handles, names, fontsize=font_size)
    box = legend.get_window_extent()
    if box.width > 0.6 * figure.bbox.width or box.height > 0.4 * figure.bbox.height:
        legend.remove()
        legend = figure.legend(handles, names, fontsize=font_size, loc="outside lower center")
        width, height = box.width / figure.dpi, box.height / figure.dpi
        figure.set_size_inches(max(figure.get_figwidth(), width + 0.1), figure.get_figheight() + height)
    for text, is_label in zip(legend.get_texts(), may_be_math, strict=True):
        text.set_parse_math(is_label)


def _around(xs: Sequence[float], low: float, high: float) -> tuple[float, float]:
    """Return the nearest of ``xs`` below ``low`` and above ``high``. Without one, that end is infinite."""
    return max((x for x in xs if x < low), default=-math.inf), min((x for x in xs if x > high), default=math.inf)


def _bounded(runs: Mapping[int, float]) -> bool:
    return all(map(math.isfinite, runs.values()))


def line_name(line: str) -> str:
    """Return the name of a line with its protocol's display name."""
    protocol, comma, rest = line.partition(", ")
    return f"{display_name(protocol)}{comma}{rest}"


def value_text(value: Any) -> str:
    """Format a setting so that equal numbers, such as 1 and "1.0", give the same text."""
    return f"{float(value):g}" if re.fullmatch(r"-?\d+(\.\d+)?", str(value)) else str(value)
