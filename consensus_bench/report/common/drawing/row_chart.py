"""Draws rows of estimates: under each row's label, a line per protocol with its name, its marks and its numbers."""

import math
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import accumulate, zip_longest
from typing import TYPE_CHECKING, Any, Final, Literal, NamedTuple

from consensus_bench.measure.metrics.tails import TRIALS_FOR_P95
from consensus_bench.report.common.drawing.chart_data import Mark, Series, state
from consensus_bench.report.common.drawing.colours import Looks
from consensus_bench.report.common.drawing.style import (
    BOUND,
    NOT_MEASURED,
    PANEL,
    legend_above,
    legend_options,
    mark_omitted,
    small_points,
    subplots,
)
from consensus_bench.report.common.drawing.wrapping import wrapped
from consensus_bench.report.document.table import number, rounded_parts, with_unit
from consensus_bench.report.formatting import display_name
from consensus_bench.report.model import Estimate, Measure, Row

if TYPE_CHECKING:
    from matplotlib.figure import Figure

ROW_PANEL: Final = PANEL | {"font.size": 10, "xtick.labelsize": 9, "axes.labelsize": 9, "xtick.color": BOUND}
"""Matplotlib settings for these charts in a report."""
_NAME_CHARACTERS: Final = 15
_GAP_POINTS: Final = 9
_BAR_HEIGHT: Final = 0.6
_VISIBLE: Final = 0.01
"""A part of a bar needs a name from this share of the axis on."""
_DOTS_ACROSS: Final = 50
_USUAL_MARGINS: Final = "Multi-Paxos    1.9 s    ~3.5 s"
"""About as wide as the names and the numbers around a chart."""
_NARROW_RANGE: Final = 0.02
"""A range below this share of its value has no whisker."""
_PALE: Final = ("#c9d1d8", "#D6A542", "#8fa6b8")
_PART_COLOURS: Final = {
    **dict.fromkeys(("trip", "until_election", "unattributed"), "#c9d1d8"),
    **dict.fromkeys(("other", "queueing", "election"), "#D6A542"),
    **dict.fromkeys(("conflicts", "slow_path", "first_commit"), "#333333"),
    **dict.fromkeys(("execution", "dependencies", "reaching_clients"), "#A8487F"),
    **dict.fromkeys(("fsyncs", "undivided"), "#8fa6b8"),
    "no_majority": "#882255",
}
"""By the last words of a part's key, as in "mean_trip_ms". Any other part has its protocol's colour."""
_SCALES: Final = {"s": 0.001, "%": 100}
"""The factor from a value to its printed unit. Rows hold times in ms, and shares."""


class _Line(NamedTuple):
    """One protocol in one row. A ``remark`` says what is not drawn."""

    row: Row
    protocol: str
    name: str
    colour: str
    remark: str

    @property
    def values(self) -> list[tuple[Measure, Estimate]]:
        """Its numbers, up to the last one that was measured."""
        pairs = [*zip(self.row.measures, self.row.cells.get(self.protocol, ()), strict=False)]
        while pairs and math.isnan(pairs[-1][1].value):
            pairs.pop()
        return pairs

    def mark(self, y: int, value: float, text: str = "", **others: float) -> Mark:
        """Place a ``value`` of the row, and any ``others``, on the scale of the chart."""
        scale = _SCALES.get(self.row.measures[0].unit, 1)
        scaled: dict[str, Any] = {field: scale * each for field, each in others.items()}
        return Mark(scale * value, y, group=_heading(self.row), row=self.name, text=text, **scaled)


class RowChart(NamedTuple):
    """The first measure of ``rows`` on one scale, whose name is ``label``.

    It is drawn as a bar of its parts, as a bar with its range, or as a dot for each trial. ``why_missing`` explains
    a cell without a value, given its row and its protocol.
    """

    rows: Sequence[Row]
    label: str
    protocols: Sequence[str]
    marks: Literal["bars", "ranges", "trials"] = "bars"
    name: Callable[[str], str] = display_name
    why_missing: Callable[[Row, str], str] = lambda _row, _protocol: NOT_MEASURED

    @property
    def inches(self) -> float:
        """The height of a figure for it."""
        lines = len(self.rows) * (1 + len(self.protocols))
        name_lines = max(wrapped(self.name(each), _NAME_CHARACTERS).count("\n") + 1 for each in self.protocols)
        return 0.55 + lines * max(0.245, 0.16 * name_lines, min(0.4, 2.65 / lines))

    @property
    def has_whiskers(self) -> bool:
        """Whether it shows any range."""
        return self.marks == "ranges" and any(_whisker(own[0]) for row in self.rows for own in row.cells.values())

    def figure(self) -> Figure:
        """Draw it alone, as wide as the current style says."""
        figure, axes = subplots(layout="constrained")
        figure.set_figheight(self.inches)
        self.draw(axes)
        legend_below(figure)
        return figure

    def draw(self, axes: Any) -> None:
        """Draw it on ``axes``."""
        places: list[Row | _Line] = []
        for row in self.rows:
            places += [row, *(self._line(row, name) for name in self.protocols)]
        lines = {y: line for y, line in enumerate(places) if isinstance(line, _Line)}
        scale = 1.03 * max((x for y, line in lines.items() for x in self._ends(y, line)), default=0) or 1
        points = _draw_frame(axes, places, lines, self.label, scale)

        for y, line in lines.items():
            self._state_numbers(axes, y, line)
            has_dots = self.marks == "trials" and bool(_trials(y, line))
            if has_dots:
                _draw_dots(axes, line, _trials(y, line), scale)
            if line.remark:
                mark_omitted(axes, y + 0.45 * has_dots, line.remark)
        if self.marks != "trials":
            _draw_bars(axes, lines, points / scale)

    def _line(self, row: Row, protocol: str) -> _Line:
        first = row.cells[protocol][0] if protocol in row.cells else Estimate(math.nan)
        endless = sum(map(math.isinf, first.by_seed.values()))
        remark = self.why_missing(row, protocol) if math.isnan(first.value) else ""
        if self.marks == "trials" and endless:
            remark = f"no recovery in {endless} of {len(first.by_seed)}"
        elif math.isinf(first.value):
            remark = number(row.measures[0], first)
        return _Line(row, protocol, self.name(protocol), Looks(self.protocols).colour(protocol), remark)

    def _ends(self, y: int, line: _Line) -> Iterator[float]:
        for _, first in line.values[:1]:
            ends = (first.value, *(_whisker(first) if self.marks == "ranges" else ()))
            yield from (line.mark(y, end).x for end in ends if math.isfinite(end))
        if self.marks == "trials":
            yield from (dot.x for dot in _trials(y, line))

    def _state_numbers(self, axes: Any, y: int, line: _Line) -> None:
        """State the numbers beside a line, and draw the range of the first."""
        for index, (measure, estimate) in enumerate(line.values):
            mark = line.mark(y, estimate.value, with_unit(measure, estimate))
            if self.marks == "ranges" and not index and _whisker(estimate):
                text = f"{mark.text} ({' to '.join(map(measure.number, _whisker(estimate)))})"
                mark = line.mark(y, estimate.value, text, low=estimate.low, high=estimate.high)
                axes.plot([mark.low, mark.high], [y, y], marker="|", color="black", lw=1.1)
            if not math.isnan(estimate.value):
                state(axes, Series(measure.name, line.colour, [mark], pick="row"))


def too_few_trials(_row: Row, _protocol: str) -> str:
    """Explain a missing quantile of trials."""
    return "too few trials"


def legend_below(figure: Figure) -> None:
    """Add any legend below the rows, so that they line up with those of the next chart."""
    legend_above(figure)
    for legend in figure.legends:
        legend.set_loc("outside lower center")
        figure.set_figheight(figure.get_figheight() + legend.get_window_extent().height / figure.dpi + 0.05)


def _heading(row: Row) -> str:
    is_percentile = row.label[1:].isdigit()
    return row.label if is_percentile else row.label[:1].upper() + row.label[1:]


def _whisker(estimate: Estimate) -> tuple[float, ...]:
    """A doubt leaves a range open at one end, and is stated in words instead."""
    is_shown = not estimate.doubt and _NARROW_RANGE * estimate.value < estimate.high - estimate.low < math.inf
    return (estimate.low, estimate.high) if is_shown else ()


def _cells(line: _Line) -> list[str]:
    """Times in seconds keep their unit, because the charts beside them are in ms."""
    return [
        "∞" if math.isinf(estimate.value) else (with_unit if measure.unit == "s" else number)(measure, estimate)
        for measure, estimate in line.values
    ]


# Marks


def _trials(y: int, line: _Line) -> list[Mark]:
    times = (value for _, first in line.values[:1] for value in first.by_seed.values())
    return [line.mark(y, value) for value in times if math.isfinite(value)]


def _draw_dots(axes: Any, line: _Line, dots: Sequence[Mark], scale: float) -> None:
    xs = [dot.x for dot in dots]
    ys = [dot.y + offset for dot, offset in zip(dots, _swarm(xs, scale), strict=True)]
    size = 3.6 if len(dots) >= TRIALS_FOR_P95 else 5
    artists = axes.plot(xs, ys, "o", color=line.colour, ms=size, mew=0, alpha=0.75, clip_on=False)
    state(axes, Series("trial", line.colour, dots, artists, pick=""))


def _swarm(values: Sequence[float], scale: float) -> list[float]:
    """Return vertical offsets that spread the dots which would cover each other."""
    taken = Counter[int]()
    steps = []
    for value in values:
        column = round(_DOTS_ACROSS * value / scale)
        taken[column] += 1
        steps.append(taken[column] // 2 * (-1) ** taken[column])
    step = min(0.12, 0.32 / max(1, *steps))
    return [step * count for count in steps]


def _segments(y: int, line: _Line) -> Iterator[tuple[str, str, Mark]]:
    """Yield the name, the colour and the place of each part of a bar. The protocol's own colour comes first."""
    row, protocol = line.row, line.protocol
    if not line.values or not math.isfinite(total := line.values[0][1].value):
        return
    parts = [each for each in row.details if isinstance(each, Row) and each.is_part and protocol in each.cells]
    if not parts:
        yield "", line.colour, line.mark(y, total, x_start=0)

    start = 0.0
    texts = rounded_parts(row, parts, protocol, ())
    for part, text in sorted(zip(parts, texts, strict=True), key=lambda pair: bool(_part_colour(pair[0]))):
        length = part.cells[protocol][0].value
        if length > 0:
            mark = line.mark(y, start + length, text, x_start=start)
            yield part.measures[0].name, _part_colour(part) or line.colour, mark
            start += length


def _part_colour(part: Row) -> str:
    key = part.measures[0].key
    return next((colour for name, colour in _PART_COLOURS.items() if key.endswith(f"_{name}_ms")), "")


def _draw_bars(axes: Any, lines: Mapping[int, _Line], points_per_unit: float) -> None:
    """Write each part's name into it. The legend has the parts of one colour whose name fits nowhere."""
    by_name: dict[str, list[tuple[str, Mark]]] = {}
    for y, line in lines.items():
        for name, colour, mark in _segments(y, line):
            by_name.setdefault(name, []).append((colour, mark))

    for name, placed in by_name.items():
        colours, marks = zip(*placed, strict=True)
        lengths = [mark.x - mark.x_start for mark in marks]
        needed = (_width_points(name, size=small_points()) + 4) / points_per_unit
        is_in_legend = colours[0] in _PART_COLOURS.values() and _VISIBLE * axes.get_xlim()[1] < max(lengths) < needed
        ys, starts = [mark.y for mark in marks], [mark.x_start for mark in marks]
        bars = axes.barh(ys, lengths, _BAR_HEIGHT, starts, color=colours, label=name if is_in_legend else None)
        if not name:
            continue
        for (colour, mark), bar, length in zip(placed, bars, lengths, strict=True):
            state(axes, Series(name, colour, [mark], [bar], pick="row"))
            if length >= needed:
                look = {"ha": "center", "va": "center_baseline", "size": "small", "in_layout": False}
                axes.text(mark.x - length / 2, mark.y, name, color="black" if colour in _PALE else "white", **look)


# Layout


def _draw_frame(axes: Any, places: Sequence[Row | _Line], lines: Mapping[int, _Line], label: str, end: float) -> float:
    """Draw the scale up to ``end``, and write the headings, names and numbers. Returns the scale's width in points."""
    axes.set(xlim=(0, end), ylim=(len(places) - 0.4, -0.4), xlabel=label, axisbelow=True)
    axes.tick_params(length=0)
    axes.grid(axis="x", visible=True)
    axes.grid(axis="y", visible=False)
    axes.spines[:].set_visible(False)

    left = _write_names(axes, places)
    cells = {y: _cells(line) for y, line in lines.items()}
    columns = _column_ends(cells)
    points = _scale_points(axes, left + max(columns, default=0))
    _write_cells(axes, cells, _write_headings(axes, places, left, points, columns), columns)

    axes.locator_params(axis="x", nbins=min(5, max(2, int(points / _width_points("1000 ")))), steps=[1, 2, 5, 10])
    if end >= 5000:
        axes.xaxis.set_major_formatter(lambda value, _: f"{value / 1000:g}k" if value else "0")
    _place_legend_below(axes)
    return points


def _scale_points(axes: Any, margins: float) -> float:
    """Estimate the width of ``axes`` once the layout has made room for ``margins`` in their column of the figure."""
    share = 1.0
    if cell := axes.get_subplotspec():
        widths = cell.get_gridspec().get_width_ratios()
        share = sum(widths[column] for column in cell.colspan) / sum(widths)
    if share < 1:  # charts side by side get equal widths, so the widest margins count
        margins = max(margins, _width_points(_USUAL_MARGINS))

    own_points = 72 * axes.bbox.width / axes.figure.dpi
    column_points = 72 * share * axes.figure.bbox.width / axes.figure.dpi
    return float(max(1, min(own_points, column_points - margins)))


def _place_legend_below(axes: Any) -> None:
    """Inside the axes, a legend would cover a bar."""
    from matplotlib.transforms import offset_copy

    below_label = offset_copy(axes.transAxes, axes.figure, y=-3.2 * small_points(), units="points")
    place = {"loc": "upper center", "bbox_to_anchor": (0.5, 0), "bbox_transform": below_label}
    legend_options(axes).update(place, ncols=2, fontsize="small", frameon=False, handlelength=1, columnspacing=1)


def _width_points(text: str, **font: Any) -> float:
    from matplotlib.font_manager import FontProperties
    from matplotlib.textpath import text_to_path

    properties = FontProperties(**font)
    sizes = (text_to_path.get_text_width_height_descent(line, properties, False) for line in text.split("\n"))
    return max(width for width, _, _ in sizes)


def _write_names(axes: Any, lines: Sequence[Row | _Line]) -> float:
    """Write the names flush left, and return their width in points."""
    names = [wrapped(line.name, _NAME_CHARACTERS) if isinstance(line, _Line) else "" for line in lines]
    width = max(map(_width_points, set(names))) + _GAP_POINTS
    axes.tick_params(axis="y", pad=width)
    axes.set_yticks(range(len(lines)), names, ha="left", linespacing=1)
    return width


def _write_headings(
    axes: Any, lines: Sequence[Row | _Line], left: float, points: float, columns: Sequence[float]
) -> dict[int, Sequence[str]]:
    """Write the headings, and return the column names that fit beside them, by line.

    A long heading takes the place of names that only repeat those above, and becomes smaller if it must.
    """
    names: dict[int, Sequence[str]] = {}
    above: Sequence[str] = ()
    for y, line in enumerate(lines):
        if not isinstance(line, Row):
            continue
        cover = {"color": axes.get_facecolor(), "lw": 0, "clip_on": False, "in_layout": False}  # hides the grid
        axes.axhspan(y - 0.5, y + 0.5, -0.01, 1.01, **cover)

        own = [measure.name for measure in line.measures]
        named = zip(columns, own, strict=False)
        starts = [right - _width_points(f" {name}", size="small") for right, name in named]
        room = left + points + min(starts, default=0)
        needed = _width_points(_heading(line), weight="bold")
        if needed > room and own == above:
            room = left + points + max(columns, default=0)
        else:
            names[y] = own
        above = own

        heading = _write(axes, _heading(line), (0, y + 0.18), -left, weight="bold", in_layout=False)
        heading.set_fontsize(heading.get_fontsize() * min(1, room / needed))
    return names


def _column_ends(rows: Mapping[int, Sequence[str]]) -> list[float]:
    """Return where each column of numbers ends, in points to the right of the axes."""
    widths = []
    for column, cells in enumerate(zip_longest(*rows.values())):
        weight = "normal" if column else "bold"
        widths.append(_GAP_POINTS + max(_width_points(cell, weight=weight) for cell in {*cells} - {None}))
    return [*accumulate(widths)]


def _write_cells(
    axes: Any, rows: Mapping[int, Sequence[str]], names: Mapping[int, Sequence[str]], ends: Sequence[float]
) -> None:
    """Write the columns of numbers, and their ``names`` in the lines that have any."""
    for column, right in enumerate(ends):
        weight = "normal" if column else "bold"
        for y, row in rows.items():
            if column < len(row):
                _write(axes, row[column], (1, y), right, ha="right", weight=weight).set_in_layout(False)
        for y, texts in names.items():
            if column < len(texts):
                _write(axes, texts[column], (1, y + 0.18), right, ha="right", size="small", color=BOUND)


def _write(axes: Any, text: str, at: tuple[float, float], offset_points: float, **look: Any) -> Any:
    from matplotlib.transforms import ScaledTranslation

    shift = ScaledTranslation(offset_points / 72, 0, axes.figure.dpi_scale_trans)
    return axes.text(*at, text, transform=axes.get_yaxis_transform() + shift, va="center_baseline", **look)
