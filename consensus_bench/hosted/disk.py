"""A node's stable storage. The adapter keeps a copy of what it writes, from which it builds the checkers' view."""

from collections.abc import Mapping
from functools import lru_cache
from typing import Any, Final

import msgspec

from consensus_bench.contract import NOOP, Ballot, Command, Context, ProtocolBug, Snapshot
from consensus_bench.hosted.process import excerpt
from consensus_bench.hosted.wire import MAX_BYTES
from consensus_bench.protocols.common.sessions import SessionsImage

_SNAPSHOT: Final = msgspec.json.Decoder(tuple[Snapshot, SessionsImage])


def payload_of(command: Command) -> str:
    """Encode a command as text that needs no escaping in JSON, unless its key does."""
    if command == NOOP:
        return ""
    key = command.key if isinstance(command.key, int) else f"={command.key}"
    return f"{command.client} {command.sequence} {command.kind} {command.value} {command.size} {key}"


@lru_cache(1 << 16)
def command_of(payload: str) -> Command:
    """Decode a payload."""
    if not payload:
        return NOOP
    try:
        client, sequence, kind, value, size, key = payload.split(" ", 5)
        if not 0 <= int(size) <= MAX_BYTES:
            raise ValueError(size)
        return Command(int(client), int(sequence), kind, key[1:] if key[:1] == "=" else int(key), int(value), int(size))
    except ValueError:
        raise ProtocolBug(f"the host reported a payload that was never proposed: {excerpt(payload)}") from None


def data_of(snapshot: Snapshot, sessions: SessionsImage) -> str:
    """Encode the state machine and the client sessions as the ``data`` of a snapshot."""
    return msgspec.json.encode((snapshot, sessions)).decode()


@lru_cache(8)
def snapshot_of(data: str) -> tuple[Snapshot, SessionsImage]:
    """Decode the ``data`` of a snapshot."""
    try:
        return _SNAPSHOT.decode(data)
    except msgspec.DecodeError:
        raise ProtocolBug(f"the host reported a snapshot that was never taken: {excerpt(data)}") from None


class Disk:
    """The metadata, snapshot and log that a node has written."""

    __slots__ = ("ballot", "log", "snapshot", "snapshot_at", "state")

    def __init__(self, records: Mapping[Any, Any]) -> None:
        self.ballot: Ballot
        self.ballot, self.state = records.get("state", ((0, 0), ""))
        self.snapshot: tuple[int, Snapshot, SessionsImage] | None = records.get("snapshot")
        """The term of the snapshot's last entry, the state machine and the client sessions."""
        self.snapshot_at = self.snapshot[1].position if self.snapshot else 0
        self.log: dict[int, tuple[int, Command]] = {}
        while (position := self.snapshot_at + len(self.log) + 1) in records:
            self.log[position] = records[position]

    def for_start(self) -> dict[str, Any]:
        """Return the fields of a ``start`` request that describe the disk."""
        term, data = (self.snapshot[0], data_of(*self.snapshot[1:])) if self.snapshot else (0, "")
        return {
            "state": self.state,
            "snapshot": {"index": self.snapshot_at, "term": term, "data": data},
            "log": [{"index": at, "term": term, "data": payload_of(each)} for at, (term, each) in self.log.items()],
        }

    def write_state(self, ctx: Context, ballot: Ballot, text: str) -> None:
        """Replace the metadata."""
        self.ballot = ballot
        self.state = text
        ctx.persist("state", (ballot, text))

    def append(self, ctx: Context, first: int, rows: list[tuple[int, str]]) -> None:
        """Replace the log from position ``first`` on."""
        end = self.snapshot_at + len(self.log) + 1
        if not self.snapshot_at < first <= end:
            raise ProtocolBug(f"the host appended at position {first}; expected {self.snapshot_at + 1} to {end}")
        for position in range(first + len(rows), end):
            del self.log[position]
            ctx.forget(position)
        for position, (term, payload) in enumerate(rows, first):
            self.log[position] = entry = (term, command_of(payload))
            ctx.persist(position, entry)

    def compact(self, ctx: Context, position: int, term: int, data: str) -> None:
        """Replace the log up to ``position`` by a snapshot."""
        snapshot, sessions = snapshot_of(data)
        if not self.snapshot_at <= position == snapshot.position:
            raise ProtocolBug(
                f"the host wrote the snapshot of position {snapshot.position} at {position}, "
                f"after one at {self.snapshot_at}"
            )
        self.snapshot = (term, snapshot, sessions)
        ctx.persist("snapshot", self.snapshot)
        for covered in range(self.snapshot_at + 1, min(position, self.snapshot_at + len(self.log)) + 1):
            del self.log[covered]
            ctx.forget(covered)
        self.snapshot_at = position
