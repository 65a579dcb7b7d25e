"""Recognizes the format of a file."""

from __future__ import annotations

from typing import Final

from consensus_bench.contract import ConfigError
from consensus_bench.tabular.documents import html_sheets, latex_sheets, markdown_sheets, workbook_sheets
from consensus_bench.tabular.files import decoded
from consensus_bench.tabular.nested import Shapes, is_json, json_sheets, records, yaml_sheets
from consensus_bench.tabular.parquet import MAGIC, parquet_sheet
from consensus_bench.tabular.sheet import Sheet
from consensus_bench.tabular.text import DELIMITERS, text_sheet
from consensus_bench.tabular.writing import unescaped

_WORKBOOK_MAGIC: Final = (b"PK\3\4", b"\xd0\xcf\x11\xe0")
_BOX_DRAWING: Final = str.maketrans(dict.fromkeys("│┃║┆┊", "|") | dict.fromkeys("─━═┄┈┌┐└┘├┤┬┴┼┏┓┗┛┡┩╇╭╮╰╯╞╡╪", "-"))
"""Translates box-drawing characters to Markdown table syntax."""


def is_binary(data: bytes) -> bool:
    """Whether ``data`` is a workbook or a Parquet file."""
    # A text table can also start with Parquet's magic bytes (a site named PAR1), so require a NUL byte too.
    return data.startswith(_WORKBOOK_MAGIC) or (data.startswith(MAGIC) and b"\0" in data)


def parse_sheets(data: bytes, file: str, delimiter: str = "", shapes: Shapes = records) -> list[Sheet]:
    """Return the tables in ``data``, the content of ``file``.

    ``delimiter``, a key of ``DELIMITERS``, forces delimited text. ``shapes`` finds the tables in JSON and YAML.
    """
    if is_binary(data):
        if data.startswith(MAGIC):
            return [parquet_sheet(data, file)]
        return workbook_sheets(data, file)

    text = unescaped(decoded(data, file))
    if delimiter:
        return [text_sheet(text, file, DELIMITERS[delimiter])]
    if file.lower().removesuffix(".gz").endswith((".yaml", ".yml")):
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
    return markdown_sheets(text, file) or html_sheets(text, file) or latex_sheets(text, file)
