"""Renders a document as terminal text."""

import textwrap
from collections.abc import Iterable, Iterator, Sequence
from io import StringIO
from itertools import pairwise
from typing import TYPE_CHECKING, Final

from consensus_bench.report.document.blocks import BEST, Block, Columns, Headline, Part, Table, Text, with_content
from consensus_bench.report.formatting import filled
from consensus_bench.report.notes import Note

if TYPE_CHECKING:
    from rich.console import Console
    from rich.table import Table as Grid
    from rich.text import Text as Line

WIDTH: Final = 100
"""The greatest width of terminal text, in characters."""
_INDENT: Final = "  "
_GAP: Final = 2
_LEAST_LABEL: Final = 8


def print_document(blocks: Iterable[Block], console: Console) -> None:
    """Print the blocks that need no click and no picture.

    The table and the notes that follow a headline are indented below it. An empty line separates the groups.
    """
    groups = _groups(with_content(blocks))
    for group, following in pairwise([*groups, None]):
        first, *rest = group or []
        if isinstance(first, Headline):
            _print_topic(first, rest, console)
        elif isinstance(first, Table):
            print_table(first, console)
        else:
            for block in group or []:
                _print_text(block, console)
            if following:
                console.print()


def print_part(part: Part, console: Console) -> None:
    """Print a part's blocks, and end with an empty line."""
    print_document(part.blocks, console)
    if isinstance([None, *_printable(with_content(part.blocks))][-1], Text | Note):
        console.print()


def document_text(blocks: Iterable[Block], width: int = WIDTH) -> str:
    """Return what ``print_document`` prints, without colours."""
    from rich.console import Console

    out = StringIO()
    print_document(blocks, Console(file=out, width=width, force_jupyter=False, color_system=None))
    return out.getvalue().rstrip()


def _groups(blocks: Iterable[Block]) -> list[list[Block]]:
    groups: list[list[Block]] = []
    for block in _printable(blocks):
        if groups and _continues(groups[-1], block):
            groups[-1].append(block)
        else:
            groups.append([block])
    return groups


def _printable(blocks: Iterable[Block]) -> Iterator[Block]:
    for block in blocks:
        if isinstance(block, Columns):
            yield from _printable(each for part in block.parts for each in part.blocks)
        elif isinstance(block, Headline | Table | Text | Note):
            yield block


def _continues(group: Sequence[Block], block: Block) -> bool:
    first = group[0]
    if isinstance(first, Headline):
        return (isinstance(block, Table) and len(group) == 1) or (isinstance(block, Note) and bool(block.metric))
    if isinstance(first, Text) and isinstance(block, Text):
        return (first.style == "setup") == (block.style == "setup")
    return isinstance(first, Note) and isinstance(block, Note)


def _print_text(block: Block, console: Console) -> None:
    if isinstance(block, Text) and block.style == "command":
        console.print(2 * _INDENT + block.text, markup=False, highlight=False, soft_wrap=True)
    else:
        print_lines([block.text if isinstance(block, Text) else str(block)], console, text_width(console))


def _print_topic(headline: Headline, blocks: Sequence[Block], console: Console) -> None:
    from rich.text import Text as Line

    width = text_width(console)
    title = Line(_hanging(f"{headline.metric.upper()}  {headline.text}", width), "bold")
    title.stylize("cyan", 0, len(headline.metric))
    console.print(title, soft_wrap=True)

    def print_below(sentences: Iterable[str]) -> None:
        for sentence in filter(None, sentences):
            console.print(Line(_hanging(_INDENT + sentence, width)), soft_wrap=True)

    print_below([" ".join(headline.details)])
    for block in blocks:
        if isinstance(block, Table):
            print_below([block.caption and f"{block.caption[0].upper()}{block.caption[1:]}:"])
            _print_aligned(block, console)
            print_below([block.footnote])
        else:
            print_below([str(block)])
    console.print()


def _hanging(sentence: str, width: int) -> str:
    """Wrap a sentence, and indent its later lines by more than the start of any sentence."""
    first, *rest = filled(sentence, width).splitlines()
    indent = 2 * _INDENT
    later = filled(" ".join(rest), max(1, width - len(indent))).splitlines()
    return "\n".join([first, *(indent + line for line in later)])


def _print_aligned(table: Table, console: Console) -> None:
    """Print a topic's table. If even its cells have no room, a terminal wraps them, and a file gets long lines."""
    from rich.cells import cell_len

    labels, *widths = (max(map(cell_len, column)) + _GAP for column in zip(table.columns, *table.rows, strict=True))
    if table.texts > 1:  # a detail's label can use the empty text columns beside it
        labels = max(cell_len(label) for label, second, *_ in (table.columns, *table.rows) if second) + _GAP
        longest = max(cell_len(label) for label, *_ in table.rows) + _GAP
        widths[table.texts - 2] += max(0, longest - labels - sum(widths[: table.texts - 1]))
    room = console.width - sum(widths)
    if room < _LEAST_LABEL and console.is_terminal:
        console.print(table_grid(table), soft_wrap=False)
        return
    for line in _aligned_lines(table, labels if room < _LEAST_LABEL else min(labels, room), widths):
        console.print(line, soft_wrap=True)


def _aligned_lines(table: Table, label_width: int, widths: Sequence[int]) -> Iterator[Line]:
    """A label that has no room beside its cells goes above them, except for the statistics of a heading."""
    from rich.text import Text as Line

    for row, (label, *cells) in enumerate((table.columns, *table.rows), -1):
        values = Line()
        for column, (cell, width) in enumerate(zip(cells, widths, strict=True), 1):
            pieces = table.marked(row, column, cell)
            value = Line.assemble(*((text, "bold" if is_best else "") for text, is_best in pieces))
            is_text = column < table.texts or table.columns[column] == BEST
            value.pad_left(_GAP if is_text else width - value.cell_len)
            value.pad_right(width - value.cell_len)
            values += value

        line = Line(_INDENT + label)
        unused = len(values) - len(values.plain.lstrip()) - _GAP
        if line.cell_len > label_width + unused:
            name, _, statistics = label.partition(" (") if row < 0 else (label, "", "")
            fits = statistics and len(_INDENT + statistics) <= label_width + unused
            yield Line(_INDENT + name) if fits else line
            line = Line(_INDENT + statistics.removesuffix(")") if fits else "")
        line.pad_right(max(0, label_width - line.cell_len))
        line += values[line.cell_len - label_width :]
        line.rstrip()
        if row < 0:
            line.stylize("underline", len(_INDENT))
        yield line


def print_table(table: Table, console: Console) -> None:
    """Print the caption, the table and an empty line. No cell is read as markup or cut short."""
    grid = table_grid(table)
    print_lines([table.caption], console)
    if not console.is_terminal:  # in a pipe or a file, each row is one line
        grid.width = console.measure(grid, options=console.options.update_width(10 * WIDTH)).maximum
    console.print(grid, soft_wrap=False, crop=False)
    print_lines([table.footnote], console)
    console.print()


def table_grid(table: Table) -> Grid:
    from rich.padding import Padding
    from rich.table import Table as Grid
    from rich.text import Text

    grid = Grid(box=None, pad_edge=False)
    for index, name in enumerate(table.columns):
        grid.add_column(Text(name), justify="left" if index < table.texts else "right", overflow="fold")
    for number, row in enumerate(table.shown_rows):
        cells = (table.marked(number, column, cell) for column, cell in enumerate(row))
        label, *values = (
            Text.assemble(*((text, "bold" if is_best else "") for text, is_best in cell)) for cell in cells
        )
        indent = len(label) - len(label.plain.lstrip(" "))  # as padding, it also applies to a wrapped line
        grid.add_row(Padding(label[indent:], (0, 0, 0, indent)) if indent else label, *values)
    return grid


def print_paragraphs(paragraphs: Iterable[str], console: Console) -> None:
    """Print the paragraphs that are not empty at the console's width, and then an empty line."""
    if shown := [*filter(None, paragraphs)]:
        print_lines(shown, console, text_width(console))
        console.print()


def text_width(console: Console) -> int:
    """Return the number of columns that text and bars may use."""
    return min(console.width, WIDTH)


def print_lines(lines: Iterable[str], console: Console, width: int | None = None) -> None:
    """Print each line that is not empty, without markup. By default, a terminal's lines wrap at its width."""
    width = width or (text_width(console) if console.is_terminal else WIDTH)
    for line in filter(None, lines):
        text = line.lstrip(" ")
        indent = line.removesuffix(text)  # it also applies to a wrapped line
        console.print(textwrap.indent(filled(text, width - len(indent)), indent), markup=False, highlight=False)
