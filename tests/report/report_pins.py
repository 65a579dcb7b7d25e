"""Describes a comparison's terminal, page and figures as text that can be judged in a diff."""

import re
from io import StringIO
from unittest.mock import patch

from pinned_commands import describe_figure, marks, numbers
from rich.console import Console

from consensus_bench.report.compare import terminal
from consensus_bench.report.compare.page.sections import sections
from consensus_bench.report.document.blocks import figure_names
from consensus_bench.report.document.markdown import page_markdown

STYLE = ("linewidth", "markersize", "drawstyle", "alpha", "clip_on", "position", "rotation", "fontsize", "fontweight")


def texts(run):
    console = Console(file=StringIO(), width=100)
    with patch.object(terminal, "load", lambda _: run):  # so that the page reuses what is remembered
        terminal.print_summary(run.folder, console)
        terminal.print_details(run.folder, console)
    parts = [part for part in sections(run) if part.key != "settings"]
    page = page_markdown("", parts, dict.fromkeys(figure_names(parts), "")).splitlines()
    return "\n".join([console.file.getvalue(), *page, ""]).replace(str(run.folder), "FOLDER")


def drawn(figure):
    """The data, the sizes, and each distinct style of the marks and texts."""
    lines = [*describe_figure(figure), f"inches {numbers(figure.get_size_inches())}"]
    for axes in figure.axes:
        artists = [artist for _, artist, _ in marks(axes)] + [*axes.texts]
        styles = ([getattr(each, f"get_{name}", str)() for name in STYLE] for each in artists)
        lines.append(f"limits {numbers(axes.viewLim.extents.round(2))}")
        lines += dict.fromkeys(re.sub(r"np.float64|array|(?<=\.\d\d)\d+|'', |, ''", "", f"  {each}") for each in styles)
    return "\n".join([*lines, ""])
