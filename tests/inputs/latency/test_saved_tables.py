"""Latency tables as people type and save them give the values of a clean one, or an error that names the cause."""

from itertools import combinations, permutations, product

import pandas as pd
import pytest

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.latency.loading import load_topology

RTT_MS = ((0, 30, 50), (30, 0, 70), (50, 70, 0))
SITES = ("elm", "fir", "oak")


@pytest.fixture
def load(tmp_path):
    def load(content, name="lab.txt", **table):
        (tmp_path / name).write_bytes(content if isinstance(content, bytes) else content.encode())
        return load_topology(str(tmp_path / name), table=table)

    return load


def pair_rows(sites, header=("from", "to", "rtt_ms")):
    return [header, *((sites[a], sites[b], str(RTT_MS[a][b])) for a, b in combinations(range(3), 2))]


def matrix_rows(sites, corner, diagonal):
    rows = ((site, *(str(ms or diagonal) for ms in row)) for site, row in zip(sites, RTT_MS, strict=True))
    return [(corner, *sites), *rows]


def lined_up(rows, stop):
    def pad(cell, stops):
        return cell + "\t" * (stops - len(cell) // stop)

    stops = [max(map(len, column)) // stop + 1 for column in zip(*rows, strict=True)]
    return "".join("".join(map(pad, row, stops)).rstrip() + "\n" for row in rows)


@pytest.mark.parametrize("stop", [8, 4])
@pytest.mark.parametrize("name", ["sycamore", "Frankfurt am Main"])
@pytest.mark.parametrize("position", range(3))
def test_a_table_that_is_lined_up_with_tabs(load, stop, name, position):
    sites = tuple(name if number == position else site for number, site in enumerate(SITES))
    tables = [pair_rows(sites), pair_rows(sites, ("source", "destination", "rtt_ms"))]
    tables += [matrix_rows(sites, *each) for each in product(("", "ms", "latency (ms)"), ("", "-", "0"))]
    for rows in tables:
        found = load(text := lined_up(rows, stop))
        assert (found.sites, found.rtt_ms, found.warnings) == (sites, RTT_MS, ()), text


def test_a_triangle_that_is_lined_up_with_tabs(load):
    text = "\t\telm\tfir\tNew York\nelm\t\t-\t30\t50\nfir\t\t\t-\t70\nNew York\t\t\t-\n"
    assert load(text).rtt_ms == RTT_MS


def test_tabs_that_pad_without_lining_up(load):
    text = "from\tto\t\trtt_ms\nelm\tfir\t\t30\nelm\tFrankfurt am Main\t50\nfir\tFrankfurt am Main\t70\n"
    assert load(text).rtt_ms == RTT_MS


@pytest.mark.parametrize("trim", [str, str.rstrip])
@pytest.mark.parametrize("corner", ["", "ms", "latency (ms)"])
def test_tabs_that_stand_for_empty_cells(load, corner, trim):
    for sites in permutations(("elm", "fir", "sycamore")):
        assert load("\n".join(trim("\t".join(row)) for row in matrix_rows(sites, corner, ""))).rtt_ms == RTT_MS


def test_tabs_with_two_readings_are_refused_unless_the_delimiter_is_stated(load):
    text = "latency_ms\telm\tfir\tsycamore\nfir\t\t30\nsycamore\t50\t70\n"
    with pytest.raises(ConfigError, match="tabs in a row"):
        load(text)
    assert load(text, delimiter="tab").rtt("fir", "fir") == 30


@pytest.mark.parametrize(("header", "rows"), [*permutations(["\t", ",", ";", "|", "   ", " "], 2)])
def test_a_header_with_another_separator(load, header, rows):
    lines = ["elm fir 1 30000", "elm oak 1 50000", "fir oak 1 70000"]
    text = "\n".join([header.join(["from", "to", "hops", "rtt_us"]), *(line.replace(" ", rows) for line in lines)])
    assert load(text).rtt_ms == RTT_MS


def test_a_header_that_may_be_a_caption_is_refused_with_its_line(load):
    with pytest.raises(ConfigError, match="line 1 has one cell and the next 4"):
        load("Von Nach Min Avg\nelm\tfir\t29\t30\nelm\toak\t49\t50\nfir\toak\t69\t70\n")


def test_a_row_with_another_separator(load):
    assert load("from\tto\trtt_ms\nelm\tfir\t30\nelm\toak\t50\nfir oak 70\nMeasured May 2026\n").rtt_ms == RTT_MS


@pytest.mark.parametrize("failed", ["timeout,0", ",0", "0,100"])
def test_a_site_without_any_round_trip_is_named(load, failed):
    found = load(f"from,to,rtt_ms,loss\nelm,fir,30,0\nelm,yew,{failed}\nyew,fir,{failed}\n")
    [warning] = found.warnings
    assert found.sites == ("elm", "fir") and "yew" in warning


@pytest.mark.parametrize(("name", "encoding"), [("北京", "gbk"), ("Łódź", "cp1250"), ("Zürich", "cp1252")])
@pytest.mark.parametrize("newline", ["\n", "\r\n", "\r"])
def test_a_code_page_is_refused_with_its_line(load, name, encoding, newline):
    with pytest.raises(ConfigError, match=r"lab\.csv:3: .*UTF-8"):
        load(f"from,to,ms\nelm,fir,30\nelm,{name},50\n".replace("\n", newline).encode(encoding), "lab.csv")


FOOTNOTES = [
    '<sup id="ref1"><a href="#note1">1</a></sup>',
    '<a href="#note1"><sup>1</sup></a>',
    '<SUP class="reference">[1]</SUP>',
    "<del>45</del>",
    "¹",
    "&sup1;",
]
HTML_FOOTNOTES = [
    '<a href="#note1">1</a>',
    '<span style="vertical-align: super">1</span>',
    '<span style="display: none">1</span>',
    "<!-- 1 -->",
]


def web_page(rows):
    return "<table>" + "".join("<tr>" + "".join(f"<td>{cell}</td>" for cell in row) for row in rows) + "</table>"


def markdown(rows):
    return "".join(f"|{'|'.join(row)}|\n" for row in [rows[0], ["-"] * len(rows[0]), *rows[1:]])


@pytest.mark.parametrize(
    ("page", "mark"),
    [
        *product([web_page], FOOTNOTES + HTML_FOOTNOTES),
        *product([markdown], [*FOOTNOTES, "[^1]", "[1](#note)", "[<sup>1</sup>](#note)"]),
    ],
)
def test_a_footnote_changes_neither_a_number_nor_a_name(load, page, mark):
    header, _, *rest = pair_rows(("dc1", "dc2", "dc3"))
    assert load(page([header, (f"dc1{mark}", "dc2", f"30{mark}"), *rest])).rtt_ms == RTT_MS


@pytest.mark.parametrize("page", [web_page, markdown])
@pytest.mark.parametrize("cell", ["30<small>1</small>", '30<span class="note">1</span>', "30<br>1"])
def test_digits_that_markup_separates_are_not_one_number(load, page, cell):
    with pytest.raises(ConfigError, match="'30 1'"):
        load(page([*pair_rows(SITES), ("elm", "yew", cell)]))


def test_html_cells_stay_text(load):
    found = load(web_page(matrix_rows(("01", "02", "03"), "RTT (ms)", "0")))
    assert (found.sites, found.rtt_ms) == (("01", "02", "03"), RTT_MS)


def test_merged_html_cells_cover_their_rows_and_columns(load):
    rows = '<tr><th>from<th>to<th>ms<tr><td rowspan="2">elm<td>fir<td>30<tr><td>oak<td>50<tr><td>fir<td>oak<td>70'
    assert load(f"<table>{rows}</table>").rtt_ms == RTT_MS
    rows = '<tr><th><th>elm<th>fir<th>oak<tr><th>elm<td>0<td colspan="2">30<tr><th>fir<td colspan="2">-<td>40'
    assert load(f"<table>{rows}</table>").rtt_ms == ((0, 30, 30), (30, 0, 40), (30, 40, 0))


def test_latex_is_refused(load):
    with pytest.raises(ConfigError, match=r"LaTeX.*CSV"):
        load("\\begin{tabular}{llr}\nfrom & to & ms \\\\\nelm & fir & 30\\textsuperscript{1}\n\\end{tabular}")


@pytest.mark.parametrize("rows_title", [None, "site", "destination"])
@pytest.mark.parametrize("values", ["rtt_ms", ["rtt_ms"]])
@pytest.mark.parametrize("sites", [("a", "b"), (1, 2)])
def test_a_frame_whose_columns_are_the_sources(rows_title, values, sites):
    pairs = pd.DataFrame({"source": sites, "destination": sites[::-1], "rtt_ms": [90, 10]})
    frame = pairs.pivot(index="destination", columns="source", values=values).rename_axis(index=rows_title)
    assert load_topology(frame).rtt_ms == ((0, 90), (10, 0))
    frame = pairs.pivot(index="source", columns="destination", values=values).rename_axis(index=None)
    assert load_topology(frame).rtt_ms == ((0, 90), (10, 0))
