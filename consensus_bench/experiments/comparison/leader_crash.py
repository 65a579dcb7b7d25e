"""Plans the short failover trials at low load with which ``compare`` measures a leader crash, and writes their tables.

They are measured by ``failover.trial.cost``, like the trials of the ``failover`` command. Each seed has a trial with
closed-loop clients, which wait for their timeout if a request is lost, and two *probe trials*. Those send writes in an
open loop and never retry, so they show when the protocol serves a site again, whatever the client timeout.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from consensus_bench.experiments.config.resolve import Setup
from consensus_bench.experiments.config.run_list import TYPICAL_LATENCY_S, Run, run_settings
from consensus_bench.experiments.config.scenario import Scenario
from consensus_bench.experiments.failover.downtime import crashed_sites, downtime_of, recovery
from consensus_bench.experiments.failover.scenario import Failover
from consensus_bench.experiments.failover.trial import cost, fault_delay_ms, fault_spread_ms
from consensus_bench.experiments.metrics.intervals import more_seeds
from consensus_bench.experiments.metrics.latency import NS_PER_MS, NS_PER_S, column
from consensus_bench.experiments.runs.checkpoints import Checkpoints
from consensus_bench.experiments.runs.measure import Numbers, Result, window_of
from consensus_bench.experiments.runs.tables import ALL, Row, write_csv
from consensus_bench.simulation.faults.effects import Injected
from consensus_bench.simulation.faults.kinds import Crash
from consensus_bench.simulation.faults.times import time_text
from consensus_bench.simulation.workload import Workload, arrivals_ns
from consensus_bench.simulation.world import Settings

CRASH: Final = ("protocol", "seed", "site", "downtime_ms", "before_ms", "after_ms")
CRASH_TIMELINE: Final = ("protocol", "time_s", "throughput_ops")
CRASH_FILES: Final = ("crash.csv", "crash_timeline.csv")
TRIALS_PER_SEED: Final = 3
CLIENTS: Final = 2
MIN_CYCLE_MS: Final = 50.0
"""If the largest RTT is below this, clients get a think time of this value minus the RTT, which keeps the load low."""
BEFORE_S: Final = 1.0
"""The simulated time that is measured before the crash."""
MAX_AFTER_S: Final = 120.0
BIN_S: Final = 0.25
RECOVERIES: Final = ("failover_other_sites_ms", "failover_crashed_site_ms", "failover_contended_ms")
_OTHER_SITES, _CRASHED_SITE, _CONTENDED = RECOVERIES
_SHORT_TIMEOUT_MS: Final = 500.0
_PROBE_RATE: Final = 10.0
"""Writes per second and site in a probe trial."""
_NEVER_MS: Final = 1e9


def crash_settings(scenario: Scenario, rtt_ms: float = 0.0) -> dict[str, Any] | None:
    """Return the trials' settings for the manifest, or None unless ``load_rates`` is "auto", which enables the trials.

    The client timeout is the scenario's, unless that equals the default of ``compare``. In that case it is short, but
    at least twice the largest RTT ``rtt_ms``, so that it does not expire without a fault.
    """
    if scenario.load_rates != "auto":
        return None
    timeout_ms = scenario.client_timeout_ms
    if timeout_ms == Scenario().client_timeout_ms:
        short_ms = max(_SHORT_TIMEOUT_MS, 100.0 * math.ceil(2 * rtt_ms / 100))
        timeout_ms = Failover().client_timeout_ms if scenario.method == 1 else short_ms
    return {"trials": TRIALS_PER_SEED * len(scenario.seeds), "clients": CLIENTS, "client_timeout_ms": timeout_ms}


def largest_rtt_ms(setup: Setup) -> float:
    """The largest round-trip time between any two sites."""
    return 2 * max(map(max, setup.geography.one_way_ns)) / NS_PER_MS


def crash_runs(setup: Setup) -> list[Run]:
    """Plan the trials. Each continues after the crash for long enough to cover two elections and any client timeout,
    but for at most ``MAX_AFTER_S``. A witness adds an election, and so does the move to a second preferred leader."""
    scenario, rtt_ms = setup.scenario, largest_rtt_ms(setup)
    config = crash_settings(scenario, rtt_ms)
    if config is None:
        return []
    workload = replace(scenario.workload, rate=0.0, clients=CLIENTS, think_ms=max(0.0, MIN_CYCLE_MS - rtt_ms))
    if scenario.has_local_reads and not workload.from_trace:  # they would hide that the cluster cannot commit
        workload = replace(workload, reads=0.0, swaps=0.5)
    runs = []
    for entry in setup.entries:
        options = entry.all_options(len(setup.sites))
        elections_s = 2 * (options.election_timeout_ms[1] + rtt_ms) / 1000
        warmup_s = max(0.5, 2 * rtt_ms / 1000) + (elections_s if setup.settled_leader is None else 0)
        outage_s = elections_s * (1.5 if setup.witnesses else 1)
        moving_s = elections_s if len(setup.preferred_leaders) > 1 else 0
        after_s = min(MAX_AFTER_S, outage_s + moving_s + config["client_timeout_ms"] / 1000 + 1)
        for seed in more_seeds(scenario.seeds, config["trials"]):
            at_s = warmup_s + BEFORE_S + fault_delay_ms(seed, fault_spread_ms(scenario, options)) / 1000
            base = run_settings(setup, entry, seed, workload, at_s + after_s, warmup_s)
            trials = {"crash": _crashing(replace(base, client_timeout_ms=config["client_timeout_ms"]), at_s, after_s)}
            if scenario.method > 1:
                probed_s = min(MAX_AFTER_S, outage_s + 1)
                trials[_OTHER_SITES] = _probing(base, 0.0, at_s, probed_s)
                trials[_CONTENDED] = _probing(base, 100.0, at_s, probed_s)
            for name, settings in trials.items():
                rate = settings.workload.rate or len(setup.client_sites) * CLIENTS / TYPICAL_LATENCY_S
                key = f"{name}-{entry.label}-seed{seed}"
                runs.append(Run(key, "crash", entry.label, seed, None, settings, rate * settings.duration_s))
    return runs


def _crashing(settings: Settings, at_s: float, after_s: float) -> Settings:
    crash = Crash(target="leader", at=time_text(round(at_s * NS_PER_S)))
    return replace(settings, faults=(crash,), duration_s=at_s + after_s, drain_s=1.0)


def _probing(base: Settings, conflict: float, at_s: float, after_s: float) -> Settings:
    """Return the settings of a probe trial. Clients that only knew the leader could not probe a surviving replica."""
    workload = Workload(rate=_PROBE_RATE * len(base.geography.clients), conflict=conflict, size=base.workload.size)
    route = "nearest" if base.route == "leader" else base.route
    settings = replace(base, workload=workload, trace=None, route=route, client_timeout_ms=_NEVER_MS)
    return _crashing(settings, _during_a_write_s(settings, at_s), after_s)


def _during_a_write_s(settings: Settings, at_s: float) -> float:
    """Return a time soon after ``at_s`` at which the leader has proposed a local write, but not committed it.

    A leaderless protocol has to recover only such writes. At a random time, the probe rate would decide if one exists.
    """
    geography, leader = settings.geography, settings.first_leader
    own = [site for site in range(len(geography.clients)) if geography.contacts(site)[0] == leader]
    if leader is None or not own:
        return at_s
    place, delay_ns = geography.replicas[leader], geography.one_way_ns
    due = arrivals_ns(_PROBE_RATE, settings.seed, own[0], round(settings.warmup_s * NS_PER_S) // 2)
    arrival_ns = next(ns for ns in due if ns >= at_s * NS_PER_S) + delay_ns[geography.clients[own[0]]][place]
    first_reply_ns = min(2 * delay_ns[place][other] for other in geography.replicas if other != place)
    return (arrival_ns + first_reply_ns) / NS_PER_S + settings.profile.fsync_ms / 1000


class _Observed(NamedTuple):
    """Implements ``ObservedRun`` for a stored result."""

    settings: Settings
    fault_log: list[Injected]
    suspicions: list[tuple[int, int]]
    elections: list[tuple[int, int]]

    @classmethod
    def of(cls, run: Run, numbers: Numbers) -> _Observed:
        return cls(run.settings, numbers.faults, numbers.suspicions, numbers.elections)


def recoveries(
    setup: Setup, runs: Sequence[Run], results: Mapping[str, Result], parts: Checkpoints[Result]
) -> Iterator[tuple[str, int, str, float]]:
    """Yield the protocol, seed, name in ``RECOVERIES`` and value of each finished trial that has such clients."""
    sites, geography = setup.client_sites, setup.geography
    nearest = {site: setup.sites[geography.contacts(number)[0]] for number, site in enumerate(sites)}
    for run in runs:
        result, workload = results.get(run.key), run.settings.workload
        if result is None or result.violated:
            continue
        name = _CRASHED_SITE if not workload.rate else _CONTENDED if workload.conflict else _OTHER_SITES
        if (numbers := result.numbers) is None:  # the protocol raised an exception
            yield run.protocol, run.seed, name, math.inf
        elif impact := cost(_Observed.of(run, numbers), parts.table(run.key), sites):
            downtimes = {site: downtime_of(impact.outages[site]) for site in sites}
            found = recovery(downtimes, crashed_sites(nearest, numbers.faults[0].target))
            if (ms := found.other_sites_ms if workload.rate else found.crashed_site_ms) is not None:
                yield run.protocol, run.seed, name, ms


def write_crashes(setup: Setup, runs: Sequence[Run], results: Mapping[str, Result], parts: Checkpoints[Result]) -> None:
    """Write the tables of the finished trials, except those that violated a property.

    Downtime is infinite if the outage outlasted the trial or the protocol raised an exception.
    """
    import numpy as np

    rows: list[Row] = []
    timeline: dict[tuple[str, float], list[float]] = {}
    for run in runs:
        result = results.get(run.key)
        if result is None or result.violated or run.settings.workload.rate:
            continue
        if result.numbers is None:  # the protocol raised an exception, perhaps because it cannot handle a crash
            rows += [(run.protocol, run.seed, site, math.inf, None, None) for site in (*setup.client_sites, ALL)]
            continue
        table = parts.table(run.key)
        impact = cost(_Observed.of(run, result.numbers), table, setup.client_sites)
        if impact is None:
            continue
        for site, found in impact.outages.items():
            downtime_ms = math.inf if found.ongoing else found.unavailable_ms
            rows.append((run.protocol, run.seed, site, downtime_ms, found.before_ms, found.after_ms))
        crash_ns, window = impact.fault_ns, window_of(run.settings)
        edges = np.arange(-BEFORE_S, (window.end_ns - crash_ns) / NS_PER_S, BIN_S)
        counts, _ = np.histogram((column(table, "answered_ns") - crash_ns) / NS_PER_S, edges)
        for start_s, count in zip(edges.tolist(), counts.tolist(), strict=False):
            timeline.setdefault((run.protocol, start_s), []).append(count / BIN_S)
    write_csv(parts.folder / "crash.csv", CRASH, rows)
    means = ((*where, sum(rates) / len(rates)) for where, rates in timeline.items())
    write_csv(parts.folder / "crash_timeline.csv", CRASH_TIMELINE, means)
