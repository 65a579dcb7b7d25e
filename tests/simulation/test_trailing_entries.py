"""With a large state, a replica that has missed too many commands needs a copy, in every protocol alike."""

import pytest
from checking_helpers import slow, slow_except
from fault_worlds import loaded
from msgspec.structs import replace
from worlds import uniform

from consensus_bench.measure.execution import run_and_check
from consensus_bench.simulation.profiles import find_profile
from consensus_bench.simulation.workload import Workload

MB = 1_000_000
PROTOCOLS = ["raft", "multi-paxos", "epaxos"]


def copies(protocol, faults, seconds, state_mb=5, rate=50, **options):
    """Return how many copies p2 was sent, and whether it has caught up. Its link carries 10 MB/s."""
    world = loaded(
        protocol, faults, geography=replace(uniform(3, 20), clients=(0,)), workload=Workload(rate=rate, conflict=0),
        profile=replace(find_profile("m5-large"), link_mbps=80.0), state_bytes=state_mb * MB, duration_s=seconds,
        drain_s=1.0, options=options,
    )  # fmt: skip
    assert all(check.verdict != "violated" for check in run_and_check(world).checks)
    return world.transfers.started[2], world.verifier.executions(0) - world.verifier.executions(2) < rate / 4


@pytest.mark.parametrize("protocol", slow_except(PROTOCOLS, "raft"))
@pytest.mark.parametrize("kind", ["crash", slow("partition")])
@pytest.mark.parametrize(("trailing", "expected"), [(70, 1), slow(160, 0), slow(0, 0)])
def test_a_replica_that_missed_100_commands_needs_a_copy_if_fewer_are_kept(protocol, kind, trailing, expected):
    assert copies(protocol, [f"{kind}:p2@0.5+2"], 4.5, trailing_entries=trailing) == (expected, True)


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize(
    ("protocol", "kept"), [*((name, 5000) for name in (*PROTOCOLS, "raft-etcd")), ("raft-hashicorp", 10_240)]
)
@pytest.mark.parametrize(("share", "expected"), [(0.8, 0), (1.08, 1)])
def test_the_default_numbers_of_commands(protocol, kept, share, expected):
    options = {"max_backoff_ms": 0} if protocol == "raft-hashicorp" else {}
    absence_s = share * kept / 1000
    assert copies(protocol, [f"crash:p2@0.5+{absence_s}"], absence_s + 4, rate=1000, **options) == (expected, True)


@pytest.mark.slow
@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_small_state_is_never_copied(protocol):
    assert copies(protocol, ["crash:p2@0.5+2"], 4, state_mb=1, trailing_entries=10) == (0, True)


@pytest.mark.slow
@pytest.mark.parametrize("protocol", [*PROTOCOLS, "raft-etcd"])
@pytest.mark.parametrize("disk", ["keep", "lose"])
def test_one_copy_is_enough_however_many_commands_arrive_meanwhile(protocol, disk):
    assert copies(protocol, [f"crash:p2@0.5+1,disk={disk}"], 10, state_mb=70, trailing_entries=20) == (1, True)


@pytest.mark.slow
@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_replica_needs_another_copy_after_another_absence(protocol):
    assert copies(protocol, ["crash:p2@0.5+1", "crash:p2@8+1"], 11.5, trailing_entries=20) == (2, True)


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({"trailing_entries": 20, "snapshot_interval_ms": 500}, (2, False)),
        slow({"snapshot_every": 20, "snapshot_interval_ms": 500}, (2, False)),
        slow({"trailing_entries": 20, "snapshot_interval_ms": 3000}, (1, True)),
        slow({"trailing_entries": 100, "snapshot_interval_ms": 500}, (1, True)),
    ],
    ids=str,
)
def test_hashicorp_loops_if_a_copy_outlasts_both_the_interval_and_the_trailing_entries(options, expected):
    faults = ["crash:p2@0.5+0.1,disk=lose"]
    assert copies("raft-hashicorp", faults, 5.5, state_mb=12, max_backoff_ms=0, **options) == expected


@pytest.mark.parametrize("protocol", slow_except(PROTOCOLS, "raft"))
def test_the_limit_changes_nothing_while_all_replicas_keep_up(protocol):
    def responses_ns(trailing):
        options = {"trailing_entries": trailing}
        world = loaded(protocol, workload=Workload(rate=100), state_bytes=50 * MB, duration_s=1.0, options=options)
        return run_and_check(world).operations.answered_ns.tolist()

    assert responses_ns(30) == responses_ns(0)
