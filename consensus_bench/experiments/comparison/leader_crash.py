"""Plans the short failover trials at low load with which ``compare`` measures a leader crash, and writes their tables.

They are measured by ``failover.trial.cost``, like the trials of the ``failover`` command.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from consensus_bench.experiments.config.resolve import Setup
from consensus_bench.experiments.config.run_list import TYPICAL_LATENCY_S, Run, run_settings
from consensus_bench.experiments.config.scenario import Scenario
from consensus_bench.experiments.failover.scenario import Failover
from consensus_bench.experiments.failover.trial import cost, fault_delay_ms
from consensus_bench.experiments.metrics.intervals import more_seeds
from consensus_bench.experiments.metrics.latency import NS_PER_MS, NS_PER_S, column
from consensus_bench.experiments.runs.checkpoints import Checkpoints
from consensus_bench.experiments.runs.measure import Result, window_of
from consensus_bench.experiments.runs.tables import ALL, Row, write_csv
from consensus_bench.simulation.faults.effects import Injected
from consensus_bench.simulation.faults.kinds import Crash
from consensus_bench.simulation.faults.times import time_text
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


def crash_settings(scenario: Scenario) -> dict[str, Any] | None:
    """Return the trials' settings for the manifest, or None unless ``load_rates`` is "auto", which enables the trials.

    The client timeout is the scenario's, unless that equals the default of ``compare``. In that case, the default of
    ``failover`` is used.
    """
    if scenario.load_rates != "auto":
        return None
    is_default = scenario.client_timeout_ms == Scenario().client_timeout_ms
    timeout_ms = (Failover() if is_default else scenario).client_timeout_ms
    return {"trials": TRIALS_PER_SEED * len(scenario.seeds), "clients": CLIENTS, "client_timeout_ms": timeout_ms}


def crash_runs(setup: Setup) -> list[Run]:
    """Plan the trials. Each continues after the crash for long enough to cover two elections and a client timeout, but
    for at most ``MAX_AFTER_S``."""
    scenario, config = setup.scenario, crash_settings(setup.scenario)
    if config is None:
        return []
    rtt_ms = 2 * max(map(max, setup.geography.one_way_ns)) / NS_PER_MS
    workload = replace(scenario.workload, rate=0.0, clients=CLIENTS, think_ms=max(0.0, MIN_CYCLE_MS - rtt_ms))
    runs = []
    for entry in setup.entries:
        options = entry.all_options(len(setup.sites))
        elections_s = 2 * (options.election_timeout_ms[1] + rtt_ms) / 1000
        warmup_s = max(0.5, 2 * rtt_ms / 1000) + (elections_s if setup.first_leader is None else 0)
        after_s = min(MAX_AFTER_S, elections_s + config["client_timeout_ms"] / 1000 + 1)
        for seed in more_seeds(scenario.seeds, config["trials"]):
            at_s = warmup_s + BEFORE_S + fault_delay_ms(seed, options.cycle_ms()) / 1000
            settings = replace(
                run_settings(setup, entry, seed, workload, at_s + after_s, warmup_s),
                faults=(Crash(target="leader", at=time_text(round(at_s * NS_PER_S))),),
                client_timeout_ms=config["client_timeout_ms"],
                drain_s=1.0,
            )
            weight = len(setup.client_sites) * CLIENTS / TYPICAL_LATENCY_S * settings.duration_s
            runs.append(Run(f"crash-{entry.label}-seed{seed}", "crash", entry.label, seed, None, settings, weight))
    return runs


class _Observed(NamedTuple):
    """Implements ``ObservedRun`` for a stored result."""

    settings: Settings
    fault_log: list[Injected]
    suspicions: list[tuple[int, int]]
    elections: list[tuple[int, int]]


def write_crashes(setup: Setup, runs: Sequence[Run], results: Mapping[str, Result], parts: Checkpoints[Result]) -> None:
    """Write the tables of the finished trials, except those that violated a property.

    Downtime is infinite if the outage outlasted the trial or the protocol raised an exception.
    """
    import numpy as np

    rows: list[Row] = []
    timeline: dict[tuple[str, float], list[float]] = {}
    for run in runs:
        result = results.get(run.key)
        if result is None or result.violated:
            continue
        if result.numbers is None:  # the protocol raised an exception, perhaps because it cannot handle a crash
            rows += [(run.protocol, run.seed, site, math.inf, None, None) for site in (*setup.client_sites, ALL)]
            continue
        numbers, table = result.numbers, parts.table(run.key)
        observed = _Observed(run.settings, numbers.faults, numbers.suspicions, numbers.elections)
        impact = cost(observed, table, setup.client_sites)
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
