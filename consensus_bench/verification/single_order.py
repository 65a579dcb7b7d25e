"""Online safety checks for protocols that decide a single value, such as Basic Paxos."""

from collections.abc import Iterable
from typing import Any, NoReturn

from consensus_bench.contract import (
    Command,
    Position,
    PropertyViolated,
    ReplicaId,
)
from consensus_bench.contract.text import explain
from consensus_bench.verification.order import (
    EXACTLY_ONCE,
    VALIDITY,
    OnCommit,
    OnDecision,
    OnExecute,
    raise_disagreement,
    watch_decisions,
)


class SingleOrder:
    """Checks that all replicas commit the same command and execute it at most once."""

    __slots__ = ("_committed", "_compare", "_decided", "_executed")

    def __init__(self, replicas: int) -> None:
        self._decided: Command | None = None
        self._compare = watch_decisions()
        self._committed = [False] * replicas
        self._executed = [False] * replicas

    def watch(self) -> tuple[OnCommit, OnDecision, OnExecute]:
        return self._check_commit, self._compare, self._check_execution

    def _check_commit(self, replica: ReplicaId, position: Position, command: Command, decision: Any = None) -> None:
        if self._decided is None:
            self._decided = command
        elif self._decided != command:
            raise_disagreement(replica, position, self._decided, command)
        self._committed[replica] = True
        if decision is not None:
            self._compare(replica, position, decision)

    def _check_execution(self, replica: ReplicaId, command: Command) -> None:
        is_due = self._committed[replica] and not self._executed[replica]
        if command.kind == "noop" or command != self._decided or not is_due:
            self._reject(replica, command)
        self._executed[replica] = True

    def _reject(self, replica: ReplicaId, command: Command) -> NoReturn:
        text = explain("{:replica} executes {}", replica, command)
        if command.kind == "noop":
            raise PropertyViolated(VALIDITY, explain("{}: a no-op is never executed", text))
        if not self._committed[replica]:
            raise PropertyViolated(VALIDITY, explain("{} without having committed it", text))
        if command != self._decided:
            raise PropertyViolated(VALIDITY, explain("{}, but {} is decided", text, self._decided))
        raise PropertyViolated(EXACTLY_ONCE, explain("{} again", text))

    def chosen(self) -> Iterable[Command]:
        return iter(() if self._decided is None else (self._decided,))

    def final_commands(self) -> Iterable[Command]:
        return self.chosen()

    def has_executed(self, replica: ReplicaId, command: Command) -> bool:
        return self._executed[replica] and command == self._decided

    def restarted(self, replica: ReplicaId) -> None:
        self._committed[replica] = self._executed[replica] = False

    def commits(self, replica: ReplicaId) -> int:
        return int(self._committed[replica])

    def executions(self, replica: ReplicaId) -> int:
        return int(self._executed[replica])
