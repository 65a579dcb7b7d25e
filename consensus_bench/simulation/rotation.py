"""The route "any": a client sends its requests to the voters in turn. Simulated and live clients share this rule.

etcd's Go client does this, and Consul's agents each pick a server at random, which spreads a site's requests alike.
A silent replica keeps its turn until a request has timed out there, and for at least ``drop_after_ns`` after the last
request that it served. That stands for a keepalive, or for the timeout of an agent's calls. From then on, fallbacks.py
decides when it returns.
"""

from collections.abc import Sequence

from consensus_bench.contract import Command
from consensus_bench.simulation.fallbacks import Fallbacks, Served


class Rotation:
    """The turns of one session. ``start`` keeps the clients of a run from all beginning at their nearest replica."""

    __slots__ = ("_drop_after_ns", "_turn")

    def __init__(self, start: int, drop_after_ns: int) -> None:
        self._turn = start
        self._drop_after_ns = drop_after_ns

    def next(
        self, contacts: Sequence[int], fallbacks: Fallbacks | None, served: Served, command: Command, now_ns: int
    ) -> int:
        """Return the index of the contact that gets a new request. If none may be used, they all take turns."""
        for _ in contacts:
            self._turn += 1
            index = self._turn % len(contacts)
            replica = contacts[index]
            if fallbacks is None or served.since(now_ns - self._drop_after_ns, replica, command):
                return index
            if fallbacks.gives_turn(replica, command, now_ns):
                return index
        self._turn += 1
        return self._turn % len(contacts)

    def after(self, contacts: Sequence[int], current: int, fallbacks: Fallbacks | None) -> list[int]:
        """Return the indices of a request's next attempts: each of ``contacts`` once, and those left out last."""
        others = [index for index in range(len(contacts)) if index != current]
        start = (self._turn + 1) % max(len(others), 1)
        if not self._drop_after_ns:  # lasting retries would fall in step with a regular load, and skew the shares
            self._turn += 1
        in_turn = others[start:] + others[:start]
        left_out = [index for index in in_turn if fallbacks is not None and fallbacks.leaves_out(contacts[index])]
        return [*[index for index in in_turn if index not in left_out], *left_out, current]
