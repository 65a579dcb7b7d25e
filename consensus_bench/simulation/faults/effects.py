"""The rows of the fault log.

Each row records whether the fault affected the run. For example, a slow disk without writes, the skewed clock of a
crashed machine and a partition between two crashed replicas have no effect.
"""

from typing import Final, NamedTuple

import msgspec

TOOK_EFFECT: Final = "took effect"
NO_EFFECT: Final = "no effect"
_BLOCKED: Final = "its repair of a lost disk waits for every other replica"
BLOCKED_REPAIR: Final = f"{_BLOCKED}. That is a limit of this implementation, so it is not ranked"
"""The cause of a run in which a replica has noted that (contract/storage.py)."""


def is_blocked_repair(cause: object) -> bool:
    """Return whether a cell of the column ``cause`` names a blocked repair."""
    return isinstance(cause, str) and _BLOCKED in cause


class Injected(NamedTuple):
    """One occurrence of a fault. ``target`` names the affected sites or links; ``line`` is its ``--fault`` spec.

    ``outcome`` is ``TOOK_EFFECT``, ``NO_EFFECT`` or, for an admin command, "refused: REASON". An admin command takes
    effect at ``end_ns``.
    """

    start_ns: int
    end_ns: int
    kind: str
    target: str
    outcome: str
    line: str


class Diagnosis(msgspec.Struct, frozen=True):
    """What the faults had done when the load ended. A live run has none of these values."""

    cause: str = ""
    """Why clients would not recover, or ``BLOCKED_REPAIR``."""
    lost_groups: int = 0
    """With several groups, how many have no majority."""
    keys: dict[int, str] = {}
    """The storage keys that were corrupted, by position in the fault log."""
    not_injected: dict[str, str] = {}
    """Why a fault never began, by its ``--fault`` spec."""
    tiny_timeouts: tuple[str, ...] = ()
    """The user processes that wait for under 1 µs."""
