"""Replies to clients in random runs, the model checker and traces."""

import json

import pytest
from early_responders import Ack, DirectAcks, spec
from msgspec.structs import replace

from consensus_bench.checking.explorer.bounds import Bounds
from consensus_bench.checking.explorer.campaign import explore
from consensus_bench.checking.explorer.prefix import prefix_of
from consensus_bench.checking.explorer.properties import PROPERTIES
from consensus_bench.checking.explorer.search import Search
from consensus_bench.checking.harness.in_simulator import replay_in_simulator
from consensus_bench.checking.harness.manual import ManualNetwork, ViolationFound
from consensus_bench.checking.harness.replay import rerun
from consensus_bench.checking.harness.replies import Reply, completions
from consensus_bench.checking.harness.trace import read_trace, write_trace
from consensus_bench.checking.random_runs import Episodes, Scheduler, ScheduleViolated, run_seeds
from consensus_bench.checking.random_runs.recorder import execution_of
from consensus_bench.contract import Cluster, Command, ConfigError, Context, Options, PropertyViolated
from consensus_bench.contract.registry import find_protocol
from consensus_bench.verification.acknowledged import ACKNOWLEDGED

ONE_TERM = Bounds(commands=1, first_leader=0, timeouts=0, depth=6)
SWAP = Command(1, 1, "swap", "x", 1)


def violation(name, style, seeds=range(20)):
    with pytest.raises(ScheduleViolated) as raised:
        run_seeds(spec(name), seeds, style=style)
    return raised.value


@pytest.fixture(scope="module")
def found():
    return explore(spec("CorrectsItself"), ONE_TERM).trace


@pytest.mark.parametrize("kind", ["put", "swap", "noop"])
def test_only_a_get_can_be_read(kind):
    with pytest.raises(PropertyViolated) as raised:
        Context().read(Command(1, 1, kind, "x", 1))
    assert raised.value.name == "validity"


@pytest.mark.parametrize(
    ("name", "violated"),
    [
        ("ReadsWrites", "validity"),
        ("ReadsACopy", "validity"),
        ("Undeclared", "own invariants"),
        ("RepliesNone", "own invariants"),
    ],
)
def test_every_checker_rejects_a_misuse_of_the_contract(name, violated):
    assert violation(name, Episodes).name == violation(name, Scheduler).name == violated
    assert explore(spec(name), ONE_TERM).trace.violation.property == violated


def test_a_response_to_a_forged_get_completes_no_write():
    trace = explore(spec("AnswersACopy"), ONE_TERM).trace
    assert trace.violation.property == replay_in_simulator(trace).violation.property == "validity"
    clients = Episodes(find_protocol(spec("AnswersACopy")), Options(), 3, 1).clients
    request = clients.new_request(0, reads=0)
    clients.record_response(0, replace(request.command, kind="get"), None, 1)
    assert clients.open == [request]


def test_both_drivers_find_a_write_that_is_overtaken_after_its_response():
    lost, later = Command(1, 1, "put", "x", 1), Command(2, 1, "put", "x", 2)
    network = ManualNetwork(spec("LeaderAlone"), commands=[lost, later])
    network.fire(0, "election")
    network.exchange((0, 1, 2))
    network.submit(0, lost)
    network.respond(lost)
    network.fire(1, "election")
    network.exchange((1, 2))
    network.submit(1, later)
    with pytest.raises(ViolationFound):
        network.exchange((1, 2))
    trace = network.trace()
    assert trace.violation.property == replay_in_simulator(trace).violation.property == ACKNOWLEDGED


def test_a_client_can_hold_any_reply_of_each_replica():
    first, second = Reply(0, SWAP, Ack(1, True), 5), Reply(1, SWAP, Ack(2, True), 6)
    sent = [first, second, Reply(2, SWAP, Ack(1, False), None), Reply(2, SWAP, Ack(2, False), None)]
    ways = list(completions(DirectAcks, sent, Cluster(3), Options()))
    assert ways[:2] == [(first, (first, sent[2])), (second, (second, sent[3]))]
    assert not list(completions(DirectAcks, [first, second], Cluster(3), Options()))


@pytest.mark.parametrize("style", [Episodes, Scheduler])
def test_a_correct_protocol_passes_random_runs(style):
    assert run_seeds(spec("DirectAcks"), [1], style=style).answers > 0


@pytest.mark.parametrize("style", [Episodes, Scheduler])
def test_random_runs_lose_and_delay_replies(style):
    assert violation("CorrectsItself", style).name in (ACKNOWLEDGED, "linearizability")


def test_a_write_that_no_replica_stores_is_missed_at_the_end():
    run = Episodes(find_protocol(spec("RepliesAndForgets")), Options(), 3, 1)
    run.quiet_steps = 500
    run.world.start()
    with pytest.raises(PropertyViolated) as raised:
        run.settle()
    assert raised.value.name == ACKNOWLEDGED


def test_the_storyline_loses_a_write_that_only_the_responder_has():
    lost = 0
    for seed in range(10):
        run = Episodes(find_protocol(spec("LeaderAlone")), Options(), 3, seed)
        run.world.start()
        run._crash_at_response()
        try:
            run.check_writes(is_final=False)
        except PropertyViolated:
            lost += 1
    assert lost >= 3


@pytest.mark.slow
def test_a_failed_run_becomes_a_trace():
    trace = execution_of(violation("LeaderAlone", Episodes)).trace(spec("LeaderAlone"))
    assert trace.violation.property in (ACKNOWLEDGED, "linearizability")
    assert {len(step.received) for step in trace.steps if step.kind == "response"} == {1}


def test_the_model_checker_completes_commands_by_their_replies():
    report = explore(spec("DirectAcks"), ONE_TERM)
    assert report.trace is None
    assert "a client is answered" in report.reached


def test_the_model_checker_loses_replies(found):
    last = found.steps[-1]
    assert (found.violation.property, last.kind, last.replica) == ("linearizability", "response", 0)
    assert [reply.result for reply in last.received] == [last.answered[0].command.value, None]


@pytest.mark.slow
@pytest.mark.xslow
def test_the_model_checker_computes_speculative_results():
    bounds = Bounds(first_leader=0, timeouts=0, depth=10)
    assert explore(spec("IgnoresUncommitted"), bounds).trace.violation is not None
    assert explore(spec("DirectAcks"), bounds).trace is None


def test_a_manual_client_responds_once_the_replies_suffice():
    network = ManualNetwork(spec("DirectAcks"), commands=[SWAP], strict=True)
    network.fire(0, "election")
    network.exchange((0, 1, 2))
    network.submit(0, SWAP)
    with pytest.raises(ConfigError, match="do not complete"):
        network.respond(SWAP)
    network.deliver(0, 2, "Append")
    network.respond(SWAP)
    steps = network.trace().steps
    assert [reply.source for reply in steps[-1].received] == [0, 2]
    assert not any(SWAP in step.executed for step in steps)


def test_a_trace_with_replies_is_saved_and_replayed_in_both_drivers(found, tmp_path):
    write_trace(tmp_path / "trace.json", found)
    trace = read_trace(tmp_path / "trace.json")
    again = rerun(trace, find_protocol(trace.protocol))
    assert (again.divergence, again.execution.violation) == ("", found.violation)
    replayed = replay_in_simulator(trace)
    assert (replayed.violation.property, replayed.differences) == ("linearizability", ())


def test_the_corrected_protocol_cannot_take_the_response(found):
    again = rerun(found, DirectAcks)
    assert (again.missed, again.execution.violation) == (1, None)


def test_a_search_continues_with_the_replies_of_its_prefix(found):
    protocol = find_protocol(found.protocol)
    prefix = prefix_of(found, protocol, found.length - 1)
    result = Search(protocol, Options(), ONE_TERM, (PROPERTIES["linearizability"],), prefix).run()
    assert (result.violation[0], result.depth) == ("linearizability", 1)
    with pytest.raises(ConfigError, match="already violates linearizability"):
        Search(protocol, Options(), ONE_TERM, (PROPERTIES["linearizability"],), prefix_of(found, protocol)).run()


@pytest.mark.parametrize(
    ("field", "value"), [("answered", []), ("step", 0), ("step", 99), ("source", 7), ("result", 42)]
)
def test_an_inconsistent_response_is_rejected(found, tmp_path, field, value):
    write_trace(path := tmp_path / "trace.json", found)
    data = json.loads(path.read_text())
    last = data["steps"][-1]
    (last if field in last else last["received"][0])[field] = value
    path.write_text(json.dumps(data))
    with pytest.raises(ConfigError, match=f"step {last['number']} "):
        read_trace(path)
