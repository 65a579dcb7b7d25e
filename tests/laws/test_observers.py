"""A run does not depend on who watches it."""

import random

import pytest
from checking_helpers import slow
from fault_worlds import loaded
from msgspec.structs import replace
from worlds import uniform

from consensus_bench.measure.execution import run_and_check
from consensus_bench.simulation.network import parse_jitter
from consensus_bench.simulation.profiles import find_profile
from consensus_bench.simulation.workload import Workload

WINDOW = {"tcp_window_kb": 300.0}
NIC = {"bandwidth_mbps": 133.0}
SLOW_LINK = {"link_mbps": 7.0}


def copy_under_load(protocol, costs, jitter, faults, is_watched):
    """Return the times of the responses and of the repair, in a run in which p2 copies the state."""
    options = {"groups": 3} if protocol.endswith("+groups") else {}
    world = loaded(
        protocol, ["crash:p2@0.2+0.1,disk=lose", *faults], geography=uniform(3, 20), jitter=parse_jitter(jitter),
        workload=Workload(rate=30, conflict=0), profile=replace(find_profile("m5-large"), **costs), options=options,
        state_bytes=800_000 if costs is SLOW_LINK else 12_000_000, duration_s=3.0 if faults else 2.0,
    )  # fmt: skip
    repaired_ns = []
    world.listeners.append(lambda _, fact, __: fact == "repaired" and repaired_ns.append(world.env.now))

    def watch(draw):
        while True:
            yield world.env.at(world.env.now + draw.randrange(1, 8_000_000))

    if is_watched:
        world.env.spawn(watch(random.Random(1)))
    answered_ns = run_and_check(world).operations.answered_ns.tolist()
    assert repaired_ns
    return answered_ns, repaired_ns


@pytest.mark.parametrize(
    ("protocol", "costs", "jitter", "faults"),
    [
        ("raft", WINDOW, "lognormal:0.02", []),
        slow("raft", NIC, "none", []),
        slow("multi-paxos", NIC, "lognormal:0.02", []),
        slow("multi-paxos", SLOW_LINK, "none", []),
        slow("epaxos", WINDOW, "none", ["stalling-disk:p2@0.6+0.2"]),
        slow("raft", WINDOW, "lognormal:0.02", ["lossy-link:p0|p2@0.5+0.3", "slow-link:p0|p2@0.9+0.2"]),
        slow("raft+groups", NIC, "none", []),
        slow("raft+groups", WINDOW, "lognormal:0.02", []),
    ],
    ids=str,
)
def test_the_polls_of_an_observer_leave_a_copy_unchanged(protocol, costs, jitter, faults):
    watched, unwatched = (copy_under_load(protocol, costs, jitter, faults, is_watched) for is_watched in (True, False))
    assert watched == unwatched
