"""Helpers shared by the tests of the checkers."""

from collections.abc import Iterable, Sequence
from itertools import product
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import msgspec
import pytest

from consensus_bench.checking.harness.events import Event
from consensus_bench.checking.harness.execution import Execution
from consensus_bench.checking.harness.replay import replay
from consensus_bench.checking.harness.trace import Trace, read_trace
from consensus_bench.checking.random_runs import ScheduleViolated, run_seeds
from consensus_bench.contract import Cluster, Command
from consensus_bench.contract.registry import find_protocol, make_options
from consensus_bench.protocols.raft import Raft

ROOT = Path(__file__).parents[2]
MUTANTS = ROOT / "tests" / "mutants"
PLAIN = {"pre_vote": False, "check_quorum": False}
WRITE = Command(0, 1, "swap", "x", 1)


def raft_trace(*events: Event, own_at_once: bool = True) -> Trace:
    execution = Execution(Raft, make_options(Raft, PLAIN, 3), Cluster(3), (WRITE,), own_at_once)
    execution.start()
    for event in events:
        execution.take(event)
    return execution.trace("raft", PLAIN, None)


def as_version_2(trace: Trace) -> Trace:
    """Store ``trace`` without its typed values, and read it again."""
    data = msgspec.to_builtins(trace) | {"version": 2}
    data.pop("decides", None)
    with TemporaryDirectory() as folder:
        (file := Path(folder, "trace.json")).write_bytes(msgspec.json.encode(data))
        return read_trace(file)


def with_step(trace: Trace, number: int, **changes: Any) -> Trace:
    """Return ``trace`` with some fields of one step replaced."""
    steps = [msgspec.structs.replace(s, **changes) if s.number == number else s for s in trace.steps]
    return msgspec.structs.replace(trace, steps=tuple(steps))


def assert_confirmed(trace: Trace) -> None:
    """Assert that the harness finds the trace's violation too, independently of the model checker."""
    protocol = find_protocol(trace.protocol)
    execution = replay(trace, protocol, make_options(protocol, trace.options, trace.replicas))
    assert trace.violation is not None and execution.violation == trace.violation


def mutant(name: str, protocol: str = "basic_paxos") -> str:
    """Return the ``file:Class`` name of a mutant."""
    return f"{MUTANTS / protocol}_mutants.py:{name}"


def violation_in(protocol: Any, seed: int, **arguments: Any) -> ScheduleViolated | None:
    """Return the violation in one random run, if any."""
    try:
        run_seeds(protocol, [seed], **arguments)
    except ScheduleViolated as violated:
        return violated
    return None


def slow(*values: Any) -> Any:
    """A parameter set in the slow tier."""
    return slow_if(True, *values)


def slow_if(condition: bool, *values: Any) -> Any:
    """A parameter set that is in the slow tier if ``condition`` holds."""
    return pytest.param(*values, marks=[pytest.mark.slow] if condition else [])


def slow_except(values: Iterable[Any], *fast: Any) -> list[Any]:
    """The values of one parameter, of which only ``fast`` are in the fast tier."""
    return [slow_if(value not in fast, value) for value in values]


def diagonal(*axes: Sequence[Any]) -> list[Any]:
    """All combinations as parameter sets. The fast tier has just enough of them to use each value once."""
    fast = [tuple(axis[turn % len(axis)] for axis in axes) for turn in range(max(map(len, axes)))]
    return [slow_if(values not in fast, *values) for values in product(*axes)]
