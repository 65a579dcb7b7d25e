"""The storyline of competing recoveries in a leaderless protocol.

Interfering requests are left unfinished, and then several replicas take turns to recover one of their instances.
Each attempt reaches a bare quorum and breaks off after a few messages, so that the replicas end up with votes for
different values at different ballots. Whatever an attempt leaves undelivered arrives during later ones: old replies
while the recoverer waits for new ones, and old requests between them. Decisions are withheld, so that the rivals of a
successful attempt carry on.

An *orphaned* instance has reached few replicas, and its proposer takes no part in the attempts. A recovery then tends
to need a second exchange before it proposes, to rule out a fast-path decision. Those replies are often late.

The storyline knows messages only by their fields ``instance`` and ``ballot``.
"""

from collections.abc import Mapping
from typing import Any, Final

from consensus_bench.checking.harness.world import Packet
from consensus_bench.checking.random_runs.message_archive import ballot_of
from consensus_bench.checking.random_runs.storylines import Storylines
from consensus_bench.contract import Ballot, Entry, ReplicaId, TimerName

_ATTEMPTS: Final = (5, 10)
"""The least and the greatest number of attempts to recover the instance."""
_MAX_ROUNDS: Final = 8
"""The number of message delays after which an attempt ends."""
_DROPS_OUT: Final = (0.1, 0.7, 0.7)
"""The probability that replicas leave the group of an attempt: before a round of its first phase, before its proposal
arrives, and before the votes for that do. The last two are high, because a decision ends the contest."""
_AVOIDS_VALUE: Final = (0.85, 0.5)
"""The probability that an attempt avoids the latest accepted value, while there is one value and once there are two."""
_TRIES_AGAIN: Final = 0.7
"""The probability that an attempt is made by a replica that has made one before, and so has late replies to come."""
_SECOND_REPLIES: Final = 3
"""The message delays after which the replies of an attempt's second exchange are in flight."""
_STALLS: Final = 0.6
"""The probability that an attempt at an orphaned instance ends there, if it has not proposed yet. Its recoverer then
tries again."""
_MAX_TIMEOUTS: Final = 80
"""How often a timer may fire before its replica must start a recovery. Repeated recoveries back off exponentially."""
_LATE_REPLIES: Final = 0.5
"""The probability that a recoverer gets the messages of its earlier attempts before the next round of messages."""
_MAX_LATE_REPLIES: Final = 12
_LATE_REQUESTS: Final = 0.3
"""The probability that a few earlier messages reach any replicas before the next round of messages."""
_RESTARTS: Final = 0.1
"""The probability that a replica of the group restarts after an attempt."""
_RECOVERS_ALL: Final = 0.3
"""The probability that the recoveries of other instances, which this one may wait for, proceed during an attempt."""


class CompetingRecoveries(Storylines):
    """Adds the trigger of competing recoveries."""

    def __init__(self, *arguments: Any, **more: Any) -> None:
        super().__init__(*arguments, **more)
        self._undelivered: list[Packet] = []
        """The messages that the storyline has held back."""
        self._delivered: list[Packet] = []
        self._recovery_timer: TimerName | None = None
        """The timer that was seen to start a recovery."""
        self._has_orphans = False
        """Whether the contested instances of this run are orphaned."""

    def competing_recoveries(self) -> bool:
        """Leave up to three requests unfinished, and let several attempts compete for the instance of the last."""
        random = self.random
        self.defer_all()
        *others, proposer = random.sample(range(self.size), random.choice((1, 2, 2, 2, 3)))
        for other in others:
            self.form_group(other, random.randint(1, self.size - 1), {proposer})
            self.propose(other, reads=0)
            self._advance_group(None)
            self._undelivered += self.hold()
        known = set(self.world.views()[proposer].entries)
        majority = self.size // 2 + 1
        self.form_group(proposer, random.randint(*((2, majority) if self._has_orphans else (majority, self.size))))
        self.propose(proposer)
        instances = sorted(set(self.world.views()[proposer].entries) - known)  # type: ignore[type-var]
        if self.protocol.decides == "log":
            instances = instances[-1:]  # the proposer may have skipped earlier positions
        if instances:
            if self._has_orphans:
                self._advance_group(instances[0])
                self._undelivered += self.hold()
            else:
                self._run_attempt(proposer, instances[0])
            self._compete_for(instances[0], proposer)
        self.archive_all(self._undelivered + self.hold())
        self._undelivered = []
        self._delivered = []
        self.form_group(self.initiator, self.size)
        return bool(instances)

    def _compete_for(self, instance: Any, proposer: ReplicaId) -> None:
        """Run the attempts, most of them by replicas that have made one before."""
        random = self.random
        rivals = [proposer]
        for _ in range(random.randint(*_ATTEMPTS)):
            entries = {me: entry for me in range(self.size) if (entry := self._entry(me, instance)) is not None}
            undecided = [me for me, entry in entries.items() if not entry.is_decided]
            if not undecided:
                return
            avoided = (entries.keys() - undecided) | self._draw_avoided_voters(entries)
            if self._has_orphans:
                avoided.add(proposer)
            candidates = [me for me in undecided if me not in avoided] or undecided
            if random.random() < _TRIES_AGAIN:
                candidates = [me for me in candidates if me in rivals] or candidates
            recoverer = random.choice(candidates)
            rivals.append(recoverer)
            self.form_group(recoverer, self.recovery_size, avoided)
            if self._start_recovery(recoverer, instance):
                self._run_attempt(recoverer, instance)
            if random.random() < _RESTARTS:
                self.crash(random.randrange(self.size))
            self._undelivered += self.hold()

    def _draw_avoided_voters(self, entries: Mapping[ReplicaId, Entry]) -> set[ReplicaId]:
        """Usually return the replicas with the latest accepted value, so that an attempt without them picks another."""
        votes = {me: entry for me, entry in entries.items() if entry.status == "accepted"}
        values = {(entry.command, entry.extra) for entry in votes.values()}
        if not votes or self.random.random() >= _AVOIDS_VALUE[len(values) > 1]:
            return set()
        latest = max(entry.ballot or (0, 0) for entry in votes.values())
        return {me for me, entry in votes.items() if entry.ballot == latest}

    def _entry(self, me: ReplicaId, instance: Any) -> Entry | None:
        view = self.world.view(me)
        return None if view is None else view.entries.get(instance)

    def _promised(self, me: ReplicaId, instance: Any) -> Ballot:
        entry = self._entry(me, instance)
        return (0, 0) if entry is None else entry.promised or (0, 0)

    def _start_recovery(self, me: ReplicaId, instance: Any) -> bool:
        """Fire timers of ``me`` until it sends a message about ``instance`` at a higher ballot than it had promised."""
        timers = self.world.servers[me].timers
        promised = self._promised(me, instance)
        for _ in range(_MAX_TIMEOUTS):
            for name in [self._recovery_timer] if self._recovery_timer in timers else list(timers):
                if name not in timers:
                    continue
                self.world.now_ns = max(self.world.now_ns, timers[name])
                self.fire_timer(me, name)
                sent = [packet[2] for packet in self.world.in_flight if self._is_request_or_reply(packet, instance)]
                if any(ballot_of(message) > promised for message in sent):
                    self._recovery_timer = name
                    return True
                self._undelivered += [packet for packet in self.hold() if hasattr(packet[2], "ballot")]
        return False

    def _run_attempt(self, recoverer: ReplicaId, instance: Any) -> None:
        """Let the group exchange a few rounds of messages, mixed with those of earlier attempts."""
        random = self.random
        subject = None if random.random() < _RECOVERS_ALL else instance
        ballot = self._promised(recoverer, instance)
        rounds_since_proposal = 0
        for delays in range(_MAX_ROUNDS):
            rounds_since_proposal += self._has_proposed(recoverer, instance)
            may_stall = self._has_orphans and delays == _SECOND_REPLIES and not rounds_since_proposal
            if may_stall and random.random() < _STALLS:
                self._undelivered += self.hold()
                self.form_group(recoverer, self.recovery_size, self._owners(instance))
                if self._start_recovery(recoverer, instance):
                    self._run_attempt(recoverer, instance)
                break
            others = sorted(self._group - {recoverer})
            if others and random.random() < _DROPS_OUT[min(rounds_since_proposal, 2)]:
                self._group -= set(random.sample(others, random.choice((1, 1, len(others)))))
            self._deliver_late_messages(recoverer, instance, ballot)
            if not self.world.in_flight:
                break
            self._advance_group(subject)
        self._undelivered += self.hold()

    def _owners(self, instance: Any) -> set[ReplicaId]:
        """Return the declared owner of the instance, or else the replica in whose row it is, if any."""
        owner = self.protocol.owner_of(instance, self.size)
        if owner is not None:
            return {owner}
        return {instance[0]} if isinstance(instance, tuple) else set()

    def _has_proposed(self, me: ReplicaId, instance: Any) -> bool:
        entry = self._entry(me, instance)
        return entry is not None and entry.status == "accepted" and entry.ballot == entry.promised

    def _advance_group(self, instance: Any) -> None:
        """Deliver the requests and replies in flight within the group, about ``instance`` unless that is None. Hold
        back the rest."""
        for packet in self.hold():
            if packet[0] in self._group and packet[1] in self._group and self._is_request_or_reply(packet, instance):
                self._deliver_and_check(packet)
            else:
                self._undelivered.append(packet)

    def _deliver_late_messages(self, recoverer: ReplicaId, instance: Any, ballot: Ballot) -> None:
        """Deliver earlier messages, possibly again: a few to any replicas, and those below ``ballot`` to the
        recoverer."""
        random = self.random
        earlier = [
            packet for packet in self._delivered + self._undelivered if self._is_request_or_reply(packet, instance)
        ]
        if earlier and random.random() < _LATE_REQUESTS:
            self.deliver_archived(random.choices(earlier, k=random.randint(1, 3)))
            self.invariants.check()
        replies = [packet for packet in earlier if packet[1] == recoverer and ballot_of(packet[2]) < ballot]
        if replies and random.random() < _LATE_REPLIES:
            self.deliver_archived(random.sample(replies, min(len(replies), _MAX_LATE_REPLIES)))
            self.invariants.check()

    def _deliver_and_check(self, packet: Packet) -> None:
        self.step += 1
        self.archive.add(packet)
        self._delivered.append(packet)
        self.deliver(packet)
        self.invariants.check()

    def _is_request_or_reply(self, packet: Packet, instance: Any = None) -> bool:
        """Whether the message has a ballot, unlike a decision or a heartbeat, and is about ``instance`` if given. In a
        log, any message may concern any position."""
        if self.protocol.decides == "log":
            return True
        message = packet[2]
        return hasattr(message, "ballot") and instance in (None, getattr(message, "instance", None))
