"""Fault targets and the nemesis count only voters."""

from random import Random

import pytest

from consensus_bench.contract import ConfigError
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.simulation.faults.parsing import parse_fault
from consensus_bench.simulation.faults.targets import choose, parse_selector
from consensus_bench.simulation.world import World

SITES = ["us-east-1", "us-east-2", "ca-central-1", "eu-west-1", "us-west-2"]


def fault_log(protocol, **changes):
    data = {"sites": SITES, "protocols": protocol, "leader": SITES[0], "rate": 5, "seeds": 1, "no_sweeps": True}
    world = World(plan(prepare(make_scenario(data | changes)))[0].settings)
    world.run()
    world.close()
    return world.fault_log


@pytest.mark.parametrize(
    ("target", "size", "among"),
    [
        ("follower", 1, {2, 4}),
        ("followers", 2, {2, 4}),
        ("minority", 1, {0, 2, 4}),
        ("majority", 2, {0, 2, 4}),
        ("any 4", 4, {0, 1, 2, 3, 4}),
        ("all", 5, {0, 1, 2, 3, 4}),
    ],
)
def test_learners_are_chosen_only_by_name_or_as_any_replica(target, size, among):
    chosen = [choose(parse_selector(target), SITES, 0, Random(seed), learners=(1, 3)) for seed in range(20)]
    assert {len(replicas) for replicas in chosen} == {size}
    assert set().union(*chosen) == among


@pytest.mark.parametrize("protocol", ["raft", "multi-paxos", "epaxos"])
def test_the_sites_of_learners_are_spared_even_where_they_vote(protocol):
    faults = ["pause:followers@0.5+0.1", "slow-link:leader|followers@0.7+0.1"]
    paused, slowed = fault_log(protocol, learners=SITES[3:], faults=faults, duration=1.1)
    assert paused.target.split(",") == slowed.target.split(" | ")[1].split(",") == SITES[1:3]


@pytest.mark.parametrize("target", ["follower", "minority", "majority"])
def test_a_random_target_is_the_same_with_and_without_the_role_of_learner(target):
    given = {"learners": SITES[1:3], "faults": [f"pause:{target}@0.5+0.1"], "duration": 1.1}
    assert fault_log("raft", **given)[0].target == fault_log("epaxos", **given)[0].target


@pytest.mark.parametrize(
    ("roles", "most"),
    [({}, 2), ({"learners": SITES[3:]}, 1), ({"witnesses": SITES[4:]}, 2), ({"witnesses": SITES[2:]}, 1)],
)
def test_the_nemesis_leaves_a_majority_of_the_voters_with_a_full_one(roles, most):
    nemesis = {"kinds": ["pause"], "gap": "20 ms", "duration": ["100 ms", "200 ms"]}
    log = fault_log("multi-paxos", **roles, nemesis=nemesis, duration=2.5)
    assert max(sum(other.start_ns <= fault.start_ns < other.end_ns for other in log) for fault in log) == most


@pytest.mark.parametrize(
    ("line", "choices"),
    [
        ("crash:leader@1,connections=rst", "silent, close"),
        ("crash:leader@1,disk=wipe", "keep, lose"),
        ("corrupt-record:leader@1,which=", "any, newest"),
    ],
)
def test_an_unknown_value_lists_the_choices(line, choices):
    with pytest.raises(ConfigError, match=f"choose from {choices}$"):
        parse_fault(line)
