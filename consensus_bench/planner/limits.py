"""Judges a plan's advice by its limits, and the best deployment of the other protocol family where that matters."""

from collections.abc import Mapping
from typing import Any

from msgspec.structs import replace

from consensus_bench.folder.etcd_database import ETCD_PRESET, database_pauses_ms, with_database
from consensus_bench.lab.lab import Lab
from consensus_bench.planner.results import Plan
from consensus_bench.planner.search import Deployment, Placement
from consensus_bench.planner.simulations.steady_state import closed_form_verdicts, saved_scenario, simulated_verdicts
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import main_settings
from consensus_bench.scenario.scenario import make_scenario


def with_verdicts(plan: Plan, placement: Placement, lab: Lab | None = None) -> tuple[Plan, list[str]]:
    """Return ``plan`` with the verdicts on its ``given_limits``, and the properties that their simulations violated.

    Without a ``lab``, only the closed forms are judged.
    """
    if not plan.given_limits:
        return plan, []
    plan = replace(plan, calculated_limits=[], simulated_limits=[])
    plan, violated = _also_judged(plan, placement, plan.advised, lab)

    for rival in _rivals(plan):
        plan, also_violated = _also_judged(plan, placement, rival, lab)
        violated += also_violated
    return plan, violated


def _rivals(plan: Plan) -> list[Deployment]:
    """Return the other family's best if it ranks first, if a limit names it, or if the advice misses a limit."""
    misses = any(each.verdict == "exceeded" for each in plan.deciding_limits)
    named = {each.protocol for each in plan.given_limits}
    others = [each for each in plan.found.choices(1) if each != plan.advised]
    return [each for each in others if misses or each == plan.rows[0] or named & {*each.protocols}]


def _also_judged(plan: Plan, placement: Placement, deployment: Deployment, lab: Lab | None) -> tuple[Plan, list[str]]:
    limits = plan.given_limits
    scenario = saved_scenario(plan, placement.demand, deployment, limits)
    calculated = closed_form_verdicts(placement, deployment, limits)
    simulated, violated = simulated_verdicts(lab, placement, deployment, limits, **scenario) if lab else ([], [])

    pauses_ms = _pauses_ms(scenario) if ETCD_PRESET in deployment.protocols else {}
    calculated = [*plan.calculated_limits, *(with_database(each, pauses_ms) for each in calculated)]
    simulated = [*plan.simulated_limits, *(with_database(each, pauses_ms) for each in simulated)]
    return replace(plan, calculated_limits=calculated, simulated_limits=simulated), violated


def _pauses_ms(scenario: Mapping[str, Any]) -> dict[str, float]:
    setup = prepare(make_scenario(scenario))
    return database_pauses_ms((entry.label, main_settings(setup, entry, 1)) for entry in setup.entries)
