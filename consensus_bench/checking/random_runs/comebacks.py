"""Short random schedules in which a deposed leader leads again, as in Figure 8 of the Raft paper.

Two replicas take turns as leader, without regard to message types:

1. The leader gets writes, and its messages reach at most a minority.
2. The other replicas elect a successor. It gets writes too, and its messages are lost in the same way.
3. The first leader is elected again, and works with some of its voters. Its successor may then return too.

Clients often reach every replica, so they may have early responses to any of these writes.
"""

from collections.abc import Collection
from functools import partial
from typing import Final

from consensus_bench.checking.random_runs.faults import Load
from consensus_bench.checking.random_runs.moves import TO_THE_END
from consensus_bench.checking.random_runs.splits import Splits
from consensus_bench.checking.random_runs.storylines import MAX_ROUNDS
from consensus_bench.contract import ReplicaId

_RETURNS: Final = (1, 2)
"""The numbers of comebacks in a run. With two, the successor returns as well."""
_CLIENTS_CUT: Final = 0.5
"""The probability that the first leader's clients reach only its minority, so that others can accept a rival write."""
_RESTARTS: Final = 0.2
"""The probability that a deposed leader restarts before it campaigns."""
_ANY_VOTERS: Final = 0.25
"""The probability that the voters in a comeback may include those who have heard from the latest leader."""
_LATE: Final = 0.3
"""The probability that earlier messages reach a returning leader before any reply to its own."""


class Comebacks(Splits):
    """A random run in which leaders with uncommitted writes are deposed and elected again."""

    style = "Comebacks"

    def _draw_load(self) -> Load:
        return Load(commands=1000, clients=16, keys=self.random.choice((1, 1, 2)))

    def disturb(self, length: int | None = None) -> None:
        """Run the fault phase, with ``length`` comebacks if given."""
        self.boot_calmly()
        if not self.world.leaders():
            self.make_move(self.move_on)
        leader = self.front()
        self.make_move(partial(self._lead_minority, leader, self.random.random() < _CLIENTS_CUT))
        self.make_move(self._succeed)
        for _ in range(self.random.choice(_RETURNS) if length is None else length):
            successor = self.front()
            self.make_move(partial(self._come_back, leader))
            leader = successor

    def _lead_minority(self, leader: ReplicaId, are_clients_cut: bool = False) -> None:
        """Hand ``leader`` writes, and let its messages flow only within a minority."""
        others = [me for me in range(self.size) if me != leader and not self.leads(me)]
        self.random.shuffle(others)
        self.minority = [leader, *others[: self.random.randrange((self.size - 1) // 2 or 1)]]
        self._hand_writes(leader, self.random.randint(1, 2), self.minority if are_clients_cut else range(self.size))
        self.flow(self.minority, TO_THE_END)

    def _succeed(self) -> None:
        """Elect a leader outside the minority, and lose most of its messages."""
        self.majority = [me for me in self.random.sample(range(self.size), self.size) if me not in self.minority]
        self.elect_among(self.majority)
        self._lead_minority(self.front())

    def _come_back(self, former: ReplicaId) -> None:
        """Let ``former`` win a bare quorum, by preference outside the minority, and work with some of it."""
        random = self.random
        others = [me for me in random.sample(range(self.size), self.size) if me != former]
        if random.random() >= _ANY_VOTERS:
            others.sort(key=lambda me: me in self.minority)
        self.majority = [former, *others[: self.protocol.quorum_sizes(self.size, self.options).phase1 - 1]]

        self._step_down(former)
        self.elect_among(self.majority)
        if random.random() < _LATE:
            self.redeliver(former)

        reached = self.majority[1 : random.choice((1, 2, self.size, self.size))]
        self.minority = [former, *reached]
        self._hand_writes(former, random.randint(0, 1), range(self.size))
        self._contact_in_turn(former, reached)

    def _contact_in_turn(self, leader: ReplicaId, voters: list[ReplicaId]) -> None:
        """Let ``leader`` work with one voter at a time, so that the invariants see a commit with too few of them."""
        sent = self.hold()
        for voter in voters:
            self.world.in_flight += [packet for packet in sent if packet[1] == voter]
            self.flow((leader, voter), self.random.choice((2, MAX_ROUNDS, TO_THE_END)))
            self.invariants.check()
        self.archive_all([packet for packet in sent if packet[1] not in voters])

    def _step_down(self, former: ReplicaId) -> None:
        """Let ``former`` learn from its voters that it is deposed. If they do not tell it, it restarts."""
        self.expire_timers(former)
        self.flow(self.majority, 2)
        if self.leads(former) or self.random.random() < _RESTARTS:
            self.reboot([former])

    def _hand_writes(self, leader: ReplicaId, count: int, reach: Collection[ReplicaId]) -> None:
        """Deliver new writes to ``leader``. If clients count replies, the replicas in ``reach`` get them too."""
        armed = [set(server.timers) for server in self.world.servers]
        self._group = set(reach)
        for _ in range(count):
            self.step += 1  # in the history, the request starts after all earlier responses
            self.propose(leader, reads=0)
        self.fire_new_timers(armed)
