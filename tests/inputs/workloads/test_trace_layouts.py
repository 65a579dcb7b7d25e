"""Inferring a trace's layout and timeline, and the settings that override the inference."""

import json
import shlex
from pathlib import Path

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.workloads.trace_file import parse_trace
from consensus_bench.inputs.workloads.trace_layout import TRACE_KEYS, TraceLayout
from consensus_bench.scenario.command_line import command_line
from consensus_bench.scenario.failover import make_failover
from consensus_bench.scenario.flag_values import option_tables
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.scenario.scenario_file import load_scenario, scenario_toml
from consensus_bench.simulation.operations import KINDS
from consensus_bench.simulation.workload_trace import NO_SIZE

UNIX = 1_750_000_000
DURATIONS = (31, 4, 17, 2, 26, 9)
EXPECTED = [(1000 * n, ("put", "get")[n % 2], n % 3) for n in range(6)]


@pytest.fixture(autouse=True)
def _in_tmp_path(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def table(header, template, operations=("put", "get"), count=6):
    """One row per second. ``template`` can use the second ``n``, ``op``, ``key``, ``unix``, ``iso`` and ``took``."""
    rows = [
        template.format(
            n=n, op=operations[n % 2], key=f"k{n % 3}", unix=UNIX + n, iso=f"2025-03-04T05:06:{n:02}",
            took=DURATIONS[n % 6], days=45720.25 + n / 86_400,
        )
        for n in range(count)
    ]  # fmt: skip
    return "\n".join([header, *rows]).lstrip() + "\n"


def json_lines(record, operations=("put", "get")):
    """Like ``table``, with the fields of the template in angle brackets."""
    template = json.dumps(record).translate(str.maketrans({"{": "{{", "}": "}}", "<": "{", ">": "}"}))
    return table("", template, operations)


def parse(text, **layout):
    return parse_trace(text.encode(), "t", TraceLayout(**layout))


def rows(trace):
    return [(ns / 1e6, KINDS[kind], key) for ns, key, _, kind in trace.rows.tolist()]


def setup(text, scenario=None, file="t.csv", **workload):
    Path(file).write_text(text)
    return prepare(make_scenario({"workload": {"preset": file, **workload}, "no_sweeps": True, **(scenario or {})}))


@pytest.mark.parametrize(
    ("header", "template"),
    [
        ("time,request_time", "{iso}Z,0.{took:03}"),
        ("request_time,time_local", "0.{took:03},04/Mar/2025:05:06:{n:02} -0500"),
        ("elapsed_ms,sent_ts", "{took},{unix}"),
        ("ms,logged", "{took},{unix}000"),
        ("offset,appended", "7{n},{iso}.000Z"),
        ("time,received_at", "{took},{iso}"),
        ("time_ms,created_at", "{n}000,2024-01-{took:02} 10:00:00"),
        ("t,last_modified,user_id", "{n},{iso},{unix}"),
        ("stageTimestamp,requestReceivedTimestamp", "{iso}.{took:02},{iso}"),
        ("elapsed_ms", "{n}000"),
        ("time", "{iso}.5 +0100 CET m=+{n}.25"),
        ("time", '"Tue, 4 Mar 2025 05:06:{n:02} GMT"'),
        ("time", "202503040506{n:02}"),
        ("time", "202503040506{n:02}250"),
        ("time", "{days:.8f}"),
        ("time", "13385{n:06}0000000"),
    ],
)
def test_the_arrival_time_is_found_by_title_and_values(header, template):
    assert rows(parse(table(f"{header},op,key", template + ",{op},{key}"))) == EXPECTED


@pytest.mark.parametrize(
    ("header", "template", "cause"),
    [
        ("request_time", "{took}", "no column for time.*request_time, op, key.*workload.time_column"),
        ("time,logged", "{took},{iso}", "'time'.*'logged'.*workload.time_column"),
        ("time,sent_ms", "{took},{n}00", "'time'.*'sent_ms'.*workload.time_column"),
        ("a,b", "{iso},{iso}.5", "'a'.*'b'.*workload.time_column"),
        ("time", "04/03/2025 05:06:{n:02}", "t:2: .*workload.time_format"),
        ("time,size", "{n},{n}0MB", "t:4: .*workload.max_size"),
        ("time,old_size,new_size", "{n},1,2", "'old_size'.*'new_size'.*workload.size_column"),
        ("time,op_count", "{n},9000000", "54,000,000"),
    ],
)
def test_an_error_names_the_columns_and_the_setting(header, template, cause):
    with pytest.raises(ConfigError, match=cause):
        parse(table(f"{header},op,key", template + ",{op},{key}"))


LAYOUTS = {
    "no header": (
        table("", "{n},ns:{key},5,64,{took},{op},0", ("set", "gets")),
        {"time_column": "1", "key_column": "2", "size_column": "4"},
    ),
    "leases": (table("op_time,key,key_size,op,op_count,size,ttl", "{n},{key},9,{op},1,64,0", ("SET", "GET_LEASE")), {}),
    "spaces": (
        table("", "{n}000 REST.{op}.OBJECT {key} 64", ("PUT", "HEAD")).replace("k1 64", "k1 64 0 63"),
        {"time_column": "1", "time_unit": "ms", "key_column": "3", "size_column": "4"},
    ),
    "flags": (
        table("Timestamp,AnonUserId,AnonBlobName,BlobType,BlobBytes,Read,Write", "{unix}000,{unix},{key},x/y,64.0,{op}",
              ("False,True", "True,False")),
        {},
    ),
    "opcodes and sectors": (
        table("version,time,op,size,lbn", "1,{n}000000,{op},8,{key}", ("2a", "28")),
        {"time_unit": "us", "operation_map": "28=read,2A=write", "size_unit": "8"},
    ),
    "filetime": (
        table("", "12816{n:06}0000000,web,0,{op},{key},64,{took}", ("Write", "Read")),
        {"key_column": "2+3+5", "size_column": "6"},
    ),
    "time last": (table("", "3,{op},{key},64,{unix}000000", "WR"), {"key_column": "3", "size_column": "4"}),
    "long names": (
        table("op_time,block_id,block_id_size,io_size,op_name", "{unix},{key},40,64,{op}Chunk.Permanent"), {}
    ),
    "nested": (
        json_lines({"timestamp": "<iso>Z", "http": {"request": {"method": "<op>", "uri": "<key>", "bytes": 64}}}), {}
    ),
    "rpc log": (
        '{"ts": "2025-01-01T00:00:00Z", "msg": "started"}\n' + json_lines(
            {"ts": "<iso>.<took:02>Z", "start time": "<iso>Z", "time spent": "<took>ms", "response type": "/pb.KV/<op>",
             "request size": 64, "response size": 9, "request content": 'key:"<key>" limit:<n>'}, ("Txn", "Range")),
        {"operation_column": "response type", "operation_map": "range=get,txn=put,*=skip",
         "key_column": "request content", "key_pattern": 'key:"(.*?)"'},
    ),
    "access log": (
        table("", '192.0.2.1 - - [04/Mar/2025:05:06:{n:02} +0000] "{op} /{key} HTTP/1.1" 200 64 "-" "a, b (c; d)"',
              ("POST", "GET")),
        {"key_column": "6", "key_pattern": r" (\S+)", "size_column": "8"},
    ),
    "fields directive": (
        table("#Version: 1.0\n#Fields: date time cs-method cs-uri-stem cs-bytes time-taken",
              "2025-03-04 05:06:{n:02} {op} /{key} 64 {took}"),
        {},
    ),
    "day first": (
        table("day;clock;op;key;bytes", "04.03.2025;05:06:{n:02};{op};{key};64"),
        {"time_column": "day+clock", "time_format": "%d.%m.%Y %H:%M:%S"},
    ),
}  # fmt: skip


@pytest.mark.parametrize("name", LAYOUTS)
def test_layouts(name):
    text, layout = LAYOUTS[name]
    trace = parse(text, **layout)
    assert (rows(trace), trace.mean_size, trace.warnings) == (EXPECTED, 64, ())


def test_a_file_without_a_header_is_described():
    with pytest.raises(ConfigError, match=r"1 \(0\), 2 \(ns:k0\), 3 \(5\).*time_column.*key_column"):
        parse(LAYOUTS["no header"][0])


def test_a_first_row_that_looks_like_a_comment_is_not_dropped():
    with pytest.raises(ConfigError, match=r"t:1: .*comment"):
        parse("#N/A,a,put\n1,b,get\n", time_column="1", key_column="2")


def test_a_row_with_a_quoted_list_that_looks_like_a_comment_is_not_dropped():
    text = 'time,key,op\n0,"[1, 2]",put\n# a 5" disk\n{},"[2, 3]",put\n2,"[3, 4]",put\n'
    assert len(parse(text.format(1), key_list="several").rows) == 3
    with pytest.raises(ConfigError, match=r":4: .*comment"):
        parse(text.format("#N/A"), key_list="several")


def test_an_audit_log_is_filtered_and_its_skipped_rows_are_counted():
    record = {"kind": "Event", "stage": "A", "requestURI": "/<key>?v=<n>", "verb": "<op>", "stageTimestamp": "<iso>Z"}
    text = json_lines(record, ("patch", "get")) + json_lines(record, ("list", "watch"))
    text += text.replace('"A"', '"B"')
    with pytest.raises(ConfigError, match=r"t:7: .*list: 6, watch: 6.*operation_map"):
        parse(text)
    trace = parse(text, operation_map="*=skip", row_filter="stage=b", key_pattern="[^?]*")
    assert rows(trace) == EXPECTED
    assert {"skipped rows: 6 (list: 3, watch: 3)", "rows removed by the filter: 12"} <= {*trace.assumptions}


def test_a_trace_may_lack_times_and_operations():
    trace = parse("key,size\na,1\nb,99\n", time_column="none", operation_column="none", operation_map="*=put",
                  max_size="50")  # fmt: skip
    assert (rows(trace), trace.rows["size"].tolist()) == ([(0, "put", 0), (1, "put", 1)], [1, 50])


@pytest.mark.parametrize("name", ["GET_RANGE", "BatchGet", "get_or_set", "REST.GET.BUCKET", "mget"])
def test_an_unclear_operation_name_is_not_inferred(name):
    with pytest.raises(ConfigError, match=f"t:3: operation '{name}'"):
        parse(table("time,op,key", "{n},{op},{key}", ("put", name)))


@pytest.mark.parametrize("dated", [False, True])
@pytest.mark.parametrize("order", [range(6), range(5, -1, -1), (0, 1, 3, 2, 4, 5)])
def test_times_of_day_cross_midnight(dated, order):
    times = [f"2025-03-04,23:59:5{n}" for n in (7, 8, 9)] + [f"2025-03-05,00:00:0{n}" for n in range(3)]
    lines = [f"{times[n]},{EXPECTED[n][1]},{n % 3}" for n in order]
    assert rows(parse("\n".join([f"{'date' if dated else 'x'},time,op,key", *lines]))) == EXPECTED


def test_unsorted_times_within_one_day_stay_in_that_day():
    trace = parse("time,op,key\n" + "".join(f"{hour}:00:00,get,a\n" for hour in (22, 2, 12, 7, 17)))
    assert [ms / 3.6e6 for ms, _, _ in rows(trace)] == [0, 5, 10, 15, 20]


@pytest.mark.parametrize("odd", [{12: 0}, {12: 0, 15: 2 * UNIX * 1000}, {n: UNIX + n / 10 for n in range(10, 20)}])
@pytest.mark.parametrize("changes", [{}, {"duration": 10}, {"rate": 10}])
def test_an_outlying_time_is_rejected_with_its_line(odd, changes):
    text = "ts,op,key\n" + "".join(f"{odd.get(n, 1000 * UNIX + 100 * n)},put,a\n" for n in range(20))
    with pytest.raises(ConfigError, match=f"t.csv:({'|'.join(str(n + 2) for n in sorted(odd)[:2])}): .*max_gap"):
        setup(text, changes)


def test_long_pauses_can_be_shortened():
    trace = parse("time_s,op,key\n0,put,a\n1,put,a\n90000,put,a\n", max_gap="2s")
    assert [ms for ms, _, _ in rows(trace)] == [0, 1000, 3000]


@pytest.mark.parametrize(
    ("title", "clock"),
    [
        ("time", lambda ms: ms // 1000),
        ("time", lambda ms: 1000 * (UNIX + ms // 1000)),
        ("time", lambda ms: f"2025-03-04 05:06:0{ms // 1000}"),
        ("time", lambda ms: ms // 100 / 10),
        ("time_ms", lambda ms: ms // 250 * 250),
    ],
)
def test_rows_are_spread_over_a_coarse_clock(title, clock):
    text = f"{title},op,key\n" + "".join(f"{clock(ms)},put,{ms}\n" for ms in range(0, 3000, 10))
    trace = parse(text)
    assert (rows(trace), trace.seconds) == ([(10 * n, "put", n) for n in range(300)], pytest.approx(3))
    assert len({ms for ms, _, _ in rows(parse(text, time_resolution="0"))}) == len({*map(clock, range(3000))})


@pytest.mark.parametrize(("unit", "expected"), [("ms", [0, 0, 10, 10, 20]), ("s", [0, 500, 10_000, 10_500, 20_000])])
def test_a_few_equal_times_are_spread_only_over_a_whole_second(unit, expected):
    trace = parse(f"time_{unit},op,key\n" + "".join(f"{time},put,a\n" for time in (0, 0, 10, 10, 20)))
    assert [ms for ms, _, _ in rows(trace)] == expected


@settings(max_examples=30, deadline=None)
@given(st.lists(st.tuples(st.integers(0, 5), st.integers(1, 9)), min_size=1, max_size=20))
def test_each_repetition_arrives_within_its_second(counts):
    counts = [(0, 1), *counts]
    text = "time,op,key,op_count\n" + "".join(f"{s},put,{s},{count}\n" for s, count in counts)
    times = parse(text, time_resolution="1s", count_column="op_count").rows["time_ns"]
    assert (times // 10**9).tolist() == sorted(s for s, count in counts for _ in range(count))
    assert (np.diff(times) > 0).all()


def test_repetitions_set_the_mix_and_alternate():
    trace = parse("time,op,key,op_count\n7,put,c,1\n7,get,a,2\n7,get,b,2\n7,put,d,0\n", count_column="op_count")
    assert "rows with a count of 0: 1" in trace.assumptions
    assert rows(trace) == [(0, "put", 0), (200, "get", 1), (400, "get", 2), (600, "get", 1), (800, "get", 2)]


@pytest.mark.parametrize(
    ("header", "template", "setting"),
    [
        ("time", "{n}00", "time_unit=ms"),
        ("time", "45720.2500{n}1", "time_unit=days"),
        ("time,weight", "{n},{took}", "count_column"),
        ("time,response_size", "{n},{took}", "size_column"),
        ("time,op_count", "{n},1.{n}", "count_column"),
        ("time,dest_region", "{n},Tokyo", "site_column"),
        ("time,from", "{n},Frankfurt", "site_column"),
        ("time,AnonRegion", "{n},q{n}", "site_map"),
    ],
)
def test_doubtful_readings_get_a_warning(header, template, setting):
    prepared = setup(table(f"{header},op,key", template + ",{op},{key}"))
    assert any(f"workload.{setting}" in warning for warning in prepared.replay.warnings)
    assert (len(prepared.client_sites), prepared.workload.size, prepared.replay.file_rows) == (5, 16, 6)


LOOSE = table("time,op,key,issue_region,request_size", "{n},{op},{key},aws:ap-northeast-1,65536")


def test_loosely_titled_columns_set_the_site_and_the_size():
    prepared = setup(LOOSE)
    assert (prepared.client_sites, prepared.workload.size) == (("ap-northeast-1",), 65536)
    assert prepare(prepared.scenario).replay == prepared.replay
    assert setup(LOOSE, site_map={"aws:ap-northeast-1": "Dublin"}).client_sites == ("eu-west-1",)
    assert parse(LOOSE.replace("65536", "65 536")).mean_size == 65536
    assert (parse(LOOSE, size_column="none").rows["size"] == NO_SIZE).all()


def test_stated_sites_and_size_win_over_loosely_titled_columns():
    sites = ("us-east-1", "eu-west-1", "ap-northeast-1")
    prepared = setup(LOOSE.replace("65536", "1e9"), {"client_sites": sites}, keys="trace", size=16)
    assert (prepared.client_sites, prepared.workload.size, len(prepared.replay.warnings)) == (sites, 16, 1)


@pytest.mark.parametrize(
    ("times", "key", "value"),
    [
        (["141058", "141059", "141100", "141101"], "time_format", "%H%M%S"),
        (
            [f"2024-03-31 {time}" for time in ("01:59:58", "01:59:59", "03:00:00", "03:00:01")],
            "time_zone",
            "Europe/Paris",
        ),
    ],
)
def test_a_saved_scenario_whose_log_has_an_unstated_clock_gets_a_remedy_that_works(times, key, value):
    Path("t.csv").write_text("time,op,key\n" + "".join(f"{time},put,a\n" for time in times))
    saved = 'version = 14\n[workload]\npreset = "t.csv"\n'
    Path("saved.toml").write_text(saved)
    with pytest.raises(ConfigError, match=f"--set workload.{key}={value}"):
        prepare(load_scenario(Path("saved.toml")))
    Path("saved.toml").write_text(f'{saved}{key} = "{value}"\n')
    assert prepare(load_scenario(Path("saved.toml"))).replay.main.rows == 4


def test_a_single_json_record_is_replayed_at_one_site():
    prepared = setup('{"time_ms": 0, "op": "put", "key": "a"}\n', file="t.jsonl")
    assert (prepared.replay.main.rows, prepared.client_sites) == (1, prepared.sites[:1])


SETTINGS = {
    "time_column": 1, "operation_column": "op", "key_column": ["key", 2], "size_column": 5, "site_column": "none",
    "count_column": "none", "time_unit": "ms", "time_format": "%S", "time_resolution": 0, "max_gap": 0.5,
    "size_unit": 2, "max_size": "1KB", "operation_map": {"get": "swap", "*": "skip"}, "site_map": "*=Dublin",
    "key_pattern": r"\d,?", "row_filter": {"op": "put"}, "delimiter": "comma", "time_zone": "UTC",
    "command_column": "issue_region", "key_list": "several",
}  # fmt: skip


@pytest.mark.parametrize(
    "key", [*TRACE_KEYS[:3], *(pytest.param(key, marks=pytest.mark.slow) for key in TRACE_KEYS[3:])]
)
def test_a_setting_is_part_of_the_identity_and_survives_saving(key):
    plain, scenario = setup(LOOSE).scenario, setup(LOOSE, **{key: SETTINGS[key]}).scenario
    assert scenario.identity()["workload"].keys() - plain.identity()["workload"].keys() == {key}
    Path("saved.toml").write_text(scenario_toml(scenario.identity()))
    assert load_scenario(Path("saved.toml")) == scenario
    lines = [word for word in shlex.split(command_line(scenario)) if word.startswith("workload.")]
    assert make_scenario({"workload": "t.csv", "set": lines}).workload == scenario.workload


@pytest.mark.parametrize(
    "line",
    "time_column=9 time_column=tme key_column=none time_unit=0 time_unit=weeks time_format=x time_resolution=-1 "
    "max_gap=0 size_unit=x max_size=1GB operation_map=a operation_map=a=scan site_map=a= key_pattern=( key_pattern=z "
    "row_filter=x=1 row_filter=op=x delimiter=:".split(),
)
def test_an_invalid_setting_is_named(line):
    with pytest.raises(ConfigError, match=f"workload.{line.partition('=')[0]}") as caught:
        setup(LOOSE, {"set": [f"workload.{line}"]})
    assert "\n" not in str(caught.value)


def test_trace_settings_need_a_trace():
    with pytest.raises(ConfigError, match=r"workload\.time_unit"):
        make_scenario({"time_unit": "ms"})


def test_fields_of_a_request_body_do_not_compete_with_those_of_every_row():
    events = [
        {"verb": op, "requestURI": f"/k{key}", "requestReceivedTimestamp": f"2025-03-04T05:06:0{ms // 1000}Z"}
        for ms, op, key in EXPECTED
    ]
    for event in events[::2]:
        event["requestObject"] = {"spec": {"renewTime": event["requestReceivedTimestamp"], "hostPath": "/var"}}
    assert rows(parse("\n".join(map(json.dumps, events)))) == EXPECTED


def test_reads_and_writes_in_request_lines_share_their_keys():
    text = table("time,request", "{n},{op} /{key} HTTP/1.1", ("PUT", "GET"))
    assert rows(parse(text, key_column="request")) == EXPECTED


def test_numbers_in_no_order_may_be_durations():
    text = table("time,op,key", "{took},{op},{key}", count=30)
    assert ["time_column=1" in warning for warning in parse(text).warnings] == [True]
    assert parse(text, time_column="1").warnings == ()


def test_times_between_arrivals_are_not_arrival_times():
    with pytest.raises(ConfigError, match="no column for time"):
        parse(table("inter_arrival_time_ms,op,key", "10,{op},{key}"))


def test_a_unit_may_stand_anywhere_in_a_title():
    trace = parse(table("time_ms_rel,op,key,size_kbytes", "{n}000,{op},{key},2"))
    assert (rows(trace), trace.mean_size) == (EXPECTED, 2048)


@pytest.mark.parametrize(
    ("title", "cell"), [("size_bits", "8"), ("size_gb", "2"), ("size_sectors", "8"), ("count", "{n}")]
)
def test_a_column_in_an_unknown_unit_is_not_used_and_gets_a_warning(title, cell):
    trace = parse(table(f"time,op,key,{title}", "{n},{op},{key}," + cell))
    assert (rows(trace), trace.mean_size) == (EXPECTED, None)
    assert [title in warning for warning in trace.warnings] == [True]


def test_counts_and_sizes_that_appear_only_after_the_sample_are_used():
    trace = parse(table("time,op,key,count,request_size", "{n},get,{key},1,", count=1000) + "1000,put,k,50,900\n")
    assert (len(trace.rows), trace.mean_size) == (1050, 900)


def test_times_of_day_in_a_given_format_cross_midnight():
    text = "time,op,key\n23h59m58,put,a\n23h59m59,get,b\n00h00m00,put,c\n00h00m01,get,a\n"
    assert rows(parse(text, time_format="%Hh%Mm%S")) == EXPECTED[:4]


def test_a_time_that_contradicts_its_unit_points_to_the_unit():
    with pytest.raises(ConfigError, match=r"t:2: .*workload\.time_unit"):
        parse(table("time_s,op,key", "{unix}000,{op},{key}"))


@pytest.mark.parametrize("name", ["GetAndIncrement", "getKeys", "DeleteObjects"])
def test_a_compound_operation_is_not_inferred_from_its_verb(name):
    with pytest.raises(ConfigError, match=name):
        parse(table("time,op,key", "{n},{op},{key}", ("put", name)))


@pytest.mark.parametrize("key", ["row_filter", "operation_map", "site_map"])
def test_a_name_that_a_setting_repeats_is_rejected(key):
    with pytest.raises(ConfigError, match=rf"workload\.{key} .* once"):
        TraceLayout(**{key: "op=get,op=put"}).validate()


@pytest.mark.parametrize(("key", "value"), [("time_unit", "ms"), ("size_unit", "KB"), ("site_map", "a=Tokyo")])
def test_a_setting_without_its_column_gets_a_warning(key, value):
    trace = parse(table("time,op,key", "{iso},{op},{key}"), **{key: value})
    assert [f"workload.{key}" in warning for warning in trace.warnings] == [True]


def test_failover_says_how_to_use_a_trace_that_ends_before_the_fault():
    Path("t.csv").write_text(table("time,op,key", "{n},{op},{key}", count=3))
    with pytest.raises(ConfigError, match="keys=trace-mix"):
        make_failover({"workload": "t.csv"})
    assert make_failover({"workload": {"preset": "t.csv", "keys": "trace-mix"}}).workload.from_trace


def test_a_column_with_values_wins_over_one_with_only_defaults():
    trace = parse(table("time,op,key,n,count,body_bytes,request_size", "{n},{op},{key},1,2,,900"))
    assert (len(trace.rows), trace.mean_size, trace.warnings) == (12, 900, ())


def test_repeating_a_filter_adds_to_it():
    lines = ["row_filter=op=put", "time_unit=ms", "row_filter=key=k0", "time_unit=s"]
    layout = option_tables(f"workload.{line}" for line in lines)["workload"]
    assert layout["time_unit"] == "s"
    assert rows(parse(table("time,op,key", "{n},{op},{key}"), **layout)) == EXPECTED[:1]
