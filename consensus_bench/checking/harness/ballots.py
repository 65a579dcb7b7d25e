"""The invariant that a proposer counts only the replies to its current ballot, in protocols with a ballot per instance.

A late reply shows what its sender did at an earlier ballot. A proposer that counts it acts without a quorum, but the
replicas disagree only if a third ballot has put another value in between. So each delivery to a proposer is checked:

- A reply to a ballot that the proposer has left does not make it vote or decide.
- If a reply to its proposal makes it decide, a quorum has durably voted at that ballot or a higher one.

Messages are known only by their fields ``instance`` and ``ballot``. A ballot's second component names its proposer.
"""

from typing import Any

from consensus_bench.checking.harness.durability import durable_view, is_quorum
from consensus_bench.checking.harness.world import Packet, World
from consensus_bench.contract import AtPosition, Ballot, Entry, ReplicaId
from consensus_bench.contract.text import explain


class BallotMonitor:
    """Compares a proposer's entry before and after each reply."""

    __slots__ = ("_before", "_informed", "_world", "has_checked")

    def __init__(self, world: World) -> None:
        self._world = world
        self.has_checked = False
        """Whether a proposer has received a message about an instance that has left its first round."""
        self._informed: dict[Any, set[ReplicaId]] = {}
        """For each instance that has left its first round: the replicas that have received a message about it since."""
        self._before: Entry | None = None
        """The receiver's undecided entry, while a reply is being delivered."""

    def delivering(self, packet: Packet) -> None:
        """Note the entry that ``packet`` may change."""
        _, me, message = packet
        instance = getattr(message, "instance", None)
        ballot = getattr(message, "ballot", None)
        self._before = None
        if not isinstance(instance, tuple) or not isinstance(ballot, tuple) or len(ballot) != 2:
            return
        if ballot[0] > 0:
            self._informed.setdefault(instance, set()).add(me)
        if ballot[1] == me and instance in self._informed:
            self.has_checked = True
            entry = self._entry(me, instance)
            self._before = None if entry is None or entry.is_decided else entry

    def delivered(self, packet: Packet) -> str:
        """Describe the violation that the delivery of ``packet`` has caused, or return ""."""
        source, me, message = packet
        before = self._before
        if before is None or before.promised is None:
            return ""
        instance = getattr(message, "instance")  # noqa: B009
        ballot = getattr(message, "ballot")  # noqa: B009
        after = self._entry(me, instance)
        if after is None or (after.status, after.ballot) == (before.status, before.ballot):
            return ""
        if ballot < before.promised:
            reply = explain("the {} of {:replica} for ballot {}", type(message).__name__, source, ballot)
            left = f"although it has promised {before.promised}"
            return AtPosition(explain("{:replica} acts in instance {} on {}, {}", me, instance, reply, left), instance)
        if after.is_decided and before.status == "accepted" and before.ballot == ballot:
            voters = {r for r in range(len(self._world.servers)) if self._may_have_voted(r, instance, ballot)}
            if not is_quorum(self._world, voters, (), "phase2_quorum"):
                decides = explain("{:replica} decides instance {} at ballot {}", me, instance, ballot)
                template = "{}, at which only replicas {} have voted"
                return AtPosition(explain(template, decides, sorted(voters)), instance)
        return ""

    def _entry(self, me: ReplicaId, instance: Any) -> Entry | None:
        view = self._world.view(me)
        return None if view is None else view.entries.get(instance)

    def _may_have_voted(self, me: ReplicaId, instance: Any, ballot: Ballot) -> bool:
        """Whether the disk of ``me`` has a phase 2 vote at ``ballot``, or something that may have replaced it."""
        view = durable_view(self._world, me)
        if view is None:
            return True
        entry = view.entries.get(instance)
        if entry is None:
            return me in self._informed[instance]  # it may have compacted the instance
        if entry.is_decided:
            return True
        return entry.ballot is not None and (entry.ballot, entry.status == "accepted") >= (ballot, True)
