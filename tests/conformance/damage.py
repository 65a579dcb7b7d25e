"""A protocol-independent fault schedule that exposes a replica which loses acknowledged writes.

While p2 is partitioned, p0 and p1 commit commands. Then p0 crashes, p1 restarts with a damaged disk, and the partition
heals. If p1 votes as if it had acknowledged nothing, p1 and p2 commit different commands at the same positions. If it
stays out of quorums, the cluster is unavailable until p0 returns and then recovers.
"""

from typing import Any

from fault_worlds import MATRIX, loaded
from worlds import geography

from consensus_bench.measure.operations import operations_of
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world import World
from consensus_bench.simulation.world_state import SECOND_NS

DAMAGES = {
    "lost disk": ["crash:p1@3+0.3,disk=lose"],
    "corrupt records": ["corrupt-record:p1@2.9,records=100000", "crash:p1@3+0.3"],
    "newest record corrupt": ["corrupt-record:p1@2.9,which=newest", "crash:p1@3+0.3"],
    "misdirected write": ["misdirected-write:p1@2.5", "crash:p1@3+0.3"],
}
HEALTHY = ["crash:p1@3+0.3"]


def damaged(protocol: str, damage: list[str], **settings: Any) -> World:
    """Run the schedule and return its world. Raises ``PropertyViolated`` if a check fails."""
    world = loaded(
        protocol,
        ["partition:p2|replicas@1+2.2", "crash:p0@3+4", *damage],
        geography=geography([row[:3] for row in MATRIX[:3]]),
        workload=Workload(clients=2, conflict=50.0, reads=0.2, swaps=0.5),
        client_timeout_ms=1000.0,
        duration_s=12.0,
        drain_s=60.0,
        **settings,
    )
    world.run()
    world.verifier.finish()
    return world


def resumes_service(world: World) -> bool:
    """Whether all operations completed, more than 30 of them after second 10, when all faults have ended."""
    response_ns = operations_of(world).answered_ns
    return bool((response_ns > 0).all() and (response_ns > 10 * SECOND_NS).sum() > 30)
