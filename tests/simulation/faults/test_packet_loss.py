"""Lossy links retransmit like TCP, so messages arrive late but in order.

Replica 0 sends ping k at 10 * k ms over a 10 ms link. A brief fault with loss rate 1 drops exactly the packets due
then.
"""

from random import Random
from typing import Any

import numpy as np
import pytest
from fault_worlds import PROTOCOLS, Pinger, latencies_ms, loaded, pings_received, run_toys
from worlds import MS, Ping, Toy, geography, toy_world, uniform

from consensus_bench.contract import Context
from consensus_bench.measure.operations import operations_of
from consensus_bench.protocols.toolkit import chunk_bytes
from consensus_bench.simulation.clock import ProcessGenerator
from consensus_bench.simulation.faults.parsing import parse_faults
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world import World

LOST_29 = "lossy-link:p0>p1@295 ms+10 ms,rate=1"  # ping 29 is due at 300 ms


def extra_delays(arrivals: list[tuple[float, int]]) -> dict[int, float]:
    """Return the extra delay in ms of each late ping."""
    return {number: at - 10 * number - 10 for at, number in arrivals if at != 10 * number + 10}


def test_a_lost_packet_blocks_later_messages() -> None:
    """Ping 30 reveals the loss of ping 29 at 310 ms; the retransmission arrives at 330 ms."""
    world = run_toys(Pinger, [LOST_29])
    assert [number for _, number in pings_received(world, to=1, source=0)] == list(range(1, 99))
    assert extra_delays(pings_received(world, to=1, source=0)) == {29: 30, 30: 20, 31: 10}
    assert not extra_delays(pings_received(world, to=2, source=0)) and not extra_delays(
        pings_received(world, to=0, source=1)
    )


def test_loss_detection_needs_three_packets_or_a_quarter_rtt() -> None:
    """On a link of 100 ms one way, ping 40 is due at 500 ms; pings 41, 42 and 43 follow 10 ms apart.

    In the second run the sender is paused after ping 41, so the loss is detected only after a quarter RTT.
    """
    world = run_toys(Pinger, ["lossy-link:p0>p1@495 ms+10 ms,rate=1"], 1000, uniform(3, 200.0))
    assert {number: at for at, number in pings_received(world, to=1, source=0)}[40] == 530 + 200
    world = run_toys(
        Pinger, ["lossy-link:p0>p1@495 ms+10 ms,rate=1", "pause:p0@415 ms+400 ms"], 1000, uniform(3, 200.0)
    )
    assert {number: at for at, number in pings_received(world, to=1, source=0)}[40] == 550 + 200


class SlowPinger(Toy):
    """Replica 0 sends a ping each second."""

    __slots__ = ()

    def on_start(self, ctx: Context) -> None:
        if self.me == 0:
            for second in range(1, 9):
                ctx.set_timer(second, second * 1000 * MS)

    def on_timer(self, ctx: Context, name: Any) -> None:
        ctx.send_unsynced(1, Ping(name))


@pytest.mark.parametrize(("until_ms", "arrives_ms"), [(1100, 1010 + 220), (1300, 1230 + 440), (1700, 2010 + 20)])
def test_the_retransmission_timeout_doubles(until_ms: int, arrives_ms: int) -> None:
    """In the last case ping 2 arrives at 2010 ms, before the third copy of ping 1 would be sent."""
    world = run_toys(SlowPinger, [f"lossy-link:all@1005 ms+{until_ms - 1005} ms,rate=1"], 9000, duration_s=10)
    expected = [max(1000 * number + 10, arrives_ms) for number in range(1, 9)]
    assert pings_received(world, to=1) == list(zip(expected, range(1, 9), strict=True))


@pytest.mark.slow
def test_total_loss_delivers_everything_after_healing() -> None:
    world = run_toys(Pinger, ["lossy-link:all@0+2,rate=1"], until_ms=4000, duration_s=10)
    arrivals = pings_received(world, to=1, source=0)
    assert arrivals[0][0] > 2000
    assert [number for _, number in arrivals] == list(range(1, 399))
    never_healed = run_toys(Pinger, ["lossy-link:all@0,rate=1"], until_ms=4000, duration_s=10)
    assert pings_received(never_healed, to=1) == []


def test_a_crashed_sender_does_not_retransmit() -> None:
    """After a crash at 305 ms, ping 30 stays blocked behind ping 29. The next incarnation has a new connection."""
    world = run_toys(Pinger, [LOST_29, "crash:p0@305 ms+95 ms"])
    arrivals = pings_received(world, to=1, source=0)
    assert [number for _, number in arrivals] == [*range(1, 29), *range(1, 59)]
    assert arrivals[28][0] == 420


def test_a_retransmission_in_flight_survives_its_senders_crash() -> None:
    world = run_toys(Pinger, [LOST_29, "crash:p0@325 ms+75 ms"])
    assert [number for _, number in pings_received(world, to=1, source=0)] == [*range(1, 33), *range(1, 59)]


def test_a_crashed_receiver_loses_buffered_messages() -> None:
    """Pings 29 and 30 belong to the connection of the receiver's previous incarnation."""
    world = run_toys(Pinger, [LOST_29, "crash:p1@312 ms+5 ms"])
    assert pings_received(world, to=1, source=0)[0] == (320, 31)


def test_a_retransmission_into_a_partition_breaks_the_connection() -> None:
    """The partition drops ping 32 and the retransmission of 29, so 30 and 31 are never delivered."""
    world = run_toys(Pinger, [LOST_29, "partition:p0>p1@325 ms+10 ms"])
    arrivals = pings_received(world, to=1, source=0)
    assert [number for _, number in arrivals] == [*range(1, 29), *range(33, 99)]
    assert not extra_delays(arrivals)


class Poisson(Toy):
    """Replica 0 sends timestamps as a Poisson process at 100 per second."""

    __slots__ = ("draw",)

    def on_start(self, ctx: Context) -> None:
        self.draw = Random(1)
        if self.me == 0:
            ctx.set_timer(0, 0)

    def on_timer(self, ctx: Context, name: Any) -> None:
        ctx.send_unsynced(1, Ping(ctx.clock_ns))
        ctx.set_timer(0, round(self.draw.expovariate(100) * 1e9))


@pytest.mark.slow
def test_latencies_are_close_to_real_tcp() -> None:
    """Measured with Linux 6.18 at 35 ms one way, 1 % loss, 100 messages/s: mean 43.3 ms, 99 % below 126 ms, 14 % above
    50 ms. The model is slightly faster: its window does not halve at a loss."""
    world = run_toys(Poisson, ["lossy-link:all@0"], until_ms=190_000, where=uniform(3, 70.0), duration_s=200)
    latency = np.array([at - sent_ns for at, _, sent_ns in world.machines[1].replica.seen]) / MS  # type: ignore[attr-defined]
    assert len(latency) > 18_000
    assert 39 < latency.mean() < 44
    assert 110 < np.quantile(latency, 0.99) < 130
    assert 0.07 < (latency > 50).mean() < 0.14


@pytest.mark.parametrize("protocol", PROTOCOLS)
@pytest.mark.slow
def test_packet_loss_causes_no_client_retries(protocol: str) -> None:
    """If whole messages were dropped instead, clients would time out."""
    world = loaded(protocol, ["lossy-link:all@0,rate=0.02", "duplicating-link:all@0", "reordering-link:all@0"])
    world.run()
    operations = operations_of(world)
    assert (operations.answered_ns > 0).all()
    assert (operations.attempts == 1).all()


def large_writes(protocol: str, fault: str, rate: float, size: int, **settings: Any) -> World:
    where = geography([[0, 70, 70], [70, 0, 70], [70, 70, 0]], (0,))
    world = loaded(
        protocol, fault.split(), geography=where, workload=Workload(rate=rate, size=size, reads=0.0), **settings
    )
    world.run()
    return world


def test_a_message_larger_than_the_window_under_loss_takes_several_round_trips() -> None:
    """At 1 % loss the window is 17,700 bytes, so 64 kB need four of them. The window recovers with the link."""
    world = large_writes("raft", "lossy-link:all@0+5,rate=0.01", 2, 64_000)
    due_s = operations_of(world).due_ns / 1e9
    latency = np.array(latencies_ms(world, 0))
    assert latency[(due_s > 0.5) & (due_s < 4.5)].min() == pytest.approx(4 * 70, rel=0.1)
    assert latency[due_s > 6].max() < 1.2 * 70


def longest_wait_s(world: World) -> float:
    operations = operations_of(world)
    assert (operations.answered_ns > 0).all()
    return operations.latency_ns.max() / 1e9


@pytest.mark.parametrize("protocol", ["raft", "multi-paxos", "epaxos"])
def test_the_window_of_a_loss_ends_with_the_loss(protocol: str) -> None:
    """In the window of 1 % loss, 1 MB takes 4 s. This loss lasts 0.3 s, and retransmissions add a few round trips."""
    world = large_writes(protocol, "lossy-link:all@2+0.3,rate=0.01", 6, 1_000_000, seed=2, client_timeout_ms=60_000.0)
    assert 0.15 < longest_wait_s(world) < 1
    assert not [at_ns for at_ns, _ in world.elections if at_ns > 2000 * MS]


def test_the_longer_of_two_losses_still_limits_the_window() -> None:
    world = large_writes("raft", "lossy-link:all@0+5,rate=0.01 lossy-link:all@0+2,rate=0.001", 2, 64_000)
    due_s = operations_of(world).due_ns / 1e9
    assert np.array(latencies_ms(world, 0))[due_s < 4.5].min() == pytest.approx(4 * 70, rel=0.1)


@pytest.mark.slow
@pytest.mark.parametrize("other", ["crash:p2@7+60", "partition:p2|*@7+60"])
def test_a_lossy_link_does_not_slow_the_catch_up_on_another(other: str) -> None:
    """Nothing commits until p1 has caught up on a healthy link."""
    waits_s = [
        longest_wait_s(large_writes("raft", f"crash:p1@1+6 {other} {loss}", 50, 16_000, duration_s=12))
        for loss in ("", "lossy-link:p0|p2@6.9,rate=0.01")
    ]
    assert waits_s[1] < waits_s[0] + 0.2


def test_only_the_peer_behind_a_lossy_link_gets_smaller_chunks() -> None:
    context = large_writes("raft", "lossy-link:p0|p2@0,rate=0.01", 1, 16, duration_s=2).machines[0].context
    assert chunk_bytes(context, 1) == chunk_bytes(large_writes("raft", "", 1, 16, duration_s=2).machines[0].context)
    assert chunk_bytes(context, 2) == chunk_bytes(context) == pytest.approx(17_734 / 0.07 * 0.2, rel=0.01)


def test_each_packet_of_a_message_can_be_lost() -> None:
    """A message of 46 packets loses at least one with probability 1 - 0.99^46 = 37 %."""
    world = toy_world(Toy, uniform(3, 20.0), faults=parse_faults(["lossy-link:all@0,rate=0.01"]), duration_s=400)
    world.injector.start()
    sender = world.machines[0]
    for second in range(1, 301):
        sender.links[1].unsynced.send(sender.incarnation, second * 1000 * MS, Ping(second), 46 * 1448)
    world.env.run(until=302_000 * MS)
    late = [at > 1000 * second + 10 for at, second in pings_received(world, to=1)]
    assert len(late) == 300
    assert np.mean(late) == pytest.approx(0.37, abs=0.07)


@pytest.mark.slow
@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_catch_up_over_a_lossy_link_does_not_hold_up_its_heartbeats(protocol: str) -> None:
    """A chunk for a healthy link would take 8 s on this one, and the follower would suspect its leader."""
    where = geography([[0, 20, 70], [20, 0, 70], [70, 70, 0]], (0,))
    faults = ["crash:p2@1+4", "lossy-link:p0|p2@5,rate=0.01"]
    world = loaded(protocol, faults, geography=where, workload=Workload(rate=30, size=16_000, reads=0.0))
    queues_ms = []

    def watch() -> ProcessGenerator:
        while True:
            yield world.env.timeout(100 * MS)
            queues_ms.append((world.machines[0].links[2].drained_ns() - world.env.now) / MS)

    world.env.spawn(watch())
    world.run()
    assert 0 < max(queues_ms) < (2000 if protocol == "epaxos" else 1000)  # without a leader, 16 values may queue
