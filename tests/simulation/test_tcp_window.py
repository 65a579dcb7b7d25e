"""A link carries at most one TCP window per round trip."""

from typing import Any

import msgspec
import pytest
from checking_helpers import slow_except
from hypothesis import given
from hypothesis import strategies as st
from worlds import MS, Ping, Toy, toy_world, uniform

from consensus_bench.measure.operations import operations_of
from consensus_bench.measure.probes import RESOURCES_THAT_LIMIT
from consensus_bench.simulation.network import TcpWindow
from consensus_bench.simulation.profiles import Profile, find_profile
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world import World
from consensus_bench.simulation.world_state import Settings

PING_BYTES = 74
PROTOCOLS = ["multi-paxos", "raft", "epaxos"]


@pytest.mark.slow
@given(st.lists(st.tuples(st.integers(0, 30), st.integers(1, 25)), max_size=30))
def test_a_byte_leaves_once_the_byte_a_window_before_it_is_acknowledged(messages: list[tuple[int, int]]) -> None:
    window, now, left = TcpWindow(), 0, []
    for gap, size in messages:
        now += gap
        for _ in range(size):
            left.append(max([now, *left[-1:], *[at + 50 for at in left[-10:-9]]]))
        assert window.send(now, size, 10, 50) == left[-1]


@pytest.mark.parametrize(
    ("changes", "leaves_at"),
    [
        ([], 450),
        ([(999, 0)], 450),
        ([(120, 0)], 120),
        ([(120, 80)], 120),
        ([(120, 40)], 170),
        ([(60, 20), (120, 0)], 120),
    ],
)
def test_queued_bytes_use_the_window_of_the_time_at_which_they_leave(changes, leaves_at):
    """Of 100 bytes, 30 have left by time 120, and 10 of those are in flight until 150."""
    assert TcpWindow().send(0, 100, 10, 50, changes) == leaves_at


@pytest.mark.parametrize("method", ["send", "send_unsynced", "send_catch_up"])
def test_messages_wait_only_when_the_window_of_their_link_is_full(method: str) -> None:
    world = toy_world(Toy, uniform(3, 20.0), Profile("test", "test", tcp_window_kb=2 * PING_BYTES / 1024))
    for to in (1, 1, 1, 1, 1, 2):
        getattr(world.machines[0].context, method)(to, Ping(0))
    world.env.run(until=1000 * MS)
    assert [[at // MS for at, *_ in machine.replica.seen] for machine in world.machines[1:]] == [
        [10, 10, 30, 30, 50],
        [10],
    ]


def run(protocol: str, rtt_ms: float, workload: Workload, costs: dict[str, float], **settings: Any) -> World:
    profile = msgspec.structs.replace(find_profile("m5-large"), **costs)
    world = World(
        Settings(
            protocol=protocol, geography=uniform(3, rtt_ms), workload=workload, profile=profile, seed=1, first_leader=0,
            duration_s=8, warmup_s=2, drain_s=0, **settings,
        )
    )  # fmt: skip
    world.run()
    world.close()
    return world


@pytest.mark.slow
@pytest.mark.parametrize("protocol", PROTOCOLS)
@pytest.mark.parametrize("batch_size", [1, 20])
def test_overload_fills_the_default_window_without_an_election(protocol: str, batch_size: int) -> None:
    senders = 3 if protocol == "epaxos" else 1
    workload = Workload(rate=300 * senders, size=128 << 10, conflict=0)
    costs = {"bandwidth_mbps": 10_000.0, "disk_mbps": 0.0}
    world = run(protocol, 180, workload, costs, options={"batch_size": batch_size})
    usage = world.usage()[0]
    assert max(RESOURCES_THAT_LIMIT, key=lambda field: getattr(usage, field)) == "tcp_window"
    assert usage.tcp_window == pytest.approx(1, abs=0.07)
    assert 120 < (operations_of(world).answered_ns > 2000 * MS).sum() / 6 / senders < 155
    assert not [at for at, _ in world.suspicions if at > 1000 * MS]


@pytest.mark.parametrize("protocol", slow_except(PROTOCOLS, "raft"))
def test_a_window_with_room_changes_no_response_time(protocol: str) -> None:
    worlds = [run(protocol, 180, Workload(clients=2, size=64 << 10), {"tcp_window_kb": kb}) for kb in (0, 3370)]
    assert operations_of(worlds[0]) == operations_of(worlds[1])
