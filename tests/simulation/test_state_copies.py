"""A replica that lacks the state copies it, in the time that the slowest resource needs, in every protocol."""

import tracemalloc
from itertools import pairwise

import pytest
from checking_helpers import slow
from fault_worlds import MATRIX, loaded
from msgspec.structs import replace
from worlds import geography, uniform

from consensus_bench.contract import Command, Context, PropertyViolated
from consensus_bench.measure.execution import run_and_check
from consensus_bench.protocols.common.sessions import Sessions
from consensus_bench.simulation.profiles import find_profile
from consensus_bench.simulation.workload import Workload

MB = 1_000_000
PROTOCOLS = ["raft", "multi-paxos", "epaxos"]
LIGHT = Workload(rate=20, conflict=0)
LOST = "crash:p2@0.5+0.5,disk=lose"
LINK = {"link_mbps": 80.0}
"""Carries 10 MB/s."""
NEAR_P0 = [[0.0, 20, 20], [20, 0, 40], [20, 40, 0]]
"""Every protocol copies from p0 first."""


def three_sites(protocol, faults, state_mb, seconds, costs=LINK, rtt_ms=20, clients=(0,), **changes):
    """Run three replicas of which p0 leads. Record when each replica last installed a copy."""
    settings = {
        "geography": replace(uniform(3, rtt_ms), clients=clients),
        "workload": LIGHT,
        "profile": replace(find_profile("m5-large"), **costs),
        "state_bytes": round(state_mb * MB),
        "duration_s": seconds,
        "drain_s": 1.0,
    }
    world = loaded(protocol, faults, **settings | changes)
    world.repaired_s = []
    world.listeners.append(lambda _, fact, __: fact == "repaired" and world.repaired_s.append(world.env.now / 1e9))
    result = run_and_check(world)
    assert [check for check in result.checks if check.verdict == "violated"] == []
    return world, result.operations


def behind(world, replica):
    executed = [world.verifier.executions(machine.me) for machine in world.machines if machine.alive]
    return max(executed) - world.verifier.executions(replica)


def longest_gap_s(operations):
    answered = sorted(operations.answered_ns[operations.is_answered])
    return max(later - earlier for earlier, later in pairwise(answered)) / 1e9


def at_p2(key, value):
    return {"sites": (("p2", key, value),)}


LIMITS = {  # the costs, and the MB per second that they allow at a round trip of 20 ms
    "window": ({"tcp_window_kb": 200.0}, 200 * 1024 / 0.020 / MB),
    "link": (LINK, 10),
    "sender's NIC": ({"bandwidth_mbps": 80.0, **at_p2("bandwidth_mbps", 980.0)}, 10),
    "receiver's NIC": (at_p2("bandwidth_mbps", 80.0), 10),
    "receiver's disk": (at_p2("disk_mbps", 80.0), 10),
}


@pytest.mark.slow
@pytest.mark.parametrize("protocol", PROTOCOLS)
@pytest.mark.parametrize("limit", LIMITS)
def test_a_copy_takes_its_size_divided_by_the_slowest_rate(protocol, limit):
    costs, rate = LIMITS[limit]
    world, _ = three_sites(protocol, [LOST], 60, 8, costs)
    assert [at - 1 for at in world.repaired_s] == pytest.approx([60 / rate], rel=0.1)
    assert (world.transfers.started[2], behind(world, 2) < 5) == (1, True)


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_an_empty_replica_needs_a_copy_even_if_nothing_was_committed(protocol):
    world, _ = three_sites(protocol, ["crash:p2@0+0.1,disk=lose"], 10, 1.8, workload=Workload(rate=0.001))
    assert world.repaired_s == pytest.approx([1.3], abs=0.25)


@pytest.mark.slow
@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_the_clients_traffic_takes_its_share_of_the_link(protocol):
    workload = Workload(rate=200, size=20_000, conflict=100)  # 4 MB/s to each peer, of the sender's 20
    costs = {"bandwidth_mbps": 160.0, **at_p2("bandwidth_mbps", 980.0)}
    world, _ = three_sites(protocol, [LOST], 40, 7, costs, workload=workload)
    least_load = 4 * (1 - 3 / 500**0.5)  # three standard deviations of the 500 arrivals during the copy
    assert (
        1 + 40 / (20 - least_load) < world.repaired_s[0] < 1 + 40 / 12 + 1.2
    )  # a leader sends the values after the copy


@pytest.mark.slow
@pytest.mark.parametrize("protocol", [*PROTOCOLS, "raft-etcd", "raft-hashicorp", "epaxos-imdea"])
@pytest.mark.parametrize("every", [0, 5])
def test_a_second_crash_stops_the_cluster_until_the_copy_has_arrived(protocol, every):
    changes = {"geography": geography(NEAR_P0, (0,)), "options": {"snapshot_every": every}}
    world, operations = three_sites(protocol, [LOST, "crash:p1@2"], 40, 8, **changes)
    timer_s = 2 if protocol == "epaxos-imdea" else 0.9  # a thrifty leader is slow to turn to another peer
    assert 0 < longest_gap_s(operations) - (1 + 40 / 10 - 2) < timer_s
    assert operations.is_answered.all() and len(world.repaired_s) == 1 and len(world.elections) <= 1


@pytest.mark.slow
@pytest.mark.parametrize("protocol", PROTOCOLS)
@pytest.mark.parametrize("every", [0, 5])
def test_another_peer_sends_the_copy_if_the_sender_crashes(protocol, every):
    changes = {"geography": geography(NEAR_P0, (1,)), "options": {"snapshot_every": every}}
    world, operations = three_sites(protocol, [LOST, "crash:p0@2.5"], 30, 11, **changes)
    assert 2.5 + 3 < world.repaired_s[0] < 2.5 + 3 + 3.5  # at most an election, and the retries
    assert operations.is_answered[-5:].all()


@pytest.mark.slow
@pytest.mark.parametrize("protocol", PROTOCOLS)
@pytest.mark.parametrize(("every", "copies"), [(0, 0), (200, 0), (5, 1)])
@pytest.mark.parametrize("clients", [(0,), (0, 1, 2)], ids=["far clients", "own clients"])
def test_a_replica_with_its_disk_needs_a_copy_only_behind_the_compacted_log(protocol, every, copies, clients):
    changes = {"options": {"snapshot_every": every}, "clients": clients, "workload": Workload(rate=60, conflict=0)}
    world, _ = three_sites(protocol, ["crash:p2@0.5+2"], 30, 5, **changes)
    assert (world.transfers.started[2], behind(world, 2) > 40) == (copies, bool(copies))
    world, _ = three_sites(protocol, ["crash:p2@0.5+2"], 30, 7.5, **changes)
    assert (world.transfers.started[2], behind(world, 2) < 5) == (copies, True)


@pytest.mark.slow
@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_values_that_the_run_wrote_are_copied_by_the_same_rule(protocol):
    workload = Workload(rate=40, size=50_000, conflict=0)
    world, _ = three_sites(protocol, ["crash:p2@3+1"], 0, 8, workload=workload, options={"snapshot_every": 5})
    assert (world.transfers.started[2], behind(world, 2) < 10) == (1, True)


@pytest.mark.slow
@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_the_log_is_retained_during_a_copy_however_small_the_window(protocol):
    options = {"snapshot_every": 5, "window": 16}
    world, _ = three_sites(protocol, [LOST], 40, 8, workload=Workload(rate=60, conflict=100), options=options)
    assert (world.transfers.started[2], len(world.repaired_s)) == (1, 1)


@pytest.mark.slow
@pytest.mark.parametrize("protocol", PROTOCOLS)
@pytest.mark.parametrize(("second", "copies"), [("crash:p2@2+0.1", 2), ("crash:p2@5+0.1", 1)], ids=["during", "after"])
def test_a_restart_repeats_only_an_unfinished_copy(protocol, second, copies):
    world, _ = three_sites(protocol, [LOST, second], 20, 7)
    assert (world.transfers.started[2], behind(world, 2) < 5) == (copies, True)


@pytest.mark.slow
@pytest.mark.parametrize("protocol", PROTOCOLS)
@pytest.mark.parametrize("fault", ["partition:replicas>p2", "partition:p2>replicas", "stalling-disk:p2"])
def test_a_short_fault_only_delays_the_copy(protocol, fault):
    world, _ = three_sites(protocol, [LOST, f"{fault}@2+0.7"], 20, 5)
    assert (world.transfers.started[2], world.repaired_s) == (1, pytest.approx([1 + 2 + 0.7], abs=0.5))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("protocol", "options"),
    [
        *[(protocol, {"reads": reads}) for protocol in PROTOCOLS for reads in ("log", "local")],
        ("raft-etcd", {}),
        ("multi-paxos", {"reads": "quorum"}),
        ("epaxos", {"reads": "quorum"}),
    ],
    ids=str,
)
def test_a_replica_passes_its_clients_requests_on_during_a_copy(protocol, options):
    workload = Workload(rate=20, reads=0.5, conflict=10)
    _, operations = three_sites(protocol, [LOST], 30, 4, clients=(2,), workload=workload, options=options)
    during = operations[operations.due_ns > 2.6e9]
    assert during.is_answered.all() and during.latency_ns.max() < 0.2e9


@pytest.mark.slow
@pytest.mark.parametrize("protocol", PROTOCOLS)
@pytest.mark.parametrize("fault", ["pause:p0", "partition:p0>p2", "partition:p2>p0", "partition:p0>replicas"])
def test_another_peer_sends_the_copy_if_the_sender_falls_silent_for_good(protocol, fault):
    world, operations = three_sites(protocol, [LOST, f"{fault}@1.6"], 12, 14, geography=geography(NEAR_P0, (1,)))
    [repaired_s] = world.repaired_s
    assert repaired_s < 1.6 + 5 + 12 / 10 + 1.5  # the connection's timeout, a whole copy, and the protocol's timers
    assert world.transfers.started[2] == 2
    assert operations.is_answered.all() and operations.answered_ns[operations.due_ns < 13e9].max() < 14e9


@pytest.mark.slow
def test_raft_keeps_a_copy_that_arrives_before_it_may_follow_a_leader():
    world, _ = three_sites("raft", ["crash:p1@0.3+4", LOST], 20, 7, options={"check_quorum": False})
    assert world.repaired_s[0] < 4.3 + 1.4  # its next query, and no further copy of 2 s


@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["raft+groups", "multi-paxos+groups"])
def test_groups_divide_the_state(protocol):
    world, _ = three_sites(protocol, [LOST], 40, 6.5, at_p2("disk_mbps", 80.0), options={"groups": 4})
    assert world.repaired_s == pytest.approx([1 + 40 / 10], rel=0.1)


@pytest.mark.parametrize(("state_mb", "seconds"), [(0, 2), slow(130, 16)])
def test_a_new_member_gets_nothing_until_it_is_added_and_then_the_time_for_its_copy(state_mb, seconds):
    world = loaded(
        "raft", ["change-members:p0@1,members=p0+p1+p3"], geography=geography(MATRIX, (0, 4)), workload=LIGHT,
        profile=replace(find_profile("m5-large"), **LINK), options={"first_members": 3}, state_bytes=state_mb * MB,
        duration_s=seconds,
    )  # fmt: skip
    result = run_and_check(world)
    [change] = world.fault_log
    assert (change.outcome, change.end_ns / 1e9) == ("took effect", pytest.approx(1.4 + state_mb / 10, abs=0.4))
    assert (behind(world, 3) < 5, world.verifier.executions(4)) == (True, 0)
    assert result.operations.is_answered.all()


def test_serving_without_the_state_is_a_violation():
    world = loaded("raft", ["crash:p2@9"], state_bytes=MB)
    world.transfers.emptied.add(2)
    with pytest.raises(PropertyViolated, match="initial state"):
        world.machines[2].context.read(Command(0, 1, "get", 0))


@pytest.mark.parametrize(
    ("changes", "expected"), [({"preloaded": True}, 1000), ({"preloaded": True, "inserts": True}, 1300), ({}, 1300)]
)
def test_a_write_adds_to_the_state_unless_it_replaces_a_preloaded_record(changes, expected):
    world = loaded("raft", workload=Workload(size=100, **changes), state_bytes=1000)
    assert world.transfers.state_bytes([1, 2, 3]) == expected


@pytest.mark.slow
@pytest.mark.interpreted
def test_a_copy_needs_no_memory():
    def peak(state_mb):
        tracemalloc.start()
        three_sites("raft", [LOST], state_mb, 6, {})
        return tracemalloc.get_traced_memory()[1], tracemalloc.stop()

    peak(0)
    assert peak(500)[0] < peak(0)[0] + 100_000


@pytest.mark.slow
@pytest.mark.parametrize(("protocol", "reads"), [("raft", "index"), ("multi-paxos", "lease"), ("epaxos", "quorum")])
def test_snapshots_do_not_grow_with_reads_that_bypass_the_log(protocol, reads):
    workload = Workload(rate=100, reads=0.5, conflict=0)
    world, _ = three_sites(protocol, [], 0, 4, workload=workload, options={"snapshot_every": 10, "reads": reads})
    assert sum(len(ahead) for _, _, ahead in world.machines[1].replica.sessions.image()) < 25  # of 200 writes


class EvenReads(Context):
    def next_write(self, client, sequence):
        return sequence | 1


def test_skipping_reads_changes_no_answer_of_the_sessions():
    commands = [Command(0, sequence, "put" if sequence % 2 else "get", 0) for sequence in range(1, 11)]
    sessions = Sessions()
    sessions.reads_bypass_log = True
    for sequence in (1, 3, 4, 5, 9):
        sessions.add(commands[sequence - 1])
    sessions.skip_reads(EvenReads())
    assert [command.sequence for command in commands if sessions.executed(command)] == [1, 3, 4, 5, 9]
    assert sessions.image() == ((-1, 1, (4,)), (0, 7, (9,)))


@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["raft", "multi-paxos"])
def test_proposals_do_not_slow_down_the_copy_of_a_replica_that_cannot_vote(protocol):
    workload = Workload(rate=50, size=100_000, conflict=100)  # 5 MB/s to p1, of the sender's 20
    costs = {"bandwidth_mbps": 160.0, **at_p2("bandwidth_mbps", 980.0)}
    changes = {"workload": workload, "geography": geography(NEAR_P0, (0,))}
    world, _ = three_sites(protocol, [LOST], 45, 1 + 1.15 * 45 / 15, costs, drain_s=0.0, **changes)
    assert world.transfers.completed[2] == 1


@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["raft", "multi-paxos"])
def test_the_clients_of_a_replica_do_not_notice_the_end_of_its_copy(protocol):
    """It has forwarded 8 MB by then, and executed none. Forwarding them again would take its link for 0.8 s."""
    changes = {"workload": Workload(rate=20, size=100_000, conflict=100), "geography": geography(NEAR_P0, (2,))}
    world, operations = three_sites(protocol, [LOST], 40, 7, **changes)
    late = operations[operations.sent_ns > 4e9]
    assert world.transfers.completed[2] == 1
    assert max(late.answered_ns - late.sent_ns) < 0.4e9
