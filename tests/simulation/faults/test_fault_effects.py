"""The fault log reports whether each fault had an effect."""

import pytest
from fault_worlds import PeriodicWriter, fsync, run_toys

# Replica 1 writes a record every 10 ms and then pings replica 0.
FAULTS = (
    "slow-cpu:p0@0.2+0.3,delay=1 ms",
    "slow-fsync:p1@0.2+0.3,factor=3",
    "stalling-disk:p1@0.2+0.3",
    "lying-fsync:p1@0.2+0.3",
    "failing-fsync:p1@0.2+0.3",
    "torn-crash:p1@0.2+0.3",
    "clock-skew:p1@0.2+0.3",
    "clock-drift:p1@0.2+0.3",
    "misdirected-write:p1@0.2",
    "partition:p1>p0@0.2+0.3",
    "flapping:p1|p0@0.2+0.3,period=100 ms",
    "swizzle:p1@0.2+0.3",
    "slow-link:p1|p0@0.2+0.3",
    "dropping-link:p1|p0@0.2+0.3,rate=0.5",
    "lossy-link:p1|p0@0.2+0.3,rate=0.5",
    "duplicating-link:p1|p0@0.2+0.3,rate=0.5",
    "reordering-link:p1|p0@0.2+0.3,rate=0.5",
)
SKIPPED_IF_CRASHED = ("torn-crash", "failing-fsync")


def outcomes(*faults: str) -> dict[str, str]:
    world = run_toys(PeriodicWriter, faults, profile=fsync(2.0))
    return {entry.kind: entry.outcome for entry in world.fault_log}


@pytest.mark.parametrize("fault", FAULTS)
def test_faults_affect_running_machines_only(fault: str) -> None:
    kind = fault.partition(":")[0]
    assert outcomes(fault)[kind] == "took effect"
    assert outcomes("crash:all@0.1", fault).get(kind) == (None if kind in SKIPPED_IF_CRASHED else "no effect")


def test_a_fault_on_an_unused_resource_has_no_effect() -> None:
    """Replica 0 never writes, replica 2 receives nothing, and messages to a crashed replica are lost anyway."""
    assert outcomes("slow-fsync:p0@0.2+0.3", "partition:p1|p2@0.2+0.3") == {
        "slow-fsync": "no effect", "partition": "no effect",
    }  # fmt: skip
    assert outcomes("crash:p0@0.1", "partition:p1|p0@0.2+0.3")["partition"] == "no effect"


def test_activity_after_a_fault_is_not_attributed_to_it() -> None:
    """The machine restarts only after the slow-fsync fault has ended."""
    assert outcomes("crash:p1@0.1+0.5", "slow-fsync:p1@0.2+0.3")["slow-fsync"] == "no effect"
