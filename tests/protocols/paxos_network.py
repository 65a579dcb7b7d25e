"""A cluster that a test drives event by event. Writes are durable immediately unless the test stalls the disk."""

from collections.abc import Callable, Collection
from typing import Any

from consensus_bench.checking.random_runs import World
from consensus_bench.contract import LOST, Cluster, Command, Message, PropertyViolated, Replica
from consensus_bench.contract.context import BROADCAST_UNSYNCED
from consensus_bench.contract.registry import make_options


def put(sequence: int, client: int = 0) -> Command:
    """Build a write with a unique value."""
    return Command(client, sequence, "put", "x", 100 * client + sequence)


def sent(effects: list[Any], kind: type) -> list[Any]:
    """Return (recipients, message) for each message of type ``kind`` that ``effects`` sends."""
    return [(a, b) for tag, a, b in effects if tag <= BROADCAST_UNSYNCED and type(b) is kind]


PLAIN: dict[str, Any] = {"pre_vote": False, "check_quorum": False}
"""Options under which a timeout starts an election directly and a leader never steps down on its own."""


class Network:
    """Holds messages in flight until the test delivers or drops them, and checks every step. Options default to
    ``PLAIN``."""

    def __init__(
        self,
        protocol: type[Replica],
        size: int = 3,
        first_leader: int | None = None,
        start_ns: int = 0,
        large_state: bool = False,
        **settings: Any,
    ) -> None:
        self.now_ns = start_ns
        """The reading of every clock."""
        self.responses: list[tuple[int, Command]] = []
        self.stalled_disks: set[int] = set()
        """Replicas whose writes do not become durable, until they crash."""
        self.world = World(
            protocol,
            make_options(protocol, {**self._plain(protocol), **settings}, size),
            Cluster(size, (), first_leader),
            draw=lambda low_ns, high_ns: low_ns,
            answered=lambda replica, command, result: self.responses.append((replica, command)),
            clock=lambda replica: self.now_ns,
            large_state=large_state,
        )
        self.world.start()
        self._sync()

    @staticmethod
    def _plain(protocol: type[Replica]) -> dict[str, Any]:
        return {name: value for name, value in PLAIN.items() if name in protocol.options_type.__struct_fields__}

    def replica(self, me: int) -> Any:
        """Return a replica for inspection."""
        return self.world.servers[me].replica

    def in_flight(self, kind: type[Message]) -> list[tuple[int, int, Any]]:
        """Return (source, to, message) for each message of this type in flight."""
        return [packet for packet in self.world.in_flight if type(packet[2]) is kind]

    def submit(self, me: int, *commands: Command) -> None:
        """Deliver client commands to ``me``."""
        for command in commands:
            self.world.request(me, command)
            self._deliver_at(len(self.world.in_flight) - 1)

    def deliver(self, source: int, to: int, kind: type[Message], duplicate: bool = False) -> None:
        """Deliver the oldest matching message. With ``duplicate``, a duplicate stays in flight."""
        position = self._find(source, to, kind)
        packet = self.world.in_flight[position]
        self._deliver_at(position)
        if duplicate:
            self.world.in_flight.append(packet)

    def drop(self, source: int, to: int, kind: type[Message]) -> None:
        """Drop the oldest matching message."""
        del self.world.in_flight[self._find(source, to, kind)]

    def exchange(self, among: Collection[int] | None = None, keep: type[Message] | None = None) -> None:
        """Deliver messages in FIFO order until none are left. Drop those from or to replicas outside ``among``, and
        leave those of type ``keep`` in flight."""
        kept = []
        while self.world.in_flight:
            source, to, message = self.world.in_flight[0]
            if type(message) is keep:
                kept.append(self.world.in_flight.pop(0))
            elif among is not None and not (source in among and to in among):
                del self.world.in_flight[0]
            else:
                self._deliver_at(0)
        self.world.in_flight += kept

    def fire(self, me: int, name: str) -> None:
        """Fire an armed timer."""
        self.world.fire(me, name)
        self._sync()

    def crash(self, me: int) -> None:
        """Crash a replica and restart it from its disk."""
        self.world.crash(me)
        self.stalled_disks.discard(me)
        self.world.restart(me)
        self._sync()

    def _find(self, source: int, to: int, kind: type[Message]) -> int:
        for position, packet in enumerate(self.world.in_flight):
            if packet[:2] == (source, to) and type(packet[2]) is kind:
                return position
        raise AssertionError(f"no {kind.__name__} is in flight from {source} to {to}: {self.world.in_flight}")

    def _deliver_at(self, position: int) -> None:
        self.world.in_flight.append(self.world.in_flight.pop(position))
        self.world.deliver(len(self.world.in_flight) - 1)
        self._sync()

    def _sync(self) -> None:
        for me, server in enumerate(self.world.servers):
            if me not in self.stalled_disks:
                self.world.sync(me, len(server.pending))


def violated(schedule: Callable[[type[Replica]], Any], protocol: type[Replica]) -> str | None:
    """Return the property that ``protocol`` violates under ``schedule``, or None.

    A schedule is a function that drives a cluster through a fixed sequence of events. It kills a mutant (a protocol
    with a deliberate bug, see tests/mutants/) if the mutant violates a property.
    """
    try:
        schedule(protocol)
    except PropertyViolated as violation:
        return violation.name
    return None


def damage_disk(network: Network, me: int, *keys: Any) -> None:
    """Restart a replica with the records ``keys`` corrupt, or with its whole disk lost if none are given."""
    network.world.crash(me)
    network.stalled_disks.discard(me)
    network.world.damage(me, keys or LOST)
    network.world.restart(me)
    network._sync()
