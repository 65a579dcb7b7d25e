"""How a Multi-Paxos replica learns chosen values while its disk is being repaired."""

from typing import Any

import multi_paxos_mutants as mutants
import pytest
from paxos_network import Network, damage_disk, put, violated

from consensus_bench.contract import Command, Replica
from consensus_bench.protocols.common.flow_control import CHUNK_BYTES
from consensus_bench.protocols.multi_paxos import MultiPaxos
from consensus_bench.protocols.multi_paxos.core import Accept, Chosen, Fetch, Heartbeat
from consensus_bench.protocols.multi_paxos.repair.repair import RepairQuery, RepairReply
from consensus_bench.protocols.multi_paxos.snapshots import Install

A, B, C, D, E = (put(1, client=client) for client in range(1, 6))
COMMANDS = [put(sequence) for sequence in range(1, 7)]


def snapshot_replaces_an_unchosen_value(protocol: type[Replica]) -> Network:
    """Only 1 accepts A in slot 1. Replicas 0 and 2 choose another value and compact the slot. Replica 1 loses its
    promise and receives their snapshot."""
    network = Network(protocol, first_leader=0, snapshot_every=2)
    network.exchange()
    network.stalled_disks.add(0)
    network.submit(0, A)
    network.deliver(0, 1, Accept)
    network.world.in_flight.clear()
    network.crash(0)
    network.world.in_flight.clear()
    network.fire(2, "election")
    network.exchange(among={0, 2})
    network.submit(2, *COMMANDS)
    network.exchange(among={0, 2})
    damage_disk(network, 1, "promised")
    network.exchange(among={1, 2})
    assert network.replica(1).repair.lost_state
    assert network.replica(1).slot_out > 2
    return network


def crash_after_installing_a_snapshot(protocol: type[Replica]) -> Network:
    """After installing the snapshot, replica 1 persists ``slot_out`` and crashes before it can rejoin, because 0 is
    unreachable."""
    network = snapshot_replaces_an_unchosen_value(protocol)
    network.fire(1, "retry")
    network.exchange(among={1, 2})
    network.crash(1)
    network.exchange()
    return network


def snapshot_corrupted_after_rejoining(protocol: type[Replica]) -> Network:
    """After installing the snapshot, replica 1 rejoins, and then its snapshot is corrupted too."""
    network = snapshot_replaces_an_unchosen_value(protocol)
    network.fire(1, "retry")
    network.exchange()
    assert not network.replica(1).repair.lost_state
    network.fire(1, "retry")
    damage_disk(network, 1, "snapshot")
    network.exchange()
    return network


def learned_by_an_old_leader(protocol: type[Replica]) -> Network:
    """Leader 0 has three corrupt slots. Only 1 accepts its D, while 2 to 4 choose E in the same slot. Replica 0 learns
    this from a repair reply, and would announce the slot to 1 as chosen if it stayed leader."""
    network = Network(protocol, size=5, first_leader=0)
    network.exchange()
    network.submit(0, A, B, C)
    network.world.in_flight.clear()
    damage_disk(network, 0, 1, 2, 3)
    network.world.in_flight.clear()
    network.fire(0, "election")
    network.exchange(among={0, 1, 2, 3}, keep=Heartbeat)
    network.exchange(among={0, 1})
    network.submit(0, D)
    network.exchange(among={0, 1})
    network.fire(2, "election")
    network.exchange(among={2, 3, 4})
    network.submit(2, E)
    network.exchange(among={2, 3, 4})
    network.fire(0, "retry")
    network.deliver(0, 2, RepairQuery)
    network.deliver(2, 0, RepairReply)
    network.world.in_flight.clear()
    if network.replica(0).role == "leader":
        network.fire(0, "heartbeat")
    network.exchange(among={0, 1})
    return network


def rejoin_at_a_stale_ballot(protocol: type[Replica], rejoins: bool = True) -> Network:
    """Replica 1 of seven has lost its disk, and four replies have been sent. Replica 3 succeeds 0 and chooses E in a
    slot where 2 has accepted D from 0. Replica 1 learns E, receives the last reply and rejoins at the ballot of 0. It
    then answers an old Fetch from 0, which still considers itself leader."""
    network = Network(protocol, size=7, first_leader=1)
    network.exchange()
    network.submit(1, A)
    network.exchange(among={1, 2, 3, 4, 5, 6})
    network.fire(1, "heartbeat")
    network.deliver(1, 0, Heartbeat)
    network.exchange(among={1, 2, 3, 4, 5, 6}, keep=Fetch)
    network.fire(0, "election")
    network.exchange(keep=Fetch)
    network.fire(0, "heartbeat")
    network.exchange(keep=Fetch)
    late = network.in_flight(Fetch)
    assert [packet[:2] for packet in late] == [(0, 1)]
    network.world.in_flight.clear()
    damage_disk(network, 1)
    for me in (0, 2, 3, 6):
        network.deliver(1, me, RepairQuery)
    for me in (0, 2, 3):
        network.deliver(me, 1, RepairReply)
    late += network.in_flight(RepairReply)
    network.world.in_flight.clear()
    network.submit(0, D)
    network.deliver(0, 2, Accept)
    network.world.in_flight.clear()
    network.fire(3, "election")
    network.exchange(among={3, 4, 5, 6})
    network.submit(3, E)
    network.exchange(among={3, 4, 5, 6})
    network.fire(3, "heartbeat")
    network.exchange(among={1, 3, 4, 5, 6}, keep=RepairQuery)
    network.world.in_flight[:] = late
    if rejoins:
        network.deliver(6, 1, RepairReply)
    network.deliver(0, 1, Fetch)
    if network.in_flight(Chosen):
        network.deliver(1, 0, Chosen)
        network.fire(0, "heartbeat")
    network.exchange(among={0, 2})
    return network


def fetch_before_rejoining(protocol: type[Replica]) -> Network:
    """Like ``rejoin_at_a_stale_ballot``, but the Fetch arrives before the last reply."""
    return rejoin_at_a_stale_ballot(protocol, rejoins=False)


def snapshot_for_an_old_leader(protocol: type[Replica]) -> Network:
    """Replica 0 sends a Fetch to 2 and becomes leader; only 1 accepts its six commands. Replica 2 succeeds it, and
    chooses and compacts other values with 3 and 4 before the Fetch arrives. If 0 stayed leader, it would announce the
    slots to 1 as chosen."""
    network = Network(protocol, size=5, first_leader=2, snapshot_every=2)
    network.exchange()
    network.submit(2, A)
    network.exchange(among={1, 2, 3, 4})
    network.fire(2, "heartbeat")
    network.deliver(2, 0, Heartbeat)
    late = network.in_flight(Fetch)
    network.world.in_flight.clear()
    network.fire(0, "election")
    network.exchange()
    network.submit(0, *COMMANDS)
    network.exchange(among={0, 1})
    network.fire(2, "election")
    network.exchange(among={2, 3, 4})
    network.submit(2, B, C, D, E)
    network.exchange(among={2, 3, 4})
    network.world.in_flight[:] = late
    network.deliver(0, 2, Fetch)
    network.deliver(2, 0, Install)
    if network.replica(0).role == "leader":
        network.fire(0, "heartbeat")
    network.exchange(among={0, 1})
    return network


def older_snapshot_replaces_a_corrupt_one(protocol: type[Replica]) -> Network:
    """Replicas 0 and 1 choose eight commands, and 2 receives a snapshot of four. Replica 1 loses its own snapshot,
    installs that of 2 and crashes. It must not report the remaining slots as empty."""
    network = Network(protocol, first_leader=0, snapshot_every=2)
    network.exchange()
    network.submit(0, *COMMANDS[:4])
    network.exchange(among={0, 1})
    network.fire(0, "heartbeat")
    network.exchange()
    assert network.replica(2).snapshots.newest[0].position == 4
    network.submit(0, *[put(sequence) for sequence in range(5, 9)])
    network.exchange(among={0, 1})
    network.fire(0, "heartbeat")
    network.exchange(among={0, 1})
    assert network.replica(1).log.first == 7
    damage_disk(network, 1, "snapshot")
    network.exchange(among={1, 2})
    network.crash(1)
    network.world.in_flight.clear()
    for timer in ("election", "retry"):
        network.fire(2, timer)
        network.exchange(among={1, 2})
    network.submit(2, A)
    network.exchange(among={1, 2})
    return network


SCHEDULES: list[tuple[Any, type[Replica], str]] = [
    (crash_after_installing_a_snapshot, mutants.KeepsStaleSlotsAfterSnapshot, "agreement"),
    (snapshot_corrupted_after_rejoining, mutants.KeepsStaleSlotsAfterSnapshot, "agreement"),
    (older_snapshot_replaces_a_corrupt_one, mutants.OverwritesCorruptSnapshotEarly, "agreement"),
    (learned_by_an_old_leader, mutants.IgnoresBallotInRepairReply, "agreement"),
    (rejoin_at_a_stale_ballot, mutants.RejoinsWithStalePromise, "agreement"),
    (fetch_before_rejoining, mutants.SendsChosenAfterDiskLoss, "agreement"),
    (snapshot_for_an_old_leader, mutants.IgnoresBallotInSnapshot, "agreement"),
]


@pytest.mark.parametrize(
    ("schedule", "mutant", "expected_violation"), SCHEDULES, ids=[schedule.__name__ for schedule, _, _ in SCHEDULES]
)
def test_a_schedule_breaks_the_mutant_and_not_the_protocol(
    schedule: Any, mutant: type[Replica], expected_violation: str
) -> None:
    assert violated(schedule, MultiPaxos) is None
    assert violated(schedule, mutant) == expected_violation


def lost_by_a_quorum_of_one(protocol: type[Replica]) -> Network:
    """Replica 0 chooses A on its own and loses its disk before any other replica has A."""
    network = Network(protocol, first_leader=0, phase1_quorum=3, phase2_quorum=1)
    network.exchange()
    network.submit(0, A)
    network.world.in_flight[:] = [packet for packet in network.world.in_flight if packet[:2] == (0, 0)]
    network.exchange()
    damage_disk(network, 0)
    network.exchange()
    network.fire(2, "election")
    network.exchange()
    network.submit(2, B)
    network.exchange()
    return network


def test_lost_state_is_unrecoverable_with_a_quorum_of_one() -> None:
    assert violated(lost_by_a_quorum_of_one, MultiPaxos) is None
    assert violated(lost_by_a_quorum_of_one, mutants.RepairsWithAQuorumOfOne) == "agreement"


def test_a_replica_that_awaits_a_chunk_does_not_report_its_large_backlog() -> None:
    """Replica 1 has accepted over a chunk behind a gap. A late Accept moves it past the slot of its latest Fetch."""
    large = [Command(1, sequence, "put", "x", sequence, CHUNK_BYTES) for sequence in range(1, 7)]
    network = Network(MultiPaxos, first_leader=0)
    network.exchange()
    network.submit(0, *large[:2])
    late = [packet for packet in network.in_flight(Accept) if packet[1] == 1][-1:]
    network.submit(0, *large[2:4])
    network.exchange(among={0, 2})
    network.submit(0, *large[4:])
    network.exchange(keep=Fetch)

    network.deliver(1, 0, Fetch)
    network.deliver(0, 1, Chosen)
    network.world.in_flight[:] = late
    network.fire(0, "heartbeat")
    network.exchange()
    assert (network.replica(1).fetching, network.replica(1).slot_out) == (2, 3)

    damage_disk(network, 2)
    network.deliver(2, 1, RepairQuery)
    assert [type(message) for source, _, message in network.world.in_flight if source == 1] == [Chosen]


@pytest.mark.parametrize(("size", "count"), [(CHUNK_BYTES // 2, 2), (CHUNK_BYTES // 3, 3), (CHUNK_BYTES, 1)])
def test_a_chunk_is_filled_although_its_last_value_does_not_fit(size, count) -> None:
    """Otherwise values of half a chunk would be fetched at half of Raft's rate."""
    network = Network(MultiPaxos, first_leader=0)
    network.exchange()
    network.submit(0, *[Command(1, sequence, "put", "x", sequence, size) for sequence in range(1, 6)])
    network.exchange(among={0, 2})
    network.fire(0, "heartbeat")
    network.exchange(keep=Chosen)
    assert [len(chosen.commands) for _, _, chosen in network.in_flight(Chosen)] == [count]
