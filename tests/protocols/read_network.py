"""Raft and Multi-Paxos clusters on each read path, driven event by event."""

from typing import Any

import pytest
from paxos_network import PLAIN, put
from raft_network import RaftNetwork

from consensus_bench.contract import LOST, OPERATOR, Command, PropertyViolated
from consensus_bench.protocols.multi_paxos import MultiPaxos
from consensus_bench.protocols.raft import Raft

A, B = put(1, client=1), put(1, client=2)
OLD, GET, OTHER = (Command(client, 1, "get", "x") for client in (7, 8, 9))
both_protocols = pytest.mark.parametrize("protocol", [Raft, MultiPaxos])
both_batchings = pytest.mark.parametrize("batch", [False, True])


class Readers(RaftNetwork):
    """A cluster led by replica 0 in which A is committed. It records the values read and the messages delivered."""

    def __init__(self, protocol: Any, size: int = 3, **settings: Any) -> None:
        self.delivered: list[Any] = []
        self.values: dict[Command, int | None] = {}
        super().__init__(protocol, size, 0, **{**PLAIN, "reads": "index", "follower_reads": True, **settings})
        self.world.answered = self._answered
        self.exchange()
        self.write(0, A)
        self.delivered.clear()

    def _answered(self, replica: int, command: Command, value: int | None) -> None:
        self.responses.append((replica, command))
        self.values.setdefault(command, value)

    def _deliver_at(self, position: int) -> None:
        self.delivered.append(self.world.in_flight[position])
        super()._deliver_at(position)

    def write(self, me: int, command: Command, among: Any = None) -> None:
        self.submit(me, command)
        self.exchange(among)
        assert command in self.values

    def read(self, me: int, command: Command, among: Any = None) -> list[Any]:
        """Submit a read and return the messages between replicas that it caused."""
        self.submit(me, command)
        self.delivered.clear()
        self.exchange(among)
        return self.delivered[:]

    def heartbeat(self, leader: int = 0, among: Any = None) -> None:
        self.fire(leader, "heartbeat")
        self.exchange(among)

    def catch_up(self, leader: int = 0) -> None:
        for _ in range(3):
            for me, server in enumerate(self.world.servers):
                for timer in sorted({"retry", "ask", "read"} & set(server.timers)):
                    self.fire(me, timer)
            self.heartbeat(leader)

    def restart(self, me: int, lose_disk: bool) -> None:
        self.world.crash(me)
        if lose_disk:
            self.world.damage(me, LOST)
        self.world.restart(me)
        self._sync()

    def order(self, me: int, command: Any) -> None:
        self.world.in_flight.append((OPERATOR, me, command))
        self._deliver_at(len(self.world.in_flight) - 1)

    def require_fresh(self) -> None:
        """GET, which follows the write B, must return B's value if it has completed."""
        if self.values.get(GET, B.value) != B.value:
            raise PropertyViolated("linearizability", f"a stale read of {self.values[GET]}")
