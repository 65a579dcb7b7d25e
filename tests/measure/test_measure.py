"""Measurement and verification of a single run."""

import gc
import weakref
from typing import Any

import numpy as np
import pytest
from checking_helpers import slow_if
from hypothesis import given
from hypothesis import strategies as st
from operation_tables import from_rows
from small import BROKEN, small

from consensus_bench.contract import Command
from consensus_bench.measure.execution import (
    ANSWERED,
    LINEARIZABILITY,
    NO_ERROR,
    check_linearizable,
    check_requested,
    collector_paused,
    measure,
)
from consensus_bench.measure.metrics.latency import LatencySamples, summarise
from consensus_bench.measure.operations import Window
from consensus_bench.measure.run import Run
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.simulation.operations import COLUMNS, KIND_CODES, KINDS, NEVER
from consensus_bench.simulation.world import World
from consensus_bench.simulation.world_state import Settings
from consensus_bench.verification import History
from consensus_bench.verification.online import NON_TRIVIALITY

MS = 1_000_000
WINDOW = Window(10 * MS, 20 * MS)


def table(*rows: dict[str, Any]) -> Any:
    """A table of operations with the given columns and defaults for the rest."""
    blank = dict.fromkeys(COLUMNS, 0) | dict.fromkeys(("value", "result", "given_up_ns", "failed_ns"), NEVER)
    blank["attempts"] = 1
    return from_rows([blank | row for row in rows])


def operation(due: float, response: float, **more: int) -> dict[str, Any]:
    times = {"due_ns": due * MS, "sent_ns": due * MS, "answered_ns": NEVER if response < 0 else response * MS}
    return {name: int(value) for name, value in times.items()} | more


def test_latency_samples_are_selected_by_arrival_time() -> None:
    rows = table(operation(9.9, 15), operation(10, 25), operation(19.9, 90), operation(20, 21), operation(12, -1))
    assert WINDOW.covers(rows.due_ns).tolist() == [False, True, True, False, True]
    assert rows.measured(WINDOW).answered_ns.tolist() == [25 * MS, 90 * MS]


def test_throughput_counts_completions_in_the_window() -> None:
    rows = table(operation(1, 10), operation(1, 19.9), operation(1, 20), operation(12, 13), operation(12, -1))
    assert rows.throughput(WINDOW) == 300  # three in ten milliseconds


def test_commit_and_execution_latency_start_at_arrival() -> None:
    late = operation(10, 50, sent_ns=15 * MS, committed_ns=30 * MS, executed_ns=42 * MS)
    assert table(late).latency_ns.tolist() == [40 * MS]
    assert table(late).commit_latency_ns.tolist() == [28 * MS]


def test_the_fast_share_ignores_unknown_paths() -> None:
    assert table({"path": 1}, {"path": 1}, {"path": 2}, {"path": 0}).fast_share == pytest.approx(2 / 3)
    assert table({"path": 0}).fast_share is None


def uncensored(values_ns: Any) -> LatencySamples:
    """A sample without censored operations."""
    latencies = np.array(values_ns, dtype=np.int64)
    return LatencySamples(
        latencies, latencies >= 0, latencies, interval_ns=10**13, rising=False, steady=True, half=None
    )


def test_percentiles_of_a_known_sample() -> None:
    """Nearest rank of 1..10 ms: p50 is the 5th, p90 the 9th, p95 and above the 10th."""
    found = summarise(uncensored(np.arange(10, 0, -1) * MS))
    assert (found.count, found.p50_ms, found.p90_ms, found.p95_ms, found.stuck_share) == (10, 5.0, 9.0, 10.0, 0)
    assert found.mean_ms == pytest.approx(5.5)
    assert (found.p99_ms, found.p999_ms, found.max_ms) == (10.0, 10.0, 10.0)
    assert summarise(uncensored([])).p50_ms is None


@pytest.mark.slow
@given(st.lists(st.integers(0, 10**12), min_size=1, max_size=50))
def test_percentiles_are_nearest_rank(samples: list[int]) -> None:
    found = summarise(uncensored(samples))
    assert found.mean_ms == pytest.approx(sum(samples) / len(samples) / MS)
    for share, value in ((50, found.p50_ms), (90, found.p90_ms), (99, found.p99_ms)):
        enough = [s for s in samples if 100 * sum(other <= s for other in samples) >= share * len(samples)]
        assert value == min(enough) / MS


def run_of(**changes: Any) -> Run:
    return plan(prepare(small(**changes)))[0]


def test_a_run_passes_every_checker() -> None:
    result = measure(run_of())
    operations = result.operations
    assert [check.property for check in result.checks] == [
        "agreement", "validity", "exactly once", "execution order", NON_TRIVIALITY, LINEARIZABILITY, ANSWERED,
    ]  # fmt: skip
    assert {check.verdict for check in result.checks} == {"holds"}
    assert all(check.checked > 0 for check in result.checks)
    assert result.numbers is not None
    assert result.numbers.execute.count == len(operations.measured(Window(500 * MS, 2000 * MS)))
    assert (np.diff(operations.due_ns) >= 0).all()


@pytest.mark.parametrize(
    "changes",
    [
        {},
        {"faults": ["crash:leader@0.6+0.3"]},
        slow_if(True, {"faults": ["pause:us-east-1@0.6"]}),
        slow_if(True, {"faults": ["lossy-link:all@0.6,rate=0.9"]}),
        slow_if(True, {"workload": {"rate": 200, "size": 16_000_000}}),
    ],
    ids=["no fault", "a crash", "paused", "packets lost", "saturated"],
)
@pytest.mark.parametrize(
    "protocol",
    ["raft", f"{BROKEN}:Selfish", *(pytest.param(name, marks=pytest.mark.slow) for name in ("multi-paxos", "epaxos"))],
)
def test_a_finished_world_is_freed(protocol: str, changes: dict[str, Any], monkeypatch: pytest.MonkeyPatch) -> None:
    """Scheduled and queued events refer to the world, and the garbage collector does not track them."""
    worlds: list[weakref.ref[World]] = []

    class Watched(World):
        def __init__(self, settings: Settings) -> None:
            super().__init__(settings)
            worlds.append(weakref.ref(self))

    monkeypatch.setattr("consensus_bench.measure.execution.World", Watched)
    run = plan(prepare(small(protocols=(protocol,), seeds=(1,), **changes)))[0]
    gc.disable()  # keeps the world in the youngest generation, which is far cheaper to collect than the whole heap
    try:
        measure(run)
        gc.collect(0)
    finally:
        gc.enable()
    assert len(worlds) == 1 and worlds[0]() is None


@pytest.mark.slow
@pytest.mark.xslow
def test_the_collector_is_left_no_objects_per_operation() -> None:
    def garbage(rate: int) -> tuple[int, int]:
        run = run_of(protocols=["epaxos"], workload={"rate": rate})
        gc.collect()
        with collector_paused():
            return len(measure(run).operations), gc.collect(0)

    (few, least), (many, most) = garbage(100), garbage(1000)
    assert many > 5 * few
    assert most - least < (many - few) / 2


def test_a_run_that_violates_agreement_has_no_measurements() -> None:
    result = measure(run_of(protocols=[f"{BROKEN}:Selfish"]))
    assert result.violated
    assert result.numbers is None
    assert [(check.property, check.verdict) for check in result.checks] == [("agreement", "violated")]


def test_stale_reads_violate_only_linearizability() -> None:
    workload = {"clients": 3, "conflict": 100.0, "reads": 0.5, "think_ms": 20.0}
    result = measure(run_of(protocols=[f"{BROKEN}:StaleReads"], workload=workload))
    assert result.numbers is None
    assert [check.property for check in result.checks if check.verdict == "violated"] == [LINEARIZABILITY]


def test_a_protocol_that_invents_a_command_is_caught() -> None:
    """The replicas agree on the command and no client reads its key, so only the non-triviality check fails."""
    result = measure(run_of(protocols=[f"{BROKEN}:Invents"], workload={"clients": 2, "think_ms": 10.0}))
    assert result.numbers is None
    assert [check.property for check in result.checks if check.verdict == "violated"] == [NON_TRIVIALITY]


def test_non_triviality_compares_every_field() -> None:
    kinds = {"put": KIND_CODES["put"], "get": KIND_CODES["get"]}
    requested = table(
        operation(0, 10, client=1, sequence=2, key=5, kind=kinds["get"]),
        operation(0, 10, client=0, sequence=1, key=5, kind=kinds["put"], value=7),
        operation(0, -1, client=1, sequence=1, key=6, kind=kinds["put"], value=8),
    )
    right = [
        Command(0, 1, "put", 5, 7),
        Command(1, 2, "get", 5),
        Command(1, 1, "put", 6, 8),
        Command(0, 1, "put", 5, 7),
    ]
    for chosen in (iter(right), right):
        check = check_requested(chosen, requested)
        assert (check.verdict, check.checked) == ("holds", 4)
    wrong = [
        Command(0, 1, "swap", 5, 7), Command(0, 1, "put", 6, 7), Command(0, 1, "put", 5, 8), Command(0, 2, "put", 5, 7),
        Command(0, 0, "put", 5, 7), Command(2, 1, "put", 5, 7), Command(-2, 1, "put", 5, 7),
        Command(0, 1, "put", "5", 7),
    ]  # fmt: skip
    for command in wrong:
        assert check_requested(iter([*right, command]), requested).verdict == "violated"


def test_a_write_only_history_is_reported_as_vacuous() -> None:
    result = measure(run_of(workload={"clients": 1, "swaps": 0.0}))
    assert next(c.detail for c in result.checks if c.property == LINEARIZABILITY).endswith("vacuous")


def test_a_protocol_exception_is_reported_with_its_traceback() -> None:
    result = measure(run_of(protocols=[f"{BROKEN}:Crashes"]))
    assert result.violated
    [check] = result.checks
    assert check.property == NO_ERROR
    assert check.detail.startswith("ZeroDivisionError: planted (broken_protocols.py, line ")
    assert check.detail.endswith('in _position: raise ZeroDivisionError("planted"))')
    assert "in _position" in result.error


def test_a_stale_read_is_not_linearizable() -> None:
    put, get = KIND_CODES["put"], KIND_CODES["get"]
    write = operation(0, 10, client=0, sequence=1, kind=put, value=7)
    fresh = operation(20, 30, client=1, sequence=1, kind=get, result=7)
    stale = operation(20, 30, client=1, sequence=1, kind=get, result=NEVER)
    assert check_linearizable(table(write, fresh)).verdict == "holds"
    assert check_linearizable(table(write, stale)).verdict == "violated"


_STEPS = st.tuples(st.integers(0, 3), st.sampled_from(KINDS[:3]), st.integers(0, 4), st.integers(0, 9), st.booleans())


@given(st.lists(_STEPS, max_size=8))
def test_keys_without_a_result_change_neither_verdict_nor_counts(steps) -> None:
    whole = History()
    rows = []
    for value, (key, kind, result, sent, is_answered) in enumerate(steps, 1):
        answered = sent + 2 if is_answered else None
        whole.append(0, key, kind, value, result or None, sent, answered)
        times = {"sent_ns": sent, "answered_ns": answered or NEVER}
        rows.append({"key": key, "kind": KIND_CODES[kind], "value": value, "result": result or NEVER, **times})

    expected = whole.check()
    found = check_linearizable(table(*rows))
    assert found.verdict == expected.verdict
    if found.verdict == "holds":
        assert found.checked == expected.checked and found.detail.startswith(expected.detail)


def test_incomplete_operations_are_reported() -> None:
    """The run and its drain period are shorter than a round trip."""
    run = run_of(duration=0.02, warmup=0.0, workload={"clients": 1})
    settings = run.settings
    short_drain = type(settings)(**{**{f: getattr(settings, f) for f in settings.__struct_fields__}, "drain_s": 0.01})
    result = measure(Run(run.purpose, run.protocol, run.seed, None, short_drain, 1.0))
    missing = result.checks[-1]
    assert (missing.property, missing.verdict) == (ANSWERED, "not decided")
