"""Shortens the default runs of ``compare`` and ``failover`` within one region (docs/scenarios.md#run-lengths).

The defaults suit round trips of about 200 ms. Within a region, a closed loop issues as many operations in a fraction
of that time. The chosen lengths are ordinary settings, so a saved scenario states them.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import Any, Final

from consensus_bench.contract import ConfigError
from consensus_bench.contract.options import option_value
from consensus_bench.experiments.config.rates import leader_capacity, longest_round_s
from consensus_bench.experiments.config.resolve import network_and_entries
from consensus_bench.experiments.config.scenario import Scenario
from consensus_bench.simulation.faults.parsing import parse_faults
from consensus_bench.simulation.profiles import find_profile

_REGION_RTT_MS: Final = 5.0
"""A latency table need not name regions, so sites with at most this round trip count as one."""
_ROUNDS: Final = 400
_CLIENTS: Final = 10
"""Each site is measured for ``_ROUNDS`` rounds of this many clients. Fewer clients need more rounds. More clients need
no fewer, because a tail builds up over rounds and not over operations."""
_SHORTEST_S: Final = 1.5
_CONFLICT_SHARE: Final = 0.4
"""An automatic conflict level is measured for this share of a main run's time, as at the full lengths."""
_NEARBY_ROUND_S: Final = 0.02
"""Up to this length of a round, a run has the short warm-up, and a trial the short timing."""
_SHORT_WARMUP_S: Final = 0.5
_SHORT_TRIAL: Final = {"warmup": _SHORT_WARMUP_S, "at": 1.0, "settle": 1.0}
"""The outage itself depends on timers. The end state is judged by the last second."""


def shorter_lengths(scenario: Scenario, given: Mapping[str, Any] = {}) -> dict[str, float]:
    """Return the settings that shorten ``scenario``. ``given`` has those that the user has set."""
    if "duration" in given or scenario.workload.from_trace:
        return {}
    if scenario.command == "compare":
        return _comparison_lengths(scenario, given)
    if scenario.command == "failover":
        return _trial_lengths(scenario, given)
    return {}


def _comparison_lengths(scenario: Scenario, given: Mapping[str, Any]) -> dict[str, float]:
    workload = scenario.workload
    round_s = _round_s(scenario)
    rounds = _ROUNDS * max(1, _CLIENTS / workload.clients)
    measured_s = max(_SHORTEST_S, round(rounds * round_s, 1))
    usual = Scenario()
    if measured_s >= usual.duration - usual.warmup:
        return {}

    lengths = {}
    if scenario.conflict_levels and workload.keys == "conflict":  # a closed loop without faults in every scenario
        share = _CONFLICT_SHARE if scenario.conflict_levels == "auto" else 1.0
        lengths["conflict_duration"] = round(scenario.sweep_warmup + share * measured_s, 2)

    has_events = scenario.faults or scenario.nemesis is not None or scenario.processes
    if not (has_events or workload.rate or scenario.min_distance_km):  # the best sites would be far apart
        keeps_warmup = "warmup" in given or round_s > _NEARBY_ROUND_S
        lengths["warmup"] = scenario.warmup if keeps_warmup else _SHORT_WARMUP_S
        lengths["duration"] = round(lengths["warmup"] + measured_s, 2)
    return {key: seconds for key, seconds in lengths.items() if key not in given and seconds < getattr(scenario, key)}


def _trial_lengths(scenario: Scenario, given: Mapping[str, Any]) -> dict[str, float]:
    """Only a replica that stops is noticed within a known time."""
    has_own_start = any(fault.at for fault in parse_faults(given.get("faults", ())))
    is_timed = has_own_start or given.get("background") or any(key in given for key in _SHORT_TRIAL)
    only_stops = all(fault.stops and not (fault.duration or fault.when or fault.every) for fault in scenario.faults)
    if is_timed or not only_stops or scenario.workload.rate or _round_s(scenario) > _NEARBY_ROUND_S:
        return {}
    return dict(_SHORT_TRIAL)


def _round_s(scenario: Scenario) -> float:
    """Estimate the time of a client's round. It is infinite across regions, and if a rare event could be missed."""
    try:
        geography, entries = network_and_entries(scenario)
        profile = find_profile(scenario.profile)
    except ConfigError:  # planning reports it
        return math.inf
    longest_rtt_ms = 2 * max(map(max, geography.one_way_ns)) / 1e6
    if round(longest_rtt_ms, 3) > max(_REGION_RTT_MS, scenario.zone_rtt_ms):
        return math.inf

    options = [entry.all_options(len(geography.replicas)) for entry in entries]

    def any_has(name: str) -> bool:
        return any(getattr(each, name, None) for each in options)

    changes_leader = scenario.leader == "none" or (scenario.leader != "best" and any_has("preferred_leaders"))
    has_stalls = profile.fsync_percentiles_ms or profile.sites or any_has("snapshot_every") or any_has("backoff_ms")
    if changes_leader or has_stalls or scenario.method == 1:
        return math.inf

    workload = scenario.workload
    waits_ms: float = workload.think_ms + max(option_value(each, "batch_ms", 0.0) for each in options)
    capacity = leader_capacity(profile, len(geography.replicas), workload.size) or math.inf
    queueing_s = workload.clients * len(geography.clients) / capacity
    return max(longest_round_s(geography, profile) + waits_ms / 1000, queueing_s)
