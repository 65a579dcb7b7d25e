"""Adds the results of simulations to a ranked plan. Only a limit has any but the advised deployment simulated."""

import math
from collections.abc import Sequence

import msgspec

from consensus_bench.lab.lab import Lab
from consensus_bench.measure.limits import Limit
from consensus_bench.planner.limits import with_verdicts
from consensus_bench.planner.ranking import Ranking
from consensus_bench.planner.request import PlanRequest
from consensus_bench.planner.results import NOTICEABLE_WAIT_MS, Plan, Validation
from consensus_bench.planner.search import Demand, Deployment, Placement
from consensus_bench.planner.simulations.failures import simulated_failures, with_next_latencies
from consensus_bench.planner.simulations.role_effects import role_effects
from consensus_bench.planner.simulations.scenarios import tune_timeouts
from consensus_bench.planner.simulations.steady_state import kind_shares, saved_scenario, steady_state
from consensus_bench.planner.simulations.traffic import monthly_traffic, traffic_of
from consensus_bench.planner.systems.settings import at_default
from consensus_bench.scenario.given import merged


def proven(lab: Lab, request: PlanRequest, ranking: Ranking) -> Plan:
    """Return the ranked plan with all that the request wants simulated."""
    given = request.given
    placement = ranking.placement
    plan = _with_role_effects(lab, request, placement, ranking.plan)
    if given.no_proof:
        return plan

    plan = _with_timeouts(lab, plan, placement.demand, ranking.tuned)
    plan = _with_steady_state(lab, plan, placement, request.limits)
    plan = _with_failures(lab, plan, placement.demand)
    return _with_traffic(lab, plan, placement.demand, given.rate)


def _with_role_effects(lab: Lab, request: PlanRequest, placement: Placement, ranked: Plan) -> Plan:
    if not (request.roles.witnesses or request.roles.learners):
        return ranked
    value_bytes = None if request.given.no_proof else request.given.size
    effects = list(role_effects(lab, placement, ranked.found.best[0], value_bytes))
    return msgspec.structs.replace(ranked, role_effects=effects)


def _with_timeouts(lab: Lab, plan: Plan, demand: Demand, tuned: Deployment | None) -> Plan:
    if tuned is None:
        return plan
    elections = tune_timeouts(lab, plan.topology, demand, tuned)
    return msgspec.structs.replace(plan, elections=elections, timeouts=elections.timeouts)


def _with_steady_state(lab: Lab, plan: Plan, placement: Placement, limits: Sequence[Limit]) -> Plan:
    """Take all latencies from one run of the advised deployment's scenario, and add the verdicts on ``limits``."""
    demand = placement.demand
    scenario = saved_scenario(plan, demand, plan.advised, limits)
    state = steady_state(lab, placement, plan.advised, **scenario)
    plan, violated = with_verdicts(plan, placement, lab)
    mean_ms = state.mean_ms("", demand.users)
    validation = Validation(
        mean_ms=math.inf if mean_ms is None else mean_ms,
        violated=(*state.violated, *violated),
        read_ms=state.mean_ms("read", demand.users),
        write_ms=state.mean_ms("write", demand.users),
        p99_ms={kind: state.p99_ms(kind, demand.users) for kind in kind_shares(demand)},
    )
    if _may_wait_for_calls(plan, validation.write_ms):
        unlimited = merged(scenario, {"options": {plan.advised.main_protocol: {"max_inflight": 0}}})
        control = steady_state(lab, placement, plan.advised, **unlimited)
        validation = msgspec.structs.replace(
            validation,
            violated=(*validation.violated, *control.violated),
            unlimited_write_ms=control.mean_ms("write", demand.users),
        )
    return msgspec.structs.replace(plan, validation=validation)


def _may_wait_for_calls(plan: Plan, write_ms: float | None) -> bool:
    """hashicorp/raft has two calls in flight to a follower, so a write waits for a part of a round trip."""
    network_ms = plan.advised.write_ms
    if plan.advised.main_protocol != "raft-hashicorp" or not plan.shows_each_failure or not (write_ms and network_ms):
        return False
    return network_ms + NOTICEABLE_WAIT_MS < write_ms < math.inf


def _with_failures(lab: Lab, plan: Plan, demand: Demand) -> Plan:
    """Add what the failures that the answer shows cost the users, under the settings that it prints."""
    system = plan.main_settings
    has_downtime = bool(system.protocol) if system else plan.shows_each_failure
    if not has_downtime:
        return plan
    failures = simulated_failures(lab, plan, demand, system)
    if system is None or not plan.system:
        return msgspec.structs.replace(plan, failures=failures)

    plan = msgspec.structs.replace(plan, failures=[with_next_latencies(lab, plan, demand, each) for each in failures])
    default = at_default(system)
    if default.election_timeout_ms == system.election_timeout_ms:
        return plan
    return msgspec.structs.replace(plan, failures_at_default=simulated_failures(lab, plan, demand, default))


def _with_traffic(lab: Lab, plan: Plan, demand: Demand, rate: float | None) -> Plan:
    """Add the traffic per write, and that of a month if the user has given a ``rate``."""
    size = plan.value_bytes
    plan = msgspec.structs.replace(plan, traffic=traffic_of(lab, plan.topology, demand, plan.advised, size))
    if not rate or plan.system == "cockroachdb":
        return plan
    month = monthly_traffic(lab, plan.topology, demand, plan.advised, size, rate)
    return msgspec.structs.replace(plan, monthly_traffic=month)
