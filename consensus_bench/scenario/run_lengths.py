"""Sets the lengths of runs and the samples of quiet sites, from the scenario alone.

See docs/reference/scenarios.md#run-lengths.

A comparison is measured until it has its samples. If a fault, a trace or the user fixes its length, it gets more seeds
instead.
"""

import math
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any, Final

from msgspec.structs import replace

from consensus_bench.contract import ConfigError
from consensus_bench.contract.options import option_value
from consensus_bench.contract.registry import has_groups
from consensus_bench.measure.copy_time import Copying
from consensus_bench.measure.limits import Limit, parse_limits, samples_for
from consensus_bench.measure.metrics.by_kind import split_kind
from consensus_bench.measure.metrics.by_site import METRICS_BY_SITE, SAMPLES_PER_RUN
from consensus_bench.measure.metrics.staleness import STALENESS_METRICS
from consensus_bench.measure.rates import expected_rate, expected_site_rates, leader_capacity, longest_round_s
from consensus_bench.scenario.resolve import Outline
from consensus_bench.scenario.scenario import DEFAULT_SEEDS, MAX_DURATION_S, Scenario, site_loads
from consensus_bench.simulation.faults.kinds import Partition, StallingDisk
from consensus_bench.simulation.faults.parsing import parse_faults
from consensus_bench.simulation.faults.site_names import resolve_site_names

SAMPLES: Final = 1_100
"""A p99 needs 1,000 operations of each kind, from all seeds together. The rest is a margin for random arrivals."""
_SITE_SAMPLES: Final = 140
"""Likewise for the 100 that the p99 of the quietest site needs."""
_MOST_OPERATIONS: Final = 100_000
_LONGEST_S: Final = 400.0
_MOST_SEEDS: Final = 100
"""Unless a limit needs them, samples are worth no more operations, no longer runs and no more seeds than these."""
_LIMIT_FACTOR: Final = 10
"""For a limit, they are worth this many times the operations and seeds."""
_MOST_FOR_COPY: Final = 1_000_000
"""The operations that a run may spend on waiting for a copy of the state. It keeps them all in memory."""

_ROUNDS: Final = 100
"""A queue, and so a tail, builds up over rounds and not over operations."""
_SHORTEST_S: Final = 1.5
_CONFLICT_SHARE: Final = 0.4
"""An automatic conflict level is measured for this share of a main run's time, as at the full lengths."""
_NEARBY_ROUND_S: Final = 0.02
"""Up to this length of a round, a closed loop has the short warm-up, and a trial the short timing."""
_SHORT_WARMUP_S: Final = 0.5
_EARLY_FAULT: Final = {"warmup": _SHORT_WARMUP_S, "at": 1.0}
_SHORT_TRIAL: Final = {**_EARLY_FAULT, "settle": 1.0}
"""The outage itself depends on timers. The end state is judged by the last second."""
_BEFORE_FAULT: Final = 20
"""The operations that give a trial its latency before the fault."""
_LATEST_FAULT_S: Final = 60

_DEVIATIONS: Final = 4
"""A count of random arrivals is taken to lie within this many standard deviations of its mean."""
_FEWEST_FOR_LIMIT: Final = 10
"""A limit that needs a single sample must not depend on luck."""


def chosen_lengths(
    scenario: Scenario, given: Mapping[str, Any], outline: Outline, for_limits: float = 0.0
) -> dict[str, Any]:
    """Return the times and the seeds that are not ``given``, if they differ from those of ``scenario``.

    ``for_limits`` is the number of operations that each site needs for the limits.
    """
    if scenario.command == "failover":
        lengths: dict[str, Any] = _trial_lengths(scenario, given, outline)
    elif scenario.command != Scenario.command:
        return {}
    else:
        lengths = {"duration": scenario.duration if "duration" in given else _past_copies_s(scenario, outline)}
        choose = _open_loop_lengths if outline.workload_of(scenario).rate else _closed_loop_lengths
        lengths |= choose(replace(scenario, **lengths), given, outline, for_limits)
    return {key: value for key, value in lengths.items() if key not in given and value != getattr(scenario, key)}


def _past_copies_s(scenario: Scenario, outline: Outline) -> float:
    """Add the time for a copy of the state to the duration, for all protocols alike, unless that is unaffordable."""
    workload = outline.workload_of(scenario)
    if not (scenario.faults and scenario.state_size) or workload.keys == "trace":
        return scenario.duration
    rate = expected_rate(outline.geography, outline.profile, workload)
    copying = Copying(outline.sites, outline.geography, outline.profile, workload, rate, scenario.state_size)
    faults = resolve_site_names(scenario.faults, outline.cluster.selected)
    copy_s = max(copying.catch_up_s(fault, options) for fault in faults for options in outline.options())
    if rate * copy_s > _MOST_FOR_COPY or scenario.duration + copy_s > MAX_DURATION_S:
        return scenario.duration
    return scenario.duration + math.floor(copy_s)


def _is_fixed(scenario: Scenario, given: Mapping[str, Any]) -> bool:
    """A longer run would dilute a fault, and a trace has its end."""
    return "duration" in given or scenario.has_events


def _open_loop_lengths(
    scenario: Scenario, given: Mapping[str, Any], outline: Outline, for_limits: float
) -> dict[str, Any]:
    """The default seeds share the time for the samples, so that more seeds always give more."""
    workload = outline.workload_of(scenario)
    rates = expected_site_rates(outline.geography, outline.profile, workload)
    affordable_s = _MOST_OPERATIONS / (workload.rate + _heartbeat_rate(outline))
    samples_s = min(_seconds_for_samples(rates, workload.reads), affordable_s, DEFAULT_SEEDS * _LONGEST_S)
    limits_s = min(for_limits / _quietest(rates), _LIMIT_FACTOR * affordable_s)

    if not _is_fixed(scenario, given):
        needed_s = math.ceil(scenario.warmup + max(samples_s / DEFAULT_SEEDS, limits_s / len(scenario.seeds)))
        return {"duration": max(scenario.duration, float(min(needed_s, MAX_DURATION_S)))}

    if workload.keys == "trace":  # each seed replays the same operations
        samples_s = 0.0
    measured_s = scenario.duration - scenario.warmup
    seeds = max(min(samples_s / measured_s, _MOST_SEEDS), min(limits_s / measured_s, _LIMIT_FACTOR * _MOST_SEEDS))
    return {"seeds": math.ceil(seeds)} if seeds > len(scenario.seeds) and "seed" not in given else {}


def _closed_loop_lengths(
    scenario: Scenario, given: Mapping[str, Any], outline: Outline, for_limits: float
) -> dict[str, Any]:
    """At nearby sites, a closed loop has its samples and its queues in a fraction of the usual time."""
    if _is_fixed(scenario, given) or scenario.workload.from_trace:
        return {}

    modes = {option_value(options, "reads", "log") for options in outline.options()}
    by_mode = [expected_site_rates(outline.geography, outline.profile, scenario.workload, mode) for mode in modes]
    slowest_site = min(map(min, by_mode))
    affordable_s = _MOST_OPERATIONS / max(map(sum, by_mode))
    round_s = _round_s(scenario, outline)

    usual_s = scenario.duration - scenario.warmup
    if round_s < math.inf and not scenario.min_distance_km:  # else the best sites would be far apart
        settled_s = max(_ROUNDS * round_s, SAMPLES / DEFAULT_SEEDS / slowest_site)
        usual_s = min(usual_s, max(_SHORTEST_S, min(settled_s, affordable_s)))
    samples_s = min(_seconds_for_samples(min(by_mode, key=sum), scenario.workload.reads), affordable_s)
    limits_s = min(for_limits / slowest_site, _LIMIT_FACTOR * affordable_s)
    measured_s = max(usual_s, min(samples_s / DEFAULT_SEEDS, _LONGEST_S), limits_s / len(scenario.seeds))

    warmup_s = scenario.warmup
    lengths = {}
    if measured_s < scenario.duration - scenario.warmup:
        if round_s <= _NEARBY_ROUND_S and "warmup" not in given:
            warmup_s = _SHORT_WARMUP_S
        if scenario.conflict_levels and scenario.workload.keys == "conflict":
            share = _CONFLICT_SHARE if scenario.conflict_levels == "auto" else 1.0
            lengths["conflict_duration"] = round(scenario.sweep_warmup + share * measured_s, 1)
    return lengths | {"warmup": warmup_s, "duration": min(round(warmup_s + measured_s, 1), MAX_DURATION_S)}


def _seconds_for_samples(site_rates: list[float], reads: float) -> float:
    """Return the time in which the rarest kind of operation and the quietest site get a p99."""
    rarest = min(share for share in (reads, 1 - reads) if share)
    return max(SAMPLES / (rarest * sum(site_rates)), _SITE_SAMPLES / _quietest(site_rates))


def _quietest(site_rates: list[float]) -> float:
    """A trace may have no operation at a site."""
    return min(filter(None, site_rates))


def _heartbeat_rate(outline: Outline) -> float:
    """Return the heartbeats per second of the protocol with the most groups. Each costs about an operation."""
    grouped = [entry.all_options(len(outline.sites)) for entry in outline.cluster.entries if has_groups(entry.spec)]
    return max((option_value(each, "groups", 1) * 1000 / each.heartbeat_ms for each in grouped), default=0.0)


def _round_s(scenario: Scenario, outline: Outline) -> float:
    """Estimate the time of a closed-loop client's round. It is infinite if a short run could miss a rare event."""
    options = outline.options()
    profile = outline.profile
    geography = outline.geography

    def any_has(name: str) -> bool:
        return any(getattr(each, name, None) for each in options)

    changes_leader = scenario.leader == "none" or (scenario.leader != "best" and any_has("preferred_leaders"))
    has_stalls = profile.fsync_percentiles_ms or profile.sites or any_has("snapshot_every") or any_has("backoff_ms")
    if changes_leader or has_stalls:
        return math.inf

    workload = scenario.workload
    waits_ms: float = workload.think_ms + max(option_value(each, "batch_ms", 0.0) for each in options)
    capacity = leader_capacity(profile, len(geography.replicas), workload.size_per_key, workload.key_count) or math.inf
    queueing_s = workload.clients * len(geography.clients) / capacity
    return max(longest_round_s(geography, profile) + waits_ms / 1000, queueing_s)


def _trial_lengths(scenario: Scenario, given: Mapping[str, Any], outline: Outline) -> dict[str, float]:
    """A low rate delays the fault, and a closed loop at nearby sites brings it forward."""
    if "duration" in given or scenario.workload.from_trace:
        return {}
    if scenario.workload.rate:
        at_s = scenario.warmup + min(math.ceil(_BEFORE_FAULT / scenario.workload.rate), _LATEST_FAULT_S)
        return {"at": max(at_s, getattr(scenario, "at", 0.0))}

    # Only a replica that stops is noticed within a known time. After one that hangs, a trial settles as usual.
    has_own_start = any(fault.at for fault in parse_faults(given.get("faults", ())))
    is_timed = has_own_start or given.get("background") or any(key in given for key in _SHORT_TRIAL)
    is_lasting = not any(fault.duration or fault.when or fault.every for fault in scenario.faults)
    if is_timed or not is_lasting or _round_s(scenario, outline) > _NEARBY_ROUND_S:
        return {}
    if all(fault.stops for fault in scenario.faults):
        return dict(_SHORT_TRIAL)
    ends_early = all(fault.stops or isinstance(fault, StallingDisk | Partition) for fault in scenario.faults)
    return dict(_EARLY_FAULT) if ends_early else {}


# The samples for limits and for quiet sites.


def operations_for_limits(scenario: Scenario, outline: Outline) -> float:
    """Return the operations that each site needs, from all seeds together, to decide every limit."""
    reads = outline.workload_of(scenario).reads
    needed = [0.0]
    for limit in _limits_on_sites(scenario.limits):
        if share := _counted_share(limit, reads):
            samples = max(_FEWEST_FOR_LIMIT, samples_for(limit, {}))
            needed.append((samples + _DEVIATIONS * math.sqrt(samples)) / share)
    return max(needed)


def samples_for_quiet_sites(scenario: Scenario, outline: Outline, lengths: Mapping[str, Any]) -> dict[str, float]:
    """Return ``least_samples``, if a site has so tiny a share that it matters in runs of the chosen ``lengths``."""
    if "least_samples" in scenario.unused or scenario.workload.equal_loads is True:
        return {}
    sized = replace(scenario, least_samples=SAMPLES_PER_RUN, duration=lengths.get("duration", scenario.duration))
    if sized.site_loads(outline.cluster.shares) == site_loads(outline.cluster.shares):
        return {}

    per_run = math.ceil(operations_for_limits(scenario, outline) / lengths.get("seeds", len(scenario.seeds)))
    return {"least_samples": float(max(SAMPLES_PER_RUN, per_run))}


def _counted_share(limit: Limit, reads: float) -> float:
    """Return the share of the operations that are samples for ``limit``."""
    kind = "read" if limit.measure in STALENESS_METRICS else split_kind(limit.measure)[0]
    return {"read": reads, "write": 1 - reads, "": 1}[kind]


def _limits_on_sites(lines: Iterable[str]) -> Iterable[Limit]:
    """Invalid limits are left for the command to report."""
    for line in lines:
        protocol = line.partition("=")[0].strip().rpartition(".")[0]
        with suppress(ConfigError):
            yield from parse_limits([line], METRICS_BY_SITE, [protocol])
