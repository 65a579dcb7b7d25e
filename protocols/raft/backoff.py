"""Backs off from a follower that does not respond (option ``max_backoff_ms``), as hashicorp/raft does.

The library's ``replicateTo`` sleeps after each failed call, twice as long each time. Heartbeats continue, but a
response to one does not end the sleep. A follower that returns therefore gets no entries until the next call, and
nothing commits meanwhile if the quorum needs it.

A protocol sees no failed calls here, only silence. So the calls count as having failed at once since the follower's
last response, and the leader joins that schedule after ``retry_ms``. If a message sent earlier is acknowledged after
all, its call was only slow, and the sleep ends. A sleep is equivalent to network delay, so safety is unaffected.
"""

from typing import TYPE_CHECKING, Final

from consensus_bench.contract import Context, State, ns
from consensus_bench.protocols.raft.flow_control import PROBE

if TYPE_CHECKING:
    from consensus_bench.protocols.raft.raft import Raft

_FIRST_SLEEP_NS: Final = 10_000_000
"""The library's ``failureWait``."""


def next_call_ns(failing_ns: int, max_sleep_ns: int) -> int:
    """Return the time of the first call after ``failing_ns``. Both count from the first failure."""
    call_ns = min(_FIRST_SLEEP_NS, max_sleep_ns)
    while call_ns <= failing_ns:
        call_ns += min(call_ns, max_sleep_ns)  # each sleep is as long as all earlier ones together
    return call_ns


class Backoff(State):
    """The leader's record of silent followers."""

    __slots__ = ("silent_heartbeats", "sleeping")

    def __init__(self, size: int) -> None:
        self.silent_heartbeats = [0] * size
        """For each follower, the heartbeat intervals since its last response."""
        self.sleeping = [False] * size
        """For each follower, whether replication to it waits for the timer ``("backoff", follower)``."""

    def on_heartbeat(self, raft: Raft, ctx: Context) -> None:
        """Stop replicating to each follower that has been silent for ``retry_ms``, until its next call is due."""
        for follower, progress in raft.progress.items():
            self.silent_heartbeats[follower] += 1
            silent_ns = self.silent_heartbeats[follower] * raft.heartbeat_ns
            if silent_ns <= max(raft.retry_ns, raft.heartbeat_ns) or self.sleeping[follower]:
                continue

            self.sleeping[follower] = True
            if progress.state != PROBE:
                raft._set_progress(follower, PROBE, raft.match_index[follower] + 1)
            ctx.set_timer(("backoff", follower), next_call_ns(silent_ns, ns(raft.options.max_backoff_ms)) - silent_ns)

    def on_response(self, ctx: Context, follower: int, ends_call: bool) -> None:
        """Record a response. ``ends_call`` is false if it only answers a heartbeat."""
        self.silent_heartbeats[follower] = 0
        if ends_call:
            self._end_sleep(ctx, follower)

    def on_noticed(self, raft: Raft, ctx: Context, follower: int) -> None:
        """Record the response to a commit notice. It ends a call, but acknowledges no entry that would prompt more."""
        self.silent_heartbeats[follower] = 0
        self.call(raft, ctx, follower)

    def _end_sleep(self, ctx: Context, follower: int) -> None:
        """Allow replication to ``follower`` again."""
        if self.sleeping[follower]:
            self.sleeping[follower] = False
            ctx.cancel_timer(("backoff", follower))

    def call(self, raft: Raft, ctx: Context, follower: int) -> None:
        """End the sleep for ``follower``, if there is one, and resume replication."""
        if not self.sleeping[follower]:
            return
        self._end_sleep(ctx, follower)
        if raft.match_index[follower] == raft.log.last_index:
            raft._send_missing(ctx, follower)
        elif raft.progress[follower].state == PROBE:
            raft._probe_unresponsive(ctx, follower, raft.progress[follower].next_index)
