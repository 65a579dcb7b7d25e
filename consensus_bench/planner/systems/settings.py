"""Translates a plan's timeouts into settings for etcd, Consul, Vault and CockroachDB.

Election timeouts are rounded up, because one that is too short causes spurious elections. None is below the
system's default, unless the user's limit on outages needs that. docs/guide/planning.md lists each system's constraints
and their sources.
"""

import math
from collections.abc import Callable
from typing import Final, NamedTuple

import msgspec

from consensus_bench.planner.failures import Failure
from consensus_bench.planner.search import Deployment, ReadMode
from consensus_bench.planner.systems.clients import ClientSettings, consul_agent, consul_agent_warnings, etcd_client
from consensus_bench.planner.systems.roles import (
    Feature,
    Layout,
    cockroach_features,
    consul_features,
    etcd_features,
    vault_features,
)
from consensus_bench.planner.timeouts import MIN_ELECTION_MS, ROUND_TRIPS, Timeouts, longest_timeout_ms
from consensus_bench.topology.closed_forms import DEFAULT_ROUTE, Route

ETCD_DEFAULT_MS: Final = 1000
ETCD_MAX_ELECTION_MS: Final = 50_000
ETCD_MIN_ELECTION_TICKS: Final = 5

CONSUL_ELECTION_MS: Final = 1000
"""The election timeout at ``raft_multiplier = 1``."""
CONSUL_HEARTBEAT_MS: Final = 100
CONSUL_MAX_MULTIPLIER: Final = 10
CONSUL_MAX_RTT_MS: Final = 50
_CONSUL_MAX_P99_RTT_MS: Final = 100
_VAULT_MAX_RTT_MS: Final = 8
_VAULT_SYNCS: Final = "A write to Vault waits for at least six fsyncs. These latencies count only two."
_DEFAULT_MULTIPLIER: Final = 5
"""Of both Consul and Vault, which scale the timeouts of hashicorp/raft alike."""

COCKROACH_TICK_MS: Final = 500
_COCKROACH_HEARTBEAT_TICKS: Final = 2
_COCKROACH_ELECTION_TICKS: Final = 4
"""CockroachDB's defaults."""
COCKROACH_MARGIN_TICKS: Final = 2
"""The election timeout exceeds the heartbeat interval by at least this many ticks, as in CockroachDB's defaults."""
COCKROACH_LEASE_S: Final = 6
COCKROACH_MAX_RTT_MS: Final = 400
_COCKROACH_SUPPORT_MS: Final = 3000
"""The default duration of store liveness support, whose expiry reveals a failure under leader leases."""


class _System(NamedTuple):
    """A system's name, the protocol that stands for it, and its default read mode."""

    name: str
    protocol: str
    read_by: ReadMode
    default_election_ms: int = 0
    """0 for a system without a preset."""
    learners_forward_writes: bool = True
    other_read_by: tuple[ReadMode, ...] = ()
    """The read modes that it offers besides its default and local reads."""
    route: Route = DEFAULT_ROUTE
    """That of its own client."""
    has_endpoints: bool = False
    """Whether its client uses only the members that it is given."""
    client: Callable[[float], ClientSettings] | None = None
    """Returns the settings of its own client, given ``--client-timeout``."""

    def contacts_tie_breakers(self, route: Route) -> bool:
        """Whether clients use a tie-breaker. A rotation should not, because that replica is usually far away."""
        return route != "any" or not self.has_endpoints

    def reads_by(self, mode: ReadMode) -> bool:
        """Whether it has the reads of ``mode``. No read is slower than one through the log, so those count too."""
        return mode in ("log", "local", self.read_by, *self.other_read_by)

    def can_run(self, deployment: Deployment, read_by: ReadMode | None, route: Route) -> bool:
        """Whether the latencies of ``deployment`` hold for it. No system has witnesses, or the route "direct"."""
        is_raft = any(name.startswith("raft") for name in deployment.protocols)
        has_roles = not deployment.witnesses and (self.learners_forward_writes or not deployment.learners)
        return is_raft and has_roles and route != "direct" and self.reads_by(read_by or "log")


SYSTEMS: Final = {
    "etcd": _System(
        "etcd",
        "raft-etcd",
        "index",
        ETCD_DEFAULT_MS,
        learners_forward_writes=False,
        route="any",
        has_endpoints=True,
        client=etcd_client,
    ),
    "consul": _System(
        "Consul",
        "raft-hashicorp",
        "lease",
        _DEFAULT_MULTIPLIER * CONSUL_ELECTION_MS,
        other_read_by=("index",),
        route="any",
        client=consul_agent,
    ),
    "vault": _System("Vault", "raft-hashicorp", "lease", _DEFAULT_MULTIPLIER * CONSUL_ELECTION_MS),
    "cockroachdb": _System("CockroachDB", "raft", "lease"),
}


class SystemDowntime(msgspec.Struct, frozen=True):
    """What a leader crash costs the ``users`` under a system's settings."""

    users: Failure


class SystemSettings(msgspec.Struct, frozen=True):
    """The configuration ``lines`` for one system, and ``where`` to put them.

    ``heartbeat_ms`` and ``election_timeout_ms`` are the heartbeat interval and minimum election timeout that they set.
    ``notes`` say to which versions they apply. ``features`` cover the roles, preferred leaders and reads.
    ``protocol`` is the preset that models the system, if there is one, and ``downtime`` is simulated with it.
    ``client`` is set if the clients use the servers in turn, as the system's own do.
    """

    system: str
    where: str
    lines: list[str]
    heartbeat_ms: int
    election_timeout_ms: int
    warnings: list[str]
    notes: list[str] = []
    features: list[Feature] = []
    protocol: str = ""
    downtime: SystemDowntime | None = None
    client: ClientSettings | None = None

    @property
    def has_shorter_timeouts(self) -> bool:
        """Whether closer replicas would let the system detect a crash sooner."""
        shortest_ms = {"etcd": MIN_ELECTION_MS, "CockroachDB": _COCKROACH_SUPPORT_MS}
        return self.election_timeout_ms > shortest_ms.get(self.system, CONSUL_ELECTION_MS)

    def detection_ms(self, voters: int) -> float:
        """Return the mean time until the first follower times out. Each draws between one and two timeouts."""
        first_ms = self.election_timeout_ms * (1 + 1 / voters)
        return max(first_ms, _COCKROACH_SUPPORT_MS) if self.system == "CockroachDB" else first_ms


def system_settings(
    timeouts: Timeouts,
    rtt_ms: float,
    layout: Layout | None = None,
    etcd_ms: float = ETCD_DEFAULT_MS,
    outage_s: float | None = None,
) -> list[SystemSettings]:
    """Return each system's nearest valid settings. ``rtt_ms`` is the largest round-trip time between replicas.

    etcd's election timeout is at least ``etcd_ms``, because it must also outlast stalls of the leader's disk.
    """
    heartbeat_ms = timeouts.heartbeat_ms
    election_ms = timeouts.election_timeout_ms[0]
    allowed_ms = longest_timeout_ms(outage_s, rtt_ms)
    systems = (
        (_etcd(max(heartbeat_ms, etcd_ms / ROUND_TRIPS), max(election_ms, etcd_ms)), etcd_features),
        (_consul(election_ms, allowed_ms, rtt_ms), consul_features),
        (_cockroach(heartbeat_ms, election_ms, allowed_ms, rtt_ms), cockroach_features),
    )
    return [
        msgspec.structs.replace(each, features=list(features(layout)) if layout else []) for each, features in systems
    ]


def vault_settings(
    timeouts: Timeouts, rtt_ms: float, layout: Layout | None = None, outage_s: float | None = None
) -> SystemSettings:
    """Like ``system_settings``, for Vault with integrated storage."""
    election_ms = timeouts.election_timeout_ms[0]
    multiplier = _multiplier(election_ms, longest_timeout_ms(outage_s, rtt_ms))
    timeout = multiplier * CONSUL_ELECTION_MS
    warnings = [*_capped(timeout, election_ms), _VAULT_SYNCS]
    if rtt_ms >= _VAULT_MAX_RTT_MS:
        warnings.append(f"HashiCorp advises an RTT below {_VAULT_MAX_RTT_MS} ms; the largest here is {rtt_ms:,.0f} ms.")
    return SystemSettings(
        system="Vault",
        where='block storage "raft" of every server',
        lines=[f"performance_multiplier = {multiplier}"],
        heartbeat_ms=multiplier * CONSUL_HEARTBEAT_MS,
        election_timeout_ms=timeout,
        warnings=warnings,
        features=list(vault_features(layout)) if layout else [],
        protocol="raft-hashicorp",
    )


def with_client(settings: SystemSettings, route: Route, client_timeout_ms: float) -> SystemSettings:
    """Add the settings of the system's own client, if ``route`` is the one that it takes."""
    system = SYSTEMS[settings.system.lower()]
    if system.client is None or route != system.route:
        return settings
    warnings = consul_agent_warnings(client_timeout_ms) if system.client is consul_agent else []
    return msgspec.structs.replace(
        settings, client=system.client(client_timeout_ms), warnings=[*warnings, *settings.warnings]
    )


def at_default(settings: SystemSettings) -> SystemSettings:
    """Return ``settings`` with the system's default timeouts. Each preset's has ten heartbeat intervals."""
    election_ms = SYSTEMS[settings.system.lower()].default_election_ms
    return msgspec.structs.replace(settings, lines=[], heartbeat_ms=election_ms // 10, election_timeout_ms=election_ms)


def _etcd(heartbeat_ms: float, election_ms: float) -> SystemSettings:
    # etcd counts the election timeout in whole heartbeat intervals.
    tick = min(math.ceil(heartbeat_ms), ETCD_MAX_ELECTION_MS // ETCD_MIN_ELECTION_TICKS)
    ticks = max(math.ceil(election_ms / tick), ETCD_MIN_ELECTION_TICKS)
    timeout = tick * min(ticks, ETCD_MAX_ELECTION_MS // tick)
    flags = f"--heartbeat-interval={tick} --election-timeout={timeout} --pre-vote=true"
    warnings = _capped(timeout, election_ms)
    if timeout < ETCD_DEFAULT_MS:
        warnings.append(
            "The outage limit needs less than etcd's default timeout. "
            f"Disk stalls over {(timeout - tick) / 1000:.2g} s can now cause elections; the default survives 0.9 s."
        )
    return SystemSettings("etcd", "flags of every member", [flags], tick, timeout, warnings, protocol="raft-etcd")


def _steps(step_ms: int, default: int, needed_ms: float, allowed_ms: float) -> int:
    """Return a timeout in steps: the default, or less if no more is allowed, but always what the network needs."""
    return max(math.ceil(needed_ms / step_ms), math.floor(min(default, allowed_ms / step_ms)))


def _multiplier(election_ms: float, allowed_ms: float) -> int:
    return min(_steps(CONSUL_ELECTION_MS, _DEFAULT_MULTIPLIER, election_ms, allowed_ms), CONSUL_MAX_MULTIPLIER)


def _consul(election_ms: float, allowed_ms: float, rtt_ms: float) -> SystemSettings:
    multiplier = _multiplier(election_ms, allowed_ms)
    heartbeat = multiplier * CONSUL_HEARTBEAT_MS
    timeout = multiplier * CONSUL_ELECTION_MS
    warnings = _capped(timeout, election_ms)
    if rtt_ms >= CONSUL_MAX_RTT_MS:
        warnings.append(
            f"Consul requires an average RTT below {CONSUL_MAX_RTT_MS} ms and a p99 below {_CONSUL_MAX_P99_RTT_MS} ms; "
            f"the largest here is {rtt_ms:,.0f} ms."
        )
    line = f"performance {{ raft_multiplier = {multiplier} }}"
    return SystemSettings(
        "Consul", "configuration of every server", [line], heartbeat, timeout, warnings, protocol="raft-hashicorp"
    )


def _cockroach(heartbeat_ms: float, election_ms: float, allowed_ms: float, rtt_ms: float) -> SystemSettings:
    # The tick keeps its default because other timeouts are multiples of it.
    needed_ticks = max(round(heartbeat_ms / COCKROACH_TICK_MS), 1)
    election_ticks = _steps(COCKROACH_TICK_MS, _COCKROACH_ELECTION_TICKS, election_ms, allowed_ms)
    election_ticks = max(election_ticks, needed_ticks + COCKROACH_MARGIN_TICKS)
    heartbeat_ticks = max(needed_ticks, min(_COCKROACH_HEARTBEAT_TICKS, election_ticks - COCKROACH_MARGIN_TICKS))
    heartbeat = heartbeat_ticks * COCKROACH_TICK_MS
    timeout = election_ticks * COCKROACH_TICK_MS
    lines = [
        f"export COCKROACH_RAFT_TICK_INTERVAL={COCKROACH_TICK_MS}ms",
        f"export COCKROACH_RAFT_HEARTBEAT_INTERVAL_TICKS={heartbeat_ticks}",
        f"export COCKROACH_RAFT_ELECTION_TIMEOUT_TICKS={election_ticks}",
    ]
    # An election (up to twice the timeout, then three round trips) should finish before the range lease expires.
    lease_s = math.ceil((2 * timeout + 3 * rtt_ms) / 1000)
    if lease_s > COCKROACH_LEASE_S:
        lines.append(f"export COCKROACH_RANGE_LEASE_DURATION={lease_s}s")
    warnings = []
    if rtt_ms > COCKROACH_MAX_RTT_MS:
        warnings.append(
            f"CockroachDB's network timeouts assume an RTT of at most {COCKROACH_MAX_RTT_MS} ms; "
            f"the largest here is {rtt_ms:,.0f} ms."
        )
    note = (
        "This election timeout detects a failure under epoch and expiration leases, the default up to v25.1. Under "
        "leader leases, the default from v25.2, a failure is detected when store liveness expires, after up to "
        f"{_COCKROACH_SUPPORT_MS / 1000:g} s. "
    )
    if timeout > _COCKROACH_SUPPORT_MS:
        note += f"There, also set COCKROACH_STORE_LIVENESS_SUPPORT_DURATION={timeout}ms."
    else:
        note += "That outlasts these round trips, so keep the defaults of COCKROACH_STORE_LIVENESS_*."
    return SystemSettings("CockroachDB", "environment of every node", lines, heartbeat, timeout, warnings, [note])


def _capped(timeout_ms: int, recommended_ms: float) -> list[str]:
    if timeout_ms >= recommended_ms:
        return []
    return [f"The recommended election timeout exceeds this system's limit and was reduced to {timeout_ms:,} ms."]
