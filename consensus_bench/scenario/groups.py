"""Adapts a resolved scenario to the protocols that have groups (docs/groups.md)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import msgspec

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.notices import warn_once
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.simulation.groups.layout import Layout
from consensus_bench.simulation.network import Geography
from consensus_bench.simulation.workload import OPEN_LOOP_PRIVATE_KEYS


def with_groups(scenario: Scenario, geography: Geography, grouped: Sequence[Any]) -> tuple[Scenario, Geography]:
    """Check the options of the protocols with groups, and give all protocols the keys and faults that suit those.

    One private key would tie a closed-loop client to one group. The clients of nearby groups would then complete more
    operations, and bias the mean. A nemesis must leave every group a majority.
    """
    if grouped and (geography.witnesses or geography.learners):
        raise ConfigError("witnesses and learners cannot be combined with groups")
    for options in grouped:
        Layout(geography, options, None)  # raises ConfigError if the groups cannot be placed

    workload = scenario.workload
    if workload.locality is not msgspec.UNSET and 0 < workload.locality <= 1:
        given = f"{workload.locality:g}"
        meant = f"{100 * workload.locality:g}"
        warn_once(f"--locality is a percentage, so {given} means {given} %; for {meant} %, write --locality {meant}")

    is_pinned = workload.keys == "conflict" and workload.private_keys is msgspec.UNSET
    if is_pinned and workload.locality is msgspec.UNSET and any(options.groups > 1 for options in grouped):
        workload = msgspec.structs.replace(workload, private_keys=OPEN_LOOP_PRIVATE_KEYS)
        scenario = msgspec.structs.replace(scenario, workload=workload)

    if scenario.nemesis is not None:
        smallest = min((options.group_size for options in grouped if options.group_size), default=0)
        geography = msgspec.structs.replace(geography, group_size=smallest)
    return scenario, geography
