"""The visible history of each replica, on which the safety properties are checked.

An observation lists, for each incarnation (from a start to the next crash), what a replica has committed and what it
has executed in which order. Observations are interned as integers.
"""

from typing import Any, TypeAlias

from consensus_bench.checking.explorer.handlers import Event
from consensus_bench.checking.explorer.incarnations import NEW, Incarnation, Snapshots, extended, installed, results_of
from consensus_bench.contract import Command, PropertyViolated, Snapshot
from consensus_bench.contract.context import COMMIT, DECIDE, EXECUTE, INSTALL, TAKE_SNAPSHOT
from consensus_bench.verification.online import EXECUTION_ORDER, VALIDITY, Verifier

type Incarnations = tuple[Incarnation, ...]
"""A replica's past incarnations in canonical order, followed by the current one."""
Broken: TypeAlias = tuple[str, str] | None
"""A violation as (property, detail), or None."""


class Observations:
    """Interned observations with the violation, if any, that the verifier found in each."""

    def __init__(self, replicas: int, decides: str, commands: tuple[Command, ...], snapshots: Snapshots) -> None:
        self._snapshots = snapshots
        self.incarnations: list[Incarnations] = [(NEW,)]
        self.broken: list[Broken] = [None]
        self._replicas = replicas
        self._decides = decides
        self._known = set(commands)
        self._numbers: dict[tuple[Incarnations, Broken], int] = {((NEW,), None): 0}
        """The integer ID of each observation. The key includes any violation, because the history alone may hide it: a
        second commit at a position replaces the first."""
        self._after: dict[tuple[int, tuple[Event, ...]], int] = {}
        self._pairs: dict[tuple[int, int], Broken] = {}

    def after(self, seen: int, events: tuple[Event, ...]) -> int:
        """Return the observation ``seen`` extended by ``events``."""
        key = (seen, events)
        if key not in self._after:
            self._after[key] = self._extend(self.incarnations[seen], self.broken[seen], events)
        return self._after[key]

    def crashed(self, seen: int) -> int:
        """Return the observation after a crash and restart."""
        *past, last = self.incarnations[seen]
        last = (last[0], last[1], ())  # read results do not survive a crash
        ended = {*past} | ({last} if last != NEW else set())
        return self._number((*sorted(ended, key=repr), NEW), self.broken[seen])

    def results(self, seen: int) -> dict[tuple[int, int], int | None]:
        """Return the results that the replica can respond with, by (client, sequence)."""
        return results_of(self.incarnations[seen][-1])[1]

    def compare(self, a: int, b: int) -> Broken:
        """Return any violation between the observations of two replicas."""
        if a == b == 0:
            return None
        key = (a, b) if a <= b else (b, a)
        if key not in self._pairs:
            self._pairs[key] = self._check(self.incarnations[key[0]], self.incarnations[key[1]])
        return self._pairs[key]

    def _check(self, *replicas: Incarnations) -> Broken:
        verifier = Verifier(self._replicas, self._decides)
        for replica, incarnations in enumerate(replicas):
            if broken := _try(_feed, verifier, replica, incarnations):
                return broken
        return None

    def _extend(self, incarnations: Incarnations, broken: Broken, events: tuple[Event, ...]) -> int:
        incarnation = incarnations[-1]
        verifier = Verifier(self._replicas, self._decides)
        broken = broken or _try(_feed, verifier, 0, incarnations)
        for tag, a, b in events:
            if tag == COMMIT:
                if b not in self._known and b.kind != "noop":
                    broken = broken or (VALIDITY, f"{b} is committed at position {a}, but no client submitted it")
                broken = broken or _try(verifier.committed, 0, a, b)
            elif tag == DECIDE:
                broken = broken or _try(verifier.decided, 0, a, b)
            elif tag == EXECUTE:
                broken = broken or _try(verifier.executed, 0, a)
            elif tag == TAKE_SNAPSHOT:
                broken = broken or _try(verifier.snapshot, 0, a)
            elif tag == INSTALL:
                broken = broken or self._rolls_back(incarnation, a)
                incarnation = installed(incarnation, self._snapshots.covered(a) or NEW)
                verifier = Verifier(self._replicas, self._decides)
                broken = broken or _try(_feed, verifier, 0, (*incarnations[:-1], incarnation))
            if tag not in (TAKE_SNAPSHOT, INSTALL):
                incarnation = extended(incarnation, tag, a, b)
        return self._number((*incarnations[:-1], incarnation), broken)

    def _rolls_back(self, incarnation: Incarnation, snapshot: Snapshot) -> Broken:
        """Return a violation if the installed snapshot lacks a command that this incarnation has executed."""
        covered = self._snapshots.covered(snapshot) or NEW
        lacking = [command for command in incarnation[1] if command not in covered[1]]
        if lacking:
            return (EXECUTION_ORDER, f"a snapshot of position {snapshot.position} rolls back {lacking[0]}")
        return None

    def _number(self, incarnations: Incarnations, broken: Broken) -> int:
        number = self._numbers.get((incarnations, broken))
        if number is None:
            number = self._numbers[incarnations, broken] = len(self.incarnations)
            self.incarnations.append(incarnations)
            self.broken.append(broken)
        return number


def _try(call: Any, *arguments: Any) -> Broken:
    try:
        call(*arguments)
    except PropertyViolated as violation:
        return (violation.name, violation.detail)
    return None


def _feed(verifier: Verifier, replica: int, incarnations: Incarnations) -> None:
    """Replay all incarnations of a replica into the verifier."""
    for number, (commits, executed, _) in enumerate(incarnations):
        if number:
            verifier.restarted(replica)
        for position, command, decision in commits:
            verifier.committed(replica, position, command)
            if decision is not None:
                verifier.decided(replica, position, decision)
        for command in executed:
            verifier.executed(replica, command)
