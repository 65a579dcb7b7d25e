"""The average user's downtime and the rise in latency, in trials whose every request is known."""

from math import inf

import numpy as np
import pytest
from msgspec.structs import replace
from operation_tables import MS, every, joined, observed, operations, window
from written_trials import columns, measured, site

from consensus_bench.measure.harm import Harm, SiteRecord, average_user, site_harm
from consensus_bench.measure.lateness import Lateness, lateness
from consensus_bench.measure.repeats import repeat
from consensus_bench.simulation.faults.parsing import parse_fault
from consensus_bench.simulation.groups.fault_writes import FIRST_KEY

BEFORE = every(100, 0, 3000, 50)


def late_in(*tables, outages=(), open_loop=True):
    """The fault comes at 3 s, and the trial ends at 11 s."""
    periods = [(start * MS, end * MS) for start, end in outages]
    return lateness(
        joined(*tables), periods, observed(window(1000, 11_000), 3000 * MS, open_loop=open_loop), 11_000 * MS
    )


@pytest.mark.parametrize(
    ("before_ms", "latency_ms", "late_ms"), [(50, 1000, 0), (50, 1001, 2000), (700, 1400, 0), (700, 1401, 2000)]
)
def test_a_request_is_late_after_a_second_and_twice_the_earlier_latency(before_ms, latency_ms, late_ms):
    requests = every(100, 0, 3000, before_ms), every(100, 3000, 5000, latency_ms), every(100, 5000, 11_000, 50)
    assert late_in(*requests)[:2] == (late_ms, 0)


def test_late_answers_are_no_service_although_they_leave_no_gap():
    assert late_in(BEFORE, every(100, 3000, 11_000, 4000)) == (8000 - 50, 1, None, 0), (
        "the first response is missed after 50 ms"
    )


def test_one_late_request_in_five_is_a_fifth_of_the_time():
    due = np.arange(3000, 11_000, 100)
    found = late_in(BEFORE, operations(due, due + np.where(due % 500, 80, 3000)))
    assert found == (1600, 0.2, 80, 0)


def test_an_election_costs_the_users_whose_replica_survives_too():
    """A third of the requests go to the crashed replica for 3 s, and nobody is served for the first 0.76 s."""
    due = np.arange(3000, 11_000, 10)
    answered = np.where((due < 6000) & (due % 30 == 0), due + 3000, np.maximum(due, 3760) + 50)
    late_ms = late_in(BEFORE, operations(due, answered), outages=[(3050, 3810)]).late_ms
    assert 760 + late_ms == pytest.approx(760 + (3000 - 760) / 3, abs=10)


def test_a_request_of_a_closed_loop_stands_for_its_own_client():
    stuck = joined(BEFORE, operations([3000], [None]))
    others = [every(100, 0, 11_000, client=number) for number in (1, 2, 3)]
    assert late_in(stuck, *others, open_loop=False)[:2] == ((8000 - 100) / 4, 0.25)


def test_the_latency_leaves_out_the_requests_that_meet_an_outage():
    requests = BEFORE, operations([3000, 3100], [3600, 3600]), every(100, 3600, 11_000, 70)
    assert late_in(*requests, outages=[(2950, 3600)]).served_ms == 70


def test_a_groups_write_counts_if_it_waits_long_and_at_most_until_the_end():
    writes = operations([3000] * 3, [3150, 4800, None], key=FIRST_KEY)
    assert late_in(every(100, 0, 11_000, 50), writes) == (0, 0, 50, 1800 + 8000)


@pytest.mark.parametrize(
    ("outages_ms", "late_ms", "group_waits_ms", "expected_ms"),
    [(1800, 900, 0, 2700), (0, 900, 3600, 900), (0, 0, 3600, 600)],
)
def test_a_site_counts_with_its_outages_and_the_late_time_outside_them(
    outages_ms, late_ms, group_waits_ms, expected_ms
):
    record = SiteRecord(outages_ms, True, Lateness(late_ms, 0, None, group_waits_ms), None, None)
    assert site_harm(record, parse_fault("crash-leader"), 6, 8000) == (expected_ms, None, 0, 8000)


@pytest.mark.parametrize(
    ("fault", "after_ms", "rise_ms"),
    [("slow-link:leader", 130, 30), ("slow-link:leader", None, 70), ("slow-link:leader@3+2", 130, 70)],
)
def test_the_rise_takes_the_settled_latency_only_under_a_fault_without_an_end(fault, after_ms, rise_ms):
    record = SiteRecord(0, True, Lateness(0, 0, 170, 0), 100, after_ms)
    assert site_harm(record, parse_fault(fault), 1, 8000).latency_rise_ms == rise_ms


@pytest.mark.parametrize(("rises_ms", "expected_ms"), [((40, -40), 20), ((-40, 40), -20), ((None, 40), 40)])
def test_the_average_user_weights_the_sites(rises_ms, expected_ms):
    sites = [Harm(0, rises_ms[0], 0, 8000), Harm(8000, rises_ms[1], 1, 8000)]
    assert average_user(sites, [3, 1]) == (2000, expected_ms, 0.25, 8000)


def test_the_faults_site_counts_and_an_endless_outage_lasts_until_the_end():
    trial, impact = measured(site(0, (3000, None)), site(1, (3000, 4000), (6000, 7000)), site(2))
    found = columns(replace(trial, shares=(1, 1, 2)), impact, "average_downtime_ms", "down_at_end_share")
    assert found == [[8000, 2000, 0, 2500], [1, 0, 0, 0.25]]


def test_users_who_crash_with_their_site_do_not_count():
    sites = site(0, (3000, None)), site(1, (3000, 4000)), site(2, (3000, 5000))
    assert columns(
        *measured(*sites, fault="crash:A@3,clients=true", workload={"clients": 1}), "average_downtime_ms"
    ) == [[None, 1000, 2000, 1500]]


def test_the_total_downtime_is_never_below_the_longest_outage():
    sites = site(0, (2900, 5500)), site(1, (2900, 4800)), site(2, (2900, None))
    longest, total = columns(*measured(*sites), "downtime_ms", "total_downtime_ms")
    assert total[:3] == longest[:3] == [2600, 1900, inf]


@pytest.mark.parametrize(
    ("starts_s", "goes_on"),
    [([3], False), ([3, 5], False), ([3, 9], False), ([3, 10], True), ([3, 5, 7], False), (range(4, 20, 2), True)],
)
def test_outages_repeat_unless_a_long_calm_follows(starts_s, goes_on):
    assert repeat([(start, start + 1) for start in starts_s], 20, 0) == goes_on


@pytest.mark.parametrize(
    ("fault", "end_ms", "second_ms", "state"),
    [
        ("partition:A|*@3+5", 8000, 8100, "recovered"),
        ("partition:A|*@3+5", 8000, 7900, "recovered"),  # an outage begins with the last response before it
        ("partition:A|*@3+2", 5000, 8100, "unstable"),
        ("partition:A|*@3", 11_000, 8100, "unstable"),
        ("partition:A|*@3+5,every=6", 8000, 8100, "unstable"),
    ],
)
def test_a_second_outage_at_the_end_of_the_fault_is_no_instability(fault, end_ms, second_ms, state):
    """The trial ends at 11 s, so its final calm is far shorter than that between the outages."""
    sites = (site(number, (3000, 4000), (second_ms, 9300)) for number in range(3))
    trial = measured(*sites, fault=fault, log=((3000, end_ms, "A"),))
    assert columns(*trial, "outages", "end_state") == [[2] * 4, [state] * 4]


@pytest.mark.parametrize(
    ("winners", "state"), [((2, 1, 0), "recovered"), ((2, 0, 1), "unstable"), ((1, 1, 0), "unstable")]
)
def test_hand_overs_to_ever_more_preferred_leaders_are_no_instability(winners, state):
    sites = (site(number, (3000, 4800), (6000, 7100), (8500, 9600)) for number in range(3))
    elections = [(0, 0), *zip((4500, 6900, 9400), winners, strict=True)]
    trial = measured(
        *sites, fault="crash:leader@3+5", log=((3000, 8000, "A"),), elections=elections, preferred_leaders=["A", "B"]
    )
    assert columns(*trial, "end_state") == [[state] * 4]
