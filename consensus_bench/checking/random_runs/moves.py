"""The moves of a split (see ``splits``): whole exchanges, elections and faults.

No move depends on a message type or on a timer's name.
"""

from collections.abc import Collection
from typing import Any, Final

from consensus_bench.checking.random_runs.episodes import Episodes
from consensus_bench.checking.random_runs.storylines import MAX_ROUNDS
from consensus_bench.contract import ReplicaId

TO_THE_END: Final = 4 * MAX_ROUNDS
"""A number of message delays that lets an exchange finish."""
_ATTEMPTS: Final = 3
"""How often a candidate's timers expire before the next replica tries."""


class Moves(Episodes):
    """A random run whose replicas are cut into a minority and a majority. Clients are not bound by the cut."""

    def __init__(self, *arguments: Any, **more: Any) -> None:
        super().__init__(*arguments, **more)
        self.minority: list[ReplicaId] = []
        self.majority = list(range(self.size))

    # --- progress -----------------------------------------------------------------------------------------------------

    def move_on(self) -> None:
        """Let the majority elect a leader if it has none, catch up, and learn what is committed."""
        if not (self.is_leaderless or any(map(self.leads, self.majority))):
            self.elect_among(self.majority)
            self.flow(self.majority, TO_THE_END)
        for _ in range(2):
            self.advance(self.majority, TO_THE_END)

    def heal(self) -> None:
        """End the cut and all stalls, retry the open requests, and let all replicas catch up."""
        self.reboot(self.stalled)
        self.minority = []
        self.majority = self.random.sample(range(self.size), self.size)
        for request in self.clients.open:
            self.send(request)
        for packet in self.hold():
            self.deliver(packet)
        self.move_on()

    def advance_partly(self) -> None:
        """Let a leader work with some replicas, and cut its last exchange short."""
        group = self.some_with(self.front())
        for _ in range(self.random.randint(0, 2)):
            self.advance(group, TO_THE_END)
        self.advance(group, self.random.randrange(MAX_ROUNDS))

    def advance(self, group: list[ReplicaId], rounds: int) -> None:
        """Expire the timers of the leaders in ``group``, or of all if the protocol has none, and let messages flow."""
        for me in group:
            if self.is_leaderless or self.leads(me):
                self.expire_timers(me)
        self.flow(group, rounds)

    # --- elections ----------------------------------------------------------------------------------------------------

    def elect_among(self, group: list[ReplicaId]) -> None:
        """Let the replicas of ``group`` campaign in turn until one wins. Its first messages as leader stay in flight.

        Without leaders, the first replica starts to recover unfinished commands.
        """
        if self.is_leaderless:
            self.expire_timers(group[0])
            return
        for candidate in [me for me in group if not self.leads(me)]:
            for attempt in range(_ATTEMPTS):
                if attempt == 1:  # the voters may not have given up on their leader yet
                    self._time_out([me for me in group if me != candidate])
                if self._wins(candidate, group):
                    return

    def _wins(self, candidate: ReplicaId, group: list[ReplicaId]) -> bool:
        """Expire the timers of ``candidate``, and deliver messages until it leads."""
        self._group = set(group)
        self.expire_timers(candidate)
        for _ in range(MAX_ROUNDS):
            if self.leads(candidate) or not self.relay(1):
                break
        if not self.leads(candidate):
            self.defer_all()
        return self.leads(candidate)

    def _time_out(self, replicas: Collection[ReplicaId]) -> None:
        for me in replicas:
            self.expire_timers(me)
        self.defer_all()

    def campaign(self) -> None:
        """Let any replica time out, and interrupt its election or recovery."""
        candidate = self.random.randrange(self.size)
        group = self.some_with(candidate)
        if self.random.random() < 0.5:
            self._time_out(group)
        self.expire_timers(candidate)
        self.flow(group, self.random.randint(1, MAX_ROUNDS))

    def move_on_apart(self) -> None:
        """Cut off a minority, which includes the leader half of the time, and let the majority move on."""
        replicas = self.random.sample(range(self.size), self.size)
        if self.random.random() < 0.5:
            leader = self.front()
            replicas.sort(key=lambda me: me != leader)
        count = self.random.randint(1, (self.size - 1) // 2 or 1)
        self.minority = replicas[:count]
        self.majority = replicas[count:] or replicas
        self.move_on()

    # --- machines -----------------------------------------------------------------------------------------------------

    def stall(self) -> None:
        """Stall the disk of any replica."""
        self.stalled.add(self.random.randrange(self.size))

    def reboot_one(self) -> None:
        self.reboot([self.random.randrange(self.size)])

    def reboot(self, replicas: Collection[ReplicaId]) -> None:
        """Crash and restart ``replicas``. If the protocol repairs disks, theirs may be damaged."""
        for me in sorted(replicas):
            self.crash(me)
            self.start_repair(me)
        self.defer_all()

    # --- messages -----------------------------------------------------------------------------------------------------

    def deliver_late(self) -> None:
        """Deliver earlier messages to one replica, whether or not they have arrived before."""
        to = self.random.choice((self.front(), self.random.randrange(self.size)))
        senders = self.redeliver(to)
        self.flow({to, *senders}, self.random.choice((0, 1, TO_THE_END)))

    def flow(self, group: Collection[ReplicaId], rounds: int) -> None:
        """Deliver the messages within ``group`` for ``rounds`` message delays, and lose all others."""
        self._group = set(group)
        for _ in range(rounds):
            if not self.relay(1):
                break
        self.defer_all()

    def lose_later_messages(self) -> None:
        """Lose the messages in flight from a random one on."""
        packets = self.hold()
        count = self.random.randint(0, len(packets))
        self.archive_all(packets[count:])
        self.world.in_flight += packets[:count]

    def flow_on_each_side(self, rounds: int) -> None:
        sent = self.hold()
        for side in (self.minority, self.majority):
            self.world.in_flight += [packet for packet in sent if packet[0] in side]
            self.flow(side, rounds)

    def front(self) -> ReplicaId:
        """Return the latest leader, or any replica if there is none."""
        return self.latest_leader() if self.world.leaders() else self.random.randrange(self.size)

    def some_with(self, me: ReplicaId) -> list[ReplicaId]:
        """Draw a group that includes ``me``, most often a bare majority."""
        others = [other for other in range(self.size) if other != me]
        return [me, *self.random.sample(others, self.draw_group_size() - 1)]
