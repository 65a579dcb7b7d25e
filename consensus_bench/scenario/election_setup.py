"""Resolves an election experiment's delays and options, and writes its scenario file."""

from typing import Any, Final

import msgspec

from consensus_bench.contract import ConfigError
from consensus_bench.contract.options import accepted_options, option_value
from consensus_bench.contract.registry import find_protocol, make_options, refuse_hosted
from consensus_bench.files.shell import quoted
from consensus_bench.inputs.latency.loading import load_topology
from consensus_bench.inputs.notices import Doubt, table_doubts, warn_once
from consensus_bench.scenario.contradictions import warn_of_contradictions
from consensus_bench.scenario.elections import (
    DEFAULT_ONE_WAY,
    Elections,
    Range,
    as_pair,
    check_range,
    one_way_bounds,
)
from consensus_bench.scenario.fields import Given
from consensus_bench.scenario.memory_limit import check_cluster
from consensus_bench.scenario.scenario_file import file_text
from consensus_bench.scenario.shared_settings import DEFAULT_TOPOLOGY
from consensus_bench.topology.deployment import resolve_sites
from consensus_bench.topology.matrix import ZONE_RTT_MS

BASIC: Final = {"pre_vote": False, "check_quorum": False}
"""PreVote and CheckQuorum are off by default here, to match the election experiments in the Raft paper and thesis."""
_PRESETS: Final = ("raft-etcd", "raft-hashicorp")
_NEED_OLD_LEADER: Final = ("polled_timeouts", "sticky_leader")
"""These options act on a server that follows a leader. A trial starts the servers from their disks, without one."""


class Trial(msgspec.Struct, frozen=True, kw_only=True):
    """The settings that all trials share. Ranges are in ms and sampled uniformly.

    ``one_way`` is the range of one-way message delays; if it is None, they come from the matrix ``delay_ns``.
    ``survivors`` is the number of running servers. ``vote_write`` and ``candidate_write`` are the disk write latencies
    of a voter and a candidate.
    """

    protocol: str
    survivors: int
    delay_ns: tuple[tuple[int, ...], ...]
    one_way: Range | None
    staggered: bool
    vote_write: Range
    candidate_write: Range
    options: dict[str, Any]
    timer_resolution_ms: float = 0.0


class Prepared(msgspec.Struct, frozen=True):
    """A validated experiment with all defaults resolved."""

    identity: dict[str, Any]
    trial: Trial
    since_crash_ns: int
    """The maximum time from the leader's last heartbeat to its crash. The actual time is drawn uniformly.

    If this is 0, election time is measured from the heartbeat.
    """
    trials: int
    seed: int
    """That of the first series."""
    warnings: tuple[str, ...] = ()


def prepare(e: Elections) -> Prepared:
    """Validate ``e`` and resolve its defaults. Raises ``ConfigError`` for invalid settings."""
    e.validate()
    for name, bounds in (("election-timeout", e.election_timeout), ("vote-write", e.vote_write),
                         ("candidate-write", e.candidate_write)):  # fmt: skip
        check_range(f"--{name}", bounds)
    if e.election_timeout[0] <= 0:
        raise ConfigError(f"--election-timeout {as_pair(e.election_timeout)}: must be above 0")
    if e.timer_resolution_ms > e.election_timeout[1]:
        raise ConfigError(f"--timer-resolution {e.timer_resolution_ms:g}: must not exceed the election timeout")
    check_cluster(e.servers or 0, "--replicas")
    sites, delay_ns, one_way, warnings = _delays(e)
    size = len(delay_ns)
    check_cluster(size, "--sites")
    if size - e.down < size // 2 + 1:
        max_down = size - (size // 2 + 1)
        raise ConfigError(
            f"--down {e.down}: a majority of {size} servers must be up, so at most {max_down} can be down"
        )
    options = _options(e, size)
    if departure := _departure(e, options):
        warn_once(departure)
        warnings.append(departure)
    since = e.since or ("crash" if e.logs == "staggered" else "last-heartbeat")
    resolved = {
        **e.identity(), "servers": size, "sites": sites, "since": since, "options": options,
        "one_way": None if sites else e.one_way or DEFAULT_ONE_WAY,
        "topology": (e.topology or DEFAULT_TOPOLOGY) if sites else None,
    }  # fmt: skip
    identity = msgspec.json.decode(msgspec.json.encode(resolved))  # tuples become lists, as in a saved manifest
    trial = Trial(
        protocol=e.protocol,
        survivors=size - e.down,
        delay_ns=delay_ns,
        one_way=one_way,
        staggered=e.logs == "staggered",
        vote_write=e.vote_write,
        candidate_write=e.candidate_write,
        options=options,
        timer_resolution_ms=e.timer_resolution_ms,
    )
    window = round(options["heartbeat_ms"] * 1e6) if since == "crash" else 0
    return Prepared(identity, trial, window, e.trials, e.seeds[0], tuple(warnings))


def scenario_text(prepared: Prepared, given: Given | None = None) -> str:
    """Return the scenario file that repeats the experiment. It omits what follows from other settings in the file."""
    data = {key: value for key, value in prepared.identity.items() if value not in (None, [])}
    options = {name: value for name, value in data["options"].items() if value is not None}
    if options["heartbeat_ms"] == options.pop("election_timeout_ms")[0] / 2:
        del options["heartbeat_ms"]
    if "sites" in data:
        del data["servers"]
    protocols = [data.pop("protocol")]
    resolved = {"kind": "elections", "protocols": protocols, **data, "options": {"*": options}}
    return file_text({"kind": "elections", **given.values}, resolved) if given else file_text(resolved)


def _departure(e: Elections, options: dict[str, Any]) -> str:
    """Name the options of a preset or of the user that the trials do not honour, or return ""."""
    missing = [name for name in _NEED_OLD_LEADER if option_value(options, name, False)]
    if e.protocol in _PRESETS:
        missing += [name for name in BASIC if not options[name]]
    if not missing:
        return ""
    runs = f"runs {e.protocol} without {', '.join(missing)}, so these are not its election times"
    advice = f"`consensus-bench failover --protocols {quoted(e.protocol)}` honours these options"
    return Doubt(f"elections {runs}; {advice}", f"The experiment {runs}.")


def _delays(e: Elections) -> tuple[tuple[str, ...], tuple[tuple[int, ...], ...], Range | None, list[str]]:
    """Return the sites, the one-way delays in ns, the range of random delays that overrides them, and warnings."""
    if e.topology is None and not e.sites and not e.table:
        size = 5 if e.servers is None else e.servers
        bounds = one_way_bounds(e.one_way or DEFAULT_ONE_WAY)
        mean = round((bounds[0] + bounds[1]) / 2 * 1e6)
        return (), tuple(tuple(0 if a == b else mean for b in range(size)) for a in range(size)), bounds, []
    if e.one_way is not None:
        raise ConfigError(f"--one-way {e.one_way}: give either this or --topology and --sites")
    zone_rtt_ms = ZONE_RTT_MS if e.zone_rtt_ms is None else e.zone_rtt_ms
    topology = load_topology(e.topology or DEFAULT_TOPOLOGY, zone_rtt_ms, e.table).for_folder()
    if not e.sites:
        raise ConfigError(f"--topology {topology.name}: give --sites too, one for each server")
    sites, _ = resolve_sites(topology, e.sites)
    if e.servers is not None and e.servers != len(sites):
        raise ConfigError(f"--replicas {e.servers}: {len(sites)} sites are given; omit --replicas")
    selected = topology.select(sites)
    doubts = table_doubts([*selected.warnings, *warn_of_contradictions(topology, sites)])
    return sites, selected.delays_ns(), None, doubts


def _options(e: Elections, size: int) -> dict[str, Any]:
    refuse_hosted(e.protocol, "elections")
    protocol = find_protocol(e.protocol)
    if not protocol.has_leader:
        raise ConfigError(f"--protocol {e.protocol}: has no leader to elect; choose raft or multi-paxos")
    if "election_timeout_ms" in e.options:
        raise ConfigError("--set election_timeout_ms: give --election-timeout instead")
    if e.options.get("replica_timeouts_ms"):
        raise ConfigError("--set replica_timeouts_ms: elections gives all servers one timeout; use failover")
    low, high = e.election_timeout
    basic = accepted_options(protocol.options_type, BASIC)
    options = {**basic, "heartbeat_ms": low / 2, **e.options, "election_timeout_ms": (low, high)}
    complete: dict[str, Any] = msgspec.to_builtins(make_options(protocol, options, size))
    return complete
