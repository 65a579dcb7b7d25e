"""Large snapshots are charged at their real size, and streamed beside the other traffic."""

from typing import Any

import msgspec
import pytest
from checking_helpers import slow
from fault_worlds import MATRIX, Pinger, loaded, pings_received, run_toys
from worlds import MS, geography

from consensus_bench.contract import Context, Message, Snapshot
from consensus_bench.measure.execution import run_and_check
from consensus_bench.protocols.common.flow_control import Retention
from consensus_bench.simulation.clock import Clock
from consensus_bench.simulation.profiles import Profile, find_profile
from consensus_bench.simulation.transfers import Transfers
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.workload_trace import ROW, WorkloadTrace
from consensus_bench.simulation.world import World

NIC = Profile(name="nic", source="test", bandwidth_mbps=8.0)
LINK = Profile(name="link", source="test", link_mbps=8.0)
SLOW_NIC, SLOW_LINKS = {"bandwidth_mbps": 9.0}, {"link_mbps": 4.0}
STATE = -1


class Restore(Message, frozen=True):
    state: Snapshot | None


class Sender(Pinger):
    """Replica 0 also sends a snapshot of 50 keys to replica 1, with each of the pings numbered in ``AT``."""

    __slots__ = ()
    messages = (*Pinger.messages, Restore)
    AT: tuple[int, ...] = (1,)

    def on_timer(self, ctx: Context, name: Any) -> None:
        super().on_timer(ctx, name)
        if self.me == 0 and self.beats in self.AT and not ctx.incarnation:
            ctx.send(1, Restore(Snapshot(0, tuple((key, key) for key in range(50)))))

    def on_restore(self, ctx: Context, source: int, message: Restore) -> None:
        self.seen.append((ctx.clock_ns, source, STATE))


class Repeater(Sender):
    __slots__ = ()
    AT = (1, 20, 40, 60, 200)


def transfer(
    faults: list[str], toy: type[Sender] = Sender, size: int = 10_000, profile: Profile = NIC
) -> tuple[list[float], float]:
    """Return when the snapshots arrive and the longest delay of a ping, in ms."""
    workload = Workload(clients=1, size=size)
    world = run_toys(toy, faults, 3000, profile=profile, workload=workload)
    received = pings_received(world, 1, 0)
    return [at for at, n in received if n == STATE], max(at - 10 * n for at, n in received if n != STATE)


@pytest.mark.parametrize("profile", [NIC, LINK], ids=["nic", "link"])
@pytest.mark.parametrize("size", [2000, 10_000])
def test_a_snapshot_costs_its_values_and_delays_other_messages_by_one_chunk(profile: Profile, size: int) -> None:
    [arrived_ms], ping_ms = transfer(["crash:p2@9"], size=size, profile=profile)
    assert arrived_ms == pytest.approx(10 + 50 * size / 1000 + 10, rel=0.03)
    assert ping_ms < 10 + 1.2


def test_a_snapshot_has_a_tcp_window_of_its_own() -> None:
    [arrived_ms], ping_ms = transfer(["crash:p2@9"], profile=Profile("window", "test", tcp_window_kb=50))
    assert arrived_ms == 10 + 9 * 20 + 10  # ten windows
    assert ping_ms == 10


@pytest.mark.parametrize(
    "profile", [NIC, LINK, msgspec.structs.replace(NIC, tcp_window_kb=10)], ids=["nic", "link", "window"]
)
@pytest.mark.interpreted
def test_chunks_share_an_event_without_changing_any_time(profile: Profile, monkeypatch: pytest.MonkeyPatch) -> None:
    events, send_chunks = [], Transfers._send_chunks
    monkeypatch.setattr(Transfers, "_send_chunks", lambda *given: (events.append(1), send_chunks(*given)))

    def arrivals_and_events() -> tuple[list[float], int]:
        events.clear()
        world = run_toys(Sender, ["pause:p1@0.2+0.1"], 1500, profile=profile, workload=Workload(size=10_000))
        return [at for at, _ in pings_received(world, 1, 0)], len(events)

    shared_ms, shared = arrivals_and_events()
    monkeypatch.setattr(Clock, "peek", lambda clock: clock.now)
    single_ms, single = arrivals_and_events()
    assert shared_ms == single_ms
    assert single >= 500 > 2 * shared


def test_a_snapshot_is_not_sent_again_while_it_is_in_flight_or_unacknowledged() -> None:
    assert transfer(["crash:p2@9"], Repeater)[0] == pytest.approx([528, 2518], abs=3)


@pytest.mark.parametrize("fault", ["crash:p0", "crash:p1"])
def test_a_crash_loses_the_transfer(fault: str) -> None:
    assert transfer([f"{fault}@0.2+0.01"])[0] == []


@pytest.mark.parametrize(("seconds", "arrivals_ms"), [(4.9, [528 + 4900]), (5.1, [])])
def test_a_partition_of_five_seconds_loses_the_transfer(seconds: float, arrivals_ms: list[int]) -> None:
    world = run_toys(Sender, [f"partition:p0>p1@0.2+{seconds}"], 6000, profile=NIC, workload=Workload(size=10_000))
    assert [at for at, n in pings_received(world, 1, 0) if n == STATE] == pytest.approx(arrivals_ms, abs=12)


def test_a_lost_transfer_starts_again_from_the_beginning() -> None:
    assert transfer(["crash:p1@0.3+0.01"], Repeater)[0] == pytest.approx([918, 2518], abs=3)


@pytest.mark.parametrize(
    ("fault", "later_ms"),
    [
        ("pause:p0@0.2+0.3", 300),
        ("pause:p1@0.2+0.3", 300),
        ("partition:p0>p1@0.2+0.3", 300),
        ("partition:p1>p0@0.2+0.3", 300),
        ("stalling-disk:p1@0.2+0.3", 300),
        ("slow-link:p0|p1@0+2,delay=200 ms", 200),
        ("dropping-link:p0|p1@0+0.4,rate=0.5", 0),
        ("partition:p0|p2@0+2", 0),
    ],
)
def test_other_faults_at_most_delay_the_transfer(fault: str, later_ms: int) -> None:
    assert transfer([fault])[0] == pytest.approx([528 + later_ms], abs=12)


def test_values_from_a_trace_keep_their_own_sizes() -> None:
    rows = b"".join(
        ROW.pack(n * 100 * MS, key, size, 1) for n, (key, size) in enumerate([(1, 9), (1, 700), (2, 50_000)])
    )
    world = loaded(
        "raft", geography=geography(MATRIX, (0,)), workload=Workload(keys="trace", rate=1.0), duration_s=2.0,
        trace=WorkloadTrace(sites=(rows,), digest=""), options={"snapshot_every": 4},
    )  # fmt: skip
    world.run()
    snapshot = world.machines[0].replica.snapshots.snapshot[0]  # type: ignore[attr-defined]
    assert world.transfers.payload_bytes(snapshot, []) == 50_700


def catch_up(
    protocol: str,
    faults: list[str],
    monkeypatch: pytest.MonkeyPatch,
    snapshot_every: int = 5,
    duration_s: float = 25.0,
    **costs: float,
) -> tuple[World, float, int]:
    """Replica p4 returns at 8 s and needs a snapshot of 1 MB. Return the maximum latency (ms), and the number of
    snapshots that were sent in full."""
    streamed, start = [], Transfers.start

    def record(self: Transfers, me: int, to: int, *rest: Any) -> bool:
        started = start(self, me, to, *rest)
        streamed.extend([self._latest[to]] if started else [])
        return started

    monkeypatch.setattr(Transfers, "start", record)
    world = loaded(
        protocol, faults, geography=geography(MATRIX, (0,)), workload=Workload(rate=10, size=15_000, conflict=0),
        profile=msgspec.structs.replace(find_profile("m5-large"), **costs), duration_s=duration_s,
        options={"snapshot_every": snapshot_every},
    )  # fmt: skip
    result = run_and_check(world)
    table = result.operations
    assert all(check.verdict != "violated" for check in result.checks)
    keys = [len(machine.context._store) for machine in world.machines]
    assert keys[4] >= keys[0] - 5
    latency_ns = table.latency_ns
    return world, latency_ns.max() / MS, sum(not transfer.unsent for transfer in streamed)


@pytest.mark.parametrize(
    ("protocol", "disk", "costs"),
    [
        ("raft", "keep", SLOW_NIC),
        slow("raft", "lose", SLOW_LINKS),
        slow("raft-etcd", "keep", SLOW_LINKS),
        slow("raft-etcd", "lose", SLOW_NIC),
        slow("multi-paxos", "keep", SLOW_NIC),
        slow("multi-paxos", "lose", SLOW_LINKS),
        slow("epaxos", "lose", SLOW_NIC),
        slow("epaxos", "lose", SLOW_LINKS),
    ],
    ids=str,
)
@pytest.mark.interpreted
def test_one_slow_snapshot_brings_a_replica_up_to_date_without_an_election(
    protocol: str, disk: str, costs: dict[str, float], monkeypatch: pytest.MonkeyPatch
) -> None:
    world, slowest_ms, snapshots = catch_up(protocol, [f"crash:p4@5+3,disk={disk}"], monkeypatch, **costs)
    assert (snapshots, len(world.elections), world.facts["repaired"]) == (1, protocol != "epaxos", disk == "lose")
    assert slowest_ms < catch_up(protocol, [], monkeypatch, **costs)[1] + 100  # a value takes 30 ms on a link


@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["raft", "multi-paxos", "epaxos"])
@pytest.mark.parametrize("fault", ["dropping-link", "reordering-link", "duplicating-link", "lossy-link", "slow-link"])
@pytest.mark.interpreted
def test_a_snapshot_gets_through_a_faulty_link(protocol: str, fault: str, monkeypatch: pytest.MonkeyPatch) -> None:
    faults = ["crash:p4@5+3,disk=lose", f"{fault}:p4|*@8+12"]
    world, slowest_ms, _ = catch_up(protocol, faults, monkeypatch, duration_s=30.0, link_mbps=6.0)  # for a second one
    assert (len(world.elections), world.facts["repaired"]) == (protocol != "epaxos", 1)
    assert slowest_ms < 300


@pytest.mark.slow
@pytest.mark.interpreted
def test_epaxos_replaces_compacted_corrupt_records_with_one_slow_snapshot(monkeypatch: pytest.MonkeyPatch) -> None:
    faults = ["corrupt-record:p4@4.9,records=3", "crash:p4@5+3"]
    world, slowest_ms, snapshots = catch_up("epaxos", faults, monkeypatch, snapshot_every=0, link_mbps=4.0)
    assert (snapshots, world.facts["repaired"]) == (1, 1)
    assert slowest_ms < 300


@pytest.mark.slow
@pytest.mark.interpreted
def test_a_former_raft_leader_stops_its_transfer(monkeypatch: pytest.MonkeyPatch) -> None:
    faults = ["crash:p4@5+3", "hand-over:p0@9,to=p1"]
    world, _, snapshots = catch_up("raft", faults, monkeypatch, link_mbps=4.0)
    assert (snapshots, len(world.elections)) == (1, 2)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("protocol", "fault"),
    [
        ("raft", "pause:p0@9+60"),
        ("raft-etcd", "pause:p0@9+60"),
        ("multi-paxos", "pause:p0@9+60"),
        ("multi-paxos", "slow-cpu:p0@9+60,factor=1,delay=300 ms"),
    ],
)
def test_another_replica_replaces_the_transfer_of_a_stalled_sender(protocol: str, fault: str) -> None:
    world = loaded(
        protocol, ["crash:p4@5+3", fault],
        geography=geography(MATRIX, (2,)), workload=Workload(rate=10, size=15_000, conflict=0),
        profile=msgspec.structs.replace(find_profile("m5-large"), link_mbps=4.0), options={"snapshot_every": 5},
        duration_s=25.0, drain_s=0.0,
    )  # fmt: skip
    world.run()
    keys = [len(machine.context._store) for machine in world.machines]
    assert keys[4] >= keys[2] - 5 > 200


class Streaming(Context):
    streaming = True

    def snapshot_in_flight(self, to: int) -> bool:
        return self.streaming


@pytest.mark.parametrize(
    ("streaming", "reached", "seconds", "limit", "kept"),
    [(True, 10, 60, 90, 10), (True, 10, 0, 89, 100), (False, 40, 4, 90, 40), (False, 40, 6, 90, 100)],
    ids=["in flight", "too far behind", "catching up", "stalled"],
)
def test_the_log_is_retained_within_limits(streaming: bool, reached: int, seconds: int, limit: int, kept: int) -> None:
    ctx, retention = Streaming(), Retention()
    retention.begin(ctx, 1, 10)
    retention.advance(ctx, 1, reached)
    ctx.streaming, ctx.clock_ns = streaming, seconds * 1000 * MS
    assert retention.first_kept(ctx, 100, limit) == kept
