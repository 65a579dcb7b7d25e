"""What all drivers share for protocols whose clients count replies (``Context.reply``)."""

from collections.abc import Mapping, Sequence
from typing import Any

from consensus_bench.contract.errors import ConfigError, ProtocolBug
from consensus_bench.contract.replica import Cluster, Replica
from consensus_bench.contract.store import apply
from consensus_bench.contract.values import Command, Key, Message, ReplicaId


def speculate(store: Mapping[Key, int], command: Command, after: Sequence[Command] | None) -> int | None:
    """Return the speculative result of ``Context.reply``, without changing ``store``."""
    if after is None:
        return None
    scratch = {command.key: store[command.key]} if command.key in store else {}
    for earlier in after:
        if earlier.kind != "noop":
            apply(scratch, earlier)
    return apply(scratch, command)


def accepted_replica(
    protocol: type[Replica], replies: Mapping[ReplicaId, Message], cluster: Cluster, options: Any
) -> ReplicaId | None:
    """Call ``protocol.completes``, which does not learn the order of arrival, and check its return value."""
    replica = protocol.completes({each: replies[each] for each in sorted(replies)}, cluster, options)
    if replica is not None and (isinstance(replica, bool) or replica not in replies):
        raise ProtocolBug(f"completes returned {replica!r}: expected None or a replica that has replied")
    return replica


def check_reply(protocol: type[Replica], message: object) -> None:
    """Check that ``protocol`` may call ``Context.reply`` with ``message``."""
    if not isinstance(message, Message):
        raise ProtocolBug(f"ctx.reply needs a Message, not {message!r}")
    if not protocol.counts_replies:
        raise ProtocolBug(f"{protocol.__name__} calls ctx.reply, but does not declare counts_replies")


def refuse_counted_replies(protocol: type[Replica], feature: str) -> None:
    """Raise ``ConfigError`` if ``protocol`` counts replies, which ``feature`` does not support."""
    if protocol.counts_replies:
        name = protocol.name or protocol.__name__
        raise ConfigError(f"{name}: {feature} does not support a protocol whose clients count replies")
