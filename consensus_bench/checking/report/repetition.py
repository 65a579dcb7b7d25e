"""Draws a livelock as rows of a space-time diagram: first the steps that lead to the cycle, then the shaded cycle.

A message that is still in flight at the end of a row is dashed, and continues at the left edge of the next row.
"""

from math import ceil
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from consensus_bench.checking.report.labels import label_of, message_of
from consensus_bench.checking.report.model_check import numbered_steps
from consensus_bench.checking.report.spacetime import LEFT, MARGIN, Picture, columns_of, stacked
from consensus_bench.report.common.drawing.style import drawing, save

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

    from consensus_bench.checking.explorer.repetition import Repetition
    from consensus_bench.checking.harness.trace import Envelope

MAX_COLUMNS: Final = 13
"""The maximum number of columns per row. More are illegible in a figure 1200 pixels wide."""
LABEL_FIELDS: Final = ("ballot", "term", "command", "granted")
SHADE: Final = "#fdf3dd"


def repetition_figure(repetition: Repetition) -> Figure:
    """Draw the steps before the cycle and its first iteration."""
    return stacked(list(_rows(repetition)))


def write_repetition(repetition: Repetition, folder: Path, name: str) -> str:
    """Write the diagram as ``name.png`` and ``name.svg``, and return the SVG."""
    with drawing():
        return save(repetition_figure(repetition), folder, name)


def cycle_lines(repetition: Repetition) -> list[str]:
    """List the first iteration of the cycle, with the same step numbers and ballots as the diagram."""
    columns = columns_of(repetition.trace)
    first, last = columns[repetition.begins], columns[repetition.ends]
    steps: dict[int, str] = {}
    for number, text in numbered_steps(repetition.trace):
        steps.setdefault(number, text)  # omits self-addressed messages, as the diagram does
    return [_describe_cycle(repetition, first, last) + ":", *(f"{n:>4}. {steps[n]}" for n in range(first, last + 1))]


def _describe_cycle(repetition: Repetition, first: int, last: int) -> str:
    return f"steps {first} to {last} repeat forever, each time with {repetition.changed}"


def _rows(repetition: Repetition) -> Iterator[Picture]:
    """Split the steps before the cycle, and those of the cycle, into rows of similar length."""
    columns = columns_of(repetition.trace)
    begins = columns[repetition.begins]
    ends = columns[repetition.ends]
    repeats = f": {_describe_cycle(repetition, begins, ends)}"
    for row, name, detail, first, last in (
        (_Row, "Before the cycle", "", max(1, columns[repetition.shown]), begins - 1),
        (_CycleRow, "Cycle", repeats, begins, ends),
    ):
        if (length := last - first + 1) > 0:
            size = ceil(length / ceil(length / MAX_COLUMNS))
            for start in range(first, last + 1, size):
                title = name + (detail if start == first else " (continued)")
                yield row(repetition.trace, first=start, last=min(start + size - 1, last), title=title)


class _Row(Picture):
    """A row with short labels. Undelivered messages are still in flight, so they are not marked as lost."""

    legend = "Brown: on disk.  Dashed arrow: message still in flight at the end of the row."
    marks_undelivered = False

    def message_label(self, envelope: Envelope) -> str:
        message = message_of(envelope)
        if not message.shipped:
            return label_of(envelope)
        shown = ("instance", "deps") if "instance" in message.fields else LABEL_FIELDS
        fields = {name: value for name, value in message.fields.items() if name in shown}
        return label_of(replace(envelope, typed=replace(message, fields=fields)))


class _CycleRow(_Row):
    def draw(self, axes: Axes) -> None:
        axes.set_facecolor(SHADE)
        axes.fill_between([LEFT, self.width - MARGIN], self.top, self.bottom + MARGIN, color=SHADE, zorder=-1)
        super().draw(axes)
