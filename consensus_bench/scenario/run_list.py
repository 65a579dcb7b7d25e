"""Expands a scenario into runs, each with picklable ``Settings`` that a worker process can execute."""

from collections.abc import Sequence
from typing import Final

import msgspec

from consensus_bench.contract import ConfigError, Options
from consensus_bench.measure.rates import expected_rate
from consensus_bench.measure.run import Purpose, Run
from consensus_bench.scenario.client_forms import own_leader
from consensus_bench.scenario.protocol_entry import ProtocolEntry
from consensus_bench.scenario.resolve import Setup, best_replica
from consensus_bench.scenario.roles import combined
from consensus_bench.scenario.run_lengths import SAMPLES
from consensus_bench.scenario.scenario import AUTO_CONFLICTS, Scenario
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world_state import Settings

MIN_AUTO_CONFLICT_S: Final = 6.0
"""With ``conflict_levels = "auto"``, the measurement window of each conflict sweep run is cut to a third of its
configured length, but not below this many seconds."""
_LONGEST_LEVEL_S: Final = 300.0
IGNORE_KEYS: Final = ("multi-paxos", "raft", "raft-etcd")
"""These protocols order all writes alike, whatever their keys."""
TYPICAL_LATENCY_S: Final = 0.15
MAX_OPERATIONS: Final = 1_000_000_000
"""The most operations that one run may have. A run keeps all of them in memory for verification."""
MAX_TIMER_PERIODS: Final = 2_000_000
"""A run of a whole day may have a heartbeat every 50 ms."""
LARGE_RUN: Final = 1_000_000
OPERATION_BYTES: Final = 1400
"""Peak memory per operation, measured with Raft on five replicas at 3,000 ops/s for 10 s and 30 s."""


def load_levels(setup: Setup) -> list[float]:
    """The explicit levels of the load sweep. Automatic levels come from the throughput search instead."""
    rates = setup.scenario.load_rates
    return [] if rates == "auto" else list(rates)


def conflict_levels(setup: Setup) -> list[float]:
    """The levels of the conflict sweep, or an empty list if there is no sweep."""
    levels = setup.scenario.conflict_levels
    if levels != "auto":
        return list(levels)
    return list(AUTO_CONFLICTS) if setup.scenario.workload.keys == "conflict" else []


def two_digits(value: float) -> float:
    """Round to two significant digits."""
    return float(f"{value:.2g}")


def plan(setup: Setup, seeds: Sequence[int] = ()) -> list[Run]:
    """Plan the main run of each seed and protocol. ``seeds`` overrides the scenario's."""
    seeds = seeds or setup.scenario.seeds
    return [plan_run(setup, "main", entry, seed, None) for seed in seeds for entry in setup.entries]


def expected_operations(setup: Setup, workload: Workload, duration_s: float) -> float:
    """Estimate the operations in a run, including those that are in flight at its end."""
    clients = 0 if workload.rate else len(setup.client_sites) * workload.clients
    return clients + expected_rate(setup.geography, setup.profile, workload) * duration_s


def rate_of(settings: Settings) -> float:
    """Estimate the ops/s of a run while it has no fault."""
    reads = str(settings.options.get("reads", "log"))
    return expected_rate(settings.geography, settings.profile, settings.workload, reads)


def size_note(setup: Setup, runs: Sequence[Run]) -> str:
    """A note on the memory that the largest of ``runs`` needs, or an empty string if all are small."""
    count = max(expected_operations(setup, run.settings.workload, run.settings.duration_s) for run in runs)
    if count < LARGE_RUN:
        return ""
    gigabytes = count * OPERATION_BYTES / 1e9
    return f"a run has roughly {two_digits(count):,.0f} operations and may need {gigabytes:,.1f} GB of memory per job"


def run_settings(
    setup: Setup, entry: ProtocolEntry, seed: int, workload: Workload, duration_s: float, warmup_s: float
) -> Settings:
    """The settings of a fault-free run at the load of ``workload``. Raises ``ConfigError`` if the run is too large.

    If the workload is a trace, the run uses the trace's operations but not its arrival times. Use ``main_settings`` to
    replay both. The run starts with the preferred leader, because it may be too short for the leadership to move there.
    """
    if workload.from_trace:
        workload = msgspec.structs.replace(workload, keys="trace-mix")

    count = expected_operations(setup, workload, duration_s)
    if count > MAX_OPERATIONS:
        load_setting = "rate" if workload.rate else "clients"
        raise ConfigError(
            f"a run of about {two_digits(count):,.0f} operations is too large (limit: {MAX_OPERATIONS:,}); "
            f"reduce the duration or the {load_setting}"
        )
    _check_timers(entry, entry.all_options(len(setup.sites)), duration_s)
    if takes_no_time(setup, entry, workload):
        delay = "raise --zone-rtt, or add" if setup.scenario.zone_rtt_ms == 0 else "add --local-rtt or"
        raise ConfigError(
            f"{entry.label}: these operations take no simulated time, so a closed loop would issue infinitely many; "
            f"{delay} --set workload.think_ms=1"
        )

    trace = setup.replay.mix if setup.replay else None
    return Settings(
        protocol=entry.spec,
        geography=setup.geography,
        workload=workload,
        profile=setup.profile,
        seed=seed,
        options=entry.options,
        jitter=setup.jitter,
        first_leader=setup.for_protocol(entry.label).settled_leader,
        duration_s=duration_s,
        warmup_s=warmup_s,
        client_timeout_ms=setup.scenario.client_timeout_ms,
        retries=None if setup.scenario.retries == "unlimited" else setup.scenario.retries,
        backoff_ms=setup.scenario.retry_backoff_ms,
        drop_after_ms=setup.scenario.drop_after_ms,
        route=setup.scenario.route,
        trace=trace,
        state_bytes=setup.scenario.state_size or 0,
    )


def _check_timers(entry: ProtocolEntry, options: Options, duration_s: float) -> None:
    """Refuse a run that would hardly end, because a periodic timer is too short for its length."""
    for name, period_ms in (("heartbeat_ms", options.heartbeat_ms), ("retry_ms", options.retry_ms)):
        periods = 1000 * duration_s / period_ms
        if periods > MAX_TIMER_PERIODS:
            raise ConfigError(
                f"{entry.label}: {name} = {period_ms:g} expires about {two_digits(periods):,.0f} times in a run of "
                f"{two_digits(duration_s):,g} s (limit: {MAX_TIMER_PERIODS:,}); raise it"
            )


def with_leader(setup: Setup, entry: ProtocolEntry, settings: Settings) -> Settings:
    """Start with the best leader if the scenario has none, because the first election would outlast a short warm-up."""
    if settings.first_leader is not None:
        return settings

    size = len(setup.sites)
    roles = combined([setup.roles, entry.initial_roles(size)])
    voters = roles.full_voters(range(size))
    choice = own_leader(entry.protocol, entry.all_options(size), setup.geography, setup.shares, voters)
    leader, _ = choice or best_replica(setup.geography, (), settings.route, roles)
    return msgspec.structs.replace(settings, first_leader=leader)


def main_settings(setup: Setup, entry: ProtocolEntry, seed: int) -> Settings:
    """The settings of a fault-free run with the scenario's own workload, duration and initial leader."""
    settings = run_settings(setup, entry, seed, setup.workload, setup.scenario.duration, setup.scenario.warmup)
    trace = setup.replay.main if setup.replay else None
    leader = setup.for_protocol(entry.label).first_leader
    return msgspec.structs.replace(settings, workload=setup.workload, trace=trace, first_leader=leader)


def plan_run(setup: Setup, purpose: Purpose, entry: ProtocolEntry, seed: int, level: float | None) -> Run:
    """Plan a main run or one level of a sweep."""
    scenario = setup.scenario
    workload, duration, warmup = _load_and_length(setup, purpose, level)
    if purpose == "main":
        settings = main_settings(setup, entry, seed)
        settings = msgspec.structs.replace(
            settings, faults=scenario.faults, nemesis=scenario.nemesis, processes=scenario.processes
        )
        if scenario.processes:
            settings = msgspec.structs.replace(settings, topology=setup.topology)
    else:  # faults and processes are timed for the main runs, and would mask the effect of the level
        settings = with_leader(setup, entry, run_settings(setup, entry, seed, workload, duration, warmup))

    rate = rate_of(settings)
    layout = setup.layout(entry)
    if layout and layout.count > 1:  # a group's heartbeat costs about as much as an operation
        rate += layout.count * 1000 / entry.all_options(len(setup.sites)).heartbeat_ms

    return Run(purpose, entry.label, seed, level, settings, rate * duration, shares=setup.shares)


def _load_and_length(setup: Setup, purpose: Purpose, level: float | None) -> tuple[Workload, float, float]:
    """The workload of a run, and its duration and warm-up in seconds."""
    scenario = setup.scenario
    if purpose == "load":
        assert level is not None
        workload = msgspec.structs.replace(scenario.workload, rate=level)
        duration = scenario.load_duration
        is_default = duration == Scenario().load_duration
    elif purpose == "conflict":
        assert level is not None
        workload = msgspec.structs.replace(scenario.workload, conflict=level)
        duration = scenario.conflict_duration
        is_default = duration == Scenario().conflict_duration
        if scenario.conflict_levels == "auto":
            measured_s = max(MIN_AUTO_CONFLICT_S, (duration - scenario.sweep_warmup) / 3)
            duration = min(duration, scenario.sweep_warmup + measured_s)
    else:
        return scenario.workload, scenario.duration, scenario.warmup

    if is_default and workload.rate:
        duration = max(duration, round(scenario.sweep_warmup + level_s(workload.rate), 6))
    return workload, duration, scenario.sweep_warmup


def level_s(rate: float, operations: int = SAMPLES) -> float:
    """Return the time to measure a sweep's level at ``rate``. Fewer ``operations`` show no p99, and no overload."""
    return min(operations / rate, _LONGEST_LEVEL_S)


def takes_no_time(setup: Setup, entry: ProtocolEntry, workload: Workload) -> bool:
    """Whether some closed-loop client gets every response at once, so that its run would never end."""
    if workload.rate or workload.think_ms:
        return False
    geography = setup.geography
    for site, place in enumerate(geography.clients):
        nearest = geography.replicas[geography.contacts(site)[0]]
        if not geography.one_way_ns[place][nearest] and _answer_alone(setup, entry, workload, _free(setup, nearest)):
            return True
    return False


def _free(setup: Setup, place: int) -> set[int]:
    """Return the replicas at no distance from ``place`` whose messages cost nothing."""
    geography = setup.geography
    free = set()
    for replica, other in enumerate(geography.replicas):
        if other == place or not geography.one_way_ns[place][other]:
            profile = setup.profile.at(setup.sites[replica])
            if not (profile.receive_us or profile.send_us or profile.command_us() or profile.bandwidth_mbps):
                free.add(replica)
    return free


def _answer_alone(setup: Setup, entry: ProtocolEntry, workload: Workload, replicas: set[int]) -> bool:
    """Whether ``replicas`` answer every operation without waiting for another replica, a disk or a timer."""
    if not replicas:
        return False
    size = len(setup.sites)
    options = entry.all_options(size)
    mode = getattr(options, "reads", "log") if workload.reads == 1 else "log"
    if mode == "local":
        return True

    layout = setup.layout(entry)
    leaders = [setup.for_protocol(entry.label).settled_leader] if layout is None else layout.homes
    if entry.protocol.has_leader and None not in leaders and replicas.isdisjoint(leaders):
        return False
    if mode == "lease":
        return True

    disks = [setup.profile.at(setup.sites[replica]) for replica in replicas]
    if mode == "log" and (getattr(options, "batch_ms", 0) or any(disk.fsync_ms or disk.disk_mbps for disk in disks)):
        return False
    voters = set(range(size)).difference(entry.initial_roles(size).learners)
    quorums = entry.protocol.quorum_sizes(len(voters), options)
    return len(replicas & voters) >= (quorums.phase1 if mode == "quorum" else quorums.fast or quorums.phase2)
