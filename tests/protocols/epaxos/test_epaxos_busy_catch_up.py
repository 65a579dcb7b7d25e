"""A fault strikes while a replica fetches large values over a busy link.

p2 misses the commands of p0 for a while. Their link carries 13 values per second, and new commands take over half of
that. p1 is near p0, and its reports reach p2 first. ``soak`` has no such load under these faults.
"""

from collections import Counter

import pytest
from fault_worlds import loaded
from msgspec.structs import replace
from worlds import geography

from consensus_bench.measure.operations import operations_of
from consensus_bench.protocols.common.flow_control import chunk_bytes, command_bytes
from consensus_bench.protocols.epaxos.catch_up import CatchUp
from consensus_bench.simulation.profiles import find_profile
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world_state import SECOND_NS

pytestmark = [pytest.mark.slow, pytest.mark.interpreted]

MISSED = ["partition:p0>p2@1+0.7", "partition:p0>p2@2.5+2", "partition:p1>p2@2.5+1.7"]
"""During the first cut, p2 waits for commands that may be queued. After the second, it starts to fetch from p1."""
FAULTS = {
    "restart": "crash:p2@5.4+0.3",
    "restart of the source": "crash:p0@5.4+0.3",
    "disk loss": "crash:p2@5.4+0.3,disk=lose",
    "disk loss of the source": "crash:p0@5.4+0.3,disk=lose",
    "lost chunks": "partition:p0>p2@5.4",
    "lost fetches": "partition:p2>p0@5.4",
    "clock skew": "clock-skew:p2@5.4+2,offset=-300ms",
}


@pytest.fixture
def reached(monkeypatch):
    """Count how often each rule for busy links has changed what a replica does."""
    counts = Counter()
    tick = CatchUp.tick
    fetch = CatchUp.fetch
    on_committed = CatchUp.on_committed
    asked = []

    def noting_tick(self, epaxos, ctx):
        tick(self, epaxos, ctx)
        counts["wait"] += bool(self.waited)

    def noting_fetch(self, epaxos, ctx, source, row, number):
        asked.append(source)
        fetch(self, epaxos, ctx, source, row, number)

    def noting_chunk(self, epaxos, ctx, source, message):
        asked.clear()
        on_committed(self, epaxos, ctx, source, message)
        counts["takeover"] += any(peer != source for peer in asked)
        counts["larger chunk"] += sum(command_bytes(commit.command) for commit in message.commits) > chunk_bytes(ctx)

    monkeypatch.setattr(CatchUp, "tick", noting_tick)
    monkeypatch.setattr(CatchUp, "fetch", noting_fetch)
    monkeypatch.setattr(CatchUp, "on_committed", noting_chunk)
    return counts


def assert_converges(fault, snapshot_every, seed):
    world = loaded(
        "epaxos",
        [*MISSED, FAULTS[fault]],
        geography=geography([[0, 20, 250], [20, 0, 100], [250, 100, 0]], (0,)),
        workload=Workload(rate=8, size=1_000_000, conflict=30),
        profile=replace(find_profile("m5-large"), bandwidth_mbps=600.0),
        options={"snapshot_every": snapshot_every},
        seed=seed,
        duration_s=8.0,
        drain_s=20.0,
        client_timeout_ms=5000.0,
    )
    world.run()
    world.env.run(until=world.env.now + 20 * SECOND_NS)

    world.verifier.check_durable()
    assert not [check for check in world.verifier.finish() if check.verdict == "violated"]
    assert operations_of(world).answered_ns.min() > 0
    assert len({tuple(machine.replica.graph.executed_upto) for machine in world.machines}) == 1


@pytest.mark.parametrize("snapshot_every", [0, 10])
@pytest.mark.parametrize("fault", FAULTS)
def test_a_catch_up_survives_a_fault(fault, snapshot_every, reached):
    assert_converges(fault, snapshot_every, seed=1)
    assert set(+reached) == {"wait", "takeover", "larger chunk"}


@pytest.mark.xslow
@pytest.mark.parametrize("fault", FAULTS)
def test_a_catch_up_survives_a_fault_at_other_seeds(fault):
    for seed in range(2, 7):
        for snapshot_every in (0, 10):
            assert_converges(fault, snapshot_every, seed)
