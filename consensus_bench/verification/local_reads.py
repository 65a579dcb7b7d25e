"""Checks local reads (``Context.read_local``), which are exempt from linearizability, and measures their staleness.

*Consistent prefix*: a local read returns the key's value after the writes that the replica has executed since it
started, counting those of an installed snapshot. online.py checks that these writes are committed, are a prefix of the
one order of the key's writes, and are never rolled back. A local read therefore returns no uncommitted or invented
value, and a replica's reads of a key go back in time only when it restarts.

A write *takes effect* when the first replica executes it. A read's *staleness* is the time since the oldest write that
its replica lacks took effect, on any key, or 0 if it lacks none.
"""

from typing import Final, NamedTuple

import msgspec

from consensus_bench.contract import Command, Effect, Key, Options, PropertyViolated, ReplicaId, Snapshot
from consensus_bench.contract.context import EXECUTE, INSTALL, READ_LOCAL
from consensus_bench.contract.text import explain
from consensus_bench.verification.linearizability import LINEARIZABILITY

CONSISTENT_PREFIX: Final = "consistent prefix"
LINEARIZABLE_WRITES: Final = "linearizability of writes"
"""The name under which the linearizability check is reported if it leaves out local reads."""


def selects_local_reads(options: Options) -> bool:
    """Return whether the user set ``reads = "local"``. A protocol cannot weaken its own checks with such a default."""
    if getattr(options, "reads", "") != "local":
        return False
    return any(field.name == "reads" and field.default != "local" for field in msgspec.structs.fields(options))


def check_permitted(selected: bool, replica: ReplicaId, command: Command) -> None:
    """Check that ``replica`` may serve ``command`` as a local read."""
    if command.kind != "get":
        template = "{:replica} serves the write {} as a local read"
        raise PropertyViolated(LINEARIZABILITY, explain(template, replica, command))
    if not selected:
        template = '{:replica} serves {} as a local read, but reads = "local" was not selected'
        raise PropertyViolated(LINEARIZABILITY, explain(template, replica, command))


class Staleness(NamedTuple):
    """How far behind a local read was. It is ``outdated`` if its replica lacked a write of any of its keys."""

    lag_ns: int
    outdated: bool


class LocalReads:
    """Follows the executions of one run. Report each event when it becomes visible, in time order."""

    def __init__(self, replicas: int) -> None:
        self.served: dict[tuple[int, int, int], Staleness] = {}
        """Every local read by client, sequence number and the time of its response."""
        self._writes: list[tuple[Key, int, int]] = []
        """The key, value and time of each write, in the order in which they took effect."""
        self._by_request: dict[tuple[int, int], int] = {}
        self._by_item: dict[tuple[Key, int], int] = {}
        self._latest: dict[Key, int] = {}
        self._held: list[dict[Key, int]] = [{} for _ in range(replicas)]
        """Each replica's last write of each first key, as in its store. Like the three above, it holds indexes into
        ``_writes``. Only ``_latest`` follows all the keys that a command writes."""
        self._complete = [0] * replicas
        """For each replica, a number of leading writes that it has all executed."""

    def follow(self, replica: ReplicaId, effect: Effect, at_ns: int = 0) -> None:
        """Record any effect. The effect of a local read has the read's result as its last item."""
        tag, a, b = effect
        if tag == EXECUTE:
            self.executed(replica, a, at_ns)
        elif tag == INSTALL:
            self.installed(replica, a)
        elif tag == READ_LOCAL:
            self.served[a.client, a.sequence, at_ns] = self.read(replica, a, b, at_ns)

    def executed(self, replica: ReplicaId, command: Command, at_ns: int) -> None:
        """Record an execution."""
        if command.kind != "get":
            number = self._by_request.setdefault((command.client, command.sequence), len(self._writes))
            if number == len(self._writes):
                self._writes.append((command.key, command.value, at_ns))
                self._by_item[command.key, command.value] = self._latest[command.key] = number
                if command.more_keys:
                    self._latest.update(dict.fromkeys(command.written_keys, number))
            self._held[replica][command.key] = number

    def installed(self, replica: ReplicaId, snapshot: Snapshot) -> None:
        """Record the installation of a snapshot."""
        for key, value in snapshot.items:
            if (key, value) not in self._by_item:
                template = "{:replica} installs the value {} of key {}, which no executed command wrote"
                text = explain(template, replica, value, key)
                raise PropertyViolated(CONSISTENT_PREFIX, text)
        self._held[replica] = {item[0]: self._by_item[item] for item in snapshot.items}

    def restarted(self, replica: ReplicaId) -> None:
        """Record that ``replica`` starts again with an empty state machine."""
        self._held[replica] = {}
        self._complete[replica] = 0

    def read(self, replica: ReplicaId, command: Command, result: int | None, at_ns: int) -> Staleness:
        """Check the result of a local read, and return its staleness at ``at_ns``."""
        held = self._held[replica]
        writes = self._writes
        number = held.get(command.key)
        expected = None if number is None else writes[number][1]
        if result != expected:
            template = "{:replica} returns {} for {}, but its executed writes leave {}"
            text = explain(template, replica, result, command, expected)
            raise PropertyViolated(CONSISTENT_PREFIX, text)
        missing = self._complete[replica]
        while missing < len(writes) and held.get(writes[missing][0], -1) >= missing:
            missing += 1
        self._complete[replica] = missing
        lag_ns = at_ns - writes[missing][2] if missing < len(writes) else 0
        for key in command.keys:
            latest = self._latest.get(key)
            if latest is not None and held.get(writes[latest][0], -1) < latest:
                return Staleness(lag_ns, True)
        return Staleness(lag_ns, False)
