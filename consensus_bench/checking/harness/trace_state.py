"""The typed part of a trace: values with their meaning, and the state of a replica.

Diagrams read only these, so they need neither the protocol's code nor the text of a trace. In JSON a value is a scalar,
or an array that starts with its tag, such as ``["ballot", 2, 1, 0]``. declarations.py makes them.
"""

from typing import Final, TypeAlias

import msgspec

from consensus_bench.contract import Command

CHOSEN_BALLOT: Final = "chosen"
"""Stands for the infinite ballot of a chosen value."""
UNKNOWN_TERM: Final = "unknown"
"""Stands for the term of a Raft server that has lost its disk."""


class _Array(msgspec.Struct, frozen=True, array_like=True):
    """A struct that JSON stores without field names."""


class BallotValue(_Array, frozen=True, tag="ballot"):
    """A ballot. EPaxos counts rounds anew from a higher ``fence`` after each disk repair."""

    round: int
    replica: int
    fence: int = 0

    @property
    def is_initial(self) -> bool:
        """Whether this is round 0, which needs no promise."""
        return self.round == 0 and self.fence == 0


class InstanceValue(_Array, frozen=True, tag="instance"):
    """A position that is a pair, such as an EPaxos instance."""

    row: int
    number: int


class DependenciesValue(_Array, frozen=True, tag="dependencies"):
    """The last instance number of each row, or -1."""

    last: tuple[int, ...]


class CommandValue(_Array, frozen=True, tag="command"):
    """A client's command or a no-op."""

    command: Command


class Items(_Array, frozen=True, tag="items"):
    """A tuple, a list or a set without a declared meaning."""

    items: tuple[Value, ...]
    is_set: bool = False


class Record(_Array, frozen=True, tag="record"):
    """A message or another struct. Labels may leave out fields only if it is ``shipped`` with this package.

    ``text`` replaces the text of its fields, if these lack the names of nested structs.
    """

    kind: str
    fields: dict[str, Value]
    shipped: bool = False
    text: str = ""


class TermVote(_Array, frozen=True, tag="term vote"):
    """Raft's disk record of its term and vote."""

    term: Value
    candidate: Value


class InstanceVote(_Array, frozen=True, tag="instance vote"):
    """EPaxos' disk record of an uncommitted instance. ``command`` is None before the first vote."""

    phase: str
    command: Value
    deps: Value
    promised: Value


class Worded(_Array, frozen=True, tag="worded"):
    """A value that is known only as ``text`` and as a shorter ``label``."""

    text: str
    label: str


Value: TypeAlias = (
    BallotValue | InstanceValue | DependenciesValue | CommandValue | Items | Record | TermVote | InstanceVote | Worded
    | bool | int | float | str | None
)  # fmt: skip


class DiskRecord(_Array, frozen=True):
    """A record on the disk or a write, which may delete ``key``."""

    key: Value
    value: Value = None
    deleted: bool = False


class LogPosition(_Array, frozen=True):
    """An ``Entry`` of a replica's view."""

    position: Value
    status: str
    command: Value
    ballot: Value


class ReplicaState(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """A replica's view and its durable records. While it is down it has only the records, and no ``ballot``."""

    ballot: Value = None
    leader: int | None = None
    log: tuple[LogPosition, ...] = ()
    disk: tuple[DiskRecord, ...] = ()
