"""Renders a document as Markdown. All text is escaped, so that it renders as typed."""

import html
import re
from collections.abc import Collection, Iterable, Sequence
from itertools import count
from typing import Final
from urllib.parse import quote

from consensus_bench.report.document.blocks import (
    BEST,
    Block,
    Columns,
    Figure,
    Fold,
    Headline,
    Part,
    Player,
    Table,
    Text,
    with_content,
)
from consensus_bench.report.document.origin import UNKNOWN_ORIGIN, Origin

_INLINE: Final = re.compile(r"[\\`*\[\]|~$]|&(?=#?\w+;)|(?<![^\W_])_|_(?![^\W_])")
"""Matches inline markup. An underscore inside a word is not markup."""
_BLOCK: Final = re.compile(r"^(?:\d+(?=[.)] )|(?=[#>+-]))")
"""Matches the text, often empty, before a character that would turn a paragraph into a heading, a quote or a list."""


def escaped(text: str) -> str:
    """Escape ``text`` for a paragraph or a table cell."""
    return re.sub(r"<(?=\S)", "&lt;", _INLINE.sub(r"\\\g<0>", text)).replace("\n", " ")


def page_markdown(
    title: str, parts: Sequence[Part], drawn: Collection[str] = (), origin: Origin = UNKNOWN_ORIGIN
) -> str:
    """Render a page that links to the PNG files in ``figures/`` that are ``drawn``."""
    lines = [f"# {escaped(title)}", ""]
    for part in parts:
        lines += [f"## {escaped(part.title)}", "", *blocks_markdown(with_content(part.blocks, drawn))]
    return "\n".join(lines) + origin_markdown(origin)


def blocks_markdown(blocks: Iterable[Block]) -> list[str]:
    """Render blocks as lines."""
    return [line for block in blocks for line in _block(block)]


def _block(block: Block) -> list[str]:
    match block:
        case Headline():
            lines = [f"**{escaped(block.metric.capitalize())}.** {escaped(' '.join([block.text, *block.details]))}", ""]
            lines += _paragraphs([" ".join(block.further)]) if block.further else []
        case Text(style="command"):
            lines = [*(f"    {line}" for line in block.text.splitlines()), ""]
        case Text():
            lines = _paragraphs([block.text])
        case Table():
            lines = table_markdown(block)
        case Figure():
            lines = _image(block.name, block.caption)
        case Player():
            lines = blocks_markdown(block.stills)
        case Fold():
            summary = f"<details><summary>{html.escape(block.title)}</summary>"
            lines = [summary, "", *blocks_markdown(block.blocks), "</details>", ""]
        case Columns():
            lines = [line for part in block.parts for line in _column(part)]
        case _:
            lines = _paragraphs([block])
    return lines


def _column(part: Part) -> list[str]:
    """A caption is also a paragraph, because it has results. The title is omitted if a headline begins with it."""
    titles = {block.metric.capitalize() for block in part.blocks if isinstance(block, Headline)}
    lines = [] if part.title in titles else [f"### {escaped(part.title)}", ""]
    for block in part.blocks:
        if isinstance(block, Figure):
            lines += [*_image(block.name, part.title), *_paragraphs([block.caption])]
        else:
            lines += _block(block)
    return lines


def origin_markdown(origin: Origin) -> str:
    """Render the end of a page, or nothing if its command is unknown."""
    return f"\n---\n\n{escaped(origin.text)}\n" if origin.command else ""


def _image(name: str, caption: str) -> list[str]:
    return [f"![{escaped(caption)}](figures/{quote(name)}.png)", ""]


def _paragraphs(texts: Sequence[str]) -> list[str]:
    return [line for text in texts if text for line in (_BLOCK.sub(r"\g<0>\\", escaped(text)), "")]


def table_markdown(table: Table) -> list[str]:
    """Render a table with its caption and footnote."""

    def row(cells: Sequence[object], number: int = -1) -> str:
        marked = (table.marked(number, column, str(cell)) for column, cell in enumerate(cells))
        texts = (
            "".join(f"**{escaped(text)}**" if is_best else escaped(text) for text, is_best in cell) for cell in marked
        )
        return f"| {' | '.join(texts)} |"

    rule = ["---"] * table.texts + ["---:"] * (len(table.columns) - table.texts)
    if table.columns[-1] == BEST:
        rule[-1] = "---"
    caption = [f"*{escaped(table.caption)}*", ""] if table.caption else []
    footnote = [f"*{escaped(table.footnote)}*", ""] if table.footnote else []
    return [*caption, row(table.columns), row(rule), *map(row, table.shown_rows, count()), "", *footnote]
