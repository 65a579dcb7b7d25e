"""Rows of a trace that belong to one command."""

from itertools import islice
from pathlib import Path

import numpy as np
import pyarrow.parquet as pq
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.workloads.records import write_trace
from consensus_bench.inputs.workloads.trace_file import parse_trace
from consensus_bench.inputs.workloads.trace_layout import TraceLayout
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.simulation.operations import KINDS

HEADER = "txn_id,time_ms,op,key,size"
ROWS = [
    "t1,0,put,cold,10",
    "t2,3,get,warm,",
    "t1,5,put,hot,20",
    "t1,6,put,hot,20",
    "t2,2,get,hot,",
    ",7,put,hot,30",
    "t3,9,get,warm,",
    "t3,9,put,other,40",
    "t3,9,delete,hot,",
    ",11,get,cold,",
]
HOT, COLD, WARM, OTHER = range(4)
COMMANDS = [
    (0, "put", (HOT, COLD), 30),
    (2, "get", (HOT, WARM), 0),
    (7, "put", (HOT,), 30),
    (9, "put", (HOT, OTHER, WARM), 40),
    (11, "get", (COLD,), 0),
]


@pytest.fixture(autouse=True)
def _in_tmp_path(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def parse(*lines, command_column="txn_id"):
    return parse_trace("\n".join(lines).encode(), "t", TraceLayout(command_column=command_column))


def commands(trace):
    rows = zip(trace.rows.tolist(), trace.more_keys, strict=True)
    return [(ns / 1e6, KINDS[kind], (key, *more), size) for (ns, key, size, kind), more in rows]


def prepared(*lines, workload=(), **scenario):
    Path("t.csv").write_text("\n".join(lines))
    table = {"preset": "t.csv", "command_column": "txn_id", **dict(workload)}
    return prepare(make_scenario({"workload": table, "no_sweeps": True, "client_sites": "Tokyo", **scenario}))


@settings(max_examples=6, deadline=None)
@given(st.permutations(ROWS))
def test_rows_with_one_id_are_one_command_in_any_order(rows):
    trace = parse(HEADER, *rows)
    assert commands(trace) == COMMANDS
    assert (trace.key_count, trace.mean_size, trace.only_read.tolist()) == (2, 24, [0, 0, 0, 1, 0])


def test_the_replay_sends_each_command_once_and_then_repeats():
    replay = prepared(HEADER, *ROWS).replay
    sent = [(kind, (key, *more), size) for kind, key, _, size, more, _ in islice(replay.main.operations(0, 1), 10)]
    assert sent == 2 * [command[1:] for command in COMMANDS]


def test_without_sizes_each_key_has_a_value_of_the_given_size():
    lines = ["txn_id,time_ms,op,key", "1,0,put,a", "1,0,put,b", "1,0,put,c", "2,4,put,a", "3,9,del,a", "3,9,del,b"]
    replay = prepared(*lines, size=100).replay
    assert [size for _, _, _, size, *_ in islice(replay.main.operations(0, 1), 3)] == [300, 100, 0]


def test_further_keys_are_part_of_a_runs_identity():
    first = ["txn_id,time_ms,op,key", "1,0,put,a", "1,0,put,b", "2,4,put,a"]
    assert len({prepared(*first, f"2,4,put,{key}").replay.main.digest for key in ("b", "ccc")}) == 2


def test_commands_of_one_row_are_those_of_a_plain_trace():
    lines = [HEADER, "1,0,put,a,5", "2,4,put,b,6", "3,9,put,a,7"]
    joined = parse(*lines)
    assert (joined.rows.tolist(), joined.more_keys) == (parse(*lines, command_column="").rows.tolist(), None)


def test_ids_that_are_unique_within_a_site_need_both_columns():
    lines = ["txn_id,time_ms,op,key,site", "1,0,put,a,Tokyo", "1,2,put,b,Tokyo", "1,5,put,a,Dublin"]
    with pytest.raises(ConfigError, match=r"4: the command '1' has another site in .*2;"):
        parse(*lines)
    assert [keys for _, _, keys, _ in commands(parse(*lines, command_column="site+txn_id"))] == [(0, 1), (0,)]


@pytest.mark.parametrize(
    ("lines", "cause"),
    [
        ([f"7,{n},put,k{n},1" for n in range(1001)], "1,001 keys"),
        (["7,0,put,a,9MB", "7,1,put,b,9MB"], "18,874,368 bytes"),
        (["1.23457E+11,0,put,a,1", "1.23457E+11,1,put,b,1"], "lost its last digits"),
    ],
)
def test_a_command_that_cannot_be_right_is_refused(lines, cause):
    with pytest.raises(ConfigError, match=cause):
        parse(HEADER, *lines)


def test_a_trace_determines_its_keys_per_command():
    with pytest.raises(ConfigError, match="command_column"):
        prepared(HEADER, *ROWS, keys_per_command=3)


def test_a_trace_with_several_keys_is_refused_with_groups():
    with pytest.raises(ConfigError, match="span groups"):
        prepared(HEADER, *ROWS, protocols="raft+groups")


def test_a_key_that_is_read_and_written_makes_a_swap_and_only_written_keys_have_values():
    lines = ["txn_id,time_ms,op,key", "1,0,get,a", "1,0,get,b", "1,1,put,b", "2,4,get,a", "2,4,put,c", "2,4,put,d"]
    sent = islice(prepared(*lines, size=100).replay.main.operations(0, 1), 2)
    assert [(kind, (key, *more), size, only_read) for kind, key, _, size, more, only_read in sent] == [
        ("swap", (0, 1), 100, 1),
        ("put", (2, 3, 1), 200, 1),
    ]


def test_the_kinds_of_keys_are_part_of_a_runs_identity():
    first = ["txn_id,time_ms,op,key,size", "1,0,put,a,0", "2,4,put,a,0"]
    assert len({prepared(*first, f"2,4,{kind},b,0").replay.main.digest for kind in ("get", "put")}) == 2


def test_a_folder_stores_only_numbered_keys_of_replayed_commands():
    values = write_trace(parse(HEADER, *ROWS), np.array([True, True, True, False, False]), Path("r.parquet"))
    stored = pq.read_table("r.parquet").to_pydict()
    assert stored["more_keys"] == [[COLD], [WARM], [], None, None]
    assert stored["only_read"] == [0, 0, 0, None, None]
    assert not any(name in repr((stored, values)) for name in ("t1", "t3", "hot", "cold"))
