"""How earlier releases named and laid out the runs of a study. Since 0.4.0, a plan is stored beside the runs."""

from collections.abc import Mapping, Sequence
from hashlib import sha256
from typing import Any, Final, NamedTuple

import msgspec


def lacks_checksum(data: bytes) -> bool:
    """Whether the file of a run or a plan is a bare MessagePack map, as it was up to 0.18.0."""
    return b"\x80" <= data[:1] <= b"\x8f"


class RunNames(NamedTuple):
    """What the name of a run's file depended on, besides its protocol and settings."""

    package_hash: str
    fields: frozenset[str]
    """The names of all fields in the hashed settings, at any depth."""
    default_costs: Mapping[str, float]
    """The costs of the default profile that differ from today's."""
    default_source: str
    has_named_trials: bool
    """Whether a trial's hash covered the name of its fault."""
    spreads_over_timeout: bool
    """Whether trials spread their fault over an election timeout, and not only over a heartbeat."""
    later_options: frozenset[str]
    """Those of the options below that the release did not have."""

    def election_options(self, options: Mapping[str, Any]) -> dict[str, Any]:
        """Return a protocol's ``options`` as elections hashed them: only those of the release, in its order."""
        order = _PAXOS_OPTIONS if "epochs" in options else _RAFT_OPTIONS
        found = {name: options[name] for name in order.split() if name in options and name not in self.later_options}
        return found | {"lease_ms": found["lease_ms"] or 1000.0} if "lease_ms" in found else found

    def fault_spread_ms(self, heartbeat_ms: float, timeout_ms: float, left_ms: float) -> float:
        """Return the interval over which trials spread a fault that is due ``left_ms`` before their end."""
        return max(heartbeat_ms, min(timeout_ms, left_ms / 2)) if self.spreads_over_timeout else heartbeat_ms

    def scenario(self, manifest: Mapping[str, Any]) -> dict[str, Any]:
        """Return the scenario of a study's migrated ``manifest`` as it was hashed, with only the given options."""
        saved = {key: value for key, value in manifest["scenario"].items() if key != "defaults"}
        if saved.get("kind", "study") in ("study", "throughput"):  # faults did not shorten the timeout
            saved.setdefault("client_timeout_ms", 10_000.0)
        return saved

    def key(self, spec: str, settings: Any) -> str:
        """Name the run of the protocol ``spec`` with the plain ``settings``, which have only ``fields``."""
        encoded = msgspec.json.encode(settings)
        return sha256(f"{spec} {self.package_hash}  {encoded!r}".encode()).hexdigest()[:24]

    def text(self, text: str) -> str:
        """Return the former wording of a setting. A profile's source lists the costs that differ from its base."""
        if not text.startswith(_CHANGED_PROFILE):
            return text
        defaults = {f"{name}={cost:g}" for name, cost in self.default_costs.items()}
        changes = [each for each in text.removeprefix(_CHANGED_PROFILE).split(", ") if each not in defaults]
        return _CHANGED_PROFILE + ", ".join(changes) if changes else self.default_source


_CHANGED_PROFILE: Final = "m5-large with "
_FIELDS: Final = (
    "after at backlog_ms bandwidth_mbps byte_ns candidate_write client_timeout_ms clients conflict conflict_us "
    "crashable cv delay delay_ns dependency_us detected digest disk disk_mbps drain_s duration duration_s every "
    "execute_us factor faults first_leader fsync_cv fsync_ms gap geography hot_keys hot_move_every inserts jitter "
    "keys kind kinds link_mbps members name nemesis offset one_way one_way_ns options period places ppm processes "
    "profile protocol rate reads receive_us records replicas reroute seed send_us sites size source spread staggered "
    "start stop stopped_at_most survivors swaps swarm target think_ms times to topology trace vote_write warmup_s "
    "when which workload"
)
_ADDED_FIELDS: Final = (
    "batch_us connections fsync_percentiles_ms layout learners preloaded request_us route tcp_window_kb witnesses"
)
_RAFT_OPTIONS: Final = (
    "heartbeat_ms election_timeout_ms retry_ms window queue_limit pre_vote check_quorum periodic_quorum_check "
    "transfer_on_step_down tick_timeouts whole_ticks resubmit_requests max_inflight broadcast_commit batch_size "
    "batch_ms thrifty reads follower_reads one_read_batch clock_drift_bound first_members snapshot_every witnesses "
    "learners preferred_leaders"
)
_PAXOS_OPTIONS: Final = (
    "heartbeat_ms election_timeout_ms retry_ms window queue_limit fast_retransmit phase1_quorum phase2_quorum "
    "unsafe_quorums batch_size batch_ms thrifty broadcast_commit reads follower_reads one_read_batch lease_ms "
    "clock_drift_bound pre_vote check_quorum periodic_quorum_check transfer_on_step_down tick_timeouts whole_ticks "
    "epochs snapshot_every witnesses learners preferred_leaders"
)
_ADDED_OPTIONS: Final = (
    "whole_ticks broadcast_commit follower_reads one_read_batch witnesses learners preferred_leaders"
)
_UNEVEN_COSTS: Final = {"receive_us": 12.5, "send_us": 0.5}
RUN_NAMES: Final = {
    "0.2.0": RunNames(
        "de715cae256d879576a6e394d4707cf7ccfbab0b4276605eaa60304f7c04fd0a",
        frozenset(_FIELDS.split()),
        _UNEVEN_COSTS | {"execute_us": 0.0, "tcp_window_kb": 0.0},
        "CPU per message and NIC: the Paxi authors' model of an m5.large (acharapko/ppm, sim_graph_local.py); CPU per "
        "dependency: fitted to EPaxos' lead in 'Scalable but Wasteful' (HotStorage 2021); fsync: an SSD in the etcd "
        "v3.5 documentation; CPU per byte and per conflict, and disk bandwidth: assumed",
        has_named_trials=False,
        spreads_over_timeout=False,
        later_options=frozenset(_ADDED_OPTIONS.split()),
    ),
    "0.3.0": RunNames(
        "ed59e57505e74a0a5bf6f96e71ee83da743253a8d2751b0466c14e3d2b9188d5",
        frozenset([*_FIELDS.split(), *_ADDED_FIELDS.split()]),
        _UNEVEN_COSTS,
        "CPU per message and NIC: the Paxi authors' model of an m5.large (acharapko/ppm, sim_graph_local.py); CPU per "
        "command: fitted to the write throughput at the leader in etcd's documentation; CPU per dependency: fitted to "
        "EPaxos' lead in 'Scalable but Wasteful' (HotStorage 2021); fsync: an SSD in the etcd v3.5 documentation; TCP "
        "window: Linux's default; CPU per byte and per conflict, and disk bandwidth: assumed",
        has_named_trials=True,
        spreads_over_timeout=True,
        later_options=frozenset(),
    ),
}
"""By the version in the study's manifest."""

_FAILOVER_COLUMNS: Final = (
    "protocol", "seed", "fault", "site", "detect_ms", "elect_ms", "unavailable_ms", "recovered_ms", "failed",
    "given_up", "retried", "duplicates", "recovered90_ms",
)  # fmt: skip
_SEARCH_COLUMNS: Final = (
    "protocol", "seed", "max_throughput_ops", "bottleneck", "bottleneck_resource", "bottleneck_site", "cpu_us_per_op",
    "busiest_cpu_us_per_op", "saturation_ops",
)  # fmt: skip
_ELECTION_COLUMNS: Final = (
    "protocol", "seed", "elections", "without_leader", "mean_ms", "min_ms", "p10_ms", "p50_ms", "p90_ms", "p99_ms",
    "p999_ms", "max_ms",
)  # fmt: skip
_COLUMNS: Final = {"failover": _FAILOVER_COLUMNS, "throughput": _SEARCH_COLUMNS, "elections": _ELECTION_COLUMNS}
PILOT_RATE: Final = 400.0
"""The load of the first run of a search."""


def pilot_lengths(warmup_s: float, duration_s: float, round_s: float, operations: float) -> tuple[float, float]:
    """Return the warm-up and the duration of that run, for a latency target that needs so many ``operations``."""
    measured_s = max(duration_s - warmup_s, max(1500, operations) / PILOT_RATE)
    warmup_s = max(warmup_s, 5.0 * round_s)
    return warmup_s, warmup_s + measured_s


def former_columns(kind: str, summary: Sequence[str], width: int) -> tuple[str, ...]:
    """Name the ``width`` cells of a stored row. Those of a comparison are the first ones of today's ``summary``."""
    return tuple(_COLUMNS.get(kind, summary)[:width])
