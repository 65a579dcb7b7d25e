"""Labels the lanes below a timeline, and their bars."""

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

_POINTS: Final = 8
_CHARACTER_EMS: Final = 0.59
_MARGIN_INCHES: Final = 0.3
_FEWEST_CHARACTERS: Final = 4


class Bar(NamedTuple):
    """The extent of a bar on the x axis, and its label."""

    start: float
    end: float
    label: str


class _Room(NamedTuple):
    """A place for a label, which begins at ``x`` or, on the ``side`` "right", ends there."""

    x: float
    side: str
    characters: int


def name_lanes(axes: Any, names: Sequence[str]) -> None:
    """Put the lanes 0, 1, ... below each other, with their ``names`` on the y axis."""
    axes.set_yticks(range(len(names)), names)
    axes.set_ylim(len(names) - 0.4, -0.6)
    axes.grid(axis="y", visible=False)


def label_bars(axes: Any, lane: int, bars: Sequence[Bar], *, only_inside: bool = False) -> None:
    """Write each label inside its bar, or else beside it. One that fits nowhere is shortened, or omitted.

    The ``bars`` are in order. Call ``name_lanes`` first, because the names take some of the figure's width.
    """
    low, high = axes.get_xlim()
    character = (high - low) / _characters_across(axes.figure)
    pad = character / 2
    free_from = low
    for bar, free_until in zip(bars, [*(each.start for each in bars[1:]), high], strict=False):
        start = max(bar.start, low)
        end = min(bar.end, high)
        inside = _Room(start + pad, "left", int((min(end, free_until) - start) / character) - 1)
        after = _Room(end + pad, "left", int((free_until - end) / character) - 1)
        before = _Room(start - pad, "right", int((start - free_from) / character) - 1)
        rooms = [inside] if only_inside else [inside, after, before]
        room = max(rooms, key=lambda each: min(each.characters, len(bar.label)))

        free_from = max(free_from, end)
        if room.characters >= min(len(bar.label), _FEWEST_CHARACTERS):
            text = bar.label if len(bar.label) <= room.characters else f"{bar.label[: room.characters - 1]}…"
            axes.text(room.x, lane, text, ha=room.side, va="center", fontsize=_POINTS, clip_on=True)
            if room is after:
                free_from = end + (len(text) + 1) * character


def _characters_across(figure: Any) -> float:
    """Estimate how many characters of a label span the axes. The layout is not known before the figure is drawn."""
    import matplotlib as mpl
    from matplotlib.ticker import FixedLocator

    lanes = (axes for axes in figure.axes if isinstance(axes.yaxis.get_major_locator(), FixedLocator))
    longest = max([6, *(len(name.get_text()) for axes in lanes for name in axes.get_yticklabels())])
    names_points = longest * _CHARACTER_EMS * float(mpl.rcParams["font.size"])
    return float(72 * (figure.get_figwidth() - _MARGIN_INCHES) - names_points) / (_CHARACTER_EMS * _POINTS)
