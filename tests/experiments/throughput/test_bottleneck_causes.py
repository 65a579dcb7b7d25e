"""The named bottleneck is the one that matters, also for presets and with reads."""

import re
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from msgspec.structs import replace
from searching import NEARBY, SLOW_CPU, planned, searched

from consensus_bench.experiments.throughput.causes import cost, explained
from consensus_bench.experiments.throughput.plan import Search
from consensus_bench.experiments.throughput.search import Capacity
from consensus_bench.experiments.throughput.tasks import scorecard_searches
from consensus_bench.measure.execution import measure
from consensus_bench.measure.probes import Probe
from consensus_bench.scenario.option_defaults import defaults_to_record
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.simulation.fault_free_world import Usage


def estimates(**settings: Any) -> list[Search]:
    return scorecard_searches(prepare(Scenario.of({"sites": NEARBY, **settings}, "")))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("profile", "resource", "named", "other"),
    [
        (SLOW_CPU | {"disk_mbps": 20}, "CPU", {"receive_us": 5000}, {"disk_mbps": 40}),
        ({"base": "zero", "receive_us": 1000, "disk_mbps": 2}, "disk", {"disk_mbps": 4}, {"receive_us": 500}),
    ],
)
def test_only_doubling_the_named_resource_helps(profile: Any, resource: str, named: Any, other: Any) -> None:
    given, with_named, with_other = (
        searched(planned(profile=profile | change, workload={"size": 8192}), variant="unbatched")
        for change in ({}, named, other)
    )
    ops = given.capacity.ops
    assert given.capacity.resource == resource
    assert with_named.capacity.ops > 1.5 * ops
    assert with_other.capacity.ops == pytest.approx(ops, rel=0.1)

    each = cost(given.search, given.capacity)
    implied_ops = 1e6 / each.bottleneck_us_per_op if resource == "CPU" else 2e6 / 8 / each.bytes_per_op
    assert implied_ops == pytest.approx(ops, rel=0.15)


@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["raft", "epaxos"])
@pytest.mark.parametrize("capacity", [{"tcp_window_kb": 128}, {"link_mbps": 16}], ids=lambda each: next(iter(each)))
def test_a_links_capacity_divided_by_its_cost_gives_the_maximum(protocol, capacity) -> None:
    """Of three replicas, a leader sends each value on a link, and a leaderless replica a third of them."""
    cluster = {"sites": ["us-east-1", "us-west-2", "eu-north-1"], "protocols": [protocol]}
    profile = {"base": "zero", "backlog_ms": 50, "bandwidth_mbps": 200, **capacity}
    found = searched(planned(**cluster, profile=profile, workload={"size": 20_000}), variant="unbatched")
    each = cost(found.search, found.capacity)

    bytes_per_s = 1000 * 128 * 1024 / each.link_rtt_ms if "tcp_window_kb" in capacity else 16e6 / 8
    assert bytes_per_s / each.link_bytes_per_op == pytest.approx(found.capacity.ops, rel=0.1)
    assert each.link_bytes_per_op == pytest.approx(20_000 / (1 if protocol == "raft" else 3), rel=0.15)


@pytest.mark.slow
def test_slowed_machines_do_not_hide_the_leaders_window() -> None:
    sites = ["Virginia", "Oregon", "Dublin"]
    options = {"*": {"max_append_entries": 4}}
    search, _ = estimates(protocols=["raft-hashicorp"], sites=sites, options=options, profile={"receive_us": 100})
    found = searched(search, before_sweep=True).capacity
    assert (found.resource, found.replica, cost(search, found).in_flight_limit) == ("window", 0, 8)
    assert found.ops == pytest.approx(8 / 0.067, rel=0.15)


@pytest.mark.parametrize(
    ("protocol", "busiest", "limit"),
    [
        ("raft", {"cpu": 0.85, "message_cpu": 0.1}, ("CPU", 1)),
        ("raft", {"cpu": 0.85, "message_cpu": 0.6}, ("unexplained", None)),
        ("raft", {"cpu": 0.5, "message_cpu": 0.1}, ("unexplained", None)),
        ("raft", {"cpu": 0.8, "tcp_window": 1.1, "for_quorum": {"tcp_window": 0.4}}, ("TCP window", 1)),
        ("raft", {"disk_bandwidth": 1.0, "for_quorum": {"disk_bandwidth": 0}}, ("disk", 1)),
        ("raft", {"cpu": 1.0, "for_quorum": {"cpu": 0}}, ("unexplained", None)),
        ("mencius", {"cpu": 1.0, "for_quorum": {"cpu": 0}}, ("CPU", 1)),
    ],
)
def test_a_limit_can_be_explained_although_the_quorum_has_no_full_resource(
    protocol: str, busiest: Any, limit: Any
) -> None:
    idle = Usage(cpu=0.1, network_card=0.1, disk=0.1, messages_sent=1, messages_received=1, bytes_sent=1, fsyncs=1)
    numbers = SimpleNamespace(
        usage=[idle, replace(idle, **busiest)],
        backlog=SimpleNamespace(arrived_ops=3000),
        commit=SimpleNamespace(mean_ms=50),
        by_kind={},
    )
    found = explained(planned(protocols=[protocol]), Capacity(3000, "window", 0, Probe(1.0, numbers)))
    assert (found.resource, found.replica) == limit


def test_the_expected_work_of_a_batched_search_is_bounded_by_the_execution() -> None:
    search = planned(profile={"execute_us": 250}, options={"*": {"batch_size": 100}})
    assert search.weight == replace(search, entry=replace(search.entry, options={"batch_size": 400})).weight


def test_a_preset_has_one_ranked_variant_and_fills_the_other_columns() -> None:
    found = estimates(protocols=["raft-etcd", "raft-hashicorp"])
    ranked = [(each.entry.label, each.batch_size) for each in found if each.is_ranked]
    assert ranked == [("raft-etcd", 100), ("raft-hashicorp", 1)]
    assert [each.variant for each in found] == ["unbatched", "batched", "forwarded", "unbatched", "batched"]


def test_etcd_is_searched_with_batching_unless_the_user_or_an_earlier_file_says_otherwise() -> None:
    etcd = {"protocols": ["raft-etcd"]}
    earlier = etcd | {"version": 7, "defaults": {"raft-etcd": {"batch_size": 1}}}
    assert (
        planned(**etcd).batch_size
        == planned(**etcd, defaults=defaults_to_record(etcd, ["raft-etcd"])).batch_size
        == 100
    )
    assert planned(**etcd, options={"*": {"batch_size": 1}}).batch_size == planned(**earlier).batch_size == 1
    assert planned(**earlier, options={"*": {"batch_size": 8}}).batch_size == 8


@pytest.mark.slow
def test_lease_reads_reach_the_leader_in_full_batches() -> None:
    *_, tuned = estimates(protocols=["raft"], workload={"reads": 0.9}, options={"*": {"reads": "lease"}})
    found = searched(tuned).capacity
    received = found.probe.numbers.usage[found.replica].messages_received
    assert received / found.probe.numbers.commits == pytest.approx(1 / len(NEARBY), rel=0.1)  # its own clients'


@pytest.mark.slow
@pytest.mark.parametrize("measured_ops", [2000, 13_728])
def test_the_manuals_calibration_returns_the_measurement(measured_ops: float) -> None:
    manual = (Path(__file__).parents[3] / "docs/guide/machines.md").read_text()
    [other_us] = re.findall(r"C = 1,000,000 / T - (\d+)", manual)
    cost_us = 1e6 / measured_ops - int(other_us)
    benchmark = {
        "protocols": ["raft-etcd"],
        "sites": ["us-east-1:3"],
        "client_sites": ["us-east-1a"],
        "leader": "us-east-1a",
        "workload": {"clients": 1000, "size": 256, "conflict": 0},
        "options": {"*": {"batch_size": 100}},
        "profile": {"execute_us": 2 * cost_us / 3, "request_us": cost_us / 3},
        "warmup": 0.3,
        "duration": 0.3 + 8000 / measured_ops,
    }
    result = measure(plan(prepare(Scenario.of(benchmark, "")))[0])
    assert result.numbers.throughput_ops == pytest.approx(measured_ops, rel=0.1)
