"""Replicas must agree on a command's dependencies too. The simulator, model checker and random runs all check this."""

from contextlib import nullcontext
from pathlib import Path
from typing import Any

import leaderless
import pytest

from consensus_bench.checking.explorer.bounds import Bounds
from consensus_bench.checking.explorer.campaign import explore
from consensus_bench.checking.harness.replay import replay
from consensus_bench.checking.random_runs import Episodes, Scheduler, ScheduleViolated, run_seeds
from consensus_bench.checking.random_runs.recorder import execution_of
from consensus_bench.checking.soak.run import run_scenario
from consensus_bench.checking.soak.scenarios import Fixed, draw
from consensus_bench.contract import NOOP, Command, PropertyViolated
from consensus_bench.verification import Verifier

A, B = Command(1, 1, "put", "x", 1), Command(2, 1, "put", "x", 2)
READS = Command(3, 1, "get", "x"), Command(4, 1, "get", "x")
OTHER_KEY = Command(5, 1, "put", "y", 3)
UNORDERED = [
    ("puts", A, B, False),
    ("a put and a get", A, READS[0], False),
    ("two gets", *READS, True),
    ("puts of other keys", A, OTHER_KEY, True),
    ("a no-op", A, NOOP, True),
]


class Attributes:
    """The decided attributes of a command."""

    def __init__(self, deps: Any) -> None:
        self.deps = deps

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Attributes) and self.deps == other.deps

    __hash__ = None  # type: ignore[assignment]


def commit(verifier: Verifier, replica: int, position: tuple[int, int], command: Command, deps: Any) -> None:
    verifier.committed(replica, position, command)
    verifier.decided(replica, position, Attributes(deps))


def test_different_dependencies_violate_agreement() -> None:
    verifier = Verifier(3, "graph")
    commit(verifier, 0, (0, 0), A, (-1, -1, -1))
    commit(verifier, 1, (0, 0), A, (-1, -1, -1))
    verifier.restarted(2)
    with pytest.raises(PropertyViolated, match="agreement: replica 2"):
        commit(verifier, 2, (0, 0), A, (-1, 0, -1))


@pytest.mark.parametrize(
    ("first", "second", "holds"), [case[1:] for case in UNORDERED], ids=[case[0] for case in UNORDERED]
)
@pytest.mark.parametrize("no_deps", [(-1, -1, -1), frozenset()], ids=["a number for each replica", "a set"])
def test_interfering_commands_need_a_dependency(first: Command, second: Command, holds: bool, no_deps: Any) -> None:
    verifier = Verifier(3, "graph")
    commit(verifier, 0, (0, 0), first, no_deps)
    if holds:
        commit(verifier, 1, (1, 0), second, no_deps)
        return
    with pytest.raises(PropertyViolated, match="agreement: neither"):
        commit(verifier, 1, (1, 0), second, no_deps)


@pytest.mark.parametrize("in_order", [True, False], ids=["in order", "reversed"])
def test_dependency_check_is_independent_of_commit_order(in_order: bool) -> None:
    """Instance (0, 5) depends on replica 1's instances up to 3, so on (1, 2) as well; (1, 4) depends on both."""
    decisions = [((0, 5), A, (-1, 3, -1)), ((1, 2), B, {(2, 0)}), ((1, 4), READS[0], {(0, 5), (1, 2)})]
    verifier = Verifier(3, "graph")
    for position, command, deps in decisions if in_order else reversed(decisions):
        commit(verifier, 2, position, command, deps)
    assert verifier.finish()[0].checked == 3


@pytest.mark.parametrize("in_order", [True, False], ids=["in order", "reversed"])
@pytest.mark.parametrize(
    ("deps", "holds"),
    [({(0, 1)}, False), (((0, 1),), False), ({(0, 0)}, True), (((0, 0), (0, 1)), True), ((1, -1, -1), True)],
)
def test_a_set_of_dependencies_includes_only_its_members(deps: Any, holds: bool, in_order: bool) -> None:
    """Instance (0, 1) has another key, so a dependency on it does not order (1, 0) after (0, 0)."""
    decisions = [((0, 0), A, set()), ((0, 1), Command(9, 1, "put", "other key", 1), set()), ((1, 0), B, deps)]
    verifier = Verifier(3, "graph")
    with nullcontext() if holds else pytest.raises(PropertyViolated, match="agreement: neither"):
        for position, command, given in decisions if in_order else reversed(decisions):
            commit(verifier, 2, position, command, given)
        assert verifier.finish()[0].checked == 3


def spec_of(protocol: type) -> str:
    return f"{Path(leaderless.__file__)}:{protocol.__name__}"


@pytest.mark.parametrize("protocol", [leaderless.NoQuorum, leaderless.LocalDependencies])
def test_every_driver_checks_the_decisions_of_a_user_protocol(protocol: type) -> None:
    spec = spec_of(protocol)
    assert run_scenario(draw(spec, 1, Fixed(replicas=3))).property == "agreement"
    explored = explore(spec, Bounds(commands=2)).trace
    assert explored is not None and explored.violation is not None and explored.violation.property == "agreement"
    for style in (Scheduler, Episodes):
        with pytest.raises(ScheduleViolated) as caught:
            run_seeds(spec, range(20), style=style)
        assert caught.value.name == "agreement"
    found = execution_of(caught.value)
    assert found is not None
    trace = found.trace(spec)
    assert replay(trace, found.stage.protocol, found.stage.options).violation == trace.violation
