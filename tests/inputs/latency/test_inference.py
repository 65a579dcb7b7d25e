"""Format inference for latency tables, ambiguous input and overrides."""

import gzip
import json
from itertools import combinations
from pathlib import Path

import pandas as pd
import pytest

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.latency import assembly
from consensus_bench.inputs.latency.loading import load_topology, topology_names
from consensus_bench.inputs.tabular import files, sheet
from consensus_bench.topology import Topology

MATRIX = ",elm,fir,oak\nelm,0,30,50\nfir,30,0,70\noak,50,70,0\n"


def load(folder: Path, text: str, name: str = "lab.txt", **table: str) -> Topology:
    (folder / name).write_text(text, encoding="utf-8")
    return load_topology(str(folder / name), table=table)


def pairs(header: str, row: str) -> str:
    values = (("elm", "fir", 30), ("elm", "oak", 50), ("fir", "oak", 70))
    return "\n".join([header, *(row.format(a=a, b=b, ms=ms) for a, b, ms in values)])


@pytest.mark.parametrize(
    ("caption", "rtt_ms"),
    [
        ("# probes run in us-west-2\n", 30), ("US sites", 30), ("site(s)", 30), ("Latency (US)", 30), ("us_sites", 30),
        ("Latency of our site(s)\n", 30), ("# Recovery is done in seconds\n", 30), ("# one ping every 5 s\n", 30),
        ("# RTT in ms, jitter in us\n", 30), ("# timestamps (ns)\n", 30), ("# latency in ms, not in seconds\n", 30),
        ("# RTT between our racks in microseconds\n", 0.03), ("# Latency (us)\n", 0.03), ("rtt_us", 0.03),
        ("# Our racks (µs)\n", 0.03), ("# unit: s\n", 30_000), ("RTT [us]", 0.03), ("# p50 latency in us\n", 0.03),
        ("# one-way latency (RTT/2)\n", 60), ("# half of the round-trip time\n", 60), ("# values are one-way\n", 60),
        ("# latency in us and eu\n", 30), ("# Latency of recovery is in seconds\n", 30), ("# Laufzeit in µs\n", 0.03),
        ("# One-way latencies are listed below\n", 60), ("# One-way delay, no jitter\n", 60),
        ("# one-way, not RTT\n", 60), ("# these aren't one-way\n", 30), ("# two-way, not one-way\n", 30),
        ("# RTT; divide by 2 for one-way\n", 30), ("# RTT (2x one-way)\n", 30), ("# Round trip. One-way = RTT/2\n", 30),
    ],
)  # fmt: skip
def test_caption_changes_the_scale_only_if_it_describes_the_latencies(
    tmp_path: Path, caption: str, rtt_ms: float
) -> None:
    assert load(tmp_path, caption + MATRIX).rtt("elm", "fir") == rtt_ms


FORMS = {
    "a counter called round": pairs("round,from,to,min,avg", "1,{a},{b},9,{ms}"),
    "a counter called ping": pairs("ping,from,to,udp_rtt", "1,{a},{b},{ms}"),
    "the probe's duration": pairs("from,to,duration_s,tls_rtt_ms", "{a},{b},5,{ms}"),
    "a rating": pairs("from,to,ping,latency_class", "{a},{b},{ms},low"),
    "a metric's name": pairs("from,to,metric,value", "{a},{b},rtt_us,{ms}000"),
    "joined words": pairs("from,to,mbit,meanrtt", "{a},{b},900,{ms}"),
    "providers": pairs("src_cloud,src_site,dst_cloud,dst_site,rtt", "own,{a},own,{b},{ms}"),
    "the collecting host": pairs("host,source,target,rtt", "monitor,{a},{b},{ms}"),
    "markup": pairs("|from|to|rtt|\n|-|-|-|", "|<b>{a}</b>|\x1b[32m{b}\x1b[0m|**{ms}**|"),
    "links and footnotes": pairs("|from|to|rtt|\n|-|-|-|", "|[{a}](#{a})|{b}\u200b|{ms}²|"),
    "a repeated header": pairs("", "from,to,rtt\n{a},{b},{ms}"),
    "lost probes": pairs("time,from,to,rtt,loss %", "1,{a},{b},{ms},0\n2,{a},{b},2000,100"),
    "lost probes as 0 or -1": pairs("seq,from,to,rtt", "1,{a},{b},{ms}\n2,{a},{b},0\n3,{a},{b},-1"),
    "no corner": MATRIX[1:].replace(",", "\t"),
    "a blank diagonal": "    elm fir oak\nelm      30  50\nfir  30      70\noak  50  70\n",
    "an upper triangle": "ms  elm fir oak\nelm  0  30  50\nfir      0  70\noak          0\n",
    "a lower triangle": "site elm fir oak\nelm 0\nfir 30 0\noak 50 70 0\n",
    "Markdown about a tag": pairs("Copied from a <table> tag.\n\n|from|to|rtt|\n|-|-|-|", "|{a}|{b}|{ms}|"),
    "a unit in a key": json.dumps({"rtt_us": {"elm": {"fir": 30e3, "oak": 50e3}, "fir": {"oak": 70e3}}}),
    "a unit in a record's key": pairs(
        "", '{{"from":"{a}","to":"{b}","rtt_us":{{"avg":{ms}000}},"jitter":{{"avg":1}}}}'
    ),
    "loss beside latency": json.dumps(
        {"sites": ["elm", "fir", "oak"], "loss": [[1] * 3] * 3, "rtt_s": [[0, 0.03, 0.05], [0, 0, 0.07], [0, 0, 0]]}
    ),
}


@pytest.mark.parametrize("form", FORMS)
def test_latencies_are_found_among_unrelated_columns_and_markup(tmp_path: Path, form: str) -> None:
    topology = load(tmp_path, FORMS[form])
    assert sorted(topology.sites) == ["elm", "fir", "oak"]
    assert topology.select(["elm", "fir", "oak"]).rtt_ms == ((0, 30, 50), (30, 0, 70), (50, 70, 0))


@pytest.mark.parametrize(
    ("text", "table", "rtt_ms"),
    [
        ("# latency in ms\n# latency in µs\n" + MATRIX, {"unit": "us"}, 0.03),
        ("# the switch forwards in microseconds\n" + MATRIX, {"unit": "ms"}, 30),
        ("from,to,rtt\nelm,fir,30\nelm,oak,1.2 s\n", {"unit": "ms"}, 30),
        ("# halve for one-way\n" + MATRIX, {"latency": "rtt"}, 30),
        (pairs("from,to,delay", "{a},{b},{ms}"), {"latency": "one-way"}, 60),
        (pairs("from,to,tcp_rtt,udp_rtt", "{a},{b},1,{ms}"), {"column": "udp_rtt"}, 30),
        (pairs("from,to,expected_rtt,value", "{a},{b},1,{ms}"), {"column": "value"}, 30),
        (pairs("from,to,rtt_us_east", "{a},{b},{ms}"), {"unit": "ms"}, 30),
        (pairs("from,to,duration,lag", "{a},{b},1,{ms}"), {"column": "4"}, 30),
        (pairs("x,y,z,rtt", "lab,{a},{b},{ms}"), {"source": "y", "destination": "z"}, 30),
        (pairs("", "{a},{b},9,{ms}"), {"column": "4", "source": "1", "destination": "2"}, 30),
        ('from,to,rtt_us\nelm,fir,"30,000"\n', {"decimal": "point"}, 30),
        ('{"may": {"elm": {"fir": 9}}, "june": {"elm": {"fir": 30}}}', {"sheet": "june"}, 30),
    ],
)
def test_ambiguous_table_is_rejected_with_the_flag_that_resolves_it(
    tmp_path: Path, text: str, table: dict[str, str], rtt_ms: float
) -> None:
    with pytest.raises(ConfigError, match=f"--table-{next(iter(table))}"):
        load(tmp_path, text)
    assert load(tmp_path, text, **table).rtt("elm", "fir") == rtt_ms


def test_overrides_win_over_the_file(tmp_path: Path) -> None:
    assert load(tmp_path, "one_way_s" + MATRIX, unit="ms", latency="rtt").rtt("elm", "fir") == 30
    assert load(tmp_path, "from,a,b\na,,10\nb,14,\n", source="columns").rtt("a", "b") == 14
    assert load(tmp_path, "from,to,rtt,a;b\nelm,fir,30,c;d\n", delimiter="comma").rtt("elm", "fir") == 30
    assert load_topology("aws-2025", table={"column": "rtt_p90_ms"}).rtt("af-south-1", "ap-east-1") == 376.122


def test_one_name_at_two_providers_is_two_sites(tmp_path: Path) -> None:
    text = "src_provider,src_region,dst_provider,dst_region,rtt\nred,west,blue,west,4\nred,east,blue,west,60\n"
    assert load(tmp_path, text).rtt("red west", "blue west") == 4


def test_zero_is_missing_unless_the_sites_can_be_colocated(tmp_path: Path) -> None:
    gap = MATRIX.replace("30", "0")
    topology = load(tmp_path, gap)
    assert not topology.is_measured("elm", "fir")
    assert len(topology.warnings) == 1
    assert load(tmp_path, gap, zero="keep").rtt("elm", "fir") == 0
    colocated = load(tmp_path, gap.replace("70", "50"))
    assert (colocated.rtt("elm", "fir"), colocated.warnings) == (0, ())
    assert not load(tmp_path, gap.replace("70", "50"), zero="missing").is_measured("elm", "fir")


def test_implausible_round_trips_get_a_warning(tmp_path: Path) -> None:
    warnings = [len(load(tmp_path, f"from,to,rtt\nDublin,Japan East,{ms}\n").warnings) for ms in (40, 200, 9999)]
    assert warnings == [1, 0, 1]
    assert not any(load_topology(name).warnings for name in topology_names())


@pytest.mark.parametrize("toml", ['topology = "lab.csv"\n', "duration = 3\n"])
def test_scenario_named_like_the_table_is_not_read_as_metadata(tmp_path: Path, toml: str) -> None:
    (tmp_path / "lab.toml").write_text(toml)
    assert load(tmp_path, MATRIX).rtt("elm", "fir") == 30


MALFORMED = {
    "empty.html": ("<p>Loading</p><table>\n</table>", "empty"),
    "span.html": ('<table><tr><td colspan="99999999">a</td></tr></table>', "spans"),
    "deep.json": ("[" * 100_000, "nested"),
    "maps.json": ('{"a":' * 40 + "1" + "}" * 40, "nested"),
    "deep.yaml": ("[" * 500, "nested"),
    "alias.yaml": ("a: &x [*x]", "aliases"),
    "shifted.txt": ("site elm fir oak\nelm 30 50\nfir 30 70\noak 50 70\n", "cells are missing"),
    "shifted.csv": (",elm,fir,oak\nelm,0,30,50\nfir,0,70\noak,0\n", "cells are missing"),
}


@pytest.mark.parametrize("name", MALFORMED)
def test_a_malformed_file_is_rejected_with_its_name_and_the_cause(tmp_path: Path, name: str) -> None:
    text, cause = MALFORMED[name]
    with pytest.raises(ConfigError, match=f"{name}:.*{cause}"):
        load(tmp_path, text, name)


@pytest.mark.parametrize(
    ("module", "limit", "maximum", "cause"),
    [
        (files, "MAX_BYTES", 500, "uncompressed"),
        (sheet, "MAX_CELLS", 10, "10 cells"),
        (assembly, "MAX_SITES", 2, "3 sites"),
    ],
)
def test_limits(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, module: object, limit: str, maximum: int, cause: str
) -> None:
    (file := tmp_path / "lab.csv.gz").write_bytes(gzip.compress(MATRIX.encode() + b"\n" * 1000))
    monkeypatch.setattr(module, limit, maximum)
    with pytest.raises(ConfigError, match=cause):
        load_topology(str(file))


@pytest.mark.slow
def test_thousands_of_probes_against_a_few_sites(tmp_path: Path) -> None:
    probes = "".join(f"\np{n},{site},{10 + n % 50}" for n in range(2000) for site in ("elm", "fir", "oak"))
    topology = load(tmp_path, pairs("from,to,rtt", "{a},{b},{ms}") + probes)
    used = topology.replica_candidates(topology.sites, ["p7", "p8"])
    assert used == ["elm", "fir", "oak"]
    assert topology.narrowed([*used, "p7"]).rtt_ms == (
        (0, 30, 50, 17),
        (30, 0, 70, 17),
        (50, 70, 0, 17),
        (17, 17, 17, 0),
    )


def test_parquet_table(tmp_path: Path) -> None:
    pd.DataFrame({"from": ["elm"], "to": ["fir"], "rtt_us": [30_500]}).to_parquet(tmp_path / "lab.parquet")
    assert load_topology(str(tmp_path / "lab.parquet")).rtt("fir", "elm") == 30.5


def triangle(sites: str, *values: float) -> str:
    rows = (f"{a},{b},{value}" for (a, b), value in zip(combinations(sites.split(), 2), values, strict=True))
    return "\n".join(["src,dst,mean_rtt", *rows])


@pytest.mark.parametrize(
    ("text", "unit", "first_ms"),
    [
        (triangle("eu-west-1a eu-west-1b eu-west-1c", 480, 730, 1210), "us", 0.48),
        (triangle("hall-1a hall-1b hall-1c", 95, 110, 180), "us", 0.095),
        (triangle("London Paris Frankfurt", 8100, 9900, 7800), "us", 8.1),
        (triangle("elm fir oak", 0.02, 0.07, 2.5), "s", 20),
        (triangle("elm fir oak ash", 0.02, 0.07, 0.1, 0.2, 0.15, 30), "s", 20),
        (triangle("Tokyo Dublin Oregon", 0.2, 1.1, 1.3), "s", 200),
    ],
)
def test_assumed_unit_must_fit_the_sites(tmp_path: Path, text: str, unit: str, first_ms: float) -> None:
    with pytest.raises(ConfigError, match="--table-unit"):
        load(tmp_path, text)
    assert load(tmp_path, text, unit=unit).rtt_ms[0][1] == first_ms


@pytest.mark.parametrize(
    "text",
    [
        triangle("eu-west-1a eu-west-1b eu-west-1c", 0.25, 0.3, 1.2),
        triangle("Tokyo Dublin Oregon", 200, 100, 900),
        triangle("a b c d e far", *[0.2] * 4, 40, *[0.2] * 3, 40, 0.2, 0.2, 40, 0.2, 40, 40),
    ],
)
def test_plausible_numbers_are_milliseconds(tmp_path: Path, text: str) -> None:
    assert load(tmp_path, text).rtt_ms[0][1] == float(text.split()[1].split(",")[2])


@pytest.mark.parametrize(
    "rows", ["0.4,30,50 30,0.4,70 50,70,0.4", "-,30,50 ,-,70 ,,-", "0 30,0 50,70,0", "0,30,50, 30,0,70, 50,70,0,"]
)
def test_square_matrix_needs_no_row_names(tmp_path: Path, rows: str) -> None:
    topology = load(tmp_path, "\n".join(["elm,fir,oak", *rows.split()]))
    assert [topology.rtt(*pair) for pair in combinations(topology.sites, 2)] == [30, 50, 70]
    assert "order of the columns" in topology.reading


@pytest.mark.parametrize("text", ["elm,fir,oak\n30,0,70\n0,30,50\n50,70,0", "min,avg,max\n1,2,3\n3,2,4\n5,6,1"])
def test_other_squares_of_numbers_are_refused(tmp_path: Path, text: str) -> None:
    with pytest.raises(ConfigError):
        load(tmp_path, text)


def test_prometheus_text_is_refused_by_name(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="Prometheus"):
        load(tmp_path, 'etcd_network_peer_round_trip_time_seconds_bucket{To="a1",le="0.1"} 5\n')


@pytest.mark.parametrize("titles", ["x,y", "y,x", ",y", "timeout,y", "n/a,y"])
def test_a_title_that_reads_as_a_missing_value_does_not_select_its_column(tmp_path: Path, titles: str) -> None:
    text = pairs(f"source,destination,{titles}", "{a},{b},{ms},{ms}0")
    with pytest.raises(ConfigError, match="--table-column"):
        load(tmp_path, text)
    assert load(tmp_path, text, column="4").rtt("elm", "fir") == 300


@pytest.mark.parametrize("first", ["fir,elm,x", "fir,elm,", "elm,elm,-", "oak,oak,-", "oak,fir,NaN"])
def test_a_table_without_a_header_may_start_with_a_missing_value(tmp_path: Path, first: str) -> None:
    topology = load(tmp_path, pairs(first, "{a},{b},{ms}"))
    assert [topology.rtt(*pair) for pair in combinations(sorted(topology.sites), 2)] == [30, 50, 70]


def test_a_site_of_a_matrix_may_read_as_a_missing_value(tmp_path: Path) -> None:
    assert load(tmp_path, ",EU,AP,NA\nEU,-,150,80\nAP,,-,120\n").rtt("NA", "EU") == 80


@pytest.mark.parametrize(
    "rows",
    [
        "source,destination,x 1,2,30 1,3,50 2,3,70",
        "id,source,destination,x 0,elm,fir,30 1,elm,oak,50 2,fir,oak,70",
        "fir,elm,timeout,error elm,fir,30,5 elm,oak,50,5 fir,oak,70,5",
        "EU,AP,- AP,EU,30 AP,NA,50 EU,NA,70",
    ],
)
def test_the_only_column_that_can_hold_latencies_needs_no_name(tmp_path: Path, rows: str) -> None:
    topology = load(tmp_path, "\n".join(rows.split()))
    assert [topology.rtt(*pair) for pair in combinations(sorted(topology.sites), 2)] == [30, 50, 70]


@pytest.mark.parametrize(
    ("rows", "cause"),
    [
        ("site,EU,AP,NA EU,self,30,50 AP,self,self,70", "'self'"),
        ("site,EU,AP,NA EU,EU,30,50 AP,,AP,70", "'EU'"),
        ("source,destination,y,x elm,fir,30,300 elm,oak,error,500 fir,oak,70,700", "--table-column"),
    ],
)
def test_text_among_the_values_does_not_change_the_layout(tmp_path: Path, rows: str, cause: str) -> None:
    with pytest.raises(ConfigError, match=cause):
        load(tmp_path, "\n".join(rows.split()))


def test_a_page_with_a_table_per_period_names_the_flag_that_chooses_one(tmp_path: Path) -> None:
    table = "## Week\n\n| RTT (ms) | a | b |\n|---|---|---|\n| a | | {0} |\n| b | {0} | |\n\n"
    (page := tmp_path / "page.md").write_text("{: #top}\n" + table.format(30) + table.format(35))
    with pytest.raises(ConfigError, match=r"\(1, 2\) with --table-sheet"):
        load_topology(str(page))
    assert load_topology(str(page), table={"sheet": "2"}).rtt("a", "b") == 35
