"""The rows on the maximum throughput, from searches whose answers are known."""

import math
from itertools import combinations

import pandas as pd
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st
from row_values import about, span, texts, values

from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.migrations.tables import migrate_capacity
from consensus_bench.report.document.table import topic_table
from consensus_bench.report.document.winners import verdicts_as_data
from consensus_bench.report.model import Facts
from consensus_bench.report.ranking import duel, verdict
from consensus_bench.report.tidy import tidy_frame
from consensus_bench.report.topics.maxima import maxima
from consensus_bench.report.topics.throughput import (
    estimated_topic,
    option_rows,
    peak_topic,
    searched_topic,
    short_count,
    three_digits,
)

BEST_CASE = {"execution_order": "pairwise", "rules": "sosp13"}


def search(protocol, ops, variant="configured", resource="CPU", **columns):
    return {
        "protocol": protocol, "seed": 1, "variant": variant, "max_throughput_ops": ops, "low_ops": ops, "high_ops": ops,
        "bottleneck": resource, "bottleneck_resource": resource, "batch_size": 1 if variant in UNBATCHED else 100,
        "as_configured": int(variant in ("configured", "unbatched")), **columns,
    }  # fmt: skip


UNBATCHED = ("configured", "unbatched", "thrifty")


def inputs(rows, **recorded):
    protocols = [*dict.fromkeys(row["protocol"] for row in rows)]
    return pd.DataFrame(rows), Manifest.of({"protocols": protocols, "leaderless": ["epaxos"], **recorded})


def searched(*rows, **recorded):
    return searched_topic(*inputs(rows, **recorded))


def estimated(*rows, **recorded):
    return estimated_topic(*inputs(rows, **recorded))


def outcome(topic):
    [found] = verdicts_as_data(topic)
    return tuple(found["winners"]) or found["kind"]


def numbers(topic):
    return tidy_frame([topic]).set_index(["measure", "protocol"])["value"].to_dict()


def facts(topic):
    return {each.label: dict(each.cells) for each in topic.deciding_rows[0].details if isinstance(each, Facts)}


def variants(protocol, **ops):
    return [search(protocol, value, variant) for variant, value in ops.items()]


# One protocol's cell


@pytest.mark.parametrize(
    ("hot_share", "ops", "resource", "expected"),
    [
        (0.13, 38_000, "CPU", "not ranked"), (0.13, 48_000, "CPU", ("epaxos",)),
        (0.02, 38_000, "CPU", ("epaxos",)), (0.13, 38_000, "network", ("epaxos",)),
    ],
)  # fmt: skip
def test_batches_that_all_conflict_need_a_larger_lead(hot_share, ops, resource, expected):
    """With three Zipfian keys per command, EPaxos' estimate is 38,000 ops/s, but it falls behind at 32,000."""
    rows = [*variants("raft", unbatched=16_000, batched=29_000), search("epaxos", 12_000, "unbatched")]
    topic = estimated_topic(*inputs([*rows, search("epaxos", ops, "batched", resource)]), hot_share=hot_share)
    assert outcome(topic) == expected
    assert not topic.rows[0].cells["epaxos"][0].doubt


@pytest.mark.parametrize(("other_ops", "is_rough"), [(72, False), (62, True)])
def test_a_maximum_is_marked_if_its_seeds_disagree(other_ops, is_rough):
    searches = pd.DataFrame([search("epaxos", 77.4), search("epaxos", other_ops, seed=2)])
    assert maxima(searches, ["epaxos"])["epaxos"].estimate.is_rough == is_rough


def test_the_round_trip_of_the_full_link_is_that_of_a_link():
    links = [(62, 240, 200_000), (77.4, 170, 260_000)]
    rows = [
        search("epaxos", ops, resource="TCP window", seed=seed, link_rtt_ms=rtt_ms, link_bytes_per_op=size)
        for seed, (ops, rtt_ms, size) in enumerate(links)
    ]
    found = numbers(searched(*rows))
    assert (found["link_rtt_ms", "epaxos"], found["link_bytes_per_op", "epaxos"]) == (170, 260_000)


def test_a_maximum_that_bursts_limit_is_given_beside_the_paced_one():
    topic = searched(search("atlas", 20, resource="bursts", high_ops=27.4), search("epaxos", 27, high_ops=28))
    found = numbers(topic)
    assert (found["max_throughput_ops", "atlas"], found["paced_ops", "atlas"]) == (20, 27.4)
    assert ("paced_ops", "epaxos") not in found
    assert facts(topic)["limited by"] == {"atlas": "bursts", "epaxos": "CPU"}


def test_a_maximum_is_the_mean_of_the_seeds_within_their_ranges():
    topic = searched(search("raft", 900, low_ops=800), search("raft", 1100, seed=2, high_ops=1300))
    [row] = tidy_frame([topic]).query("measure == 'max_throughput_ops'").to_dict("records")
    assert [row[name] for name in ("value", "low", "high", "seeds")] == [1000, 800, 1300, 2]
    assert row["sd"] == pytest.approx(100 * math.sqrt(2))


def test_the_highest_variant_counts_with_its_most_frequent_bottleneck():
    seeds = [search("raft", 200, "tuned", each, seed=n) for n, each in enumerate(["disk", "network", "network"])]
    [found] = maxima(pd.DataFrame([search("raft", 100, "unbatched", high_ops=250), *seeds]), ["raft"]).values()
    assert (found.estimate.value, found.estimate.low, found.estimate.high) == (200, 200, 250)
    assert (found.variant, found.resource) == ("tuned", "network")


def test_a_search_that_did_not_finish_has_no_cell():
    topic = searched(search("raft", 100), search("epaxos", math.nan))
    assert (topic.protocols, outcome(topic)) == (["raft"], "not ranked")


# Verdicts of a search


@pytest.mark.parametrize(
    ("raft", "epaxos", "expected"),
    [
        ({"ops": 1050}, {}, "tie"),
        ({"ops": 1060}, {}, ("raft",)),
        ({"ops": 1260}, {"low_ops": 800, "high_ops": 1200}, "uncertain"),  # the loser's highest value counts
        ({"ops": 1261}, {"low_ops": 800, "high_ops": 1200}, ("raft",)),
        ({"ops": 2000, "low_ops": 1050}, {}, "uncertain"),  # and the winner's lowest
        ({"ops": 1000}, {"low_ops": 750}, "tie"),
        ({"ops": 1000}, {"low_ops": 749}, "uncertain"),
        ({"ops": 2000, "resource": "not saturated"}, {}, ("raft",)),
        ({"ops": 500, "resource": "not saturated"}, {}, "not ranked"),
        ({"ops": 2000, "resource": "not saturated"}, {"resource": "not saturated"}, "not ranked"),
        ({"ops": 0}, {}, ("epaxos",)),
        ({"ops": 0}, {"ops": 0}, "not ranked"),
        ({"ops": 500, "resource": "hot key"}, {"ops": 400}, ("raft",)),  # a search finds that limit exactly
    ],
)
def test_a_lead_must_survive_both_ranges(raft, epaxos, expected):
    assert outcome(searched(search("raft", **raft), search("epaxos", **{"ops": 1000} | epaxos))) == expected


@pytest.mark.parametrize(("raft_ops", "is_unclear"), [(16_900, True), (14_000, False)])
def test_a_narrow_range_and_its_cause_are_given_if_it_leaves_the_order_unclear(raft_ops, is_unclear):
    topic = searched(search("raft", raft_ops), search("epaxos", 18_600, low_ops=16_100, high_ops=20_000))
    ranges = {name: ops for (measure, name), ops in numbers(topic).items() if measure == "low_ops"}
    assert outcome(topic) == ("uncertain" if is_unclear else ("epaxos",))
    assert (ranges, len(topic.notes)) == (({"epaxos": 16_100}, 1) if is_unclear else ({}, 0))


def test_seeds_that_agree_do_not_hide_an_assumed_cost():
    rows = [search("raft", 1000, seed=n) for n in (1, 2)] + [
        search("epaxos", 1000, seed=n, high_ops=1500) for n in (1, 2)
    ]
    topic = searched(*rows)
    assert (outcome(topic), numbers(topic)["high_ops", "epaxos"]) == ("uncertain", 1500)


@pytest.mark.parametrize(
    ("ours", "theirs", "expected"),
    [
        ([("fir", 2000)], [("oak", 1760)], "not ranked"),
        ([("fir", 2000)], [("oak", 450)], ("a",)),
        ([("fir", 2000)], [(None, 1000)], "not ranked"),
        ([("fir", 2000)], [(None, 900)], ("a",)),
        ([("fir", 2000), ("oak", 1760)], [("fir", 2000), ("oak", 1760)], "tie"),
        ([("fir", 2000), ("oak", 1760)], [("fir", 1600), ("oak", 1500)], ("a",)),
        ([("fir", 2000)] * 3, [("fir", 1760)] * 3, ("a",)),
    ],
)
def test_the_site_of_a_new_leader_wins_nothing(ours, theirs, expected):
    seeds = [(name, *each) for name, own in (("a", ours), ("b", theirs)) for each in enumerate(own)]
    topic = searched(*(search(name, ops, seed=seed, successor=site) for name, seed, (site, ops) in seeds))
    assert outcome(topic) == expected
    assert all(any(site in note for note in topic.notes) for site, _ in ours)


@pytest.mark.parametrize(
    ("recorded", "expected"),
    [
        ({"options": {"raft": {"reads": "local"}}, "workload": {"reads": 0.5}}, "not ranked"),
        ({"options": {"raft": {"reads": "local"}}}, ("raft",)),
        ({"options": {name: {"reads": "local"} for name in ("raft", "epaxos")}, "workload": {"reads": 0.5}}, ("raft",)),
        ({"code": {"hosts": {"epaxos": {}}}}, "not ranked"),
        ({"code": {"hosts": {"epaxos": {}, "raft": {}}}}, ("raft",)),
    ],
)
def test_stale_reads_and_real_libraries_are_ranked_only_among_their_like(recorded, expected):
    assert outcome(searched(search("raft", 9000), search("epaxos", 1000), **recorded)) == expected


@pytest.mark.parametrize("is_study", [False, True])
@pytest.mark.parametrize(
    ("ops", "options", "expected"),
    [(9000, {}, "not ranked"), (500, {}, ("epaxos",)), (9000, {"raft": {"batch_size": 100}}, ("raft",))],
)
def test_a_preset_that_batches_unasked_can_lose_but_not_win(is_study, ops, options, expected):
    rows = [search("raft", ops, batch_size=100, at_leader=1), search("epaxos", 1000)]
    searches, manifest = inputs(rows, scenario={"protocols": ["raft=raft-etcd", "epaxos"], "options": options})
    assert outcome(searched_topic(searches.drop(columns="batch_size") if is_study else searches, manifest)) == expected


# Details and notes


def test_the_cpu_time_at_the_bottleneck_has_parts_that_add_up():
    costs = {"bottleneck_us_per_op": 50, "message_us_per_op": 43, "messages_per_op": 6, "at_leader": 1}
    network = {"bytes_per_op": 61_440, "bottleneck_mbps": 980, "bottleneck_site": "oak", "keep_up_ops": 750}
    topic = searched(search("raft", 20_000, **costs), search("epaxos", 2000, resource="network", **network))
    assert numbers(topic) == {
        ("max_throughput_ops", "raft"): 20_000, ("max_throughput_ops", "epaxos"): 2000,
        ("bottleneck_us_per_op", "raft"): 50, ("message_us_per_op", "raft"): 43, ("other_us_per_op", "raft"): 7,
        ("messages_per_op", "raft"): 6, ("bytes_per_op", "epaxos"): 61_440, ("bottleneck_mbps", "epaxos"): 980,
        ("keep_up_ops", "epaxos"): 750,
    }  # fmt: skip
    assert facts(topic) == {
        "limited by": {"raft": "CPU", "epaxos": "network"},
        "where": {"raft": "leader", "epaxos": "oak"},
    }


@pytest.mark.parametrize(("ops", "share"), [(1600, 0.8), (1800, None)])
def test_a_cpu_that_limits_without_being_full_shows_its_utilization(ops, share):
    topic = searched(search("raft", ops, bottleneck_us_per_op=500))
    assert numbers(topic).get(("bottleneck_busy_share", "raft")) == share


@pytest.mark.parametrize(("ops", "is_idle"), [(0, True), (4, True), (600, False)])
def test_a_target_keeps_the_maximum_without_it_and_notes_idle_machines(ops, is_idle):
    row = search("raft", ops, resource="latency target", saturation_ops=700)
    topic = searched(row, scenario={"slo": {"p99_ms": 300}})
    assert (numbers(topic)["saturation_ops", "raft"], bool(topic.notes)) == (700, is_idle)


@pytest.mark.parametrize(("high_ops", "is_rough"), [(620, False), (630, True)])
def test_a_wide_range_is_marked_and_shown(high_ops, is_rough):
    row = search("raft", 600, resource="latency target", low_ops=500, high_ops=high_ops)
    topic = searched(row, scenario={"slo": {"p99_ms": 250}})
    assert topic.rows[0].cells["raft"][0].is_rough == (("high_ops", "raft") in numbers(topic)) == is_rough


def test_every_unserved_site_is_named_in_a_warning():
    [note] = searched(search("raft", 100, unserved_sites="elm|oak")).notes
    assert (note.kind, "elm and oak" in note) == ("warning", True)


@pytest.mark.parametrize(
    ("ops", "round_ms", "options", "count"),
    [
        (5400, 140, BEST_CASE, 1),  # 2 % of them are 15 writes in a round trip
        (5300, 140, BEST_CASE, 0),
        (900_000, 2, BEST_CASE, 0),
        (5400, 140, BEST_CASE | {"execution_order": "published"}, 0),
        (1000, 1400, BEST_CASE, 0),  # a tie
    ],
)
def test_a_win_that_needs_this_projects_order_of_execution_has_a_caveat(ops, round_ms, options, count):
    contention = {"hot_write_share": 0.02, "quorum_round_ms": round_ms}
    topic = searched(search("raft", 1000), search("epaxos", ops, **contention), options={"epaxos": options})
    assert [note.kind for note in topic.notes] == ["caveat"] * count


@pytest.mark.parametrize(
    ("ops", "searched_text", "estimated_text"), [(21_449, "21,400", "21k"), (996, "996", "1k"), (12.34, "12.3", "12")]
)
def test_a_maximum_is_printed_to_the_resolution_of_its_method(ops, searched_text, estimated_text):
    assert (three_digits(ops), short_count(ops)) == (searched_text, estimated_text)


@pytest.mark.parametrize(
    ("resource", "reads", "verb", "limit"),
    [("disk", 0, "stored per write", "disk"), ("network", 0.5, "sent per operation", "network, TCP window")],
)
def test_a_cost_is_printed_in_its_unit_and_says_what_is_moved(resource, reads, verb, limit):
    costs = {"bytes_per_op": 61_440, "bottleneck_window_kb": 64, "link_rtt_ms": 80, "fills_tcp_window": 1}
    topic = searched(search("raft", 100, resource=resource, **costs), workload={"reads": reads})
    _, *rows = topic.rows[0].details
    assert [texts(row, "raft") for row in rows] == [["60 KB"], ["64 KB"], ["80 ms"]]
    assert (verb in rows[0].label, facts(topic)) == (True, {"limited by": {"raft": limit}})
    assert values(topic.rows, "raft")["link_rtt_ms"] == 80


def test_an_estimate_has_only_the_total_cpu_time_and_a_search_its_parts():
    row = search("raft", 1900, "unbatched", bottleneck_us_per_op=500, message_us_per_op=400, messages_per_op=6)
    [brief], full = estimated(row).rows[0].details, searched(row).rows[0].details[1]
    assert (texts(brief, "raft"), brief.is_minor, brief.details) == (["500 µs"], True, ())
    assert brief.label == "limited by CPU time per write"
    assert [(texts(each, "raft"), each.is_part) for each in full.details] == [(["400 µs"], True), (["100 µs"], True)]
    assert values(estimated(row).rows, "raft") == {"max_throughput_ops": 1900, "bottleneck_us_per_op": 500}


def test_the_loads_beside_a_maximum_are_not_ranked():
    columns = {"low_ops": 400, "high_ops": 800, "keep_up_ops": 0, "saturation_ops": 700, "bottleneck_us_per_op": 1000}
    topic = searched(search("raft", 600, **columns), scenario={"slo": {"p99_ms": 250}})
    rows = [each for each in topic.rows[0].details if not isinstance(each, Facts)]
    printed = [text for row in rows for text in texts(row, "raft")]
    assert printed == ["no load", "400 ops/s", "800 ops/s", "1,000 µs", "60 %", "700 ops/s"]
    assert not any(measure.better for row in rows for measure in row.measures)
    assert (topic.metric, topic.rows[0].condition, rows[1].condition) == ("throughput", "configured", "configured")
    assert ("target" in topic.rows[0].label, values(topic.rows, "raft")["low_ops"], topic.notes) == (True, 400, ())


def test_a_maximum_summarises_what_its_seeds_recorded():
    seeds = [
        search("raft", 90, cpu_us_per_op=10, busiest_cpu_us_per_op=4, keep_up_ops=80, all_up_to_date=1, batch_size=2),
        search("raft", 110, seed=2, cpu_us_per_op=30, busiest_cpu_us_per_op=6, keep_up_ops=70, all_up_to_date=0),
    ]
    [found] = maxima(pd.DataFrame(seeds), ["raft"]).values()
    assert (found.cpu_us, found.busiest_cpu_us, found.keep_up_ops) == (20, 5, 70)
    assert (found.batches, found.has_assumed_cost, found.by_cpu_ops) == (True, False, 100)
    assert (found.site, found.unserved_cause, found.estimate.by_seed) == ("", "", {1: 90, 2: 110})

    [bare] = maxima(pd.DataFrame([{"protocol": "raft", "max_throughput_ops": 5}]), ["raft"]).values()
    assert (span(bare.estimate), bare.variant, bare.resource, bare.batch_size) == ((5, 5, 5), "", "", None)
    assert (bare.batches, bare.has_assumed_cost, bare.keep_up_ops) == (False, False, about(math.nan))


@pytest.mark.parametrize(
    ("row", "expected", "word"),
    [
        (search("raft", 100, resource="not saturated"), (100, 100, math.inf), "saturation"),
        (search("raft", 0, resource="latency target"), (0, 0, 0), "target"),
        (search("raft", 0, resource="no load sustained"), (0, 0, 0), "sustained"),
        (search("raft", 100, "unbatched", "hot key"), (0, 100, 100), "hot key"),
        (search("raft", 100, successor="oak"), (50, 100, 200), "leader"),
    ],
)
def test_a_doubt_on_a_maximum_names_its_cause(row, expected, word):
    [found] = searched(row).rows[0].cells["raft"]
    assert (span(found), word in found.doubt, found.is_least) == (expected, True, word == "saturation")


@pytest.mark.parametrize(
    ("raft", "recorded", "expected"),
    [
        ({"low_ops": 50}, {}, ["Raft, the CPU cost of dependencies"]),
        ({"low_ops": 99}, {}, []),
        ({"resource": "unexplained"}, {}, ["Raft, the backlog grows"]),
        ({"resource": "latency target", "saturation_ops": 2000}, {}, ["is close to the target"]),
        ({"ops": 0, "resource": "latency target", "saturation_ops": 2000}, {}, ["exceeds the target"]),
        ({"batch_size": 2}, {}, ["--route leader"]),
        ({"batch_size": 2}, {"scenario": {"route": "leader"}}, []),
        ({"batch_size": 2}, {"leaderless": []}, []),
        ({"successor": "oak"}, {}, ["Raft is that with the new leader in oak", "--runs 3"]),
        ({"resource": "no load sustained", "unserved_sites": "oak", "unserved_cause": "why"}, {}, ["light load: why"]),
    ],
)
def test_an_unusual_search_has_its_note(raft, recorded, expected):
    notes = searched(search("raft", **{"ops": 100} | raft), search("epaxos", 100), **recorded).notes
    assert all(part in note for part, note in zip(expected, notes, strict=True))


# Estimates

RAFT = {"unbatched": 14, "thrifty": 16, "batched": 48, "forwarded": 95, "tuned": 96}


@pytest.mark.parametrize(
    ("epaxos", "expected", "further"),
    [
        ({}, "tie", []),
        ({"batched": 89}, ("epaxos",), []),
        ({"batched": 20}, ("raft",), []),
        ({"forwarded": 190}, "depends on options", []),
        ({"unbatched": 17}, "depends on options", []),
        ({"thrifty": 32}, "depends on options", ["thrifty"]),
        ({"tuned": 190}, "depends on options", ["best"]),
        ({"tuned": 190, "batched": 89}, ("epaxos",), []),
        ({"thrifty": 10}, "tie", []),  # nobody would choose an option that costs throughput
    ],
)
def test_batching_without_the_followers_decides_and_options_with_another_winner_are_shown(epaxos, expected, further):
    topic = estimated(*variants("raft", **RAFT), *variants("epaxos", **RAFT | epaxos))
    assert outcome(topic) == expected
    assert {row.condition for row in topic.rows} == {"configured", "batched", "forwarded", *further}
    assert [row.cells["epaxos"][0].value for row in topic.deciding_rows] == [(RAFT | epaxos)["batched"]]


@pytest.mark.parametrize(
    ("options", "own", "expected"),
    [
        ({"batch_size": 100}, "forwarded", ("raft",)),
        ({"batch_size": 1}, "unbatched", "depends on options"),
        ({"window": 500}, "unbatched", ("epaxos",)),
    ],
)
def test_a_users_own_batching_options_decide(options, own, expected):
    rows = [*variants("raft", **RAFT), *variants("epaxos", unbatched=14, batched=70, forwarded=70)]
    rows = [row | {"as_configured": int(row["variant"] == own)} for row in rows]
    assert outcome(estimated(*rows, scenario={"options": {"*": options}})) == expected


def test_a_maximum_that_leaves_a_replica_behind_is_marked_in_its_own_row():
    lagging = search("raft", 48, "batched", all_up_to_date=0, keep_up_ops=33)
    rows = [search("raft", 14, "unbatched", all_up_to_date=1), lagging, *variants("epaxos", unbatched=14, batched=40)]
    for topic in (estimated(*rows), searched(search("epaxos", 40), lagging)):
        lines = topic_table(topic).rows
        marked = [at for at, line in enumerate(lines) if "33" in line]
        assert [lines[at - 1][lines[at].index("33")] for at in marked] == ["48"]


def test_each_set_of_options_has_a_row_and_a_plain_search_stands_in_for_a_thrifty_one():
    rows = option_rows(*inputs([*variants("raft", **RAFT), *variants("epaxos", unbatched=20, batched=60)]))
    assert {name: [ops.value for (ops,) in row.cells.values()] for name, row in rows.items()} == {
        "configured": [14, 20], "best": [96, 60], "batched": [48, 60], "unbatched": [14, 20], "thrifty": [16, 20],
        "forwarded": [95],
    }  # fmt: skip
    assert all((row.condition, row.where) == (name, {"options": name}) for name, row in rows.items())
    assert rows["configured"].phrase == rows["unbatched"].phrase and rows["best"].label != rows["forwarded"].label
    assert values(rows.values(), "raft")


def test_thrifty_quorums_that_were_tried_only_with_batching_have_no_unbatched_maximum():
    assert "thrifty" not in option_rows(*inputs(variants("raft", unbatched=14, batched=48, tuned=96)))


@pytest.mark.parametrize(("profile", "heading"), [("zero", "rough estimate"), ("mine", "estimate")])
def test_only_a_profile_of_the_users_own_gives_more_than_a_rough_estimate(profile, heading):
    topic = estimated(*variants("raft", unbatched=14, batched=48), profile={"name": profile})
    assert (topic.metric, topic.heading, topic.deciding, topic.data) == ("throughput", heading, (1,), {})


@pytest.mark.parametrize(("ops", "expected"), [(114, "tie"), (116, ("epaxos",))])
def test_an_estimate_must_be_15_percent_ahead(ops, expected):
    assert outcome(estimated(search("raft", 100, "unbatched"), search("epaxos", ops, "unbatched"))) == expected


@pytest.mark.parametrize(("loads", "place"), [({}, "replica"), ({"oak": 1.5, "elm": 0.5}, "oak")])
def test_an_estimate_names_its_busiest_site_only_under_an_uneven_load(loads, place):
    topic = estimated(search("epaxos", 100, "unbatched", bottleneck_site="oak"), loads=loads)
    assert facts(topic)["where"] == {"epaxos": place}


def test_options_that_change_nothing_do_not_change_the_verdict():
    rows = [*variants("raft", unbatched=113, batched=114), *variants("epaxos", unbatched=100, batched=98)]
    assert [row.condition for row in estimated(*rows).rows] == ["configured", "batched"]


@pytest.mark.parametrize(
    ("is_chosen", "rival_ops", "expected"),
    [(0, 14, "tie"), (0, 30, ("mencius",)), (0, 7, ("raft",)), (1, 30, ("raft",))],
)
def test_a_protocol_without_batching_loses_to_batches_only_if_the_user_chose_them(is_chosen, rival_ops, expected):
    plain = search("raft", 14, "unbatched", as_configured=1 - is_chosen)
    batched = search("raft", 90, "batched", as_configured=is_chosen)
    assert outcome(estimated(plain, batched, search("mencius", rival_ops, "unbatched"))) == expected


def test_a_protocol_without_batching_does_not_change_the_verdicts_between_the_others():
    rows = [*variants("raft", **RAFT), *variants("epaxos", **RAFT | {"batched": 90})]
    for topic in (estimated(*rows), estimated(*rows, search("mencius", 14, "unbatched"))):
        assert [duel([row], "epaxos", "raft").kind for row in topic.rows] == ["tie", "win", "tie"]
        assert duel(topic.deciding_rows, "epaxos", "raft").kind == "win"


def test_a_protocol_that_batches_does_not_change_the_verdict_between_two_that_cannot():
    rows = [*variants("a", unbatched=14, thrifty=30), *variants("b", unbatched=7)]
    for topic in (estimated(*rows), estimated(*rows, *variants("raft", **RAFT))):
        assert duel(topic.deciding_rows, "a", "b").kind == "win"
    assert duel(topic.deciding_rows, "a", "raft").kind == "tie"


@pytest.mark.parametrize(("options", "expected"), [({}, "tie"), ({"raft": {"batch_size": 100}}, ("raft",))])
def test_a_preset_meets_its_rivals_batched_estimate(options, expected):
    rows = [search("raft", 81, "batched", as_configured=1), *variants("epaxos", unbatched=21, batched=81)]
    assert (
        outcome(estimated(*rows, scenario={"protocols": ["raft=raft-etcd", "epaxos"], "options": options})) == expected
    )


@pytest.mark.parametrize(("ops", "expected"), [(4800, ("raft",)), (14_000, "not ranked"), (50_000, "not ranked")])
def test_the_approximate_limit_of_a_hot_key_can_only_lose(ops, expected):
    limited = search("epaxos", ops, "unbatched", "hot key", high_ops=2 * ops)
    assert outcome(estimated(search("raft", 14_000, "unbatched"), limited)) == expected


@pytest.mark.parametrize(("cost_us", "expected", "warnings"), [(50, ("epaxos",), 0), (100, "uncertain", 1)])
def test_an_estimate_must_survive_the_load_that_its_cpu_cost_allows(cost_us, expected, warnings):
    topic = estimated(
        search("raft", 10_000, "unbatched"), search("epaxos", 20_000, "unbatched", bottleneck_us_per_op=cost_us)
    )
    assert (outcome(topic), len(topic.notes)) == (expected, warnings)
    assert topic.rows[0].cells["epaxos"][0].low == 1e6 / cost_us
    assert numbers(topic).get(("by_cpu_time_ops", "epaxos")) == (10_000 if warnings else None)


def test_a_protocol_that_responds_early_does_not_win():
    searches, manifest = inputs([search("raft", 100, "unbatched"), search("epaxos", 900, "unbatched")])
    assert outcome(estimated_topic(searches, manifest, early=["epaxos"])) == "not ranked"


def test_estimates_that_tried_no_other_options_are_shown_but_not_ranked():
    searches, manifest = inputs([*variants("raft", unbatched=14, batched=48), *variants("epaxos", unbatched=30)])
    stored = searches.drop(columns=["low_ops", "high_ops", "as_configured", "batch_size"])
    topic = estimated_topic(migrate_capacity(stored), manifest)
    assert [verdict([row]).kind for row in topic.rows] == ["not ranked"] * 2
    assert [row.cells["raft"][0].value for row in topic.rows] == [14, 48]


def rows_of(topic_of, protocols):
    """Each protocol has a maximum without batching, a way to batch, and the traits that set it apart."""
    rows, entries, options, hosts = [], [], {}, {}
    for name, (ops, batching, traits) in protocols.items():
        batches_as_given = batching in ("given", "preset")
        own = [search(name, 4 * ops, "batched", as_configured=int(batches_as_given))] if batching else []
        if not batches_as_given:
            own += variants(name, unbatched=ops, thrifty=ops * (2 if "thrifty" in traits else 1))
        rows += own if topic_of is estimated else [each for each in own if each["as_configured"]]
        entries.append(f"{name}=raft-etcd" if batching == "preset" else name)
        options[name] = {"reads": "local" if "stale" in traits else "log"}
        hosts |= {name: {}} if "real" in traits else {}
    recorded = {"options": options, "workload": {"reads": 0.5}, "code": {"hosts": hosts}}
    return topic_of(*rows, scenario={"protocols": entries}, **recorded).deciding_rows


protocols = st.tuples(
    st.sampled_from([100, 200, 500]),
    st.sampled_from(["", "tuned", "given", "preset"]),
    st.sets(st.sampled_from(["stale", "real", "thrifty"]), max_size=2),
)


@pytest.mark.slow
@pytest.mark.parametrize("topic_of", [searched, estimated])
@settings(derandomize=True, max_examples=15, deadline=None)
@given(st.tuples(protocols, protocols, protocols))
@example(((100, "", {"stale"}), (200, "", {"stale"}), (100, "", ())))
@example(((100, "", {"real"}), (200, "", {"real"}), (100, "", ())))
@example(((100, "preset", ()), (200, "preset", ()), (100, "", ())))
@example(((100, "", {"thrifty"}), (100, "", ()), (100, "tuned", ())))
@example(((100, "", ()), (100, "given", ()), (100, "tuned", ())))
def test_two_protocols_have_the_same_verdict_beside_any_third(topic_of, cluster):
    named = dict(zip("abc", cluster, strict=True))
    together = rows_of(topic_of, named)
    for pair in combinations(named, 2):
        assert duel(together, *pair).kind == duel(rows_of(topic_of, {name: named[name] for name in pair}), *pair).kind


# The peak of a load sweep


@pytest.mark.parametrize(
    ("raft_ops", "epaxos_utilisation", "expected"), [(1090, 1, "tie"), (1110, 1, ("raft",)), (2000, 0.5, "not ranked")]
)
def test_a_peak_loses_only_if_it_is_saturated(raft_ops, epaxos_utilisation, expected):
    levels = [("raft", 100, 0.1), ("raft", raft_ops, 1), ("epaxos", 1000, epaxos_utilisation)]
    rows = [
        {"protocol": name, "seed": 1, "offered_ops": ops, "throughput_ops": ops, "utilisation": busy, "count": 9000}
        | {"p50_ms": 100, "stuck_share": 0}
        for name, ops, busy in levels
    ]
    topic = peak_topic(*inputs(rows))
    assert (outcome(topic), numbers(topic)["peak_ops", "raft"]) == (expected, raft_ops)
    assert span(topic.rows[0].cells["raft"][0]) == (raft_ops,) * 3
    assert topic.rows[0].cells["epaxos"][0].is_least is (epaxos_utilisation < 1)
    assert (topic.metric, topic.rows[0].where, values(topic.rows, "epaxos")) == (
        "throughput",
        {"options": "configured"},
        {"peak_ops": 1000},
    )
