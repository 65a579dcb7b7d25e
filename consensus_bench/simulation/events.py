"""Lightweight events: one object with one callback for each message or timer.

Of the interface of a SimPy event, they implement only what ``simpy.Environment.step`` reads: ``callbacks`` and ``_ok``.
A process therefore cannot yield such an event. The clock sets ``callbacks`` to ``(callback,)`` whenever the event is
scheduled.
"""

from collections.abc import Callable
from typing import Any, ClassVar, Final

import msgspec

from consensus_bench.contract import Command

# SimPy's priorities. Events of one instant are processed by priority, then in the order of scheduling.
URGENT: Final = 0
NORMAL: Final = 1


class Incarnation(msgspec.Struct, gc=False):
    """The lifetime of the process of replica ``me``, from a start to its crash at ``died_ns``.

    Messages that it would have sent after ``died_ns`` are never delivered.
    """

    me: int
    died_ns: int = 1 << 62


class Arrival(msgspec.Struct, gc=False):
    """Base class of messages on a link. They are sent at ``leave_ns`` and received at ``arrive_ns``."""

    callback: Callable[[Any], None]
    sender: Incarnation
    leave_ns: int
    arrive_ns: int
    _ok: ClassVar[bool] = True


class Delivery(Arrival, gc=False):
    """A message in flight. Its ``size`` in bytes and its number of ``dependencies`` cost the receiver CPU time."""

    message: Any
    size: int = 0
    dependencies: int = 0
    callbacks: Any = None

    def duplicate(self) -> Delivery:
        """Return a duplicate."""
        return Delivery(
            self.callback, self.sender, self.leave_ns, self.arrive_ns, self.message, self.size, self.dependencies
        )


class Response(Arrival, gc=False):
    """A response in flight to a client, with the command's commit and execution times at the replica that executed it.

    Under the route "leader", ``leader`` is the leader that the responding replica knows, or -1. ``refused`` marks the
    closing of the connection by a crashed replica's host, which has no result.
    """

    command: Command
    result: int | None
    committed_ns: int
    executed_ns: int
    callbacks: Any = None
    leader: int = -1
    refused: bool = False

    def duplicate(self) -> Response:
        """Return a duplicate."""
        return Response(
            self.callback, self.sender, self.leave_ns, self.arrive_ns, self.command, self.result,
            self.committed_ns, self.executed_ns, None, self.leader, self.refused,
        )  # fmt: skip


class Reply(Response, gc=False):
    """A ``ctx.reply`` in flight, whose ``result`` is speculative. It ``is_direct`` if ``on_request`` sent it."""

    message: Any = None
    is_direct: bool = False

    def duplicate(self) -> Response:
        """Return a duplicate."""
        return Reply(
            self.callback, self.sender, self.leave_ns, self.arrive_ns, self.command, self.result,
            self.committed_ns, self.executed_ns, message=self.message, is_direct=self.is_direct,
        )  # fmt: skip


class Alarm(msgspec.Struct, gc=False):
    """A one-shot timer. ``what`` is a payload for the callback."""

    callback: Callable[[Any], None]
    what: Any = None
    callbacks: Any = None
    _ok: ClassVar[bool] = True
