"""Keeps a reply out of a quorum if its sender has forgotten it in the meantime.

A replica x promises a ballot, loses its disk, and is repaired by peers that have not seen that ballot. If the candidate
still counted x's promise, it could be elected while x accepts values at a lower ballot. The remedy is the *crash-
consistent quorum* of Michael et al. ("Recovering Shared Objects Without Stable Storage", DISC 2017). Their crash vector
is a set here, because incarnations are unique but not ordered.

A *loss* is a replica and the incarnation in which it found its state lost. RepairQuery announces it. Each acceptor
persists the losses that it has heard of, in a record that compaction does not touch, and lists them in every Promise
and RepairReply. A reply is *outdated* if its receiver knows of a loss of the sender that the reply does not list. A
quorum is *consistent* if none of its replies is outdated. Candidates and repairs use only such quorums.

*Lemma.* Let Q be a consistent quorum, of promises or of a repair. If every member knew a fact when it replied, then
each knows it whenever its state is intact after its own reply, even before Q is complete. A fact is a loss, or that
the promise is at least some ballot.

*Proof.* Only a repair can make a member r forget. The quorum R of that repair shares a member q with Q (repair.py),
which is not r. If q replied in R after it replied in Q, it passed the fact on to r, unless q had forgotten it itself,
before r did. Otherwise q had heard of r's loss when it replied in Q. Since r's reply precedes that loss, it was
outdated, unless q had forgotten the loss, which is a fact of R, before Q was complete. Either way there is another
counterexample. Add the time at which the quorum is complete and the time at which its member rejoins without the fact:
the new counterexample has a lower sum. So there is none with the lowest sum, and therefore none at all.

If a replica restarts during its repair, it may never hear of its own earlier loss, and all its replies would be
outdated. A candidate therefore tells it (Losses), and so does RepairQuery. This is safe: a reply that lists a loss of
its sender was still sent after that loss.

Losses are never pruned. Each lost disk, and each restart during its repair, adds 18 bytes to every later promise.
"""

from typing import TYPE_CHECKING, Final

from consensus_bench.contract import Context, Message, State
from consensus_bench.protocols.multi_paxos.core import CANDIDATE, PartialPromise, Promise

if TYPE_CHECKING:
    from consensus_bench.protocols.multi_paxos.extended import ExtendedMultiPaxos

LOSSES: Final = "losses"
"""The key of the known losses on disk."""


class Losses(Message, frozen=True, gc=False):
    """Disk repair: the ``losses`` that a candidate knows of, sent in response to an outdated promise."""

    losses: tuple[tuple[int, int], ...]


class KnownLosses(State):
    """The lost disks that a replica has heard of."""

    __slots__ = ("known",)

    def __init__(self) -> None:
        self.known: tuple[tuple[int, int], ...] = ()
        """The (replica, incarnation) of each loss, sorted."""

    def add(self, paxos: ExtendedMultiPaxos, ctx: Context, losses: tuple[tuple[int, int], ...]) -> None:
        """Note ``losses``. A replica that has lost its own state persists them when it rejoins."""
        if any(loss not in self.known for loss in losses):
            self.known = tuple(sorted({*self.known, *losses}))
            if not paxos.repair.lost_state:
                self.save(ctx)

    def save(self, ctx: Context) -> None:
        ctx.persist(LOSSES, self.known)

    def is_outdated(self, sender: int, listed: tuple[tuple[int, int], ...]) -> bool:
        """Return whether a reply that has ``listed`` these losses may precede a loss of its ``sender``."""
        return any(loss[0] == sender and loss not in listed for loss in self.known)

    def admit_promise(self, paxos: ExtendedMultiPaxos, ctx: Context, source: int, promise: Promise) -> bool:
        """Discard the promises that ``promise`` shows to be outdated, and return whether it counts itself."""
        if paxos.role != CANDIDATE or promise.ballot != paxos.promised:
            return False
        self.add(paxos, ctx, _listed_in(promise))
        outdated = [r for r, each in paxos.promises.items() if self.is_outdated(r, _listed_in(each))]
        for sender in outdated:
            del paxos.promises[sender]
            ctx.send_unsynced(sender, Losses(self.known))
        counts = not self.is_outdated(source, _listed_in(promise))
        if not counts:
            ctx.send_unsynced(source, Losses(self.known))
        return counts


def _listed_in(promise: Promise) -> tuple[tuple[int, int], ...]:
    return promise.losses if isinstance(promise, PartialPromise) else ()
