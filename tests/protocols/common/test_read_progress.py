"""Reads that bypass the log, crossed with the other options and faults. No client retries, so a stuck read shows."""

from random import Random
from typing import Any

import pytest
from raft_network import MS
from read_network import GET, A, B, Readers, both_batchings, both_protocols

from consensus_bench.contract import ChangeMembers, Command, HandOver
from consensus_bench.protocols.raft import Raft

SIZE = 5


def draw_options(protocol: Any, draw: Random) -> dict[str, Any]:
    switches = ("one_read_batch", "broadcast_commit", "thrifty", "pre_vote", "check_quorum", "tick_timeouts")
    options: dict[str, Any] = {name: draw.random() < 0.5 for name in (*switches, "whole_ticks")}
    options |= {"batch_size": draw.choice((1, 3)), "snapshot_every": draw.choice((0, 1, 3))}
    if draw.random() < 0.4:
        options |= {"reads": "lease", "check_quorum": True}
    if protocol is Raft:
        return options | {"first_members": draw.choice((0, 3)), "max_inflight": draw.choice((0, 1))}
    first = draw.choice((2, 3, 4))
    return options | {"phase1_quorum": first, "phase2_quorum": SIZE + 1 - first}


class Crossing(Readers):
    """A seeded schedule. Each write has its own key, and each read asks for the latest acknowledged one."""

    def __init__(self, protocol: Any, seed: int) -> None:
        self.draw = Random(seed)
        self.cut: set[tuple[int, int]] = set()
        self.reads: dict[Command, tuple[int, int, int]] = {}
        """The replica, its incarnation and the expected value of each read."""
        self.clients = iter(range(10, 10_000))
        self.has_lost_a_disk = False
        start_ns = self.draw.choice((0, -1000_000 * MS))
        super().__init__(protocol, SIZE, start_ns=start_ns, **draw_options(protocol, self.draw))

    def write(self, me: int, command: Command, among: Any = None) -> None:
        self.submit(me, command)
        self.settle()

    def settle(self) -> None:
        """Run a heartbeat interval without faults."""
        self.now_ns += 100 * MS
        for me, server in enumerate(self.world.servers):
            for timer in sorted(set(server.timers) - {"election", "quorum"}):
                if timer in server.timers:
                    self.fire(me, timer)
            self.exchange()

    def flow(self, count: int) -> None:
        """Deliver up to ``count`` messages, of which some are duplicates or overtake others."""
        draw, in_flight = self.draw, self.world.in_flight
        for _ in range(count):
            if in_flight:
                position = draw.randrange(len(in_flight)) if draw.random() < 0.1 else 0
                if in_flight[position][:2] in self.cut:
                    del in_flight[position]
                else:
                    self._deliver_at(position)
        if old := [packet for packet in self.delivered if packet[1] != packet[0] >= 0]:
            in_flight.append(draw.choice(old))

    def step(self) -> None:
        draw, me = self.draw, self.draw.randrange(SIZE)
        server, leader = self.world.servers[me], draw.choice(self.leaders() or [me])
        action = draw.choice(("read",) * 4 + ("write", "timer") * 3 + ("elect", "cut", "heal", "restart", "order"))
        if action == "read":
            written = next(command for command in reversed(self.values) if command.kind == "put")
            read = Command(next(self.clients), 1, "get", written.key)
            self.reads[read] = (me, server.incarnation, written.value)
            self.submit(me, read)
        elif action == "write":
            client = next(self.clients)
            self.submit(me, Command(client, 1, "put", f"k{client}", client))
        elif action == "timer":
            self.now_ns += 100 * MS
            for replica in (me, leader):
                if timers := sorted(set(self.world.servers[replica].timers) - {"election"}):
                    self.fire(replica, draw.choice(timers))
        elif action == "elect" and "election" in server.timers:
            self.now_ns += 3000 * MS
            self.fire(me, "election")
        elif action == "cut":
            side = draw.sample(range(SIZE), 2)
            self.cut = {(a, b) for a in side for b in range(SIZE) if b not in side}
            self.cut = draw.choice((self.cut, reverse := {(b, a) for a, b in self.cut}, self.cut | reverse))
        elif action == "heal":
            self.cut = set()
        elif action == "restart":
            lose = not self.has_lost_a_disk and draw.random() < 0.3
            self.has_lost_a_disk |= lose
            self.restart(me, lose)
        elif action == "order":
            members = ChangeMembers(tuple(sorted(draw.sample(range(SIZE), draw.randint(3, SIZE)))))
            changes = isinstance(server.replica, Raft) and draw.random() < 0.6
            self.order(leader, members if changes else HandOver(me))
        self.flow(draw.choice((2, 10, 40)))

    def stuck(self) -> list[Command]:
        """Return the unanswered reads at replicas that have not restarted since."""
        servers = self.world.servers
        return [r for r, (me, run, _) in self.reads.items() if r not in self.values and servers[me].incarnation == run]


def cross(protocol: Any, seed: int) -> Crossing:
    network = Crossing(protocol, seed)
    for _ in range(60):
        network.step()
    for turn in range(20 * SIZE):
        network.settle()
        if not network.stuck():
            break
        if turn % 4 == 3 and not network.leaders():
            network.elect(turn // 4 % SIZE)
    assert not network.stuck()
    assert all(network.values.get(read, value) == value for read, (_, _, value) in network.reads.items())
    return network


@both_protocols
@pytest.mark.parametrize("seed", range(8))
def test_every_read_completes_with_a_fresh_value(protocol, seed):
    network = cross(protocol, seed)
    assert any(read in network.values for read in network.reads)


@both_protocols
@pytest.mark.parametrize("reads", ["log", "index", "lease"])
def test_a_leader_is_elected_while_clocks_are_negative(protocol, reads):
    network = Readers(protocol, reads=reads, check_quorum=True, start_ns=-1000_000 * MS)
    network.elect(1, among=(1, 2))
    network.write(1, B, among=(1, 2))
    network.read(2, GET, among=(1, 2))
    assert network.values[GET] == B.value


@both_protocols
@both_batchings
def test_a_read_index_outlives_its_sender(protocol, batch):
    """Replica 2 has a read index for a write that it lacks, and gets the write from the next leader."""
    network = Readers(protocol, one_read_batch=batch)
    network.write(0, B, among=(0, 1))
    network.submit(2, GET)
    while not network.replica(2).follower_reads.indexed:
        network._deliver_at(0)
    second = Command(20, 1, "get", A.key)
    network.submit(2, second)
    network.exchange(among=())
    network.elect(1, among=(1, 2))
    network.heartbeat(1, among=(1, 2))
    assert network.values[GET] == network.values[second] == B.value
