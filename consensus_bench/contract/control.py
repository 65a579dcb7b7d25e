"""Messages from a driver, such as the simulator, to a replica: snapshots and admin commands.

A protocol declares support for such a message by listing its type in ``Replica.messages``. A replica that rejects or
aborts an admin command calls ``ctx.note("refused: REASON", command)``, and the reason appears in the report.
"""

from typing import Final

from consensus_bench.contract.values import Key, Message, ReplicaId

OPERATOR: Final = -1
"""The ``source`` of admin commands (``HandOver``, ``ChangeMembers``)."""
LEADERSHIP_CHANGED: Final = "leadership has changed"
"""The reason with which a leader that steps down aborts a membership change. The simulator repeats it at the next."""


class Snapshot(Message, frozen=True, gc=False):
    """The state machine after executing all positions up to ``position``.

    ``items`` holds the key-value pairs, sorted by key. ``results`` holds the (client, sequence, result) triples that
    are needed to respond to retries (Raft thesis, section 6.3).

    ``ctx.take_snapshot`` delivers a snapshot to ``on_snapshot``, and ``ctx.install`` restores one. The protocol must
    save its own metadata, such as client sessions, separately.
    """

    position: int
    items: tuple[tuple[Key, int], ...]
    results: tuple[tuple[int, int, int | None], ...] = ()


class HandOver(Message, frozen=True, gc=False):
    """Asks the leader to transfer leadership to ``to``, or to a running replica of its choice if ``to`` is None.

    The transfer is complete when another replica calls ``ctx.note("elected")``.
    """

    to: ReplicaId | None


class ChangeMembers(Message, frozen=True, gc=False):
    """Asks the leader to change the cluster membership to ``members``.

    The change is complete when a replica calls ``ctx.note("members_changed")``.
    """

    members: tuple[ReplicaId, ...]


def image(store: dict[Key, int]) -> tuple[tuple[Key, int], ...]:
    """Return the store's items in a canonical order."""
    return tuple(sorted(store.items(), key=lambda item: (str(item[0]), item[1])))
