"""The history of one incarnation of a replica (from a start to the next crash), and snapshots of such histories.

To check a replica that installs a snapshot, the model checker must know which commits the snapshot covers. A snapshot
stores the results of clients' commands, so the model checker adds a *tag*: a dummy result that identifies the history.
Protocols store and forward the tag like any other result. ``without_tag`` removes it.
"""

from bisect import insort
from typing import Any, Final

import msgspec

from consensus_bench.checking.harness.server import encode_results
from consensus_bench.contract import Command, Key, Message, Snapshot, apply, image
from consensus_bench.contract.context import COMMIT, DECIDE, EXECUTE, READ

type ReadResults = tuple[tuple[tuple[int, int], int | None], ...]
"""The results of reads that bypassed the log, sorted by (client, sequence)."""
type Incarnation = tuple[tuple[tuple[Any, Command, Any], ...], tuple[Command, ...], ReadResults]
"""Commits as (position, command, decision or None) in position order, executed commands in order, and reads."""

NEW: Final[Incarnation] = ((), (), ())
TAG_CLIENT: Final = -1_000_000
"""The dummy client ID of a snapshot's tag."""


def extended(incarnation: Incarnation, tag: int, subject: Any, value: Any = None) -> Incarnation:
    """Return ``incarnation`` with one more COMMIT, DECIDE, EXECUTE or READ effect."""
    commits, executed, reads = incarnation
    if tag == COMMIT:
        others = [entry for entry in commits if entry[0] != subject]
        insort(others, (subject, value, None), key=lambda entry: entry[0])
        return (tuple(others), executed, reads)
    if tag == DECIDE:
        return (tuple((*entry[:2], value) if entry[0] == subject else entry for entry in commits), executed, reads)
    if tag == EXECUTE:
        return (commits, (*executed, subject), reads)
    assert tag == READ, f"effect {tag} is unknown"
    result = results_of(incarnation)[0].get(subject.key)
    return (commits, executed, tuple(sorted({**dict(reads), (subject.client, subject.sequence): result}.items())))


def installed(incarnation: Incarnation, covered: Incarnation) -> Incarnation:
    """Return ``incarnation`` after installing a snapshot of the history ``covered``."""
    commits = {entry[0]: entry for entry in (*incarnation[0], *covered[0])}
    reads = {**dict(incarnation[2]), **dict(covered[2])}
    return (tuple(sorted(commits.values(), key=lambda entry: entry[0])), covered[1], tuple(sorted(reads.items())))


def results_of(incarnation: Incarnation) -> tuple[dict[Key, int], dict[tuple[int, int], int | None]]:
    """Return the final contents of the state machine, and the result of each command by (client, sequence)."""
    store: dict[Key, int] = {}
    results: dict[tuple[int, int], int | None] = {}
    for command in incarnation[1]:
        if command.kind != "noop":  # executing a no-op is a violation, which is reported elsewhere
            results.setdefault((command.client, command.sequence), apply(store, command))
    return store, results | dict(incarnation[2])


class Snapshots:
    """Maps the snapshots taken during a search to the histories that they cover."""

    def __init__(self) -> None:
        self._covered: list[Incarnation] = []
        self._numbers: dict[Incarnation, int] = {}

    def take(self, incarnation: Incarnation, position: Any) -> Snapshot:
        """Return a tagged snapshot that covers the commands executed in ``incarnation``."""
        executed = set(incarnation[1])
        commits = tuple(entry for entry in incarnation[0] if entry[1] in executed or _up_to(entry[0], position))
        reads = tuple(result for result in incarnation[2] if result[1] is not None)  # snapshots omit None results
        covered = (commits, incarnation[1], reads)
        number = self._numbers.setdefault(covered, len(self._covered))
        if number == len(self._covered):
            self._covered.append(covered)
        store, results = results_of(incarnation)
        return Snapshot(position, image(store), ((TAG_CLIENT, number, None), *encode_results(results)))

    def covered(self, snapshot: Snapshot) -> Incarnation | None:
        """Return the history that ``snapshot`` covers, or None if no replica took it."""
        for client, number, _ in snapshot.results:
            if client == TAG_CLIENT:
                return self._covered[number]
        return None


def _up_to(position: Any, last: Any) -> bool:
    """Whether a snapshot at ``last`` covers the log ``position``. This is needed for no-ops and duplicates, which are
    committed but never executed."""
    return isinstance(position, int) and position <= last


def without_tag(value: Any) -> Any:
    """Remove the model checker's tag from a snapshot, or from the snapshots in a message."""
    if isinstance(value, Snapshot):
        results = tuple(result for result in value.results if result[0] != TAG_CLIENT)
        return value if len(results) == len(value.results) else msgspec.structs.replace(value, results=results)
    if isinstance(value, Message):
        changed = {}
        for name in value.__struct_fields__:
            field = getattr(value, name)
            if isinstance(field, Snapshot):
                changed[name] = without_tag(field)
        return msgspec.structs.replace(value, **changed) if changed else value
    return value
