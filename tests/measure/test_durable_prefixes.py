"""Acknowledged operations survive a crash of the leader, or of all replicas, at the end of any fsync."""

from functools import cache
from pathlib import Path
from typing import Any

import pytest
from checking_helpers import slow_if
from fault_worlds import PROTOCOLS, fsync, loaded_settings

from consensus_bench.checking.soak.run import SoakWorld
from consensus_bench.measure.execution import run_and_check
from consensus_bench.measure.operations import operations_of
from consensus_bench.simulation.disk import Disk
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world_state import SECOND_NS

pytestmark = pytest.mark.interpreted

DURATION_S = 1.2
PARTS = 4
"""The crash points are split over this many tests."""


def world_of(protocol: str, faults: list[str]) -> SoakWorld:
    """Build a simulation that continues after the load ends, until the replicas converge."""
    settings = loaded_settings(
        protocol,
        faults,
        crashable=True,
        profile=fsync(20.0),
        workload=Workload(clients=2, conflict=30.0, reads=0.3, swaps=0.4),
        client_timeout_ms=500.0,
        duration_s=DURATION_S,
        warmup_s=0.0,
        options={"election_timeout_ms": (300.0, 600.0), "heartbeat_ms": 40.0, "retry_ms": 200.0},
        drain_s=60.0,
    )
    return SoakWorld(settings)


@cache
def fsync_end_times(protocol: str, replica: int | None) -> tuple[int, ...]:
    """The times in ns at which the fsyncs of ``replica`` complete in a fault-free run. None selects all replicas."""
    ends: dict[int, set[int]] = {}
    write = Disk.write

    def recording_write(disk: Disk, now_ns: int, at_ns: int, record: list[Any]) -> int:
        end = write(disk, now_ns, at_ns, record)
        ends.setdefault(id(disk), set()).add(end)
        return end

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Disk, "write", recording_write)
        world = world_of(protocol, [])
        world.run()
    disks = [id(machine.disk) for machine in world.machines]
    found = set[int]().union(*(ends[disk] for disk in (disks if replica is None else [disks[replica]])))
    return tuple(sorted(end for end in found if 0.2 * SECOND_NS < end < DURATION_S * SECOND_NS))


@pytest.mark.xslow
@pytest.mark.parametrize(
    "part",
    [slice(20, 21), *(pytest.param(slice(n, None, PARTS), marks=pytest.mark.slow) for n in range(PARTS))],
    ids=str,
)
@pytest.mark.parametrize(("target", "replica"), [("all", None), slow_if(True, "leader", 0)])
@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_acknowledged_operations_survive_a_crash_after_any_fsync(
    protocol: str, target: str, replica: int | None, part: slice
) -> None:
    found = fsync_end_times(protocol, replica)
    assert len(found) > 40, "too few crash points"
    for at_ns in found[part]:
        world = world_of(protocol, [f"crash:{target}@{at_ns} ns+30 ms"])
        result = run_and_check(world)
        table = result.operations
        wrong = [check for check in result.checks if check.verdict != "holds"]
        assert not wrong, f"power lost at {at_ns} ns: {wrong}"
        response_ns = operations_of(world).answered_ns
        assert (response_ns[response_ns > 0] < at_ns).any(), "nothing had been acknowledged"
        executed = {world.verifier.executions(replica) for replica in range(5)}
        assert executed == {len(table)}, f"power lost at {at_ns} ns: the replicas executed {executed} of {len(table)}"


@pytest.mark.parametrize("mutant", ["TermNotDurable", "AcknowledgesBeforeFsync"])
@pytest.mark.slow
def test_replying_before_fsync_is_detected(mutant: str) -> None:
    spec = f"{Path(__file__).parents[1] / 'mutants' / 'raft_mutants.py'}:{mutant}"
    worlds = (world_of(spec, [f"crash:all@{at_ns} ns+30 ms"]) for at_ns in fsync_end_times(spec, None))
    assert any(check.verdict == "violated" for world in worlds for check in run_and_check(world).checks)
