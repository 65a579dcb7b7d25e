"""``check-history`` on formats with one record per operation: Porcupine, etcd's robustness tests, CSV and Paxi."""

import json
from collections.abc import Callable
from itertools import combinations, permutations
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

import pytest
from checking_helpers import slow_except
from click.testing import CliRunner

from consensus_bench.cli.check_history import command
from consensus_bench.contract import ConfigError
from consensus_bench.inputs.histories.reader import read_history


class Op(NamedTuple):
    op: str
    key: str
    value: str | None
    start: int
    end: int | None


def check(path: Path, *options: str) -> dict[str, Any]:
    return json.loads(CliRunner().invoke(command, [str(path), "--json", *options], catch_exceptions=False).output)


def linearizable(tmp_path: Path, text: str, *options: str) -> bool:
    (tmp_path / "history").write_text(text, encoding="utf-8")
    return {"linearizable": True, "not linearizable": False}[check(tmp_path / "history", *options)["verdict"]]


def lines(*records: object) -> str:
    return "".join(json.dumps(record) + "\n" for record in records)


def porcupine(o: Op, codes: bool = False) -> dict[str, Any]:
    put = o.op == "put"
    request = {"Op": int(put) if codes else o.op, "Key": o.key, "Value": o.value if put else ""}
    output = {} if put or not o.value else {"Value": o.value}
    epoch = 1_800_000_000 * 10**9  # floats cannot tell such nanoseconds apart
    end = 2**63 - 1 if o.end is None else epoch + o.end
    return {"ClientId": 0, "Input": request, "Call": epoch + o.start, "Output": output, "Return": end}


def put(key: str, value: str | None, lease: int = 0) -> dict[str, Any]:
    return {"Type": "put-operation", "Put": {"Key": key, "Value": {"Value": value, "Hash": 0}, "LeaseID": lease}}


def txn(*steps: object, otherwise: object = None) -> dict[str, Any]:
    return {"Type": "txn", "Range": None, "Txn": {"OperationsOnSuccess": steps, "OperationsOnFailure": otherwise}}


def etcd(o: Op) -> dict[str, Any]:
    request, output = txn(put(o.key, o.value)), {"Txn": {"Failure": False, "Results": [{"KVs": None, "Deleted": 0}]}}
    if o.op == "get":
        request = {"Type": "range", "Range": {"Start": o.key, "End": "", "Revision": 0}, "Txn": None}
        output = {"Range": {"KVs": [{"Key": o.key, "Value": {"Value": o.value}}] if o.value else []}}
    if o.end is None:
        return {"ClientId": 0, "Input": request, "Call": o.start, "Output": {"Error": "EOF"}, "Return": o.start}
    return {"ClientId": 0, "Input": request, "Call": o.start, "Output": output, "Return": o.end}


def paxi(o: Op) -> str:
    values = f"{o.value},null" if o.op == "put" else f",{o.value or 0}"
    return f"{o.key},{values},{o.start},{2**63 - 1 if o.end is None else o.end}\n"


FORMATS: dict[str, Callable[[list[Op]], str]] = {
    "Porcupine": lambda ops: lines(*map(porcupine, ops)),
    "Porcupine with codes": lambda ops: json.dumps([porcupine(o, codes=True) for o in ops], indent=1),
    "flat, in an object": lambda ops: json.dumps({"seed": 1, "ops": [o._asdict() for o in ops]}),
    "etcd": lambda ops: lines(*map(etcd, ops)),
    "etcd, indented": lambda ops: "\n".join(json.dumps(etcd(o), indent=2) for o in ops),
    "CSV": lambda ops: (
        "A title\nOp;Key;Value;start_ns;End time\n"
        + "".join(";".join("" if cell is None else str(cell) for cell in o) + "\n" for o in ops)
    ),
    "Paxi": lambda ops: "".join(map(paxi, ops)),
}


def is_linearization(order: tuple[Op, ...]) -> bool:
    state: dict[str, str | None] = {}
    for o in order:
        if o.op == "put":
            state[o.key] = o.value
        elif o.end is not None and state.get(o.key) != o.value:
            return False
    return all(later.end is None or later.end >= earlier.start for earlier, later in combinations(order, 2))


@pytest.mark.parametrize("form", slow_except(FORMATS, "Porcupine", "etcd"))
def test_random_histories_get_the_verdict_of_a_brute_force_search(tmp_path: Path, form: str) -> None:
    draw, verdicts = Random(form), []
    for _ in range(60):
        ops = []
        for op, value in (("put", "1"), ("put", "2"), *(("get", draw.choice(("1", "2", None))) for _ in range(2))):
            start = draw.randrange(5)
            ops.append(Op(op, draw.choice("aaaab"), value, start, draw.choice((None, start, start + 1, start + 2))))
        draw.shuffle(ops)
        verdicts.append(any(map(is_linearization, permutations(ops))))
        assert linearizable(tmp_path, FORMATS[form](ops)) == verdicts[-1], ops
    assert 10 < sum(verdicts) < 50


@pytest.mark.parametrize(
    ("fields", "readable"),
    [
        ({"error": None}, [2]),
        ({"Err": "OK"}, [2]),
        ({"error": "EOF"}, [1, 2]),
        ({"ok": False}, [1, 2]),
        ({"output": {"Unknown": True}}, [1, 2]),
        ({"status": "fail", "error": "EOF"}, [1]),
        ({"status": "fail", "error": "reset"}, [1, 2]),
        ({"type": "info"}, [1, 2]),
        ({"op": "delete"}, [None]),
        ({"op": "cas", "expected": 1, "ok": True}, [2]),
        ({"op": "cas", "value": [1, 2], "output": True}, [2]),
        ({"op": "cas", "expected": 3, "ok": False}, [1]),
        ({"op": "cas", "expected": 1, "ok": False}, []),
    ],
)
def test_outcomes_of_an_update(tmp_path: Path, fields: dict[str, object], readable: list[int | None]) -> None:
    first = {"op": "write", "value": 1, "start": 1, "end": 2}
    before = lines(first, {"op": "write", "value": 2, "start": 3, "end": 4} | fields)
    for value in (None, 1, 2):
        history = before + lines({"op": "read", "value": value, "start": 5, "end": 6})
        assert linearizable(tmp_path, history, "--indeterminate", "reset") == (value in readable)


DELETE = {"Type": "delete-operation", "Delete": {"Key": "a"}}


@pytest.mark.parametrize(
    ("call", "response", "readable"),
    [
        (txn(put("b", "3"), put("a", "2")), {"Txn": {}}, ["2"]),
        (txn(put("a", "2")), {"Txn": {"Failure": True}}, ["1"]),
        (txn(DELETE, otherwise=[put("a", "2")]), {"Txn": {"Failure": True}}, ["2"]),
        (txn(DELETE, otherwise=[put("a", "2")]), {"Error": "EOF"}, [None, "1", "2"]),
        (txn(DELETE), {"Txn": {"Results": [{"Deleted": 1}]}}, [None]),
        (txn(DELETE), {"Txn": {"Results": [{"Deleted": 0}]}}, []),
        ({"Type": "leaseRevoke", "LeaseRevoke": {"LeaseID": 7}}, {}, [None, "1"]),
        ({"Type": "leaseRevoke", "LeaseRevoke": {"LeaseID": 8}}, {}, ["1"]),
        ({"Type": "range", "Range": {"Start": "a", "Revision": 1}}, {"Range": {"KVs": []}}, ["1"]),
        ({"Type": "range", "Range": {"End": "z"}}, {"Range": {"KVs": [{"Key": "a", "Value": {"Hash": 1}}]}}, []),
        (
            {"Type": "range", "Range": {"Start": "a", "End": "z", "KeysOnly": True}},
            {"Range": {"KVs": [{"Key": "a", "Value": {}}]}},
            ["1"],
        ),
        ({"Type": "range", "Range": {"Start": "a", "KeysOnly": True}}, {"Range": {"KVs": []}}, []),
    ],
)
def test_etcd_requests(tmp_path: Path, call: object, response: object, readable: list[str | None]) -> None:
    first = {"Input": txn(put("a", "1", lease=7)), "Output": {"Txn": {}}, "Call": 1, "Return": 2}
    before = lines(first, {"Input": call, "Output": response, "Call": 3, "Return": 4})
    for value in (None, "1", "2"):
        assert linearizable(tmp_path, before + lines(etcd(Op("get", "a", value, 5, 6)))) == (value in readable)


def test_the_clients_of_an_etcd_report_are_checked_together(tmp_path: Path) -> None:
    clients = [Op("put", "a", "1", 1, 2), Op("put", "a", "2", 5, 6)], [Op("get", "a", "1", t, t + 1) for t in (3, 7)]
    for number, ops in enumerate(clients):
        file = tmp_path / f"client-{number}" / "operations.json"
        file.parent.mkdir()
        file.write_text(FORMATS["etcd"](ops), encoding="utf-8")
    found = check(tmp_path)
    assert (found["verdict"], found["operations"]) == ("not linearizable", 4)
    assert f"client 0: get -> '1' [2, 2] in {file}" in found["involved"]
    with pytest.raises(ConfigError, match="folder"):
        check(file)


def test_keyless_paxi_violation_requires_the_register_model(tmp_path: Path) -> None:
    history = "<nil>,0,0.1,0.2\n71,<nil>,0.3,0.4\n72,<nil>,0.9,1.1\nPerSecond 133.3 3\n<nil>,0,1.2,9223372036.854776\n"
    assert linearizable(tmp_path, history + "<nil>,72,1.3,1.4\n")
    assert not linearizable(tmp_path, history + "<nil>,71,1.3,1.4\n", "--model", "register")
    with pytest.raises(ConfigError, match="key column"):
        check(tmp_path / "history")


@pytest.mark.parametrize(
    "second",
    [
        '{"op": "put", "value": 1, "start": 4, "end": 3}',
        '{"op": "put", "value": 1, "start": "soon", "end": 3}',
        '{"op": "put", "value": 1, "end": 3}',
        '{"op": "pop", "start": 3, "end": 4}',
        '{"op": "get", "start": 3, "end": 4}',
        '{"op": "get", "value": 1, "result": "ok", "start": 3, "end": 4}',
        '{"op": "get", "output": {"data": 1}, "start": 3, "end": 4}',
        '{"op": "put", "value": 1, "status": 503, "start": 3, "end": 4}',
        '{"op": "put", "val',
    ],
)
def test_a_bad_record_is_refused_with_its_line(tmp_path: Path, second: str) -> None:
    with pytest.raises(ConfigError, match="history:2: "):
        linearizable(tmp_path, '{"op": "put", "value": 1, "start": 1, "end": 2}\n' + second)


@pytest.mark.parametrize("text", ["7,,soon,2\n8,,3,4\n", "op,key,value,start\nput,a,7,1\nget,,3,4\n"])
def test_a_malformed_first_row_is_not_skipped_as_a_title(tmp_path: Path, text: str) -> None:
    with pytest.raises(ConfigError, match="history:1: "):
        linearizable(tmp_path, text)


@pytest.mark.parametrize("one", ["1.0", "1E+00", "1.00E+00"])
def test_csv_numbers_may_be_written_as_floats(tmp_path: Path, one: str) -> None:
    (tmp_path / "h.csv").write_text(f"op,value,output,start,end\nput,1,,1,2\nget,,{one},3,4\n")
    assert [(each.value, each.result) for each in read_history(tmp_path / "h.csv").operations] == [(1, None), (None, 1)]


def csv_history(tmp_path: Path, rows: list[str], delimiter: str = ","):
    path = tmp_path / "h.csv"
    path.write_text("\n".join(row.replace("/", delimiter) for row in ["op/key/value/start/end", *rows]))
    return [(each.key, each.value, each.result, each.invoked, each.answered) for each in read_history(path).operations]


READ_WRITE_READ = [("a", None, None, 0, 1), ("a", 7, None, 2, 3), ("a", None, 7, 4, 5)]


@pytest.mark.parametrize("delimiter", [",", ";", "\t", "|", " | ", " ", "\t\t"])
@pytest.mark.parametrize("nil", ["null", "NULL", "Nil", "None", "NaN", "NA", "\\N"])
def test_csv_may_have_any_delimiter_and_any_word_for_nil(tmp_path: Path, delimiter: str, nil: str) -> None:
    rows = [f"get/a/{nil}/0.5/1.5", "put/a/7/2.0/3.5", "get/a/7/4.0/10"]
    assert csv_history(tmp_path, rows, delimiter) == READ_WRITE_READ


def test_a_csv_word_that_is_written_is_a_value_and_keys_stay_apart(tmp_path: Path) -> None:
    rows = ["put/NA/None/1/2", "get/NULL/None/3/4", "put/x²/1/5/None", "put/x2/1/6/7"]
    assert csv_history(tmp_path, rows) == [
        ("NA", "None", None, 0, 1), ("NULL", None, "None", 2, 3), ("x²", 1, None, 4, None), ("x2", 1, None, 5, 6),
    ]  # fmt: skip


@pytest.mark.parametrize("form", ["{},5", "2026-03-04 09:00:00.{:02} +0000 UTC", "04-Mar-2026 09:00:{:02}"])
def test_csv_times_may_have_the_forms_of_a_trace(tmp_path: Path, form: str) -> None:
    times = map(form.format, (1, 2, 3, 9, 10, 11))
    rows = [f"{start}/{next(times)}/{next(times)}" for start in ("get/a/", "put/a/7", "get/a/7,0")]
    assert csv_history(tmp_path, rows, ";") == READ_WRITE_READ


def test_a_csv_key_may_look_like_a_comment_or_hold_a_delimiter(tmp_path: Path) -> None:
    rows = "# a|b,put,1,1,2\n#7|a,put,1,1,2\nu|8,put,1,3,4\nu|9,get,,5,6\n"
    (tmp_path / "h.csv").write_text(f"key,op,value,start,end\n{rows}")
    assert [each.key for each in read_history(tmp_path / "h.csv").operations] == ["#7|a", "u|8", "u|9"]


def test_csv_times_that_a_spreadsheet_rounded_are_refused(tmp_path: Path) -> None:
    (tmp_path / "h.csv").write_text("op,value,start,end\nput,1,1.76E+18,1.76E+18\nget,,1.76E+18,1.76E+18\n")
    with pytest.raises(ConfigError, match=r"h\.csv:2: .*spreadsheet"):
        read_history(tmp_path / "h.csv")


LOST_WRITE = [Op("put", "a", "1", 0, 3), Op("get", "a", None, 4, 6)]


@pytest.mark.parametrize(
    ("form", "field", "damaged"),
    [
        ("Porcupine", '"Call"', '"Cost"'),
        ("Porcupine", '"Input"', '"Request"'),
        ("Porcupine", '{"ClientId": 0, ', ""),
        ("Porcupine with codes", '"Call"', '"Cost"'),
        ("Porcupine with codes", '"ClientId": 0,', '"ClientId": 0'),
        ("flat, in an object", '"start": 0, ', ""),
        ("flat, in an object", '"op": "put", ', ""),
        ("flat, in an object", '"key": "a", "value": "1", "start": 0, ', ""),
        ("etcd", '"Call": 0, ', ""),
        ("etcd, indented", '"Call": 0,', ""),
    ],
)
def test_a_damaged_first_record_cannot_hide_a_lost_write(tmp_path: Path, form: str, field: str, damaged: str) -> None:
    text = FORMATS[form](LOST_WRITE)
    assert not linearizable(tmp_path, text)
    with pytest.raises(ConfigError, match=r"history:\d+: "):
        linearizable(tmp_path, text.replace(field, damaged, 1))


@pytest.mark.parametrize("fields", ['"op": "put", "value": 1', '"op": "delete", "key": "a"', '"key": "a", "value": 1'])
def test_a_damaged_write_with_other_types_is_no_header(tmp_path: Path, fields: str) -> None:
    read = json.dumps(LOST_WRITE[1]._asdict())
    with pytest.raises(ConfigError, match="history:1: "):
        linearizable(tmp_path, f'{{{fields}, "end": "2"}}\n{read}\n')


@pytest.mark.parametrize(
    "form",
    [
        '{"config": {"key": "a", "start": 0}, "history": [{"key": "a", "value": "1", "start": 0, "end": 3}, %s]}',
        '{"history": [{"opp": "delete", "key": "a", "start": 0, "end": 3}, %s]}',
        '{"history": [{"key": "a", "start": 0}, %s]}',
        '{"history": [{"record": {"key": "[a]", "value": [1], "start": 0}}, {"record": %s}]}',
        '{"1": [{"record": {"key": "a", "value": "1", "start": 0}}], "2": [{"record": %s}]}',
        '{"reads": [%s], "writes": [{"key": "a", "value": "1", "start": 0, "end": 3}]}',
        '{"writes": [{"key": "a", "value": "1", "start": 0, "end": 3}], "reads": [%s]}',
        '{"first": {"key": "a", "value": "1", "start": 0, "end": 3}, "second": %s}',
    ],
)
def test_a_record_without_its_operation_is_not_taken_for_settings(tmp_path: Path, form: str) -> None:
    with pytest.raises(ConfigError, match=r"history:1: .*'op'"):
        linearizable(tmp_path, form % json.dumps(LOST_WRITE[1]._asdict()))


@pytest.mark.parametrize(
    "write",
    [
        '{"op": "put", "key": "a", "value": "1", "end": 3}',
        '{"client": 0, "key": "a", "value": "1", "start": 0, "end": 3}',
    ],
)
@pytest.mark.parametrize(
    "form",
    [
        '{"setup": WRITE, "history": [READ]}',
        '{"reads": [READ], "writes": {"1": WRITE}}',
        '{"history": [READ, {"request": WRITE}]}',
    ],
)
def test_a_damaged_write_with_a_name_is_not_taken_for_settings(tmp_path: Path, form: str, write: str) -> None:
    with pytest.raises(ConfigError, match="history:1: "):
        linearizable(tmp_path, form.replace("WRITE", write).replace("READ", json.dumps(LOST_WRITE[1]._asdict())))


def test_a_later_record_that_is_not_json_is_refused(tmp_path: Path) -> None:
    write, read = (each._asdict() for each in LOST_WRITE)
    with pytest.raises(ConfigError, match="history:2: "):
        linearizable(tmp_path, f"{json.dumps(write)}\n{read}\n")


@pytest.mark.parametrize(
    "text", ["put,a,1,0,3\nop,key,value,start,end\nget,a,,4,6\n", 'a,"{1}",,0,3\na,,0,4,6\n'], ids=["sorted", "braces"]
)
def test_a_row_before_the_one_that_shows_the_layout_counts(tmp_path: Path, text: str) -> None:
    assert not linearizable(tmp_path, text)


def test_a_damaged_row_above_the_header_is_refused(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="history:1: "):
        linearizable(tmp_path, "put,a,1,3\nop,key,value,start,end\nget,a,,4,6\n")


@pytest.mark.parametrize("table", ["op,key,value,start,end\nput,a,1,0,3\n", "a,1,,0,3\n"])
@pytest.mark.parametrize("title", ["run,7,clients,5", "clients,nodes,seconds\n5,3,60"])
def test_a_title_with_numbers_is_skipped_and_named(tmp_path: Path, title: str, table: str) -> None:
    assert linearizable(tmp_path, f"{title}\n{table}")
    assert len(check(tmp_path / "history")["assumptions"]) == 1


@pytest.mark.parametrize(
    "form",
    [
        '{"type": "header", "start_of_run": 1, "end": 9}\n%s\n%s',
        '{"start": 1, "end": 9, "workload": {"type": "read"}}\n%s\n%s',
        '{"key": "a", "result": "ok", "ops": [%s, %s], "end": 9}',
        '# {"op": "put", "value": 2, "end": 1}\n%s\n%s',
        '{"type": "config", "input": "ycsb-a", "output": "out.json"}\n%s\n%s',
        '{"client": "go-client 3.5", "start": "2024-05-01T10:00:00Z"}\n%s\n%s',
        '{"test": "x", "key": "a", "start": "2026-01-01T00:00:00Z"}\n%s\n%s',
        '{"start": 0, "end": 9, "result": "ok"}\n%s\n%s',
        '{"key": "a", "value": "0", "workload": {"type": "read", "key": "uniform"}}\n%s\n%s',
        "config = {'start': 1}\n%s\n%s",
        '{"config": {"key": "a", "start": 0, "duration": 10}, "history": [%s, %s]}',
        '{"run": {"config": {"key": "a[0]", "value": "0", "start": 0, "end": 9}}, "history": [%s, %s]}',
        '{"history": [%s, %s], "config": {"key": "a", "start": 0, "duration": 10}}',
        '{"test": "register", "key": "a", "start": 1735725600, "clients": 2}\n%s\n%s',
    ],
)
def test_a_header_is_not_a_record(tmp_path: Path, form: str) -> None:
    (tmp_path / "h").write_text(form % tuple(json.dumps(each._asdict()) for each in LOST_WRITE))
    assert [each.kind for each in read_history(tmp_path / "h").operations] == ["put", "get"]


@pytest.mark.parametrize(
    "text",
    [
        "0 :invoke :write 1\n0 ok :write 1\n1 :invoke :read nil\n1 :ok :read nil\n",
        "{:process 0 :type :invoke :f :write :value 1}\n:process 0 :type :ok :f :write :value 1}\n",
        "9:00 {:process 0 :type :invoke :f :write :value 1}\n9:01 {:type :ok :f :write :value 1}\n",
    ],
)
def test_a_skipped_completion_is_named(tmp_path: Path, text: str) -> None:
    assert linearizable(tmp_path, text)
    [assumption] = check(tmp_path / "history")["assumptions"]
    assert "line 2" in assumption
