"""Builds the manifest of a comparison."""

from __future__ import annotations

from typing import Any

import msgspec

from consensus_bench.experiments.comparison.deviations import derived, derived_by_search, find_deviations
from consensus_bench.experiments.comparison.leader_crash import crash_config, metric_of
from consensus_bench.experiments.comparison.published_order import with_published_order
from consensus_bench.experiments.comparison.schedule import Schedule
from consensus_bench.experiments.config.command_line import command_line
from consensus_bench.experiments.config.ignored import for_manifest
from consensus_bench.experiments.config.resolve import Setup
from consensus_bench.experiments.config.run_list import Run
from consensus_bench.experiments.metrics.treatment import faults_before_load
from consensus_bench.experiments.runs.manifest import manifest_of
from consensus_bench.experiments.runs.measure import Result
from consensus_bench.experiments.runs.typed_manifest import Deviation
from consensus_bench.experiments.throughput.findings import Findings
from consensus_bench.inputs.notices import with_facts


def comparison_manifest(
    schedule: Schedule, runs: list[Run], results: dict[str, Result], findings: list[Findings]
) -> dict[str, Any]:
    """Describe the finished runs. ``runs`` are those with the scenario's own setup."""
    manifest = _outcomes(schedule, runs, results)
    if differences := _deviations(schedule, findings):
        manifest["deviations"] = msgspec.to_builtins(differences)
    return manifest


def early_faults(runs: list[Run]) -> list[str]:
    """Return the warnings about faults that start before the load."""
    return faults_before_load(next(run.settings for run in runs if run.purpose == "main"))


def _outcomes(schedule: Schedule, runs: list[Run], results: dict[str, Result]) -> dict[str, Any]:
    setup = schedule.setup
    manifest = {
        **manifest_of(setup, runs, results, command_line),
        "crash": crash_config(setup),
        "sweeps_own_load": True,
        "crashed_share": min(_crashed_share(setup.for_protocol(entry.label)) for entry in setup.entries),
        "seeds": list(dict.fromkeys(run.seed for run in runs if run.purpose == "main")),
    }
    stored = with_facts(manifest.get("ignored_settings", ()), manifest.get("warning_facts", {}))
    manifest |= for_manifest([*stored, *early_faults(runs)])
    if setup.scenario.faults:
        for run in runs:
            if run.purpose == "main" and run.key in results and (numbers := results[run.key].numbers):
                manifest.setdefault("not_injected", {})[run.protocol] = numbers.diagnosis.not_injected

    others = [(with_published_order(setup), schedule.published)]
    others += [(alternative.setup, alternative.runs) for alternative in schedule.alternatives]
    others += [(each.setup, [*each.runs]) for each in (*schedule.rotated, *schedule.free_fsyncs)]
    for other_setup, other_runs in others:  # their replay commands need their own settings
        more = manifest_of(other_setup, other_runs, results, command_line)
        manifest |= {name: manifest[name] + more[name] for name in ("violations", "undecided")}
    return manifest


def _crashed_share(setup: Setup) -> float:
    """Return the share of the users whose nearest replica is the leader's, or 0 if an election decides that."""
    nearest = (setup.geography.contacts(site)[0] for site in range(len(setup.shares)))
    shares = [share for share, replica in zip(setup.shares, nearest, strict=True) if replica == setup.settled_leader]
    return sum(shares) / sum(setup.shares)


def _deviations(schedule: Schedule, findings: list[Findings]) -> list[Deviation]:
    """Compare every other run with the main ones. A run that nothing here names is known by its purpose."""
    others = derived("published", schedule.published)
    for alternative in schedule.alternatives:
        others += derived(alternative.name, alternative.runs)
    for control in (*schedule.rotated, *schedule.free_fsyncs):
        others += derived(control.workload, control.runs)
    for run in schedule.crashes.runs:
        others += derived(metric_of(run), [run])
    for found in findings:
        others += derived_by_search(found)

    named = {each.run.key for each in others}
    for run in schedule.all_runs():
        if run.purpose != "main" and run.key not in named:
            others += derived(run.purpose, [run])
    return find_deviations(schedule.main_runs, others)
