"""Random walks over the states of the model checker."""

from concurrent.futures import Future
from typing import Any

import msgspec
import pytest
from checking_helpers import mutant

from consensus_bench.checking.explorer import walks
from consensus_bench.checking.explorer.bounds import Bounds
from consensus_bench.checking.explorer.campaign import explore
from consensus_bench.checking.explorer.walks import BATCH, Plan


def test_walks_find_and_shrink_a_violation() -> None:
    report = explore(mutant("DecidesOnOneVote"), Bounds(), walks=Plan(500, 60, 1))
    assert report.trace is not None and report.trace.violation is not None
    assert report.trace.violation.property == "agreement"
    assert report.trace.length < 60
    assert explore("basic-paxos", Bounds(crashes=1), walks=Plan(50, 60, 1)).trace is None


@pytest.mark.parametrize("spec", ["basic-paxos", mutant("DecidesOnOneVote")])
@pytest.mark.slow
@pytest.mark.xslow
def test_walks_do_not_depend_on_the_number_of_processes(spec: str) -> None:
    serial, parallel = (
        msgspec.structs.replace(explore(spec, Bounds(), walks=Plan(2 * BATCH + 1, 20, 1, jobs)), seconds=0.0)
        for jobs in (1, 2)
    )
    assert serial == parallel
    assert (serial.trace is None) == (spec == "basic-paxos")


def test_ctrl_c_keeps_finished_walks(monkeypatch: pytest.MonkeyPatch) -> None:
    original, calls = walks._walk, []

    def walk(*arguments: Any) -> Any:
        calls.append(arguments)
        if len(calls) == 4:
            raise KeyboardInterrupt
        return original(*arguments)

    three = explore("basic-paxos", Bounds(), walks=Plan(3, 20, 1))
    monkeypatch.setattr(walks, "_walk", walk)
    report = explore("basic-paxos", Bounds(), walks=Plan(5, 20, 1))
    assert (report.extent, report.transitions, report.states) == ("interrupted", three.transitions, three.states)


@pytest.mark.slow
def test_ctrl_c_stops_the_workers(monkeypatch: pytest.MonkeyPatch) -> None:
    original, calls = Future.result, []

    def result(future: Future[Any], timeout: float | None = None) -> Any:
        calls.append(future)
        if len(calls) == 1:
            raise KeyboardInterrupt
        return original(future, timeout)

    monkeypatch.setattr(Future, "result", result)
    report = explore("raft", Bounds(), walks=Plan(100 * BATCH, 10_000, 1, jobs=2))  # would take hours
    assert report.extent == "interrupted" and report.trace is None


def test_batches_contain_each_walk_once() -> None:
    assert [number for batch in Plan(2 * BATCH + 1, 1, 1).batches() for number in batch] == [*range(2 * BATCH + 1)]
