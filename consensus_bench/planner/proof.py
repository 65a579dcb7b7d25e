"""Adds the results of simulations to a ranked plan."""

import math
from collections.abc import Sequence

import msgspec

from consensus_bench.lab.lab import Lab
from consensus_bench.measure.limits import Limit
from consensus_bench.planner.limits import with_verdicts
from consensus_bench.planner.ranking import Ranking
from consensus_bench.planner.request import PlanRequest
from consensus_bench.planner.results import NamedProtocols, Plan, Validation
from consensus_bench.planner.search import Demand, Deployment, Placement
from consensus_bench.planner.simulations.failures import simulated_failures, simulated_leader_crash, validate
from consensus_bench.planner.simulations.role_effects import role_effects
from consensus_bench.planner.simulations.scenarios import tune_timeouts
from consensus_bench.planner.simulations.steady_state import kind_shares, saved_scenario, steady_state
from consensus_bench.planner.simulations.system_downtime import Clients, system_downtimes, worst_region_loss
from consensus_bench.planner.simulations.traffic import monthly_traffic, traffic_of
from consensus_bench.planner.systems.settings import at_default
from consensus_bench.scenario.scenario import MIN_REPLICAS


def proven(lab: Lab, request: PlanRequest, ranking: Ranking) -> Plan:
    """Return the ranked plan with all that the request wants simulated."""
    given = request.given
    placement = ranking.placement
    plan = _with_role_effects(lab, request, placement, ranking.plan)
    if given.no_proof:
        return plan

    plan = _simulated(lab, plan, placement.demand, ranking.tuned)
    plan = _with_steady_state(lab, plan, placement, request.limits)
    plan = _with_named_protocols(lab, plan, request)
    plan = _with_systems(lab, plan)
    plan = _with_failures(lab, plan, placement.demand)
    if not given.rate or given.system == "cockroachdb":
        return plan
    month = monthly_traffic(lab, plan.topology, placement.demand, plan.advised, given.size, given.rate)
    return msgspec.structs.replace(plan, monthly_traffic=month)


def _with_role_effects(lab: Lab, request: PlanRequest, placement: Placement, ranked: Plan) -> Plan:
    if not (request.roles.witnesses or request.roles.learners):
        return ranked
    value_bytes = None if request.given.no_proof else request.given.size
    effects = list(role_effects(lab, placement, ranked.found.best[0], value_bytes))
    return msgspec.structs.replace(ranked, role_effects=effects)


def _simulated(lab: Lab, plan: Plan, demand: Demand, tuned: Deployment | None) -> Plan:
    """Add simulated latency, downtime and traffic to ``plan``, and the elections of ``tuned``."""
    topology = plan.topology
    rows = plan.rows
    current = [] if plan.today is None or len(plan.today.replicas) < MIN_REPLICAS else [plan.today]
    elections = None if tuned is None else tune_timeouts(lab, topology, demand, tuned)
    plan = msgspec.structs.replace(plan, elections=elections, timeouts=elections and elections.timeouts)
    validations = [_validated(lab, plan, demand, each) for each in rows + current]
    best = [next(row for row in rows if row.protocols == kind) for kind in dict.fromkeys(row.protocols for row in rows)]
    placements = [(set(row.replicas), row.leader) for row in best]
    best += [row for row in current if (set(row.replicas), row.leader) not in placements]
    traffic = [each for row in best for each in traffic_of(lab, topology, demand, row, plan.value_bytes)]
    return msgspec.structs.replace(plan, validations=validations, traffic=traffic)


def _validated(lab: Lab, plan: Plan, demand: Demand, deployment: Deployment) -> Validation:
    """A system's advised deployment gets all trials of ``_with_failures``, so that both give the same downtimes."""
    conditions = plan.conditions_of(deployment)
    has_failures = plan.own_settings is not None and deployment == plan.rows[0]
    return validate(
        lab,
        plan.topology,
        demand,
        deployment,
        conditions,
        plan.timeout_factor,
        plan.client_timeout_ms,
        only_median=not has_failures,
    )


def _with_named_protocols(lab: Lab, plan: Plan, request: PlanRequest) -> Plan:
    """Simulate the best deployment of each family of protocols that the user has named beside the system."""
    best = plan.named.found.choices(1)
    if not best:
        return plan
    topology = plan.topology
    demand = request.requested_demand
    placement = request.placement(topology, demand)
    validations = [_with_latencies(lab, plan, placement, each, _validated(lab, plan, demand, each)) for each in best]
    traffic = [each for row in best for each in traffic_of(lab, topology, demand, row, plan.value_bytes)]
    named = NamedProtocols(plan.named.found, list(zip(best, validations, strict=True)), traffic)
    return msgspec.structs.replace(plan, named=named)


def _with_steady_state(lab: Lab, plan: Plan, placement: Placement, limits: Sequence[Limit]) -> Plan:
    """Add the simulated latency of reads and of writes, and the simulated verdicts on ``limits``."""
    validations = [_with_latencies(lab, plan, placement, each, found, limits) for each, found in plan.shown if found]
    plan, violated = with_verdicts(plan, placement, lab)
    return msgspec.structs.replace(plan, validations=_with_violations(validations, violated))


def _with_systems(lab: Lab, plan: Plan) -> Plan:
    """Add each system's downtime after a leader crash, and the tail latency and worst region loss of the user's own."""
    if plan.led is None:
        return plan
    clients = Clients(plan.route, plan.client_timeout_ms)
    downtimes = system_downtimes(
        lab,
        plan.topology,
        plan.led,
        plan.settings,
        plan.profile,
        clients=clients,
    )
    plan = msgspec.structs.replace(plan, system_downtimes=downtimes)
    if (own := plan.own_settings) is None or own.downtime is None:
        return plan
    best = plan.rows[0]
    loss = worst_region_loss(lab, plan.topology, best, plan.conditions_of(best), own.downtime, clients)
    validations = _with_violations(plan.validations, loss[1].violated if loss[1] else ())
    return msgspec.structs.replace(plan, region_loss=loss, p99_ms=validations[0].p99_ms, validations=validations)


def _with_failures(lab: Lab, plan: Plan, demand: Demand) -> Plan:
    """Add what each failure costs the users of the system, at the recommended settings and at its default."""
    own = plan.own_settings
    if own is None:
        return _with_users_downtime(lab, plan, demand)
    if not own.protocol:
        return plan
    conditions = plan.conditions_of(plan.rows[0])
    plan = msgspec.structs.replace(plan, failures=simulated_failures(lab, plan, demand, conditions))

    default = at_default(own)
    if default.election_timeout_ms == own.election_timeout_ms:
        return plan
    failures = simulated_failures(lab, plan, demand, conditions._replace(system=default))
    return msgspec.structs.replace(plan, failures_at_default=failures)


def _with_users_downtime(lab: Lab, plan: Plan, demand: Demand) -> Plan:
    downtimes = {}
    for each in plan.settings:
        if each.downtime is not None:
            crash = simulated_leader_crash(lab, plan, demand, each)
            violated = tuple(sorted({*each.downtime.violated, *crash.violated}))
            downtimes[each.system] = msgspec.structs.replace(each.downtime, users=crash, violated=violated)
    return msgspec.structs.replace(plan, system_downtimes=downtimes)


def _with_violations(validations: Sequence[Validation], violated: Sequence[str]) -> list[Validation]:
    first, *others = validations
    return [msgspec.structs.replace(first, violated=(*first.violated, *violated)), *others]


def _with_latencies(
    lab: Lab,
    plan: Plan,
    placement: Placement,
    deployment: Deployment,
    validation: Validation,
    limits: Sequence[Limit] = (),
) -> Validation:
    """Take all latencies of ``deployment`` from one run of its scenario."""
    demand = placement.demand
    state = steady_state(lab, placement, deployment, **saved_scenario(plan, demand, deployment, limits))
    mean_ms = state.mean_ms("", demand.users)
    return msgspec.structs.replace(
        validation,
        mean_ms=math.inf if mean_ms is None else mean_ms,
        read_ms=state.mean_ms("read", demand.users),
        write_ms=state.mean_ms("write", demand.users),
        p99_ms={kind: state.p99_ms(kind, demand.users) for kind in kind_shares(demand)},
        violated=(*validation.violated, *state.violated),
    )
