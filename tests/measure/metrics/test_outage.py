"""The client impact of a fault, computed from synthetic operations."""

from typing import Any

import numpy as np
import pytest
from operation_tables import from_columns, outage_in

from consensus_bench.measure.operations import Window
from consensus_bench.simulation.operations import NEVER

S = 1_000_000_000
MS = 1_000_000
WINDOW = Window(1 * S, 21 * S)
FAULT = 6 * S


def table(times: list[tuple[int, int]], attempts: int = 1) -> Any:
    """A table of operations from (arrival, response) times in ns."""
    due_ns, response_ns = np.array(times).reshape(-1, 2).T
    ends = dict.fromkeys(("committed_ns", "executed_ns", "answered_ns"), response_ns)
    return from_columns(len(times), due_ns=due_ns, sent_ns=due_ns, attempts=attempts, **ends)


def closed_loop(latency_ms: int, start: int, end: int) -> list[tuple[int, int]]:
    step = latency_ms * MS
    return [(at, at + step) for at in range(start, end, step)]


def test_a_three_second_outage() -> None:
    """Latency is 100 ms before the fault and 200 ms after it. The operation issued at 6 s completes at 9.1 s."""
    before, after = closed_loop(100, 0, 6 * S), closed_loop(200, 9 * S + 100 * MS, 21 * S)
    impact = outage_in(table([*before, (6 * S, 9 * S + 100 * MS), *after]), WINDOW, FAULT)
    assert impact.unavailable_ms == 3100
    assert impact.usual_ms == 100
    assert (impact.failed, impact.retried, impact.waited) == (0, 0, 1)
    assert impact.concerned == 1 + len(after) + 1  # includes the one that completes at the time of the fault
    assert impact.before_ops == pytest.approx(10, rel=0.03)
    assert impact.after_ops == pytest.approx(5, rel=0.03)
    assert (impact.before_ms, impact.after_ms) == (100, 200)
    assert impact.recovered_ms == 3100, "relative to the lower throughput after failover"


def test_a_gap_ends_when_its_clients_crash() -> None:
    rows = table([*closed_loop(100, 0, 6 * S), (6 * S, NEVER)])
    rows.given_up_ns[-1] = 6 * S + 40 * MS
    impact = outage_in(rows, WINDOW, FAULT)
    assert (impact.failed, impact.given_up, impact.waited) == (0, 1, 0)
    assert impact.unavailable_ms == 40


def test_recovery_needs_a_second_at_90_percent_throughput() -> None:
    """Service resumes at the original rate at 9 s."""
    before, after = closed_loop(100, 0, 6 * S), closed_loop(100, 9 * S, 21 * S)
    impact = outage_in(table([*before, (6 * S, 9 * S), *after]), WINDOW, FAULT)
    assert impact.recovered_ms == 3000


def test_a_permanent_outage() -> None:
    impact = outage_in(table([*closed_loop(100, 0, 6 * S), (6 * S, NEVER)], attempts=2), WINDOW, FAULT)
    assert impact.unavailable_ms == 15_000
    assert (impact.failed, impact.waited, impact.after_ops, impact.after_ms) == (1, 1, 0, None)
    assert impact.retried == 61
    assert impact.recovered_ms is None


def test_a_fault_without_client_impact() -> None:
    impact = outage_in(table(closed_loop(100, 0, 21 * S)), WINDOW, FAULT)
    assert impact.unavailable_ms == impact.usual_ms == 100
    assert impact.recovered_ms == 0
    assert impact.waited == 0


def test_an_outage_that_outlasts_the_load_is_open() -> None:
    impact = outage_in(table([*closed_loop(100, 0, 6 * S), (6 * S, 25 * S)]), WINDOW, FAULT)
    assert (impact.unavailable_ms, impact.downtime_ms, impact.ongoing) == (19_000, np.inf, True)
    assert (impact.failed, impact.waited) == (0, 1)


def test_delay_between_commit_and_execution() -> None:
    """After the fault, two operations execute 1.5 s and 0.4 s after their commit. Earlier delays are ignored."""
    rows = table([(2 * S, 5 * S), (6 * S, 8 * S), (7 * S, 8 * S), (9 * S, NEVER)])
    for row, committed in enumerate((2 * S, 6 * S + 500 * MS, 7 * S + 600 * MS, NEVER)):
        rows.committed_ns[row] = committed
    impact = outage_in(rows, WINDOW, FAULT)
    assert (impact.held, impact.held_ms) == (1, 1500)


@pytest.mark.parametrize(("end_s", "after_ms"), [(8, None), (10, None), (11, 200), (12, 200), (30, 200)])
@pytest.mark.parametrize("open_loop", [False, True])
def test_post_failover_latency_excludes_the_outage(end_s: int, after_ms: int | None, open_loop: bool) -> None:
    resumed_ns = 9 * S + 300 * MS
    queued = [
        (due, resumed_ns) for due in (range(FAULT, min(resumed_ns, end_s * S), 100 * MS) if open_loop else [FAULT])
    ]
    rows = table([*closed_loop(100, 0, FAULT), *queued, *closed_loop(200, resumed_ns, end_s * S)])
    impact = outage_in(rows, Window(S, end_s * S), FAULT)
    assert (impact.after_ms, impact.ongoing) == (after_ms, end_s == 8)
    assert impact.after_ops == (after_ms and pytest.approx(5, rel=0.1))


def test_a_lasting_slowdown_has_a_latency_although_it_is_late() -> None:
    rows = table([*closed_loop(100, 0, FAULT), *closed_loop(1500, FAULT, 18 * S), (18 * S, 20 * S)])
    assert outage_in(rows, WINDOW, FAULT).after_ms == (3 * 1500 + 2000) / 4


@pytest.mark.parametrize(("left_ms", "downtime_ms"), [(150, 2000), (1000, 2000), (1001, np.inf)])
def test_a_fault_in_the_last_second_of_the_load_is_timed_by_the_next_response(left_ms: int, downtime_ms: float) -> None:
    rows = table([*closed_loop(100, 0, FAULT), (FAULT, FAULT + 2 * S)])
    assert outage_in(rows, Window(S, FAULT + left_ms * MS), FAULT).downtime_ms == downtime_ms


def test_one_slow_operation_near_the_end_is_not_the_outage() -> None:
    slow = (20 * S, 20 * S + 400 * MS)
    impact = outage_in(table([*closed_loop(100, 0, slow[0]), slow, *closed_loop(100, slow[1], 21 * S)]), WINDOW, FAULT)
    assert impact.after_ms == pytest.approx(104, abs=1)


def test_a_second_outage_just_before_the_end_runs_to_the_next_response() -> None:
    first = [*closed_loop(100, 0, 6 * S), (6 * S, 8 * S)]
    second = [*closed_loop(100, 8 * S, 20 * S + 500 * MS), (20 * S + 500 * MS, 24 * S)]
    impact = outage_in(table([*first, *second]), WINDOW, FAULT)
    assert (impact.unavailable_ms, impact.ongoing) == (3500, False)


@pytest.mark.parametrize(
    ("begin_ms", "response_ns", "expected"),
    [
        (13_400, 24 * S, (10_600, True)),  # the site was not served in the second half
        (13_500, 24 * S, (10_500, False)),
        (18_000, 24 * S, (6000, False)),
        (18_000, NEVER, (3000, True)),
    ],
)
def test_an_outage_at_the_end_is_a_lower_bound_unless_it_began_late_and_ended(begin_ms, response_ns, expected):
    impact = outage_in(table([*closed_loop(100, 0, begin_ms * MS), (begin_ms * MS, response_ns)]), WINDOW, FAULT)
    assert (impact.unavailable_ms, impact.ongoing) == expected


def test_the_latency_before_the_fault_leaves_out_the_wait_for_the_first_election():
    rows = table([(0, 2400 * MS), *closed_loop(100, 2400 * MS, 21 * S)])
    assert outage_in(rows, WINDOW, FAULT).before_ms == 100
