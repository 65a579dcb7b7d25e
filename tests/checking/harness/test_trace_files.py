"""Traces survive a round trip through a file, and malformed or diverging ones are rejected."""

from pathlib import Path
from typing import Any

import msgspec
import pytest
from checking_helpers import PLAIN, WRITE, mutant, raft_trace, with_step
from text_checks import in_order

from consensus_bench.checking.explorer.bounds import Bounds
from consensus_bench.checking.explorer.campaign import Report, explore
from consensus_bench.checking.harness.events import Event, NotEnabled
from consensus_bench.checking.harness.execution import Execution
from consensus_bench.checking.harness.replay import replay
from consensus_bench.checking.harness.trace import AdminCommand, Trace, TraceStep, read_trace, write_trace
from consensus_bench.checking.report.model_check import numbered_steps
from consensus_bench.contract import LOST, Cluster, ConfigError, HandOver
from consensus_bench.contract.registry import find_protocol, make_options
from consensus_bench.protocols.raft import Raft


@pytest.fixture(scope="module")
def report() -> Report:
    return explore(mutant("SkipsPhase1"), Bounds())


def replay_trace(trace: Trace) -> Any:
    protocol = find_protocol(trace.protocol)
    return replay(trace, protocol, make_options(protocol, trace.options, trace.replicas))


def test_a_stored_trace_replays(report: Report, tmp_path: Path) -> None:
    assert report.trace is not None
    write_trace(tmp_path / "trace.json", report.trace)
    read = read_trace(tmp_path / "trace.json")
    assert read == report.trace
    execution = replay_trace(read)
    assert execution.violation == report.trace.violation
    assert tuple(execution.steps) == report.trace.steps


def test_a_trace_does_not_replay_on_another_protocol(report: Report) -> None:
    assert report.trace is not None
    with pytest.raises(ConfigError, match=r"step \d+ .*replay.* raft"):
        replay_trace(msgspec.structs.replace(report.trace, protocol="raft", options={}))
    with pytest.raises(ConfigError, match=in_order("replay", "basic-paxos")):
        replay_trace(msgspec.structs.replace(report.trace, protocol="basic-paxos"))


def without(trace: Trace, number: int) -> Trace:
    """Return ``trace`` with one step removed and the others renumbered."""
    kept = [step for step in trace.steps if step.number != number]
    steps = tuple(msgspec.structs.replace(step, number=index) for index, step in enumerate(kept, 1))
    return msgspec.structs.replace(trace, steps=steps)


def test_a_trace_with_a_missing_step_is_rejected(report: Report, tmp_path: Path) -> None:
    assert report.trace is not None
    request = next(step.number for step in report.trace.steps if step.kind == "request")
    write_trace(tmp_path / "trace.json", without(report.trace, request))
    with pytest.raises(ConfigError):
        replay_trace(read_trace(tmp_path / "trace.json"))


@pytest.mark.parametrize("text", ["", "{}", "[1]", '{"protocol": 3}'])
def test_a_malformed_file_is_rejected(text: str, tmp_path: Path) -> None:
    (tmp_path / "trace.json").write_text(text)
    with pytest.raises(ConfigError, match=r"trace\.json: not a trace"):
        read_trace(tmp_path / "trace.json")


@pytest.mark.parametrize(
    ("changes", "cause"),
    [({"replicas": 300_000_000}, "replicas"), ({"replicas": 0}, "replicas"), ({"timer": {"a": 1}}, "timer")],
)
def test_an_inconsistent_trace_is_rejected(report: Report, changes: dict[str, Any], cause: str, tmp_path: Path) -> None:
    assert report.trace is not None
    trace = report.trace
    if "timer" in changes:
        first, *rest = trace.steps
        trace = msgspec.structs.replace(trace, steps=(msgspec.structs.replace(first, **changes), *rest))
    else:
        trace = msgspec.structs.replace(trace, **changes)
    write_trace(tmp_path / "trace.json", trace)
    with pytest.raises(ConfigError, match=cause):
        read_trace(tmp_path / "trace.json")


def test_a_protocol_message_is_not_an_admin_command() -> None:
    trace = raft_trace(Event("order", 0, HandOver(1)))
    bad = with_step(trace, 4, order=AdminCommand(kind="Vote", fields={"term": 1, "granted": True}))
    for use in (
        lambda: replay(bad, Raft, make_options(Raft, PLAIN, 3)),
        lambda: explore("raft", Bounds(), after=(bad, 1)),
    ):
        with pytest.raises(ConfigError, match=in_order("Vote", "admin")):
            use()


def test_a_trace_cannot_deliver_a_self_addressed_message_after_a_crash() -> None:
    execution = Execution(Raft, make_options(Raft, PLAIN, 3), Cluster(3), (WRITE,))
    execution.start()
    execution.take(Event("timer", 0, "election"))
    own = next(e.number for e in execution.envelopes if e.source == e.to == 0)
    execution.take(Event("crash", 0))
    trace = execution.trace("raft", PLAIN, None)
    late = TraceStep(number=len(trace.steps) + 1, kind="deliver", replica=0, text="", message=own, own=True)
    with pytest.raises(ConfigError, match="self-addressed"):
        replay(msgspec.structs.replace(trace, steps=(*trace.steps, late)), Raft, make_options(Raft, PLAIN, 3))


def test_a_step_cannot_send_an_unknown_message(tmp_path: Path) -> None:
    write_trace(tmp_path / "t.json", with_step(raft_trace(), 1, sent=(9,)))
    with pytest.raises(ConfigError, match=in_order("step 1", "unknown message")):
        read_trace(tmp_path / "t.json")


def test_only_a_delivery_names_a_message(tmp_path: Path) -> None:
    write_trace(tmp_path / "t.json", with_step(raft_trace(), 1, message=-1))
    with pytest.raises(ConfigError, match=in_order("step 1 (start)", "message -1")):
        read_trace(tmp_path / "t.json")


@pytest.mark.parametrize("changes", [{"to": 2}, {"step": 1}, {"fields": {"term": 9}}])
def test_undelivered_messages_are_compared_too(changes: dict[str, Any]) -> None:
    trace = raft_trace(Event("timer", 0, "election"))
    fields = trace.messages[0].fields
    changes = {name: {**fields, **value} if name == "fields" else value for name, value in changes.items()}
    messages = (msgspec.structs.replace(trace.messages[0], **changes), *trace.messages[1:])
    with pytest.raises(ConfigError, match=in_order("step 4", "raft", "message 1", "from", "trace")):
        replay(msgspec.structs.replace(trace, messages=messages), Raft, make_options(Raft, PLAIN, 3))


def test_a_crash_drops_self_addressed_messages() -> None:
    execution = Execution(Raft, make_options(Raft, PLAIN, 3), Cluster(3), (WRITE,), own_at_once=False)
    execution.start()
    execution.take(Event("timer", 0, "election"))
    own = next(m for m, e in zip(execution.messages, execution.envelopes, strict=True) if e.source == e.to == 0)
    execution.take(Event("crash", 0))
    with pytest.raises(NotEnabled):
        execution.take(Event("deliver", 0, (0, own)))


def test_damage_and_admin_commands_survive_a_round_trip(tmp_path: Path) -> None:
    execution = Execution(Raft, make_options(Raft, PLAIN, 3), Cluster(3, first_leader=0), (WRITE,))
    execution.start()
    execution.take(Event("order", 0, HandOver(2)))
    execution.take(Event("crash", 0, ("vote",), clock_ns=7))
    execution.take(Event("crash", 1, LOST))
    with pytest.raises(NotEnabled, match="no record of 9"):
        execution.take(Event("crash", 0, (9,)))
    trace = execution.trace("raft", PLAIN, None)
    write_trace(tmp_path / "t.json", msgspec.structs.replace(trace, steps=trace.steps[:-1]))
    again = replay(read_trace(tmp_path / "t.json"), Raft, make_options(Raft, PLAIN, 3))
    assert [step.text for step in again.steps] == [step.text for step in trace.steps[:-1]]
    assert again.servers[0].disk["vote"] == execution.servers[0].disk["vote"]


@pytest.mark.parametrize(
    ("field", "value", "cause"),
    [
        ("damage", 3, '"lost" or a list of keys'),
        ("damage", [{"a": 1}], '"lost" or a list of keys'),
        ("order", {"kind": "Dance", "fields": {}}, "has no message Dance"),
        ("order", None, "lacks its argument"),
    ],
)
def test_malformed_damage_and_admin_commands_are_rejected(tmp_path: Path, field: str, value: Any, cause: str) -> None:
    execution = Execution(Raft, make_options(Raft, PLAIN, 3), Cluster(3, first_leader=0), ())
    execution.start()
    execution.take(Event("order", 0, HandOver(2)))
    execution.take(Event("crash", 0))
    data = msgspec.to_builtins(execution.trace("raft", PLAIN, None))
    kind = "order" if field == "order" else "restart"
    next(step for step in data["steps"] if step["kind"] == kind)[field] = value
    (tmp_path / "t.json").write_bytes(msgspec.json.encode(data))
    with pytest.raises(ConfigError, match=cause):
        replay(read_trace(tmp_path / "t.json"), Raft, make_options(Raft, PLAIN, 3))


def test_steps_are_described_from_their_fields_and_not_from_the_stored_text(tmp_path: Path) -> None:
    timeout = Event("timer", 0, "election")
    vote_request = Event("deliver", 1, (0, raft_trace(timeout).messages[0].decode(Raft)))
    trace = raft_trace(
        timeout, vote_request, vote_request, Event("request", 0, WRITE), Event("order", 0, HandOver(2)),
        Event("crash", 0, ("vote",)), Event("crash", 1, LOST), Event("crash", 2),
    )  # fmt: skip
    steps = tuple(msgspec.structs.replace(step, text="older wording") for step in trace.steps)
    write_trace(tmp_path / "t.json", msgspec.structs.replace(trace, steps=steps))
    stored = read_trace(tmp_path / "t.json")
    assert tuple(replay_trace(stored).steps) == trace.steps
    assert [text for _, text in numbered_steps(stored)] == [step.text for step in trace.steps[3:]]
    assert [number for number, text in numbered_steps(stored) if "duplicate" in text] == [3]


def test_a_replay_compares_a_refusal_but_not_its_wording() -> None:
    trace = raft_trace(Event("order", 0, HandOver(1)))
    assert tuple(replay_trace(with_step(trace, 4, notes=("refused: older wording",))).steps) == trace.steps
    for notes in ((), ("elected",)):
        with pytest.raises(ConfigError, match="notes"):
            replay_trace(with_step(trace, 4, notes=notes))
