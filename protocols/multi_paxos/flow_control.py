"""How much a leader sends each peer, and when. No safety rule depends on it.

It withholds proposals from a lagging peer, and sends them later as far as the link has room. Raft's leader knows what
is missing from ``next_index``. An acceptor can vote on later slots, so it may have several gaps.
"""

from typing import TYPE_CHECKING

from consensus_bench.contract import Command, Context, Message, State
from consensus_bench.protocols.common.flow_control import chunk_bytes, command_bytes, is_paced, urgent_chunk_bytes

if TYPE_CHECKING:
    from consensus_bench.protocols.multi_paxos.core import Accept, MultiPaxosCore


class Withheld(State):
    """The slots withheld from one peer. Each range is a pair: its first slot, and the slot after its last."""

    __slots__ = ("credit", "requested", "sent", "unsent")

    def __init__(self) -> None:
        self.unsent: list[tuple[int, int]] = []
        self.sent: list[tuple[int, int]] = []
        """The ranges that have been sent since, and that no Fetch has passed yet."""
        self.credit = 0
        """Bytes that may still be sent (common/flow_control.py)."""
        self.requested = 0
        """The slot of the peer's latest Fetch."""

    def add(self, slot: int, commands: tuple[Command, ...]) -> None:
        """Record that the ``commands`` from ``slot`` on were withheld."""
        _extend(self.unsent, slot, slot + len(commands))
        self.credit += sum([command_bytes(command) for command in commands])

    def mark_sent(self, slot: int, commands: tuple[Command, ...]) -> None:
        """Record that the ``commands`` from ``slot`` on have now been sent."""
        _extend(self.sent, slot, slot + len(commands))
        self.skip_to(slot + len(commands))
        self.credit -= sum([command_bytes(command) for command in commands])

    def mark_resent(self, chunk: tuple[Command, ...]) -> None:
        """Record that the latest Fetch got ``chunk``. Otherwise each message still in flight would prompt another."""
        self.sent.insert(0, (self.requested, self.requested + len(chunk)))

    def skip_to(self, slot: int) -> None:
        """Do not send the slots below ``slot``."""
        _drop_below(self.unsent, slot)

    def note_fetch(self, slot: int) -> None:
        """Record that the peer has all slots below ``slot``. If it asks for the same slot twice, that one was lost."""
        if slot <= self.requested:
            self.sent.clear()
        self.requested = slot
        _drop_below(self.sent, slot)
        self.skip_to(slot)

    def is_in_flight(self) -> bool:
        """Return whether the requested slot is on its way."""
        return bool(self.sent) and self.sent[0][0] == self.requested

    def is_next(self) -> bool:
        """Return whether the requested slot is the first that is unsent."""
        return bool(self.unsent) and self.unsent[0][0] == self.requested


def send_or_withhold(
    paxos: MultiPaxosCore, ctx: Context, peers: tuple[int, ...], message: Message, accept: Accept
) -> None:
    """Send ``message``, which has the commands of ``accept``, to those of ``peers`` that keep up."""
    keeping_up = ctx.keeping_up(peers, message)
    ctx.broadcast_unsynced(keeping_up, message)
    if len(keeping_up) < len(peers):
        withhold(paxos, ctx, [peer for peer in peers if peer not in keeping_up], accept)


def withhold(paxos: MultiPaxosCore, ctx: Context, peers: list[int], accept: Accept) -> None:
    """Record that ``peers`` were not sent the commands of ``accept``."""
    for peer in peers:
        if is_paced(ctx, peer):
            paxos.withheld_slots.setdefault(peer, Withheld()).add(accept.slot, accept.commands)
        else:
            paxos.withheld_slots.pop(peer, None)  # it is unreachable, and will fetch all that it lacks


def send_withheld(paxos: MultiPaxosCore, ctx: Context, peer: int) -> None:
    """Send a peer the oldest commands that were withheld from it, as far as its credit and its link allow."""
    withheld = paxos.withheld_slots[peer]
    withheld.skip_to(paxos._first_offered())  # it will fetch a snapshot instead
    while withheld.unsent and withheld.credit > 0:
        first, end = withheld.unsent[0]
        budget = min(withheld.credit, ctx.catch_up_room(peer))
        if budget <= 0:
            withheld.credit = min(withheld.credit, chunk_bytes(ctx, peer))
            return

        if first < paxos.slot_out:
            values = paxos._fitting(first, min(end, paxos.slot_out), budget)
            paxos._send_values(ctx, peer, first, values)
            withheld.mark_sent(first, values)
        elif first in paxos.proposed:
            ctx.send_unsynced(peer, paxos.proposed[first])
            withheld.mark_sent(first, paxos.proposed[first].commands)
        else:
            return  # chosen, but an earlier slot is not


def retransmit(paxos: MultiPaxosCore, ctx: Context) -> None:
    """Retransmit one chunk of the lost proposals, oldest first, to the acceptors that have not voted for them."""
    budget = urgent_chunk_bytes(ctx, len(paxos.others))
    lost = sorted([slot for slot in paxos.proposed if slot < paxos.lost_below])
    if not lost:
        paxos.lost_below = paxos.resent_last = paxos.resent_before = 0
    for slot in lost:
        if budget <= 0 or not (paxos.options.fast_retransmit or slot < paxos.resend_below):
            break
        accept = paxos.proposed[slot]
        voted = paxos.votes[slot] | 1 << paxos.me
        ctx.broadcast_unsynced(tuple([r for r in paxos.everyone if not voted >> r & 1]), accept)
        paxos.resent_last = slot
        paxos.resent_before = paxos.next_slot
        budget -= sum([command_bytes(command) for command in accept.commands])


def serve_fetch(paxos: MultiPaxosCore, ctx: Context, source: int, first: int) -> None:
    """Send a peer that has lagged the slots from ``first`` on, unless they are on their way."""
    withheld = paxos.withheld_slots[source]
    withheld.skip_to(paxos._first_offered())
    withheld.note_fetch(first)
    if withheld.is_next():
        withheld.credit = chunk_bytes(ctx, source)
    elif not withheld.is_in_flight():
        paxos._send_chosen(ctx, source, first)
        if paxos._first_offered() <= first < paxos.slot_out:
            withheld.mark_resent(paxos._chunk(ctx, source, first))
    send_withheld(paxos, ctx, source)


def _extend(ranges: list[tuple[int, int]], first: int, end: int) -> None:
    if ranges and ranges[-1][1] == first:
        first = ranges.pop()[0]
    ranges.append((first, end))


def _drop_below(ranges: list[tuple[int, int]], slot: int) -> None:
    while ranges and ranges[0][1] <= slot:
        del ranges[0]
    if ranges and ranges[0][0] < slot:
        ranges[0] = (slot, ranges[0][1])
