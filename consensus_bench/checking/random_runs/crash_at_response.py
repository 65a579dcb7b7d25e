"""The storyline for protocols whose clients count replies.

Some types of the responder's messages are lost, so that requests complete with as little replication as possible. The
responder crashes at its response, and a bare quorum of the others completes a write through its successor. That write
exposes an acknowledged one that the recovery has lost or misplaced.
"""

from typing import Final

from consensus_bench.checking.random_runs.storylines import MAX_ROUNDS, POWER_FAILURE, Storylines
from consensus_bench.contract import ReplicaId

_AT_START: Final = 0.5
"""The probability of the storyline before the first episode, and before the first after a branch point."""
_LATER: Final = 0.08
"""Its probability before any other episode."""
_LATE_TRAFFIC: Final = 0.2
"""The probability that earlier replies and requests arrive before an episode."""
_MISSED_REQUEST: Final = (0.0, 0.1, 0.3)
"""The probabilities, of which the storyline draws one, that a client's message to one replica is lost."""
_TWIST: Final = 0.25
"""The probability of each of: a successor that is elected before the requests, and a stalled disk."""


class CrashAtResponse(Storylines):
    """Adds the storyline, and late messages from and to clients."""

    def disturb_counting_clients(self, is_first: bool) -> None:
        """Run what precedes an episode."""
        if self.random.random() < _LATE_TRAFFIC:
            self.step += 1
            for packet in self.client_links.late_traffic():
                self.deliver(packet)
        if self.size > 2 and self.random.random() < (_AT_START if is_first else _LATER):
            self._crash_at_response()
            self.invariants.check()
        self.check_writes(is_final=False)

    def _crash_at_response(self) -> None:
        replicas = self.random.sample(range(self.size), self.size)
        self._group = set(replicas)
        responder = self.latest_leader() if self.world.leaders() else self._take_over(replicas)
        if responder is None:
            return
        for _ in range(2):  # the others catch up, and then learn what is committed
            self.expire_timers(responder)
            self.relay(MAX_ROUNDS)
        if not (self.is_leaderless or self.leads(responder)):  # its timers have made it step down
            self.elect_one_of([responder, *replicas])
            responder = self.latest_leader() if self.world.leaders() else responder
        self.defer_all()
        survivors = [me for me in replicas if me != responder][: self.recovery_size]
        self._group = set(survivors)
        if self.random.random() < _TWIST:
            self._elect_unannounced(survivors)
        if self.random.random() < _TWIST:
            self.stalled.add(survivors[-1])
        self._complete_with_least_replication(responder, self.random.choice((1, 2, 3, 4)))
        for me in replicas if self.random.random() < POWER_FAILURE else sorted({responder, *self.stalled}):
            self.restart(me, self.stop(me))
        successor = self._take_over(survivors)
        if successor is not None:
            self.initiator = successor
            self.complete(successor, reads=0)

    def _take_over(self, group: list[ReplicaId]) -> ReplicaId | None:
        """Return a new leader from ``group``. Without leaders, any replica will do."""
        return group[0] if self.is_leaderless else self.elect_one_of(group)

    def _elect_unannounced(self, group: list[ReplicaId]) -> None:
        """Let ``group`` vote for its first replica, and lose what that replica sends as their leader."""
        for me in (*group, group[0]):
            self.defer_all()
            self.expire_timers(me)
        self.exchange(elected=group[0], to_completion=True)

    def _complete_with_least_replication(self, responder: ReplicaId, count: int) -> None:
        """Submit ``count`` concurrent requests, and stop all messages as soon as they are complete."""
        random = self.random
        world = self.world
        earlier = len(self.clients.open)
        if self.given[1] is None:
            self.clients.add_commands(count + 1)
        self.step += 1
        for _ in range(count):
            if self.clients.may_submit():
                self.send(self.clients.new_request(self.step))
        missed = random.choice(_MISSED_REQUEST)
        if random.random() < 0.5:
            random.shuffle(world.in_flight)
        withheld = self.draw_message_types(0.5)
        for _ in range(MAX_ROUNDS * self.size * count):
            if len(self.clients.open) <= earlier or not world.in_flight:
                break
            self.step += 1
            source, _, message = packet = world.in_flight.pop(0)
            if source >= 0:
                self.archive.add(packet)
            is_withheld = source == responder and type(message) in withheld
            if is_withheld or (source < 0 and random.random() < missed):
                world.lose(packet)
            else:
                self.deliver(packet)
        self.defer_all()
