"""The settings of the benchmarks, as keywords and as scenario keys. docs/scenarios.md is generated from them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, TypedDict

from consensus_bench.contract import Replica
from consensus_bench.simulation.faults import AnyFault, Nemesis
from consensus_bench.simulation.processes import Process
from consensus_bench.simulation.profiles import Profile


class _Aliases(TypedDict, total=False):
    """Keywords that work but do not appear in ``help()``: the names that saved scenario files use for some settings,
    and the ``[workload]`` keys."""

    seeds: int | Sequence[int]
    sweep_seeds: int
    local_rtt_ms: float
    zone_rtt_ms: float
    client_timeout_ms: float
    preset: str
    think_ms: float
    keys: str
    records: int
    hot_keys: int
    hot_move_every: int
    reads: float
    swaps: float
    inserts: bool
    time_column: str | int
    operation_column: str | int
    key_column: str | int
    size_column: str | int
    site_column: str | int
    count_column: str | int
    time_unit: str
    time_format: str
    time_resolution: str | float
    max_gap: str | float
    size_unit: str | int
    max_size: str | int
    operation_map: str | Mapping[str, str]
    site_map: str | Mapping[str, str]
    key_pattern: str
    row_filter: str | Mapping[str, str]
    delimiter: str


class CommonSettings(_Aliases, total=False):
    """The settings that all scenarios share."""

    name: str
    """The name of the run, used in the default output folder."""
    topology: str | Path
    """A built-in latency matrix, a file of round-trip times, or a folder of ping output."""
    table: Mapping[str, str]
    """Overrides for reading the topology file, such as its ``unit``."""
    sites: Sequence[str]
    """The replica sites: regions, cities or ``REGION:COUNT``. The default depends on the topology."""
    client_sites: Sequence[str]
    """The client sites; by default the replica sites. ``SITE=5`` weights a site in averages."""
    leader: str
    """The site of the initial leader, "best" for the lowest mean latency, or "none" to hold an election."""
    protocols: Sequence[str | type[Replica]]
    """Protocol names, ``FILE.py:CLASS``, ``LABEL=PROTOCOL`` or, in Python, classes."""
    options: Mapping[str, Any] | Sequence[str]
    """Protocol options by protocol label. The label "*" applies to every protocol that has the option. Python also
    accepts options without a label, and ``--set`` lines."""
    profile: str | Path | Profile | Mapping[str, Any]
    """CPU, network and disk costs: a built-in profile, a file or a table."""
    jitter: str
    """The variation of message delays: "none", "lognormal:CV" or "empirical"."""
    local_rtt: float
    """The round-trip time between a client and a replica at the same site, in ms."""
    zone_rtt: float
    """The round-trip time between two zones of a region, in ms; by default 1."""
    workload: str | Path | Mapping[str, Any]
    """A built-in workload, a trace file, a YCSB properties file, or a table of workload keys."""
    conflict: float
    """The percentage of operations on the hot key."""
    read_percent: float
    """The percentage of operations that are reads."""
    size: int | str
    """The size of a written value in bytes, or text such as "64KB"."""
    client_timeout: float
    """The time after which a client retries at another replica, in ms."""
    runs: int | Sequence[int]
    """The number of runs per protocol, or a list of seeds."""
    seed: int
    """The seed of the first run. Without ``runs``, there is one run."""
    duration: float
    """The simulated time of each run in seconds, including the warm-up."""
    warmup: float
    """The simulated seconds at the start of a run that are not measured."""
    faults: Sequence[str | AnyFault | Mapping[str, Any]]
    """The faults to inject, such as "crash:leader@10+5"."""
    jobs: int
    """The number of worker processes; by default one per CPU."""
    out: str | Path
    """The output folder; by default a new one in ``results/runs``."""


class _Load(TypedDict, total=False):
    clients: int
    """The number of closed-loop clients per site."""
    rate: float
    """The open-loop load of all sites together, in operations per second; 0 selects closed-loop clients."""


class _Limits(TypedDict, total=False):
    limits: Sequence[str] | Mapping[str, float]
    """Limits to check after the run, such as "p99_ms=300" or "raft.p99_ms=300"."""


class _LatencyRuns(TypedDict, total=False):
    precision: float | str
    """Runs are added until the confidence interval of each mean latency is within this percentage."""
    nemesis: str | Sequence[str] | Nemesis | Mapping[str, Any]
    """Random faults: "safe", a list of fault kinds, or a table of nemesis keys."""
    processes: Sequence[str | Process]
    """SimPy processes to run in the simulation: ``FILE.py:FUNCTION`` or, in Python, generator functions."""


class _LoadSweep(TypedDict, total=False):
    load_rates: Sequence[float] | str
    """The offered loads of the load sweep in operations per second, "auto" or "off"."""
    load_duration: float
    """The simulated seconds per offered load."""
    sweep_warmup: float
    """The warm-up of each sweep run, in seconds."""
    sweep_runs: int
    """The number of runs per sweep level, up to ``runs``."""
    no_sweeps: bool
    """Whether to skip the sweeps. A comparison then measures only latency."""


class _FaultTiming(TypedDict, total=False):
    at: float
    """The simulated second at which a fault starts, unless it has its own start time."""
    restart_after: float
    """The duration of the fault in seconds; by default it is permanent."""
    election_timeout: Sequence[float] | str
    """The range of the election timeout of every protocol, in ms."""
    heartbeat: float
    """The heartbeat interval of every protocol, in ms."""
    background: Sequence[str | AnyFault | Mapping[str, Any]]
    """Faults that last for the whole run."""
    reroute: Mapping[str, str]
    """For each client site, the site to retry at; by default the nearest other replica."""


class _Targets(TypedDict, total=False):
    slo: Mapping[str, float]
    """Latency targets of the throughput search, in ms by measure, such as ``p99_ms``."""


class CompareSettings(CommonSettings, _Load, _Limits, _LatencyRuns, _LoadSweep, total=False):
    """The settings of ``compare``."""

    conflict_levels: Sequence[float] | str
    """The conflict percentages of the conflict sweep, "auto" or "off"."""
    conflict_duration: float
    """The simulated seconds per conflict level."""


class ThroughputSettings(CommonSettings, _Limits, _LoadSweep, _Targets, total=False):
    """The settings of ``throughput``."""


class FailoverSettings(CommonSettings, _Load, _Limits, _FaultTiming, total=False):
    """The settings of ``failover``."""


class StudySettings(CommonSettings, _Load, _LatencyRuns, _FaultTiming, _Targets, total=False):
    """The settings of ``study``."""

    kind: str
    """The experiment to run: "compare", "throughput", "failover" or "elections" (studies only)."""
    points: Sequence[Mapping[str, Any]]
    """Explicit combinations of settings. Each is combined with every combination of ``vary``."""
    sample: int
    """The number of combinations to choose at random; by default all."""
    shard: str
    """The part of the study to run, as "I/N". It requires ``out``."""
    dask: str
    """The address of a Dask scheduler to run on. It cannot be set in a scenario file."""
