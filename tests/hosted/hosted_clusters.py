"""Clusters of hosted replicas, simulated or driven event by event."""

from consensus_bench.checking.harness.manual import ManualNetwork
from consensus_bench.contract import Command
from consensus_bench.measure.execution import run_and_check
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.simulation.world import World

SITES = ["Virginia", "Oregon", "Dublin"]
SMALL = {"sites": SITES, "clients": 1, "runs": 1, "duration": 2, "jobs": 1}


def simulate(spec, faults=(), **options):
    workload = {"clients": 1, "reads": 0.5, "swaps": 0.5, "conflict": 100}
    data = {"sites": SITES, "seeds": 1, "duration": 5, "load_rates": [], "conflict_levels": [], "workload": workload}
    data |= {"protocols": [spec], "faults": faults, "options": {"*": options}, "client_timeout_ms": 500}
    run = plan(prepare(make_scenario(data)))[0]
    world = World(run.settings)
    result = run_and_check(world)
    assert [check for check in result.checks if check.verdict != "holds"] == []
    return world


ALL = (0, 1, 2)
WRITES = [Command(0, number, "swap", 0, number) for number in range(1, 10)]
READS = [Command(1, number, "get", 0) for number in (1, 2)]


def cluster(spec, **settings):
    """Return a cluster that has executed the first write, and its leader."""
    network = ManualNetwork(spec, settings, 3, [*WRITES, *READS])
    for me in ALL:
        network.fire(me, "tick")
    leader = elect(network, ALL)
    network.submit(leader, WRITES[0])
    network.exchange(ALL)
    return network, leader


def elect(network, group):
    for me in 5 * group:
        network.fire(me, "burst")
        network.exchange(group)
        if leaders := [each for each in network.execution.world.leaders() if each in group]:
            return leaders[0]
    raise AssertionError("no leader")
