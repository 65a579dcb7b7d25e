"""The causes of maximum throughputs, from the rows of searches."""

from __future__ import annotations

import re
from typing import Any

import pandas as pd
import pytest

from consensus_bench.experiments.runs.typed_manifest import Manifest
from consensus_bench.report.answers.bottlenecks import fault_notes, full_causes, short_causes
from consensus_bench.report.common.outcomes.maxima import ExplainedMaximum, explained_maxima
from consensus_bench.report.common.setup.presets import batching_alone, saturated_without


def search(protocol: str, resource: str = "CPU", ops: float = 100.0, **columns: Any) -> dict[str, Any]:
    limit = {"bottleneck": resource, "bottleneck_resource": resource}
    return {"protocol": protocol, "max_throughput_ops": ops, **limit, **columns}


def maxima(*rows: dict[str, Any]) -> dict[str, ExplainedMaximum]:
    return explained_maxima(pd.DataFrame(rows), ["multi-paxos", "raft", "epaxos"])


def test_leaders_with_the_same_cost_are_named_together() -> None:
    leaders = [search(name, bottleneck_us_per_op=73.1, at_leader=1) for name in ("raft", "multi-paxos")]
    found = maxima(*leaders, search("epaxos", bottleneck_us_per_op=59.8, at_leader=0))
    assert short_causes(found, "write") == ["The CPU is the limit: 73 µs per write at a leader, 60 µs in EPaxos."]


def test_protocols_are_named_if_one_is_limited_at_a_follower() -> None:
    at_follower = search("multi-paxos", bottleneck_us_per_op=6.8, at_leader=0)
    found = maxima(at_follower, search("raft", bottleneck_us_per_op=7.0, at_leader=1))
    [cause] = short_causes(found, "write", led=["multi-paxos", "raft"])
    assert cause == "The CPU is the limit: 6.8 µs per write in Multi-Paxos, 7 µs in Raft."


def test_the_cause_is_that_of_the_highest_variant_and_most_seeds() -> None:
    seeds = [search("raft", resource, 200, variant="tuned") for resource in ("disk", "network", "network")]
    [found] = maxima(search("raft", variant="unbatched"), *seeds).values()
    assert (found.capacity.ops, found.capacity.seeds, found.resource) == (200, 3, "network")


def test_an_unexplained_limit_and_a_search_without_costs_claim_no_more() -> None:
    unexplained, plain = full_causes(maxima(search("raft", "unexplained"), search("epaxos")))
    assert "cannot explain" in unexplained
    assert plain == "Bottleneck of EPaxos: the CPU."


@pytest.mark.parametrize(
    ("ops", "message_us", "batch_size", "shares"),
    [(1600, 100, 100, ["80"]), (1800, 100, 100, []), (1600, 250, 100, []), (1600, 100, 1, ["80"])],
)
def test_a_cpu_that_mostly_executes_is_said_not_to_be_full(ops, message_us, batch_size, shares):
    row = search("raft", ops=ops, bottleneck_us_per_op=500, message_us_per_op=message_us, batch_size=batch_size)
    [cause] = full_causes(maxima(row))
    assert re.findall(r"(\d+) %", cause) == shares


def test_every_successor_and_unserved_site_is_named() -> None:
    seeds = [search("raft", successor=site, unserved_sites="c|d") for site in "ab"]
    unserved, successors = fault_notes(maxima(*seeds))
    assert "c and d" in unserved and "a or b" in successors


def test_batching_is_advised_only_for_the_preset_and_only_if_unset() -> None:
    settings = {"protocols": ["raft", "a=raft-etcd", "b=raft-etcd"], "options": {"b": {"batch_size": 1}}}
    [advice] = saturated_without(Manifest(settings=settings), ["raft", "a", "b"])
    assert "--set a.batch_size=100" in advice


def test_a_target_that_idle_machines_miss_is_told_from_one_near_saturation() -> None:
    loads = {"multi-paxos": 0, "raft": 4, "epaxos": 600}
    found = maxima(*(search(name, "latency target", ops, saturation_ops=700) for name, ops in loads.items()))
    assert [each.is_light_load for each in found.values()] == [True, True, False]
    assert ["idle" in cause for cause in full_causes(found)] == [True, True, False]


def test_a_preset_that_batches_unasked_is_compared_only_with_protocols_that_batch() -> None:
    def alone(rivals: list[str], **options: Any) -> list[str]:
        manifest = Manifest.of({"scenario": {"protocols": ["raft-etcd", "raft"], "options": options}})
        return [*batching_alone(manifest, ["raft-etcd"], rivals)]

    assert alone(["raft-etcd", "raft"]) == ["raft-etcd"]
    assert alone(["raft-etcd"]) == []
    assert alone(["raft-etcd", "raft"], raft={"batch_size": 50}) == []
    assert alone(["raft-etcd", "raft"], **{"*": {"batch_size": 1}}) == []
