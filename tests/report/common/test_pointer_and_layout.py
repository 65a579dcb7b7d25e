"""In Chromium: the values at a pointer, swipes, links to folds, and the room between panels and between columns."""

import math
import os
from itertools import pairwise

import pytest
from matplotlib.figure import Figure

from consensus_bench.report.common.drawing.chart_data import curve, stairs
from consensus_bench.report.common.drawing.style import PANEL, drawing, save
from consensus_bench.report.document import blocks
from consensus_bench.report.document.blocks import Part, Table, Text
from consensus_bench.report.document.html import FOR_PHONES, page_html
from tools.live_browser import BROWSER, opened_tab

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(BROWSER is None or os.name != "posix", reason="Chromium is not installed"),
]

POINT = """(() => {
  const svg = document.querySelector("#wide svg.chart");
  svg.scrollIntoView();
  const [left, top, right, bottom] = JSON.parse(svg.querySelector(".values").textContent).plots[0].box;
  const at = new DOMPoint(left + (right - left) * %f, bottom - 2).matrixTransform(svg.getScreenCTM());
  svg.dispatchEvent(new PointerEvent("pointermove", { clientX: at.x, clientY: at.y }));
  const rows = [...document.querySelectorAll(".tip div")];
  return rows.map((row) => [...row.children].slice(1).map((each) => each.textContent));
})()"""
BOXES = "[...document.querySelectorAll('%s')].map((each) => each.getBoundingClientRect().toJSON())"


def steps(folder):
    """Draw steps of every kind on an axis from 0 to 10."""
    with drawing({"figure.figsize": (10, 3)}):
        figure = Figure()
        axes = figure.add_subplot(xlim=(0, 10), ylim=(0, 1))
        post = {"color": "red", "drawstyle": "steps-post"}
        curve(axes, "never down", [0] * 11, [trials / 10 for trials in range(11)], **post)
        curve(axes, "down", [0, 4, 8], [0, 0.5, 0.75], **post)
        curve(axes, "paused", [0, 2, 5], [0.1, math.nan, 0.3], until=7, **post)
        curve(axes, "tail", [4, 8], [1, 0.5], color="blue", drawstyle="steps-pre")
        stairs(axes, "bins", [0, 4, 5], [0.2, 0.4], color="green")
        return save(figure, folder, "steps")


@pytest.fixture(scope="module")
def address(tmp_path_factory):
    folder = tmp_path_factory.mktemp("page")
    with drawing(PANEL):
        figure = Figure()
        curve(figure.add_subplot(), "line", [1, 2], [1, 2], color="red")
        panels = dict.fromkeys("abcd", save(figure, folder, "panel"))
    sites = Table(
        "", ["site", "Multi-Paxos", "Raft", "EPaxos"], [["Northern Virginia", *["283 / 289"] * 3]], pairs=True
    )
    columns = ["rate", "read_percent", "Multi-Paxos", "Raft", "EPaxos", "Best"]
    line = ["100", "50", *["164 / ~285"] * 3, "trade-off"]
    study = Table("", columns, [line], 2, pairs=True)
    larger_study = Table("", [*columns[:2], *columns], [[*line[:2], *line]], 4, pairs=True)
    parts = [
        Part("study", "Study", [study]),
        Part("larger", "Larger study", [larger_study]),
        Part("twice", "Failover", [blocks.Figure("twice")]),
        Part("by-site", "Sites", [sites]),
        Part("sites", "Latency", [*map(blocks.Figure, panels)]),
        Part("wide", "Timeline", [blocks.Figure("steps"), *[Text("text")] * 30]),
        Part("folded", "Settings", [Text("text")] * 40, is_folded=True),
    ]
    wide = dict.fromkeys(["steps", "twice"], steps(folder))
    drawn = panels | wide | {"twice" + FOR_PHONES: panels["a"]}
    (page := folder / "page.html").write_text(page_html("Page", parts, drawn), "utf-8")
    return page.as_uri()


@pytest.fixture(scope="module")
def tab(tmp_path_factory):
    with opened_tab(tmp_path_factory.mktemp("profile")) as tab:
        yield tab
        assert tab.errors == []


@pytest.mark.parametrize(
    ("x", "expected"),
    [
        (0.1, {"never down": "1", "down": "0", "paused": "0.1", "tail": "1", "bins": "0.2"}),
        (3.9, {"never down": "1", "down": "0", "tail": "1", "bins": "0.2"}),
        (4.1, {"never down": "1", "down": "0.5", "tail": "0.5", "bins": "0.4"}),
        (6.9, {"never down": "1", "down": "0.5", "paused": "0.3", "tail": "0.5"}),
        (9.9, {"never down": "1", "down": "0.75"}),
    ],
)
def test_a_tooltip_has_the_steps_at_the_pointer(tab, address, x, expected):
    tab.load(address)
    rows = tab.value(POINT % (x / 10))
    assert {name: value for name, value, *_ in rows} == expected
    place = rows[0][2] if "bins" in expected else tab.text(".tip small")
    assert float(place.split()[-1]) == pytest.approx(x, abs=0.02)


def test_a_finger_scrolls_a_wide_chart(tab, address):
    tab.load(address, 390)
    tab.swipe_left("#wide svg")
    assert tab.value("document.querySelector('#wide figure').scrollLeft") > 50


@pytest.mark.parametrize(("width", "shape"), [(1280, 10 / 3), (390, 4 / 3.2)])
def test_a_figure_with_two_drawings_shows_one_of_them_whole(tab, address, width, shape):
    tab.load(address, width)
    [shown] = [box for box in tab.value(BOXES % "#twice svg") if box["height"]]
    assert shown["right"] <= width and shown["width"] / shown["height"] == pytest.approx(shape, rel=0.01)


@pytest.mark.parametrize(("table", "scrolls"), [("#study", False), ("#larger", True)])
def test_a_phone_shows_a_studys_verdicts(tab, address, table, scrolls):
    tab.load(address, 390)
    [frame], [verdict], [whole] = (tab.value(BOXES % f"{table} {each}") for each in (".wide", "td.best", "table"))
    assert verdict["right"] <= frame["right"] + 1
    assert (whole["width"] > frame["width"] + 1) == scrolls


def test_on_a_phone_the_gap_between_cells_is_wider_than_two_spaces(tab, address):
    tab.load(address, 390)
    texts = tab.value("""[...document.querySelectorAll("#by-site td")].map((cell) => {
      const range = document.createRange();
      range.selectNodeContents(cell);
      return range.getBoundingClientRect().toJSON();
    })""")
    assert min(right["left"] - left["right"] for left, right in pairwise(texts[1:])) >= 11


@pytest.mark.parametrize(("width", "per_row"), [(1280, [4]), (1000, [2, 2]), (390, [1] * 4)])
def test_four_panels_leave_no_hole(tab, address, width, per_row):
    tab.load(address, width)
    tops = [box["top"] for box in tab.value(BOXES % "#sites figure")]
    assert [tops.count(top) for top in dict.fromkeys(tops)] == per_row


def test_a_link_opens_a_folded_section_at_the_top_of_the_screen(tab, address):
    tab.load(address)
    for _ in range(2):  # the second time, the address does not change
        tab.click("nav [href='#folded']")
        tab.until("document.querySelector('#folded details').open")
        assert abs(tab.value(BOXES % "#folded")[0]["top"]) < 20
        tab.click("#folded summary")
