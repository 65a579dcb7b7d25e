"""The network between the replicas and clients that count replies, in a random run."""

from random import Random
from typing import Final

from consensus_bench.checking.harness.replies import Reply
from consensus_bench.checking.harness.world import CLIENT, Packet, World
from consensus_bench.contract import Command

_MISSED: Final = 0.15
"""The probability that a reply does not arrive at once. It may arrive later."""
_STALE: Final = 0.3
"""The probability that a reply is followed by an earlier one for the same command."""


class ClientLinks:
    """Delays, loses, reorders and duplicates replies until ``heal``, and keeps the requests for late duplicates."""

    def __init__(self, world: World, random: Random) -> None:
        self._world = world
        self._random = random
        self._sent: dict[Command, list[Reply]] = {}
        world.replied = self._transmit

    def sending(self, command: Command) -> None:
        """Note that a client submits ``command``."""
        self._sent.setdefault(command, [])

    def heal(self) -> None:
        """Deliver new replies at once from now on. Those that have not arrived are lost."""
        self._world.replied = self._world.receive_reply

    def _transmit(self, reply: Reply) -> None:
        earlier = self._sent.setdefault(reply.command, [])
        if self._random.random() >= _MISSED:
            self._world.receive_reply(reply)
        if earlier and self._random.random() < _STALE:
            self._world.receive_reply(self._random.choice(earlier))
        earlier.append(reply)

    def late_traffic(self) -> list[Packet]:
        """Deliver some earlier replies to one command, and return late copies of its request."""
        if not self._sent:
            return []
        random = self._random
        size = self._world.cluster.size
        command, replies = random.choice(list(self._sent.items()))
        for reply in random.sample(replies, min(len(replies), size)):
            self._world.receive_reply(reply)
        return [(CLIENT, to, command) for to in random.sample(range(size), random.randint(0, size))]
