"""EPaxos: omits payloads larger than ``inline_bytes`` from Accept and Commit if PreAccept already carried them.

A replica that was sent the PreAccept gets Accept and Commit without the command, and fills it in from its own state.
This is safe because an instance only ever holds the command that its leader proposed, or a no-op, and no-ops are
always sent in full. A replica that lacks the command treats the short message as lost and asks for the full one.

That request costs two messages per command, which a saturated replica cannot afford. A thrifty leader therefore goes by
the recipients of each instance, not by its present quorum.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from consensus_bench.contract import Ballot, Command, Context, Message
from consensus_bench.protocols.common.roles import mask_of
from consensus_bench.protocols.epaxos.attributes import Dependencies, InstanceId
from consensus_bench.protocols.epaxos.messages import Accept, Commit

if TYPE_CHECKING:
    from consensus_bench.protocols.epaxos.core import EPaxosCore


class AcceptShort(Message, frozen=True):
    """``Accept`` without the command."""

    instance: InstanceId
    ballot: Ballot
    deps: Dependencies
    seq: int


class CommitShort(Message, frozen=True):
    """``Commit`` without the command."""

    instance: InstanceId
    deps: Dependencies
    seq: int


class PayloadMissing(Message, frozen=True):
    """The sender received a short message for an instance whose command it does not have."""

    instance: InstanceId


def split(
    epaxos: EPaxosCore, targets: Sequence[int], first: InstanceId | None = None, count: int = 1
) -> tuple[tuple[int, ...], tuple[int, ...]]:
    """Split ``targets`` into the replicas that were sent the commands of ``count`` instances from ``first`` on, and the
    rest. Without ``first``, split them for a new instance."""
    recipients = mask_of(epaxos.targets) if first is None else epaxos._recipients(first, count)
    return tuple(r for r in targets if recipients >> r & 1), tuple(r for r in targets if not recipients >> r & 1)


def on_accept_short(epaxos: EPaxosCore, ctx: Context, source: int, message: AcceptShort) -> None:
    """Fill in the command and handle the full ``Accept`` (EPaxos* paper, Figure 3, lines 26-33)."""
    if not epaxos._reply_if_committed(ctx, source, message.instance):
        command = _command_or_request(epaxos, ctx, source, message.instance)
        if command is not None:
            epaxos.on_accept(ctx, source, Accept(message.instance, message.ballot, command, message.deps, message.seq))


def on_commit_short(epaxos: EPaxosCore, ctx: Context, source: int, message: CommitShort) -> None:
    """Fill in the command and handle the full ``Commit`` (EPaxos* paper, Figure 3, lines 37-42)."""
    if not epaxos._is_committed(message.instance):
        command = _command_or_request(epaxos, ctx, source, message.instance)
        if command is not None:
            epaxos.on_commit(ctx, source, Commit(message.instance, command, message.deps, message.seq))


def on_payload_missing(epaxos: EPaxosCore, ctx: Context, source: int, message: PayloadMissing) -> None:
    """Send the full Commit or, if the instance is uncommitted, the full proposal in flight (not in the paper)."""
    if not epaxos._reply_if_committed(ctx, source, message.instance) and message.instance in epaxos.leading:
        ctx.send(source, epaxos.leading[message.instance].proposal)


def _command_or_request(epaxos: EPaxosCore, ctx: Context, source: int, instance_id: InstanceId) -> Command | None:
    """Return the instance's command. If it is unknown, request it from ``source`` and return None."""
    stored = epaxos.live.get(instance_id)
    command = None if stored is None else stored.command
    if command is None:
        ctx.send_unsynced(source, PayloadMissing(instance_id))
    return command
