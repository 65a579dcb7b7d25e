"""A cut link holds forwarded requests and their results, so the client timeout does not decide a partition's cost."""

import pytest
from fault_worlds import latencies_ms, loaded
from worlds import uniform

from consensus_bench.measure.operations import operations_of
from consensus_bench.simulation.workload import Workload

SLOW = pytest.mark.slow
TIMEOUT_MS = 1500.0


def run(faults, protocol="raft", **changes):
    """Run three sites that are 40 ms apart. The leader is at p0."""
    workload = Workload(rate=150.0, conflict=0.0)
    settings = {"geography": uniform(3, 40.0), "duration_s": 1.0, "client_timeout_ms": TIMEOUT_MS, "route": "nearest"}
    world = loaded(protocol, faults, **{"workload": workload, **settings, **changes})
    world.run()
    assert world.population.in_flight() == 0
    return world


@pytest.mark.parametrize("cut", ["p0>p1", "p1>p0"])
@pytest.mark.parametrize("route", ["nearest", "direct"])
@pytest.mark.parametrize(
    ("protocol", "options"),
    [
        ("raft", {}),
        pytest.param("raft-etcd", {}, marks=SLOW),
        pytest.param("multi-paxos", {"batch_size": 8, "snapshot_every": 5}, marks=SLOW),
        pytest.param("raft+groups", {"groups": 3, "leaders": "one-site", "coalesce": True}, marks=SLOW),
    ],
)
def test_a_site_is_served_soon_after_its_link_heals(protocol, options, route, cut):
    world = run([f"partition:{cut}@0.6+0.2"], protocol, options=options, route=route)
    assert 200 < max(latencies_ms(world, 1)) < 320
    assert set(operations_of(world).attempts) == {1}


def test_a_request_is_held_beyond_its_timeout():
    """Its retry goes to p0, over a link that is cut too."""
    world = run(["partition:p0|p1@0.6+0.35"], client_timeout_ms=300.0, workload=Workload(clients=1))
    assert 350 < max(latencies_ms(world, 1)) < 470


def test_a_request_that_awaits_a_retransmission_is_held_too():
    world = run(["lossy-link:p1>p0@0.5+0.1,rate=0.9", "partition:p1>p0@0.6+0.35"])
    assert set(operations_of(world).attempts) == {1}


@pytest.mark.parametrize("route", ["nearest", "direct"])
@pytest.mark.parametrize("cut", ["clients>p0", "p0>clients"])
def test_a_clients_own_link_costs_its_timeout(cut, route):
    assert max(latencies_ms(run([f"partition:{cut}@0.6+0.1"], route=route), 0)) > TIMEOUT_MS


@pytest.mark.parametrize(("crash", "arrives"), [("p2@0.7", True), ("p1@0.7", False), ("p0@0.7+0.05", False)])
def test_a_crash_at_either_end_loses_what_the_link_holds(crash, arrives):
    world = loaded("raft", ["partition:p1>p0@0.5+0.3", f"crash:{crash}"], geography=uniform(3, 40.0), duration_s=0.9)
    [link] = (each for each in world.injector.faulty_links if (each.origin.replica, each.target.replica) == (1, 0))
    delays_ns = []
    link.listen(lambda event: delays_ns.append(event.arrive_ns - event.leave_ns))
    world.run()
    assert (max(delays_ns) > 100e6) == arrives


def test_flapping_an_unused_link_changes_nothing():
    flapping = run(["flapping:p1|p2@0.5+0.4,period=50ms"])
    healthy = run([])
    for site in range(3):
        assert latencies_ms(flapping, site) == latencies_ms(healthy, site)
