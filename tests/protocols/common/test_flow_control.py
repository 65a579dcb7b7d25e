"""Catch-up, repair and retransmission in Raft and Multi-Paxos are bounded in bytes, and finish under load."""

from typing import Any

import msgspec
import pytest
from checking_helpers import slow
from fault_worlds import loaded
from loaded_runs import with_leader, writes
from paxos_network import Network, put
from worlds import MS, geography

from consensus_bench.contract import LOST
from consensus_bench.contract.values import wire_bytes
from consensus_bench.measure.execution import run_and_check
from consensus_bench.protocols.common.flow_control import (
    CHUNK_BYTES,
    HEADER_BYTES,
    PROBE_BYTES,
    URGENT_BYTES,
    count_fitting,
)
from consensus_bench.protocols.common.leadership import ACTIVE_HEARTBEATS
from consensus_bench.protocols.multi_paxos import MultiPaxos
from consensus_bench.protocols.multi_paxos.core import Accept, Chosen
from consensus_bench.protocols.raft import Raft
from consensus_bench.simulation.profiles import find_profile
from consensus_bench.simulation.workload import Workload

both_protocols = pytest.mark.parametrize("protocol", ["raft", "multi-paxos"])
MARK_REPAIR = "clock-skew:p0,when=replica repaired,offset=1 ms,duration=1 ms"
"""A harmless fault that is triggered by the end of a repair, so that the fault log records that time."""


def bytes_to(network: Network, me: int) -> int:
    return sum(wire_bytes(message) for _, to, message in network.world.in_flight if to == me)


def simulate(protocol: str, faults: list[str], rtt_ms: float, **settings: Any) -> tuple[float, list[float]]:
    """Run three replicas with clients at the leader. Return the maximum latency (ms) and the repair end times (s)."""
    sites = geography([[rtt_ms * (a != b) for a in range(3)] for b in range(3)], clients=(0,))
    world = loaded(protocol, faults, geography=sites, **settings)
    result = run_and_check(world)
    table = result.operations
    assert not [check for check in result.checks if check.verdict == "violated"]
    response_ns = table.answered_ns
    assert response_ns.min() >= 0
    repaired = [fault.start_ns / 1e9 for fault in world.fault_log if fault.kind == "clock-skew"]
    return (response_ns - table.due_ns).max() / MS, repaired


def test_a_chunk_holds_what_fits_and_at_least_one_command() -> None:
    commands = writes(3, 100 - HEADER_BYTES)
    assert [count_fitting(commands, budget) for budget in (1, 199, 200, 900)] == [1, 1, 2, 3]
    assert count_fitting([]) == 0


@both_protocols
@pytest.mark.parametrize("disk", ["", ",disk=lose"])
@pytest.mark.parametrize(
    ("rate", "size", "rtt_ms"), [slow(150, 200_000, 80.0), slow(60, 400_000, 2.0), (4, 3_000_000, 40.0)]
)
def test_catch_up_does_not_delay_new_commands(protocol: str, disk: str, rate: int, size: int, rtt_ms: float) -> None:
    """Follower p1 must have caught up by 9 s, when p2 crashes and every quorum needs p1."""
    faults = [f"crash:p1@0.5+2{disk}", "crash:p2@9"]
    slowest_ms, _ = simulate(protocol, faults, rtt_ms, workload=Workload(rate=rate, size=size), duration_s=9.5)
    assert slowest_ms < 300


@both_protocols
def test_catch_up_is_faster_when_commits_depend_on_it(protocol: str) -> None:
    """Follower p1 is 120 MB behind when p2 crashes. At the normal chunk size, catching up would take 6 s.

    The TCP window is off: it alone would take 3.5 s for that backlog, whatever the chunk size.
    """
    profile = msgspec.structs.replace(find_profile("m5-large"), tcp_window_kb=0)
    faults = ["crash:p1@0.5+4", "crash:p2@4.5"]
    workload = Workload(rate=60, size=500_000)
    slowest_ms, _ = simulate(protocol, faults, 100.0, workload=workload, profile=profile, duration_s=6.0)
    assert slowest_ms < 4000


@pytest.mark.slow
@both_protocols
def test_repair_finishes_despite_frequent_log_compaction(protocol: str) -> None:
    faults = ["crash:p2@0.8+0.2,disk=lose", MARK_REPAIR]
    settings = {"workload": Workload(rate=400), "duration_s": 2.0, "options": {"snapshot_every": 10}}
    _, [repaired_s] = simulate(protocol, faults, 100.0, **settings)
    assert repaired_s < 1.5


@pytest.mark.parametrize(("count", "size", "snapshot_every"), [(50, 5000, 0), (1300, 16, 100)])
def test_raft_sends_an_unresponsive_follower_small_probes(count: int, size: int, snapshot_every: int) -> None:
    network = with_leader(Raft, check_quorum=True, snapshot_every=snapshot_every)
    for command in writes(count, size):
        network.submit(0, command)
        network.exchange(among=(0, 1))
    for _ in range(ACTIVE_HEARTBEATS + 1):
        network.fire(0, "heartbeat")
        network.exchange(among=(0, 1))
    for _ in range(3):
        network.fire(0, "retry")
        assert bytes_to(network, 2) <= PROBE_BYTES
        network.exchange(among=(0, 1))
    for timer in ("heartbeat", "retry"):
        network.fire(0, timer)
        network.exchange()
    assert network.replica(2).commit_index == count + 1


@pytest.mark.parametrize("protocol", [Raft, MultiPaxos])
def test_lost_commands_are_retransmitted_a_chunk_at_a_time(protocol: Any) -> None:
    network, size = with_leader(protocol), 1_000_000
    network.submit(0, *writes(40, size))
    network.exchange(among=(0,))
    for _ in range(3):
        network.exchange(among=(0,))
        network.fire(0, "retry")
    while network.world.in_flight:
        assert bytes_to(network, 1) <= URGENT_BYTES // 2 + size
        source, to, message = network.world.in_flight[0]
        network.deliver(source, to, type(message))
    assert len(network.responses) == 40


@pytest.mark.parametrize(("fast", "responses"), [(True, 3), (False, 0)])
def test_multi_paxos_retransmits_a_slot_once_when_later_ones_are_chosen(fast: bool, responses: int) -> None:
    network = with_leader(MultiPaxos, fast_retransmit=fast)
    network.submit(0, put(1))
    network.exchange(among=(0,))
    network.submit(0, put(2), put(3))
    for to in (1, 1, 2, 2):
        network.deliver(0, to, Accept)
    network.exchange(keep=Accept)
    assert [(to, accept.slot) for _, to, accept in network.in_flight(Accept)] == [(1, 1), (2, 1)] * fast
    network.exchange()
    assert len(network.responses) == responses


@pytest.mark.parametrize("protocol", [Raft, MultiPaxos])
def test_a_candidate_retransmits_to_those_that_have_not_voted(protocol: Any) -> None:
    network = Network(protocol, 5, 0)
    network.exchange(among=(0, 1))
    network.fire(0, "retry")
    assert sorted(to for _, to, _ in network.world.in_flight) == [2, 3, 4]
    network.exchange()
    assert network.replica(0).role == "leader"


def test_multi_paxos_fetches_the_slots_omitted_from_repair_replies_before_rejoining() -> None:
    network = with_leader(MultiPaxos)
    network.submit(0, *writes(9, 1_000_000))
    network.exchange(among=(0, 1))
    network.world.crash(1)
    network.world.damage(1, LOST)
    network.world.restart(1)
    network.exchange(keep=Chosen)
    replica = network.replica(1)
    assert len(replica.repair.replies) == 2 and replica.repair.lost_state
    assert CHUNK_BYTES <= bytes_to(network, 1) < CHUNK_BYTES + 1_000_000  # rounded up to whole values
    network.exchange(among=())
    network.fire(1, "retry")
    network.exchange()
    assert (replica.repair.lost_state, replica.slot_out) == (False, 10)
