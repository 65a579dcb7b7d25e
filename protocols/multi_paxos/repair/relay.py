"""Lets a replica that has lost its state reach a repair quorum through its leader.

Its own links to the other acceptors may be cut or slow. Under a leader, the repair needs only their ballots and known
losses (repair.py), so the leader passes a short query and reply on. As in Raft, one working link then suffices.
The safety argument does not depend on the path of a reply. A relayed one has no values, and never counts for a fence.
"""

from typing import TYPE_CHECKING

from consensus_bench.contract import Ballot, Context, Message

if TYPE_CHECKING:
    from consensus_bench.protocols.multi_paxos.extended import ExtendedMultiPaxos


class RelayedQuery(Message, frozen=True, gc=False):
    """Disk repair: a query from ``origin`` to ``peer``, by way of the leader. The rest is as in RepairQuery."""

    origin: int
    peer: int
    process: int
    losses: tuple[tuple[int, int], ...]


class RelayedReply(Message, frozen=True, gc=False):
    """Disk repair: the reply of ``peer`` to ``origin``, by way of the leader. The rest is as in RepairReply."""

    origin: int
    peer: int
    process: int
    ballot: Ballot
    losses: tuple[tuple[int, int], ...]


def on_relayed_query(paxos: ExtendedMultiPaxos, ctx: Context, source: int, message: RelayedQuery) -> None:
    """Pass the query on or, as its ``peer``, reply once the losses are durable."""
    if message.peer != paxos.me:
        ctx.send_unsynced(message.peer, message)
    elif not paxos.repair.lost_state:
        paxos.losses.add(paxos, ctx, message.losses)
        ctx.send(source, RelayedReply(message.origin, paxos.me, message.process, paxos.promised, paxos.losses.known))


def on_relayed_reply(paxos: ExtendedMultiPaxos, ctx: Context, message: RelayedReply) -> None:
    """Pass the reply on or, as its ``origin``, count it."""
    if message.origin != paxos.me:
        ctx.send_unsynced(message.origin, message)
    else:
        paxos.repair.on_relayed_reply(paxos, ctx, message)
