"""Disk faults, observed through the recovered contents and the verifier."""

from itertools import pairwise
from random import Random
from typing import Any

import pytest
from fault_worlds import PeriodicWriter, fsync, loaded, pings_received, run_toys
from worlds import MS

from consensus_bench.contract import CORRUPT, LOST, PropertyViolated
from consensus_bench.contract.context import FORGET, PERSIST
from consensus_bench.measure.operations import operations_of
from consensus_bench.simulation.faults.disk import FaultyDisk
from consensus_bench.simulation.randomness import constant
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world import World
from consensus_bench.simulation.world_state import SECOND_NS


def recovered(world: World, replica: int = 1) -> dict[Any, Any]:
    """Return the disk contents that a replica recovered from."""
    disk: dict[Any, Any] = world.machines[replica].replica.recovered  # type: ignore[attr-defined]
    return disk


def disk_of(records: int) -> FaultyDisk:
    """Build a disk whose records have two keys each: 0 -> 0 and "0" -> 0, and so on."""
    disk = FaultyDisk(constant(5))
    for number in range(records):
        disk.write(10 * number, 10 * number, [(PERSIST, number, number), (PERSIST, str(number), number)])
    return disk


def test_a_crash_keeps_only_durable_writes() -> None:
    """Writes at 10, 20, ... 300 ms; an fsync takes 8 ms."""
    world = run_toys(PeriodicWriter, ["crash:p1@305 ms+100 ms"], profile=fsync(8))
    assert recovered(world) == {number: number * 100 for number in range(1, 30)}


def test_a_lost_disk_is_marked_until_the_replica_clears_it() -> None:
    world = run_toys(PeriodicWriter, ["crash:p1@305 ms+100 ms,disk=lose", "crash:p1@505 ms+100 ms"], profile=fsync(8))
    assert recovered(world) == {LOST: True}
    disk = disk_of(2)
    disk.crash(100)
    disk.lose()
    disk.write(100, 100, [(FORGET, LOST, None), (PERSIST, "rejoined", 1)])
    disk.crash(200)
    assert disk.contents() == {"rejoined": 1}


def test_a_failing_fsync_stops_the_replica_and_its_synced_messages() -> None:
    world = run_toys(PeriodicWriter, ["failing-fsync:p1@295 ms+200 ms"], until_ms=400, profile=fsync(2))
    assert not world.machines[1].alive
    assert [number for _, number in pings_received(world, to=0, source=1)] == list(range(1, 30))
    world.env.run(until=600_000_000)
    assert world.machines[1].alive
    assert recovered(world) == {number: number * 100 for number in range(1, 30)}
    idle = run_toys(PeriodicWriter, ["failing-fsync:p0@295 ms+200 ms"], profile=fsync(2))
    assert idle.machines[0].alive, "a replica that never writes has no fsync to fail"


@pytest.mark.parametrize("protocol", ["multi-paxos", "raft", "epaxos"])
@pytest.mark.slow
def test_a_replica_whose_fsync_fails_stops_and_loses_nothing(protocol: str) -> None:
    world = loaded(protocol, ["failing-fsync:p0@3+3"])
    world.run()
    assert (operations_of(world).answered_ns > 0).all()
    world.verifier.finish()


def test_a_lying_fsync_completes_on_time_and_a_crash_loses_its_data() -> None:
    lying_fsync = "lying-fsync:p1@95 ms+400 ms"
    world = run_toys(PeriodicWriter, [lying_fsync, "crash:p1@305 ms+100 ms"], profile=fsync(2))
    assert [number for at, number in pings_received(world, to=0, source=1) if at < 317] == list(range(1, 31))
    assert recovered(world) == {number: number * 100 for number in range(1, 10)}
    survived = run_toys(PeriodicWriter, [lying_fsync, "crash:p1@505 ms+100 ms"], profile=fsync(2))
    assert recovered(survived) == {number: number * 100 for number in range(1, 51)}, "the fault ended before the crash"


@pytest.mark.parametrize("protocol", ["multi-paxos", "raft", "epaxos"])
@pytest.mark.slow
def test_the_verifier_detects_data_lost_by_lying_disks(protocol: str) -> None:
    """All replicas crash while fsyncs report success without writing. With healthy disks the crash is harmless."""
    crash = "crash:all@4+1"
    healthy = loaded(protocol, [crash])
    healthy.run()
    assert (operations_of(healthy).answered_ns > 0).all()
    lying = loaded(protocol, ["lying-fsync:all@2+4", crash], workload=Workload(clients=2, conflict=100.0, swaps=1.0))
    with pytest.raises(PropertyViolated, match=r"agreement|order|validity|exactly once"):
        lying.run()
        lying.verifier.finish()
    assert lying.env.now > 5 * SECOND_NS


def test_a_torn_crash_happens_mid_fsync() -> None:
    """The disk is idle at 99 ms and syncs from 100 to 108 ms. That unacknowledged record survives at random."""
    outcomes = set()
    for seed in range(12):
        world = run_toys(PeriodicWriter, ["torn-crash:p1@99 ms+200 ms"], until_ms=400, profile=fsync(8), seed=seed)
        assert [number for _, number in pings_received(world, to=0, source=1)] == list(range(1, 10))
        outcomes.add(max(recovered(world)))
        assert recovered(world) == {number: number * 100 for number in range(1, max(recovered(world)) + 1)}
    assert outcomes == {9, 10}


def test_a_torn_crash_keeps_a_prefix_of_the_unsynced_records() -> None:
    kept = set()
    for seed in range(40):
        disk = FaultyDisk(constant(1000))
        for number in range(5):
            disk.write(number, number, [(PERSIST, number, number)])
        disk.tear(100, Random(seed))
        disk.crash(100)
        contents = disk.contents()
        assert list(contents) == list(range(len(contents)))
        kept.add(len(contents))
    assert kept == {0, 1, 2, 3, 4, 5}


def test_corruption_affects_all_keys_of_a_record() -> None:
    disk = disk_of(6)
    disk.write(100, 100, [(PERSIST, 2, "newer")])
    assert disk.corrupt_records(200, 1, True, Random(1)) == 1
    assert disk.corrupt_records(200, 2, False, Random(1)) == 2
    contents = disk.contents()
    bad = {key for key, value in contents.items() if value is CORRUPT}
    assert 2 in bad
    assert contents["2"] == 2 or "2" in bad, "key '2' was not overwritten and belongs to the older record"
    assert len(bad - {2, "2"}) in (3, 4)
    for number in {0, 1, 3, 4, 5}:
        assert (number in bad) == (str(number) in bad), "both keys of a record share one checksum"
    assert disk.corrupt_records(200, 99, False, Random(1)) == 4, "only four intact records remained"
    assert FaultyDisk(constant(1)).corrupt_records(1, 1, False, Random(1)) == 0


def test_a_corrupt_value_can_be_overwritten_or_deleted() -> None:
    disk = disk_of(2)
    disk.corrupt_records(100, 2, False, Random(1))
    disk.write(200, 200, [(PERSIST, 0, "new"), (FORGET, 1, None)])
    disk.crash(300)
    assert disk.contents() == {0: "new", "0": CORRUPT, "1": CORRUPT}


def test_corruption_is_detected_only_at_restart() -> None:
    world = run_toys(PeriodicWriter, ["corrupt-record:p1@200 ms,records=3", "crash:p1@305 ms+100 ms"], profile=fsync(2))
    assert [number for _, number in pings_received(world, to=0, source=1)] == list(range(1, 31))
    disk = recovered(world)
    assert sum(value is CORRUPT for value in disk.values()) == 3
    assert all(value is CORRUPT or value == key * 100 for key, value in disk.items())
    assert max(key for key, value in disk.items() if value is CORRUPT) <= 19, (
        "only records 1 to 19 were durable at 200 ms"
    )
    assert [entry.start_ns == entry.end_ns for entry in world.fault_log] == [True, False]


@pytest.mark.parametrize("detected", [True, False])
def test_a_misdirected_write_corrupts_another_record(detected: bool) -> None:
    faults = [f"misdirected-write:p1@205 ms,detected={str(detected).lower()}", "crash:p1@305 ms+100 ms"]
    disk = recovered(run_toys(PeriodicWriter, faults, profile=fsync(2)))
    corrupt = {key for key, value in disk.items() if value is CORRUPT}
    assert set(disk) == set(range(1, 31)) - (set() if detected else {21})
    assert (21 in corrupt) == detected
    assert len(corrupt - {21}) == 1
    assert max(corrupt - {21}) < 21


def test_contents_survive_a_flush_of_the_pending_records() -> None:
    disk = disk_of(10_000)
    disk.crash(1 << 40)
    assert len(disk.contents()) == 20_000


@pytest.mark.parametrize("protocol", ["multi-paxos", "raft", "epaxos"])
@pytest.mark.slow
def test_disks_are_lost_in_sequence(protocol: str) -> None:
    """Each disk is lost once the previous one has been repaired."""
    then = "crash:any 1,when=replica repaired,after=5 ms,duration=200 ms,disk=lose,times=3"
    world = loaded(protocol, ["crash:p4@1+0.2,disk=lose", then])
    world.run()
    crashes = [(fault.start_ns, fault.end_ns) for fault in world.fault_log]
    assert len(crashes) == 4
    assert all(later > ended + 5 * MS for (_, ended), (later, _) in pairwise(crashes))
