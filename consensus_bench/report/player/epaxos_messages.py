"""Reads the messages of EPaxos as statements about single instances, whether they are full, short or batched."""

from typing import Any, Final, Literal, NamedTuple, TypeAlias

from consensus_bench.contract import Command

InstanceId: TypeAlias = tuple[int, int]
_Kind: TypeAlias = Literal["proposal", "vote", "accept", "commit", "recover", "validate"]

_PACKAGE: Final = "consensus_bench.protocols.epaxos."
_KINDS: Final[dict[str, _Kind]] = {
    "PreAccept": "proposal",
    "PreAcceptBatch": "proposal",
    "PreAcceptOk": "vote",
    "PreAcceptReply": "vote",
    "PreAcceptBatchReply": "vote",
    "Accept": "accept",
    "AcceptShort": "accept",
    "AcceptBatch": "accept",
    "Commit": "commit",
    "CommitShort": "commit",
    "CommitBatch": "commit",
    "Recover": "recover",
    "Validate": "validate",
    "TryPreAccept": "validate",
}


class Statement(NamedTuple):
    """What a message says about ``instance``. A vote without ``deps`` is for the proposed attributes."""

    kind: _Kind
    instance: InstanceId
    ballot: Any
    command: Command | None
    deps: tuple[int, ...]
    seq: int
    quorum: int

    def depends_on(self, instance: InstanceId) -> bool:
        """Whether ``deps`` includes the instance."""
        row, number = instance
        return row in range(len(self.deps)) and number <= self.deps[row]


def is_of_epaxos(kind: type) -> bool:
    """Whether this is a class of the shipped EPaxos. Other protocols use its messages' names in other senses."""
    return kind.__module__.startswith(_PACKAGE)


def statements_in(message: Any) -> list[Statement]:
    """Return a statement for each instance that ``message`` proposes, votes on, recovers or decides."""
    if not is_of_epaxos(type(message)):
        return []
    name = type(message).__name__
    if name == "Committed":
        return [statement for commit in message.commits for statement in statements_in(commit)]
    if name not in _KINDS:
        return []

    statement = Statement(
        _KINDS[name],
        message.first if hasattr(message, "first") else message.instance,
        getattr(message, "ballot", None),
        getattr(message, "command", None),
        getattr(message, "deps", ()),
        getattr(message, "seq", 0),
        getattr(message, "quorum", 0),
    )
    if not hasattr(message, "first"):
        return [statement]
    commands = getattr(message, "commands", ()) or [None] * message.count
    return [_member(statement, offset, command) for offset, command in enumerate(commands)]


def _member(batch: Statement, offset: int, command: Command | None) -> Statement:
    """A member of a batch also depends on the members before it."""
    row, first = batch.instance
    deps = [*batch.deps]
    if offset and row in range(len(deps)):
        deps[row] = max(deps[row], first + offset - 1)
    return batch._replace(instance=(row, first + offset), command=command, deps=tuple(deps), seq=batch.seq + offset)
