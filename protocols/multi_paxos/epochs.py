"""Epoch numbers for Multi-Paxos: requests made to an earlier leader are rejected (option ``epochs``).

In Chandra, Griesemer and Redstone, "Paxos Made Live" (2007), section 5.3, two requests get the same epoch number if and
only if one replica was leader continuously between them. Here the leader's ballot is the epoch, because each ballot has
at most one uninterrupted period of leadership.

Without this option, a request survives leader changes: the old leader and the forwarding replica both send it to the
new leader, and a delayed request is served whenever it arrives. A command can therefore take effect long after its
client has given up. With the option:

- A forwarded request carries its epoch. If that epoch has ended, the receiver rejects it with Outdated.
- A leader that steps down drops its queue and does not resubmit its proposals.
- A replica that learns of a new leader drops the requests that it forwarded to the previous one.

A new leader still re-proposes the values reported in phase 1 before any of its own. So unless the client retries, a
command takes effect in its own epoch, during a later leader's recovery, or never. The cost is that clients wait for
their timeouts after a leader change. Requests that arrived while no leader was known, and reads that bypass the log,
still go to the next leader.
"""

from typing import TYPE_CHECKING, ClassVar

from consensus_bench.contract import Ballot, Context, Message, State
from consensus_bench.protocols.common.fifo import Fifo
from consensus_bench.protocols.multi_paxos.core import LEADER, Forward

if TYPE_CHECKING:
    from consensus_bench.protocols.multi_paxos.extended import ExtendedMultiPaxos


class Outdated(Message, frozen=True, gc=False):
    """Epochs: rejects the request (``client``, ``sequence``) because its epoch ``ballot`` has ended."""

    client: int
    sequence: int
    ballot: Ballot


class Epochs(State):
    """Rejects or drops the requests of past epochs, if ``on`` is set."""

    __slots__ = ("on",)
    constants: ClassVar[tuple[str, ...]] = ("on",)

    def __init__(self, on: bool) -> None:
        self.on = on

    def reject_if_outdated(self, paxos: ExtendedMultiPaxos, ctx: Context, source: int, message: Forward) -> bool:
        """Reject a request from another epoch, and return whether it was rejected."""
        if not self.on or self.is_current(paxos, message):
            return False
        ctx.note("outdated", message.command)
        ctx.send_unsynced(source, Outdated(message.command.client, message.command.sequence, message.ballot))
        return True

    def is_current(self, paxos: ExtendedMultiPaxos, message: Forward) -> bool:
        """Return whether this replica is the leader of the request's epoch."""
        return paxos.role == LEADER and message.ballot == paxos.promised

    def on_outdated(self, paxos: ExtendedMultiPaxos, message: Outdated) -> None:
        """Drop the rejected request; its client will retry."""
        if message.ballot == paxos.promised:
            paxos.forwarded.pop((message.client, message.sequence), None)

    def forget_forwarded(self, paxos: ExtendedMultiPaxos) -> None:
        """Drop the forwarded requests when a new epoch starts."""
        if self.on:
            paxos.forwarded.clear()

    def forget_queue(self, paxos: ExtendedMultiPaxos) -> None:
        """Drop the queue of a leader that has stepped down."""
        if self.on:
            paxos.queue = Fifo()
            paxos.pending.clear()
