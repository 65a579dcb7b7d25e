"""Measures text and finds free space for the labels of a diagram. All lengths are in inches."""

import textwrap
from collections.abc import Sequence
from functools import cache
from typing import Final, NamedTuple, TypeAlias

from consensus_bench.report.common.drawing.style import RC

FONT: Final = 8.5
"""The size of labels in points."""
LINE: Final = 1.35 * FONT / 72
"""The line height."""
PADDING: Final = 0.04
HINTING: Final = 1.04
"""A safety factor on measured widths, because font hinting can make rendered text slightly wider."""
_POSITIONS: Final = sorted((step / 50 for step in range(1, 50)), key=lambda share: abs(share - 0.5))
"""The candidate positions of a label as fractions of its arrow's length, nearest to the middle first."""

Point: TypeAlias = tuple[float, float]
Segment: TypeAlias = tuple[Point, Point]


class Line(NamedTuple):
    """A line of text."""

    text: str
    color: str
    bold: bool = False

    @property
    def width(self) -> float:
        """The width at size ``FONT``."""
        return HINTING * sum(_advance(character, self.bold) for character in self.text)

    def wrap(self, width: float, max_lines: int | None = None) -> list[Line]:
        """Break the text into lines that fit into ``width``."""
        characters = max(len(self.text), 10)
        while True:
            parts = textwrap.wrap(self.text, characters, max_lines=max_lines, placeholder=" ...")
            lines = [self._replace(text=part) for part in parts]
            if characters <= 10 or all(line.width <= width for line in lines):
                return lines
            characters = int(0.95 * characters)


@cache
def _advance(character: str, bold: bool) -> float:
    from matplotlib.font_manager import FontProperties
    from matplotlib.textpath import text_to_path

    font = FontProperties(family=RC["font.family"], size=FONT, weight="bold" if bold else "normal")
    # Measuring the character between two "|" characters includes the blank space on either side of it.
    filled, empty = (text_to_path.get_text_width_height_descent(f"|{c}|", font, False)[0] for c in (character, ""))
    return (filled - empty) / 72


def width_of(lines: Sequence[Line]) -> float:
    """Return the width of a label, including its padding."""
    return max((line.width + 2 * PADDING for line in lines), default=0.0)


class Box(NamedTuple):
    """A rectangle. The y axis points down."""

    left: float
    top: float
    right: float
    bottom: float

    @classmethod
    def around(cls, lines: Sequence[Line], x: float, y: float) -> Box:
        """Return the box of a label that is centered at (x, y)."""
        width = width_of(lines)
        height = len(lines) * LINE + PADDING
        return cls(x - width / 2, y - height / 2, x + width / 2, y + height / 2)

    def overlaps(self, other: Box) -> bool:
        """Whether the two boxes intersect."""
        return (
            self.left < other.right and other.left < self.right and self.top < other.bottom and other.top < self.bottom
        )

    def covers(self, segment: Segment) -> bool:
        """Whether the box hides part of ``segment``, which runs from left to right."""
        (x0, y0), (x1, y1) = segment
        left = max(x0, self.left)
        right = min(x1, self.right)
        if left >= right:
            return False
        ends = [y0 + (y1 - y0) * (x - x0) / (x1 - x0) for x in (left, right)]
        return min(ends) < self.bottom and max(ends) > self.top


def place_along(lines: Sequence[Line], arrow: Segment, taken: Sequence[Box], arrows: Sequence[Segment]) -> Box | None:
    """Return the box for the label ``lines`` at the position along ``arrow`` that hides the fewest ``arrows``.
    Positions that overlap a box in ``taken`` are excluded; return None if all do."""
    (x0, y0), (x1, y1) = arrow
    origin = Box.around(lines, x0, y0)
    nearby = [box for box in taken if box.right > origin.left and box.left < origin.right + x1 - x0]
    offsets = ((share * (x1 - x0), share * (y1 - y0)) for share in _POSITIONS)
    boxes = (Box(origin.left + dx, origin.top + dy, origin.right + dx, origin.bottom + dy) for dx, dy in offsets)
    free = (box for box in boxes if not any(map(box.overlaps, nearby)))
    return min(free, key=lambda box: sum(map(box.covers, arrows)), default=None)
