"""The route "any", on which clients use the voters in turn."""

from collections import Counter

import msgspec
import pytest
from checking_helpers import slow_except

from consensus_bench.checking.soak.run import run_scenario
from consensus_bench.checking.soak.scenarios import draw
from consensus_bench.measure.impact import fault_sites
from consensus_bench.measure.operations import operations_of
from consensus_bench.scenario.bounds import bounds
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.simulation.world import World

TABLE = "from,to,rtt_ms\nA,B,20\nA,C,40\nB,C,30\nA,X,30\nB,X,50\nC,X,10\n"
THROUGH_MS = {"A": 30 + 20, "B": 50 + 20 + 20, "C": 10 + 40 + 20}
"""The latency of a write from X through each replica: the way to it, from there to the leader A, and a commit."""


@pytest.fixture(scope="module")
def setup_of(tmp_path_factory):
    table = tmp_path_factory.mktemp("rotation") / "rtt.csv"
    table.write_text(TABLE)
    base = {
        "topology": str(table), "sites": "A,B,C", "client_sites": "X", "leader": "A", "route": "any",
        "protocols": "raft", "profile": "zero", "jitter": "none", "clients": 1, "conflict": 0, "seeds": 1,
        "duration": 2, "no_sweeps": True,
    }  # fmt: skip
    return lambda **changes: prepare(make_scenario(base | changes))


def run(setup):
    world = World(plan(setup)[0].settings)
    world.run()
    world.close()
    return world


def latencies_ms(world, since_s, until_s=1e3):
    operations = operations_of(world)
    chosen = (operations.due_ns >= since_s * 1e9) & (operations.due_ns < until_s * 1e9)
    return (operations.latency_ns[chosen] / 1e6).tolist()


@pytest.mark.parametrize("protocol", slow_except(["raft", "multi-paxos", "raft-etcd"], "raft"))
def test_writes_enter_at_each_voter_in_turn(protocol, setup_of):
    setup = setup_of(protocols=protocol)
    assert Counter(latencies_ms(run(setup), 1)[:9]) == dict.fromkeys(THROUGH_MS.values(), 3)
    assert bounds(setup)[0].bound_ms == 70


def test_each_replica_of_epaxos_orders_the_requests_of_its_turns(setup_of):
    setup = setup_of(protocols="epaxos")
    assert Counter(latencies_ms(run(setup), 1)[:9]) == {30 + 20: 3, 50 + 20: 3, 10 + 30: 3}
    assert bounds(setup)[0].bound_ms == pytest.approx(160 / 3)


def test_a_crashed_replica_costs_one_timeout_and_gets_its_turns_back_when_it_restarts(setup_of):
    world = run(setup_of(faults=["crash:C@1+2"], client_timeout=300, duration=4.5))
    assert sum(ms > 300 for ms in latencies_ms(world, 0.5)) == 1
    assert set(latencies_ms(world, 1.8, 2.9)) == {THROUGH_MS["A"], THROUGH_MS["B"]}
    assert set(latencies_ms(world, 3.8)) == set(THROUGH_MS.values())


def test_an_open_loop_loses_a_third_of_its_requests_until_the_first_timeout(setup_of):
    world = run(setup_of(faults=["crash:C@1"], client_timeout=600, rate=100, duration=2.5))
    early = latencies_ms(world, 1, 1.55)
    assert sum(ms > 600 for ms in early) == pytest.approx(len(early) / 3, abs=1)
    assert max(latencies_ms(world, 1.7)) == THROUGH_MS["B"]


@pytest.mark.parametrize("fault", ["crash:C@1", "pause:C@1"])
def test_a_silent_replica_keeps_its_turn_until_it_is_dropped(fault, setup_of):
    world = run(setup_of(faults=[fault], client_timeout=200, drop_after=1500, rate=60, duration=3))
    kept = latencies_ms(world, 1, 2.3)
    assert sum(ms > 200 for ms in kept) == pytest.approx(len(kept) / 3, abs=1)
    assert max(latencies_ms(world, 2.5)) == THROUGH_MS["B"]


def test_a_closed_connection_ends_the_turns_at_once(setup_of):
    world = run(setup_of(faults=["crash:C@1,connections=close"], drop_after=1500, rate=60, duration=2))
    assert set(latencies_ms(world, 1.2)) == {THROUGH_MS["A"], THROUGH_MS["B"]}


def test_a_replica_without_peers_gets_ever_fewer_trials(setup_of):
    world = run(setup_of(protocols="raft-etcd", faults=["partition:C|A,B@1"], client_timeout=200, duration=7))
    # The first timeout and the first trial, then trials after 0.8, 1.6 and 3.2 s.
    assert sum(ms > 200 for ms in latencies_ms(world, 0.5)) in (4, 5)
    assert not world.population.in_flight()


def test_a_crash_spares_no_site(setup_of):
    sites = ("A", "B", "X")
    changes = {"client_sites": sites, "faults": ["crash:B@1"], "client_timeout": 200, "duration": 1.5}
    assert fault_sites(run(setup_of(**changes)), sites) == sites
    assert fault_sites(run(setup_of(**changes, route="nearest")), sites) == ("B",)


@pytest.mark.slow
def test_clients_rotate_over_the_members_of_each_group(setup_of):
    setup = setup_of(protocols="raft+groups", groups=3, duration=12, clients=4)
    latencies = latencies_ms(run(setup), 2)
    assert sum(latencies) / len(latencies) == pytest.approx(bounds(setup)[0].bound_ms, rel=0.03)


@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["raft", "raft-etcd", "multi-paxos", "epaxos"])
def test_rotating_clients_are_served_correctly_under_random_faults(protocol):
    for seed in (1, 2, 3):
        verdict = run_scenario(msgspec.structs.replace(draw(protocol, seed), route="any"))
        assert (verdict.property, verdict.error) == ("", ""), verdict.detail
        assert verdict.operations
