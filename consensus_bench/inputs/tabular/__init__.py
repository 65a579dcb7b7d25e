"""Reads tables in any supported file format as rows of text cells, which the caller interprets."""

from consensus_bench.inputs.tabular.files import read_bytes as read_bytes
from consensus_bench.inputs.tabular.files import read_text as read_text
from consensus_bench.inputs.tabular.formats import parse_sheets as parse_sheets
from consensus_bench.inputs.tabular.sheet import Row as Row
from consensus_bench.inputs.tabular.sheet import Sheet as Sheet
