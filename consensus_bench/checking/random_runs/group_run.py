"""Message delivery for episodes: exchanges within a group, redelivery of stale messages, and crashes.

In an *episode*, one replica (the *initiator*) exchanges messages with a *group* of replicas. Messages are archived,
whether or not they arrive, and may be redelivered later. The ``episodes`` module decides how each episode starts.
"""

from collections import Counter
from typing import Any, Final

from consensus_bench.checking.harness.world import Packet
from consensus_bench.checking.random_runs.faults import EpisodeFaults
from consensus_bench.checking.random_runs.message_archive import MessageArchive
from consensus_bench.checking.random_runs.random_run import STEP_NS, RandomRun
from consensus_bench.contract import Message, Replica, ReplicaId, Snapshot, TimerName, ns

MAX_DELIVERIES: Final = 120
"""The delivery limit per exchange, since some exchanges never end."""
MAX_DELIVERIES_BROKEN_OFF: Final = 8
"""The delivery limit of an exchange that is cut short."""
JUMP_NS: Final = ns(3000)
"""A clock jump that outlasts every timeout and lease."""
TWO_SIDES: Final = 0.5
"""The probability that a run mimics a partition: the replicas are split into two sides, and each group is filled from
its initiator's side first."""
SLOW: Final = 0.7
"""The probability that a message of a slow type (see ``EpisodeFaults.slow``) is not delivered in its episode."""
BACKGROUND_RATIO: Final = 3
"""A message type is background traffic if it is this many times more frequent than the average type."""
BACKGROUND_MIN: Final = 20
"""A message type counts as background traffic only after more than this many messages of that type."""
BACKGROUND_LOSS: Final = 0.85
"""The fraction of background traffic that is dropped."""
MID_CRASHES: Final = 0.5
"""The rate of crashes during an episode, relative to crashes after one."""
MAX_BEFORE_CRASH: Final = 12
"""The maximum number of messages before a crash during an episode."""
UNSYNCED: Final = 0.7
"""The probability that a crash is forced to lose all pending writes. Otherwise a random prefix of them survives."""
OUTDATED: Final = 0.35
"""The probability that a redelivery consists of messages of any type from earlier ballots."""
FROM_BEFORE_RESTART: Final = 0.35
"""The probability that a redelivery consists of messages of one type whose sender or receiver has since crashed. All
remaining redeliveries consist of messages of one type from one episode."""
TO_WHOLE_GROUP: Final = 0.3
"""The probability that one episode's messages are redelivered to the whole group instead of a single replica. It
applies only after the run has switched seeds (see ``GroupRun._branched``)."""
FROM_DEPOSED: Final = 0.5
"""The probability that a redelivery comes from a deposed leader, if there is one. It applies only after the run has
switched seeds."""
REPLIES_DELIVERED: Final = 0.7
"""The probability that the replies to redelivered messages are delivered too. It applies only after the run has
switched seeds."""
MAX_OUTDATED: Final = 40
"""The maximum number of messages from earlier ballots in one redelivery."""
_MAX_ECHOES: Final = 6
"""The maximum number of messages from earlier attempts that accompany one message."""


class GroupRun(RandomRun[EpisodeFaults]):
    """A random run in which only one group of replicas can communicate at a time."""

    def __init__(self, *arguments: Any, **more: Any) -> None:
        super().__init__(*arguments, **more)
        self.arrived_late: list[Packet] = []
        """Redelivered messages. The ``coverage`` module reads and clears this list."""
        self.type_counts: Counter[type] = Counter()
        """The number of messages of each type sent between replicas."""
        self.archive = MessageArchive(self.size)
        self._branched = False
        """Whether the run has switched to a new seed. The coverage-guided search (``coverage``) does this to continue
        the prefix of an earlier run differently. Some random choices, such as ``TO_WHOLE_GROUP``, apply only then."""
        self.stalled: set[ReplicaId] = set()
        """Replicas whose disks are stalled."""
        self._snapshots: list[Packet] = []
        """Snapshots in progress."""
        self.initiator: ReplicaId = 0
        self._group: set[ReplicaId] = set()
        """The replicas that can communicate in the current episode."""
        self._snapshots_take_time = False
        """If false, snapshots complete immediately."""
        self._echoes = 0.0
        """The probability that a message is accompanied by late ones from earlier ballots (see ``_echo``)."""

    def draw_network_biases(self) -> None:
        faults = self.faults
        random = self.random
        sides = random.random() < TWO_SIDES
        self._sides = [sides and random.random() < 0.5 for _ in range(self.size)]
        """Each replica's side. Groups prefer replicas on the initiator's side."""
        self._slow = self.draw_message_types(faults.slow)
        """Message types that are usually delayed."""

    def draw_message_types(self, probability: float) -> set[type[Message]]:
        """Draw each type with ``probability``. One that names another in ``drawn_with`` shares its outcome, so that it
        can be added to a protocol without changing the schedule of any seed."""
        kinds = self.protocol.messages
        names = [kind.__name__ for kind in kinds if not hasattr(kind, "drawn_with")]
        drawn = {name for name in names if self.random.random() < probability}
        return {kind for kind in kinds if getattr(kind, "drawn_with", kind.__name__) in drawn}

    # --- groups -------------------------------------------------------------------------------------------------------

    def form_group(
        self, me: ReplicaId, size: int, without: frozenset[ReplicaId] | set[ReplicaId] = frozenset()
    ) -> None:
        """Make ``me`` the initiator of a group of ``size`` replicas, avoiding those in ``without`` if possible."""
        others = [other for other in range(self.size) if other != me]
        self.random.shuffle(others)
        others.sort(key=lambda other: (other in without, self._sides[other] != self._sides[me]))
        self.initiator = me
        self._group = {me, *others[: size - 1]}

    def draw_group_size(self) -> int:
        """Draw a group size, most often a bare majority."""
        majority = self.size // 2 + 1
        return self.random.choice((majority, majority, self.size, self.random.randint(1, self.size)))

    def exchange(self, elected: ReplicaId | None = None, to_completion: bool = False) -> None:
        """Deliver messages within the group until none is left or the replica ``elected`` becomes leader.

        The exchange handles at most ``MAX_DELIVERIES`` messages. Unless ``to_completion`` is set, it may be cut short
        at random. Undelivered messages may arrive in a later episode.
        """
        random = self.random
        faults = self.faults
        world = self.world
        in_flight = world.in_flight
        to_completion = to_completion or random.random() >= faults.breaks_off
        left = MAX_DELIVERIES if to_completion else random.randint(0, MAX_DELIVERIES_BROKEN_OFF)
        in_order = random.random() < faults.in_order
        unreachable = self.initiator if elected is None and random.random() < faults.unanswered else None
        crashes_at = left - random.randint(1, MAX_BEFORE_CRASH) if random.random() < faults.crash * MID_CRASHES else -1
        while left and in_flight:
            left -= 1
            self.step += 1
            world.now_ns += int(2 * STEP_NS * random.random())
            packet = in_flight.pop(0 if in_order else random.randrange(len(in_flight)))
            source, to, message = packet
            if source >= 0:
                kind = type(message)
                self.archive.add(packet)
                if elected is None:
                    self.type_counts[kind] += 1
                    loss = BACKGROUND_LOSS if self._is_background(kind) else SLOW if kind in self._slow else 0
                    if loss and random.random() < loss:
                        world.lose(packet)
                        continue
                if source not in self._group or to == unreachable:
                    world.lose(packet)
                    continue
                if random.random() < faults.twice:
                    in_flight.append(packet)
                    world.summary.duplicated += 1
            if to not in self._group:
                world.lose(packet)
                continue
            if self._echoes and source >= 0 and random.random() < self._echoes:
                self._echo(packet)
            else:
                self.deliver(packet)
            if to == elected and self.leads(to):
                break
            if left == crashes_at:
                self.crash(to)
        self.defer_all()

    def defer_all(self) -> None:
        """Drop all messages in flight, and archive those that replicas sent so that they can be redelivered."""
        for packet in self.world.in_flight:
            if packet[0] >= 0:
                self.archive.add(packet)
            self.world.lose(packet)
        self.world.in_flight.clear()

    def _is_background(self, kind: type) -> bool:
        """Whether this message type is background traffic, such as heartbeats."""
        times = self.type_counts[kind]
        return times > BACKGROUND_MIN and times * len(self.type_counts) > BACKGROUND_RATIO * self.type_counts.total()

    def has_significant_traffic(self) -> bool:
        """Whether anything other than background traffic is in flight."""
        return any(source < 0 or not self._is_background(type(message)) for source, _, message in self.world.in_flight)

    # --- stale messages -----------------------------------------------------------------------------------------------

    def redeliver(self, to: ReplicaId) -> set[ReplicaId]:
        """Deliver a random selection of archived messages to a replica and return their senders."""
        random = self.random
        sent = self.archive.sent[to]
        if not sent:
            return set()
        drawn = random.random()
        if drawn < OUTDATED:
            latest = max(view.ballot for view in self.world.views().values())
            arriving = self.archive.below_ballot(to, latest)
            arriving = random.sample(arriving, min(len(arriving), MAX_OUTDATED))
        elif drawn < OUTDATED + FROM_BEFORE_RESTART and (before_restart := self.archive.before_restart(to)):
            arriving = before_restart[random.choice(list(before_restart))]
        else:
            kind = random.choice(list(sent))
            number = random.choice(list(sent[kind]))
            receivers = {to, *self._group} if self._branched and random.random() < TO_WHOLE_GROUP else {to}
            arriving = [packet for me in sorted(receivers) for packet in self.archive.of_episode(me, kind, number)]
        return self.deliver_archived(arriving)

    def redeliver_with_replies(self, to: ReplicaId) -> ReplicaId:
        """Redeliver archived messages to a replica and return that replica. Its replies are usually delivered too.

        The replica is ``to``, unless messages from a deposed leader are drawn, which go to their original receiver.
        """
        random = self.random
        earlier = self.archive.from_deposed_leaders(self.world.views())
        if earlier and random.random() < FROM_DEPOSED:
            to, kind = random.choice(list(earlier))
            senders = self.deliver_archived(earlier[to, kind])
        else:
            senders = self.redeliver(to)
        if random.random() < REPLIES_DELIVERED:
            previous = self._group
            self.initiator = to
            self._group = {to, *senders}
            self.exchange(to_completion=True)
            self._group = previous
        return to

    def _echo(self, packet: Packet) -> None:
        """Deliver ``packet`` together with messages from earlier attempts to decide the same thing.

        A stale reply matters only while its receiver waits for replies of that type, so stale messages of the packet's
        own type arrive just before it. Those of other types arrive just after it, when they could undo its effect.
        """
        _, to, message = packet
        stale = self.archive.of_earlier_attempts(to, message)
        stale = self.random.sample(stale, min(len(stale), _MAX_ECHOES))
        self.deliver_archived([each for each in stale if type(each[2]) is type(message)])
        self.deliver(packet)
        self.deliver_archived([each for each in stale if type(each[2]) is not type(message)])

    def deliver_archived(self, arriving: list[Packet]) -> set[ReplicaId]:
        """Deliver archived messages and return their senders."""
        self.world.summary.duplicated += len(arriving)
        self.arrived_late += arriving
        for packet in list(arriving):
            self.deliver(packet)
        return {source for source, _, _ in arriving}

    # --- single replicas ----------------------------------------------------------------------------------------------

    def deliver(self, packet: Packet) -> None:
        notes = self.world.summary.notes
        elections = notes.get("elected", 0)
        self.world.receive(packet)
        self.flush(packet[1])
        if notes.get("elected", 0) > elections:
            self.invariants.check(elected=True)

    def flush(self, me: ReplicaId) -> None:
        """Sync the disk of ``me`` unless it is stalled, and deliver self-addressed messages."""
        world = self.world
        in_flight = world.in_flight
        server = world.servers[me]
        while True:
            if server.pending and me not in self.stalled:
                world.sync(me, len(server.pending))
            own = next((index for index, packet in enumerate(in_flight) if packet[0] == packet[1]), None)
            if own is None:
                return
            packet = in_flight.pop(own)
            if self._snapshots_take_time and type(packet[2]) is Snapshot:
                self._snapshots.append(packet)
            else:
                world.receive(packet)

    def finish_snapshots(self) -> None:
        """Complete all snapshots in progress."""
        snapshots = self._snapshots
        self._snapshots = []
        for packet in snapshots:
            self.deliver(packet)

    def expire_timers(self, me: ReplicaId) -> None:
        """Advance the clock and fire all timers of ``me`` in deadline order."""
        timers = self.world.servers[me].timers
        self.world.now_ns += JUMP_NS
        for name in sorted(timers, key=timers.__getitem__):
            self.fire_timer(me, name)

    def fire_timer(self, me: ReplicaId, name: TimerName) -> None:
        """Fire a timer of ``me`` if it is still armed, and then ``flush``."""
        if name in self.world.servers[me].timers:
            self.world.fire(me, name)
            self.flush(me)

    def leads(self, me: ReplicaId) -> bool:
        view = self.world.view(me)
        return view is not None and view.leader == me

    def crash(self, me: ReplicaId, erases: bool = False) -> None:
        """Crash ``me`` and restart it immediately. A longer outage is modelled by leaving the replica out of later
        groups. With ``erases``, any disk damage is the loss of the whole disk."""
        before_crash = self.stop(me)
        if self.random.random() < self.faults.damage and self.may_be_damaged(me):
            self.damage(me, erases)
        self.restart(me, before_crash)

    def stop(self, me: ReplicaId) -> Replica | None:
        """Crash ``me``, and return the state that it must recover, if that is known."""
        random = self.random
        pending = len(self.world.servers[me].pending)
        before_crash = self.invariants.before_crash(me)
        self.world.crash(me, 0 if random.random() < UNSYNCED else random.randint(0, pending))
        self.stalled.discard(me)
        self._snapshots = [packet for packet in self._snapshots if packet[0] != me]
        return before_crash

    def restart(self, me: ReplicaId, before_crash: Replica | None) -> None:
        self.world.restart(me)
        self.archive.restarted(me)
        self.invariants.check_recovery(me, before_crash)
        self.flush(me)
