"""Estimates a run's operations per second from its topology and machines, without simulating."""

import math
from typing import Final

from consensus_bench.contract.values import FRAME_BYTES
from consensus_bench.simulation.contents import KEY_BYTES
from consensus_bench.simulation.network import Geography
from consensus_bench.simulation.profiles import Profile
from consensus_bench.simulation.workload import Workload

_FSYNCS: Final = 2
"""A write waits for the leader's disk, and then for a follower's."""
_SHORTEST_CYCLE_MS: Final = 0.1


def leader_capacity(profile: Profile, replicas: int, size: int, keys: int = 1) -> float | None:
    """The rate in ops/s that saturates a leader without batching, or None if neither CPU nor bandwidth limits it.

    Per operation, the leader receives a request and n - 1 acknowledgements, and sends n - 1 entries and a response.
    An operation has ``keys`` keys, each with a value of ``size`` bytes.
    """
    cpu_us = replicas * (profile.receive_us + profile.send_us) + profile.command_us()
    cpu_us += (keys - 1) * profile.execute_us
    payload = keys * size + (keys - 1) * KEY_BYTES
    entry = FRAME_BYTES + 50 + payload
    loads = ((replicas - 1, profile.bandwidth_mbps), (1, profile.link_mbps), (1, profile.disk_mbps))
    transfers_us = [copies * 8 * entry / mbps for copies, mbps in loads if mbps]
    busiest = max([cpu_us + replicas * payload * profile.byte_ns / 1000, *transfers_us])
    return 1e6 / busiest if busiest > 0 else None


def expected_rate(geography: Geography, profile: Profile, workload: Workload, reads: str = "log") -> float:
    """Return the ops/s of ``workload``, if the protocol has this option ``reads``.

    A closed loop follows Little's law, with the latencies under the best leader and up to that leader's capacity.
    """
    return workload.rate or sum(expected_site_rates(geography, profile, workload, reads))


def expected_site_rates(geography: Geography, profile: Profile, workload: Workload, reads: str = "log") -> list[float]:
    """Like ``expected_rate``, for each client site."""
    sites = len(geography.clients)
    if workload.rate:
        return [workload.rate / sites * load for load in geography.loads or [1] * sites]

    by_leader = [_latencies_ms(geography, profile, workload, reads, leader) for leader in geography.replicas]
    cycles_ms = [max(ms + workload.think_ms, _SHORTEST_CYCLE_MS) for ms in min(by_leader, key=sum)]
    rates = [1000 * workload.clients / ms for ms in cycles_ms]
    capacity = leader_capacity(profile, len(geography.replicas), workload.size_per_key, workload.key_count) or math.inf
    return [rate * min(1, capacity / sum(rates)) for rate in rates]


def queued_ms(geography: Geography, profile: Profile, workload: Workload) -> float:
    """Return how long a leader needs for the operations that ``workload`` has in flight at any time."""
    capacity = leader_capacity(profile, len(geography.replicas), workload.size_per_key, workload.key_count) or math.inf
    in_flight = workload.rate * longest_round_s(geography, profile)
    if not workload.rate:
        thinking = expected_rate(geography, profile, workload) * workload.think_ms / 1000
        in_flight = workload.clients * len(geography.clients) - thinking
    return 1000 * in_flight / capacity


def _latencies_ms(geography: Geography, profile: Profile, workload: Workload, reads: str, leader: int) -> list[float]:
    """Return the mean latency of each client site. ``leader`` is one of the geography's places."""
    delays_ns = geography.one_way_ns
    rtts_ms = [(delays_ns[leader][place] + delays_ns[place][leader]) / 1e6 for place in range(len(delays_ns))]
    peers_ms = sorted(rtts_ms[place] for place in geography.replicas)
    commit_ms = peers_ms[len(peers_ms) // 2] + _FSYNCS * profile.fsync_ms

    writes = 1 - workload.reads
    to_leader = writes if reads == "local" else 1.0
    to_quorum = writes if reads in ("local", "lease") else 1.0
    return [to_leader * rtts_ms[place] + to_quorum * commit_ms for place in geography.clients]


def longest_round_s(geography: Geography, profile: Profile) -> float:
    """Return the time of a round of replication over the longest round trip."""
    return 2 * max(map(max, geography.one_way_ns)) / 1e9 + _FSYNCS * profile.fsync_ms / 1000
