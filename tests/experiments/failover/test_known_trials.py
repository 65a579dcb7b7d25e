"""Trials that are written down instead of simulated, so that every measurement and table has a known value."""

import json
from math import inf

import pytest
from model_system import FOUR_SITES, probe
from msgspec.structs import astuple, replace
from operation_tables import GET, MS, every, joined, operations
from written_trials import GIVEN, columns, measured, site

from consensus_bench.experiments.failover.key_stalls import key_stalls_ms, needs_more_stalls
from consensus_bench.experiments.failover.run import failover
from consensus_bench.experiments.failover.tables import failover_tables
from consensus_bench.experiments.failover.trial import fault_delay_ms, trials
from consensus_bench.folder.failover import OF_WRITES
from consensus_bench.folder.latency_tables import read_csv
from consensus_bench.folder.tables import write_tables
from consensus_bench.lab.lab import Lab
from consensus_bench.lab.store import Store
from consensus_bench.measure.ending import Ending, is_cut_short
from consensus_bench.measure.execution import ANSWERED
from consensus_bench.measure.metrics.downtime import downtime_of
from consensus_bench.measure.outcome import Outcome
from consensus_bench.scenario.failover import prepare_failover
from consensus_bench.simulation.faults.effects import TOOK_EFFECT, Injected
from consensus_bench.simulation.groups.fault_writes import FIRST_KEY
from consensus_bench.verification import Check


def failed_over():
    sites = site(0, (3000, 5500), after_ms=250), site(1, (3000, 4800)), site(2, (3000, 4900), after_ms=200)
    elections = [(0, 0), (2000, 0), (4500, 1), (9000, 1), (9500, 2)]
    return measured(*sites, suspicions=[(999, 2), (1000, 2), (2999, 1), (4200, 1)], elections=elections)


def test_every_table_of_a_leader_crash(tmp_path, golden):
    trial, impact = failed_over()
    expected = {
        "downtime_ms": [2500, 1800, 1900, 1800], "other_sites_ms": [None, 1800, 1900, 1900],
        "other_sites_wait_ms": [None, 1800, 1900, 1900], "detect_ms": [1200] * 4, "last_leader_ms": [1500] * 4,
        "elect_ms": [1800] * 4, "leader_changes": [3] * 4, "majority_lost": [0] * 4, "end_state": ["recovered"] * 4,
        "lost_replica": [1, 0, 0, 0],
    }  # fmt: skip
    assert dict(zip(expected, columns(trial, impact, *expected), strict=True)) == expected
    assert (impact.false_alarms, impact.false_elections, impact.new_leader, impact.stopped) == (2, 1, 2, ("A",))
    assert impact.timeline["A"] == [9, 10, 10, 1, 0, 2, 4, 4, 4, 4, 4]

    numbers = replace(probe(1).numbers, faults=[Injected(3000 * MS, 11_000 * MS, "crash", "A", TOOK_EFFECT, "")])
    impacts = [impact, replace(impact, detect_ms=1100.0, elect_ms=None), replace(impact, detect_ms=1300.0)]
    finished = [(replace(trial, seed=seed), Outcome([], numbers, impact=each)) for seed, each in enumerate(impacts, 1)]
    write_tables(tmp_path, failover_tables(finished, has_several_faults=False))
    summary = {
        row["metric"]: [*row.values()][-4:] for row in read_csv(tmp_path / "summary.csv") if row["site"] == "ALL"
    }
    assert (summary["detect"], summary["elect"]) == (["3", "1200.0", "1300.0", "1300.0"], ["3", "1800.0", "", ""])
    limited = [(row["where"], row["write_unavailable_ms"]) for row in OF_WRITES.rows(tmp_path)]
    assert (len(limited), limited[1]) == (9, ("B, crash-leader, seed 1", "1800.0"))
    tables = [
        (tmp_path / f"{name}.csv").read_text().splitlines()[:5]
        for name in ("failover", "outages", "faults", "timeline")
    ]
    golden("known_trial.txt", "".join(f"{line}\n" for lines in tables for line in lines))


@pytest.mark.parametrize(
    ("stopped", "changes", "is_lost"),
    [([(3000, 11_000, "A"), (3000, 11_000, "B")], {}, 1), ([(3000, 11_000, "A"), (3000, 10_999, "B")], {}, 0),
     ([(3000, 11_000, "A,D")], FOUR_SITES, 1), ([(3000, 11_000, "A,D")], FOUR_SITES | {"learners": ["D"]}, 0)],
)  # fmt: skip
def test_a_site_that_stays_down_has_a_cause_and_takes_the_trial_down(stopped, changes, is_lost):
    found = measured(site(0, (3000, None)), site(1), site(2), log=stopped, **changes)
    assert columns(*found, "downtime_ms", "end_state", "cause", "majority_lost") == [
        [inf, 0, 0, 0], ["down", "recovered", "recovered", "down"], ["no majority", None, None, "no majority"],
        [is_lost] * 4,
    ]  # fmt: skip


def test_a_backlogged_trial_has_the_rates_of_the_sites_that_are_not_down():
    due = range(3000, 11_000, 100)
    queueing = joined(every(100, 0, 3000, site=1), operations(due, [2 * ms - 2900 for ms in due], site=1))
    trial, impact = measured(site(0, (3000, None)), queueing, site(2, (3000, None)))
    assert astuple(impact.ending)[:3] == ("backlogged", 5, 10)
    assert columns(trial, impact, "end_state", "recovered_ms") == [["down", "backlogged"] * 2, [None] * 4]
    assert (impact.outages["B"].after_ms, impact.outages["B"].write_after_ms) == (None, None)


@pytest.mark.parametrize(
    ("outage_ms", "elected", "expected"),
    [(2000, [], 0), (2001, [], 1), (3999, [], 1), (4000, [], 0), (3000, [(5000, 1)], 1), (3000, [(5100, 1)], 0)],
)
def test_an_outage_lasts_until_a_link_heals_if_it_ends_within_a_second_and_no_election_explains_it(
    outage_ms, elected, expected
):
    sites = site(0), site(1), site(2, (3000, 3000 + outage_ms))
    found = measured(*sites, fault="partition:C|A,B@3+3", log=[(3000, 6000, "C | A,B")], elections=[(0, 0), *elected])
    assert columns(*found, "until_healed") == [[0, 0, expected, 0]]


def test_a_repeated_fault_reports_the_failover_of_its_longest_outage():
    sites = [site(number, (3000, 4000), (6000, 8000), (9000, 9500)) for number in range(3)]
    events = {"suspicions": [(3500, 1), (7500, 2), (9200, 0)], "elections": [(0, 0), (3900, 1), (7700, 2), (9400, 0)]}
    log = [(at, at + 1000, name) for at, name in ((3000, "A"), (6000, "B"), (9000, "C"))]
    _, impact = measured(*sites, fault="crash:leader@3+1,every=3s", log=log, **events)
    assert (impact.detect_ms, impact.last_leader_ms, impact.elect_ms, impact.leader_changes) == (1500, 1700, 2000, 3)


def test_several_groups_are_measured_by_their_elections_and_the_longest_wait():
    elections = [(0, 0, 0), (0, 1, 0), (2000, 1, 0), (4100, 0, 1), (4400, 1, 2), (6000, 0, 1), (7000, 0, 2)]
    trial, impact = measured(
        site(0), site(1, (3000, 4500)), site(2), group_elections=elections, protocols=["raft+groups"]
    )
    assert (impact.last_leader_ms, impact.leader_changes, impact.false_elections, impact.elect_ms) == (1400, 4, 1, None)
    assert columns(trial, impact, "downtime_ms", "longest_wait_ms") == [[None] * 4, [100, 1500, 100, 1500]]


@pytest.mark.parametrize(("answered_ms", "last_leader_ms"), [(5000, 1100), (None, inf)])
def test_the_write_to_an_affected_group_shows_whether_it_serves_again(answered_ms, last_leader_ms):
    write = operations([3000], [answered_ms], site=1, key=FIRST_KEY)
    events = {"group_elections": [(0, 0, 0), (4100, 0, 1)], "elections": [(0, 0), (4100, 1)]}
    _, impact = measured(site(0), site(1), site(2), write, protocols=["raft+groups"], **events)
    found = impact.outages["B"]
    assert (impact.elect_ms, impact.election_rounds, impact.new_leader) == (None, None, None)
    assert (impact.last_leader_ms, found.ongoing, found.failed) == (last_leader_ms, answered_ms is None, 0)
    assert downtime_of(found) == (2000 if answered_ms else inf)


def test_with_local_reads_only_writes_end_the_downtime_of_the_other_sites():
    reads = every(100, 0, 11_000, site=1, kind=GET)
    found = measured(
        site(0), site(1, (3000, 4500)), reads, site(2), options={"raft": {"reads": "local"}}, workload={"reads": 0.5}
    )
    assert columns(*found, "downtime_ms", "other_sites_ms") == [[0, 0, 0, 0], [None, 1500, 0, 1500]]
    assert found[1].outages["B"].delayed_share is None, "a closed loop issues nothing to delay"


def leaderless(held_ms, **changes):
    waiting = joined(site(1), operations([3000], [3100 + held_ms], committed=[3100], site=1))
    return measured(site(0), waiting, site(2), suspicions=[(3400, 1)], protocols=["epaxos"], **changes)


@pytest.mark.parametrize(("held_ms", "stall_ms"), [(500, 0), (501, 601)])
def test_a_key_has_stalled_if_it_was_held_for_half_a_timeout(held_ms, stall_ms):
    assert key_stalls_ms(*leaderless(held_ms)) == {"B": stall_ms, "C": 0, "ALL": stall_ms}


HANGS = ["pause:A@3", "stalling-disk:A@3", "partition:replicas>A@3"]


@pytest.mark.parametrize("fault", [*HANGS, "slow-cpu:A@3"])
def test_a_replica_that_hangs_stalls_a_key_like_one_that_crashes(fault):
    assert key_stalls_ms(*leaderless(900, fault=fault)).get("B") == (1000 if fault in HANGS else None)


@pytest.mark.parametrize(("latency_ms", "after_ms"), [(920, (40 * 100 + 920) / 41), (3100, 100)])
def test_the_latency_afterwards_omits_a_late_retry_which_counts_as_downtime(latency_ms, after_ms):
    retried = operations([8000], [8000 + latency_ms], attempts=2)
    _, impact = measured(site(0), retried, site(1), site(2), fault="pause:A@3")
    assert impact.outages["A"].after_ms == pytest.approx(after_ms)


@pytest.mark.parametrize(("resumed_ms", "after_ms"), [(9000, 100), (10_500, None)])
def test_all_sites_have_a_latency_afterwards_only_once_the_last_has_recovered(resumed_ms, after_ms):
    _, impact = measured(site(0, (3000, resumed_ms)), site(1), site(2))
    assert impact.outages["ALL"].after_ms == after_ms


@pytest.mark.parametrize(
    ("conflict", "stalls", "calm", "needs_more"),
    [(10, 5, 24, True), (10, 5, 25, False), (10, 4, 26, False), (10, 3, 0, False), (9, 4, 6, False)],
)
def test_a_busy_key_needs_30_trials(conflict, stalls, calm, needs_more):
    stalled, unhurt = (leaderless(ms, workload={"conflict": conflict}) for ms in (900, 0))
    assert needs_more_stalls([stalled] * stalls + [unhurt] * calm) is needs_more


@pytest.mark.parametrize(
    ("rise_ms", "state", "settle_s", "expected"),
    [(8000, "recovered", 2, False), (10_000, "recovered", 2, True), (9000, "recovered", 2, False),
     (8000, "slower", 1, True), (8000, "slower", 0.9, False)],
)  # fmt: skip
def test_a_trial_is_cut_short_if_its_last_two_halves_differ(rise_ms, state, settle_s, expected):
    [trial] = trials(prepare_failover(GIVEN))
    table = joined(every(100, 0, rise_ms), every(100, rise_ms, 11_000, 500))
    assert is_cut_short(Ending(state), table, trial.settings, settle_s) is expected


@pytest.mark.parametrize(
    ("changes", "spread_ms", "weight"),
    [
        ({}, 1000, 330),
        ({"at": 9.5}, 750, 330),
        ({"workload": {"clients": 4}}, 1000, (4 / 0.02 + 4 / 0.04 + 4 / 0.08) * 11),
    ],
)
def test_a_fault_is_spread_over_a_timeout_or_half_of_the_time_that_is_left(changes, spread_ms, weight):
    [trial] = trials(prepare_failover(GIVEN | changes))
    delay_ms = trial.settings.faults[0].time_ns("at") / MS - 1000 * (GIVEN | changes)["at"]
    assert (delay_ms, trial.weight) == pytest.approx((fault_delay_ms(1, 1) * spread_ms, weight))


@pytest.mark.parametrize(
    ("usual_ms", "odd_ms", "count"), [(2000, 2200, 10), (2000, 2201, 20), (500, 600, 10), (500, 601, 20)]
)
def test_trials_are_added_until_the_median_is_within_10_percent_or_100_ms(usual_ms, odd_ms, count):
    """Two of the first ten trials are longer, which sets the upper end of their confidence interval."""
    setup = prepare_failover(GIVEN | {"seeds": 10, "precision": 10})
    by_trial = ([site(at, (3000, 3000 + ms)) for at in range(3)] for ms in (usual_ms, odd_ms))
    usual, odd = (measured(*sites, workload={"clients": 1})[1] for sites in by_trial)
    checks = {3: [Check(ANSWERED, "not decided", 1, "late")], 15: [Check("agreement", "violated", 1, "twice")]}

    def simulate(trial, _stop):
        return Outcome(checks.get(trial.seed, []), None, impact=odd if trial.seed < 3 else usual)

    done = failover(setup, Lab(Store(simulator=simulate)), trials)
    assert (done.runs, done.manifest["leaders"], done.manifest["struck_nobody"]) == (count, {"raft": "A"}, [])
    assert done.manifest["undecided"] == [f"raft, seed 3, crash-leader: {ANSWERED}: late"]
    assert [
        "--seed 15" in each.replay and "--precision" not in each.replay for each in done.manifest["violations"]
    ] == [True] * (count > 10)
    assert [row["seed"] for row in json.loads(done.tables["checks.json"])] == [3, 15][: count // 10]


TIME_DOWN = ("outages", "total_downtime_ms", "down_share", "end_state")
TWO_ELECTIONS = [(0, 0), (3900, 1), (5400, 2)]


def test_outages_that_repeat_are_counted_and_added_up():
    """The fault comes at 3 s, and the trial ends at 11 s."""
    thrice = (3000, 4500), (6000, 7000), (8500, 10_000)
    elections = [(0, 0), (4400, 1), (6900, 1), (9900, 2)]
    trial, impact = measured(site(0, *thrice), site(1, *thrice), site(2, *thrice), elections=elections)
    assert columns(trial, impact, *TIME_DOWN) == [[3] * 4, [4000] * 4, [0.5] * 4, ["unstable"] * 4]
    assert columns(trial, impact, "downtime_ms", "leader_changes") == [[1500] * 4, [3] * 4]
    assert impact.outages["B"].after_ms is None
    terms = [(term.replica, term.start_ns / MS, term.end_ns / MS) for term in impact.terms]
    assert terms == [(0, 0, 3000), (1, 4400, 6000), (1, 6900, 8500), (2, 9900, 11_000)]


@pytest.mark.parametrize(
    ("outages", "expected"),
    [
        ([], [0, 0, 0, "recovered"]),
        ([(3000, 5000)], [1, 2000, 0.25, "recovered"]),
        ([(3000, 4000), (4500, 5500)], [2, 2000, 0.25, "recovered"]),
        ([(3000, 4000), (8000, 9000)], [2, 2000, 0.25, "unstable"]),
        ([(3000, None)], [1, inf, 1, "down"]),
    ],
    ids=["none", "one", "two and then calm", "two that may go on", "lasting"],
)
def test_the_worst_surviving_site_stands_for_the_trial(outages, expected):
    trial, impact = measured(site(0), site(1, *outages), site(2), elections=TWO_ELECTIONS)
    assert [of_all for *_, of_all in columns(trial, impact, *TIME_DOWN)] == expected


def test_outages_that_repeat_only_at_the_faults_site_leave_the_trial_recovered():
    trial, impact = measured(
        site(0, (3000, 4000), (5500, 6500), (8000, 9000)), site(1), site(2), elections=TWO_ELECTIONS
    )
    assert columns(trial, impact, "outages", "end_state") == [[3, 0, 0, 0], ["unstable", *["recovered"] * 3]]


@pytest.mark.parametrize(
    ("fault", "state"), [("crash:leader@3", "recovered"), ("crash:leader@3+1,every=3", "unstable")]
)
def test_retries_after_a_single_crash_are_counted_but_do_not_repeat(fault, state):
    sites = site(0), site(1, (3000, 4000), (6000, 7000), (8000, 9000)), site(2)
    trial, impact = measured(*sites, fault=fault, elections=[(0, 0), (3900, 1)])
    assert [of_all for *_, of_all in columns(trial, impact, "outages", "end_state")] == [3, state]


def test_the_gaps_of_a_lull_beside_one_lost_request_are_no_further_outages():
    lost = operations([5000], [9000], site=1, attempts=2)
    lulls = joined(*(operations([ms], [ms + 100], site=1) for ms in range(5000, 9000, 600)))
    served = site(1, (3000, 5000))
    served = served[(served.due_ns < 5000 * MS) | (served.due_ns >= 9000 * MS)]
    trial, impact = measured(site(0), joined(served, lost, lulls), site(2))
    assert columns(trial, impact, "outages", "end_state") == [[0, 1, 0, 1], ["recovered"] * 4]


def test_the_share_of_a_trial_that_ends_early_is_that_of_its_full_length():
    trial, impact = measured(site(0), site(1, (3000, 5000)), site(2))
    planned = replace(trial, settings=replace(trial.settings, duration_s=23))
    assert columns(planned, impact, "down_share") == [[0, 0.1, 0, 0.1]]


@pytest.mark.parametrize(
    ("due_ms", "state"), [([3000, 3500, 4000], "recovered"), ([3000, 3500, 6000, 9000], "unstable")]
)
def test_the_outages_of_some_groups_repeat_if_their_waits_do(due_ms, state):
    waiting = joined(site(1), operations(due_ms, [ms + 1200 for ms in due_ms], site=1))
    elections = [(0, 0, 0), (4100, 0, 1), (7100, 0, 2)]
    trial, impact = measured(site(0), waiting, site(2), group_elections=elections, protocols=["raft+groups"])
    assert columns(trial, impact, "end_state", "outages") == [[state] * 4, [None] * 4]


@pytest.mark.parametrize(("fault", "until_ms"), [("slow-cpu:all@3", 11_000), ("crash:all@3", 3000)])
def test_a_leader_keeps_its_office_over_an_outage_unless_it_is_lost(fault, until_ms):
    _, impact = measured(*(site(number, (3000, None)) for number in range(3)), fault=fault)
    assert [term.end_ns / MS for term in impact.terms] == [until_ms]
