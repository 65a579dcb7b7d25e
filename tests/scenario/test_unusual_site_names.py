"""A site's name may look like a share, a count or a fault's syntax, and must survive being saved and passed on."""

from itertools import combinations

import pytest

from consensus_bench import load_topology
from consensus_bench.planner import inputs as plan_inputs
from consensus_bench.scenario.failover import Failover
from consensus_bench.scenario.flag_values import option_tables
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.simulation.faults.parsing import fault_line, parse_fault
from consensus_bench.simulation.faults.targets import parse_selector, sites_at

NAMES = [
    ("dc=elm", "dc=fir", "dc=oak"),
    ("rack=1", "rack=2", "rack=0"),
    ("rack", "rack=2", "rack=3"),
    ("dc=elm,rack=1", "dc=elm,rack=2", "dc=oak,rack=1"),
    ("db:1", "db:2", "db*3"),
    ("me@elm", "fir|2", "oak>3"),
]


def table_of(folder, sites):
    rows = [f'"{a}","{b}",{20 + 5 * number}\n' for number, (a, b) in enumerate(combinations(sites, 2))]
    (folder / "lab.csv").write_text("source,destination,rtt_ms\n" + "".join(rows))
    return str(folder / "lab.csv")


@pytest.mark.parametrize("sites", NAMES)
@pytest.mark.parametrize("shares", [(1, 1, 1), (2, 1, 7)])
def test_a_resolved_scenario_resolves_to_itself(tmp_path, sites, shares):
    clients = tuple(f"{site}={share}.0" for site, share in zip(sites, shares, strict=True))
    first = prepare(Scenario(topology=table_of(tmp_path, sites), client_sites=clients, protocols=("raft",)))

    again = prepare(first.scenario)

    assert (again.sites, again.client_sites, again.shares) == (sites, sites, shares)
    assert again.scenario.shares == dict(zip(sites, shares, strict=True))


@pytest.mark.parametrize("sites", NAMES)
def test_a_whole_name_is_a_site_of_users(tmp_path, sites):
    topology = load_topology(table_of(tmp_path, sites))

    assert plan_inputs.users(topology, ",".join(sites)) == dict.fromkeys(sites, 1)
    assert plan_inputs.users(topology, f"{sites[1]}=4,{sites[2]}") == {sites[1]: 4, sites[2]: 1}
    assert plan_inputs.users(topology, {sites[0]: 2}) == {sites[0]: 2}


def test_a_share_is_not_taken_for_the_number_in_a_name(tmp_path):
    topology = load_topology(table_of(tmp_path, ["East US", "East US 2", "dc=oak"]))

    assert plan_inputs.users(topology, "East US=2") == {"East US": 2}


@pytest.mark.parametrize("sites", NAMES)
def test_a_resolved_fault_keeps_its_sites(tmp_path, sites):
    crash = parse_fault({"kind": "crash", "target": f"{sites[1]},{sites[2]}", "at": 1})
    setup = prepare(Scenario(topology=table_of(tmp_path, sites), faults=(crash,), protocols=("raft",)))

    fault = parse_fault(fault_line(setup.scenario.faults[0]))

    assert [site for name in parse_selector(fault.target).sites for site in sites_at(name, sites)] == list(sites[1:])


def test_flags_may_name_localities():
    assert parse_fault("crash:dc=elm,rack=1@2,clients=true").target == "dc=elm,rack=1"
    assert parse_fault("hand-over:leader@2,to=dc=elm,rack=1").to == "dc=elm,rack=1"
    assert Failover.stored({"reroute": ["dc=elm=dc=fir"]})["reroute"] == {"dc=elm": "dc=fir"}
    assert option_tables("raft.sites.dc=elm.election_timeout_ms=1,2") == {
        "raft": {"sites.dc=elm.election_timeout_ms": "1,2"}
    }
