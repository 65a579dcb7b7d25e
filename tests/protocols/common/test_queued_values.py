"""Without a leader, a large value is not sent again while it may be queued, but it is if it was lost."""

from collections import Counter

import pytest
from fault_worlds import loaded
from loaded_runs import latencies_ms
from msgspec.structs import replace
from worlds import MS, geography

from consensus_bench.contract import Command, Context, Load
from consensus_bench.protocols.common.queued_values import Replies, burst_ms, is_large, resend_delay_ms
from consensus_bench.simulation.profiles import find_profile
from consensus_bench.simulation.workload import Workload

KB = 1024
FAR = [[0, 80, 170], [80, 0, 240], [170, 240, 0]]
LARGE, SMALL = Command(0, 1, "put", 1, 1, 1024 * KB), Command(0, 2, "put", 1, 2, KB)
LEADERLESS = ("epaxos", "atlas", "mencius")


class Queued(Context):
    """A context whose link to replica 1 has this queue, and whose other links have none."""

    def __init__(self, queue_ms):
        super().__init__()
        self.queue_ns = queue_ms * MS

    def load(self):
        return Load(0, 0, 0, (0, self.queue_ns, 0))


def far_world(protocol, size, load, faults=(), **settings):
    """Offer the share ``load`` of what the longest link carries. Each of the three sites sends a third."""
    rate = load * 3 * find_profile("m5-large").tcp_window_kb * KB / 0.24 / size
    return loaded(protocol, faults, geography=geography(FAR), workload=Workload(rate=rate, size=size), **settings)


@pytest.mark.parametrize(
    ("queue_ms", "command", "peers", "delay_ms"),
    [(500, LARGE, (1, 2), 1000), (500, LARGE, (2,), 0), (500, SMALL, (1,), 0), (60_000, LARGE, (1,), 3000)],
)
def test_only_a_large_value_in_a_queue_extends_a_timeout_and_only_so_far(queue_ms, command, peers, delay_ms):
    assert resend_delay_ms(Queued(queue_ms), command, peers) == delay_ms


@pytest.mark.parametrize(
    ("link_rate", "nic_rate", "size_kb", "expected"),
    [
        (0, 0, 15, False),
        (0, 0, 16, True),
        (10**6, 10**8, 15, False),  # 15 ms
        (250_000, 10**8, 15, True),  # 62 ms
        (10**8, 250_000, 15, True),
        (250_000, 0, 4, False),  # 17 ms
        (1000, 0, 1, False),
    ],
)
def test_a_slow_network_makes_smaller_values_large(link_rate, nic_rate, size_kb, expected):
    ctx = Context()
    ctx.link_rate, ctx.nic_rate = link_rate, nic_rate
    assert is_large(ctx, replace(SMALL, size=size_kb * KB)) == expected


@pytest.mark.parametrize(("link_rate", "size", "expected_ms"), [(0, 10**6, 400), (16e6, 10**6, 1400), (1, 10**6, 3000)])
def test_the_wait_for_a_burst_follows_the_link_and_is_bounded(link_rate, size, expected_ms):
    ctx = Context()
    ctx.link_rate = link_rate
    assert burst_ms(ctx, size) == expected_ms


@pytest.mark.parametrize(
    ("later_ms", "first", "is_queued"), [(900, 7, True), (1100, 7, False), (900, 8, False), (-5000, 7, False)]
)
def test_a_repeated_fetch_is_answered_once_the_former_reply_must_have_arrived(later_ms, first, is_queued):
    ctx = Queued(500)
    replies = Replies()
    replies.record(ctx, 1, 0, 7, LARGE)
    ctx.clock_ns += later_ms * MS
    assert replies.may_be_queued(ctx, 1, 0, first) == is_queued


@pytest.mark.slow
@pytest.mark.parametrize("protocol", LEADERLESS)
@pytest.mark.parametrize("size", [1536 * KB, 4096 * KB])
def test_bursts_below_the_capacity_of_the_links_cost_hardly_any_further_copies(protocol, size):
    world = far_world(protocol, size, 0.85, duration_s=size / KB / 30, client_timeout_ms=60_000.0)
    latencies = latencies_ms(world)
    sent = sum(machine.context.counters().sent_bytes for machine in world.machines)
    assert 2 <= sent / (len(latencies) * size) < 2.06
    assert sorted(latencies)[len(latencies) // 2] < 1000


@pytest.mark.slow
@pytest.mark.parametrize("protocol", LEADERLESS)
def test_bursts_of_smaller_values_do_not_overload_a_slow_link(protocol):
    workload = Workload(rate=0.85 * 3 * 62_500 / (15 * KB + 300), size=15 * KB)  # with headers
    profile = replace(find_profile("m5-large"), link_mbps=0.5)
    settings = {"duration_s": 60.0, "client_timeout_ms": 60_000.0}
    world = loaded(protocol, geography=geography(FAR), workload=workload, profile=profile, **settings)
    latencies = latencies_ms(world)
    assert sum(machine.context.counters().sent_bytes for machine in world.machines) < 2.5 * len(latencies) * 15 * KB
    assert max(latencies) < 10_000


@pytest.mark.slow
def test_mencius_waits_once_for_all_the_decisions_that_a_peer_has_reported():
    """The healthy link from the third replica carries the values that the other drops."""
    worlds = [
        far_world("mencius", 1024 * KB, 0.5, ["dropping-link:p1|p2@1+8,rate=0.5"], seed=seed) for seed in (1, 2, 3)
    ]
    assert sum(latencies_ms(world).mean() for world in worlds) / len(worlds) < 750  # 980 with a wait for each


@pytest.mark.slow
@pytest.mark.parametrize("protocol", LEADERLESS)
@pytest.mark.parametrize(
    "faults",
    [
        ["crash:p2@2+3"],
        ["partition:p1>p2@2+20"],
        ["partition:replicas>p2@2+3"],
        ["partition:p2>replicas@2+3"],
        ["dropping-link:p1|*@1+5"],
        ["partition:p1>p2@1+2", "crash:p1@3+3", "clock-skew:p0@4+2,offset=-5s"],
    ],
    ids=str,
)
def test_lost_values_are_sent_again(protocol, faults):
    world = far_world(protocol, 1024 * KB, 0.4, faults, duration_s=12.0)
    latencies = latencies_ms(world)
    assert max(latencies) < 8000
    assert max(latencies[-20:]) < 3000


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, 2, 3])
def test_a_replica_that_lost_its_disk_is_repaired_with_large_values(seed):
    faults = ["crash:p2@1+1,disk=lose", "partition:p1>p2@2+1", "crash:p0@10"]  # every quorum then needs p2
    world = far_world("epaxos", 256 * KB, 0.1, faults, duration_s=15.0, seed=seed)
    assert max(latencies_ms(world, after_s=13)) < 3000


@pytest.mark.slow
def test_a_replica_catches_up_from_a_snapshot_with_large_values():
    faults = ["crash:p2@1+4", "crash:p0@10"]  # every quorum then needs p2
    world = far_world("epaxos", 256 * KB, 0.1, faults, duration_s=15.0, options={"snapshot_every": 20})
    assert max(latencies_ms(world, after_s=13)) < 3000


@pytest.mark.slow
@pytest.mark.parametrize(("faults", "delegates"), [([], False), (["slow-fsync:p2@1+30,delay=800ms"], True)])
def test_atlas_takes_a_deputy_for_a_slow_disk_but_not_for_full_links(faults, delegates):
    world = far_world("atlas", 1536 * KB, 0.3 if faults else 0.85, faults, duration_s=20.0)
    latencies_ms(world)
    by_row = Counter(row for row, _ in world.machines[0].replica.log)
    assert (by_row[2] < 0.2 * by_row.total()) == delegates
