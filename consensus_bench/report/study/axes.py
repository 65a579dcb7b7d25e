"""The settings that a study varies, and its combinations as lines along one of them."""

from collections.abc import Collection, Hashable, Iterable, Mapping, Sequence
from operator import eq
from typing import Any, Final, TypeAlias

from consensus_bench.report.frames import Frame

Point: TypeAlias = tuple[Any, ...]
"""A value for each setting that identifies a combination."""
LOAD_SETTINGS: Final = ("rate", "clients", "workload.rate", "workload.clients")
TIMING_SETTINGS: Final = ("duration", "warmup")


def is_number(value: Any) -> bool:
    """Whether the value of a varied setting has an order."""
    return not isinstance(value, str | bool)


def varied_columns(results: Frame) -> list[str]:
    """Return the names of the varied settings, which are the first columns of a study's results."""
    columns = list(results.columns)
    return columns[: columns.index("protocol")]


def axes_among(results: Frame, varied: Sequence[str]) -> list[str]:
    """Return the ``varied`` settings without a duration or warm-up that only follows another one, such as the rate."""
    others = [key for key in varied if key not in TIMING_SETTINGS and results[key].nunique() > 1]

    def follows(timing: str) -> bool:
        return any(results.groupby(other)[timing].nunique().max() == 1 for other in others)

    return [key for key in varied if key not in TIMING_SETTINGS or not follows(key)]


def lines_along(points: Iterable[Point], axis: int) -> dict[Point, list[Point]]:
    """Group ``points`` by all settings but the one at index ``axis``. Numbers are sorted, and text keeps its order."""
    lines: dict[Point, list[Point]] = {}
    for point in points:
        lines.setdefault((*point[:axis], *point[axis + 1 :]), []).append(point)
    return {
        fixed: sorted(line, key=lambda point: point[axis]) if is_number(line[0][axis]) else line
        for fixed, line in lines.items()
    }


def telling_axis(outcomes: Mapping[Point, Hashable]) -> int:
    """Return the setting along which the outcome changes most often.

    Long sweeps, which bracket a change closely, count more.
    """

    def merit(axis: int) -> tuple[bool, float, bool, int]:
        lines = [*lines_along(outcomes, axis).values()]
        changes = sum(len({outcomes[point] for point in line}) > 1 for line in lines)
        longest = max(map(len, lines))
        return longest > 1, longest * changes / len(lines), is_number(lines[0][0][axis]), longest

    return max(range(len(next(iter(outcomes), ()))), key=merit, default=0)


def chart_axis(points: Collection[Point], preferred: int) -> int:
    """Return the setting for the x axis: ``preferred``, unless it is text and another one is a number."""
    values = [{*each} for each in zip(*points, strict=True)]
    numeric = [axis for axis, each in enumerate(values) if len(each) > 1 and all(map(is_number, each))]
    return preferred if preferred in numeric else max(numeric, key=lambda axis: len(values[axis]), default=preferred)


def evenly[T](items: Sequence[T], most: int) -> list[T]:
    """Choose at most ``most`` evenly spaced items: the first and the last among them, or else the middle one."""
    if most == 1:
        return [items[len(items) // 2]]
    return [items[number] for number in sorted({n * (len(items) - 1) // (most - 1) for n in range(most)})]


def abridged(points: Collection[Point], axis: int, most: int, cited: Iterable[Collection[Point]] = ()) -> list[Point]:
    """Return all ``points`` or, if there are more than ``most``, evenly spaced ones along the setting ``axis``.

    One of each ``cited`` group is always among them.
    """
    if len(points) <= most:
        return [*points]
    lines = [*lines_along(points, axis).values()]
    spaced = [point for line in evenly(lines, max(1, most // max(map(len, lines)))) for point in evenly(line, most)]

    def likeness(point: Point) -> tuple[bool, int]:
        return point in spaced, sum(map(eq, point, spaced[0]))

    chosen: set[Point] = set()
    for group in sorted(cited, key=len):
        if chosen.isdisjoint(group):
            chosen.add(max(group, key=likeness))
    others = [point for point in spaced if point not in chosen]
    if others and len(chosen) < most:
        chosen.update(evenly(others, most - len(chosen)))
    return [point for line in lines for point in line if point in chosen]
