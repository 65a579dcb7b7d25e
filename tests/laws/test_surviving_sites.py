"""After an election, no site that can reach the new leader waits for a client timeout.

The libraries' presets are exempt: they do not resubmit requests, and neither does Multi-Paxos with ``epochs``.
"""

import pytest
from fault_worlds import loaded
from worlds import geography

from consensus_bench.measure.operations import operations_of
from consensus_bench.simulation.workload import Workload

NEAR_AND_FAR = [[0, 12, 90], [12, 0, 100], [90, 100, 0]]
"""The leader p0 commits with p1 while its responses to p2 are still in flight."""
TIMERS = {"election_timeout_ms": (400, 800), "heartbeat_ms": 40, "retry_ms": 300}
FAULTS = ("partition:p0|*@0.7", "partition:p0>*@0.7", "partition:*>p0@0.7", "crash:p0@0.7", "pause:p0@0.7+9")
OPTIONS = {
    "default": {},
    "batches": {"thrifty": True, "batch_size": 8, "snapshot_every": 5},
    "leases": {"respond_on_quorum": False, "reads": "lease"},
}


def late_operations(protocol, options, fault, seed, route="nearest"):
    """Return how many operations of the sites p1 and p2 were retried or never answered.

    ``fault`` may hold several, separated by spaces.
    """
    world = loaded(
        protocol, fault.split(), geography=geography(NEAR_AND_FAR), options=TIMERS | options, seed=seed, route=route,
        workload=Workload(rate=150, conflict=30.0, reads=0.3), duration_s=2.5, warmup_s=0, client_timeout_ms=6000.0,
    )  # fmt: skip
    world.run()
    operations = operations_of(world)
    survives = operations.site != 0
    assert survives.sum() > 200
    return (operations.is_retried | (operations.answered_ns <= 0))[survives].sum()


def test_a_candidate_responds_for_the_commands_that_it_learns_in_its_election():
    assert late_operations("multi-paxos", {}, FAULTS[0], seed=1) == 0


def test_a_follower_responds_if_a_commit_overtook_the_lost_response():
    assert late_operations("raft", OPTIONS["batches"], FAULTS[0], seed=4, route="direct") == 0


@pytest.mark.slow
@pytest.mark.parametrize("slow_disk", ["stalling-disk:p0@0.7+9", "slow-fsync:p0@0.2+9,delay=200ms"])
@pytest.mark.parametrize("route", ["nearest", "direct"])
@pytest.mark.parametrize("protocol", ["multi-paxos", "raft"])
def test_a_follower_responds_if_the_responses_waited_for_the_crashed_leaders_disk(protocol, route, slow_disk):
    """With these timers, the leader commits for many heartbeats while its responses wait."""
    options = {"respond_on_quorum": False, "election_timeout_ms": (1000, 2000), "heartbeat_ms": 100, "retry_ms": 1000}
    faults = f"{slow_disk} crash:p0@1.3"
    assert [late_operations(protocol, options, faults, seed, route) for seed in (1, 2)] == [0, 0]


@pytest.mark.slow
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("options", ["default", *(pytest.param(o, marks=pytest.mark.xslow) for o in list(OPTIONS)[1:])])
@pytest.mark.parametrize("route", ["nearest", "direct"])
@pytest.mark.parametrize("protocol", ["multi-paxos", "raft"])
def test_no_surviving_site_waits_for_a_client_timeout(protocol, route, options, fault):
    assert [seed for seed in range(1, 7) if late_operations(protocol, OPTIONS[options], fault, seed, route)] == []


@pytest.mark.slow
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("protocol", ["epaxos", "atlas", "mencius"])
def test_nor_does_it_without_a_leader(protocol, fault):
    assert [seed for seed in (1, 2) if late_operations(protocol, {}, fault, seed)] == []
