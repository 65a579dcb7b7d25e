"""A random scheduler that draws each step independently, with the probabilities in ``Faults``.

Messages are reordered, lost, duplicated and delayed by partitions. Timers fire at arbitrary times, disks lag, and
replicas crash and recover.
"""

from functools import partial
from typing import Any, Final

from consensus_bench.checking.random_runs.faults import Faults
from consensus_bench.checking.random_runs.random_run import STEP_NS, RandomRun
from consensus_bench.contract import Cluster, ReplicaId, ns

MAX_IN_FLIGHT: Final = 400
"""The network's capacity. Beyond it, random messages are dropped."""
LATE_MESSAGES: Final = 10
"""The approximate number of messages that are held back at a time."""
PARTITION_AT_CHANGE: Final = 0.5
"""The probability that a membership change coincides with a partition between the new configuration and the rest."""
DELIVERY_ATTEMPTS: Final = 3
"""The number of attempts to find a message on a link that is not cut."""


class Scheduler(RandomRun[Faults]):
    """A random run whose steps are drawn independently."""

    quiet_steps = 60_000

    def __init__(self, *arguments: Any, **more: Any) -> None:
        super().__init__(*arguments, **more)
        self._actions = self._thresholds()

    def _draw_faults(self) -> Faults:
        return Faults.drawn(self.random, self.size)

    def _draw_cluster(self) -> Cluster:
        """Draw an initial leader and the delay matrix that replicas are given. Each is omitted with probability 1/2."""
        random = self.random
        size = self.size
        first_leader = random.randrange(size) if random.random() < 0.5 else None
        delays: tuple[tuple[int, ...], ...] = ()
        if random.random() < 0.5:
            delays = tuple(tuple(0 if a == b else ns(random.randint(1, 100)) for b in range(size)) for a in range(size))
        return Cluster(size, delays, first_leader)

    def _thresholds(self) -> list[tuple[float, Any]]:
        faults = self.faults
        actions = (
            (faults.sync, self._sync_some),
            (faults.timer, self._fire_some),
            (faults.request, self.submit),
            (faults.drop, self._drop_some),
            (faults.duplicate, partial(self._deliver_some, keep=True)),
            (faults.late, self._delay_some),
            (faults.retry, self.retry_some),
            (faults.restart, self._restart_some),
            (faults.heal, self._heal),
            (faults.crash, self._crash_some),
            (faults.partition, self._partition),
            (faults.order, self.order_some),
        )
        total = 0.0
        thresholds = []
        for rate, action in actions:
            total += rate
            thresholds.append((total, action))
        return thresholds

    def disturb(self, length: int | None = None) -> None:
        """Run the fault phase, for ``length`` steps if given."""
        draw = self.random.random
        actions = self._actions
        world = self.world
        for _ in range(self.faults.steps if length is None else length):
            self.step += 1
            world.now_ns += int(2 * STEP_NS * draw())
            drawn = draw()
            for threshold, action in actions:
                if drawn < threshold:
                    if not action():
                        self._deliver_some()
                    break
            else:
                self._deliver_some()
            if len(world.in_flight) > MAX_IN_FLIGHT:
                self._drop_some()

    # --- stabilization phase ------------------------------------------------------------------------------------------

    def _wants_more(self) -> bool:
        return self.clients.may_submit()

    def _quiet_step(self) -> None:
        """Fire a due client retry or timer, or else deliver a random message or sync a random disk.

        If the cluster is idle, submit a request or, failing that, advance the clock.
        """
        self.step += 1
        world = self.world
        random = self.random
        world.now_ns += int(2 * STEP_NS * random.random())
        if self.fire_due():
            return
        lagging = [me for me, server in enumerate(world.servers) if server.pending]
        work = len(world.in_flight) + len(lagging)
        if not work:
            if not self.submit():
                self.advance_clock()
            return
        choice = int(random.random() * work)
        if choice < len(world.in_flight):
            world.deliver(choice)
        else:
            me = lagging[choice - len(world.in_flight)]
            world.sync(me, len(world.servers[me].pending))
        if random.random() < self.faults.request:
            self.submit()

    # --- actions; False means that the action was impossible ----------------------------------------------------------

    def _deliver_some(self, keep: bool = False) -> bool:
        """Deliver a random message on a working link. Failing that, sync a disk or fire the next timer."""
        world = self.world
        draw = self.random.random
        in_flight = world.in_flight
        for _ in range(DELIVERY_ATTEMPTS):
            if not in_flight:
                return self._sync_some() or self._fire_first()
            position = int(draw() * len(in_flight))
            source, to, _ = in_flight[position]
            if (source, to) not in self._cut:
                world.deliver(position, keep and source != to)
                return True
        return self._sync_some() or self._fire_first()

    def _drop_some(self) -> bool:
        in_flight = self.world.in_flight
        if not in_flight:
            return False
        position = int(self.random.random() * len(in_flight))
        source, to, _ = in_flight[position]
        if source == to:  # a process does not lose the messages that it sends to itself
            return False
        self.world.drop(position)
        return True

    def _delay_some(self) -> bool:
        """Hold back a message or release one. A release becomes more likely as more are held."""
        late = self.late
        in_flight = self.world.in_flight
        draw = self.random.random
        if draw() < len(late) / (len(late) + LATE_MESSAGES):
            position = int(draw() * len(late))
            late[position], late[-1] = late[-1], late[position]
            in_flight.append(late.pop())
        elif in_flight:
            position = int(draw() * len(in_flight))
            source, to, _ = in_flight[position]
            if source != to:
                late.append(self.world.take(position))
        return True

    def _sync_some(self) -> bool:
        """Sync all pending writes of a random replica, or a prefix of them, as a group commit does."""
        servers = self.world.servers
        random = self.random
        lagging = [me for me, server in enumerate(servers) if server.pending]
        if not lagging:
            return False
        me = lagging[int(random.random() * len(lagging))]
        pending = len(servers[me].pending)
        self.world.sync(me, pending if random.random() < 0.5 else 1 + int(random.random() * pending))
        return True

    def _fire_some(self) -> bool:
        random = self.random
        if random.random() >= self.faults.early:
            return self._fire_first()
        armed = [(me, name) for me, server in enumerate(self.world.servers) for name in server.timers]
        if not armed:
            return False
        self.world.fire(*armed[int(random.random() * len(armed))])
        return True

    def _fire_first(self) -> bool:
        first = self.first_timer()
        if first is None:
            return False
        due, me, name = first
        self.world.now_ns = max(self.world.now_ns, due)
        self.world.fire(me, name)
        return True

    def _crash_some(self) -> bool:
        servers = self.world.servers
        random = self.random
        up = [me for me, server in enumerate(servers) if server.replica is not None]
        if self.size - len(up) >= self.faults.crashed_at_most:
            return False
        me = up[int(random.random() * len(up))]
        self.world.crash(me, int(random.random() * (len(servers[me].pending) + 1)))
        return True

    def _restart_some(self) -> bool:
        down = [me for me, server in enumerate(self.world.servers) if server.replica is None]
        if not down:
            return False
        me = down[int(self.random.random() * len(down))]
        if self.faults.damage and self.random.random() < self.faults.damage and self.may_be_damaged(me):
            self.damage(me)
        self.world.restart(me)
        return True

    def _partition(self) -> bool:
        """Isolate one replica in one or both directions, split the cluster, or cut a single link."""
        random = self.random
        replicas = range(self.size)
        one = random.randrange(self.size)
        other = random.randrange(self.size)
        side = {me for me in replicas if random.random() < 0.5}
        links = [(a, b) for a in replicas for b in replicas if a != b]
        kinds = (
            [link for link in links if one in link],
            [link for link in links if link[1] == one],
            [link for link in links if link[0] == one],
            [(a, b) for a, b in links if (a in side) != (b in side)],
            [(one, other), (other, one)],
        )
        self._cut = frozenset(random.choice(kinds))
        self.world.summary.partitions += 1
        self.log(f"cut links: {sorted(self._cut)}")
        return True

    def _heal(self) -> bool:
        if not self._cut:
            return False
        self._cut = frozenset()
        self.log("all links restored")
        return True

    def _on_membership_change(self, members: tuple[ReplicaId, ...]) -> None:
        """Sometimes partition the new members from the rest."""
        replicas = range(self.size)
        if self.random.random() < PARTITION_AT_CHANGE:
            self._cut = frozenset((a, b) for a in replicas for b in replicas if (a in members) != (b in members))
