"""The messages between machines that run many groups. Each wraps the messages of members."""

from typing import Any, ClassVar, Final

from consensus_bench.contract import Message, Snapshot
from consensus_bench.contract.values import FRAME_BYTES, sizer
from consensus_bench.simulation.transfers import snapshot_fields

_GROUP_BYTES: Final = 8
"""The header of a message within a ``Bundle``."""


class InGroup(Message, frozen=True, gc=False):
    """A member's message of ``size`` bytes. It costs as much as it would on its own."""

    group: int
    message: Any
    size: int

    def wire_bytes(self) -> int:
        """Return the size of the member's message."""
        return self.size


class RequestInGroup(InGroup, frozen=True, gc=False):
    """Forwarded client requests, to which backpressure applies."""

    is_request: ClassVar[bool] = True


class SnapshotInGroup(InGroup, frozen=True, gc=False):
    """A message that may be streamed. The simulator looks for snapshots only among the outermost fields."""

    snapshot: Any


class Bundle(Message, frozen=True, gc=False):
    """With the option ``coalesce``, the messages for one machine that were sent while the CPU was busy."""

    parts: tuple[Any, ...]

    def wire_bytes(self) -> int:
        """Return the size of the parts within one frame."""
        sizes: list[int] = [part.size - FRAME_BYTES + _GROUP_BYTES for part in self.parts]
        return FRAME_BYTES + sum(sizes)


class Wrapper:
    """Puts the messages of one type into their envelopes."""

    __slots__ = ("_fixed_size", "_is_request", "_measure", "_snapshot_fields")

    def __init__(self, kind: Any) -> None:
        size = sizer(kind)
        self._fixed_size = size if isinstance(size, int) else 0
        self._measure: Any = size
        self._is_request = bool(getattr(kind, "is_request", False))
        self._snapshot_fields = snapshot_fields(kind)

    def wrap(self, group: int, message: Any) -> InGroup:
        """Return the envelope for a message of ``group``."""
        size: int = self._fixed_size or self._measure(message)
        if isinstance(message, Snapshot):
            return SnapshotInGroup(group, message, size, message)
        for name in self._snapshot_fields:
            if isinstance(getattr(message, name), Snapshot):
                return SnapshotInGroup(group, message, size, getattr(message, name))
        return RequestInGroup(group, message, size) if self._is_request else InGroup(group, message, size)
