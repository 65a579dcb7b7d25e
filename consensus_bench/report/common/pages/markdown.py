"""Renders a report page as Markdown. All text is escaped, so that it renders as typed."""

from __future__ import annotations

import re
from collections.abc import Sequence
from itertools import chain, count
from typing import Final
from urllib.parse import quote

from consensus_bench.report.common.pages.origin import UNKNOWN_ORIGIN, Origin
from consensus_bench.report.common.pages.page import Card, Section, Table

_INLINE: Final = re.compile(r"[\\`*\[\]|~$]|&(?=#?\w+;)|(?<![^\W_])_|_(?![^\W_])")
"""Matches inline markup. An underscore inside a word is not markup."""
_BLOCK: Final = re.compile(r"^(?:\d+(?=[.)] )|(?=[#>+-]))")
"""Matches the text, often empty, before a character that would turn a paragraph into a heading, a quote or a list."""


def escaped(text: str) -> str:
    """Escape ``text`` for a paragraph or a table cell."""
    return re.sub(r"<(?=\S)", "&lt;", _INLINE.sub(r"\\\g<0>", text)).replace("\n", " ")


def page_markdown(title: str, parts: Sequence[Section], origin: Origin = UNKNOWN_ORIGIN) -> str:
    """Render a page that links to the PNG files in ``figures/``."""
    lines = [f"# {escaped(title)}", ""]
    for part in parts:
        lines += _section(part, "##")
    return "\n".join(lines) + origin_markdown(origin)


def _section(part: Section, level: str) -> list[str]:
    heading = [f"{level} {escaped(part.title)}", ""]
    lines = _paragraphs(part.warnings)
    if part.cards:
        lines += [*_paragraphs([" ".join(part.setup)]), *chain(*map(_card, part.cards)), *heading]
    else:
        lines = [*heading, *lines]

    lines += _paragraphs([*chain(*part.results)])
    for table in part.headline:
        lines += table_markdown(table)
    lines += _paragraphs(part.text if part.cards else [*part.text, *part.setup])
    for table in part.tables:
        lines += table_markdown(table)
    for name, caption in (*part.figures, *part.stills):
        lines += _image(name, caption)
    if part.notes:
        lines += ["<details><summary>Notes</summary>", "", *_paragraphs(part.notes), "</details>", ""]
    for subsection in part.subsections:
        lines += _section(subsection, f"{level}#")
    return lines


def _card(card: Card) -> list[str]:
    """A caption is also a paragraph, because it has results."""
    heading = ": ".join(filter(None, (card.title, card.verdict)))
    lines = [f"### {escaped(heading)}", "", *_paragraphs([card.cause, card.exceptions])]
    if card.table.rows:
        lines += table_markdown(card.table)
    for name, caption in card.figures:
        lines += [*_image(name, card.title), *_paragraphs([caption])]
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
    caption = [f"*{escaped(table.caption)}*", ""] if table.caption else []
    footnote = [f"*{escaped(table.footnote)}*", ""] if table.footnote else []
    return [*caption, row(table.columns), row(rule), *map(row, table.shown_rows, count()), "", *footnote]
