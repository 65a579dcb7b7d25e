"""``--leader best`` against a simulation of every leader."""

import tomllib
from statistics import mean

import pytest

from consensus_bench.measure.operations import operations_of
from consensus_bench.scenario.bounds import bounds_of
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import main_settings
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.scenario.scenario_file import scenario_toml
from consensus_bench.simulation.world import World

FLEXIBLE = {
    "sites": "Singapore,Seoul,Oregon,Paris,Milan",
    "protocols": "multi-paxos",
    "set": ["phase1_quorum=4", "phase2_quorum=2"],
}
READS = {"protocols": "raft", "read_percent": 90}
LEASES = READS | {"read_by": "lease"}
CASES = {
    "small-quorum": FLEXIBLE,
    "leases": LEASES,
    "leases-by-leader": LEASES | {"route": "leader", "client_sites": "Ohio=3,Seoul=2,Sydney"},
    "leases-in-groups": LEASES
    | {"protocols": "raft+groups,raft-etcd", "read_by": "best", "groups": 2, "leaders": "one-site"},
    "leases-with-a-rival": READS | {"protocols": "raft,raft-etcd", "read_by": "best"},
    "large-quorum": FLEXIBLE | {"set": ["phase1_quorum=2", "phase2_quorum=4"]},
    "zones": {"protocols": "raft", "sites": "us-west-2:2,us-east-1:3", "client_sites": "us-east-2:2,Dublin"},
    **{f"flexible-{mode}": READS | FLEXIBLE | {"read_by": mode} for mode in ("lease", "index", "quorum", "local")},
}


def setup_of(settings):
    return prepare(make_scenario({"profile": "zero", "jitter": "none", "conflict": 0, "no_sweeps": True} | settings))


def leaders(setup):
    return {entry.label: setup.for_protocol(entry.label).leader_site for entry in setup.entries}


def simulated_ms(settings):
    """The first protocol's mean latency. Reads and writes have their nominal shares, which removes the noise."""
    load = {"rate": 200, "duration": 3, "warmup": 2} if "read_percent" in settings else {"clients": 1, "duration": 1.7}
    setup = setup_of(settings | load)
    world = World(main_settings(setup, setup.entries[0], 1))
    world.run()
    table = operations_of(world)
    table = table[table.due_ns > 1e9]

    total_ms = 0
    for site, share in enumerate(setup.shares):
        for kind, part in (("read", setup.workload.reads), ("write", 1 - setup.workload.reads)):
            if part:
                total_ms += share * part * table.at_site(site).of_kind(kind).latency_ns.mean() / 1e6
    return total_ms / sum(setup.shares)


@pytest.mark.slow
@pytest.mark.parametrize("settings", CASES.values(), ids=CASES)
def test_no_other_leader_is_faster(settings):
    by_leader = [simulated_ms(settings | {"leader": site}) for site in setup_of(settings).sites]
    assert simulated_ms(settings) == pytest.approx(min(by_leader), rel=0.001)


def test_each_protocol_has_its_leader_and_closed_form_in_any_order():
    for protocols in ("multi-paxos,raft,epaxos", "epaxos,raft,multi-paxos"):
        setup = setup_of(FLEXIBLE | {"protocols": protocols})
        assert leaders(setup) == {"multi-paxos": "eu-south-1", "raft": "us-west-2", "epaxos": "us-west-2"}
    assert mean(each.bound_ms for each in bounds_of(setup, setup.entries[2])) == pytest.approx(simulated_ms(FLEXIBLE))


@pytest.mark.parametrize(
    ("settings", "site"),
    [
        (LEASES, "us-west-2"),
        (READS | {"read_by": "best"}, "us-west-2"),
    ],
)
def test_a_saved_scenario_keeps_its_leader_without_naming_it(settings, site):
    setup = setup_of(settings)
    saved = tomllib.loads(scenario_toml(setup.scenario.identity()))
    assert (saved["leader"], setup.leader_site, prepare(make_scenario(saved)).leader_site) == ("best", site, site)
