"""``check-history`` follows Jepsen's semantics, states its assumptions and refuses only what is ambiguous."""

import json
import re
from collections.abc import Callable
from pathlib import Path

import pytest
from click.testing import CliRunner
from text_checks import mentions

from consensus_bench.cli import main
from consensus_bench.cli.check_history import command
from consensus_bench.contract import ConfigError


def verdict(tmp_path: Path, text: str, *options: str) -> str:
    """Return the verdict, or the error message if the file is rejected."""
    file = tmp_path / "history"
    file.write_text(text, encoding="utf-8")
    try:
        result = CliRunner().invoke(command, [str(file), *options], catch_exceptions=False)
    except ConfigError as refusal:
        return str(refusal).removeprefix(str(file))
    return {0: "linearizable", 1: "not linearizable", 3: "not decided"}[result.exit_code]


def assumptions(tmp_path: Path, text: str, *options: str) -> str:
    """The assumptions that are stated with a violation."""
    file = tmp_path / "history"
    file.write_text(text, encoding="utf-8")
    result = CliRunner().invoke(command, [str(file), "--json", *options], catch_exceptions=False)
    assert result.exit_code == 1
    return "\n".join(json.loads(result.output)["assumptions"])


def operations(*each: str) -> str:
    """Expand each "PROCESS OPERATION VALUE" to an invocation and its :ok completion."""
    events = []
    for operation in each:
        process, f, value = operation.split(" ", 2)
        events.append(f"{process} :invoke :{f} {'nil' if f == 'read' else value}")
        events.append(f"{process} :ok :{f} {value}")
    return "\n".join(events)


def objects(*events: tuple[object, ...], **more: object) -> str:
    """Format (process, type, f, value, time) tuples as JSON lines."""
    names = ("process", "type", "f", "value", "time")
    return "\n".join(json.dumps(dict(zip(names, event, strict=False)) | more) for event in events)


def maps(*events: tuple[object, ...], **more: object) -> str:
    """Format events like ``objects``, but as EDN maps with keywords instead of strings."""
    shown = re.sub(r'"(\w[^"]*)": ', r":\1 ", objects(*events, **more))
    return re.sub(r'"([^"]*)"', r":\1", shown).replace("null", "nil")


@pytest.mark.parametrize(
    ("history", "reason"),
    [
        ("0 :invoke :txn [[:r 3 nil] [:append 3 1]]", ":1: :txn is not supported (transactions)"),
        ("{:process 0 :type :invoke :f :read :value [[:r 9 nil] [:r 9 nil]]}", "(transactions)"),
        ("{:process 0 :type :invoke :f :write :value [[:w 9 2]]}", "(transactions)"),
        ("{:process 0 :type :invoke :value [[:append 4 1]]}", "(transactions)"),
        ('{"process": 0, "type": "invoke", "f": "txn", "value": [["w", "x", 1]]}', "(transactions)"),
        (operations("0 write 1", "0 read 1") + "\n1 :invoke :add 3", ":5: :add is not supported (sets and counters)"),
        ("0 :invoke :enqueue 3", "(queues)"),
        ("0 :invoke :acquire nil", "(locks)"),
    ],
)
def test_other_models_are_refused_by_name(tmp_path: Path, history: str, reason: str) -> None:
    assert reason in verdict(tmp_path, history)


def test_values_with_a_version_are_refused(tmp_path: Path) -> None:
    """etcd's tests write [version value], and learn the version only when the write completes."""
    event = "{{:type {}, :f {}, :value {}, :process 0}}"
    write = event.format(":invoke", ":write", "[7 [nil 3]]") + event.format(":ok", ":write", "[7 [1 3]]")
    read = event.format(":invoke", ":read", "[7 [nil nil]]") + event.format(":ok", ":read", "[7 [1 3]]")
    assert "versioned" in verdict(tmp_path, read)
    assert "versioned" in verdict(tmp_path, write + read)
    assert mentions(verdict(tmp_path, write), ":1: :write", "[7 [nil 3]]", "[7 [1 3]]")
    for unkeyed in (write, read):
        assert "not supported" in verdict(tmp_path, unkeyed.replace("[7 [", "[").replace("]]", "]"))


@pytest.mark.parametrize(
    ("response", "expected"),
    [("1", "linearizable"), ("nil", "linearizable"), (":OK", "linearizable"), ("[1 7]", "completes with")],
)
def test_accepted_write_responses(tmp_path: Path, response: str, expected: str) -> None:
    assert expected in verdict(tmp_path, f"0 :invoke :write 1\n0 :ok :write {response}\n{operations('0 read 1')}")


def test_missing_read_value_is_not_nil(tmp_path: Path) -> None:
    """Go's JSON encoder can omit both 0 and nil."""
    written = objects((0, "invoke", "write", 0), (0, "ok", "write", 0))
    assert ":4: a read" in verdict(tmp_path, written + "\n" + objects((0, "invoke", "read"), (0, "ok", "read")))


@pytest.mark.parametrize(
    "history",
    [
        operations("0 write 3", "0 read [1 3]"),
        operations("0 write 3", "0 read {:version 1, :value 3}"),
        operations("0 write [1 3]", "0 read 3"),
    ],
)
def test_a_wrapped_value_differs_from_the_plain_one(tmp_path: Path, history: str) -> None:
    assert "types" in assumptions(tmp_path, history)


def test_keys_start_as_nil_unless_a_flag_says_otherwise(tmp_path: Path) -> None:
    from_zero = operations("0 read 0", "0 write 1", "0 read 1")
    assert assumptions(tmp_path, from_zero).endswith("--initial 0")
    assert verdict(tmp_path, from_zero, "--initial", "0") == "linearizable"
    assert assumptions(tmp_path, from_zero, "--initial", "nil") == ""
    assert verdict(tmp_path, from_zero, "--initial", "first-seen") == "linearizable"
    other = "0 :invoke :cas [nil 1]\n0 :fail :cas [nil 1]"
    assert "--initial first-seen" in assumptions(tmp_path, other, "--fail", "compare-failed")
    assert verdict(tmp_path, other, "--fail", "compare-failed", "--initial", "first-seen") == "linearizable"
    keyed = '{:process 0 :type :invoke :f :read :value [%s nil]}{:process 0 :type :ok :f :read :value [%s "%s"]}'
    several = "\n".join(keyed % (key, key, value) for key, value in ((1, "a"), (2, "b"), (1, "a")))
    assert "--initial first-seen" in assumptions(tmp_path, several)
    assert verdict(tmp_path, several, "--initial", "first-seen") == "linearizable"


@pytest.mark.parametrize(
    "history",
    [
        operations("0 write 1", "0 read 2"),
        operations("0 read 0", "0 write 1", "0 read 0"),
        operations("0 read 0", "0 read 1"),
        operations("0 write 1", "0 write 2", "0 read 1"),
        operations("0 read 0", "0 cas [0 1]", "0 cas [0 2]"),
        "1 :invoke :read nil\n0 :invoke :write 3\n0 :fail :write 3 :rejected\n1 :ok :read 3",
    ],
)
def test_first_seen_does_not_hide_violations(tmp_path: Path, history: str) -> None:
    assert "--initial" not in assumptions(tmp_path, history)
    assert verdict(tmp_path, history, "--initial", "first-seen") == "not linearizable"


def test_lines_and_times_must_not_contradict_each_other(tmp_path: Path) -> None:
    """Two client logs are concatenated. By timestamp, the read is between the writes."""
    writes = [
        (0, "invoke", "write", 1, 1),
        (0, "ok", "write", 1, 2),
        (0, "invoke", "write", 2, 5),
        (0, "ok", "write", 2, 6),
    ]
    read = [(1, "invoke", "read", None, 3), (1, "ok", "read", 1, 4)]
    assert ":5: the timestamp" in verdict(tmp_path, objects(*writes, *read))
    assert verdict(tmp_path, objects(*writes, *read), "--event-order", "time") == "linearizable"
    assert assumptions(tmp_path, objects(*writes, *read), "--event-order", "lines") == ""
    indexed = "\n".join(objects(event, index=index) for index, event in enumerate([*writes, *read]))
    assert assumptions(tmp_path, indexed) == ""
    assert "timestamp" in verdict(tmp_path, operations("0 write 1"), "--event-order", "time")
    in_order = sorted([*writes, *read], key=lambda event: event[-1])
    assert verdict(tmp_path, objects(*in_order)) == "linearizable"
    assert verdict(tmp_path, objects(*writes, *((*event[:-1], 9) for event in read))) == "not linearizable"
    jitter = [
        (0, "invoke", "write", 1, 1),
        (0, "ok", "write", 1, 4),
        (1, "invoke", "read", None, 3),
        (1, "ok", "read", 1, 5),
    ]
    assert verdict(tmp_path, objects(*jitter)) == "linearizable"
    assert verdict(tmp_path, objects(*jitter[:3], (1, "ok", "read", 7, 5))) == "not linearizable"


def test_two_histories_in_one_file_are_refused(tmp_path: Path) -> None:
    first, second = operations("0 write 1"), operations("0 read nil")
    begins = "INFO jepsen.core - Relative time begins now\n"
    assert mentions(verdict(tmp_path, f"{begins}{first}\n{begins}{second}"), ":4:", "second run")
    event = "{:process 0, :type :%s, :f :%s, :value %s, :time %d, :index %d}"
    runs = [
        (event % ("invoke", f, value, 5, 0), event % ("ok", f, value, 6, 1))
        for f, value in (("write", 1), ("read", "nil"))
    ]
    assert mentions(verdict(tmp_path, "\n".join(f"[{a} {b}]" for a, b in runs)), ":2:", "second history")
    assert mentions(verdict(tmp_path, "\n".join(a + "\n" + b for a, b in runs)), ":3: index 0", 1)
    without = "\n".join(a + "\n" + b for a, b in runs).replace(":index", ":place")
    assert ":3: process 0" in verdict(tmp_path, without)


def test_numbers_and_strings_differ(tmp_path: Path) -> None:
    assert '1, "1"' in assumptions(tmp_path, operations("0 write 1", '0 read "1"'))
    assert "types" in assumptions(tmp_path, operations("0 write 1.5", "0 write 2", '0 read "2.0"'))
    assert verdict(tmp_path, operations("0 write 1", '0 read "2"')) == "not linearizable"
    assert "types" in assumptions(tmp_path, operations("0 write :a", '0 read "a"'))
    assert "types" in assumptions(tmp_path, operations("0 write true", '0 read "true"'))
    assert "types" in assumptions(tmp_path, operations('0 write "1"', "0 cas [1 2]"))


def test_internal_error_exits_with_status_4(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file = tmp_path / "history"
    file.write_text(operations("0 write 1"), encoding="utf-8")
    monkeypatch.setattr("sys.argv", ["consensus-bench", "check-history", str(file)])
    monkeypatch.setattr("consensus_bench.cli.check_history.check_history", lambda **_: [][0])
    with pytest.raises(SystemExit) as stop:
        main()
    assert stop.value.code == 4


def test_numbers_of_any_length_are_compared(tmp_path: Path) -> None:
    long = "9" * 5_000
    assert verdict(tmp_path, operations(f"0 write {long}", f"0 read {long}")) == "linearizable"
    assert verdict(tmp_path, operations(f"0 write {long}", f"0 read {long}1")) == "not linearizable"
    event = {"process": 0, "type": "invoke", "f": "write", "value": "long"}
    assert "cannot be read" in verdict(tmp_path, json.dumps(event).replace('"long"', long))


@pytest.mark.parametrize(
    "cut",
    [
        "[{:process 0 :type :invoke :f :write :value 1}\n {:process 0 :type :ok :f :wri",
        '[{"process": 0, "type": "invoke", "f": "write", "value": 1},\n {"process": 0, "type": "o',
        "0 :invoke :write 1\n0 :ok :write 1\n0 :invoke :read nil\n0 :ok :read",
        "0 :invoke :write 1\n0 :ok :write 1\n0 :invoke :read nil\n0 :ok",
    ],
)
def test_truncated_event_is_rejected(tmp_path: Path, cut: str) -> None:
    assert verdict(tmp_path, cut).startswith((":2: ", ":4: "))


def test_named_clients_are_checked_and_the_nemesis_is_skipped(tmp_path: Path) -> None:
    named = [("writer", "invoke", "write", 1), ("writer", "ok", "write", 1), ("nemesis", "info", "kill", None)]
    assert (
        verdict(tmp_path, objects(*named, ("reader", "invoke", "read", None), ("reader", "ok", "read", 1)))
        == "linearizable"
    )


def test_lists_are_values_unless_all_operations_have_keys(tmp_path: Path) -> None:
    assert verdict(tmp_path, operations("0 read nil", "0 write [1 2]", "0 read [1 2]")) == "linearizable"
    assert verdict(tmp_path, operations("0 read nil", "0 write [1 2]", "0 read [1 3]")) == "not linearizable"
    invoked = (
        '{:process 0 :type :invoke :f :cas :value ["k" "a" "b"]}{:process 0 :type :ok :f :cas :value ["k" "a" "b"]}'
    )
    written = '{:process 0 :type :invoke :f :write :value ["k" "a"]}{:process 0 :type :ok :f :write :value ["k" "a"]}'
    assert verdict(tmp_path, written + invoked) == "linearizable"
    assert verdict(tmp_path, written + written + invoked + invoked) == "not linearizable"


@pytest.mark.parametrize("name", ["time", "timestamp", "ts", "at", "time_ns"])
@pytest.mark.parametrize("form", ["2026-01-01T00:00:0{}.5Z", "2026-01-01 00:00:0{}", "{}000"])
def test_concatenated_histories_with_timestamps_are_ambiguous(tmp_path: Path, name: str, form: str) -> None:
    """The read is between the writes by timestamp, but after them in the file."""
    events = [(0, "write", 1, 1), (0, "write", 2, 5), (1, "read", 1, 3)]
    lines = [
        objects(
            (process, type_, f, value if type_ == "ok" or f == "write" else None), **{name: form.format(at + later)}
        )
        for process, f, value, at in events
        for later, type_ in enumerate(("invoke", "ok"))
    ]
    assert ":5: the timestamp" in verdict(tmp_path, "\n".join(lines))


@pytest.mark.parametrize("name", ["k", "register", "register_id", "object"])
def test_key_field_aliases(tmp_path: Path, name: str) -> None:
    events = [("write", 1, "x"), ("write", 2, "y"), ("read", 1, "x")]
    lines = [
        objects((0, type_, f, value if type_ == "ok" or f == "write" else None), **{name: key})
        for f, value, key in events
        for type_ in ("invoke", "ok")
    ]
    assert verdict(tmp_path, "\n".join(lines)) == "linearizable"


@pytest.mark.parametrize("form", ["2026-01-01 00:00:0{},250{{GMT}}\tINFO\t[worker] ", "2026-01-01T00:00:0{}Z "])
def test_log_prefixes_provide_timestamps(tmp_path: Path, form: str) -> None:
    """Client 0 writes 1 and later 2; client 1, whose log is appended, reads 1 in between."""
    events = [(0, "write", 1, 1), (0, "write", 2, 5), (1, "read", 1, 3)]
    lines = [
        f"{form.format(at + later)}{process} :{type_} :{f} {'nil' if (f, type_) == ('read', 'invoke') else value}"
        for process, f, value, at in events
        for later, type_ in enumerate(("invoke", "ok"))
    ]
    assert ":5: the timestamp" in verdict(tmp_path, "\n".join(lines))
    assert verdict(tmp_path, "\n".join(sorted(lines))) == "linearizable"


@pytest.mark.parametrize("mark", ["; ", "# ", "#", "//", "-- "])
def test_commented_events_are_ignored(tmp_path: Path, mark: str) -> None:
    for form in (operations, lambda *each: objects(*_events(*each))):
        out = "".join(f"{mark}{line}\n" for line in form("0 write 2").splitlines())
        assert verdict(tmp_path, f"{form('0 write 1')}\n{out}{form('0 read 1')}") == "linearizable"
        assert verdict(tmp_path, f"{out}{form('0 write 1')}\n{form('0 read 1')}") == "linearizable"


def _events(*each: str) -> list[tuple[object, ...]]:
    return [
        (int(process), type_, f, None if (f, type_) == ("read", "invoke") else int(value))
        for process, f, value in (operation.split(" ") for operation in each)
        for type_ in ("invoke", "ok")
    ]


def test_strings_with_spaces_must_be_quoted(tmp_path: Path) -> None:
    """If unquoted strings were accepted, only their first words would be compared."""
    history = operations("0 write a b", "0 write a c", "0 read a b")
    assert ":1: unexpected 'b'" in verdict(tmp_path, history)


def test_without_timestamps_line_order_is_assumed(tmp_path: Path) -> None:
    logs = operations("0 write 1", "0 write 2", "0 write 3", "1 read 1", "1 read 2", "1 read 3")
    assert "line order" in assumptions(tmp_path, logs)
    mixed = operations("0 write 1", "1 read 1", "0 write 2", "0 write 3", "1 read 2", "1 read 3")
    assert verdict(tmp_path, mixed) == "not linearizable"


def test_invalid_timestamp_is_rejected(tmp_path: Path) -> None:
    assert mentions(verdict(tmp_path, objects((0, "invoke", "write", 1, "1.5s"))), "time", "'1.5s'")


def test_key_may_be_omitted_from_the_completion_but_not_nested_in_a_value(tmp_path: Path) -> None:
    keyed = objects((0, "invoke", "write", 1), key="x") + "\n" + objects((0, "ok", "write", 1))
    assert verdict(tmp_path, keyed) == "linearizable"
    assert ":key" in verdict(tmp_path, objects((0, "invoke", "write", {"key": "x", "value": 1})))


@pytest.mark.parametrize("name", ["name", "tenant", "consistency", "result"])
@pytest.mark.parametrize("form", [objects, maps])
def test_assumptions_list_ignored_fields(tmp_path: Path, name: str, form: Callable[..., str]) -> None:
    """The ignored field actually holds the key."""
    lines = [
        form(*_events(event), **{name: key})
        for event, key in (("0 write 1", "x"), ("0 write 2", "y"), ("0 read 1", "x"))
    ]
    assert f'"{name}"' in assumptions(tmp_path, "\n".join(lines))
    assert verdict(tmp_path, "\n".join(lines[:2])) == "linearizable"


def test_unrelated_fields_do_not_hide_a_violation(tmp_path: Path) -> None:
    stale = _events("0 write 1", "0 write 2", "0 read 1")
    for name in ("node", "latency_ms", "op-index", "client", "run"):
        assert verdict(tmp_path, objects(*stale, **{name: 3})) == "not linearizable"
    numbered = (objects(event, id=number) for number, event in enumerate(stale))
    assert verdict(tmp_path, "\n".join(['{"model": "register"}', *numbered])) == "not linearizable"


@pytest.mark.parametrize("name", ["err", "exception", "reason", "message"])
def test_error_and_result_field_aliases(tmp_path: Path, name: str) -> None:
    failed = [objects((0, "invoke", "write", 1)), objects((0, "fail", "write", 1), **{name: "timeout"})]
    read = [objects((0, "invoke", "read")), json.dumps({"client": 0, "type": "ok", "op": "read", "result": 1})]
    assert verdict(tmp_path, "\n".join(failed + read), "--indeterminate", "timeout") == "linearizable"


@pytest.mark.parametrize("name", ["c0", "client-0", "[0]", "w.0"])
def test_clients_in_a_log_have_numbers_or_names(tmp_path: Path, name: str) -> None:
    history = operations(f"{name} write 1", "1 read 1")
    assert verdict(tmp_path, history) == "linearizable"
    assert verdict(tmp_path, f"{history}\n{operations(f'{name} write 2', '1 read 1')}") == "not linearizable"


@pytest.mark.parametrize("response", [":timeout", ":error", '"connection refused"'])
def test_assumptions_mention_an_error_returned_as_a_value(tmp_path: Path, response: str) -> None:
    assert response in assumptions(tmp_path, operations("0 write 1", f"0 read {response}", "0 read 1"))
    assert verdict(tmp_path, operations("0 write 1", f"0 read {response}", "0 read 2")) == "not linearizable"
    assert verdict(tmp_path, operations('0 write "a"', '0 read "b"')) == "not linearizable"


@pytest.mark.parametrize(("f", "response"), [("read", None), ("write", 2)])
def test_an_ok_completion_with_an_error_counts_as_success(tmp_path: Path, f: str, response: int | None) -> None:
    ok_with_error = [maps((0, "invoke", f, response)), maps((0, "ok", f, response), error="timeout")]
    history = [maps(*_events("0 write 1")), *ok_with_error, maps(*_events("0 read 1"))]
    assert "(line 4)" in assumptions(tmp_path, "\n".join(history))


@pytest.mark.parametrize(("response", "value"), [("true", 2), ("[1 2]", 2), ("nil", 2), ("false", 1)])
def test_cas_may_return_a_boolean(tmp_path: Path, response: str, value: int) -> None:
    history = operations("0 write 1") + f"\n0 :invoke :cas [1 2]\n0 :ok :cas {response}\n"
    assert verdict(tmp_path, history + operations(f"0 read {value}")) == "linearizable"
    assert verdict(tmp_path, history + operations(f"0 read {3 - value}")) == "not linearizable"


@pytest.mark.parametrize("process", ["#1", "(1)", ":c1", '"c1"'])
def test_unparsed_operation_makes_a_violation_inconclusive(tmp_path: Path, process: str) -> None:
    history = operations("0 write 1", "1 write 2", "0 read 2").replace("1 :", f"{process} :")
    assert ":3: cannot parse" in verdict(tmp_path, history)


def test_assumptions_mention_keys_of_different_types(tmp_path: Path) -> None:
    for key, more, examples in ((1, {"key": "1"}, '1, "1"'), ("x", {}, '"x", nil')):
        written = objects(*_events("0 write 1", "0 write 2"), key=key)
        read = objects(*_events("0 read 2"), **more)
        assert examples in assumptions(tmp_path, f"{written}\n{read}")


def test_maps_in_a_log_need_no_commas(tmp_path: Path) -> None:
    lines = maps(*_events("0 write 1", "0 read 1")).replace(",", "").splitlines()
    assert verdict(tmp_path, "\n".join(f"INFO - {line}" for line in lines)) == "linearizable"


def test_line_order_breaks_ties_between_timestamps(tmp_path: Path) -> None:
    events = [*_events("0 write 1"), (1, "invoke", "read", None), (1, "ok", "read", None)]

    def at(*times: int) -> str:
        return objects(*(e + (t,) for e, t in zip(events, times, strict=True)))

    assert "--event-order time" in assumptions(tmp_path, at(1, 2, 2, 3))
    assert verdict(tmp_path, at(1, 2, 2, 3), "--event-order", "time") == "linearizable"
    assert "--event-order" not in assumptions(tmp_path, at(1, 2, 3, 4))


@pytest.mark.parametrize(
    "error", [":connect-timeout", ":unknown-leader", "java.net.UnknownHostException: n1", '[:indefinite "EOF"]']
)
def test_fail_is_definite_unless_its_error_is_declared_indeterminate(tmp_path: Path, error: str) -> None:
    failed = f"{operations('0 write 4')}\n0 :invoke :write 5\n0 :fail :write 5 {error}\n"
    seen = failed + operations("0 read 5")
    assert error in assumptions(tmp_path, seen)
    assert verdict(tmp_path, seen, "--indeterminate", "timeout|unknown|eof") == "linearizable"
    assert verdict(tmp_path, seen, "--indeterminate", "reset") == "not linearizable"
    assert verdict(tmp_path, failed + operations("0 read 4")) == "linearizable"
    assert assumptions(tmp_path, failed + operations("0 read 6")) == ""
    assert "regular expression" in verdict(tmp_path, seen, "--indeterminate", "(")


@pytest.mark.parametrize("repeats", [1, 3], ids=["general parser", "fast path"])
@pytest.mark.parametrize("error", ["nil", '""', "false"])
@pytest.mark.parametrize("event", ["{:process 0 :type :%s :f :%s :value %s :error %s}\n", "0 :%s :%s %s %s\n"])
def test_an_empty_error_is_no_error(tmp_path: Path, event: str, error: str, repeats: int) -> None:
    def pair(type_: str, f: str, value: str) -> str:
        return event % ("invoke", f, "nil" if f == "read" else value, error) + event % (type_, f, value, error)

    written = pair("ok", "write", "4")
    seen = written + pair("fail", "write", "5") * repeats + pair("ok", "read", "5")
    assert assumptions(tmp_path, seen, "--indeterminate", ".") == ""
    assert assumptions(tmp_path, written + pair("fail", "cas", "[4 5]") * repeats, "--fail", "compare-failed") == ""


def test_a_read_of_nil_after_a_write_is_a_violation_unless_it_is_ignored(tmp_path: Path) -> None:
    lost = operations("0 write 1", "0 read nil")
    assert "--ignore-nil-reads" in assumptions(tmp_path, lost)
    assert verdict(tmp_path, lost, "--ignore-nil-reads") == "linearizable"


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("1", "1.0"),
        ("[1.0]", "[1]"),
        ("1.5", "1.5M"),
        ("0.10000000000000000001M", "0.1M"),
        (r"\"", r"\;"),
        (r'"\b"', r'"\f"'),
    ],
)
def test_distinct_edn_values_do_not_hide_a_stale_read(tmp_path: Path, old: str, new: str) -> None:
    for read, expected in ((old, "not linearizable"), (new, "linearizable")):
        assert verdict(tmp_path, operations(f"0 write {old}", f"0 write {new}", f"0 read {read}") + "\n") == expected


@pytest.mark.parametrize(("x", "y"), [("[1 5]", "[2 6]"), ('{"x" 1}', '{"y" 2}'), ("x=1", "y=2")])
def test_keys_are_not_guessed_from_values(tmp_path: Path, x: str, y: str) -> None:
    assert "one register" in assumptions(tmp_path, operations(f"0 write {x}", f"0 write {y}", f"0 read {x}"))


@pytest.mark.parametrize(("type_", "value"), [("ok", 3), ("ok", None), ("fail", 3), ("info", 3)])
def test_a_completion_on_another_key_is_refused_with_both_keys(tmp_path: Path, type_: str, value: int | None) -> None:
    history = objects((0, "invoke", "write", 3), key="x") + "\n" + objects((0, type_, "write", value), key="X")
    assert re.match(r':2: .*"x".*"X"', verdict(tmp_path, history))


@pytest.mark.parametrize("depth", [101, 50_000])
@pytest.mark.parametrize(
    "form", ["0 :invoke :write %s", "{:process 0 :type :invoke :value %s}", '{"op": "put", "start": 1, "value": %s}']
)
def test_deep_nesting_is_refused(tmp_path: Path, form: str, depth: int) -> None:
    assert "100 levels" in verdict(tmp_path, form % ("[" * depth + "]" * depth))
