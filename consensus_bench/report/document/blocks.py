"""The blocks of a document. A first screen is a list of blocks, and a page a list of parts."""

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, Literal, TypeAlias

import msgspec

from consensus_bench.report.formatting import display_name
from consensus_bench.report.notes import Note

NARROW_INCHES: Final = 6.0
"""Figures below this width use the layout for a paper column or a phone."""
BEST: Final = "Best"
"""The heading of the last column of a topic's table, which has each row's verdict."""


class Headline(msgspec.Struct, frozen=True):
    """A verdict on a ``metric``, and sentences that qualify it. Only headline.py words one."""

    metric: str
    text: str
    details: tuple[str, ...] = ()
    further: tuple[str, ...] = ()
    """The sentences that only ``--details`` and the reports have, such as the verdicts on pairs."""


class Text(msgspec.Struct, frozen=True):
    """A paragraph, unless it is empty. A "lead" opens a part, the "setup" is quiet, and a "command" is for a shell."""

    text: str
    style: Literal["", "lead", "setup", "command"] = ""


class Table(msgspec.Struct, frozen=True):
    """A table of formatted cells. The first ``texts`` columns are text, and the rest are right-aligned numbers.

    In HTML, a ``grouped`` table shows its first column as subheadings. ``best`` lists the values to set in bold, each
    as its row, its column and its position in the cell. Only a table with ``pairs`` has cells with several values, such
    as "140 / 295".
    """

    caption: str
    columns: list[str]
    rows: list[list[str]]
    texts: int = 1
    grouped: bool = False
    footnote: str = ""
    best: frozenset[tuple[int, int, int]] = frozenset()
    pairs: bool = False

    def marked(self, row: int, column: int, cell: str) -> list[tuple[str, bool]]:
        """Split ``cell``, which is at that position, into pieces of text, each with whether it is a best value."""
        pieces = re.split(r"( / | \([^()]*\)$)", cell) if self.pairs else [cell]
        return [(text, (row, column, index / 2) in self.best) for index, text in enumerate(pieces) if text or not index]

    @property
    def shown_rows(self) -> list[list[str]]:
        """The rows as a reader sees them: a column headed "protocol" has display names."""
        at = self.columns.index("protocol") if "protocol" in self.columns else None
        return [[display_name(cell) if i == at else cell for i, cell in enumerate(row)] for row in self.rows]


class Figure(msgspec.Struct, frozen=True):
    """A picture, by its name. It is omitted unless it was drawn, and a terminal never shows it."""

    name: str
    caption: str = ""


class Player(msgspec.Struct, frozen=True):
    """A step-through player, which needs its ``script``. The ``stills`` replace it where no script runs."""

    html: str
    script: str
    stills: Sequence[Figure] = ()


class Fold(msgspec.Struct, frozen=True):
    """Blocks that a click on the ``title`` reveals. A terminal omits them. Links can point to its ``key``."""

    title: str
    blocks: Sequence[Block]
    key: str = ""


class Part(msgspec.Struct, frozen=True):
    """A page's section, to whose ``key`` the contents link. The opening has the key "answer"."""

    key: str
    title: str
    blocks: Sequence[Block]
    is_folded: bool = False


class Columns(msgspec.Struct, frozen=True):
    """Parts side by side, each with its figures below its text. A title links to the page's part with the same key."""

    parts: Sequence[Part]


Block: TypeAlias = Headline | Text | Note | Table | Figure | Player | Fold | Columns
"""A ``Note`` stands out if it is a warning, and is otherwise a paragraph."""


def paragraphs(texts: Iterable[str], style: Literal["", "lead", "setup", "command"] = "") -> list[Block]:
    """Make a ``Text`` of each sentence that is not empty."""
    return [Text(text, style) for text in texts if text]


def method(texts: Iterable[str]) -> Fold:
    """Fold away the paragraphs that say how a part's numbers were obtained."""
    return Fold("Method", paragraphs(texts))


def walk(blocks: Iterable[Block | Part]) -> Iterator[Block]:
    """Yield all blocks in the order of reading, also those inside others."""
    for block in blocks:
        if not isinstance(block, Part):
            yield block
        if isinstance(block, Part | Fold):
            yield from walk(block.blocks)
        elif isinstance(block, Columns):
            yield from walk(block.parts)
        elif isinstance(block, Player):
            yield from block.stills


def tables_in(blocks: Iterable[Block | Part]) -> list[Table]:
    """List a document's tables, also the folded ones."""
    return [block for block in walk(blocks) if isinstance(block, Table)]


def texts_in(blocks: Iterable[Block | Part]) -> list[str]:
    """List a document's paragraphs and notes, also the folded ones."""
    found = (block.text if isinstance(block, Text) else block for block in walk(blocks))
    return [text for text in found if isinstance(text, str) and text]


def figure_names(blocks: Iterable[Block | Part]) -> list[str]:
    """List the figures that a document shows, each once."""
    return [*dict.fromkeys(block.name for block in walk(blocks) if isinstance(block, Figure))]


def with_content(blocks: Iterable[Block], drawn: Iterable[str] = ()) -> list[Block]:
    """Omit empty blocks, and the figures that are not ``drawn``."""
    names = {*drawn}
    kept = (_pruned(block, names) for block in blocks)
    return [block for block in kept if _has_content(block, names)]


def _pruned(block: Block, drawn: set[str]) -> Block:
    match block:
        case Fold():
            return msgspec.structs.replace(block, blocks=with_content(block.blocks, drawn))
        case Columns():
            return Columns([Part(each.key, each.title, with_content(each.blocks, drawn)) for each in block.parts])
        case Player():
            return msgspec.structs.replace(block, stills=[each for each in block.stills if each.name in drawn])
    return block


def _has_content(block: Block, drawn: set[str]) -> bool:
    match block:
        case Figure():
            return block.name in drawn
        case Text():
            return bool(block.text)
        case Table():
            return bool(block.rows)
        case Fold():
            return bool(block.blocks)
        case Columns():
            return bool(block.parts)
        case Player():
            return bool(block.html or block.stills)
    return bool(block)
