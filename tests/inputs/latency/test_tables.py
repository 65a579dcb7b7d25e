"""Equivalent latency tables in many formats, and rejection of ambiguous ones."""

import json
from pathlib import Path

import pandas as pd
import pytest
from text_checks import mentions

from consensus_bench.cli.topology import command
from consensus_bench.contract import ConfigError
from consensus_bench.inputs.latency.loading import load_topology
from consensus_bench.topology import Topology

ROUND_TRIPS = ((0.0, 68.25, 150.5), (68.25, 0.0, 201.0), (150.5, 201.0, 0.0))
PAIRS = "Ashburn,Dublin,68.25\nAshburn,Tokyo,150.5\nDublin,Tokyo,201\n"
MATRIX = ",Ashburn,Dublin,Tokyo\nAshburn,0,68.25,150.5\nDublin,68.25,0,201\nTokyo,150.5,201,0\n"
MAPS = {"Ashburn": {"Dublin": 68.25, "Tokyo": 150.5}, "Dublin": {"Tokyo": 201}}


def load(folder: Path, content: str | bytes, name: str = "mine.txt") -> Topology:
    file = folder / name
    file.write_bytes(content if isinstance(content, bytes) else content.encode())
    return load_topology(str(file))


def error_message(folder: Path, content: str | bytes) -> str:
    with pytest.raises(ConfigError) as caught:
        topology = load(folder, content)
        topology.select(topology.sites)
    assert "\n" not in str(caught.value)
    return str(caught.value)


FORMS = {
    "other names of the columns": "from,to,latency_ms\n" + PAIRS,
    "src, dst, ping": "src,dst,ping\n" + PAIRS,
    "descriptive column titles": "Source region,Target region,Average round-trip time (ms)\n" + PAIRS,
    "German endpoint titles": "Quelle,Ziel,ms\n" + PAIRS,
    "an index and other columns": "id,date,rtt_ms,fromRegion,toRegion,loss\n0,May,68.25,Ashburn,Dublin,0\n"
    "1,May,150.5,Ashburn,Tokyo,0\n2,May,201,Dublin,Tokyo,1\n",
    "units in cells": "source,destination,rtt\nAshburn,Dublin,68.25 ms\nAshburn,Tokyo,150.5ms\nDublin,Tokyo,0.201 s\n",
    "seconds in the header": "source,destination,rtt_s\nAshburn,Dublin,.06825\nAshburn,Tokyo,0.1505\n"
    "Dublin,Tokyo,0.201\n",
    "microseconds in the title": "Pings in µs\nfrom;to;rtt\nAshburn;Dublin;68250\nAshburn;Tokyo;150500\n"
    "Dublin;Tokyo;201000\n",
    "one-way times": "from,to,one_way_ms\nAshburn,Dublin,34.125\nAshburn,Tokyo,75.25\nDublin,Tokyo,100.5\n",
    "a one-way caption": "One-way delay (ms),,,\n,Ashburn,Dublin,Tokyo\nAshburn,,34.125,75.25\n"
    "Dublin,,,100.5\n",
    "one-way times beside round trips": "from,to,one_way_ms,rtt_ms\nAshburn,Dublin,30,68.25\nAshburn,Tokyo,70,150.5\n"
    "Dublin,Tokyo,100,201\n",
    "comments": "# ping -c 20, in May\nsource,destination,rtt_ms\n// the first of two\n" + PAIRS,
    "a header that is a comment": "# source destination rtt_ms\n" + PAIRS.replace(",", " "),
    "decimal commas": "von;nach;ms\n" + PAIRS.replace(",", ";").replace(".", ","),
    "tabs": "source\tdestination\trtt_ms\n" + PAIRS.replace(",", "\t"),
    "three decimals each": "source\tdestination\trtt_ms\nAshburn\tDublin\t68.250\nAshburn\tTokyo\t150.500\n"
    "Dublin\tTokyo\t201.000\n",
    "a separator line of a spreadsheet": "sep=;\nsource;destination;rtt_ms\n" + PAIRS.replace(",", ";"),
    "a matrix": MATRIX,
    "a matrix, blank below its diagonal": "ms,Ashburn,Dublin,Tokyo\nAshburn,-,68.25,150.5\nDublin,,-,201\nTokyo,,,-\n",
    "a matrix, zero above its diagonal": ",Ashburn,Dublin,Tokyo\nAshburn,0,0,0\nDublin,68.25,0,0\nTokyo,150.5,201,0\n",
    "a matrix without its empty column and row": "from,Dublin,Tokyo\nAshburn,68.25,150.5\nDublin,,201\n",
    "a matrix with titles and an average": "Latency of our regions\n\n" + MATRIX.replace("Tokyo\n", "Tokyo,Average\n")
    + "Average,72.9,89.7,117.2\n",
    "a matrix with cells over two lines": MATRIX.replace("Ashburn", '"Ash\nburn"').replace("Ash\nburn", "Ashburn\n"),
    "a mixed-case matrix": MATRIX.replace(",Ashburn,Dublin", ",ASHBURN,dublin").replace("\nAsh", "\n\u00a0Ash"),
    "a matrix on a terminal": "          Ashburn  Dublin  Tokyo\nAshburn      0.00   68.25  150.5\n"
    "Dublin      68.25    0.00  201.0\nTokyo      150.50  201.00    0.0\n",
    "a Markdown table": "| From \\ To | Ashburn | Dublin | Tokyo |\n|---|--:|:-:|---|\n"
    "| **Ashburn** | | 68.25 ms | 150.5 ms |\n"
    "| Dublin | 68.25 ms | | 201 ms |\n| Tokyo | 150.5 ms | 201 ms | |\n",
    "a Markdown page with a table for each continent": "---\ntitle: Latency\n---\n# Latency\n\nMedian \"round "
    "trips\", in milliseconds,\nof 30 days.\n\n| Source | Ashburn |\n|---|---|\n| Ashburn | |\n| Dublin | 68.25 |\n"
    "| Tokyo | 150.5 |\n\n| Source | Dublin | <br>Tokyo |\n|:--|--:|--:|\n| Ashburn | 68.25 | 150.5 |\n"
    "| Dublin | | 201 |\n| Tokyo | 201 | |\n\n> The next figures come in May, not before.\n",
    "Markdown without outer bars": "From | To | Avg (ms)\n---|---|---\n" + PAIRS.replace(",", " | "),
    "nested maps": json.dumps(MAPS),
    "the export of a monitor": json.dumps({"metadata": {"unit": "milliseconds", "percentile": "p_50"}, "data": MAPS}),
    "records": json.dumps(
        {"results": [{"from": a, "to": b, "latency": ms} for a, row in MAPS.items() for b, ms in row.items()]}
    ),
    "JSON Lines": "\n".join(
        json.dumps({"src": a, "dst": b, "ms": ms}) for a, row in MAPS.items() for b, ms in row.items()
    ),
    "statistics in nested maps": json.dumps(
        {"latencies": {a: {b: {"avg": ms, "max": 2 * ms} for b, ms in row.items()} for a, row in MAPS.items()}}
    ),
    "records within records": json.dumps(
        [{"region": a, "means": [{"regionTo": b, "average": ms} for b, ms in row.items()]} for a, row in MAPS.items()]
    ),
    "records within maps": json.dumps(
        {a: [{"to": b, "rtt": {"avg": ms}} for b, ms in row.items()] for a, row in MAPS.items()}
    ),
    "names beside a matrix": json.dumps({"regions": ["Ashburn", "Dublin", "Tokyo"], "rtt_ms": ROUND_TRIPS}),
    "columns with their unit": MATRIX.replace(",Ashburn,Dublin,Tokyo", "Region,Ashburn (ms),Dublin (ms),Tokyo (ms)"),
    "columns with their unit, in seconds": ",Ashburn [s],Dublin [s],Tokyo [s]\nAshburn,0,0.06825,0.1505\n"
    "Dublin,0.06825,0,.201\nTokyo,0.1505,.201,0\n",
    "descriptive matrix titles": "|Region|Latency to Ashburn|Latency to Dublin|\n|---|---|---|\n|Ashburn|-|68.25 ms|\n"
    "|Dublin|68.25 ms|-|\n|Tokyo|150.5 ms|201 ms|\n",
    "a pivot table": "Average of rtt,Column Labels,,,\nRow Labels,Ashburn,Dublin,Tokyo,Grand Total\n"
    "Ashburn,,68.25,150.5,109\nDublin,68.25,,201,134\nTokyo,150.5,201,,175\nGrand Total,109,134,175,139\n",
    "a German spreadsheet": "Von;Nach;Latenz (ms);Verlust\n" + "".join(
        f"{line};0\n" for line in PAIRS.replace(",", ";").replace(".", ",").split()
    ),
    "samples with their time": "time,source,destination,rtt_ms\n" + "".join(
        f"{time},{a},{b},{ms + error}\n" for time, error in enumerate((-1, 0, 9)) for a, row in MAPS.items()
        for b, ms in row.items()
    ),
    "Prometheus": json.dumps({"status": "success", "data": {"resultType": "matrix", "result": [
        {"metric": {"__name__": "probe_icmp_duration_seconds", "source": a, "target": b},
         "values": [[1, "0.001"], [2, str(ms / 1000)], [3, "9"]]} for a, row in MAPS.items() for b, ms in row.items()
    ]}}),
    "a monitor that also reports packet loss": json.dumps([
        {"probe": a, "host": b, "loss": 0, "median": ms / 1000, "unit": "s"} for a, row in MAPS.items()
        for b, ms in row.items()
    ]),
    "endpoints as nested objects": json.dumps({"regions": [{"id": 1, "name": "Ashburn"}], "results": [
        {"source": {"name": a, "id": 1}, "target": {"name": b, "id": 2}, "rtt": {"avg": ms, "min": ms - 1}}
        for a, row in MAPS.items() for b, ms in row.items()
    ]}),
    "other columns with numbers": "Distance km,City A,City B,Ping\n" + "".join(
        f"6000 km,{line}\n" for line in PAIRS.split()
    ),
    "a second line of the header": "Region,,Ashburn,Dublin,Tokyo\n,,us-east-1,eu-west-1,ap-northeast-1\n"
    "Ashburn,us-east-1,,68.25,150.5\nDublin,eu-west-1,68.25,,201\nTokyo,ap-northeast-1,150.5,201,\n",
    "spreadsheet markers for missing values": MATRIX.replace("0,", "#N/A,", 1).replace(",0,", ",/,"),
    "minutes": "from,to,minutes\nAshburn,Dublin,0.0011375\nAshburn,Tokyo,0.002508333333\nDublin,Tokyo,0.00335\n",
    "informal unit names": "from,to,rtt\nAshburn,Dublin,68250 usec\nAshburn,Tokyo,150.5 millisecs\n"
    "Dublin,Tokyo,201 msecs\n",
    "rows of a spreadsheet as JSON": json.dumps(
        [["", "Ashburn", "Dublin", "Tokyo"], ["Ashburn", None, 68.25, 150.5], ["Dublin", None, None, 201]]
    ),
    "no header": PAIRS,
    "no header, units after a space": PAIRS.replace(",", " ").replace("\n", " ms\n"),
    "columns aligned by spaces, no header": "".join(
        f"{a:<12}{b:<9}{ms}\n" for a, b, ms in (line.split(",") for line in PAIRS.split())
    ),
    "both endpoints in one cell": "link,rtt_ms\nAshburn - Dublin,68.25\nAshburn - Tokyo,150.5\nDublin - Tokyo,201\n",
    "both endpoints, a slash between them": "From/To;Ping (ms)\nAshburn/Dublin;68,25\nAshburn/Tokyo;150,5\n"
    "Dublin/Tokyo;201\n",
    "arrows": "Ashburn → Dublin: 68.25 ms\nAshburn → Tokyo: 150.5 ms\nDublin → Tokyo: 201 ms\n",
    "arrows as keys": json.dumps({f"{a}->{b}": ms for a, row in MAPS.items() for b, ms in row.items()}),
    "names and numbers in lists": json.dumps([[a, b, ms] for a, row in MAPS.items() for b, ms in row.items()]),
    "units below the header": "source,destination,latency\n,,ms\n" + PAIRS,
    "errors beside the values": "from,to,rtt_ms\n" + PAIRS.replace("\n", " ± 0.5\n"),
    "box-drawing characters": "┌────────┬────────┬────────┐\n│ source │ target │ rtt_ms │\n"
    "├────────┼────────┼────────┤\n" + "".join(f"│ {line.replace(',', ' │ ')} │\n" for line in PAIRS.split()),
    "a web page": "<html><script>var delay = 1</script><h1>Latency in ms</h1><table><tr><th></th><th>Ashburn</th>"
    "<th>Dublin</th><th>Tokyo</th></tr><tr><td>Ashburn</td><td></td><td>68.25</td><td>150.5</td></tr>"
    "<tr><td>Dublin</td><td>68.25</td><td></td><td>201</td></tr></table></html>",
    "JSON in a code fence": f"```json\n{json.dumps(MAPS)}\n```\n",
    "a matrix with a hop count column": ",Ashburn,Dublin,Tokyo,Hops\nAshburn,0,68.25,150.5,9\n"
    "Dublin,68.25,0,201,12\nTokyo,150.5,201,0,14\n",
}  # fmt: skip


@pytest.mark.parametrize("form", FORMS)
def test_all_formats_give_the_same_matrix(tmp_path: Path, form: str) -> None:
    topology = load(tmp_path, FORMS[form])
    assert [site.casefold() for site in topology.sites] == ["ashburn", "dublin", "tokyo"]
    assert topology.rtt_ms == ROUND_TRIPS


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_spreadsheets_encodings_are_recognised(tmp_path: Path, encoding: str) -> None:
    topology = load(tmp_path, "from;to;ms\r\nZürich;São Paulo;203,5\r\n".encode(encoding))
    assert topology.rtt("São Paulo", "Zürich") == 203.5


def test_the_one_latency_table_of_a_workbook_is_read() -> None:
    topology = load_topology(str(Path(__file__).parent / "workbook.xlsx"))
    assert (topology.sites, topology.rtt_ms) == (("Ashburn", "Dublin", "Tokyo"), ROUND_TRIPS)


def test_a_site_may_be_spelled_with_and_without_accents(tmp_path: Path) -> None:
    topology = load(tmp_path, "from,to,ms\nSão Paulo,Zürich,203\nLima,Sao Paulo,80\nzurich,Lima,190\n")
    assert topology.sites == ("São Paulo", "Zürich", "Lima")
    assert topology.select(topology.sites).rtt("São Paulo", "Lima") == 80


def test_rows_and_columns_may_have_two_names_for_each_site(tmp_path: Path) -> None:
    topology = load(
        tmp_path, ",IAD,DUB,gru (sa-east-1)\nVirginia,-,68.2,115\nDublin,68.2,0.0,178\nsa-east-1,115,178,\n"
    )
    assert topology.sites == ("Virginia (IAD)", "Dublin (DUB)", "gru (sa-east-1)")
    assert [topology.rtt("Virginia", "DUB"), topology.rtt("gru", "iad")] == [68.2, 115]


def test_rows_are_sources_unless_the_corner_says_otherwise(tmp_path: Path) -> None:
    body = "a,b\na,,10\nb,14,\n"
    assert load(tmp_path, "from," + body).rtt("a", "b") == 10
    assert load(tmp_path, "To \\ From," + body).rtt("a", "b") == 14


def test_pandas_exports_preserve_directions(tmp_path: Path) -> None:
    pairs = pd.DataFrame({"source": ["a", "b"], "destination": ["b", "a"], "rtt_ms": [10.0, 14.0]})
    matrix = pairs.pivot(index="source", columns="destination")
    written = (pairs.to_csv(), pairs.to_string(), pairs.to_json(), matrix.to_csv(), matrix["rtt_ms"].to_csv())
    for text in (*written, matrix["rtt_ms"].to_string(), matrix["rtt_ms"].to_json(orient="index"),
        matrix["rtt_ms"].to_json(orient="table"), matrix["rtt_ms"].stack().to_csv()):  # fmt: skip
        topology = load(tmp_path, text)
        assert (topology.rtt("a", "b"), topology.rtt("b", "a")) == (10, 14), text


def test_statistic_describes_the_conversion(tmp_path: Path) -> None:
    assert mentions(load(tmp_path, "from,to,latency\na,b,30\n").statistic, "as given (latency)", "round trips")
    assert mentions(load(tmp_path, "from,to,owd ms\na,b,30\n").statistic, "as given (owd ms)", "twice", "one-way")
    assert load(tmp_path, "from,to,rtt_ms\na,b,30\n").statistic == "as given (rtt_ms)"


def test_statistics_are_recognized_by_title(tmp_path: Path) -> None:
    topology = load(tmp_path, "from,to,min,avg,max,stddev\na,b,10,11,15,0.5\n")
    assert topology.spread("a", "b") == {"min": 10, "mean": 11, "max": 15, "mdev": 0.5}
    assert load(tmp_path, "from,to,median ms,p90 ms\na,b,10,11\n").spread("b", "a") == {"p50": 10, "p90": 11}


def test_the_matrix_that_the_command_prints_can_be_read_again(tmp_path: Path) -> None:
    from click.testing import CliRunner

    whole = load_topology("gcp-2019")
    printed = CliRunner().invoke(command, ["gcp-2019", "--no-figures", "--json"]).output
    again = load(tmp_path, printed, "again.json")
    assert (again.sites, again.rtt_ms) == (whole.sites, whole.rtt_ms)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("a,b,71.3\na,c,135\nd,c,80\n", "no latency table"),
        ("city,ms\nUS - Ashburn,68\nUS - Ohio,12\nEU - Dublin,70\n", "no latency table"),
        ("A,,68.2,115\nB,68.2,,178\nC,115,178,\n", "no latency table"),
        (",a,b,lima\na,1,10,20\nb,10,1,30\nlina,20,30,1\n", ":4: row 'lina' but column 'lima'"),
        ("from,to,ms\nDublin,a,9\na,b,8\neu-west-1,b,7\n", "eu-west-1 and Dublin"),
        ("<html><body>Latency</body></html>\n", "no latency table"),
        ("from,to,latency\na,b,0.0713\n", ":2: cannot infer the unit"),
        ("from,to,latency\na,b,71300\n", ":2: cannot infer the unit"),
        (',a,b\na,,"1,234"\nb,83,\n', ":2: '1,234' may be 1234 or 1.234: write 1234 for the integer"),
        ("from;to;ms\na;b;83\nb;c;1.234\n", ":3: '1.234' may be 1234 or 1.234"),
        (
            "from\tto\tus\na\tb\t71.300\n",
            ":2: '71.300' may be 71300 or 71.300: write 71300 for the integer, or append a zero (71.3000)",
        ),
        ('from,to,ms\na,b,83.5\nb,c,"1,234.5"\n', ":3: '1,234.5' has a thousands separator"),
        ("from,to,ms\na,b,about 80\n", ":2: 'about 80'"),
        ("from,to,distance_ms\na,b,80 km\n", "no latency table"),
        ("from,to,latency,rtt\na,b,80,81\n", ":1: 'latency' and 'rtt'"),
        ('{"p50": {"a": {"b": 1}}, "p90": {"a": {"b": 2}}}', "(p50, p90)"),
        ("from,to,delay_ms\na,b,30\n", ":1: a delay"),
        ('{"a": {"b": 1},}', ":1: invalid JSON"),
        (b"PK\x03\x04\x14\x00\x06\x00", "spreadsheet"),
        ("0,68.25,150.5\n68.25,0,201\n", "no latency table"),
        ("region,city,ms\nus-east-1,Ashburn,68\neu-west-1,Dublin,10\n", "no latency table"),
        ("|from|to|rtt|\n|-|-|-|\n|a|b|3|\n\n|from|to|min|avg|\n|-|-|-|-|\n|a|c|3|4|\n", ":7: the tables"),
        (",a,b,c\na,,10,20\nb,10,,\nc,20,30,\n", "from b to c"),
    ],
)  # fmt: skip
def test_ambiguous_or_invalid_table_is_rejected(tmp_path: Path, text: str | bytes, expected: str) -> None:
    assert expected in error_message(tmp_path, text)


def test_client_only_sites_need_no_rtt_between_them(tmp_path: Path) -> None:
    regions = "source,destination,rtt_ms\na,b,10\nb,a,11\nb,c,20\nc,b,21\na,c,30\nc,a,31\n"
    offices = "Lima,a,100\nLima,b,101\nLima,c,102\nOslo,a,50\nOslo,b,51\nOslo,c,52\n"
    topology = load(tmp_path, regions + offices).select(["a", "b", "c"], ["a", "Oslo", "Lima"])
    assert topology.sites == ("a", "b", "c", "Oslo", "Lima")
    assert (topology.rtt("b", "Lima"), topology.is_measured("Oslo", "Lima")) == (101, False)
    with pytest.raises(ConfigError, match="Lima and Oslo"):
        topology.select(["a", "b", "Lima"], ["Oslo"])


def test_missing_rtt_is_an_error_only_if_it_is_used(tmp_path: Path) -> None:
    topology = load(tmp_path, "source,destination,rtt_ms\na,b,10\nb,a,11\nb,c,20\nc,b,21\na,c,30\n")
    assert topology.select(["a", "b"], ["b"]).rtt("b", "a") == 11
    assert topology.select(["b"], ["a", "c"]).rtt("b", "c") == 20
    with pytest.raises(ConfigError, match="from c to a"):
        topology.select(["a", "b"], ["c"])


def test_unit_of_another_quantity_is_ignored(tmp_path: Path) -> None:
    file = tmp_path / "lab.csv"
    file.write_text("# Time in seconds between samples: 5\n,a,b\na,,20\nb,20,\n")
    assert load_topology(str(file)).rtt_ms[0][1] == 20
