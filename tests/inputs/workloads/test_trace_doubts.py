"""The reader asks instead of guessing: no optional column changes the load unasked, and no request is lost."""

import io
import json
import random
import sys
import zipfile
from compression import bz2, gzip, lzma, zstd
from datetime import datetime, timedelta
from pathlib import Path

import pytest

from consensus_bench.contract import ConfigError
from consensus_bench.folder.manifest_file import write_manifest
from consensus_bench.folder.used_inputs import UsedInputs
from consensus_bench.inputs.latency.loading import load_topology
from consensus_bench.inputs.workloads.sources import parse_workload, trace_of
from consensus_bench.inputs.workloads.trace_file import parse_trace
from consensus_bench.inputs.workloads.trace_layout import TraceLayout
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.scenario.scenario_file import load_scenario

ROWS = 30


@pytest.fixture(autouse=True)
def _in_tmp_path(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def log(**columns):
    """JSON lines of writes to three keys. A column is a list, or one value for all rows."""
    columns = {"time_s": range(ROWS), "op": "PUT", "key": [f"k{n % 3}" for n in range(ROWS)], **columns}
    cells = [each if isinstance(each, list | range) else [each] * ROWS for each in columns.values()]
    return "".join(json.dumps(dict(zip(columns, row, strict=True))) + "\n" for row in zip(*cells, strict=True))


def parse(text, **layout):
    return parse_trace(text.encode(), "t", TraceLayout(**layout))


COUNTERS = {
    "running": range(1201, 1201 + ROWS),
    "too large for counts": range(583_000, 583_000 + ROWS),
    "from 0": range(ROWS),
    "newest first": range(ROWS, 0, -1),
    "sampled": range(7, 7 + 13 * ROWS, 13),
    "concurrent": [100 + (n ^ 1) for n in range(ROWS)],
    "restarted": [*range(900, 915), *range(1, 16)],
    "shuffled": random.Random(1).sample(range(1, ROWS + 1), ROWS),
    "for each key": [1 + n // 3 + 50 * (n % 3) for n in range(ROWS)],
}


@pytest.mark.parametrize("title", ["RequestCount", "count", "cnt", "ops", "op_count", "repeat"])
@pytest.mark.parametrize("counter", COUNTERS)
def test_a_counter_is_ignored_with_a_warning(title, counter):
    trace = parse(log(**{title: COUNTERS[counter]}))
    assert len(trace.rows) == ROWS
    assert [title in warning and "count_column" in warning for warning in trace.warnings] == [True]


@pytest.mark.parametrize("seed", range(5))
def test_repeats_are_replayed(seed):
    counts = random.Random(seed).choices([1, 1, 1, 2, 2, 3, 8], k=ROWS)
    trace = parse(log(op_count=counts))
    assert (len(trace.rows), trace.warnings) == (sum(counts), ())


def test_a_named_count_is_used_whatever_its_values():
    assert len(parse(log(count=range(1, ROWS + 1)), count_column="count").rows) == ROWS * (ROWS + 1) // 2


@pytest.mark.parametrize(
    ("of_response", "of_request"),
    [
        ("size", "bytes_read"),
        ("size", "request_length"),
        ("bytes", "sentBytes"),
        ("bytes_in", "bytes_out"),
        ("bytes_received", "bytes_sent"),
        ("bytes_sent", "bytes_received"),
        ("bytes_read", "bytes_uploaded"),
    ],
)
def test_rival_sizes_are_refused_until_a_setting_decides(of_response, of_request):
    text = log(**{of_response: 4, of_request: 450_000})
    with pytest.raises(ConfigError, match=f"'{of_response}'.*'{of_request}'.*workload.size_column"):
        parse(text)
    assert parse(text, size_column=of_request).mean_size == 450_000

    Path("t.jsonl").write_text(text)
    assert parse_workload({"preset": "t.jsonl", "size": 100}).size == 100


@pytest.mark.parametrize(
    ("role", "columns"),
    [("site", {"region": "Dublin", "dest_region": "Tokyo"}), ("count", {"op_count": 2, "hit_count": 3})],
)
def test_other_rivals_are_refused(role, columns):
    with pytest.raises(ConfigError, match=".*".join([*columns, f"workload.{role}_column"])):
        parse(log(**columns))


@pytest.mark.parametrize(
    "others", [{"key_size": 9}, {"response_size": 4}, {"sc-bytes": 4}, {"length": 700}, {"instance_size": "large"}]
)
def test_a_copy_or_the_size_of_something_else_is_no_rival(others):
    trace = parse(log(size=700, **others))
    assert (trace.mean_size, trace.warnings) == (700, ())


@pytest.mark.parametrize(
    "column", [{"body_bytes_sent": 4}, {"bytes_in": 4}, {"bytes_received": 4}, {"response_size": 4}, {"size": "XL"}]
)
def test_a_lone_column_that_may_not_hold_the_sizes_gets_a_warning(column):
    trace = parse(log(**column))
    assert trace.mean_size is None
    assert [next(iter(column)) in warning for warning in trace.warnings] == [True]


@pytest.mark.parametrize("separator", [" ", ",", "\t"])
@pytest.mark.parametrize("hot", ["hot", "key", "/a/path"])
@pytest.mark.parametrize(
    ("first", "other"), [("UPDATE", "UPDATE"), ("READ", "write"), ("W", "R"), ("GET_LEASE", "set"), ("SCAN", "get")]
)
def test_a_first_request_is_no_header(first, other, hot, separator):
    lines = [f"{first}{separator}{hot}" if n % 3 == 0 else f"{other}{separator}k{n}" for n in range(400)]
    layout = {"time_column": "none", "operation_column": "1", "key_column": "2", "operation_map": "scan=get"}
    trace = parse("\n".join(lines), **layout)
    assert (len(trace.rows), (trace.rows["key"] == 0).sum()) == (400, 134)


def test_a_first_request_may_be_unsupported_or_short():
    with pytest.raises(ConfigError, match="t:1: operation 'SCAN'"):
        parse("SCAN a\nGET b\nGET c\n", time_column="none", key_column="2")
    assert len(parse("GET a\n" + "SET b 100\n" * 9, time_column="none", key_column="2").rows) == 10


def test_the_lines_that_are_left_out_are_counted():
    trace = parse("My requests\n" + "time,op,key\n1,put,a\n" * 3)
    assert len(trace.rows) == 3
    assert {"lines above the table: 1", "repeated headers: 2"} <= {*trace.assumptions}


@pytest.mark.parametrize(
    "line",
    [
        "2026-11-03 10:15:0{n},120 INFO audit.Logger: session=0x1a0\tuser=a\toperation=setData\tznode=/item{n}",
        "ts=179370090{n}.5 gid={n} type=item_get key=k{n} status=found{more}",
    ],
)
def test_lines_of_named_fields_are_refused_as_such(line):
    with pytest.raises(ConfigError, match="name=value"):
        parse("\n".join(line.format(n=n, more=" size=9" * n) for n in range(6)))


def dated(start, form, step_s=1):
    times = (datetime.fromisoformat(start) + timedelta(seconds=n * step_s) for n in range(6))
    return ["time,op,key", *(f"{time.strftime(form)},put,a" for time in times)]


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize("form", ["%b %d %H:%M:%S", "%m%d %H:%M:%S.%f"])
@pytest.mark.parametrize(
    "start",
    ["2026-11-03 10:15", "2026-12-31 23:59:57", "2026-02-28 23:59:57", "2028-02-28 23:59:57", "2028-02-29 23:59:57"],
)
def test_dates_without_a_year(start, form, order):
    header, *rows = dated(start, form)
    trace = parse("\n".join([header, *rows[::order]]), time_format=form)
    assert (trace.rows["time_ns"].tolist(), trace.warnings) == ([n * 10**9 for n in range(6)], ())


def in_spring(form):
    text = "\n".join([*dated("2026-03-29 01:59:54", form), *dated("2026-03-29 03:00", form)[1:]])
    return parse(text, time_format=form, time_zone="Europe/Paris")


@pytest.mark.skipif(sys.version_info < (3, 15), reason="strptime lacks these directives")
@pytest.mark.parametrize("form", ["%F %T", "%D %T"])
def test_short_directives_are_dates(form):
    assert in_spring(form).rows["time_ns"].tolist() == [n * 10**9 for n in range(12)]


def test_daylight_saving_needs_a_year():
    with pytest.raises(ConfigError, match="years"):
        in_spring("%b %d %H:%M:%S")


@pytest.mark.parametrize("packing", [gzip, zstd, lzma, bz2])
def test_a_packed_trace_is_read_and_a_cut_one_refused(packing):
    text = log(size=700).encode()
    half = text.index(b"\n", len(text) // 2) + 1
    Path("t.packed").write_bytes(packing.compress(text[:half]) + packing.compress(text[half:]))
    assert trace_of(parse_workload("t.packed")).rows.tolist() == parse(text.decode()).rows.tolist()

    Path("cut.packed").write_bytes(packing.compress(text)[:-9])
    with pytest.raises(ConfigError, match=r"cut\.packed: cannot be unpacked"):
        parse_workload("cut.packed")


def test_another_archive_is_to_be_unpacked():
    with zipfile.ZipFile(zipped := io.BytesIO(), "w") as archive:
        archive.writestr("t.jsonl", log())
    for content in (zipped.getvalue(), b"7z\xbc\xaf\x27\x1c\0\4"):
        with pytest.raises(ConfigError, match="unpack it"):
            parse_trace(content, "t")


def test_a_quoted_version_is_to_be_unquoted():
    Path("s.toml").write_text('version = "15"\n')
    with pytest.raises(ConfigError, match="remove the quotes"):
        load_scenario(Path("s.toml"))


@pytest.mark.parametrize(
    ("place", "region"),
    [
        ("Netherlands", "westeurope"),
        ("California", "westus"),
        ("Texas", "southcentralus"),
        ("Illinois", "northcentralus"),
        ("Ireland", "northeurope"),
    ],
)
def test_microsofts_names_of_its_locations(place, region):
    assert load_topology("azure-2026").find(place) == (region,)


@pytest.mark.parametrize(
    ("columns", "former", "operations", "size"),
    [
        ({"size": 4, "bytes_read": 900}, "size = size", ROWS, 4),
        ({"bytes_received": 900}, "size = bytes_received", ROWS, 900),
        ({"bytes_sent": 4, "old_size": 900, "count": range(1, ROWS + 1)}, "count = count", ROWS * (ROWS + 1) // 2, 16),
    ],
)
def test_an_earlier_run_keeps_its_columns_until_its_trace_changes(columns, former, operations, size):
    Path("t.jsonl").write_text(log(**columns))
    Path("run").mkdir()
    Path("run/scenario.toml").write_text('version = 15\nworkload = "t.jsonl"\n')
    setup = prepare(make_scenario({"workload": {"preset": "t.jsonl", "size_column": "none"}, "no_sweeps": True}))
    UsedInputs.of(setup).write(setup.scenario.identity(), Path("run"), Path("run"))
    reading = f"t.jsonl: 30 operations; columns: time = time_s, operation = op, key = key, {former}; unused columns: 1"
    write_manifest(Path("run"), {"workload_reading": [reading]})

    workload = load_scenario(Path("run/scenario.toml")).workload
    assert (len(trace_of(workload).rows), workload.size) == (operations, size)

    Path("t.jsonl").write_text(log(value_size=77))
    assert load_scenario(Path("run/scenario.toml")).workload.size == 77
