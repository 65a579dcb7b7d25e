"""Draws the options that model Raft libraries. They have their own random stream."""

from collections.abc import Sequence
from random import Random
from typing import Any, Final

from consensus_bench.checking.soak.faults import Timing
from consensus_bench.contract import Replica
from consensus_bench.contract.options import accepted_options, accepts_option
from consensus_bench.simulation.randomness import plain_stream

_VARIED: Final = 0.3
"""The fraction of seeds that draw these options. The others test the protocol or preset as it is."""
_SWITCHES: Final = ("polled_timeouts", "sticky_leader", "dial_peers", "noop_first", "write_before_send")
_ETCD_SWITCHES: Final = ("timeout_per_term", "sync_blocks_leader", "sync_blocks_follower")
_LEADER_CHANGES: Final = ("election_on_removal", "transfer_drops_writes")
_DISK_WAITS: Final = ("forward_after_sync", "sync_in_loop")
_UNEQUAL: Final = 0.2
"""The fraction of seeds that draw a timeout for each replica."""
_TIMEOUT_FACTORS: Final = (1.0, 1.0, 1.5, 2.5)
_LEASE_ROUND_TRIPS: Final = 3
"""The quorum check is shortened only if the minimum election timeout lasts this many round trips."""


def draw_raft_options(protocol: type[Replica], seed: int, timing: Timing) -> dict[str, Any]:
    """Return a value for each of these options that ``protocol`` has."""
    if protocol.host_spec:
        return {}
    random = plain_stream(seed, "soak", "raft options")
    is_varied = random.random() < _VARIED
    options = accepted_options(protocol.options_type, _drawn(random, timing))
    if options and not is_varied:
        defaults = protocol.options_type()
        options = {name: getattr(defaults, name) for name in options}
    if "quorum_timeout_share" in options and timing.timeout_ms[0] < _LEASE_ROUND_TRIPS * timing.rtt_ms:
        options["quorum_timeout_share"] = 1.0
    if options.get("max_backoff_ms"):  # like the other timers, because the checks allow a few timeouts to recover
        options["max_backoff_ms"] = max(10.0, timing.timeout_ms[0])
    return options


def draw_timeouts(protocol: type[Replica], seed: int, size: int, timeout_ms: Sequence[float]) -> dict[str, Any]:
    """Return the option ``replica_timeouts_ms``, if ``protocol`` has it. Some seeds lengthen some timeouts."""
    if not accepts_option(protocol.options_type, "replica_timeouts_ms", (0.5,)):
        return {}
    random = plain_stream(seed, "soak", "timeouts")
    factors = [random.choice(_TIMEOUT_FACTORS) for _ in range(size)] if random.random() < _UNEQUAL else []
    return {"replica_timeouts_ms": tuple(factor * limit for factor in factors for limit in timeout_ms)}


def _drawn(random: Random, timing: Timing) -> dict[str, Any]:
    return {
        **{name: random.random() < 0.5 for name in _SWITCHES},
        "quorum_timeout_share": random.choice((0.5, 1.0)),
        "max_inflight": random.choice((0, 2, 512)),
        "max_append_entries": random.choice((0, 16, 64)),
        "commit_notice_ms": random.choice((0.0, timing.heartbeat_ms)),
        **{name: random.random() < 0.5 for name in (*_ETCD_SWITCHES, *_LEADER_CHANGES, *_DISK_WAITS)},
        "max_backoff_ms": random.choice((0.0, max(10.0, timing.timeout_ms[0]))),
        "snapshot_interval_ms": random.choice((0.0, 30_000.0)),  # with a shorter one, a copy may loop by design
        "trailing_entries": random.choice((0, 5000)),  # of Multi-Paxos and EPaxos too; sizes.py draws few
    }
