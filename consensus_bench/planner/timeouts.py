"""Heartbeat intervals and election timeouts for a deployment, following etcd's tuning guide.

See docs/guide/planning.md.
"""

import math
from collections.abc import Sequence
from typing import Any, Final

import msgspec

from consensus_bench.contract import ConfigError, Options
from consensus_bench.topology import Topology

ROUND_TRIPS: Final = 10
"""The minimum election timeout, as a multiple of the largest round-trip time."""
MIN_ELECTION_MS: Final = 150.0
"""Lower bound on the election timeout. Disks and CPUs stall even when the network is fast."""


class Timeouts(msgspec.Struct, frozen=True):
    """The heartbeat interval, and the range from which election timeouts are drawn."""

    heartbeat_ms: float
    election_timeout_ms: tuple[float, float]

    @property
    def farthest_ms(self) -> float:
        """The largest RTT between replicas for which these timeouts are long enough."""
        return self.election_timeout_ms[0] / ROUND_TRIPS

    def scaled(self, factor: float) -> Timeouts:
        """Return both timeouts multiplied by ``factor``."""
        low, high = self.election_timeout_ms
        return Timeouts(factor * self.heartbeat_ms, (factor * low, factor * high))

    def doubled(self) -> Timeouts:
        """Return both timeouts multiplied by two."""
        return self.scaled(2)

    def options(self) -> dict[str, Any]:
        """Return the timeouts as protocol options."""
        return {"heartbeat_ms": self.heartbeat_ms, "election_timeout_ms": list(self.election_timeout_ms)}


DEFAULTS: Final = Timeouts(Options().heartbeat_ms, Options().election_timeout_ms)
"""The protocols' default timeouts."""


def farthest_pair(topology: Topology, replicas: Sequence[str]) -> tuple[float, str, str]:
    """Return the largest round-trip time between ``replicas`` (ms) and its two sites."""
    members = topology.select(replicas)
    return max((members.rtt(a, b), a, b) for a in replicas for b in replicas if a != b)


def timeouts_for(topology: Topology, replicas: Sequence[str]) -> Timeouts:
    """Recommend a heartbeat interval of the largest RTT (rounded up, at least 15 ms) and an election timeout of 10 to
    20 heartbeat intervals."""
    rtt_ms, _, _ = farthest_pair(topology, replicas)
    heartbeat_ms = max(_rounded_up(rtt_ms), MIN_ELECTION_MS / ROUND_TRIPS)
    return Timeouts(heartbeat_ms, (ROUND_TRIPS * heartbeat_ms, 2 * ROUND_TRIPS * heartbeat_ms))


def max_rtt_for(outage_ms: float) -> float:
    """Return the largest RTT at which the recommended timeouts typically elect a leader within ``outage_ms``.

    The first of two followers times out after 4/3 of the minimum election timeout on average. PreVote and the vote
    take one round trip each. Raises ``ConfigError`` if the target cannot be met even within one region.
    """
    rtt_ms = outage_ms / (ROUND_TRIPS * 4 / 3 + 2)
    if rtt_ms < MIN_ELECTION_MS / ROUND_TRIPS:
        minimum_s = MIN_ELECTION_MS * (4 / 3 + 2 / ROUND_TRIPS) / 1000
        raise ConfigError(f"--outage {outage_ms / 1000:g}: failover takes {minimum_s:.2g} s even within a region")
    return rtt_ms


def longest_timeout_ms(outage_s: float | None, rtt_ms: float) -> float:
    """Return the longest election timeout that meets the user's ``outage_s``, or infinity without that limit.

    The first of two followers times out after 4/3 of the minimum. Four round trips later, writes commit again.
    """
    return math.inf if outage_s is None else (1000 * outage_s - 4 * rtt_ms) * 3 / 4


def outage_with_s(timeout_ms: float, rtt_ms: float) -> float:
    """Return the shortest limit on outages that allows this election timeout: the inverse of ``longest_timeout_ms``."""
    return (timeout_ms * 4 / 3 + 4 * rtt_ms) / 1000


def _rounded_up(value: float) -> float:
    """Round up to two significant digits: 238.5 becomes 240."""
    unit = 10.0 ** (math.floor(math.log10(value)) - 1)
    return round(math.ceil(value / unit - 1e-9) * unit, 9)
