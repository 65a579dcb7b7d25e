"""Reads the plotted values back from finished Matplotlib axes, and formats them for a tooltip."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

import numpy as np
from matplotlib.category import StrCategoryLocator
from matplotlib.collections import LineCollection, PathCollection, QuadMesh
from matplotlib.colors import to_hex
from matplotlib.container import BarContainer, ErrorbarContainer
from matplotlib.image import AxesImage
from matplotlib.lines import Line2D
from matplotlib.patches import StepPatch
from matplotlib.ticker import FixedLocator, FuncFormatter, PercentFormatter

from consensus_bench.report.common.drawing.wrapping import one_line

_MAX_CELLS: Final = 2_500
"""A larger heat map has no values: its cells are too small to point at, and would bloat the page."""
_MANY_POINTS: Final = 100
_RESOLUTION_INCHES: Final = 0.03
"""Among many points, a pointer cannot tell apart those that are closer than this."""


class Reading(NamedTuple):
    """One value, drawn by ``artist`` at the data coordinates ``at``. ``heading`` is its title in a tooltip.

    ``kind`` is "line", "point", "bar", "range" or "cell". Only a cell has a ``colour`` of its own.
    """

    artist: Any
    kind: str
    at: tuple[float, float]
    heading: str
    value: str
    colour: str = ""


class _Span(NamedTuple):
    """A bar or a line segment along the value axis."""

    artist: Any
    position: float
    start: float
    end: float
    error: str = ""


def _number(value: float) -> str:
    return f"{value:,.0f}" if abs(value) >= 1000 else f"{value + 0:.4g}"


def error_bars_in(axes: Any) -> tuple[dict[Any, Any], set[Any]]:
    """Return the error bars of each line that has some, and the caps and stems of all."""
    errors = {each.lines[0]: each for each in axes.containers if isinstance(each, ErrorbarContainer)}
    return errors, {artist for each in errors.values() for artist in (*each.lines[1], *each.lines[2])}


class _Scale:
    """Formats the coordinates of one axis: as the name of a category, as a percentage or as a number."""

    def __init__(self, axis: Any, has_cells: bool) -> None:
        formatter = axis.get_major_formatter()
        locator = axis.get_major_locator()
        self.categories: dict[float, str] = {}
        if isinstance(locator, FixedLocator | StrCategoryLocator):
            ticks = locator()
            labels = formatter.format_ticks(ticks)
            if (has_cells or np.allclose(np.diff(ticks), 1)) and labels != [f"{tick:g}" for tick in ticks]:
                self.categories = dict(zip(ticks, map(one_line, labels), strict=True))
        unit = formatter(1.0, None) if isinstance(formatter, FuncFormatter | PercentFormatter) else ""
        percent = re.fullmatch(r"([\d.]+) ?%", str(unit))
        self._percent = float(percent[1]) if percent else 0.0

    def text(self, value: float) -> str:
        if self.categories:
            tick = min(self.categories, key=lambda tick: abs(tick - value))
            is_between_ticks = abs(tick - value) > 0.5
            return f"near {self.categories[tick]}" if is_between_ticks else self.categories[tick]
        return f"{_number(self._percent * value)} %" if self._percent else _number(value)

    def between(self, start: float, end: float) -> str:
        return " to ".join(dict.fromkeys(map(self.text, (start, end))))


class Plotted:
    """The values in one axes. ``along`` is the index of the value axis: 0 in a chart with rows, otherwise 1."""

    def __init__(self, axes: Any) -> None:
        self._axes = axes
        self._bars = [each for each in axes.containers if isinstance(each, BarContainer)]
        self.cells = [each for each in axes.get_children() if isinstance(each, AxesImage | QuadMesh)]
        self._scales = [_Scale(axis, bool(self.cells)) for axis in (axes.xaxis, axes.yaxis)]
        has_rows = self._scales[1].categories or any(bars.orientation == "horizontal" for bars in self._bars)
        self.along = 0 if has_rows and not self.cells else 1
        self.has_categories = bool(self._scales[1 - self.along].categories)

    def readings(self) -> Iterator[Reading]:
        """Yield the finite values within the limits of the axes. Reference lines such as ``axvline`` have none."""
        axes = self._axes
        errors, whiskers = error_bars_in(axes)
        spans = [span for bars in self._bars for span in self._bar_spans(bars)]
        for artist in axes.get_children():
            if artist in whiskers or not artist.get_visible():
                continue
            if isinstance(artist, PathCollection) and artist.get_offset_transform() == axes.transData:
                yield from self._points(artist, "point", np.ma.filled(artist.get_offsets(), np.nan))
            elif artist in self.cells:
                yield from self._cells(artist)
            elif artist.get_transform() != axes.transData:
                continue
            elif isinstance(artist, Line2D):
                kind = "point" if artist.get_linestyle() == "None" else "line"
                yield from self._points(artist, kind, np.asarray(artist.get_xydata()), errors.get(artist))
            elif isinstance(artist, StepPatch):
                yield from self._stairs(artist)
            elif isinstance(artist, LineCollection):
                segment_spans, midpoints = self._segments(artist)
                spans += segment_spans
                yield from self._points(artist, "bar", midpoints)
        yield from self._spans(spans)

    def _segments(self, lines: LineCollection) -> tuple[list[_Span], Any]:
        """Return the segments that run along the value axis, and the midpoints of the others."""
        across = 1 - self.along
        segments = np.array([each for each in lines.get_segments() if len(each) == 2]).reshape(-1, 2, 2)
        is_span = segments[:, 0, across] == segments[:, 1, across]
        spans = [_Span(lines, each[0, across], *each[:, self.along]) for each in segments[is_span]]
        return spans, segments[~is_span].mean(axis=1)

    def _points(self, artist: Any, kind: str, points: Any, errors: Any = None) -> Iterator[Reading]:
        intervals = self._intervals(errors, len(points))
        for index in self._distinguishable(points, kind):
            texts = [self._scales[i].text(points[index, i]) + intervals.get((index, i), "") for i in (0, 1)]
            yield Reading(artist, kind, tuple(points[index]), texts[1 - self.along], texts[self.along])

    def _intervals(self, errors: Any, count: int) -> dict[tuple[int, int], str]:
        """Format the error bars of ``count`` points, by the index of the point and of the axis."""
        if not errors:
            return {}
        return {
            (index, axis): f" ({self._scales[axis].between(*segment[:, axis])})"
            for collection in errors.lines[2]
            if len(segments := collection.get_segments()) == count
            for index, segment in enumerate(segments)
            for axis in (0, 1)
            if len(segment) == 2 and segment[0, axis] != segment[1, axis]
        }

    def _stairs(self, patch: StepPatch) -> Iterator[Reading]:
        data: Any = patch.get_data()
        values, edges, baseline = data
        points = np.column_stack([(edges[:-1] + edges[1:]) / 2, values])
        is_band = np.ndim(baseline) == 1
        x, y = self._scales
        for i in self._distinguishable(points, "line"):
            value = y.between(baseline[i], values[i]) if is_band else y.text(values[i])
            yield Reading(patch, "range" if is_band else "line", tuple(points[i]), x.between(*edges[i : i + 2]), value)

    def _bar_spans(self, bars: BarContainer) -> Iterator[_Span]:
        intervals = self._intervals(bars.errorbar, len(bars))
        for index, bar in enumerate(bars):
            corners = bar.get_bbox().get_points()
            error = intervals.get((index, self.along), "")
            start, end = corners[:, self.along]
            yield _Span(bar, corners[:, 1 - self.along].mean(), start, end, error)

    def _spans(self, spans: list[_Span]) -> Iterator[Reading]:
        """Describe bars by their length if all stand on zero or on each other, and otherwise by both ends."""
        spans = [span for span in spans if np.isfinite((span.position, span.start, span.end)).all()]
        ends = {(round(span.position, 6), f"{span.end:.9g}") for span in spans if span.start != span.end}
        stacked = all(not span.start or (round(span.position, 6), f"{span.start:.9g}") in ends for span in spans)
        names = {
            round(text.xy[1 - self.along], 6): f", {one_line(text.get_text())}"
            for text in self._axes.texts
            if stacked and hasattr(text, "xy") and text.get_text()[:1].isalpha()
        }
        scale = self._scales[self.along]
        for artist, position, start, end, error in spans:
            heading = self._scales[1 - self.along].text(position) + names.get(round(position, 6), "")
            at = (position, end) if self.along else (end, position)
            if stacked:
                yield Reading(artist, "bar", at, heading, scale.text(end - start) + error)
            elif start != end:
                yield Reading(artist, "range", at, heading, scale.between(start, end))

    def _cells(self, artist: Any) -> Iterator[Reading]:
        values = np.ma.masked_invalid(artist.get_array())
        if values.shape[0] * values.shape[1] > _MAX_CELLS:
            return
        if isinstance(artist, QuadMesh):
            corners = np.asarray(artist.get_coordinates())
        else:
            left, right, bottom, top = artist.get_extent()
            ys = np.linspace(*((top, bottom) if artist.origin == "upper" else (bottom, top)), values.shape[0] + 1)
            corners = np.dstack(np.meshgrid(np.linspace(left, right, values.shape[1] + 1), ys))
        centres = (corners[:-1, :-1] + corners[1:, 1:]) / 2
        colours = artist.to_rgba(values)
        for row, column in np.argwhere(~np.ma.getmaskarray(values).reshape(*values.shape[:2], -1).any(axis=2)):
            x, y = centres[row, column]
            heading = f"{self._scales[0].text(x)}; {self._scales[1].text(y)}"
            value = _number(values[row, column]) if values.ndim == 2 else ""
            yield Reading(artist, "cell", (x, y), heading, value, to_hex(colours[row, column]))

    def _distinguishable(self, points: Any, kind: str) -> list[int]:
        """Return the indexes of the visible points. Of a long line, keep the extremes in each narrow column."""
        axes = self._axes
        left, right = sorted(axes.get_xlim())
        bottom, top = sorted(axes.get_ylim())
        (shown,) = np.nonzero(((points >= (left, bottom)) & (points <= (right, top))).all(axis=1))
        if len(shown) <= _MANY_POINTS:
            return [*map(int, shown)]
        grid = axes.transData.transform(points[shown]) // (_RESOLUTION_INCHES * axes.figure.dpi)
        if kind != "line":
            return sorted(map(int, shown[np.unique(grid, axis=0, return_index=True)[1]]))
        order = np.lexsort((points[shown, 1], grid[:, 0]))
        starts = np.flatnonzero(np.diff(grid[order, 0], prepend=-np.inf))
        return sorted({*map(int, shown[order[[*starts, *(starts - 1)]]])})
