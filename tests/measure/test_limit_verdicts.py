"""The verdict on a limit follows the metric's declared direction and the number of samples."""

from pathlib import Path

import pytest

import consensus_bench
from consensus_bench.folder.comparison import BY_SITE
from consensus_bench.measure.limits import Limit, Measurements, verdicts
from consensus_bench.measure.metrics.definition import TIME, TIME_UNTIL, Metric, samples_needed


def judge(name, metric, limit, *rows):
    table = Measurements({name: metric}, lambda _: [{"protocol": "raft", **row} for row in rows])
    return [(each.verdict, each.value, each.where) for each in verdicts(Path(), [Limit("", name, limit)], [table])]


@pytest.mark.parametrize(("better", "expected"), [("lower", ("passed", 0.4, "b")), ("higher", ("exceeded", 0.0, "a"))])
def test_the_direction_is_declared_and_not_guessed_from_the_name(better, expected):
    rows = {"retried_share": "0.0", "where": "a"}, {"retried_share": "0.4", "where": "b"}
    assert judge("retried_share", Metric("", better), 0.5, *rows) == [expected]


@pytest.mark.parametrize(("better", "bound"), [("lower", "maximum"), ("higher", "minimum")])
def test_a_verdict_says_which_kind_of_bound_its_limit_is(better, bound):
    table = Measurements({"share": Metric("", better)}, lambda _: [{"protocol": "raft", "share": 0.4}])
    assert [each.bound for each in verdicts(Path(), [Limit("", "share", 0.5)], [table])] == [bound]


def test_a_percentile_needs_one_sample_above_it():
    names = ("mean_ms", "max_ms", "p10_ms", "p50_ms", "p95_ms", "commit_p99_ms", "p999_ms")
    assert [*map(samples_needed, names)] == [0, 0, 2, 2, 20, 100, 1000]


def test_the_worst_verdict_of_any_site_counts():
    enough, few = {"p99_ms": 90, "count": 100, "where": "a"}, {"p99_ms": 10, "count": 99, "where": "b"}
    assert judge("p99_ms", TIME, 90, enough) == [("passed", 90, "a")]
    assert judge("p99_ms", TIME, 90, enough, few) == [("inconclusive", 10, "b")]
    assert judge("p99_ms", TIME, 80, enough, few) == [("exceeded", 90, "a")]
    assert judge("p99_ms", TIME, 5, few) == [("exceeded", 10, "b")]


@pytest.mark.parametrize(
    ("manifest", "remedy"),
    [
        ({"kind": "compare", "scenario": {}, "seeds": [1, 2, 3]}, "--runs 9"),  # 133 samples per run, and 10 % more
        ({"kind": "study", "scenario": {}}, "--duration 3 times as long"),
        ({"kind": "elections", "scenario": {"kind": "elections"}}, "--runs 1000"),
        ({"kind": "study", "scenario": {"kind": "elections"}}, "--elections-per-seed 1000"),
    ],
)
def test_the_remedy_for_too_few_samples_suffices_for_the_site_with_the_fewest(manifest, remedy):
    rows = [{"protocol": "raft", "p999_ms": ms, "count": count} for ms, count in ((9, 990), (5, 400))]
    table = Measurements({"p999_ms": TIME}, lambda _: rows)
    [verdict] = verdicts(Path(), [Limit("", "p999_ms", 10)], [table], manifest)
    assert verdict.reason.endswith(remedy)


@pytest.mark.slow
@pytest.mark.xslow
def test_the_named_runs_decide_the_limit(tmp_path):
    settings = {"protocols": ["raft"], "clients": 2, "duration": 3, "limits": ["p99_ms=900"], "no_sweeps": True}
    first = consensus_bench.compare(**settings, runs=2, jobs=1, out=tmp_path / "first")
    runs = int(first.limits[0].reason.split()[-1])
    second = consensus_bench.compare(**settings, runs=runs, jobs=1, out=tmp_path / "second")
    assert (first.exit_status, second.exit_status) == (3, 0)


def test_a_missing_value_never_passes():
    assert judge("elect_ms", TIME, 1) == judge("elect_ms", TIME, 1, {"elect_ms": ""}) == [("inconclusive", None, "")]
    assert judge("elect_ms", TIME_UNTIL, 1, {"elect_ms": ""}) == [("exceeded", "unbounded", "")]
    leaderless = {"protocol": "epaxos", "elect_ms": ""}
    assert judge("elect_ms", TIME, 1, {"elect_ms": 1}, leaderless) == [("passed", 1, ""), ("not measured", None, "")]


@pytest.mark.parametrize(
    ("name", "ended", "still_open"),
    [
        ("silence_ms", {"unanswered": "0"}, {"unanswered": "2"}),
        ("unavailable_ms", {"failed": "0", "downtime_ms": "400"}, {"failed": "0", "downtime_ms": "inf"}),
        ("downtime_ms", {"failed": 1}, {"failed": 1, "cause": "no majority"}),
        ("write_unavailable_ms", {"write_ongoing": "False"}, {"write_ongoing": "True"}),
    ],
)
def test_a_lower_bound_can_exceed_a_limit_but_not_pass_it(name, ended, still_open):
    assert judge(name, TIME, 500, {name: 400, **ended}) == [("passed", 400, "")]
    assert judge(name, TIME, 500, {name: 400, **ended}, {name: 300, **still_open}) == [("inconclusive", 300, "")]
    assert judge(name, TIME, 200, {name: 300, **still_open}) == [("exceeded", 300, "")]


OPEN = {"rate": 5, "think_ms": 0, "keys": "conflict"}
CLOSED = OPEN | {"rate": 0}


def availability(name, limit, count, manifest, **cells):
    row = {"protocol": "raft", "in_time_share": 1, "silence_ms": 5, "unanswered": 0, "p99_ms": 5, "count": count}
    table = Measurements(BY_SITE.metrics, lambda _: [row | cells])
    [verdict] = verdicts(Path(), [Limit("", name, limit)], [table], {"scenario": {}, "seeds": [1]} | manifest)
    return verdict


@pytest.mark.parametrize("workload", [OPEN, CLOSED | {"think_ms": 5000}, CLOSED | {"keys": "trace"}, {}])
@pytest.mark.parametrize(
    ("name", "limit", "needed"),
    [
        ("in_time_share", 0.9, 100),
        ("in_time_share", 0.995, 200),
        ("in_time_share", 0.999, 1000),
        ("in_time_share", 1, 1000),
        ("silence_ms", 500, 100),
        ("unanswered", 0, 100),
    ],
)
def test_availability_needs_samples_if_an_outage_can_pass_between_requests(workload, name, limit, needed):
    found = [availability(name, limit, count, {"workload": workload}).verdict for count in (needed - 1, needed)]
    assert found == ["inconclusive", "passed"]


def test_busy_clients_miss_no_outage_and_one_that_was_seen_needs_no_samples():
    assert availability("in_time_share", 0.999, 2, {"workload": CLOSED}).verdict == "passed"
    assert availability("in_time_share", 0.999, 2, {"workload": OPEN}, in_time_share=0.5).verdict == "exceeded"


@pytest.mark.parametrize(
    ("name", "manifest", "fault", "flag"),
    [
        ("silence_ms", {"workload": OPEN}, None, "--runs 6"),
        ("silence_ms", {"workload": OPEN, "scenario": {"faults": [{}]}}, None, "--rate 6 times as high"),
        ("silence_ms", {"kind": "study", "setup": {"workload": OPEN}}, None, "--duration 6 times as long"),
        ("silence_ms", {"kind": "study", "setup": {"workload": OPEN}}, "crash", "--rate 6 times as high"),
        ("p99_ms", {"kind": "study", "setup": {"workload": CLOSED}}, "crash", "--clients 6 times as high"),
    ],
)
def test_the_remedy_never_dilutes_a_fault(name, manifest, fault, flag):
    assert availability(name, 500, 25, manifest, injected_faults=fault).reason.endswith(flag)
