"""The progress display of a terminal."""

from collections.abc import Iterable
from typing import Final

from rich.console import Console, ConsoleOptions, RenderableType
from rich.progress import BarColumn, Progress, TextColumn
from rich.segment import Segment

_REFRESHES_PER_S: Final = 4
"""Drawing competes with the runs for a core."""


class LaidOut:
    """Lays out ``content`` once for each width of the terminal, instead of at every refresh."""

    def __init__(self, content: RenderableType) -> None:
        self._content = content
        self._by_width: dict[int, list[Segment]] = {}

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> list[Segment]:
        if options.max_width not in self._by_width:
            self._by_width[options.max_width] = list(console.render(self._content, options))
        return self._by_width[options.max_width]


class Bar(Progress):
    """Progress bars on standard error, below a ``preview`` of the results. Stopping erases both."""

    def __init__(self) -> None:
        self.preview: RenderableType | None = None
        columns = (TextColumn("{task.description}"), BarColumn(), TextColumn("{task.fields[runs]} {task.fields[left]}"))
        super().__init__(*columns, console=Console(stderr=True), transient=True, refresh_per_second=_REFRESHES_PER_S)

    def get_renderables(self) -> Iterable[RenderableType]:
        if preview := self.preview:
            yield preview
        yield from super().get_renderables()

    def stop(self) -> None:
        self.preview = None  # stopping draws all lines once more, and cannot erase those that scroll off the screen
        super().stop()
