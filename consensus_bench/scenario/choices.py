"""Chooses what a user leaves open: the load, the length of the runs, and the samples of quiet sites.

The choices follow from the scenario alone. A command and a study's row with the same settings thus get the same.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple, TypeVar

from msgspec.structs import replace

from consensus_bench.inputs.latency.loading import load_topology
from consensus_bench.scenario.default_rate import default_rate
from consensus_bench.scenario.given import Given, merged
from consensus_bench.scenario.quiet_sites import operations_for_limits, samples_for_quiet_sites
from consensus_bench.scenario.resolve import Outline, outline_of
from consensus_bench.scenario.run_lengths import chosen_lengths
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.topology import Topology

_S = TypeVar("_S", bound=Scenario)


class Choices(NamedTuple):
    """Settings to merge into the given ones."""

    usual: dict[str, Any]
    for_limits: dict[str, Any]
    """What limits raise further."""


def completed(kind: type[_S], given: Given, where: str = "") -> _S:
    """Return the scenario that a command runs with the ``given`` settings."""
    stated = kind.with_implied(given.settings)
    usual, for_limits = choices(kind.of(stated, where), given.settings, where)
    scenario = kind.of(merged(stated, usual | for_limits), where)
    if scenario.limits and scenario.separate_faults and given.values.keys().isdisjoint(("seed", "seeds")):
        for_limits["seeds"] = len(scenario.seeds)  # a limit gets all trials
    return replace(scenario, given=replace(given, for_limits=for_limits))


def with_default_load(kind: type[Scenario], given: Mapping[str, Any], where: str = "") -> dict[str, Any]:
    """Add only the default rate to the ``given`` settings, for runs whose lengths follow other rules."""
    usual, _ = choices(kind.of(given, where), given, where)
    return merged(given, {"workload": usual["workload"]}) if "workload" in usual else dict(given)


def choices(
    scenario: Scenario, given: Mapping[str, Any], where: str = "", load: Callable[..., Topology] = load_topology
) -> Choices:
    """Choose the settings of ``scenario`` that are not ``given``. ``where`` prefixes error messages."""
    outline = outline_of(scenario, where, load)
    usual: dict[str, Any] = {}
    if not scenario.states_load(given):
        rate = default_rate(outline, scenario.workload.size, scenario.highest_default_rate)
        usual["workload"] = {"rate": rate}
        scenario = replace(scenario, workload=replace(scenario.workload, rate=rate, think_ms=0.0))

    usual |= _sizes(replace(scenario, limits=()), given, outline)
    needed = _sizes(scenario, given, outline) if scenario.limits else {}
    return Choices(usual, {key: value for key, value in needed.items() if value != usual.get(key)})


def _sizes(scenario: Scenario, given: Mapping[str, Any], outline: Outline) -> dict[str, Any]:
    lengths = chosen_lengths(scenario, given, outline, operations_for_limits(scenario, outline))
    if "least_samples" in given:
        return lengths
    return lengths | samples_for_quiet_sites(scenario, outline, lengths)
