"""Recognizing a file's format, and locating its rows."""

import io

import pandas as pd
import pytest

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.tabular import parquet, parse_sheets
from consensus_bench.inputs.tabular.numbers import decimal_mark

RECORD = '{"a": 1, "b": "x"}\n'


def rows(data, file="f"):
    [sheet] = parse_sheets(data.encode() if isinstance(data, str) else data, file)
    return [(row.where, *row.cells) for row in sheet.rows]


@pytest.mark.parametrize("line", ["{: #rtt}", "{% include top.html %}", "{{< note >}}"])
@pytest.mark.parametrize("table", ["| a | b |\n|---|---|\n| 1 | x |\n", "<table><tr><td>1</td><td>x</td></tr></table>"])
def test_a_page_that_starts_with_a_brace_is_not_json(line, table):
    assert rows(f"# Title\n{line}\n\n{table}")[-1][1:] == ("1", "x")


@pytest.mark.parametrize(
    ("file", "text"),
    [
        ("f.csv", "{a};b\n1;x\n"),
        ("F.CSV.GZ", "{a},b\n1,x\n"),
        ("f.md", '{"title": "RTT"}\n\n|a|b|\n|-|-|\n|1|x|\n'),
        ("f.md", "<table><tr><td>1<td>x</table>"),
        ("f.html", '{"title": "RTT"}<table><tr><td>1<td>x</table>'),
        ("f.jsonl", RECORD),
        ("f.yml", "- {a: 1, b: x}"),
        ("f.log", RECORD * 2),
        ("f.xls", "<table><tr><td>1<td>x</table>"),
        ("/dev/stdin", "PAR1,b\n1,x\n"),
    ],
)
def test_the_suffix_chooses_the_format_or_else_the_content_does(file, text):
    assert rows(text, file)[-1][1:] == ("1", "x")


@pytest.mark.parametrize(("file", "cause"), [("f.json", "JSON"), ("f.parquet", "Parquet"), ("f.xlsx", "spreadsheet")])
def test_a_file_is_not_read_against_its_suffix(file, cause):
    with pytest.raises(ConfigError, match=cause):
        rows("a,b\n1,x\n", file)


@pytest.mark.parametrize("text", ["", "null", "true", "7"])
def test_json_without_a_collection_has_no_table(text):
    assert parse_sheets(text.encode(), "f.json") == []


@pytest.mark.parametrize(
    ("cell", "text"),
    [
        ("***elm***", "elm"),
        ("_elm_", "elm"),
        ('[**elm**](elm "Its page")', "elm"),
        ("![flag](at.png) elm", "elm"),
        ("<b><i>elm</i></b>", "elm"),
        ("**30**[^1]", "30"),
        ("<s>45</s> 30", "30"),
        ("rack\\_4", "rack_4"),
        ("`__id__`", "__id__"),
        *((name, name) for name in ("rack_4_b", "*", "<spare>", "<b>", "R&D", "From \\ To")),
    ],
)
def test_a_markdown_cell_holds_the_text_that_a_reader_sees(cell, text):
    assert rows(f"|a|b|\n|-|-|\n|{cell}|x|\n", "f.md")[1] == ("f.md:3", text, "x")


def test_a_markdown_table_may_have_more_cells_than_its_rule():
    assert rows("|a|b|\n|-|\n|**1**|x|y|\n", "f.md")[1][1:] == ("1", "x", "y")


@pytest.mark.parametrize(
    ("text", "places"),
    [
        (RECORD, ["f:1"]),
        (f"# note\n{RECORD}\n\n{RECORD}", ["f:2", "f:5"]),
        (RECORD.replace(",", ",\n") * 2, ["f:1", "f:3"]),
        ('["a", "b"]\n\n[1, "x"]\n', ["f:3"]),
        (f"[{RECORD},{RECORD}]", ["f: row 1", "f: row 2"]),
    ],
)
def test_json_records_are_located(text, places):
    assert rows(text)[1:] == [(place, "1", "x") for place in places]


@pytest.mark.parametrize("broken", ['{"a": 1, "b', '{"a": 1,', '{"a":', "restarting", "7"])
@pytest.mark.parametrize("after", [0, 2])
def test_a_broken_json_line_is_named(broken, after):
    with pytest.raises(ConfigError, match=r"^f:4: invalid JSON"):
        rows(f"{RECORD * 3}{broken}\n{RECORD * after}")


def test_too_many_parquet_rows_are_refused_before_any_is_read(monkeypatch):
    monkeypatch.setattr(parquet, "MAX_ROWS", 1000)
    pd.DataFrame({"a": range(1001)}).to_parquet(data := io.BytesIO())
    with pytest.raises(ConfigError, match=r"1,001 rows.* 1,000"):
        next(parse_sheets(data.getvalue(), "f")[0].rows)


def test_delimited_text_is_parsed_row_by_row() -> None:
    [found] = parse_sheets(b'op,key\nget,a\nput,"broken', "trace.csv")
    assert [next(found.rows).cells for _ in range(2)] == [("op", "key"), ("get", "a")]
    with pytest.raises(ConfigError, match=r"trace\.csv:3"):
        next(found.rows)


@pytest.mark.parametrize("number", ["18,250.5", "18.250,5"])
def test_a_number_with_both_marks_is_quoted_once_with_its_own_line(number):
    with pytest.raises(ConfigError, match=r"^lab\.csv:3: .*thousands separator") as error:
        decimal_mark({"1,5": "lab.csv:2", number: "lab.csv:3"}, ",", 1e6)
    assert str(error.value).count(number) == 1
