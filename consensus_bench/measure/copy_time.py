"""Predicts how long a replica needs for a copy of the state, to plan the length and the cost of a run."""

import math
from collections.abc import Collection, Iterable, Sequence
from typing import Final, NamedTuple

from consensus_bench.contract import Options
from consensus_bench.contract.options import option_value
from consensus_bench.measure.metrics.latency import NS_PER_S
from consensus_bench.simulation.faults.kinds import ChangeMembers, Crash, Fault, Partition, ProcessFault
from consensus_bench.simulation.faults.targets import sites_at
from consensus_bench.simulation.network import Geography
from consensus_bench.simulation.profiles import Profile
from consensus_bench.simulation.workload import Workload

_CHUNK_BYTES: Final = 2 << 20
"""The backlog that the shipped protocols send per round trip. A state up to this size needs no long copy."""
_HEADER_BYTES: Final = 48
"""The approximate size of a command without its payload."""


class Copying(NamedTuple):
    """A cluster whose replicas hold ``state_bytes`` each, and get ``rate`` operations of ``workload`` per second."""

    sites: Sequence[str]
    geography: Geography
    profile: Profile
    workload: Workload
    rate: float
    state_bytes: int

    def catch_up_s(self, fault: Fault, options: Options, sender: int | None = None) -> float:
        """Return the time for the copy that follows ``fault``, and for the writes that arrive meanwhile.

        It is 0 without a copy, and infinite if the load leaves no capacity for one. Unless there is a ``sender``, and
        the fault spares it, the slowest peer counts.
        """
        if fault.is_endless or not self._needs_copy(fault, options):
            return 0.0
        receivers = self._receivers(fault)
        senders = range(len(self.sites)) if sender is None or sender in receivers else [sender]
        return max((self._seconds(me, to) for me in senders for to in receivers if me != to), default=0.0)

    def stall_s(self, fault: Fault, copy_s: float, client_sites: Collection[str]) -> float:
        """Return how long a receiver's own clients wait after a copy, while it executes what it has missed."""
        sites = [self.sites[replica] for replica in self._receivers(fault) if self.sites[replica] in client_sites]
        execute_us = max((self.profile.at(site).execute_us for site in sites), default=0.0)
        return self.rate * copy_s * self.workload.key_count * execute_us / 1e6

    def _needs_copy(self, fault: Fault, options: Options) -> bool:
        if self.state_bytes <= _CHUNK_BYTES:
            return False
        if isinstance(fault, ChangeMembers) or (isinstance(fault, Crash) and fault.disk == "lose"):
            return True
        if not (fault.duration and isinstance(fault, ProcessFault | Partition)):
            return False
        kept = option_value(options, "snapshot_every", 0) or option_value(options, "trailing_entries", 0)
        absence_s = fault.time_ns("duration") / NS_PER_S + options.retry_ms / 1000
        logged = 1.0 if option_value(options, "reads", "log") == "log" else 1 - self.workload.reads
        return bool(0 < kept < logged * self.rate * absence_s)

    def _receivers(self, fault: Fault) -> Sequence[int]:
        """Return the replicas that the fault names, or else all."""
        names: Iterable[str] = fault.sites() if isinstance(fault, ChangeMembers) else fault.target.split(",")
        named = [self.sites.index(site) for name in names for site in sites_at(name.strip(), self.sites)]
        return named or range(len(self.sites))

    def _seconds(self, me: int, to: int) -> float:
        """A copy gets what the log leaves of the slowest resource, and the backlog one chunk per round trip."""
        sender, receiver = (self.profile.at(self.sites[replica]) for replica in (me, to))
        here, there = (self.geography.replicas[replica] for replica in (me, to))
        rtt_s = (self.geography.one_way_ns[here][there] + self.geography.one_way_ns[there][here]) / NS_PER_S
        log_rate = self.rate * (_HEADER_BYTES + (1 - self.workload.reads) * self.workload.payload)

        spare = min(
            _bytes_per_s(sender.bandwidth_mbps) - (len(self.sites) - 1) * log_rate,
            *(
                _bytes_per_s(mbps) - log_rate
                for mbps in (sender.link_mbps, receiver.bandwidth_mbps, receiver.disk_mbps)
            ),
            *(_per(NS_PER_S, machine.byte_ns) for machine in (sender, receiver)),
        )
        if spare <= 0:
            return math.inf
        copy_s = self.state_bytes / min(spare, _per(sender.window_bytes(), rtt_s))
        return copy_s * (1 + log_rate / min(spare, _per(_CHUNK_BYTES, rtt_s)))


def _bytes_per_s(mbps: float) -> float:
    return mbps * 1e6 / 8 or math.inf


def _per(amount: float, time: float) -> float:
    """A limit or a cost of 0 stands for none."""
    return amount / time if amount and time else math.inf
