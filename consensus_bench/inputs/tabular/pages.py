"""Tables in Markdown and HTML pages. A cell holds the text that a reader of the page sees, without footnote marks."""

import re
from collections.abc import Iterator, Sequence
from functools import cache
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.tabular.numbers import float_or_nan
from consensus_bench.inputs.tabular.sheet import Sheet, rows_of
from consensus_bench.inputs.tabular.text import text_sheet

if TYPE_CHECKING:
    from markdown_it import MarkdownIt

_MARKDOWN_RULE: Final = re.compile(r"\n(?=[ \t:-]*\|)[ \t|:]*-[ \t|:-]*\n")
_MARKDOWN_TABLE: Final = re.compile(rf"^[^|\n]*\|.*{_MARKDOWN_RULE.pattern}(?:[^|\n]*\|.*\n?)+", re.M)
"""markdown-it would miss a table whose rule has a cell too few, and silently drop the cells beyond the header's."""
_MARKDOWN_FOOTNOTE: Final = re.compile(r"\[\^[\w-]+\]|\^\w+\^|(?<=\S) ?\[[\[\\]*[\w*]{1,2}[\\\]]*\]\(#[^()]*\)")
_ASIDE: Final = re.compile(r"<(sup|del|s)\b[^<>]*>.*?</\1>|~~.+?~~", re.I)
_TAG_NAME: Final = re.compile(r"[\w-]+")

_HTML_TABLE: Final = re.compile(r"<table\b[^<>]*>\s*<", re.I)
_STYLE: Final = "translate(@style, ' ', '')"
_UNSEEN: Final = f"//script | //style | //body//*[@hidden or contains({_STYLE}, 'display:none')]"
_ASIDES: Final = (
    f"//sup | //del | //s | //*[self::td or self::th]//*[contains({_STYLE}, 'vertical-align:super')]"
    " | //td/a[starts-with(@href, '#')][string-length() < 5][preceding-sibling::text()[normalize-space()]]"
)
"""Selects footnote marks and text that is struck out."""
_BLOCKS: Final = ("p", "div", "li", "br", "tr", "title", "caption", "h1", "h2", "h3", "h4", "h5", "h6")
_TABLE_MARK: Final = "\ue000"
"""Stands for a table in the text of its page."""
_MAX_SPAN: Final = 999

_FOREIGN_TABLES: Final = {
    "an HTML table": _HTML_TABLE,
    "a LaTeX table": re.compile(r"\\begin\{(?:tabular|longtable)"),
    "a block of CSV": re.compile(r"^[ \t]*(?:```|~~~) ?[ct]sv\b", re.I | re.M),
    "a quoted or malformed Markdown table": re.compile(r"^[ \t>|:]*---[ \t:-]*\|[ \t:]*---", re.M),
}
"""Tables that may remain in the text of a page once those in its own format are taken out."""


def markdown_sheets(text: str, file: str) -> list[Sheet]:
    """The tables of a Markdown page, if ``text`` has any."""
    if not _MARKDOWN_RULE.search(text):
        return []
    prose = _MARKDOWN_TABLE.sub("\n", text)
    unread = _foreign_tables(prose)

    sheets = []
    line = 1
    end = 0
    for number, table in enumerate(_MARKDOWN_TABLE.finditer(text), 1):
        above = text[end : table.start()]
        line += above.count("\n")
        rows = (row.with_cells(map(_markdown_text, row.cells)) for row in text_sheet(table[0], file, "|", line).rows)
        caption = _last_line(above)
        sheets.append(Sheet(rows, str(number), notes=(prose,), can_merge=True, caption=caption, unread=unread))
        line += table[0].count("\n")
        end = table.end()
    return sheets


def _foreign_tables(prose: str) -> tuple[str, ...]:
    return tuple(name for name, pattern in _FOREIGN_TABLES.items() if pattern.search(prose))


def _last_line(text: str) -> str:
    return text.strip().rpartition("\n")[2].strip()


@cache
def _markdown_parser() -> MarkdownIt:
    from markdown_it import MarkdownIt  # the game's static build lacks it

    return MarkdownIt("commonmark").disable("autolink")


def _markdown_text(cell: str) -> str:
    """Strip the markup of a cell. Names such as ``<spare>`` are preserved."""
    cell = _ASIDE.sub("<b></b>", _MARKDOWN_FOOTNOTE.sub("<b></b>", cell))
    parts = []
    for token in _markdown_parser().parseInline(cell)[0].children or ():
        tag = _TAG_NAME.search(token.content.lower()) if token.type == "html_inline" else None
        if tag and tag[0] == "br":
            parts.append(" ")
        elif token.type != "image" and not (tag and f"</{tag[0]}>" in cell.lower()):
            parts.append(token.content)
    return _joined("\0".join(parts))


def _joined(parts: str) -> str:
    """Join the parts of a cell, which markup at each NUL separated. Digits stay apart, and so are not one number."""
    return " ".join(re.sub(r"(?<=\d)\0+(?=\d)", " ", parts).replace("\0", "").split())


class _Cell(NamedTuple):
    text: str
    columns: int
    rows: int


def html_sheets(text: str, file: str) -> list[Sheet]:
    """The tables of an HTML page, if ``text`` has any."""
    if not _HTML_TABLE.search(text):
        return []
    import lxml.html

    parser = lxml.html.HTMLParser(encoding="utf-8", remove_comments=True)
    page = lxml.html.document_fromstring(f"<html><body>{text}".encode(), parser)
    written = len(page.xpath("//table"))
    for element in page.xpath(f"{_UNSEEN} | {_ASIDES}"):
        element.drop_tree()
    for element in page.iter(*_BLOCKS):
        element.tail = f"\n{element.tail or ''}"

    tables = page.xpath("//table[(tr | */tr)/*]")
    if not tables:
        raise ConfigError(f"{file}: its HTML table is empty or malformed; if a script fills it, export the data")
    cells = [[_html_cells(row, file) for row in table.xpath("tr | */tr")] for table in tables]

    for table in tables:
        table.text = f"\n{table.xpath('string(caption)')}{_TABLE_MARK}\n"
        if not table.xpath(".//table"):  # else it only lays out the page
            del table[:]
    parts = page.text_content().split(_TABLE_MARK)
    prose = "".join(parts)
    unread = _foreign_tables(prose) + (("a hidden or empty HTML table",) if written > len(tables) else ())

    sheets = []
    for number, (table, above) in enumerate(zip(cells, parts, strict=False), 1):
        rows = rows_of(_without_spans(table), f"{file}: table {number}, row ")
        caption = _last_line(above)
        sheets.append(Sheet(rows, str(number), notes=(prose,), can_merge=True, caption=caption, unread=unread))
    return sheets


def _html_cells(row: Any, file: str) -> list[_Cell]:
    def span(text: str) -> int:
        if float_or_nan(text) > _MAX_SPAN:
            raise ConfigError(f"{file}: an HTML cell spans more than {_MAX_SPAN} rows or columns")
        return max(1, int(text)) if text.strip().isdecimal() else 1

    return [
        _Cell(_joined("\0".join(cell.itertext())), span(cell.get("colspan", "")), span(cell.get("rowspan", "")))
        for cell in row.iterchildren("td", "th")
    ]


def _without_spans(table: Sequence[Sequence[_Cell]]) -> Iterator[list[str]]:
    """Repeat the text of a merged cell in each row and column that it covers."""
    above: dict[int, _Cell] = {}
    for cells in table:
        row = {column: cell._replace(rows=cell.rows - 1) for column, cell in above.items() if cell.rows > 1}
        column = 0
        for cell in cells:
            while column in row:
                column += 1
            row |= dict.fromkeys(range(column, column + cell.columns), cell)
        yield [row[column].text if column in row else "" for column in range(max(row, default=-1) + 1)]
        above = row
