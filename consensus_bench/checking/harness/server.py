"""A replica with its disk and state machine, as used by the harness."""

from collections.abc import Hashable
from typing import Any

from consensus_bench.contract import Command, Effect, Key, Replica, ReplicaId, Snapshot, apply, image
from consensus_bench.contract.context import ANSWER, COMMIT, DECIDE, EXECUTE, INSTALL, READ, TAKE_SNAPSHOT
from consensus_bench.verification import Verifier


def encode_results(results: dict[tuple[int, int], int | None]) -> tuple[tuple[int, int, int | None], ...]:
    """Encode ``results`` for a snapshot, omitting those that are None."""
    return tuple((*request, result) for request, result in sorted(results.items()) if result is not None)


class Server:
    """The state of one server.

    ``replica`` is None while the server is down. ``store`` is the state machine. ``results`` caches responses by
    (client, sequence) for retries.
    """

    __slots__ = ("disk", "incarnation", "replica", "results", "store")

    def __init__(self) -> None:
        self.replica: Replica | None = None
        self.incarnation = 0
        """The number of restarts."""
        self.disk: dict[Hashable, Any] = {}
        """The durable records."""
        self.store: dict[Key, int] = {}
        self.results: dict[tuple[int, int], int | None] = {}

    def crash(self) -> None:
        """Discard everything except the disk."""
        self.replica = None
        self.store.clear()
        self.results.clear()

    def become_visible(self, me: ReplicaId, effect: Effect, verifier: Verifier) -> Any:
        """Apply a commit, execution, read, response or snapshot effect.

        The effect is reported to the verifier, unless it is the response to a get whose result is cached.

        For a response, returns the value that the client receives. For ``TAKE_SNAPSHOT``, returns the snapshot.
        """
        tag, a, b = effect
        if tag == COMMIT:
            verifier.committed(me, a, b)
        elif tag == DECIDE:
            verifier.decided(me, a, b)
        elif tag == EXECUTE:
            verifier.executed(me, a)
            self.results[a.client, a.sequence] = apply(self.store, a)
        elif tag == READ:
            verifier.read(me, a)
            self.results[a.client, a.sequence] = self.store.get(a.key)
        elif tag == ANSWER:
            return self._response(me, a, verifier)
        elif tag == TAKE_SNAPSHOT:
            snapshot = Snapshot(a, image(self.store), encode_results(self.results))
            verifier.snapshot(me, snapshot)
            return snapshot
        else:
            assert tag == INSTALL, f"effect {tag} is unknown"
            verifier.installed(me, a)
            self.store.clear()
            self.store.update(a.items)
            self.results.update({(client, sequence): result for client, sequence, result in a.results})
        return None

    def _response(self, me: ReplicaId, command: Command, verifier: Verifier) -> int | None:
        request = (command.client, command.sequence)
        if command.kind != "get" or request not in self.results:
            verifier.answered(me, command)
        return self.results.get(request)
