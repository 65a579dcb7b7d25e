"""Raft and Multi-Paxos recover if each unreadable log record is intact at a majority, and stay safe otherwise."""

from collections.abc import Mapping
from itertools import product
from random import Random
from typing import Any

import multi_paxos_mutants
import pytest
import raft_mutants
from paxos_network import PLAIN, Network, damage_disk, put, violated
from raft_network import MS, A, B, C, D, RaftNetwork, disk

from consensus_bench.contract import (
    CORRUPT,
    OPERATOR,
    ChangeMembers,
    Cluster,
    Command,
    PropertyViolated,
    Replica,
    Snapshot,
)
from consensus_bench.contract.steps import Deliver, Recover, step
from consensus_bench.protocols.multi_paxos import MultiPaxos
from consensus_bench.protocols.multi_paxos.core import Accept, Heartbeat
from consensus_bench.protocols.raft import Raft, RaftOptions
from consensus_bench.protocols.raft.core import Appended, AppendEntries
from consensus_bench.protocols.raft.repair.salvage import GapSnapshot

LAST = put(1, client=9)
PROTOCOLS = [Raft, MultiPaxos]


def power_failure(network: Network, unreadable: Mapping[int, tuple[Any, ...]]) -> None:
    """Restart all replicas, with the given records corrupt."""
    world = network.world
    world.in_flight.clear()
    for me in range(len(world.servers)):
        world.crash(me)
        if unreadable.get(me):
            world.damage(me, unreadable[me])
    for me in range(len(world.servers)):
        world.restart(me)
    network._sync()


def run_timers(network: Network, among: tuple[int, ...] | None = None, rounds: int = 8) -> None:
    """Let the replicas time out in turn. An election timer fires only while none of them leads."""
    world = network.world
    replicas = among or range(len(world.servers))
    for _, me in product(range(rounds), replicas):
        network.exchange(among)
        has_leader = bool(set(world.leaders()) & set(replicas))
        network.now_ns += 0 if has_leader else 3000 * MS
        for name in ("ask", "retry", "heartbeat", "election"):
            if name in world.servers[me].timers and not (name == "election" and has_leader):
                network.fire(me, name)
    network.exchange(among)


def recovers(network: Network, among: tuple[int, ...] | None = None) -> bool:
    """Return whether a new write completes and all disks are repaired."""
    world = network.world
    run_timers(network, among, rounds=5)
    network.submit(among[0] if among else 0, LAST)
    run_timers(network, among, rounds=3)
    damaged = [me for me in among or range(len(world.servers)) if world.servers[me].damaged]
    return LAST in [command for _, command in network.responses] and not damaged


def two_leaderships(protocol: type[Replica], size: int = 3, **options: Any) -> Network:
    """All replicas store two records of each of two leaders. The followers do not know that the last is decided."""
    network = Network(protocol, size, 0, **{"pre_vote": True, **options})
    network.exchange()
    network.submit(0, *([A] if issubclass(protocol, Raft) else [A, B]))
    network.exchange()
    network.crash(0)
    network.now_ns += 3000 * MS
    network.fire(1, "election")
    network.exchange()
    network.submit(1, *([C] if issubclass(protocol, Raft) else [C, D]))
    network.exchange()
    assert all(4 in server.disk and 5 not in server.disk for server in network.world.servers)
    return network


@pytest.mark.slow
@pytest.mark.parametrize("protocol", PROTOCOLS)
@pytest.mark.parametrize("last_owner", range(4))
def test_every_placement_of_unreadable_records_on_a_minority(protocol: type[Replica], last_owner: int) -> None:
    """Each record is unreadable on one replica, or (3) on none."""
    for placement in product(range(4), repeat=3):
        network = two_leaderships(protocol)
        owners = dict(enumerate((*placement, last_owner), 1))
        power_failure(network, {me: tuple(key for key in owners if owners[key] == me) for me in range(3)})
        assert recovers(network), owners


@pytest.mark.parametrize(
    ("protocol", "size", "options", "unreadable"),
    [
        *[(protocol, 3, {"witnesses": (2,)}, {0: (4,), 1: (3,), 2: (2,)}) for protocol in PROTOCOLS],
        *[(protocol, 4, {"learners": (3,)}, {0: (4,), 1: (3,), 2: (2,), 3: (1, 4)}) for protocol in PROTOCOLS],
        *[(protocol, 5, {}, {0: (4,), 1: (4, 3), 2: (3, 2), 3: (2, 1), 4: (1,)}) for protocol in PROTOCOLS],
        *[(protocol, 3, {"reads": "lease", "check_quorum": True}, {0: (4,), 1: (3,)}) for protocol in PROTOCOLS],
        (MultiPaxos, 5, {"phase1_quorum": 4, "phase2_quorum": 2}, {0: (4,), 1: (4, 3), 2: (3,)}),
        (MultiPaxos, 5, {"phase1_quorum": 2, "phase2_quorum": 4}, {0: (4,), 1: (4, 3), 2: (3,)}),
        (MultiPaxos, 3, {"phase1_quorum": 3, "phase2_quorum": 1}, {0: (4,), 1: (3,), 2: (2,)}),
        (MultiPaxos, 3, {"phase1_quorum": 1, "phase2_quorum": 3}, {0: (4,), 1: (3,), 2: (2,)}),
        (MultiPaxos, 3, {"phase1_quorum": 3, "phase2_quorum": 2}, {0: (4,), 1: (3,), 2: (2,)}),
    ],
)
def test_roles_and_quorums(protocol: type[Replica], size: int, options: dict[str, Any], unreadable: Any) -> None:
    network = two_leaderships(protocol, size, **options)
    power_failure(network, unreadable)
    power_failure(network, {})
    assert recovers(network)


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_replica_may_stay_down(protocol: type[Replica]) -> None:
    network = two_leaderships(protocol, 5)
    power_failure(network, {0: (4,), 1: (3,), 2: (2,), 3: (1,)})
    assert recovers(network, among=(0, 1, 2, 3))


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_lost_disk_and_an_unreadable_record(protocol: type[Replica]) -> None:
    network = two_leaderships(protocol, 5)
    power_failure(network, {0: (4,), 1: (3,)})
    damage_disk(network, 4)
    assert recovers(network)


@pytest.mark.parametrize("protocol", PROTOCOLS)
@pytest.mark.parametrize("unsent", [(5,), (6,), (5, 6)])
def test_records_that_no_peer_received_are_given_up(protocol: type[Replica], unsent: tuple[int, ...]) -> None:
    network = two_leaderships(protocol)
    network.submit(1, put(2), put(3))
    network.exchange(among=(1,))
    power_failure(network, {0: (4,), 1: unsent, 2: (3,)})
    assert recovers(network)


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_record_that_only_damaged_replicas_acknowledged_blocks_elections(protocol: type[Replica]) -> None:
    network = two_leaderships(protocol)
    network.submit(1, put(2))
    network.exchange(among=(0, 1))
    power_failure(network, {0: (5,), 1: (5,)})
    run_timers(network)
    assert network.world.leaders() == []


@pytest.mark.parametrize("protocol", PROTOCOLS)
@pytest.mark.parametrize("leader_loses", [7, 8])
def test_different_unreadable_records_of_which_one_was_never_sent(protocol: type[Replica], leader_loses: int) -> None:
    """All have record 5, replicas 0 and 1 have record 6, and only the leader has 7 and 8."""
    network = two_leaderships(protocol)
    for commands, among in (([put(2)], (0, 1, 2)), ([put(3)], (0, 1)), ([put(4), put(5)], (1,))):
        network.submit(1, *commands)
        network.exchange(among=among)
    power_failure(network, {0: (6,), 1: (leader_loses,), 2: (5,)})
    assert recovers(network)


def unsent_entries_of_a_later_term() -> Network:
    """Servers 0 and 1 commit entries 1 to 3 in term 1. Server 1 leads term 2, in which nobody gets its entries."""
    network = committed_without_server_2(Raft)
    network.world.in_flight.clear()
    network.fire(1, "election")
    network.exchange(among=(0, 1), keep=AppendEntries)
    network.submit(1, C, D)
    assert [entry.term for entry in network.replica(1).log.entries] == [1, 1, 1, 2, 2, 2]
    return network


@pytest.mark.parametrize("second_loses", [(4,), (4, 5), (4, 6), (2, 4), (1, 4, 5, 6)], ids=str)
def test_raft_gives_up_a_later_term_although_a_peer_cannot_read_its_last_entry(second_loses: tuple[int, ...]) -> None:
    """Entry 3 of server 0 could be of term 2, but server 1 knows that its own was not."""
    network = unsent_entries_of_a_later_term()
    power_failure(network, {0: (3,), 1: second_loses})
    assert recovers(network)
    assert [entry.command for entry in network.replica(2).log.entries[1:3]] == [A, B]


def compacted_by_the_peers(protocol: type[Replica]) -> Network:
    """Replica 2 has missed the commit index and still has its whole log. The others have compacted its start."""
    network = Network(protocol, 3, 0, snapshot_every=2)
    network.exchange()
    network.submit(0, *map(put, range(1, 8)))
    network.exchange()
    network.fire(0, "heartbeat")
    network.exchange(among=(0, 1))
    assert [1 in server.disk for server in network.world.servers] == [False, False, True]
    return network


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_compacted_record_is_restored_from_a_snapshot(protocol: type[Replica]) -> None:
    network = compacted_by_the_peers(protocol)
    network.submit(0, put(8), put(9))
    network.exchange(among=(0, 1))
    last = max(key for key in network.world.servers[1].disk if isinstance(key, int))
    power_failure(network, {0: (last,), 2: (1,)})
    assert recovers(network)


def uneven_logs(protocol: type[Replica], random: Random) -> Network:
    """Up to three leaders each reach fewer and fewer followers."""
    size, options = random.choice((3, 3, 5)), {"snapshot_every": random.choice((0, 0, 2))}
    if protocol is MultiPaxos:
        options["max_behind"] = random.choice((0, 1, 256))
    elif random.random() < 0.5:
        options |= dict.fromkeys(("pre_vote", "sticky_leader", "dial_peers", "noop_first", "write_before_send"), True)
        options |= {"max_inflight": 2, "max_append_entries": 1}
    network = Network(protocol, size, **options)
    for term in range(random.randint(1, 3)):
        leader, among = random.randrange(size), set(range(size))
        power_failure(network, {})
        network.fire(leader, "election")
        network.exchange(keep=AppendEntries if protocol is Raft else Accept)
        for sequence in range(1, random.randint(2, 4)):
            among -= set(random.sample(range(size), random.randint(0, 2))) - {leader}
            network.submit(leader, put(sequence, client=term))
            network.exchange(among)
    return network


@pytest.mark.slow
@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_each_replica_loses_another_record_of_an_uneven_log(protocol: type[Replica]) -> None:
    """Each lost record is intact at a majority, or was never stored by one."""
    for seed in range(50):
        random = Random(seed)
        network = uneven_logs(protocol, random)
        disks = [server.disk for server in network.world.servers]
        owners: dict[int, int] = {}
        for me, own in enumerate(disks):
            copies = {key: sum(other.get(key) == own[key] for other in disks) for key in own if isinstance(key, int)}
            keys = sorted(key for key in copies.keys() - owners if copies[key] != len(disks) // 2 + 1)
            if keys:
                owners[random.choice(keys[-3:])] = me
        power_failure(network, {me: (key,) for key, me in owners.items()})
        run_timers(network, rounds=random.randint(0, 1))
        power_failure(network, {})
        assert recovers(network) and not corrupt_keys(network), seed


def corrupt_keys(network: Network) -> list[Any]:
    return [key for server in network.world.servers for key, record in server.disk.items() if record is CORRUPT]


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_repair_deletes_the_records_that_a_snapshot_replaces(protocol: type[Replica]) -> None:
    network = compacted_by_the_peers(protocol)
    power_failure(network, {2: (1,)})
    assert recovers(network)
    power_failure(network, {})
    assert (corrupt_keys(network), network.world.summary.notes["repaired"]) == ([], 1)


@pytest.mark.parametrize("mark_is_corrupt", [False, True])
def test_multi_paxos_reports_a_repair_that_a_restart_interrupts_after_the_last_write(mark_is_corrupt: bool) -> None:
    network = Network(MultiPaxos, 3, 0)
    network.exchange()
    network.submit(0, A)
    [accept] = [packet for packet in network.in_flight(Accept) if packet[1] == 1]
    network.deliver(0, 1, Accept)
    damage_disk(network, 1, 1)
    network.world.in_flight[:] = [accept]
    network.deliver(0, 1, Accept)
    assert corrupt_keys(network) == [] and network.world.servers[1].damaged
    power_failure(network, {1: ("repairing",) if mark_is_corrupt else ()})
    power_failure(network, {})
    assert recovers(network)
    assert (corrupt_keys(network), network.world.summary.notes["repaired"]) == ([], 1)


def test_raft_elects_the_only_server_with_the_last_entry_although_its_gap_is_compacted() -> None:
    network = compacted_by_the_peers(Raft)
    network.world.in_flight.clear()
    network.crash(0)
    network.now_ns += 3000 * MS
    network.fire(2, "election")
    network.exchange(keep=AppendEntries)
    network.world.in_flight[:] = [packet for packet in network.world.in_flight if packet[1] == 1]
    network.exchange(among=(1, 2), keep=Appended)
    power_failure(network, {1: (9,), 2: (1,)})
    assert recovers(network)
    assert network.world.summary.messages["GapSnapshot"] > 0


def test_raft_with_an_unreadable_snapshot_and_last_entry() -> None:
    network = compacted_by_the_peers(Raft)
    power_failure(network, {0: ("snapshot",), 2: (8,)})
    assert recovers(network)


def test_raft_does_not_wait_for_removed_servers() -> None:
    network = RaftNetwork(Raft, 5, 0)
    network.exchange()
    network.world.in_flight.append((OPERATOR, 0, ChangeMembers((0, 1, 2))))
    network.exchange()
    network.submit(0, A)
    network.exchange(among=(0, 1, 2))
    network.submit(0, B)
    network.exchange(among=(0,))
    power_failure(network, {0: (5,), 1: (4,), 2: (2, 3)})
    assert recovers(network, among=(0, 1, 2))


def test_a_damaged_raft_server_that_cannot_hear_the_leader_does_not_depose_it() -> None:
    network = RaftNetwork(Raft, 3, 0)
    network.exchange()
    network.submit(0, A)
    network.exchange()
    damage_disk(network, 2, 2)
    network.world.in_flight.clear()
    for _ in range(3):
        network.fire(2, "election")
        network.exchange()
    assert [network.replica(me).current_term for me in range(3)] == [1, 1, 1]


def test_multi_paxos_repairs_a_slot_from_the_leader_alone() -> None:
    network = Network(MultiPaxos, 3, 0)
    network.exchange()
    network.submit(0, A)
    network.deliver(0, 1, Accept)
    network.world.in_flight.clear()
    damage_disk(network, 1, 1)
    network.exchange(among=(0, 1))
    assert (network.world.servers[1].damaged, network.world.servers[1].disk[1]) == (False, ((1, 0), A))


# --- schedules that kill mutants --------------------------------------------------------------------------------------


def slot_known_to_a_minority(protocol: type[Replica]) -> None:
    """Replicas 0 and 1 choose A. Replica 1 cannot read it, and promises to 2."""
    network = Network(protocol, 3, 0)
    network.exchange()
    network.submit(0, A)
    network.exchange(among=(0, 1))
    damage_disk(network, 1, 1)
    network.submit(2, B)
    run_timers(network, among=(2, 1), rounds=2)


def votes_of_different_ballots(protocol: type[Replica]) -> None:
    """With phase-2 quorums of two, replicas 0 and 1 have one stale vote each, and 2 and 3 lose the chosen value."""
    network = Network(protocol, 5, 0, phase1_quorum=4, phase2_quorum=2)
    network.exchange()
    network.submit(0, A)
    network.world.in_flight.clear()
    network.crash(0)
    network.fire(1, "election")
    network.exchange(among=(1, 2, 3, 4))
    network.submit(1, B)
    network.world.in_flight.clear()
    network.fire(2, "election")
    network.exchange(among=(0, 2, 3, 4), keep=Accept)
    network.exchange(among=(2, 3))  # they choose A
    power_failure(network, {2: (1,), 3: (1,)})
    run_timers(network, rounds=2)


def value_adopted_below_the_leader(protocol: type[Replica]) -> None:
    """With phase-2 quorums of two, only 0 accepts A. Replica 4 repairs its disk under leader 1, which has not seen A
    and then chooses B with 2. Both lose B."""
    network = Network(protocol, 5, 0, phase1_quorum=4, phase2_quorum=2)
    network.exchange()
    network.submit(0, A)
    network.world.in_flight.clear()
    network.crash(0)
    network.fire(1, "election")
    network.exchange(among=(1, 2, 3, 4))
    damage_disk(network, 4)
    network.exchange()
    assert not network.replica(4).repair.lost_state
    network.submit(1, B)
    network.exchange(among=(1, 2))
    power_failure(network, {1: (1,), 2: (1,)})
    run_timers(network, rounds=2)


def reply_of_a_deposed_leader(protocol: type[Replica]) -> None:
    """Replicas 1 and 2 choose B under leader 1. Replica 2 loses it, and hears only from 0, which still leads."""
    network = Network(protocol, 3, 0)
    network.exchange()
    network.fire(1, "election")
    network.exchange(among=(1, 2))
    network.submit(1, B)
    network.exchange(among=(1, 2))
    damage_disk(network, 2, 1)
    network.exchange(among=(0, 2))
    network.submit(2, C)
    network.fire(2, "election")
    network.exchange(among=(0, 2))


def quorum_read_of_an_unreadable_slot(protocol: type[Replica]) -> None:
    """Replicas 0 and 1 choose A. Replica 1 cannot read it, and answers a query of 2."""
    network = Network(protocol, 3, 0, reads="quorum")
    network.exchange()
    network.submit(0, A)
    network.exchange(among=(0, 1), keep=Heartbeat)
    damage_disk(network, 1, 1)
    network.submit(2, Command(5, 1, "get", "x"))
    network.exchange(among=(1, 2))
    if len(network.responses) > 1:
        raise PropertyViolated("linearizability", "replica 2 reads without A")


def committed_without_server_2(protocol: type[Replica]) -> RaftNetwork:
    network = RaftNetwork(protocol, 3, 0, **PLAIN)
    network.exchange()
    network.submit(0, A, B)
    network.exchange(among=(0, 1))
    return network


def last_entries_lost_on_the_majority(protocol: type[Replica]) -> None:
    """Servers 0 and 1 commit A and B, and lose B. They restart twice."""
    network = committed_without_server_2(protocol)
    power_failure(network, {0: (3,), 1: (3,)})
    power_failure(network, {})
    run_timers(network, rounds=3)


def gaps_on_the_majority(protocol: type[Replica]) -> None:
    """Servers 0 and 1 commit A and B, and lose A."""
    network = committed_without_server_2(protocol)
    power_failure(network, {0: (2,), 1: (2,)})
    run_timers(network, rounds=3)


def later_term_at_an_index_of_a_stale_log(protocol: type[Replica]) -> None:
    """Server 0 has unsent entries of term 1 up to index 4. Servers 1 and 2 commit 2 and 3 in term 2, and lose both."""
    network = RaftNetwork(protocol, 3, 0, **PLAIN)
    network.exchange()
    network.submit(0, A, B, C)
    network.world.in_flight.clear()
    network.elect(1, among=(1, 2))
    network.submit(1, D)
    network.exchange(among=(1, 2))
    power_failure(network, {1: (2, 3), 2: (2, 3)})
    run_timers(network, rounds=3)


def acknowledged_after_the_report(protocol: type[Replica]) -> None:
    """Server 1 acknowledges A to leader 0 and loses it. Servers 2 to 4 report to 1, and only then does A reach 2.
    Servers 1, 3 and 4 hold an election."""
    network = RaftNetwork(protocol, 5, 0, **PLAIN)
    network.exchange()
    network.submit(0, A)
    network.deliver(0, 1, AppendEntries)
    network.deliver(1, 0, Appended)
    network.deliver(0, 0, Appended)
    late = [packet for packet in network.in_flight(AppendEntries) if packet[1] == 2]
    damage_disk(network, 1, 2)
    network.world.in_flight.clear()
    network.elect(1, among=(1, 2, 3, 4))
    assert not network.replica(1).repair.is_damaged()
    network.world.in_flight += late
    network.exchange(among=(0, 2))
    network.elect(3, among=(1, 3, 4))


def committed_by_the_new_members(protocol: type[Replica]) -> None:
    """Servers 3 and 4 commit A in the configuration {2, 3, 4}, and 3 loses it. Servers 0 to 2 report to 3."""
    network = RaftNetwork(protocol, 5, 0, **PLAIN)
    network.exchange()
    network.world.in_flight.append((OPERATOR, 0, ChangeMembers((2, 3, 4))))
    network.exchange()
    network.elect(4)
    network.submit(4, A)
    network.exchange(among=(3, 4))
    damage_disk(network, 3, network.replica(3).log.last_index)
    network.world.in_flight.clear()
    network.elect(3, among=(0, 1, 2, 3))
    network.elect(2, among=(2, 3))


SCHEDULES = [
    (slot_known_to_a_minority, multi_paxos_mutants.CountsAbstentions, "agreement"),
    (votes_of_different_ballots, multi_paxos_mutants.AddsVotesOfDifferentBallots, "agreement"),
    (value_adopted_below_the_leader, multi_paxos_mutants.AdoptsValuesBelowTheLeader, "agreement"),
    (reply_of_a_deposed_leader, multi_paxos_mutants.RepairsFromDeposedLeader, "agreement"),
    (quorum_read_of_an_unreadable_slot, multi_paxos_mutants.ReadReplyOmitsUnreadableSlots, "linearizability"),
    (last_entries_lost_on_the_majority, raft_mutants.ReportOmitsUnreadableEntries, "agreement"),
    (last_entries_lost_on_the_majority, raft_mutants.LostEntriesNotDurable, "agreement"),
    (gaps_on_the_majority, raft_mutants.ReportOmitsSavedEntries, "agreement"),
    (later_term_at_an_index_of_a_stale_log, raft_mutants.ReportAssumesTermOfEarlierEntry, "agreement"),
    (acknowledged_after_the_report, raft_mutants.SurveysWithoutFence, "agreement"),
    (committed_by_the_new_members, raft_mutants.SurveyIgnoresMembership, "agreement"),
]


@pytest.mark.parametrize(
    ("schedule", "mutant", "expected_violation"), SCHEDULES, ids=[mutant.__name__ for _, mutant, _ in SCHEDULES]
)
def test_a_schedule_breaks_the_mutant_and_not_the_protocol(
    schedule: Any, mutant: type[Replica], expected_violation: str
) -> None:
    assert violated(schedule, Raft if issubclass(mutant, Raft) else MultiPaxos) is None
    assert violated(schedule, mutant) == expected_violation


def test_a_snapshot_from_a_peer_brings_its_term() -> None:
    """Otherwise a deposed leader could send entries that conflict with the snapshot."""
    for protocol, term in ((Raft, 3), (raft_mutants.IgnoresTermOfPeerSnapshot, 1)):
        raft = protocol(1, Cluster(3), RaftOptions())
        step(raft, Recover({**disk([1, 1, 1]), 1: CORRUPT}))
        step(raft, Deliver(0, GapSnapshot(3, Snapshot(2, ()), (), 1, (0b111,))))
        assert (raft.current_term, raft.commit_index, raft.log.last_index, raft.repair.goal) == (term, 2, 3, None)
