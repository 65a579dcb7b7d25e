"""The batch size limit, and the batching of reads and of the requests that Raft and Multi-Paxos followers forward.

A follower's CPU is rarely busy, so requests do not queue there, and the leader would receive one message per request
however large its own batches are. Followers therefore watch the leader's batches. Several large ones in a row show that
requests are queueing at the leader, and the follower then collects requests for half the interval between batches.
Waiting for the whole interval would sustain that interval even after the load drops. Waiting for half of it lets the
interval shrink again once the leader keeps up. To the protocol, the delay is equivalent to network delay.
"""

from typing import ClassVar, Final

from consensus_bench.contract import Ballot, Command, Context, Message, State, ns
from consensus_bench.protocols.common.flow_control import command_bytes

BATCH_BYTES: Final = 256 << 10
"""Maximum size of a batch with more than one command: 2 ms on a 1 Gb/s link."""
BUSY_STREAK: Final = 3
"""The number of consecutive large batches that indicates a busy leader rather than a burst."""
RISE_NS: Final = ns(50)
DECAY_NS: Final = ns(1000)
"""Time constants with which ``Forwarder.interval_ns`` rises and falls. A change in the follower's delay shows in the
leader's batches only after a WAN round trip, so a faster decay would oscillate."""


def full_batch(batch_size: int, command: Command) -> int:
    """Return how many commands as large as ``command`` fill a batch."""
    return max(1, min(batch_size, BATCH_BYTES // command_bytes(command)))


class ReadBatch(State):
    """Decides when the reads that bypass the log start a round, which they share (Raft thesis, section 6.4).

    Like commands, they wait until ``size`` have arrived, or for ``wait_ns``; with 0, only while the CPU is busy.

    *Safety.* Each read path needs a round that began after the read arrived. A batch only postpones that beginning, and
    a read never joins a round in flight. A shared round is therefore equivalent to one round per read, in an execution
    where the network delivers these reads at the same moment. The timer may fire at any time and in any role, so
    neither clocks nor leader changes matter.
    """

    __slots__ = ("count", "size", "timer", "wait_ns")
    constants: ClassVar[tuple[str, ...]] = ("size", "timer", "wait_ns")

    def __init__(self, timer: str, size: int = 1, wait_ns: int = 0) -> None:
        self.timer = timer
        self.size = size
        self.wait_ns = wait_ns
        self.count = 0
        """The reads in the batch. The timer is set exactly while there are any."""

    def add(self, ctx: Context) -> bool:
        """Count a read, and return whether it fills the batch. If so, the caller starts the round."""
        if self.count + 1 >= self.size:
            self.close(ctx)
            return True
        if not self.count or not self.wait_ns:  # a zero delay ends with the CPU's work, which this read has prolonged
            ctx.set_timer(self.timer, self.wait_ns)
        self.count += 1
        return False

    def close(self, ctx: Context) -> None:
        """End the batch, because it is full or its timer has fired."""
        if self.count:
            ctx.cancel_timer(self.timer)
            self.count = 0


class ForwardBatch(Message, frozen=True, gc=False):
    """Forwards several client requests to the leader in one message. Only Multi-Paxos uses ``ballot``."""

    is_request: ClassVar[bool] = True
    commands: tuple[Command, ...]
    ballot: Ballot


class Forwarder(State):
    """Collects a follower's requests into a ``ForwardBatch``."""

    __slots__ = (
        "ballot", "batch_ns", "batch_size", "bytes", "commands", "interval_ns", "leader", "max_wait_ns", "replicas",
        "requested_ns", "saw_full", "seen_ns", "streak", "synced",
    )  # fmt: skip
    constants: ClassVar[tuple[str, ...]] = ("batch_ns", "batch_size", "max_wait_ns", "replicas", "synced")

    def __init__(self, replicas: int, batch_size: int, batch_ns: int, max_wait_ns: int) -> None:
        self.replicas = replicas
        self.batch_size = batch_size
        self.batch_ns = batch_ns
        self.max_wait_ns = max_wait_ns
        self.synced = False
        """Whether forwarded requests wait for the follower's pending writes."""
        self.commands: list[Command] = []
        self.bytes = self.leader = 0
        self.ballot: Ballot = (0, 0)
        self.streak = 0
        """The number of consecutive large batches from the leader: full, or with at least one command per replica."""
        self.saw_full = False
        """Whether the leader's last batch was full. If so, the follower collects requests for at least ``batch_ns``,
        capped at ``max_wait_ns``."""
        self.seen_ns = self.requested_ns = 0
        """When the last batch and the last request arrived."""
        self.interval_ns = 0
        """The smoothed time that a busy leader takes per batch; it decays to 0 while the leader keeps up."""

    def observe(self, ctx: Context, count: int, first: Command) -> None:
        """Update the estimate of the leader's load with a batch of ``count`` commands."""
        full = full_batch(self.batch_size, first)
        gap = max(0, ctx.clock_ns - self.seen_ns)
        self.seen_ns = ctx.clock_ns
        self.saw_full = count >= full
        self.streak = min(self.streak + 1, BUSY_STREAK) if count >= min(full, self.replicas) else 0
        sample = 0
        if self.streak == BUSY_STREAK:
            sample = max(0, min(gap - (self.batch_ns if count < full else 0), 2 * self.max_wait_ns))
        period = RISE_NS if sample > self.interval_ns else DECAY_NS
        self.interval_ns += (sample - self.interval_ns) * min(gap, period) // period

    def try_batch(self, ctx: Context, leader: int, command: Command, ballot: Ballot = (0, 0)) -> bool:
        """Add ``command`` to the batch and return True, or return False if the caller should forward it immediately.

        Requests are only batched if the leader is busy and they are frequent enough to share a message.
        """
        size = command_bytes(command)
        gap = ctx.clock_ns - self.requested_ns
        self.requested_ns = ctx.clock_ns

        if leader != self.leader or ballot != self.ballot or self.bytes + size > BATCH_BYTES:
            self.flush(ctx)

        if not self.commands:
            was_busy = self.interval_ns > 0 or self.streak == BUSY_STREAK
            busy = was_busy and ctx.clock_ns - self.seen_ns < DECAY_NS
            if not busy or gap > self.interval_ns:
                return False
            self.leader = leader
            self.ballot = ballot
            min_wait_ns = self.batch_ns if self.saw_full else 0
            wait_ns = max(self.interval_ns // 2, min_wait_ns)
            ctx.set_timer("forward", min(wait_ns, self.max_wait_ns))

        self.commands.append(command)
        self.bytes += size
        if len(self.commands) >= full_batch(self.batch_size, command):
            self.flush(ctx)
        return True

    def flush(self, ctx: Context) -> None:
        """Send the batch, if there is one."""
        if self.commands:
            ctx.cancel_timer("forward")
            send = ctx.send if self.synced else ctx.send_unsynced
            send(self.leader, ForwardBatch(tuple(self.commands), self.ballot))
            self.commands = []
            self.bytes = 0
