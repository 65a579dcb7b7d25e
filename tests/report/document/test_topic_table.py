"""A topic's table, and its rendering."""

import math
import re
from io import StringIO

import pytest
from example_topics import DOWNTIME, MEAN, near, part, row, topic
from hypothesis import given, settings
from hypothesis import strategies as st
from rich.console import Console

from consensus_bench.report.document.blocks import Figure, Fold, Part, Text
from consensus_bench.report.document.html import notebook_html, page_html
from consensus_bench.report.document.markdown import page_markdown
from consensus_bench.report.document.screens import topic_blocks
from consensus_bench.report.document.table import topic_table
from consensus_bench.report.document.terminal import document_text, print_document
from consensus_bench.report.notes import Note

TOPIC = topic(
    row(a=(111, 187), b=(166, 288), details=(part("trip", a=0, b=97.6), part("rest", a=111, b=68.4))),
    row("a label that is far too long to stand beside the cells of its own row", a=(115, 358), b=(166, 287)),
    row("crash", measures=(DOWNTIME,), a=(1800,), b=(0,)),
)


def test_each_row_has_its_verdict_and_names_a_unit_that_differs():
    table = topic_table(TOPIC)
    assert table.columns == ["mean / p99, ms", "a", "b", "Best"]
    assert [cells[1:] for cells in table.rows] == [
        ["111 / 187", "166 / 288", "a"],
        ["0", "98", ""],
        ["111", "68", ""],
        ["115 / 358", "166 / 287", "trade-off"],
        ["1.8 s", "none", "b"],
    ]
    assert table.best == {(0, 1, 0), (0, 1, 1), (3, 1, 0), (3, 2, 1), (4, 2, 0)}


def test_a_doubt_that_the_headline_omits_marks_its_cell():
    stuck = near(90).doubted("the load is not sustained", high=math.inf)
    table = topic_table(topic(row(a=(1, 2), b=(3, 4)), row("load", a=(stuck, stuck), b=(100, 100))))
    assert table.rows[1][1:] == ["90 / 90*", "100 / 100", "not ranked"]
    assert table.footnote == "* Under a, the load is not sustained."


@settings(derandomize=True, max_examples=60, deadline=None)
@given(st.lists(st.floats(0.01, 3000), min_size=2, max_size=5))
def test_parts_add_up_to_their_total_as_printed(values):
    parts = tuple(part(f"part {index}", a=value) for index, value in enumerate(values))
    table = topic_table(topic(row(measures=(MEAN,), a=(sum(values),), details=parts)))
    total, *printed = (float(cell.replace(",", "")) for _, cell in table.rows)
    step = 10.0 ** -len(table.rows[0][1].partition(".")[2])
    assert sum(printed) == pytest.approx(total)
    assert printed == pytest.approx(values, abs=1.5 * step)


@pytest.mark.parametrize("width", [40, 60, 80])
def test_a_terminal_fits_its_width_and_loses_no_number(width):
    out = StringIO()
    blocks = [Text("Sites: " + "ap-northeast-1, " * 9, "setup"), *topic_blocks(topic(TOPIC.rows[0], TOPIC.rows[2]))]
    print_document(blocks, Console(file=out, width=width, force_terminal=True, color_system=None))
    assert max(map(len, out.getvalue().splitlines())) <= width
    assert {"111", "187", "166", "288", "98", "68", "1.8"} <= {*out.getvalue().split()}


def test_a_long_label_goes_above_its_cells_which_stay_in_their_columns():
    lines = document_text(topic_blocks(TOPIC), 80).splitlines()
    assert max(map(len, lines)) <= 80
    assert len({line.index(" / ") for line in lines if re.search(r"\d / \d", line)}) == 1


def test_every_renderer_shows_the_same_text_and_only_a_terminal_omits_folds():
    blocks = [*topic_blocks(TOPIC), Note("Interrupted."), Fold("More", [Text("Hidden.")]), Figure("undrawn", "Lost.")]
    page = [Part("answer", "Scorecard", blocks)]
    terminal = document_text(blocks)
    pages = [page_html("Title", page, {}), page_markdown("Title", page), notebook_html(blocks, {})]
    for text in (terminal, *pages):
        assert all(each in text for each in ("a is fastest", "trade-off", "358", "Interrupted."))
        assert ("Hidden." in text) == (text != terminal)
        assert "Lost." not in text
