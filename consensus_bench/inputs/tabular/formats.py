"""Chooses the reader of a file by its suffix, or by its content if the suffix names no format."""

import re
from functools import lru_cache
from pathlib import PurePath
from typing import Final, Literal

from msgspec.structs import replace

from consensus_bench.contract import ConfigError
from consensus_bench.files.reading import decode, unpacked_name
from consensus_bench.inputs.tabular.files import normalized, visible
from consensus_bench.inputs.tabular.nested import Shapes, is_json, json_sheets, records, yaml_sheets
from consensus_bench.inputs.tabular.pages import html_sheets, markdown_sheets
from consensus_bench.inputs.tabular.parquet import MAGIC, parquet_sheet
from consensus_bench.inputs.tabular.sheet import Sheet
from consensus_bench.inputs.tabular.text import DELIMITERS, text_sheet
from consensus_bench.inputs.tabular.workbooks import workbook_sheets
from consensus_bench.inputs.tabular.writing import unescaped

type _Format = Literal["parquet", "workbook", "json", "yaml", "html", "page", "delimited"]

_FORMATS: Final[dict[str, _Format]] = {
    ".csv": "delimited",
    ".tsv": "delimited",
    ".parquet": "parquet",
    ".xlsx": "workbook",
    ".ods": "workbook",
    ".json": "json",
    ".jsonl": "json",
    ".ndjson": "json",
    ".yaml": "yaml",
    ".yml": "yaml",
    ".html": "html",
    ".htm": "html",
    ".md": "page",
}
"""``.xls`` is absent, because web applications give that suffix to HTML and to text."""
_WORKBOOK_MAGIC: Final = (b"PK\3\4", b"\xd0\xcf\x11\xe0")
_BOX_DRAWING: Final = str.maketrans(dict.fromkeys("│┃║┆┊", "|") | dict.fromkeys("─━═┄┈┌┐└┘├┤┬┴┼┏┓┗┛┡┩╇╭╮╰╯╞╡╪", "-"))
"""Translates box-drawing characters to Markdown table syntax."""


def is_binary(data: bytes, file: str) -> bool:
    """Whether ``data``, the content of ``file``, is a workbook or a Parquet file."""
    return _format(data, file) in ("parquet", "workbook")


def _format(data: bytes, file: str) -> _Format | None:
    """The format that the suffix names. Without one, as for a pipe, the binary format of ``data``, or None for text."""
    suffix = PurePath(unpacked_name(file)).suffix.lower()
    if suffix in _FORMATS:
        return _FORMATS[suffix]
    if data.startswith(MAGIC) and b"\0" in data:  # text may start with a site named PAR1
        return "parquet"
    return "workbook" if data.startswith(_WORKBOOK_MAGIC) else None


def parse_sheets(
    data: bytes, file: str, delimiter: str = "", shapes: Shapes = records, *, verbatim: bool = False
) -> list[Sheet]:
    """Return the tables in ``data``, the content of ``file``.

    ``delimiter``, a key of ``DELIMITERS``, forces delimited text. ``shapes`` finds the tables in JSON and YAML.
    Equivalent characters and runs of spaces are unified, unless the cells are needed ``verbatim``, as keys are.
    """
    kind = _format(data, file)
    if kind == "parquet":
        sheets = [parquet_sheet(data, file)]
    elif kind == "workbook":
        sheets = workbook_sheets(data, file)
    else:
        clean = visible if verbatim else normalized
        sheets = _text_sheets(unescaped(clean(decode(data, file))), file, kind, delimiter, shapes)
    return sheets if verbatim else [*map(_unified_sheet, sheets)]


def _unified_sheet(sheet: Sheet) -> Sheet:
    rows = (row.with_cells(map(_unified_cell, row.cells)) for row in sheet.rows)
    return replace(sheet, rows=rows, notes=(*map(normalized, sheet.notes),), caption=normalized(sheet.caption))


@lru_cache(maxsize=1 << 14)
def _unified_cell(cell: str) -> str:
    return " ".join(normalized(cell).split())


def _text_sheets(text: str, file: str, kind: _Format | None, delimiter: str, shapes: Shapes) -> list[Sheet]:
    if delimiter:
        return [text_sheet(text, file, DELIMITERS[delimiter])]
    match kind or ("json" if is_json(text) else "page"):
        case "json":
            return json_sheets(text, file, shapes)
        case "yaml":
            return yaml_sheets(text, file, shapes)
        case "html":
            return html_sheets(text.translate(_BOX_DRAWING), file)
        case "page":
            return _page_sheets(text.translate(_BOX_DRAWING), file)
        case _:
            return [text_sheet(text.translate(_BOX_DRAWING), file)]


def _page_sheets(text: str, file: str) -> list[Sheet]:
    """The tables of Markdown or of pasted text, either of which may hold HTML or a program's output."""
    sheets = markdown_sheets(text, file) or html_sheets(text, file)
    if not sheets and re.search(r"\\begin\{(?:tabular|longtable)", text):
        raise ConfigError(f"{file}: LaTeX tables are not read, because commands change their values: save it as CSV")
    return sheets or [text_sheet(text, file)]
