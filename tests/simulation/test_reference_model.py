"""The simulator's arithmetic queues give the same latencies as explicit SimPy resources and stores.

Both sides run primary-backup replication: the primary logs a request and sends it to two backups, which log and
acknowledge it. The reference shares only the arrival times and the message sizes with the simulator.
"""

from collections import Counter
from itertools import count

import pytest
import simpy
from checking_helpers import slow, slow_except
from worlds import Ping, Pong, Toy, geography, toy_world

from consensus_bench.contract.values import wire_bytes
from consensus_bench.measure.operations import operations_of
from consensus_bench.simulation.hot_path import RESPONSE_BYTES
from consensus_bench.simulation.profiles import Profile
from consensus_bench.simulation.workload import Workload

WHERE = geography([[0, 2.000006, 3.000014], [2.000006, 0, 4], [3.000014, 4, 0]], clients=(0,))
MESSAGE_BYTES = wire_bytes(Ping(1))
SATURATING_RATE = 1000
BOTTLENECKS = {
    "cpu": {"receive_us": 250.007, "send_us": 50.021, "execute_us": 100.003},
    "network_card": {"bandwidth_mbps": 8000 / (1_000_000 // (2 * MESSAGE_BYTES + RESPONSE_BYTES))},
    "disk": {"fsync_ms": 3.000017},
}
LIGHT = {"receive_us": 20.011, "send_us": 5.003, "execute_us": 7.001, "bandwidth_mbps": 50, "fsync_ms": 0.200003}


class PrimaryBackup(Toy):
    __slots__ = ("acks", "commands")

    def on_start(self, ctx):
        self.acks, self.commands = Counter(), {}

    def on_request(self, ctx, command):
        self.commands[command.sequence] = command
        ctx.persist(command.sequence, True)
        ctx.broadcast_unsynced(self.others, Ping(command.sequence))

    def on_ping(self, ctx, source, message):
        ctx.persist(message.number, True)
        ctx.send(source, Pong(message.number))

    def on_pong(self, ctx, source, message):
        self.acks[message.number] += 1
        if self.acks[message.number] == 2:
            super().on_request(ctx, self.commands[message.number])


class Server:
    """One CPU core, one NIC, and a write-ahead log with group commit."""

    def __init__(self, env, profile):
        self.env, self.profile = env, profile
        self.cpu, self.nic, self.log = simpy.Resource(env), simpy.PreemptiveResource(env), simpy.Store(env)
        self.numbers = count()
        self.last_write = None
        env.process(self.flush())

    def flush(self):
        while True:
            group = [(yield self.log.get())]
            while self.log.items:
                group.append((yield self.log.get()))
            yield self.env.timeout(round(self.profile.fsync_ms * 1e6))
            for write in group:
                write.succeed()

    def write(self):
        self.last_write = self.env.event()
        self.log.put(self.last_write)

    def transmit(self, size, after=None):
        """The first byte waits for the write ``after``. Of the messages that are ready, the oldest has the NIC."""
        number = next(self.numbers)
        if after is not None:
            yield after
        left = round(size * 8000 / self.profile.bandwidth_mbps)
        while left:
            with self.nic.request(priority=number) as turn:
                try:
                    yield turn
                    yield self.env.timeout(left)
                    left = 0
                except simpy.Interrupt as interrupt:
                    left -= self.env.now - interrupt.cause.usage_since


def reference_latencies(profile, arrivals):
    env = simpy.Environment()
    primary, *backups = (Server(env, profile) for _ in range(3))
    receive, send, execute = (round(us * 1000) for us in (profile.receive_us, profile.send_us, profile.execute_us))
    acks, latencies = Counter(), {}

    def request(arrival):
        yield env.timeout(arrival)
        with primary.cpu.request() as turn:
            yield turn
            yield env.timeout(receive)
            primary.write()
            for backup, one_way in zip(backups, WHERE.one_way_ns[0][1:], strict=True):
                yield env.timeout(send)
                env.process(replicate(arrival, backup, one_way))

    def replicate(arrival, backup, one_way):
        yield from primary.transmit(MESSAGE_BYTES)
        yield env.timeout(one_way)
        with backup.cpu.request() as turn:
            yield turn
            yield env.timeout(receive)
            backup.write()
            yield env.timeout(send)
        yield from backup.transmit(MESSAGE_BYTES, after=backup.last_write)
        yield env.timeout(one_way)
        with primary.cpu.request() as turn:
            yield turn
            yield env.timeout(receive)
            acks[arrival] += 1
            if acks[arrival] < 2:
                return
            yield env.timeout(execute + send)
        yield from primary.transmit(RESPONSE_BYTES, after=primary.last_write)
        latencies[arrival] = env.now - arrival

    for arrival in arrivals:
        env.process(request(arrival))
    env.run()
    return [latencies[arrival] for arrival in arrivals]


@pytest.mark.parametrize("bottleneck", slow_except(BOTTLENECKS, "cpu"))
@pytest.mark.parametrize(("load", "utilization"), [slow(0.05, (0, 0.2)), (0.97, (0.9, 1.05))])
def test_every_latency_matches_to_the_nanosecond(bottleneck, load, utilization):
    profile, rate = Profile("test", "test", **LIGHT | BOTTLENECKS[bottleneck]), load * SATURATING_RATE
    world = toy_world(PrimaryBackup, WHERE, profile, workload=Workload(rate=rate), duration_s=600 / rate, warmup_s=0)
    world.run()
    due, answered = operations_of(world).due_ns, operations_of(world).answered_ns
    assert len(due) > 500
    assert utilization[0] < getattr(world.usage()[0], bottleneck) < utilization[1]
    assert (answered - due).tolist() == reference_latencies(profile, due.tolist())
