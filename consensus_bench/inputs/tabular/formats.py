"""Recognizes the format of a file."""

import re
from functools import lru_cache
from typing import Final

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

_WORKBOOK_MAGIC: Final = (b"PK\3\4", b"\xd0\xcf\x11\xe0")
_BOX_DRAWING: Final = str.maketrans(dict.fromkeys("│┃║┆┊", "|") | dict.fromkeys("─━═┄┈┌┐└┘├┤┬┴┼┏┓┗┛┡┩╇╭╮╰╯╞╡╪", "-"))
"""Translates box-drawing characters to Markdown table syntax."""


def is_binary(data: bytes) -> bool:
    """Whether ``data`` is a workbook or a Parquet file."""
    # A text table can also start with Parquet's magic bytes (a site named PAR1), so require a NUL byte too.
    return data.startswith(_WORKBOOK_MAGIC) or (data.startswith(MAGIC) and b"\0" in data)


def parse_sheets(
    data: bytes, file: str, delimiter: str = "", shapes: Shapes = records, *, verbatim: bool = False
) -> list[Sheet]:
    """Return the tables in ``data``, the content of ``file``.

    ``delimiter``, a key of ``DELIMITERS``, forces delimited text. ``shapes`` finds the tables in JSON and YAML.
    Equivalent characters and runs of spaces are unified, unless the cells are needed ``verbatim``, as keys are.
    """
    if is_binary(data):
        sheets = [parquet_sheet(data, file)] if data.startswith(MAGIC) else workbook_sheets(data, file)
    else:
        clean = visible if verbatim else normalized
        sheets = _text_sheets(unescaped(clean(decode(data, file))), file, delimiter, shapes)
    return sheets if verbatim else [*map(_unified_sheet, sheets)]


def _unified_sheet(sheet: Sheet) -> Sheet:
    rows = (row.with_cells(map(_unified_cell, row.cells)) for row in sheet.rows)
    return replace(sheet, rows=rows, notes=(*map(normalized, sheet.notes),), caption=normalized(sheet.caption))


@lru_cache(maxsize=1 << 14)
def _unified_cell(cell: str) -> str:
    return " ".join(normalized(cell).split())


def _text_sheets(text: str, file: str, delimiter: str, shapes: Shapes) -> list[Sheet]:
    if delimiter:
        return [text_sheet(text, file, DELIMITERS[delimiter])]
    if unpacked_name(file.lower()).endswith((".yaml", ".yml")):
        return yaml_sheets(text, file, shapes)
    if is_json(text):
        try:
            return json_sheets(text, file, shapes)
        except ConfigError:  # a page can start with a brace too, as in "{% include note.html %}"
            sheets = _page_sheets(text, file)
            if sheets:
                return sheets
            raise

    text = text.translate(_BOX_DRAWING)
    return _page_sheets(text, file) or [text_sheet(text, file)]


def _page_sheets(text: str, file: str) -> list[Sheet]:
    sheets = markdown_sheets(text, file) or html_sheets(text, file)
    if not sheets and re.search(r"\\begin\{(?:tabular|longtable)", text):
        raise ConfigError(f"{file}: LaTeX tables are not read, because commands change their values: save it as CSV")
    return sheets
