"""A verdict that lacks data is withheld, and a note names the flag that decides it."""

import known_runs as known
import pandas as pd
import pytest
import run_folder

import consensus_bench
from consensus_bench.experiments.runs.typed_manifest import Manifest
from consensus_bench.report.answers.open_questions import open_in_downtime, open_in_latency
from consensus_bench.report.failover.conclusions import rough_medians
from consensus_bench.report.topics.saturation import RESOURCE_NAMES, full_resources
from consensus_bench.report.winners.downtime import decide_downtime
from consensus_bench.report.winners.latency import Latencies, Standing, decide_latency, tail_name


def statistic(name, values, spread=0.0):
    ms = dict(zip("abc", values, strict=False))
    by_seed = {
        each: {seed: ms[each] * (1 + spread * seed * sign) for seed in (-1, 0, 1)}
        for each, sign in zip(ms, (1, -1, 1), strict=False)
    }
    return Latencies(name, ms, by_seed)


def manifest(rate=0, **scenario):
    data = run_folder.manifest(("raft",), 1)
    data["scenario"] |= {"duration": 11, "warmup": 1, **scenario}
    data["workload"] |= {"rate": rate}
    return Manifest.of(data)


def advice(notes):
    assert all(note.kind == "condition" for note in notes)  # a build may fail on warnings
    return [note.advice for note in notes]


@pytest.mark.parametrize(
    ("means", "p90s", "p99s", "kind"),
    [
        ((119, 165), (171, 282), (304, 286), "uncertain"),
        ((119, 165), (171, 282), (299, 286), "win"),
        ((165, 165), (171, 282), (280, 286), "uncertain"),  # its only lead would be gone
        ((165, 165), (171, 282), (200, 286), "win"),
        ((165, 165), (282, 282), (286, 400), "uncertain"),
        ((165, 165), (282, 282), (286, 300), "tie"),
    ],
)
def test_a_rough_p99_that_points_the_other_way_withholds_the_verdict(means, p90s, p99s, kind):
    decision = decide_latency(statistic("mean", means), statistic("p90", p90s), Standing(), statistic("p99", p99s))
    assert (decision.kind, bool(decision.winners)) == (kind, kind == "win")
    assert advice(open_in_latency(manifest(), decision)) == ["raise --duration."] * (kind == "uncertain")
    assert advice(open_in_latency(manifest(faults=[{}]), decision)) == ["raise --runs."] * (kind == "uncertain")


def test_so_does_one_in_the_worst_seed():
    p99s = Latencies("p99", {"a": 293, "b": 286}, {"a": {1: 326, 2: 235, 3: 317}, "b": {1: 286, 2: 284, 3: 287}})
    decision = decide_latency(statistic("mean", (118, 165)), statistic("p90", (163, 282)), Standing(), p99s)
    assert (decision.kind, decision.undecided) == ("uncertain", "tail")


@pytest.mark.parametrize(("means", "p99s"), [((109, 165), (164, 289)), ((165, 165), (286, 286))])
def test_too_few_operations_for_a_p90_give_no_win_or_tie(means, p99s):
    decision = decide_latency(statistic("mean", means), None, Standing(), statistic("p99", p99s))
    assert (decision.kind, advice(open_in_latency(manifest(), decision))) == ("uncertain", ["raise --duration."])


def test_nor_do_they_lack_a_note_if_only_one_seed_served_every_site():
    means = Latencies("mean", {"a": 131, "b": 165}, {"a": {1: 160}, "b": {1: 165}})
    assert advice(open_in_latency(manifest(), decide_latency(means, None, Standing()))) == ["raise --duration."]


@pytest.mark.parametrize(
    ("means", "spread", "expected"), [((80, 100), 0.3, ["raise --runs."]), ((100, 104, 108), 0, [])]
)
def test_more_seeds_are_advised_only_if_they_can_decide(means, spread, expected):
    decision = decide_latency(statistic("mean", means, spread), statistic("p99", [200] * len(means)), Standing())
    assert decision.kind == "uncertain"
    assert advice(open_in_latency(manifest(), decision)) == expected


@pytest.mark.parametrize(("spread", "expected"), [(0.3, ["raise --runs."]), (0, [])])
def test_a_trade_off_says_if_one_side_may_be_noise(spread, expected):
    decision = decide_latency(statistic("mean", (120, 165)), statistic("p99", (328, 286), spread), Standing())
    assert (decision.kind, advice(open_in_latency(manifest(), decision))) == ("trade-off", expected)


def spread_over(count, low_ms, high_ms):
    return [low_ms + (high_ms - low_ms) * number / count for number in range(count)]


@pytest.mark.parametrize(
    ("ours", "theirs", "expected"),
    [
        (spread_over(47, 1000, 1400), spread_over(30, 1000, 1400), ["use --runs 60."]),
        (spread_over(60, 1000, 1400), spread_over(60, 1000, 1400), []),
        ([*spread_over(97, 1000, 1400), 3000, 3000, 3000], spread_over(100, 1000, 1400), ["raise --runs."]),
        ([*spread_over(90, 1000, 1400), *[3000] * 10], spread_over(100, 1000, 1400), []),  # the verdict names that tail
        (spread_over(10, 5000, 5050), spread_over(10, 5000, 5050), []),  # a partition's length sets every trial
        (spread_over(10, 1000, 1400), spread_over(10, 3000, 3400), []),
        (spread_over(4, 1000, 2000), spread_over(4, 1300, 2300), ["raise --runs."]),
    ],
)
def test_a_tie_in_downtime_says_if_its_tails_were_not_compared(ours, theirs, expected):
    assert advice(open_in_downtime(decide_downtime({"a": ours, "b": theirs}, spread_ms=1000))) == expected


@pytest.mark.parametrize("count", [4, 40])
def test_an_open_question_names_only_the_protocols_that_it_is_about(count):
    trials = {"A": spread_over(count, 1000, 2000), "B": spread_over(count, 1010, 2010), "C": [0] * 10}
    decision = decide_downtime(trials, spread_ms=1000)
    [note] = open_in_downtime(decision)
    assert (decision.winners, [name for name in trials if name in note]) == (("C",), ["A", "B"])


def test_the_advice_on_a_tail_follows_the_trials_of_those_that_tie():
    trials = {"a": [*spread_over(97, 1000, 1400), *[3000] * 3], "b": spread_over(100, 1000, 1400), "c": [0] * 10}
    assert advice(open_in_downtime(decide_downtime(trials, spread_ms=1000))) == ["raise --runs."]


@pytest.mark.parametrize(
    ("median_ms", "share", "kind"), [(5.3, 0.93, "not ranked"), (3.3, 0.93, "tie"), (5.3, 0.9999, "tie")]
)
def test_an_outage_under_all_protocols_makes_no_tie_of_unlike_medians(median_ms, share, kind):
    standing = Standing(availability={"a": share, "b": share}, medians={"a": 3.2, "b": median_ms})
    assert decide_latency(statistic("mean", (194, 200)), statistic("p99", (3660, 3670)), standing).kind == kind
    assert tail_name(decide_latency(statistic("mean", (194, 200)), None, standing)) == ""


@pytest.mark.parametrize(
    ("precision", "conflict", "base_ms", "count", "in_details"),
    [(0, 25, 0, 0, 0), (30, 2, 0, 0, 0), (30, 25, 0, 1, 0), (1, 2, 0, 0, 1), (1, 2, 9000, 1, 1), (1, 25, 9000, 2, 1)],
)
def test_an_exhausted_budget_of_trials_has_a_note_for_each_open_question(
    tmp_path, precision, conflict, base_ms, count, in_details
):
    """With the longer downtime, the median of Raft loses its ~, so its note stays on the screen."""

    def few_trials(tables):
        rows = tables["failover"].query("seed % 3 == 0")
        is_leaderless = rows["protocol"].eq("epaxos")
        tables["failover"] = rows.assign(key_stall_ms=pd.Series(0.0, rows.index).where(is_leaderless))
        tables["failover"]["downtime_ms"] += (base_ms + 20 * rows["seed"]) * ~is_leaderless

    sources = (known.failover, known.outages, known.faults, known.timeline)
    changes = {"scenario": {"precision": precision}, "workload": {"conflict": conflict}}
    run = known.write(tmp_path, sources, few_trials, kind="failover", **changes)
    assert advice([note for note in run.notes if "--runs" in note.advice]) == ["raise --runs."] * count
    assert len(rough_medians(run, run.faults[0], are_marked=True)) == in_details


@pytest.mark.parametrize("resource", RESOURCE_NAMES)
@pytest.mark.parametrize(
    ("utilisation", "count", "faults", "is_full"),
    [
        (1.0, 1050, [], True),
        (0.96, 950, [], True),  # at the full rate, 101 %
        (0.96, 1000, [], False),
        (0.96, 950, [{}], False),
        (0.5, 2, [], False),
    ],
)
def test_the_offered_work_fills_a_resource(resource, utilisation, count, faults, is_full):
    row = {"protocol": "raft", "site": "a", "busiest_resource": resource, "utilisation": utilisation, "count": count}
    found = full_resources(manifest(rate=100, faults=faults), pd.DataFrame([row]))
    assert found == ({resource: ["raft"]} if is_full else {})


@pytest.mark.parametrize(("count", "notes"), [(499, 1), (500, 0)])
def test_a_diff_that_passes_says_if_it_had_too_few_operations(tmp_path, count, notes):
    known.write(tmp_path, [known.summary], lambda tables: tables["summary"].update({"count": [count] * 999}))
    result = consensus_bench.diff(tmp_path, tmp_path)
    assert (result.exit_status, advice(result.notes), result.warnings) == (0, ["raise --duration."] * notes, [])
