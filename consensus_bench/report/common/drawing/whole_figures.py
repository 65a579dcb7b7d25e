"""The figures of a report that lay themselves out, such as a map, and so cannot be drawn on given axes."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from matplotlib.figure import Figure

DESIGNED_POINTS: Final = 9
"""The font size for which their layout is made."""
LEAST_INCHES: Final = {"compare-world": 7.5, "throughput-world": 7.5, "plan-map": 7.5}
"""The labels of a narrower map would cover it, so they shrink with it."""
_TICK_PAD_POINTS: Final = 3.5


class WholeFigure(NamedTuple):
    """A function that draws the figure, and its caption."""

    draw: Callable[[], Figure]
    caption: str


def magnify(figure: Figure, factor: float) -> None:
    """Scale a finished figure together with its text and lines, so that the text still fits."""
    from matplotlib.axis import Axis
    from matplotlib.lines import Line2D
    from matplotlib.text import Annotation, Text

    figure.set_size_inches(factor * figure.get_figwidth(), factor * figure.get_figheight())
    for text in {*figure.findobj(Text)}:
        text.set_fontsize(factor * float(text.get_fontsize()))
        if isinstance(text, Annotation) and text.anncoords == "offset points":
            text.xyann = (factor * text.xyann[0], factor * text.xyann[1])
        if isinstance(text, Annotation) and text.arrow_patch:
            arrow = text.arrow_patch
            arrow.set(linewidth=factor * arrow.get_linewidth())

    for axis in {*figure.findobj(Axis)}:
        axis.labelpad *= factor
        axis.set_tick_params(pad=factor * _TICK_PAD_POINTS)
    for line in {*figure.findobj(Line2D)}:
        line.set(linewidth=factor * line.get_linewidth(), markersize=factor * line.get_markersize())
