"""The evidence in a scrape decides which timeout is chosen, and how much is said about it."""

import re
from collections import Counter

import numpy as np
import pytest
from msgspec.structs import replace

from consensus_bench.inputs.disks.query_results import WEEK_QUERY
from consensus_bench.inputs.disks.stalls import MemberStalls
from consensus_bench.planner.report.etcd_timeout import choice_as_data, disk_section
from consensus_bench.planner.systems.etcd_timeout import choose
from consensus_bench.planner.systems.stall_evidence import DAY, pooled, rates_of
from consensus_bench.report.document.blocks import tables_in, texts_in
from consensus_bench.simulation.profiles import DEFAULT_PROFILE, find_profile

BOUNDS = (0.128, 0.256, 0.512, 1.024, 2.048, 4.096, 8.192)
WEEK = 7 * DAY
STALLING = {0.7: 1000, 1.5: 150, 3: 30, 6: 3}
"""The stalls of a week by their length, as on a disk that loses its leader about 15 times a day."""


def above(lengths):
    return {bound: sum(count for length, count in lengths.items() if length > bound) for bound in BOUNDS}


def member(lengths, seconds=WEEK, changes=None, name="", writes=None, end=None):
    found = MemberStalls(above(lengths), 8 * seconds, seconds, changes)
    found.name = name
    found.writes_above = writes and above(writes)
    found.scraped_at = end
    return found


def advice(*members):
    return choose(150, 1, 3, members, None)


def shown(choice):
    section = disk_section(choice, find_profile(DEFAULT_PROFILE))
    [table] = tables_in([section])
    return " ".join(
        [texts_in([section])[0], table.caption, *table.columns, *[each.text for each in section.blocks[3:]]]
    )


def test_the_range_of_one_stall_has_its_counting_error_at_both_ends():
    assert [DAY * rate for rate in rates_of(1, DAY)] == pytest.approx([0.0513, 1, 4.744], rel=1e-3)
    assert [DAY * rate for rate in rates_of(1, DAY / 24)] == pytest.approx([0.0513, 24, 113.9], rel=1e-3)


def test_a_restarted_member_hardly_changes_the_estimate():
    two = advice(member(STALLING), member(STALLING))
    three = advice(member(STALLING), member(STALLING), member({}, 900))
    assert (three.verdict, three.election_timeout_ms, three.evidence.seconds) == ("raise", 5000, WEEK)
    assert three.estimates[0].elections_per_day == pytest.approx(two.estimates[0].elections_per_day, rel=0.01)


@pytest.mark.parametrize(
    "disk",
    [member({0.2: 3}, 40), member({0.2: 2}, 150, 3), member({3: 1}, 3000, 1), member({}, DAY, 0)],
    ids=["seconds", "start-up", "one stall", "a clean day"],
)
def test_a_short_scrape_keeps_the_baseline_and_gets_no_rates(disk):
    choice = advice(disk)
    data = choice_as_data(choice, [disk])
    assert (data["verdict"], data["election_timeout_ms"], data["query"]) == ("too short", 1000, WEEK_QUERY)
    assert {(row["elections_per_day"], row["failing_s_per_month"]) for row in data["table"]} == {(None, None)}
    assert not any(words in shown(choice) for words in ("a day", "per day", "month", "Check"))
    assert choose(2300, 230, 3, [disk], None).election_timeout_ms == 2300


@pytest.mark.parametrize(
    ("disk", "expected"),
    [
        (member({}, 2 * DAY), ("keep", 1000, True, None)),
        (member({3: 12}), ("keep", 1000, True, None)),
        (member({3: 40}), ("raise", 5000, True, None)),
        (member({3: 40}, 2 * DAY), ("raise", 5000, True, WEEK_QUERY)),
        (member({3: 40}, 3600), ("raise", 5000, False, WEEK_QUERY)),
        (member({}, writes={3: 40}), ("raise", 5000, True, None)),
        (member({3: 12}, writes={3: 12}), ("raise", 5000, True, None)),
    ],
)
def test_the_lower_end_of_all_stalls_decides(disk, expected):
    choice = advice(disk)
    query = choice_as_data(choice, [disk])["query"]
    assert (choice.verdict, choice.election_timeout_ms, choice.has_rates, query) == expected


@pytest.mark.parametrize(
    ("lengths", "chosen_ms", "reason"), [({1.5: 3000, 3: 300}, 2000, "exceed"), ({3: 3000}, 1000, "within")]
)
def test_the_outage_is_blamed_only_for_the_timeouts_that_it_rules_out(lengths, chosen_ms, reason):
    choice = choose(150, 1, 3, [member(lengths)], 4.0)
    assert (choice.election_timeout_ms, choice.is_limited) == (chosen_ms, True)
    assert f"{reason} --outage" in shown(choice)


def test_the_table_has_the_lease_and_the_request_timeout():
    table = choice_as_data(advice(member(STALLING)), [])["table"]
    rows = [(row["chosen"], row["shortest_lease_s"], row["request_timeout_s"]) for row in table]
    assert rows == [(False, 2, 7), (False, 3, 9), (True, 8, 15)]


@pytest.mark.parametrize(("seconds", "verdict"), [(WEEK, "keep"), (DAY, "too short")])
def test_a_clearly_worse_member_is_named_and_left_out(seconds, verdict):
    choice = advice(member({}, seconds, name="ash"), member(STALLING, seconds, name="elm"))
    assert [each.name for each in choice.evidence.members if each.is_worse] == ["elm"]
    assert (choice.verdict, choice.estimates[0].elections_per_day) == (verdict, 0)
    assert "elm" in shown(choice) and ("Check" in shown(choice)) == (verdict == "keep")


@pytest.mark.parametrize("stalls", [({}, STALLING), (STALLING, {})])
def test_members_that_follow_each_other_add_up_and_are_not_compared(stalls):
    evidence = pooled([member(stalls[0], 3 * DAY, end=103 * DAY), member(stalls[1], 4 * DAY, end=107 * DAY)]).evidence
    assert (evidence.seconds, [each.is_worse for each in evidence.members]) == (WEEK, [False, False])


def test_members_of_the_same_day_are_one_day_of_evidence():
    assert pooled([member({3: 5}, DAY)] * 3).rates == pooled([member({3: 5}, DAY)]).rates


def test_a_member_without_an_uptime_syncs_as_often_as_the_others():
    untimed = member({}, 2 * DAY)._replace(seconds=None)
    assert [each.seconds for each in pooled([member({}, DAY), untimed]).evidence.members] == [DAY, 2 * DAY]
    assert pooled([untimed]).evidence.seconds == 1.6 * DAY


@pytest.mark.parametrize(
    ("members", "conflict"),
    [
        ([member({}, changes=140)], "more"),
        ([member(STALLING, changes=1)], "fewer"),
        ([member(STALLING, changes=80)], None),
        ([member({}, changes=140), member({}, changes=2)], None),
        ([member({}), member({}, 300, changes=9)], None),
    ],
)
def test_the_lowest_count_of_leader_changes_may_contradict_the_estimate(members, conflict):
    assert advice(*members).conflict == conflict


def test_a_worse_member_may_explain_the_leader_changes():
    choice = advice(member({}, changes=40, name="ash"), member(STALLING, changes=40, name="elm"))
    assert choice.conflict == "more" and "do not explain" not in shown(choice)


def test_the_count_of_leader_changes_is_a_range_over_the_members():
    assert "2.0 to 20 " in shown(advice(member({}, changes=140), member({}, changes=14), member({}, 60, changes=3)))


@pytest.mark.parametrize(("lengths", "expected"), [({7: 3}, False), ({0.2: 5000}, True)])
def test_delays_are_told_only_if_their_lower_end_matters(lengths, expected):
    assert advice(member(lengths, 2 * DAY)).has_long_delays == expected


@pytest.mark.parametrize("network_ms", [150, 2300, 12_000])
@pytest.mark.parametrize("seconds", [30, DAY, 60 * DAY])
def test_a_clean_disk_never_gets_a_longer_timeout(network_ms, seconds):
    choice = choose(network_ms, network_ms / 10, 5, [member({0.2: 30, 0.7: 2}, seconds)], None)
    assert choice.election_timeout_ms == max(1000, network_ms)


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("uptimes", [[DAY], [DAY, DAY, 1200]])
def test_resamples_of_a_day_get_the_same_advice(uptimes):
    rng = np.random.default_rng(5)

    def drawn(seconds):
        return member({length: rng.poisson(count * seconds / WEEK) for length, count in STALLING.items()}, seconds)

    votes = Counter(advice(*map(drawn, uptimes)).election_timeout_ms for _ in range(200))
    assert votes[5000] >= 180


@pytest.mark.parametrize(
    ("lengths", "timeout_ms", "reasons"),
    [({1.5: 150}, 2000, ["60 s"]), ({1.5: 1500, 20: 40}, 2000, ["halve"]), (STALLING, 5000, []), ({}, 1000, [])],
    ids=["tolerable", "tied", "the longest", "the default"],
)
def test_a_raised_timeout_says_why_it_is_no_longer(lengths, timeout_ms, reasons):
    choice = advice(member(lengths))
    assert choice.election_timeout_ms == timeout_ms
    assert [reason for reason in ("60 s", "halve") if f"{reason} " in shown(choice)] == reasons


@pytest.mark.parametrize(("bound", "named"), [(0.512, []), (1.024, ["1.0"]), (8.192, ["8.2"])])
def test_one_fsync_above_the_chosen_timeout_is_named(bound, named):
    disk = MemberStalls({each: float(each <= bound) for each in BOUNDS}, 10 * WEEK, WEEK)
    choice = advice(disk)
    section = disk_section(choice, find_profile(DEFAULT_PROFILE), [disk])
    assert "at least 1,000 ms" in texts_in([section])[0]
    assert re.findall(r"slowest fsync took over (\S+)", " ".join([each.text for each in section.blocks[3:]])) == named


@pytest.mark.parametrize(
    ("p99_ms", "max_ms", "figures"),
    [(5, 90, "1,000"), (5, 3800, "3.8 1,000"), (169, 900, "1,000 169 10"), (169, 3800, "3.8 1,000 169 10")],
)
def test_without_counters_no_timeout_below_a_measured_fsync_is_advised(p99_ms, max_ms, figures):
    profile = replace(find_profile(DEFAULT_PROFILE), fsync_percentiles_ms=((50, 2), (99, p99_ms), (100, max_ms)))
    result = texts_in([disk_section(advice(), profile)])[0]
    assert re.findall(r"([\d,.]+) m?s\b", result) == figures.split()
    assert ("Use" in result) == (max_ms < 1000)
