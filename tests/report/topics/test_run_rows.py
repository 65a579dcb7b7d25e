"""The rows that are never ranked: single runs, the latency and CPU time near a maximum, and resources."""

from math import inf, nan

import pandas as pd
import pytest
from row_values import about, facts, span, texts, values

from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.report.topics.maxima import maxima
from consensus_bench.report.topics.resources import cost_topic, utilization_topic
from consensus_bench.report.topics.saturation import full_resources
from consensus_bench.report.topics.throughput_runs import cpu_rows, high_load_rows, load_runs, probe_runs, search_runs

MANIFEST = Manifest(protocols=["a", "b"], counts_replies=["b"])
LEVEL = {
    "protocol": "a", "seed": 1, "offered_ops": 850.0, "throughput_ops": 840.0, "count": 9000, "p50_ms": 10.0,
    "mean_ms": 10.0, "p99_ms": 30.0, "utilisation": 0.8, "busiest_resource": "cpu", "busiest_site": "oak",
}  # fmt: skip
SEARCH = {"protocol": "a", "seed": 1, "variant": "unbatched", "max_throughput_ops": 1000.0, "bottleneck": "CPU"}


def table(usual, *changes):
    return pd.DataFrame([usual | each for each in changes])


def found(*changes):
    return maxima(table(SEARCH, *changes), MANIFEST.protocols)


def near_maximum(*changes, kind=""):
    levels = table(LEVEL, *changes)
    both = found({}, {"protocol": "b", "max_throughput_ops": 2000.0})
    return [*high_load_rows(levels.assign(count=levels["count"] / 2) if kind else levels, levels, both, kind)]


B = {"protocol": "b", "offered_ops": 1700.0}


def test_the_latency_near_a_maximum_is_the_mean_of_the_seeds_at_85_percent_of_its_own():
    seeds = [{"seed": seed, "p50_ms": 8.0 + seed} for seed in (1, 2, 3)]
    [row] = near_maximum(*seeds, {"offered_ops": 950.0, "p50_ms": 99.0}, B | {"p99_ms": 70.0})
    assert (row.condition, texts(row, "a"), texts(row, "b")) == ("near_maximum", ["10 ms", "30 ms"], ["10 ms", "70 ms"])
    assert span(row.cells["a"][0]) == about((10 - 2.484, 10, 10 + 2.484))
    assert span(row.cells["b"][0]) == (-inf, 10, inf)
    assert "85 %" in row.label


@pytest.mark.parametrize(
    ("changes", "keys"),
    [
        ({"count": 1000}, ["p50_ms", "p99_ms"]),
        ({"count": 999}, ["p50_ms"]),
        ({"mean_ms": 14.9}, ["p50_ms", "p99_ms"]),
        ({"mean_ms": 15.1}, ["p50_ms", "p99_ms", "mean_ms"]),
        ({"offered_ops": 1610.0}, ["p50_ms", "p99_ms"]),
        ({"offered_ops": 1590.0}, []),
    ],
)
def test_that_row_needs_every_protocol_a_tail_needs_samples_and_a_misleading_median_gets_the_mean(changes, keys):
    assert [*values(near_maximum({}, B | changes), "a")] == keys


@pytest.mark.parametrize(("kind", "key"), [("", "p50_ms"), ("read", "read_p50_ms")])
def test_a_latency_of_a_short_run_or_a_tail_on_which_seeds_disagree_is_rough(kind, key):
    [row] = near_maximum({"count": 8999}, B, B | {"seed": 2, "p50_ms": 14.0, "p99_ms": 90.0}, kind=kind)
    assert [each.is_rough for name in "ab" for each in row.cells[name]] == [True, True, False, True]
    assert (row.measures[0].key, row.label.split()[0]) == (key, f"{kind}s" if kind else "latency")


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, {"busiest_cpu_us_per_op": 40, "cpu_us_per_op": 90}),
        ({"bottleneck_us_per_op": 40}, {"cpu_us_per_op": 90}),
        ({"cpu_us_per_op": 0.5}, {"busiest_cpu_us_per_op": 40, "cpu_us_per_op": 0.5}),
        ({"cpu_us_per_op": 0}, {}),
        ({"saturation_ops": 10_000}, {"busiest_cpu_us_per_op": 40, "cpu_us_per_op": 90}),
        ({"saturation_ops": 10_001}, {}),
    ],
)
def test_the_cpu_time_is_given_once_and_not_for_idle_machines(changes, expected):
    rows = [*cpu_rows(found({"cpu_us_per_op": 90, "busiest_cpu_us_per_op": 40} | changes))]
    assert (values(rows, "a"), len(rows)) == (expected, len(expected))
    assert all(row.condition == "configured" and "CPU" in row.label for row in rows)


def test_a_load_sweep_lists_each_run_with_its_seed_only_if_there_are_several():
    topic = load_runs(table(LEVEL, {"p50_ms": 0.0123}), MANIFEST)
    [row] = topic.rows
    assert (topic.metric, topic.deciding, row.condition, row.where) == ("throughput", (), "load", {"offered_ops": 850})
    assert texts(row, "a") == ["850 ops/s", "840 ops/s", "0.012 ms", "30.0 ms", "80%"]
    assert facts(row, "a") == {"busiest resource": "CPU at oak"}

    _, second = load_runs(table(LEVEL, {}, {"seed": 2, "utilisation": 0, "p50_ms": 0.06}), MANIFEST, "read").rows
    assert (second.where, facts(second, "a")) == (
        {"offered_ops": 850, "seed": 2},
        {"seed": "2", "busiest resource": "none"},
    )
    assert (texts(second, "a")[2], second.measures[2].key, second.measures[2].name) == ("0.1 ms", "read_p50_ms", "p50")


@pytest.mark.parametrize(
    ("changes", "p99_ms"),
    [({"count": 1000}, 30), ({"count": 999}, nan), ({"count": 9, "p50_ms": inf, "p99_ms": inf}, inf)],
)
def test_a_single_run_has_a_tail_if_it_has_enough_operations_or_is_overloaded(changes, p99_ms):
    assert values(load_runs(table(LEVEL, changes), MANIFEST).rows, "a")["p99_ms"] == about(p99_ms)


def test_the_runs_of_each_search_are_numbered():
    probes = table(LEVEL | {"slowdown": 1.234, "saturated": 0}, {}, {"seed": 2}, {"protocol": "b"}, {"saturated": 1})
    rows = probe_runs(probes).rows
    assert [row.condition for row in rows] == ["probe_1"] * 3 + ["probe_2"]
    assert [facts(row, "a")["saturated"] for row in (rows[0], rows[-1])] == ["no", "yes"]
    assert texts(rows[0], "a") == ["850 ops/s", "840 ops/s", "80%", "1.23"]
    assert values(rows[:1], "a")["slowdown"] == 1.234


PLAIN = {"route": "leader", "thrifty": 0, "batch_size": 1, "batch_ms": 0, "window": 1}


@pytest.mark.parametrize(
    ("changes", "options"),
    [
        ({}, "unbatched"),
        (PLAIN, "route=leader"),
        (PLAIN | {"protocol": "b"}, "no batching"),
        (PLAIN | {"thrifty": 1, "batch_size": 2}, "thrifty=true, batch_size=2, window=1, route=leader"),
    ],
)
def test_an_estimate_lists_the_options_that_repeat_it(changes, options):
    [row] = search_runs(table(SEARCH, changes, {"max_throughput_ops": nan}), MANIFEST).rows
    assert facts(row, changes.get("protocol", "a")) == {"options": options, "bottleneck": "CPU"}


def test_an_estimate_without_saturation_is_a_lower_bound():
    rows = search_runs(table(SEARCH | {"cpu_us_per_op": 9}, {}, {"bottleneck": "not saturated"}), MANIFEST).rows
    assert [row.cells["a"][0].is_least for row in rows] == [False, True]
    assert values(rows, "a") == about({"max_throughput_ops": 1000, "busiest_cpu_us_per_op": nan, "cpu_us_per_op": 9})
    assert (rows[0].condition, rows[0].measures[0].better) == ("search_unbatched", "")


def test_a_cost_is_the_mean_of_the_seeds():
    costs = {"protocol": "a", "bytes_per_commit": 1234.4, "fsyncs_per_commit": 3, "leader_messages_per_commit": 6}
    topic = cost_topic(table(costs, *({"seed": n, "messages_per_commit": 2 + n} for n in (1, 2, 3))), ["b", "a"])
    assert [texts(row, "a") for row in topic.rows] == [["4.00"], ["1,234"], ["3.00"], ["6.00"]]
    assert values(topic.rows, "a")["fsyncs_per_commit"] == 3
    assert span(topic.rows[0].cells["a"][0]) == about((4 - 2.484, 4, 4 + 2.484))
    assert (topic.metric, topic.protocols, topic.deciding, topic.rows[0].condition) == ("resources", ["a"], (), "costs")


def test_the_replicas_of_a_site_share_a_row_of_their_mean_utilization():
    usual = {"protocol": "a", "seed": 1, "site": "oak", "cpu": 0.2, "network_card": 0.05, "disk": 0.5}
    topic = utilization_topic(table(usual, {}, {"cpu": 0.4}, {"site": "elm"}), ["a"], str.title)
    assert {(row.condition, row.site, row.label): texts(row, "a") for row in topic.rows} == {
        ("utilization", "oak", "Oak"): ["30.0 %", "5.0 %", "50.0 %"],
        ("utilization", "elm", "Elm"): ["20.0 %", "5.0 %", "50.0 %"],
    }
    assert (topic.metric, topic.deciding, topic.rows[0].cells["a"][0].high) == ("resources", (), inf)


@pytest.mark.parametrize(
    ("runs", "faults", "full"),
    [
        ([{"utilisation": 0.985}], [], {"cpu": ["a"]}),
        ([{"utilisation": 0.98}], [], {}),
        ([{"utilisation": 0.95, "count": 760}], [], {"cpu": ["a"]}),  # 800 were due
        ([{"utilisation": 0.95, "count": 780}], [], {}),
        ([{"utilisation": 0.95, "count": 760}], [{"kind": "crash"}], {}),
        ([{"utilisation": 0.89, "count": 100}], [], {}),
        ([{"utilisation": 0.99, "count": 900, "link": 1}], [], {"cpu": ["a"], "link": ["a"]}),
        ([{"utilisation": 1}, {"seed": 2}], [], {}),
        ([{"utilisation": 1}, {"busiest_resource": "link", "site": "elm"}], [], {"cpu": ["a"]}),
    ],
)
def test_a_resource_is_full_if_the_offered_work_fills_it_at_one_site(runs, faults, full):
    manifest = Manifest.of({"workload": {"rate": 100}, "scenario": {"duration": 10, "warmup": 2, "faults": faults}})
    assert full_resources(manifest, table(LEVEL | {"site": "oak", "count": 800}, *runs)) == full
