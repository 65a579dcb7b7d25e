"""Log compaction in Multi-Paxos is safe for restarts, lagging replicas, candidates and client retries."""

from typing import Any

import multi_paxos_mutants as mutants
import pytest
from fault_worlds import loaded
from paxos_network import Network, put, sent, violated

from consensus_bench.checking.random_runs import run_seeds
from consensus_bench.contract import CORRUPT, Cluster, ConfigError, Replica, Snapshot
from consensus_bench.contract.context import FORGET, INSTALL, PERSIST, TAKE_SNAPSHOT
from consensus_bench.contract.registry import make_options
from consensus_bench.contract.steps import Deliver, Recover, step
from consensus_bench.protocols.common.sessions import Sessions
from consensus_bench.protocols.multi_paxos import MultiPaxos, MultiPaxosOptions
from consensus_bench.protocols.multi_paxos.core import Accept, Chosen, Fetch, Forward, Heartbeat, Prepare, Promise
from consensus_bench.protocols.multi_paxos.repair.repair import RepairQuery
from consensus_bench.protocols.multi_paxos.snapshots import Install

OPTIONS = MultiPaxosOptions(snapshot_every=3)
COMMANDS = [put(sequence) for sequence in range(1, 20)]


def follower(slots: int) -> MultiPaxos:
    """Return replica 1 after it has executed the given number of slots under leader 0 and completed its snapshots."""
    paxos = MultiPaxos(1, Cluster(3), OPTIONS)
    for slot, command in enumerate(COMMANDS[:slots], 1):
        step(paxos, Deliver(0, Accept((1, 0), slot, (command,), slot)))
        effects = step(paxos, Deliver(0, Heartbeat((1, 0), slot + 1)))
        for tag, position, _ in effects:
            if tag == TAKE_SNAPSHOT:
                step(paxos, Deliver(1, Snapshot(position, (("x", position),))))
    return paxos


def test_compaction_retains_a_tail_and_is_atomic_with_the_snapshot() -> None:
    paxos = follower(5)
    assert paxos.log.first == 1
    step(paxos, Deliver(0, Accept((1, 0), 6, (COMMANDS[5],), 6)))
    taken = step(paxos, Deliver(0, Heartbeat((1, 0), 7)))
    assert (TAKE_SNAPSHOT, 6, None) in taken
    effects = step(paxos, Deliver(1, Snapshot(6, (("x", 6),))))
    assert effects[0][:2] == (PERSIST, "snapshot")
    assert effects[1:] == [(FORGET, 1, None), (FORGET, 2, None), (FORGET, 3, None)]
    assert paxos.log.first == 4
    assert sorted(paxos.view().entries) == [4, 5, 6]


def test_a_superseded_snapshot_is_ignored() -> None:
    assert step(follower(5), Deliver(1, Snapshot(2, ()))) == []


def test_late_messages_for_compacted_slots_are_ignored() -> None:
    paxos = follower(9)
    before = paxos.view()
    step(paxos, Deliver(0, Accept((1, 0), 1, (COMMANDS[9], COMMANDS[9]), 1)))
    step(paxos, Deliver(2, Chosen((1, 0), 1, tuple(COMMANDS[:3]), 4)))
    assert paxos.view() == before


def test_the_snapshot_is_sent_only_for_compacted_slots() -> None:
    paxos = follower(7)
    for request in (Fetch(3), Prepare((2, 2), 3), RepairQuery(1, (0, 0), 3)):
        ((to, install),) = sent(step(paxos, Deliver(2, request)), Install)
        assert (to, install.snapshot.position, install.committed) == (2, 6, 8)
    assert paxos.promised == (1, 0)
    assert [message.first for _, message in sent(step(paxos, Deliver(2, Fetch(4))), Chosen)] == [4]
    assert sent(step(paxos, Deliver(2, Prepare((2, 2), 4))), Promise)


def test_a_replica_restarts_from_snapshot_and_log() -> None:
    snapshot = Snapshot(6, (("x", 6),), ((0, 6, None),))
    disk = {"promised": (1, 0), "committed": 8, "snapshot": (snapshot, ((0, 7, ()),)), 6: ((1, 0), COMMANDS[5])}
    disk |= {7: ((1, 0), COMMANDS[6]), 8: ((1, 0), COMMANDS[7])}
    paxos = MultiPaxos(1, Cluster(3), OPTIONS)
    effects = step(paxos, Recover(disk))
    assert effects[0] == (INSTALL, snapshot, None)
    assert (FORGET, 6, None) in effects, "the snapshot covers slot 6"
    assert (paxos.slot_out, paxos.log.first, paxos.log.end) == (8, 7, 9)
    assert paxos.sessions.executed(COMMANDS[6])
    assert not paxos.sessions.executed(COMMANDS[7])


def test_a_corrupt_snapshot_counts_as_lost_state() -> None:
    """The replica does not know which slots the snapshot covered, so it cannot report any as empty."""
    disk = {"promised": (1, 0), "snapshot": CORRUPT, 7: ((1, 0), COMMANDS[6])}
    paxos = MultiPaxos(1, Cluster(3), OPTIONS)
    step(paxos, Recover(disk))
    assert paxos.repair.lost_state
    install = Install((1, 0), Snapshot(3, ()), ((0, 4, ()),), 9)
    effects = step(paxos, Deliver(0, install))
    assert paxos.slot_out == 4
    assert not [effect for effect in effects if effect[0] in (PERSIST, FORGET)], "the disk must still appear damaged"


def test_session_images_round_trip() -> None:
    sessions = Sessions()
    for client, sequence in ((7, 1), (3, 2), (3, 4), (3, 1), (5, 9)):
        sessions.add(put(sequence, client=client))
    image = sessions.image()
    assert image == ((3, 3, (4,)), (5, 1, (9,)), (7, 2, ()))
    restored = Sessions()
    restored.add(put(1, client=9))
    restored.restore(image)
    assert restored.image() == image
    for client, sequence in ((7, 1), (7, 2), (3, 3), (3, 4), (5, 1), (5, 9)):
        command = put(sequence, client=client)
        assert restored.executed(command) == sessions.executed(command)


def test_a_negative_interval_is_refused() -> None:
    with pytest.raises(ConfigError, match="snapshot_every = -1"):
        make_options(MultiPaxos, {"snapshot_every": -1}, 3)


@pytest.mark.slow
def test_logs_stay_short_under_random_schedules() -> None:
    summary = run_seeds("multi-paxos", range(40), settings={"snapshot_every": 3})
    assert min(summary.messages["Snapshot"], summary.messages["Install"]) > 20
    run_seeds("multi-paxos", range(100, 115), size=5, settings={"snapshot_every": 7, "batch_size": 3})


@pytest.mark.slow
def test_logs_stay_short_in_a_simulation_with_crashes() -> None:
    faults = ["crash:p1@2+2", "crash:p0@5+1.5", "partition:p3|replicas@3+3"]
    world = loaded("multi-paxos", faults, options={"snapshot_every": 50})
    world.run()
    world.verifier.finish()
    for machine in world.machines:
        replica: Any = machine.replica
        assert replica.slot_out > 200
        assert replica.log.end - replica.log.first <= 2 * 50 + 20


# --- schedules that kill mutants --------------------------------------------------------------------------------------


def with_leader(protocol: type[Replica]) -> Network:
    network = Network(protocol, first_leader=0, snapshot_every=2)
    network.exchange()
    return network


def run_heartbeats(network: Network, leader: int, among: set[int]) -> None:
    """Announce the chosen slots to the replicas in ``among``."""
    for _ in range(2):
        network.fire(leader, "heartbeat")
        network.exchange(among=among)


def retried_after_a_snapshot(protocol: type[Replica]) -> Network:
    """Replica 2 misses a command, receives it in a snapshot and becomes leader. A retry must not be executed again."""
    network = with_leader(protocol)
    network.submit(0, *COMMANDS[:6])
    network.exchange(among={0, 1})
    run_heartbeats(network, 0, {0, 1, 2})
    assert network.replica(2).log.first > 1
    network.fire(2, "election")
    network.exchange()
    network.submit(2, COMMANDS[0])
    network.exchange()
    run_heartbeats(network, 2, {0, 1, 2})
    return network


def prepare_for_compacted_slots(protocol: type[Replica]) -> Network:
    """Replica 2 returns from a partition and campaigns. It reaches only 1, which has compacted the first slots."""
    network = with_leader(protocol)
    network.submit(0, *COMMANDS[:6])
    network.exchange(among={0, 1})
    run_heartbeats(network, 0, {0, 1})
    assert network.replica(1).log.first > 1
    network.fire(2, "election")
    network.exchange(among={1, 2})
    network.submit(2, put(1, client=9))
    network.exchange(among={1, 2})
    return network


def restart_after_compaction(protocol: type[Replica]) -> Network:
    """Replica 1 crashes after compaction, and must still be able to bring 2 up to date."""
    network = with_leader(protocol)
    network.submit(0, *COMMANDS[:6])
    network.exchange(among={0, 1})
    run_heartbeats(network, 0, {0, 1})
    network.crash(1)
    network.fire(2, "election")
    network.exchange(among={1, 2})
    network.submit(2, put(1, client=9))
    network.exchange(among={1, 2})
    return network


def executed_during_a_snapshot(protocol: type[Replica]) -> Network:
    """A third command executes while a snapshot of two is taken. Replica 1 restarts from it and must re-execute that
    command."""
    network = with_leader(protocol)
    network.submit(0, *COMMANDS[:2])
    network.exchange(among={0, 1}, keep=Snapshot)
    network.submit(0, COMMANDS[2])
    network.exchange(among={0, 1}, keep=Snapshot)
    network.fire(0, "heartbeat")
    network.exchange(among={0, 1}, keep=Snapshot)
    network.exchange(among={0, 1})
    network.crash(1)
    network.fire(0, "heartbeat")
    network.exchange(among={0, 1})
    run_heartbeats(network, 0, {0, 1})
    network.submit(1, *COMMANDS[:3])
    return network


def duplicate_snapshot_arrives_late(protocol: type[Replica]) -> Network:
    """Replica 2 installs a snapshot, makes progress, and receives the same snapshot again."""
    network = with_leader(protocol)
    network.submit(0, *COMMANDS[:4])
    network.exchange(among={0, 1})
    network.fire(0, "heartbeat")
    network.deliver(0, 2, Heartbeat)
    network.deliver(2, 0, Fetch)
    network.deliver(0, 2, Install, duplicate=True)
    network.submit(0, *COMMANDS[4:6])
    network.exchange(keep=Install)
    network.fire(0, "heartbeat")
    network.exchange(keep=Install)
    assert network.replica(2).slot_out == 7
    network.exchange()
    return network


SCHEDULES: list[tuple[Any, type[Replica], str]] = [
    (retried_after_a_snapshot, mutants.ForgetsSessions, "exactly once"),
    (prepare_for_compacted_slots, mutants.PromiseOmitsCompactedSlots, "agreement"),
    (executed_during_a_snapshot, mutants.SnapshotIncludesLaterSessions, "validity"),
    (restart_after_compaction, mutants.IgnoresSnapshotAtRestart, "agreement"),
    (duplicate_snapshot_arrives_late, mutants.InstallsStaleSnapshot, "execution order"),
]


@pytest.mark.parametrize(
    ("schedule", "mutant", "expected_violation"), SCHEDULES, ids=[mutant.__name__ for _, mutant, _ in SCHEDULES]
)
def test_a_schedule_breaks_the_mutant_and_not_the_protocol(
    schedule: Any, mutant: type[Replica], expected_violation: str
) -> None:
    assert violated(schedule, MultiPaxos) is None
    assert violated(schedule, mutant) == expected_violation


def test_a_candidate_responds_to_a_forwarded_request_that_it_learns_from_a_snapshot() -> None:
    network = Network(MultiPaxos, 3, 0, snapshot_every=2)
    network.exchange()
    network.submit(2, COMMANDS[0])
    network.deliver(2, 0, Forward)
    for command in COMMANDS[1:8]:
        network.submit(0, command)
        network.exchange(among=(0, 1))
    assert network.replica(1).log.first > 1

    network.fire(2, "election")
    network.exchange(among=(1, 2))
    assert network.replica(2).role == "leader"
    assert (2, COMMANDS[0]) in network.responses
