"""Chooses what a user leaves open: the load, the runs' length, the samples of quiet sites, and which presets batch.

The choices follow from the scenario alone. A study's row thus gets those of its command with the same settings.
"""

import math
from collections.abc import Collection, Mapping
from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from consensus_bench.contract import ConfigError
from consensus_bench.contract.text import joined
from consensus_bench.inputs.notices import print_note
from consensus_bench.measure.metrics.latency import NS_PER_S
from consensus_bench.measure.rates import leader_capacity
from consensus_bench.scenario.fields import Given
from consensus_bench.scenario.given import merged
from consensus_bench.scenario.resolve import Outline, Setup, outline_of, prepare
from consensus_bench.scenario.run_lengths import chosen_lengths, operations_for_limits, samples_for_quiet_sites
from consensus_bench.scenario.saturated_presets import saturated_presets
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.simulation.faults.parsing import fault_line
from consensus_bench.simulation.workload import Workload

RATES: Final = (400.0, 100.0, 25.0, 6.0, 1.5, 0.4)
"""Few steps, so that a small change of the machines or values seldom changes the rate."""
UTILIZATION: Final = 0.3
_NO_LEVELS: Final[tuple[object, ...]] = ("auto", [], ())


class Choices(NamedTuple):
    """Settings to merge into the given ones."""

    usual: dict[str, Any]
    for_limits: dict[str, Any]
    """What limits raise further."""


def set_up(kind: type[Scenario], given: Given, where: str = "") -> Setup:
    """Complete and resolve the ``given`` settings. ``where`` prefixes error messages."""
    scenario, outline = _completed(kind, given, where)
    try:
        return prepare(scenario, where, cluster=outline.cluster)
    except ConfigError as error:  # quote each fault as it was typed, without the defaults that it has gained
        for typed, fault in zip(given.values.get("faults", ()), scenario.faults, strict=False):
            if isinstance(typed, str):
                error.args = (str(error).replace(f"'{fault_line(fault)}'", f"'{typed}'"),)
        raise


def completed[S: Scenario](kind: type[S], given: Given, where: str = "") -> S:
    """Return the scenario that a command runs with the ``given`` settings, before it is resolved."""
    return _completed(kind, given, where)[0]


def _completed[S: Scenario](kind: type[S], given: Given, where: str) -> tuple[S, Outline]:
    stated = kind.with_implied(given.settings)
    draft = kind.of(stated, where)
    outline = outline_of(draft, where)
    usual, for_limits = choices(draft, given.settings, outline)
    scenario = kind.of(merged(stated, usual | for_limits), where)
    if scenario.limits and scenario.separate_faults and given.values.keys().isdisjoint(("seed", "seeds")):
        for_limits["seeds"] = len(scenario.seeds)  # a limit gets all trials
    return replace(scenario, given=replace(given, for_limits=for_limits)), outline


def raised_by_limits(scenario: Scenario) -> Collection[str]:
    """Name the settings of a completed ``scenario`` that its limits have raised."""
    return scenario.given.for_limits.keys() if scenario.given else ()


def note_raised(keys: Collection[str]) -> None:
    """Say that the run of a saved scenario is no repeat, if limits have raised any ``keys``."""
    if keys:
        names = joined(sorted(keys))
        print_note(f"the limits need more samples and raise {names}, so the values can differ from the saved run's")


def with_default_load(kind: type[Scenario], given: Mapping[str, Any], where: str = "") -> dict[str, Any]:
    """Add only the default rate to the ``given`` settings, for runs whose lengths follow other rules."""
    scenario = kind.of(given, where)
    usual, _ = choices(scenario, given, outline_of(scenario, where))
    return merged(given, {"workload": usual["workload"]}) if "workload" in usual else dict(given)


def choices(scenario: Scenario, given: Mapping[str, Any], outline: Outline) -> Choices:
    """Choose the settings of ``scenario`` that are not ``given``."""
    _require_shared_keys_chosen(scenario, given)
    usual: dict[str, Any] = {}
    if not scenario.states_load(given):
        rate = chosen_rate(scenario, outline)
        usual["workload"] = {"rate": rate}
        scenario = replace(scenario, workload=replace(scenario.workload, rate=rate, think_ms=0.0))
    elif "saturated_presets" not in given and (saturated := saturated_presets(scenario, outline)):
        usual["saturated_presets"] = saturated

    usual |= _sizes(replace(scenario, limits=()), given, outline)
    needed = _sizes(scenario, given, outline) if scenario.limits else {}
    return Choices(usual, {key: value for key, value in needed.items() if value != usual.get(key)})


def _require_shared_keys_chosen(scenario: Scenario, given: Mapping[str, Any]) -> None:
    """Refuse several keys under the default workload. Whether they are shared decides the winner, so it is not chosen
    for the user."""
    workload = given.get("workload", {})
    is_chosen = isinstance(workload, str) or workload.keys() & {"preset", "keys", "conflict"}
    if scenario.workload.key_count > 1 and not (is_chosen or given.get("conflict_levels", "auto") not in _NO_LEVELS):
        raise ConfigError(
            f"--keys-per-command {scenario.workload.key_count}: choose whether the keys are shared, which decides the "
            "result: add --workload zipf to share all of them, or --conflict PERCENT to share only one hot key"
        )


def _sizes(scenario: Scenario, given: Mapping[str, Any], outline: Outline) -> dict[str, Any]:
    lengths = chosen_lengths(scenario, given, outline, operations_for_limits(scenario, outline))
    if "least_samples" in given:
        return lengths
    return lengths | samples_for_quiet_sites(scenario, outline, lengths)


def chosen_rate(scenario: Scenario, outline: Outline) -> float:
    """Return the rate that the command of ``scenario`` chooses if no load is given."""
    return default_rate(outline, scenario.workload, scenario.highest_default_rate)


def default_rate(cluster: Outline | Setup, workload: Workload, highest: float) -> float:
    """Return the highest of ``RATES``, up to ``highest``, that leaves a plain leader far from saturation.

    It depends only on the workload and the machines. A rate that followed the protocols would give a slower protocol an
    easier test, and let a third protocol change the winner between two others.
    """
    easy = min(highest, UTILIZATION * plain_capacity(cluster, workload))
    return next((rate for rate in RATES if rate <= easy), RATES[-1])


def plain_capacity(cluster: Outline | Setup, workload: Workload) -> float:
    """Return the ops/s of ``workload`` that the slowest machine sustains as a leader, within its TCP window."""
    machines = [cluster.profile.at(site) for site in cluster.sites]
    capacities = [
        leader_capacity(machine, len(machines), workload.size_per_key, workload.key_count) for machine in machines
    ]

    rtt_s = 2 * max(map(max, cluster.geography.one_way_ns)) / NS_PER_S
    if workload.size and rtt_s:
        capacities += [machine.window_bytes() / (workload.payload * rtt_s) for machine in machines]
    return min(capacity or math.inf for capacity in capacities)
