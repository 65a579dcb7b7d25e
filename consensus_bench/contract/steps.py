"""Replica inputs as data, and functions that apply them. The simulator calls handlers directly instead."""

from collections.abc import Iterable, Mapping
from typing import Any, TypeAlias

import msgspec

from consensus_bench.contract.context import COMMIT, FORGET, INSTALL, PERSIST, REPLY, Context, Effect
from consensus_bench.contract.replica import Replica
from consensus_bench.contract.values import Command, Message, ReplicaId, TimerName


class Start(msgspec.Struct, frozen=True):
    """First boot."""


class Request(msgspec.Struct, frozen=True):
    """A client's command arrives."""

    command: Command


class Deliver(msgspec.Struct, frozen=True):
    """A message from ``source`` arrives."""

    source: ReplicaId
    message: Message


class Timer(msgspec.Struct, frozen=True):
    """The timer ``name`` fires."""

    name: TimerName


class Recover(msgspec.Struct, frozen=True):
    """The process restarts from ``disk``. The replica must be newly constructed."""

    disk: Mapping[Any, Any]
    incarnation: int = 1


Input: TypeAlias = Start | Request | Deliver | Timer | Recover


def feed(replica: Replica, event: Input, ctx: Context) -> None:
    """Dispatch one input to its handler. Messages of unknown types are ignored."""
    match event:
        case Deliver(source, message):
            handler = replica.handlers.get(type(message))
            if handler is not None:
                getattr(replica, handler)(ctx, source, message)
        case Request(command):
            replica.on_request(ctx, command)
        case Timer(name):
            replica.on_timer(ctx, name)
        case Start():
            replica.on_start(ctx)
        case Recover(disk, incarnation):
            ctx.incarnation = incarnation
            replica.recover(ctx, disk)


def step(replica: Replica, event: Input, clock_ns: int = 0) -> list[Effect]:
    """Apply one input to ``replica`` and return its effects in order."""
    ctx = Context()
    ctx.clock_ns = clock_ns
    feed(replica, event, ctx)
    return ctx.effects


def awaits_disk(protocol: type[Replica], tag: int, wrote: bool) -> bool:
    """With ``Replica.responds_on_quorum``, return whether one of the ``OUTCOMES`` still waits for all earlier writes.

    The later ones then wait for it. ``wrote`` says whether its handler has written before it.
    """
    return tag == REPLY or (wrote and tag in (COMMIT, INSTALL) and not protocol.executes_only_chosen)


def write(disk: dict[Any, Any], record: Iterable[Effect]) -> None:
    """Apply the writes and deletions in ``record`` to ``disk``."""
    for tag, key, value in record:
        if tag == PERSIST:
            disk[key] = value
        elif tag == FORGET:
            disk.pop(key, None)
