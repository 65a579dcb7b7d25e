"""Phase 1 of Multi-Paxos with acceptors that cannot read some of their slots.

Such an acceptor promises as usual, but lists the slots from which it *abstains*. Each slot is a separate instance of
Paxos, so different acceptors can form the quorum for different slots. A candidate needs a phase-1 quorum of promises,
and for each slot that it does not know to be chosen one of the following:

- The promises that can read the slot intersect every phase-2 quorum. This is all that Paxos needs from phase 1.
- One promise reports the value as chosen, or a phase-2 quorum reports it at the same ballot. Then it is chosen, and no
  other value is proposed at a higher ballot, so it is also the highest-ballot value in the promises.

In both cases the highest-ballot value is safe to propose. A majority that can read a value of one ballot meets the
first condition if phase-2 quorums are at least majorities, and otherwise the second. If neither is met, the acceptors
that abstain or are down may have chosen a value that nobody can read, and the candidate must wait.

The second condition also counts values that a replica adopted in a disk repair (repair.py). A value adopted behind a
*fence*, a ballot that only blocks the earlier ones, is as good as a vote: no replica holds one of a higher ballot, and
none can gain one below the fence. Under a leader, only the leader's own proposals are, because it may still choose
another value in place of an earlier ballot's.
"""

from collections import Counter
from typing import TYPE_CHECKING

from consensus_bench.contract import Ballot, State
from consensus_bench.protocols.common.slots import CHOSEN
from consensus_bench.protocols.multi_paxos.core import PartialPromise

if TYPE_CHECKING:
    from consensus_bench.protocols.multi_paxos.extended import ExtendedMultiPaxos


class Abstention(State):
    """The rules for unreadable slots."""

    __slots__ = ()

    def knows_every_slot(self, paxos: ExtendedMultiPaxos) -> bool:
        """Return whether the candidate's promises determine a safe value for each slot, despite the abstentions."""
        abstentions: Counter[int] = Counter()
        for promise in paxos.promises.values():
            if isinstance(promise, PartialPromise):
                abstentions.update(slot for slot in promise.unreadable if slot >= paxos.slot_out)
        ballots: dict[int, list[Ballot]] = {
            slot: [] for slot, count in abstentions.items() if not self.suffice(paxos, len(paxos.promises) - count)
        }
        if not ballots:
            return True
        for promise in paxos.promises.values():
            for slot, ballot, _ in promise.accepted:
                if slot in ballots:
                    ballots[slot].append(ballot)
        return all(self.is_chosen(paxos, reported) for reported in ballots.values())

    def suffice(self, paxos: ExtendedMultiPaxos, readers: int) -> bool:
        """Return whether any ``readers`` acceptors intersect every phase-2 quorum."""
        return readers + paxos.phase2_quorum > len(paxos.everyone)

    def may_adopt(self, paxos: ExtendedMultiPaxos, ballot: Ballot, leaders_ballot: Ballot) -> bool:
        """Return whether a repair under a leader may adopt a value of ``ballot``. Earlier ballots are harmless if
        phase-2 quorums intersect each other, because the second condition then implies the first."""
        return ballot >= leaders_ballot or self.suffice(paxos, paxos.phase2_quorum)

    def is_chosen(self, paxos: ExtendedMultiPaxos, ballots: list[Ballot]) -> bool:
        """Return whether the ballots reported for a slot prove that its value is chosen."""
        return CHOSEN in ballots or any(votes >= paxos.phase2_quorum for votes in Counter(ballots).values())
