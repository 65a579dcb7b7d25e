"""Episodes in several acts, for situations that independent episodes almost never produce.

- *Repeated recovery*: a recovery is cut short after a few messages, and the same instances are recovered again with
  other groups. The messages of the abandoned attempts arrive during the later ones.
- *Snapshot behind the log*: a follower has entries that the leader does not know of, and then receives a snapshot that
  covers only some of them. The entries either match the leader's or come from a deposed leader.
- *Forgotten proposal*: other replicas know of a proposal only as a dependency, and then its proposer restarts, possibly
  without its disk.
- *Replayed reads*: a minority, usually with the leader, is cut off and misses a write. It gets a new read, and then
  duplicates of the requests and replies that completed earlier reads.
- *Unreadable records*: a request is in flight when several replicas, or all, restart. Each of the newest log records
  is unreadable on a minority of them.

None depends on a protocol's message types or timers.
"""

from typing import Any, Final

import msgspec

from consensus_bench.checking.harness.world import Packet
from consensus_bench.checking.random_runs.group_run import GroupRun
from consensus_bench.checking.random_runs.message_archive import ballot_of
from consensus_bench.checking.random_runs.random_run import MAX_DAMAGED_DISKS
from consensus_bench.contract import HandOver, ReplicaId, Snapshot, View
from consensus_bench.contract.options import option_value

_MAX_TIMEOUTS: Final = 16
"""How often a replica's timers may fire before it must react. A recovery can take a dozen timeouts to start."""
_SAME_RECOVERER: Final = 0.7
"""The probability that the replica which abandoned a recovery also starts the next one."""
MAX_ROUNDS: Final = 6
"""An abandoned recovery lasts for fewer message delays than this."""
_ERASED: Final = 0.7
"""The probability that damage to the disk of a forgetful proposer is forced to erase it."""
_TAIL_RECONFIGURES: Final = 0.7
"""The probability that the entries beyond the snapshot include an admin command."""
_DEPOSED: Final = 0.3
"""The probability that the follower with the longer log is a deposed leader."""
_LEADER_CUT_OFF: Final = 0.7
"""The probability that the minority which gets replayed messages is forced to include the leader."""
_READER_RESTARTS: Final = 0.5
"""The probability that a follower restarts before its new read, and so may reuse the identifier of an earlier one."""
_REPLAYED_IN_ORDER: Final = 0.7
"""The probability that a replay has all messages in their original order, instead of a random selection."""
_NEWEST: Final = 4
"""The number of log records, undecided ones first, that can become unreadable at once."""
POWER_FAILURE: Final = 0.7
"""The probability that all replicas restart, and not only those with unreadable records."""
_ANY_MINORITY: Final = 0.25
"""The probability that records become unreadable even if no majority is left with a copy. Progress is then optional."""


class Storylines(GroupRun):
    """Adds the triggers of multi-act episodes. Like all triggers, they return False if they are impossible."""

    def repeated_recovery(self) -> bool:
        """Leave two requests unfinished. Abandon up to two recoveries, and start a last one."""
        random = self.random
        for _ in range(2):
            self.form_group(random.randrange(self.size), random.randint(1, self.size - 1))
            self.propose(self.initiator)
            self.relay(random.randint(1, 2))
            self.defer_all()
        recoverer = random.randrange(self.size)
        for attempts_left in reversed(range(random.randint(2, 3))):
            self.form_group(recoverer, random.randint(self.recovery_size, self.size))
            if not self._start_higher_ballot(recoverer):
                return False
            if attempts_left:
                self.relay(random.randrange(1, MAX_ROUNDS))
                self.defer_all()
            if random.random() >= _SAME_RECOVERER:
                recoverer = random.choice(sorted(self._group))
        return True

    def _start_higher_ballot(self, me: ReplicaId) -> bool:
        """Expire the timers of ``me`` until it sends a message at a higher ballot than it knows."""
        view = self.world.view(me)
        assert view is not None
        if all(entry.is_decided for entry in view.entries.values()):
            return False
        for _ in range(_MAX_TIMEOUTS):
            self.expire_timers(me)
            if any(ballot_of(message) > view.ballot for _, _, message in self.world.in_flight):
                return True
            self.defer_all()
        return False

    def forgotten_proposal(self) -> bool:
        """Lose a replica's proposal, let it vote on other requests, restart it, and hand it a new request."""
        if not self.clients.may_submit():
            return False
        random = self.random
        proposer, other = random.sample(range(self.size), 2)
        self.form_group(proposer, random.choice((1, 1, 2)))
        self.propose(proposer)
        self.relay(1)
        self.defer_all()
        self.form_group(other, self.size // 2 + 1, set(range(self.size)) - {proposer})
        self.propose(other)
        self.relay(MAX_ROUNDS)
        self.defer_all()
        self.crash(proposer, erases=random.random() < _ERASED)
        self.form_group(proposer, self.size)
        server = self.world.servers[proposer]
        for _ in range(_MAX_TIMEOUTS):  # the repair runs on time, before long timeouts can help it
            if server.damaged and server.timers:
                name = min(server.timers, key=server.timers.__getitem__)
                self.world.now_ns = max(self.world.now_ns, server.timers[name])
                self.fire_timer(proposer, name)
                self.relay(MAX_ROUNDS)
        self.invariants.check()
        self.propose(proposer)
        return True

    def snapshot_behind_log(self) -> bool:
        """Give one replica a long uncommitted log, let the others take a snapshot, and send it to that replica."""
        if not self.world.leaders() or not self.clients.may_submit():
            return False
        random = self.random
        leader = self.latest_leader()
        follower = random.choice([me for me in range(self.size) if me != leader])
        self.form_group(leader, self.size)
        self._hand_request(leader)  # reveals which followers lag, so that they catch up first
        self.relay(2 * MAX_ROUNDS)
        self.defer_all()
        commands = 2 * min(option_value(self.options, "snapshot_every", 1), 3) + 1
        head = self._burst(leader, commands)
        tail = self._burst(leader, random.randint(1, 2), orders=random.random() < _TAIL_RECONFIGURES)
        if random.random() < _DEPOSED:
            self.archive_all([*head, *tail])
            return self._overtake(leader, commands)
        self._group = {follower}
        self.world.in_flight += [*head, *tail]
        self.relay(1, sender=leader)
        acknowledgements = self.hold()
        self._group = set(range(self.size)) - {follower}
        self.world.in_flight += head
        self.relay(2, sender=leader)
        self.finish_snapshots()
        self._send_snapshot(leader, follower)
        self.archive_all(self.hold())
        self.world.in_flight += acknowledgements
        self.relay(1)
        self.invariants.check()
        return True

    def _overtake(self, deposed: ReplicaId, commands: int) -> bool:
        """Elect a leader without ``deposed``, commit ``commands`` requests, and then let it contact ``deposed``."""
        others = [me for me in range(self.size) if me != deposed]
        self._group = set(others)
        for leader in self.random.sample(others, len(others)):
            self.expire_timers(leader)
            self.relay(2 * MAX_ROUNDS)
            if self.leads(leader):
                for _ in range(self.random.randint(commands - 2, commands)):
                    self._hand_request(leader)
                    self.relay(MAX_ROUNDS)
                self.finish_snapshots()
                self._send_snapshot(leader, deposed)
                return True
        return False

    def _send_snapshot(self, leader: ReplicaId, follower: ReplicaId) -> None:
        """Fire the leader's timers until it sends ``follower`` a snapshot, and deliver nothing but that.

        A heartbeat before it would advance the follower's commit index. The clock stands still, so that a leader which
        hears from no quorum is less likely to step down.
        """
        timers = self.world.servers[leader].timers
        sent = self.hold()
        for name in self.random.sample(list(timers), len(timers)):
            for _ in range(2):  # a retry timer may only take note of a silent follower the first time
                if name in timers and not any(_is_snapshot_for(follower, packet) for packet in sent):
                    self.fire_timer(leader, name)
                    sent += self.hold()
        self.archive_all(sent)
        self.deliver_archived([packet for packet in sent if _is_snapshot_for(follower, packet)])
        self.initiator = follower
        self._group = {leader, follower}
        self.invariants.check()

    def replayed_reads(self) -> bool:
        """Complete some reads, cut off a minority, complete a write without it, and replay to the minority what it
        received for those reads while it has a new one."""
        if not self.clients.may_submit():
            return False
        random = self.random
        replicas = random.sample(range(self.size), self.size)
        self._group = set(replicas)
        leader: ReplicaId | None = replicas[-1]  # any replica of the majority can stand in for a leader
        if not self.is_leaderless:
            leader = self.latest_leader() if self.world.leaders() else self.elect_one_of(replicas)
            if random.random() < _LEADER_CUT_OFF:
                replicas.sort(key=lambda me: me != leader)
        if leader is None:
            return False
        minority = replicas[: random.randint(1, (self.size - 1) // 2)]
        majority = replicas[len(minority) :]
        reader = random.choice(minority)
        self.complete(leader, reads=0)  # a leader serves reads only after a commit in its own ballot
        earlier = [packet for me in (reader, random.choice(majority)) for packet in self.complete(me, reads=1)]
        earlier = [packet for packet in earlier if packet[1] in minority]
        self._group = set(majority)
        successor = leader if leader in majority else self.elect_one_of(majority)
        if successor is None:
            return False
        self.complete(successor, reads=0)
        self.initiator = reader
        self._group = set(minority)
        if reader != leader and random.random() < _READER_RESTARTS:
            self.crash(reader)
        early = random.choice((0, 0, random.randint(0, len(earlier))))
        self._replay(earlier[:early])
        self.complete(reader, reads=1)
        self._replay(earlier[early:])
        return True

    def elect_one_of(self, group: list[ReplicaId]) -> ReplicaId | None:
        """Let the replicas of ``group`` time out in turn until one of them is elected, and return it."""
        deposed = self.world.leaders()
        for me in 2 * group:  # the first candidates may fail because the voters have not timed out yet
            self.expire_timers(me)
            self.relay(2 * MAX_ROUNDS)
            self.defer_all()
            if elected := [other for other in group if self.leads(other) and other not in deposed]:
                return elected[0]
        return None

    def _replay(self, packets: list[Packet]) -> None:
        """Deliver duplicates of ``packets``, and then the messages that they cause within the group."""
        if self.random.random() >= _REPLAYED_IN_ORDER:
            packets = self.random.choices(packets, k=len(packets))
        self.deliver_archived(packets)
        self.relay(MAX_ROUNDS)
        self.defer_all()

    def unreadable_records(self) -> bool:
        """Interrupt up to two requests, and restart replicas with different unreadable records."""
        if self.damaged_disks() or not self.may_be_damaged(self.initiator):
            return False
        random = self.random
        replicas = range(self.size)
        for _ in range(random.randint(0, 2)):
            proposer = self.latest_leader() if self.world.leaders() else random.choice(replicas)
            self.form_group(proposer, random.choice((self.size, self.size, self.draw_group_size())))
            self.propose(proposer)
            self.relay(random.choice((1, 1, 2, 3)))
            self.defer_all()
        for me in sorted(self.stalled):
            self.stalled.discard(me)
            self.flush(me)
        self.defer_all()
        self.invariants.check()
        unreadable, must_recover = self._draw_unreadable_records()
        restarting = replicas if random.random() < POWER_FAILURE else sorted(unreadable)
        before_crash = {me: self.stop(me) for me in restarting}
        for me, positions in unreadable.items():
            self.world.damage(me, tuple(positions))
        if not must_recover:
            self.most_damaged = max(self.most_damaged, len(unreadable), MAX_DAMAGED_DISKS + 1)
        for me in restarting:
            self.restart(me, before_crash[me])
        self.form_group(random.choice(replicas), self.draw_group_size())
        return True

    def _draw_unreadable_records(self) -> tuple[dict[ReplicaId, list[Any]], bool]:
        """Return the records to corrupt on each replica, and whether each stays intact at a majority."""
        random = self.random
        views = self.world.views()
        servers = self.world.servers
        undecided = {at for view in views.values() for at, entry in view.entries.items() if not entry.is_decided}
        positions: set[Any] = {at for view in views.values() for at in view.entries}
        newest = sorted(positions, key=lambda at: (at in undecided, at))[-_NEWEST:]
        any_minority = random.random() < _ANY_MINORITY
        unreadable: dict[ReplicaId, list[Any]] = {}
        all_intact = True
        for position in newest:
            holders = [me for me in views if position in views[me].entries and position in servers[me].disk]
            victims = random.sample(holders, min(len(holders), random.randint(1, (self.size - 1) // 2 or 1)))
            intact = all(self._stays_intact(views, position, me, victims) for me in victims)
            if intact or any_minority:
                all_intact &= intact
                for me in victims:
                    unreadable.setdefault(me, []).append(position)
        return unreadable, all_intact

    def _stays_intact(self, views: dict[ReplicaId, View], position: Any, me: ReplicaId, victims: list[int]) -> bool:
        """Whether a majority of each configuration has the vote or decision of ``me`` at ``position``, apart from the
        ``victims``.

        Small phase-2 quorums need votes of one ballot, which later ballots can split, so they never count as intact.
        """
        lost = views[me].entries[position]
        copies = 0
        for other, view in views.items():
            entry = view.entries.get(position)
            is_copy = entry is not None and entry.command == lost.command
            if entry is not None and is_copy and other not in victims and entry.ballot in (None, lost.ballot):
                copies |= 1 << other
        voters = self.world.voters
        if 2 * self.protocol.quorum_sizes(voters.bit_count(), self.options).phase2 <= voters.bit_count():
            return False
        configurations = {members for view in views.values() for members in view.members or (voters,)}
        return all(2 * (copies & members).bit_count() > members.bit_count() for members in configurations)

    # --- acts ---------------------------------------------------------------------------------------------------------

    def latest_leader(self) -> ReplicaId:
        return max(self.world.leaders(), key=lambda me: self.world.views()[me].ballot)

    def complete(self, me: ReplicaId, reads: float) -> list[Packet]:
        """Hand ``me`` a request and let the group work on it. Return the messages that were delivered."""
        self.step += 1  # in the history, the request starts after all earlier responses
        self.propose(me, reads)
        delivered = self.relay(2 * MAX_ROUNDS)
        self.defer_all()
        return delivered

    def _hand_request(self, me: ReplicaId, reads: float | None = None) -> None:
        """Deliver a new request to ``me``, if the workload has one left. ``reads`` is the probability of a get."""
        if self.clients.may_submit():
            request = self.clients.new_request(self.step, reads)
            request.replica = me
            self.send(request)
            copies = [self.world.in_flight.pop() for _ in range(self.size if self.protocol.counts_replies else 1)]
            for packet in copies:
                if packet[1] == me or packet[1] in self._group:
                    self.deliver(packet)

    def propose(self, me: ReplicaId, reads: float | None = None) -> None:
        """Hand ``me`` a request. If a timer holds it back, as for a batch, add a second request and fire that timer."""
        timers = self.world.servers[me].timers
        armed = set(timers)
        self._hand_request(me, reads)
        if not self.world.in_flight and (new := [name for name in timers if name not in armed]):
            self._hand_request(me, reads)
            self.fire_timer(me, new[0])

    def _burst(self, leader: ReplicaId, requests: int, orders: bool = False) -> list[Packet]:
        """Hand the leader requests, and with ``orders`` an admin command. Withhold and return what it sends."""
        for _ in range(requests):
            self._hand_request(leader)
        sent = self.hold()
        if orders and HandOver in self.protocol.messages:
            self.order(leader)
            for packet in self.hold():
                self.deliver(packet)
        return sent + self.hold()

    def relay(self, rounds: int, sender: ReplicaId | None = None) -> list[Packet]:
        """Deliver the messages to the group for ``rounds`` message delays, and return them. Other messages are archived
        and lost."""

        def reaches(packet: Packet) -> bool:
            return packet[1] in self._group and (packet[0] == sender or packet[0] in self._group)

        delivered = []
        for _ in range(rounds):
            packets = self.hold()
            self.archive_all([packet for packet in packets if not reaches(packet)])
            for packet in filter(reaches, packets):
                self.step += 1
                self.type_counts[type(packet[2])] += 1
                self.archive.add(packet)
                self.deliver(packet)
                delivered.append(packet)
        return delivered

    def hold(self) -> list[Packet]:
        """Remove and return all messages in flight."""
        packets = self.world.in_flight.copy()
        self.world.in_flight.clear()
        return packets

    def archive_all(self, packets: list[Packet]) -> None:
        """Lose ``packets`` for now. No other message may be in flight."""
        self.world.in_flight += packets
        self.defer_all()


def _is_snapshot_for(receiver: ReplicaId, packet: Packet) -> bool:
    return packet[1] == receiver and any(isinstance(field, Snapshot) for field in msgspec.structs.astuple(packet[2]))
