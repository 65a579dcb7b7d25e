"""How a trial ends, and which responses end an outage."""

from collections.abc import Callable
from typing import Any

import numpy as np
import pytest
from fault_worlds import loaded_settings
from msgspec.structs import replace
from operation_tables import from_columns, outage_in

from consensus_bench.measure.ending import ending_of
from consensus_bench.measure.metrics.end_state import end_state
from consensus_bench.measure.metrics.latency import latency_samples, summarise
from consensus_bench.measure.metrics.outage import Outage
from consensus_bench.measure.metrics.phases import first_commit_ns, milestones
from consensus_bench.measure.operations import Window
from consensus_bench.simulation.faults.effects import TOOK_EFFECT, Injected
from consensus_bench.simulation.faults.parsing import fault_line
from consensus_bench.simulation.workload import Workload

MS = 1_000_000
WINDOW = Window(0, 20_000 * MS)
FAULT = 4000 * MS


def table(times_ms: list[tuple[int, int]], retried: tuple[int, ...] = ()) -> Any:
    """Writes from their arrival and response times. ``retried`` lists arrival times."""
    due, response = MS * np.array(times_ms).T
    values = dict.fromkeys(("committed_ns", "executed_ns", "answered_ns"), response)
    values |= {"due_ns": due, "kind": 1, "attempts": 1 + np.isin(due // MS, retried)}
    return from_columns(len(due), **values)


def steady(latency_ms: int, start_ms: int, end_ms: int) -> list[tuple[int, int]]:
    return [(at, at + latency_ms) for at in range(start_ms, end_ms, latency_ms)]


def measured(rows: Any) -> Outage:
    return outage_in(rows, WINDOW, FAULT)


@pytest.mark.parametrize(
    ("latency_ms", "open_loop", "expected"),
    [
        (lambda _: 450, True, "recovered"),
        (lambda _: 550, True, "slower"),
        (lambda at: at // 5, True, "backlogged"),
        (lambda at: at // 5, False, "slower"),
        (lambda at: 5000 - at // 5, True, "unsettled"),
    ],
)
def test_the_trend_of_a_high_latency_decides_the_state(latency_ms: Callable, open_loop: bool, expected: str) -> None:
    rows = table(steady(100, 0, 4000) + [(at, at + latency_ms(at)) for at in range(4000, 20_000, 50)])
    assert end_state(rows, Window(0, FAULT), Window(FAULT, WINDOW.end_ns), 100, open_loop=open_loop) == expected


def test_a_growing_backlog_is_found_although_retries_reorder_the_responses() -> None:
    arrivals = range(4000, 20_000, 20)
    responses = range(8000, 28_000, 25)
    reordered = sorted(arrivals, key=lambda at: at + 2000 * (at // 1000 % 2))
    rows = table([*steady(100, 0, 4000), *sorted(zip(reordered, responses, strict=True))])
    assert end_state(rows, Window(0, FAULT), Window(FAULT, WINDOW.end_ns), 100, open_loop=True) == "backlogged"


@pytest.mark.parametrize(("retried", "expected"), [((19_500,), "recovered"), ((15_000, 19_500), "slower")])
def test_one_try_of_a_nearer_replica_does_not_decide_the_state(retried: tuple[int, ...], expected: str) -> None:
    rows = table([(at, at + (3000 if at in retried else 5)) for at in range(0, 20_000, 50)], retried)
    assert end_state(rows, Window(0, FAULT), Window(FAULT, WINDOW.end_ns), 1, open_loop=True) == expected


@pytest.mark.parametrize("duration_s", [18, 19, 20])
@pytest.mark.parametrize("fault", ["flapping:p0|p1@4,period=3s", "partition:p0|p1@4+1.5,every=3s"])
@pytest.mark.parametrize(("growth", "expected"), [(0, "slower"), (0.2, "backlogged")])
def test_a_recurring_fault_is_judged_by_whole_cycles(fault: str, duration_s: int, growth: float, expected: str) -> None:
    settings = loaded_settings("raft", [fault], duration_s=duration_s, workload=Workload(rate=20.0))
    starts_ns = range(FAULT, WINDOW.end_ns, 3000 * MS) if "every" in fault else [FAULT]
    log = [Injected(at, at, "", "", TOOK_EFFECT, fault_line(settings.faults[0])) for at in starts_ns]
    waits_ms = {4000 + since: max(10, 1500 - since % 3000) + int(growth * since) for since in range(0, 16_000, 50)}
    rows = table(steady(10, 0, 4000) + [(at, at + ms) for at, ms in waits_ms.items()])
    assert ending_of(rows, [measured(rows)], settings, log, FAULT).state == expected


@pytest.mark.parametrize(
    ("end_ms", "growth", "expected"),
    [(7200, 0, "unsettled"), (7600, 0, "unsettled"), (8200, 0, "recovered"), (11_000, 0.5, "backlogged")],
)
def test_the_wait_for_a_client_timeout_is_no_growing_backlog(end_ms: int, growth: float, expected: str) -> None:
    waiting = [(at, at + 3000) for at in range(4000, 7000, 20)]
    resumed = [(at, at + 100 + int(growth * (at - 7000))) for at in range(7000, end_ms, 20)]
    rows = table(steady(100, 0, 4000) + waiting + resumed)
    window = Window(0, end_ms * MS)
    found = outage_in(rows, window, FAULT, open_loop=True)
    settings = loaded_settings(
        "epaxos", ["crash:p0@4"], duration_s=end_ms / 1000, client_timeout_ms=3000, workload=Workload(rate=50.0)
    )
    assert (found.unavailable_ms, ending_of(rows, [found], settings, [], FAULT).state) == (3000, expected)
    assert ending_of(rows, [replace(found, downtime_ms=None)], settings, [], FAULT).state == expected  # as with groups


def test_the_latency_afterwards_excludes_a_draining_backlog() -> None:
    draining = [(at, at + 100 + max(0, 16_000 - at) // 6) for at in range(4000, 20_000, 10)]
    rows = table(steady(100, 0, 4000) + draining)
    assert outage_in(rows, WINDOW, FAULT, drains=True).after_ms == pytest.approx(100, rel=0.05)


def test_the_response_to_an_old_retry_splits_the_gap_but_not_the_downtime() -> None:
    rows = table([*steady(100, 0, 4000), (3950, 5000), (4000, 5900), *steady(100, 5900, 20_000)], retried=(3950,))
    found = measured(rows)
    assert (found.unavailable_ms, found.downtime_ms, found.write_downtime_ms) == (1000, 1900, 1900)


def test_an_old_retry_after_the_failover_ends_the_downtime() -> None:
    rows = table([*steady(100, 0, 3900), (3900, 7000), *steady(100, 7000, 20_000)], retried=(3900,))
    assert measured(rows).downtime_ms == 3100


def test_ending_a_slowdown_does_not_turn_its_gaps_into_downtime() -> None:
    before = steady(10, 0, 4000)
    stays = measured(table(before + steady(200, 4000, 20_000)))
    recovers = measured(table(before + steady(200, 4000, 8000) + steady(10, 8000, 20_000)))
    assert (stays.unavailable_ms, stays.downtime_ms) == (recovers.unavailable_ms, recovers.downtime_ms) == (200, 0)


def test_a_slower_site_whose_last_gap_is_the_longest_is_not_down() -> None:
    found = measured(table([*steady(100, 0, 4000), *steady(430, 4000, 19_480), (19_480, 20_010)]))
    assert not found.ongoing


@pytest.mark.parametrize(
    ("suspicions_ms", "rounds"),
    [
        ([(5100, 2), (5150, 1)], 1),
        ([(5100, 2), (5150, 3), (6400, 1)], 2),
        ([(5100, 1), (6400, 2)], 1),  # the winner's first campaign was only slow
        ([(5000, 0), (6400, 1)], 1),  # the old leader stepped down
    ],
)
def test_a_second_round_needs_a_second_timeout(suspicions_ms: list[tuple[int, int]], rounds: int) -> None:
    suspicions = [(ms * MS, replica) for ms, replica in suspicions_ms]
    rows = table([(3900, 6700), (4100, 6800)], retried=(3900,))
    found = milestones(suspicions, [(0, 0), (6600 * MS, 1)], rows, range(FAULT, WINDOW.end_ns), 1000)
    assert (found.election_rounds, found.last_leader_ms, found.elect_ms) == (rounds, 2600, 2800)


@pytest.mark.parametrize(
    ("since_fault_ms", "timeouts_needed", "start_ms"),
    [
        pytest.param([(2400, 1)], 1, 2400, id="one campaign"),
        pytest.param([(1100, 2), (1390, 3), (2400, 1)], 1, 1100, id="a split vote"),
        pytest.param([(100, 2), (150, 3), (1200, 2), (1250, 3), (2400, 1)], 1, 100, id="two split votes"),
        pytest.param([(100, 4), (1100, 2), (1150, 3), (2400, 1)], 1, 1100, id="a refusal before a split vote"),
        pytest.param([(1000, 2), (1310, 3), (2400, 1)], 1, 2400, id="two refusals"),
        pytest.param([(1000, 1), (1200, 1), (2400, 1)], 1, 2400, id="the winner was refused"),
        pytest.param([(1500, 2), (1550, 3), (2400, 1)], 1, 2400, id="the winner's first timeout"),
        pytest.param([(1100, 2), (1150, 3), (2400, 1)], 3, 2400, id="sticky followers refuse both"),
        pytest.param([(500, 4), (1100, 2), (1150, 3), (2400, 1)], 3, 1100, id="sticky followers split"),
        pytest.param([(500, 0), (1100, 2), (1150, 3), (2400, 1)], 3, 2400, id="the old leader is no sticky follower"),
        pytest.param([(550, 0), (600, 2), (2400, 1)], 1, 2400, id="the leader steps down early"),
        pytest.param([(1100, 2), (1150, 3), (2400, 1), (2450, 0)], 1, 1100, id="it steps down during the campaign"),
        pytest.param([(1100, 2), (1150, 3), (2500, 0)], 1, 2500, id="it hands over"),
        pytest.param([(1100, 1), (1150, 3), (2500, 0)], 1, 2500, id="it hands over to a refused candidate"),
        pytest.param([], 1, None, id="a planned transfer"),
    ],
)
def test_the_election_starts_with_the_winning_campaign_or_a_split_vote(
    since_fault_ms: list[tuple[int, int]], timeouts_needed: int, start_ms: int | None
) -> None:
    suspicions = [(FAULT + ms * MS, replica) for ms, replica in since_fault_ms]
    elections = [(0, 0), (FAULT + 2600 * MS, 1)]
    period = range(FAULT, WINDOW.end_ns)
    found = milestones(suspicions, elections, table([(4100, 6800)]), period, 1000, 100, timeouts_needed)
    assert found.election_start_ms == start_ms
    assert found.detect_ms == (since_fault_ms[0][0] if since_fault_ms else None)


@pytest.mark.parametrize(("first_commits_ms", "expected_ms"), [((), 6400), ((100, 6100), 6400), ((100, 6000), 6000)])
def test_the_response_to_a_retry_is_a_commit_once_the_new_leader_commits(first_commits_ms, expected_ms):
    rows = table([(3900, 6000), (6000, 6400)], retried=(3900,))
    first_commits_ns = [ms * MS for ms in first_commits_ms]
    assert first_commit_ns(rows, FAULT, 5800 * MS, first_commits_ns) == expected_ms * MS


@pytest.mark.parametrize(
    ("times_ms", "expected"),
    [
        ([(9000, 9003), (14_000, 14_003), (19_000, 19_004)], "recovered"),  # nothing came before the fault
        ([(2000, 2003), (9000, 9003), (19_000, 22_000)], "unsettled"),  # the last one waits for its timeout
    ],
)
def test_a_handful_of_operations_is_no_backlog_and_no_slowdown(times_ms, expected):
    assert end_state(table(times_ms), Window(0, FAULT), Window(FAULT, WINDOW.end_ns), 1, open_loop=True) == expected


@pytest.mark.parametrize(("late", "is_bounded"), [(1, True), (10, True), (11, False)])
def test_a_handful_of_retries_at_the_end_of_a_light_run_has_a_mean(late, is_bounded):
    retried = range(15_010, 15_010 + 100 * late, 100)
    rows = table([*((at, at + 3) for at in range(1000, 20_000, 1000)), *((at, at + 10_000) for at in retried)], retried)
    rows.site[19:] = 1
    mean_ms = summarise(latency_samples(rows, WINDOW, "execute")).mean_ms
    assert mean_ms == pytest.approx((19 * 3 + late * 10_000) / (19 + late) if is_bounded else np.inf)
