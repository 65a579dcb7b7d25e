"""When the disk is slower than the network, a single client's latency is a known number of fsyncs and RTTs."""

from typing import Any

import msgspec
import numpy as np
import pytest

from consensus_bench.measure.operations import operations_of
from consensus_bench.simulation.network import Geography
from consensus_bench.simulation.profiles import find_profile
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world import World
from consensus_bench.simulation.world_state import Settings

FSYNC_MS = 1.0
ONE_WAY_NS = ((0, 250_000, 300_000), (250_000, 0, 250_000), (300_000, 250_000, 0))
"""Round trips of 0.5 ms from zone a to b, and 0.6 ms to c."""


@pytest.mark.parametrize(
    ("protocol", "options", "expected_ms"),
    [
        ("raft", {}, 0.5 + FSYNC_MS),
        ("multi-paxos", {}, 0.5 + FSYNC_MS),
        # The command leader syncs the instance, then waits for the synced votes of both peers.
        ("epaxos", {}, 0.6 + 2 * FSYNC_MS),
        # It waits only for the nearest peer's vote, but must then also sync the decision.
        ("epaxos", {"last_votes": False}, 0.5 + 3 * FSYNC_MS),
    ],
)
def test_latency_counts_sequential_fsyncs(protocol: str, options: dict[str, Any], expected_ms: float) -> None:
    world = World(
        Settings(
            protocol=protocol,
            geography=Geography(("a", "b", "c"), ONE_WAY_NS, (0, 1, 2), (0,)),
            workload=Workload(clients=1),
            profile=msgspec.structs.replace(find_profile("zero"), name="disk", fsync_ms=FSYNC_MS, fsync_cv=0.0),
            seed=1,
            options=options,
            first_leader=0,
            warmup_s=0.0,
            duration_s=1.0,
        )
    )
    world.run()
    latency_ms = operations_of(world).latency_ns / 1e6
    assert len(latency_ms) > 200
    assert np.median(latency_ms) == pytest.approx(expected_ms, abs=0.001)
