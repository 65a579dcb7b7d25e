"""Searches that start after a prefix of a recorded trace."""

from typing import Any

import msgspec
import pytest
from checking_helpers import MUTANTS, WRITE, raft_trace, with_step
from text_checks import in_order

from consensus_bench.checking.explorer.bounds import Bounds
from consensus_bench.checking.explorer.campaign import explore
from consensus_bench.checking.explorer.walks import Plan
from consensus_bench.checking.harness.events import Event
from consensus_bench.checking.harness.execution import Execution
from consensus_bench.checking.harness.trace import Trace, TraceStep, read_trace
from consensus_bench.checking.report.model_check import step_lines
from consensus_bench.contract import Cluster, ConfigError
from consensus_bench.contract.registry import find_protocol, make_options


@pytest.fixture(scope="module")
def counterexample() -> Trace:
    """A counterexample in which two leaders commit different commands in one slot."""
    return read_trace(MUTANTS / "executions" / "multi-paxos-AcceptsWithoutPromising.json")


@pytest.mark.slow
@pytest.mark.xslow
def test_a_search_completes_a_truncated_counterexample(counterexample: Trace) -> None:
    after = counterexample.length - 5
    bounds = Bounds(proposers=3, requests="anywhere", ballots=1, timeouts=1, timers=("election",), states=25_000)
    report = explore(counterexample.protocol, bounds, after=(counterexample, after))
    assert report.trace is not None and report.trace.violation is not None
    assert report.trace.violation.property == "agreement"
    assert report.trace.length == counterexample.length
    assert list(step_lines(report.trace))[:10] == list(step_lines(counterexample))[:10]
    control = explore("multi-paxos", bounds, after=(counterexample, after))
    assert control.trace is None


def test_a_prefix_does_not_count_against_the_bounds(counterexample: Trace) -> None:
    """The prefix alone has more timeouts and ballots than the bounds allow."""
    assert any(step.kind == "timer" for step in counterexample.steps)
    report = explore(
        "multi-paxos", Bounds(ballots=1, timeouts=0, states=500), after=(counterexample, counterexample.length - 5)
    )
    assert report.states >= 500


@pytest.mark.slow
def test_random_walks_start_after_the_prefix(counterexample: Trace) -> None:
    report = explore(
        counterexample.protocol,
        Bounds(proposers=3, requests="anywhere", ballots=1, timeouts=0),
        walks=Plan(400, 12, 1, jobs=1),
        after=(counterexample, counterexample.length - 2),
    )
    assert report.trace is not None
    assert report.trace.length <= counterexample.length


def test_an_unusable_prefix_is_rejected(counterexample: Trace) -> None:
    with pytest.raises(ConfigError, match=in_order("raft", "message", "Prepare")):
        explore(
            "raft", Bounds(), {}, after=(msgspec.structs.replace(counterexample, options={}), counterexample.length)
        )
    with pytest.raises(ConfigError, match="step 15 is impossible"):
        explore("multi-paxos", Bounds(), after=(counterexample, 15))
    with pytest.raises(ConfigError, match="already violates agreement"):
        explore(counterexample.protocol, Bounds(), after=(counterexample, counterexample.length))


def test_a_prefix_cannot_deliver_an_unsent_message() -> None:
    """The vote request waits for a write that never completes."""
    trace = raft_trace(Event("timer", 0, "election"))
    message = next(e for e in trace.messages if (e.source, e.to) == (0, 1))
    delivery = TraceStep(number=len(trace.steps) + 1, kind="deliver", replica=1, text="", message=message.number)
    longer = msgspec.structs.replace(trace, steps=(*trace.steps, delivery), length=2)
    assert explore("raft", Bounds(states=10), after=(longer, 2)).states > 1
    lagging = with_step(longer, 4, durable=False)
    with pytest.raises(ConfigError, match="step 2 is impossible"):
        explore("raft", Bounds(states=10), after=(lagging, 2))


@pytest.mark.parametrize("changes", [{"damage": ("nonsense",)}, {"damage": (9, 10)}])
def test_a_prefix_cannot_damage_a_missing_record(changes: dict[str, Any]) -> None:
    trace = raft_trace(Event("timer", 0, "election"), Event("crash", 0))
    bad = with_step(trace, trace.steps[-1].number, **changes)
    with pytest.raises(ConfigError, match="step 2 is impossible"):
        explore("raft", Bounds(), after=(bad, 2))


def epaxos_trace(clock_ns):
    """Replica 1 receives a PreAccept whose sequence number is the clock reading of its sender."""
    epaxos = find_protocol("epaxos")
    execution = Execution(epaxos, make_options(epaxos, {}, 3), Cluster(3), [WRITE])
    execution.start()
    execution.take(Event("request", 0, WRITE, clock_ns=clock_ns))
    execution.take(Event("deliver", 1, (0, execution.messages[0])))
    return execution.trace("epaxos", {}, None)


def test_a_prefix_that_depends_on_a_clock_is_rejected_with_the_cause() -> None:
    assert explore("epaxos", Bounds(states=10), after=(epaxos_trace(0), 2)).states > 1
    assert explore("epaxos", Bounds(states=10), after=(epaxos_trace(5_000), 1)).states > 1
    with pytest.raises(ConfigError, match=in_order("step 2", "clocks")):
        explore("epaxos", Bounds(states=10), after=(epaxos_trace(5_000), 2))


def test_a_prefix_cannot_submit_an_unknown_command() -> None:
    trace = msgspec.structs.replace(raft_trace(Event("request", 0, WRITE)), commands=())
    with pytest.raises(ConfigError, match="step 1 is impossible"):
        explore("raft", Bounds(), after=(trace, 1))


def test_delayed_self_addressed_messages_need_the_network_mode() -> None:
    late = raft_trace(Event("timer", 0, "election"), Event("timer", 1, "election"), own_at_once=False)
    own = next(e for e in late.messages if e.source == e.to == 0)
    delivery = TraceStep(number=len(late.steps) + 1, kind="deliver", replica=0, text="", message=own.number, own=True)
    late = msgspec.structs.replace(late, steps=(*late.steps, delivery))
    with pytest.raises(ConfigError, match="--own-messages network"):
        explore("raft", Bounds(), after=(late, 2))
    assert explore("raft", Bounds(own_messages="network", states=10), after=(late, 2)).states > 1
