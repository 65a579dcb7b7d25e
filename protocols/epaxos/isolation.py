"""The EPaxos counterpart of Raft's CheckQuorum: peers treat a replica that hears no majority as crashed.

A replica that can send but not receive still proposes commands and starts recoveries, and can finish neither. Other
commands would depend on its instances, and its ballots would preempt their recovery. Its heartbeats therefore say that
it is *isolated* once it has not heard from a majority for the maximum election timeout. Its peers then suspect it and
ignore its PreAccept, Recover and Refused messages until a heartbeat says otherwise. That is equivalent to message loss,
so it cannot affect safety. Isolated replicas still hear each other's heartbeats, so a healed partition ends the
isolation. Heartbeats wait for the disk, so a shorter timeout would mistake slow disks for isolation.
"""

from math import ceil
from typing import ClassVar

from consensus_bench.contract import Options, State


class Isolation(State):
    """Tracks whether this replica is isolated, and which of its peers say that they are."""

    __slots__ = ("heard", "majority", "peers", "quiet_ticks", "stands_aside", "timeout_ticks")
    constants: ClassVar[tuple[str, ...]] = ("majority", "timeout_ticks")

    def __init__(self, majority: int, options: Options) -> None:
        self.majority = majority
        self.timeout_ticks = ceil(options.election_timeout_ms[1] / options.heartbeat_ms) + 1
        self.quiet_ticks = 0
        """Heartbeat intervals since this replica last heard from a majority."""
        self.heard = 0
        """Bit mask of the peers that have sent a heartbeat since then."""
        self.peers = 0
        """Bit mask of the peers whose last heartbeat said that they are isolated."""
        self.stands_aside = False
        """Whether the others do clearly better without this replica's proposals (delegation.py)."""

    def is_isolated(self) -> bool:
        """Whether this replica stands aside, or has not heard from a majority for the maximum election timeout."""
        return self.stands_aside or self.quiet_ticks >= self.timeout_ticks

    def tick(self) -> None:
        """Count a heartbeat interval."""
        self.quiet_ticks = min(self.quiet_ticks + 1, self.timeout_ticks)

    def on_heartbeat(self, source: int, isolated: bool) -> None:
        """Record a peer's heartbeat."""
        self.peers = self.peers | 1 << source if isolated else self.peers & ~(1 << source)
        self.heard |= 1 << source
        if self.heard.bit_count() + 1 >= self.majority:
            self.heard = self.quiet_ticks = 0
