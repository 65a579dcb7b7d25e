"""Thrifty Multi-Paxos (option ``thrifty``): Accept goes to a quorum only, as in the EPaxos evaluation (SOSP 2013).

The other replicas receive the commands once they are chosen, and do not reply. Retransmissions go to all replicas.
Safety is unaffected: an omitted Accept is equivalent to a lost message, and a Commit carries only values that are
already chosen.
"""

from typing import TYPE_CHECKING

from consensus_bench.contract import Ballot, Command, Context, Message, State
from consensus_bench.protocols.common.flow_control import command_bytes, urgent_chunk
from consensus_bench.protocols.common.peers import Rotation
from consensus_bench.protocols.multi_paxos.core import Accept
from consensus_bench.protocols.multi_paxos.flow_control import send_or_withhold

if TYPE_CHECKING:
    from consensus_bench.protocols.multi_paxos.extended import ExtendedMultiPaxos


class Commit(Message, frozen=True, gc=False):
    """Thrifty quorums and learners: ``commands`` were chosen at ``ballot``, in consecutive slots from ``slot`` on."""

    ballot: Ballot
    slot: int
    commands: tuple[Command, ...]


class Thrifty(State):
    """A leader's choice of acceptors."""

    __slots__ = ("lagging", "quorum", "recipients", "rotation")

    def __init__(self, paxos: ExtendedMultiPaxos) -> None:
        self.rotation = Rotation(paxos.me, paxos.cluster, paxos.promises)
        self.quorum: tuple[int, ...] = ()
        """The followers that form a phase-2 quorum with the leader."""
        self.recipients: dict[int, tuple[int, ...]] = {}
        """The recipients of each proposal in flight, by first slot."""
        self.lagging: list[int] = []
        """The members of the quorum that the latest proposal left out."""
        self.choose(paxos)

    def choose(self, paxos: ExtendedMultiPaxos) -> None:
        """Select the fastest followers (common/peers.py)."""
        self.quorum = tuple([r for r in self.rotation.ranked() if r in paxos.acceptors][: paxos.phase2_quorum - 1])
        self.rotation.use(self.quorum)

    def propose(self, ctx: Context, accept: Accept) -> None:
        """Send ``accept`` to the quorum."""
        self.recipients[accept.slot] = self.quorum
        keeping_up = ctx.keeping_up(self.quorum, accept)
        ctx.broadcast_unsynced(keeping_up, accept)
        self.lagging = [member for member in self.quorum if member not in keeping_up]

    def announce(self, paxos: ExtendedMultiPaxos, ctx: Context, accept: Accept) -> None:
        """Send a chosen proposal to the replicas that did not receive its Accept."""
        recipients = self.recipients.pop(accept.slot, ())
        learners = tuple([r for r in paxos.others if r not in recipients])
        commit = Commit(accept.ballot, accept.slot, accept.commands)
        send_or_withhold(paxos, ctx, learners, commit, accept)

    def on_heartbeat(self, paxos: ExtendedMultiPaxos, ctx: Context) -> None:
        """Measure round-trip times and choose the next quorum.

        If a proposal still waits for a follower that is slower than every member of the new quorum, it is also sent to
        the members that lack it, up to a byte limit per heartbeat.
        """
        rotation = self.rotation
        rotation.ranking.probe(ctx)
        self.choose(paxos)
        slower = [r for r in paxos.others if all(rotation.rank(r) > rotation.rank(other) for other in self.quorum)]
        budget = urgent_chunk(len(paxos.others))
        for slot in sorted(paxos.proposed):
            recipients = self.recipients[slot]
            accept = paxos.proposed[slot]
            new = tuple([r for r in self.quorum if r not in recipients])
            if new and budget > 0 and any(r in slower and not paxos.votes[slot] >> r & 1 for r in recipients):
                self.recipients[slot] = recipients + new
                ctx.broadcast_unsynced(new, accept)
                budget -= sum([command_bytes(command) for command in accept.commands])
