"""Tables with a row per measurement: cells say what the numbers are, and the reader's advice gives the right ones."""

import json
import shlex

import pytest

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.latency.loading import load_topology

RTT_MS = {("ash", "box"): 24, ("ash", "yew"): 48, ("box", "yew"): 60}


def table(title, factors, value="value", times=()):
    """A row per pair, category and time. ``factors`` maps each category to its number for an RTT of 1 ms."""
    rows = [
        f"{a},{b},{name},{ms * factor:g}{time}"
        for (a, b), ms in RTT_MS.items()
        for name, factor in factors.items()
        for time in [f",{time}" for time in times] or [""]
    ]
    return "\n".join([f"from,to,{title},{value}{',time' if times else ''}", *rows])


def load(tmp_path, text, **flags):
    (tmp_path / "lab.txt").write_text(text, encoding="utf-8")
    return load_topology(str(tmp_path / "lab.txt"), table=flags)


def round_trips(topology):
    return {pair: topology.rtt(*pair) for pair in RTT_MS}


def advice(tmp_path, text, where=""):
    with pytest.raises(ConfigError, match="--table-where") as refusal:
        load(tmp_path, text, where=where)
    return shlex.split(str(refusal.value).rpartition("--table-where")[2])[0]


@pytest.mark.parametrize("times", [(), (7,), (7, 8)], ids=["no time", "one time", "samples"])
@pytest.mark.parametrize(
    ("title", "factors"),
    [
        ("phase", {"resolve": 0.001, "rtt": 1, "setup": 0.01}),
        ("phase", {"resolve": 0.1, "connect": 1, "tls": 2, "processing": 1.5, "transfer": 0.01}),
        ("type", {"best": 0.95, "worst": 1.1, "mean": 1, "std_dev": 0.01}),
        ("agg", {"min": 0.98, "max": 1.1, "avg": 1}),
        ("latency_type", {"p99": 1.1, "p50": 1}),
        ("quantile", {"0.99": 1.1, "0.5": 1, "0.9": 1.05}),
        ("percentile", {"5": 0.9, "50": 1}),
        ("_field", {"jitter_us": 50, "rtt_us": 1000}),
        ("_field", {"ttl": 2, "maximum_response_ms": 1.2, "average_response_ms": 1, "percent_packet_loss": 0}),
        ("what", {"dns_latency_ms": 0.9, "one_way_us": 500}),
        ("what", {"one-way": 0.4, "round trip": 1}),
        ("series", {"loss_ratio": 0, "tcp_rtt_seconds": 0.001}),
    ],
)
def test_the_advice_selects_the_round_trip(tmp_path, title, factors, times):
    text = table(title, factors, times=times)
    topology = load(tmp_path, text, where=advice(tmp_path, text))
    assert (round_trips(topology), topology.warnings) == (RTT_MS, ())


def test_the_phases_of_a_prometheus_probe_are_not_pooled(tmp_path):
    result = [
        {"metric": {"__name__": "probe_icmp_duration_seconds", "phase": phase, "source": a, "target": b},
         "value": [1, str(seconds)]}
        for (a, b), ms in RTT_MS.items()
        for phase, seconds in (("resolve", 1e-5), ("rtt", ms / 1000), ("setup", 1e-4))
    ]  # fmt: skip
    text = json.dumps({"data": {"result": result}})
    assert advice(tmp_path, text) == "phase=rtt"
    assert round_trips(load(tmp_path, text, where="phase=rtt")) == RTT_MS
    assert len(load(tmp_path, text, where="phase=resolve").warnings) == 1


@pytest.mark.parametrize("times", [(), (7, 8)])
@pytest.mark.parametrize(
    ("title", "factors"),
    [("step", {"a": 0.01, "b": 1}), ("phase", {"queue": 0.6, "wire": 1}), ("stat", {"min": 0.9, "max": 1.1})],
)
def test_no_value_is_advised_if_none_is_known_to_be_a_round_trip(tmp_path, title, factors, times):
    assert advice(tmp_path, table(title, factors, times=times)) == f"{title}=VALUE"


@pytest.mark.parametrize("title", ["metric", "measurement", "_field", "series", "was gemessen wurde"])
@pytest.mark.parametrize(
    ("name", "factor"),
    [("rtt_us", 1000), ("one-way", 0.5), ("owd_ns", 5e5), ("RTT (s)", 0.001), ("microseconds", 1000), ("RTT/2", 0.5)],
)
def test_a_selected_or_constant_value_describes_the_numbers(tmp_path, title, name, factor):
    assert round_trips(load(tmp_path, table(title, {name: factor}))) == RTT_MS
    assert round_trips(load(tmp_path, table(title, {"other": 3, name: factor}), where=f"{title}={name}")) == RTT_MS


@pytest.mark.parametrize(
    ("title", "name"),
    [("market", "us"), ("env", "prod_us"), ("job", "ping-us"), ("shirt", "s"), ("resolution", "microseconds")],
)
def test_other_values_are_not_units(tmp_path, title, name):
    assert round_trips(load(tmp_path, table(title, {name: 1, "eu": 2}), where=f"{title}={name}")) == RTT_MS


def test_a_bare_symbol_is_a_unit_if_its_column_holds_units(tmp_path):
    assert round_trips(load(tmp_path, table("uom", {"us": 1000}))) == RTT_MS
    assert round_trips(load(tmp_path, table("in", {"ms": 1, "us": 1000}), where="in=us")) == RTT_MS


@pytest.mark.parametrize(("name", "flag", "value"), [("rtt_us", "unit", "ms"), ("one-way", "latency", "rtt")])
def test_a_value_that_contradicts_the_title_needs_a_flag(tmp_path, name, flag, value):
    text = table("series", {name: 1}, value="rtt_ms")
    with pytest.raises(ConfigError, match=f"--table-{flag}"):
        load(tmp_path, text)
    assert round_trips(load(tmp_path, text, **{flag: value})) == RTT_MS


@pytest.mark.parametrize("other", ["rtt_us", "one_way_ms", "jitter_ms"])
def test_pairs_with_different_measures_are_not_read_alike(tmp_path, other):
    assert advice(tmp_path, f"from,to,series,value\nash,box,rtt_ms,24\nash,yew,{other},480\n") == "series=rtt_ms"


@pytest.mark.parametrize("missing", ["", "NaN"])
def test_a_first_row_without_a_value_is_not_a_header(tmp_path, missing):
    text = table("series", {"rtt_us": 1000}, times=(7, 8)).replace("24000", missing, 1)
    assert round_trips(load(tmp_path, text)) == RTT_MS


def test_the_counts_of_a_histogram_are_refused(tmp_path):
    with pytest.raises(ConfigError, match="histogram"):
        load(tmp_path, table("le", {"0.05": 1, "0.1": 2}), where="le=0.05")
    with pytest.raises(ConfigError, match="histogram"):
        load(tmp_path, table("job", {"probe": 1}, value="rtt_seconds_sum"))


def test_the_title_of_a_pivot_table_is_not_a_histogram(tmp_path):
    assert round_trips(load(tmp_path, table("job", {"probe": 1}, value="Sum of rtt_ms"))) == RTT_MS


@pytest.mark.parametrize(("cell", "wanted"), [("64.0", "64"), ("64", "64.00"), ('"64,0"', "64"), ("1e3", "1000")])
def test_equal_numbers_select_the_same_rows(tmp_path, cell, wanted):
    assert round_trips(load(tmp_path, table("bytes", {"8": 2, cell: 1}), where=f"bytes={wanted}")) == RTT_MS


def test_the_spelling_of_a_number_decides_if_several_are_equal(tmp_path):
    assert round_trips(load(tmp_path, table("version", {"1.1": 2, "1.10": 1}), where="version=1.10")) == RTT_MS


@pytest.mark.parametrize("flag", ["column", "source", "destination"])
def test_an_unknown_column_lists_the_titles(tmp_path, flag):
    with pytest.raises(ConfigError, match=r"'p99'.*from, to, bytes, p99_ms$"):
        load(tmp_path, "Our lab\n" + table("bytes", {"64": 1}, value="p99_ms"), **{flag: "p99"})


SQUARE = [["0", "24", "48"], ["24", "0", "60"], ["48", "60", "0"]]


def square(separator=",", cell=str, diagonal="0"):
    return "".join(separator.join(diagonal if ms == "0" else cell(ms) for ms in row) + "\n" for row in SQUARE)


@pytest.mark.parametrize(
    "text",
    [
        *(square(separator) for separator in (",", ";", "\t", " ", "   ", "|", ", ")),
        *(square(separator, diagonal=diagonal) for separator in ", " for diagonal in ("-", "nan", "-1", "0.2")),
        square(" ", lambda ms: f"{float(ms):.18e}", "9.0e-02"),
        square(";", "{},0".format, diagonal=""),
        square(" ", "{} ms".format),
        "# RTT in us\n" + square(" ", "{}000".format),
        "One-way latency\n" + square(cell=lambda ms: str(int(ms) / 2)),
        "0,1,2\n" + square(),
        "nan,24,48\n24.5,0,60\n47.5,60,0\n",
        ",24,48\n25,,60\n47,61,\n",
        "0\n24 0\n48 60 0\n",
        "0,24,48\n,0,60\n,,0\n",
        "0,24,48\n24,0,60\n48,60,0\n".replace("\n", ",\n"),
        "[[0, 24, 48], [24, 0, 60], [48, 60, null]]",
    ],
)
def test_a_square_without_names_gets_numbered_sites(tmp_path, text):
    topology = load(tmp_path, text)
    assert topology.sites == ("site1", "site2", "site3")
    assert [topology.rtt(f"site{a}", f"site{b}") for a, b in ("12", "13", "23")] == [24, 48, 60]


@pytest.mark.parametrize(
    "text",
    [
        "0 1 24\n0 2 48\n1 2 60\n",
        "0,24,48\n24,0,60\n",
        "0 24 48\n0 60\n0\n",
        "0,24\n24,0\n48,60\n",
        square(diagonal=""),
    ],
    ids=["pairs", "short", "shifted", "narrow", "names or values"],
)
def test_other_tables_of_numbers_are_refused_for_their_names(tmp_path, text):
    with pytest.raises(ConfigError, match="names"):
        load(tmp_path, text)


def test_numbered_rows_and_columns_stay_names(tmp_path):
    assert load(tmp_path, ",1,2\n1,,24\n2,24,\n").sites == ("1", "2")
