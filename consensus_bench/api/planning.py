"""``plan``: choose the regions for the replicas and the leader."""

from __future__ import annotations

import json
import math
import sys
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Unpack

import msgspec

from consensus_bench.api import plan_inputs as inputs
from consensus_bench.api.keywords import configured, expands
from consensus_bench.api.progress import progress_or_default
from consensus_bench.api.settings import PlanSettings
from consensus_bench.contract.errors import ConfigError
from consensus_bench.contract.output import check_output, images, writing
from consensus_bench.contract.phases import phase
from consensus_bench.experiments.config._contradictions import warn_of_contradictions, with_lower_rtts
from consensus_bench.experiments.config.ignored import ignored_fields, warn_of
from consensus_bench.experiments.config.profile_tables import _with_measurement
from consensus_bench.experiments.config.scenario import MIN_REPLICAS, merged, scenario_toml
from consensus_bench.experiments.placement.results import _DEFAULT_RATE, Plan, Validation
from consensus_bench.experiments.placement.role_effects import role_effects
from consensus_bench.experiments.placement.settings import Planning
from consensus_bench.experiments.placement.simulate import scenario_of, tune_timeouts, validate
from consensus_bench.experiments.placement.steady_state import (
    _TAIL_SECONDS,
    _tail_latency,
    closed_form_verdicts,
    latency_limit,
    simulated_verdicts,
    steady_state,
)
from consensus_bench.experiments.placement.system_downtime import _worst_region_loss, system_downtimes
from consensus_bench.experiments.placement.system_settings import _SYSTEMS
from consensus_bench.experiments.placement.timeouts import max_rtt_for, timeouts_for
from consensus_bench.experiments.placement.traffic import _monthly_traffic, traffic_of
from consensus_bench.experiments.runs.limits import Limit, LimitVerdict, _warn_of_short_tails
from consensus_bench.experiments.runs.pool import reusing_workers
from consensus_bench.experiments.runs.runner import Progress, cores
from consensus_bench.report.common.folder import Analysis, Charts
from consensus_bench.report.common.page import Section, collapsed, section_html
from consensus_bench.report.common.style import displayable, svg
from consensus_bench.report.placement import text
from consensus_bench.report.placement._system import system_sections
from consensus_bench.report.placement.answer import _advice
from consensus_bench.report.placement.interactive_map import _draw_map, draw_plan, plan_figure, write_planner
from consensus_bench.report.placement.names import deployment_name
from consensus_bench.topology import load_topology
from consensus_bench.topology.geography import _too_close
from consensus_bench.topology.matrix import ZONE_RTT_MS
from consensus_bench.topology.placement import LEADER_BASED, LEADERLESS, Demand, Deployment, Placement, Search
from consensus_bench.topology.prices import load_prices

if TYPE_CHECKING:
    from matplotlib.figure import Figure
    from pandas import DataFrame

RAFT_PLAN: Final = "plan-raft.toml"
"""The scenario file of the best Raft deployment. It is written even if Raft is not among the compared protocols."""
_SYSTEM_PLANS: Final = {system: f"plan-{system}.toml" for system in _SYSTEMS}
_NO_ROLES_REASON: Final = "all its replicas vote and order commands, so it has no witnesses or learners"


class PlanResult(msgspec.Struct, Analysis, frozen=True):
    """The result of ``plan``. ``scores`` has the ranked deployments, and ``plot()`` maps the best one."""

    folder: Path
    """The folder with ``plan.toml``, ``plan.html`` and the map."""
    plan: Plan
    """The ranked deployments with their simulations, timeouts and traffic."""
    demand: Demand
    """The users and their mix of operations."""
    unmeasured: list[str]
    """Sites that were not candidates because round-trip times are missing."""

    @property
    def best(self) -> Deployment:
        """The recommended deployment."""
        return self.plan.found.best[0]

    @property
    def scenario(self) -> Path:
        """The scenario file of the recommended deployment, for ``compare`` and ``failover``."""
        return self.folder / _SYSTEM_PLANS.get(self.plan.system, "plan.toml")

    @property
    def violations(self) -> list[str]:
        """The properties that were violated in the simulations of the deployments."""
        by_deployment = [name for each in self.plan.validations for name in each.violated]
        by_system = [name for each in self.plan.system_downtimes.values() for name in each.violated]
        return list(dict.fromkeys(by_deployment + by_system))

    @property
    def ok(self) -> bool:
        """Whether no simulation violated a property."""
        return not self.violations

    @property
    def limits(self) -> tuple[LimitVerdict, ...]:
        """The verdict on each limit for each protocol of the recommended deployment. Limits do not affect ``ok``."""
        return tuple(self.plan.limits)

    @property
    def exit_status(self) -> int:
        """The command's exit status: 1 after a violation or an exceeded limit, 3 if a limit is inconclusive, else 0."""
        verdicts = {each.verdict for each in self.limits}
        return 1 if self.violations or "exceeded" in verdicts else 3 if "inconclusive" in verdicts else 0

    @property
    def deployments(self) -> DataFrame:
        """A row per protocol and deployment, best first."""
        import pandas as pd

        return pd.json_normalize(self.to_dict()["plans"])

    def to_dict(self) -> dict[str, Any]:
        """Return the data that ``--json`` prints."""
        return {**text.plan_as_data(self.plan), "folder": str(self.folder)}

    def figure(self) -> Figure:
        """Draw the recommended deployment on a world map."""
        figure = plan_figure(self.plan.topology, self.demand, self.best)
        if figure is None:
            raise ConfigError(f"{self.plan.topology.name}: cannot draw a map because no site has a known location")
        return displayable(figure)

    def _scores(self) -> DataFrame:
        import pandas as pd

        names = [deployment_name(self.plan, each) for each, _ in self.plan.shown]
        rows = [(each.mean_ms, each.worst_ms, each.after_ms) for each, _ in self.plan.shown]
        return pd.DataFrame(rows, pd.Index(names, name="deployment"), ["mean_ms", "worst_ms", "after_ms"])

    def _charts(self) -> Charts:
        draw = partial(_draw_map, topology=self.plan.topology, demand=self.demand, deployment=self.best)
        return {"map": draw} if any(self.plan.topology.locations) else {}

    def __repr__(self) -> str:
        return f"PlanResult in {self.folder}: {_advice(self.plan, self.plan.deployable_first[0])}"

    def _repr_html_(self) -> str:
        ranking, details = text.latency_section(self.plan), _sections(self.plan)
        figure = plan_figure(self.plan.topology, self.demand, first := self.plan.deployable_first[0])
        section = Section("plan", "", figures=[("map", "")], result=_advice(self.plan, first))
        section.headline = [msgspec.structs.replace(table, caption=ranking.title) for table in ranking.tables]
        section.tables = [collapsed(table, part.title) for part in details for table in part.tables]
        section.notes = [line for part in (ranking, *details) for line in part.text]
        return section_html(section, {"map": svg(figure)} if figure else {})


@expands(Planning)
def plan(
    users: Mapping[str, float] | Sequence[str] | None = None,
    *,
    progress: Progress | None = None,
    **settings: Unpack[PlanSettings],
) -> PlanResult:
    """Find the replica and leader placement with the lowest latency for ``users``.

    ``users`` lists the client sites, or maps each to its share of the load. Deployments are ranked by closed-form
    latency, and the best ones are then simulated unless ``no_proof`` is set. ``zone_rtt`` is in ms and ``outage`` in
    seconds. ``witnesses`` and ``learners`` list sites, or "best" for one that the search chooses.

    >>> result = consensus_bench.plan({"Frankfurt": 5, "Tokyo": 1}, protocols=["raft"], no_proof=True,
    ...                               candidates=["Frankfurt", "Dublin", "London", "Tokyo"])
    >>> result.best.leader
    'eu-central-1'
    """
    shares = dict(users.items()) if users is not None and hasattr(users, "items") else users  # may be a pandas Series
    return _plan({"users": shares, **settings}, progress, lambda _ranked: None)


def _plan(keywords: Mapping[str, Any], progress: Progress | None, on_ranked: Callable[[Plan], None]) -> PlanResult:
    """Call ``on_ranked`` with the ranking, before any simulation."""
    given = configured(Planning, keywords)
    profile, measurement = _with_measurement(given.profile)
    given = inputs._with_system(given, [name for name, value in keywords.items() if value is not None], measurement)
    matrix = load_topology(given.topology, ZONE_RTT_MS if given.zone_rtt_ms is None else given.zone_rtt_ms, given.table)
    demand = Demand(
        users=inputs.users(matrix, given.users),
        reads=inputs.fraction("--read-percent", given.read_percent),
        read_by=given.read_by,
        route=given.route,
        conflict=inputs.fraction("--conflict", given.conflict),
        follower_reads=given.follower_reads,
    )
    if given.follower_reads and given.read_by not in ("index", "lease"):
        raise ConfigError("--follower-reads: needs --read-by index or lease")
    protocols = inputs.protocols(given.protocols, demand)
    warn_of(ignored_fields(given, given).values())
    roles = inputs.roles(matrix, given.witnesses, given.learners, given.avoid)
    excluded = [name for name in protocols if name in LEADERLESS and (roles.witnesses or roles.learners)]
    if excluded == protocols:
        raise ConfigError(f"--protocols {excluded[0]}: {_NO_ROLES_REASON}")
    protocols = [name for name in protocols if name not in excluded]
    own = inputs.protocols([_SYSTEMS[given.system].protocol], demand) if given.system else protocols
    searched = list(dict.fromkeys([*protocols, *own]))
    limits = inputs.limits(given.limits, searched, demand)
    if given.system:  # its preset replaces the other protocols with a leader
        limits = [each._replace(protocol=own[0]) if each.protocol in LEADER_BASED else each for each in limits]
    profile, stalls = inputs._profile(matrix, profile), measurement.stalls if measurement else ()
    leader = None if given.leader is None else inputs.leader(matrix, given.leader, protocols)
    most = inputs.cluster_sizes(given.replicas, sys.maxsize)[-1]
    clients = list(demand.users)
    candidates, unmeasured = inputs.candidates(matrix, given.candidates, given.avoid, leader, clients, roles, most)
    roles = inputs.with_measured_choices(matrix, roles, clients)
    objective, per_region, min_km = given.objective, given.per_region, given.min_distance_km
    sizes = inputs.voter_counts(given.replicas, len(candidates), per_region, roles)
    today = None if given.today is None else inputs.regions(matrix, "--today", given.today)
    price_list = load_prices(matrix, None if given.prices is None else Path(given.prices))
    max_rtt_ms = math.inf if given.outage is None else max_rtt_for(1000 * given.outage)
    folder = Path(given.out or "results/runs/plan")
    check_output(folder, "plan.toml", RAFT_PLAN, *_SYSTEM_PLANS.values(), "plan.json", "plan.html", *images("map"))

    matrix = matrix.narrowed([*demand.users, *candidates, *roles.named, *roles.choices, *(today or ())])
    if close := _too_close(matrix, list(dict.fromkeys(today or ())), min_km):
        warn_of([f"--today does not meet --min-distance: {close}"])
    loss = None if given.survive == "none" else given.survive
    placement = Placement(matrix, demand, objective, loss, [latency_limit(each) for each in limits])

    def search(within: Placement, names: Sequence[str], farthest_ms: float, task: str) -> Search:
        with phase(task) as advance:
            options: dict[str, Any] = {"roles": roles, "threads": given.jobs or cores(), "min_distance_km": min_km}
            return within.search(candidates, sizes, names, leader, per_region, farthest_ms, advance=advance, **options)

    everything = search(placement, searched, max_rtt_ms, "ranking the deployments")
    found, requested = everything._of(own), everything._of(protocols)
    leader_based = next((each for each in found.best if each.leader is not None), None)
    raft = next((each for each in requested.best if each.leader is not None), None)
    tuned = raft or leader_based
    raft_demand = msgspec.structs.replace(demand, read_by="log") if given.read_by == "quorum" else demand
    if raft is None or not any(name.startswith("raft") for name in raft.protocols):
        for_raft = Placement(matrix, raft_demand, objective, loss, placement.limits)
        # --outage limits the RTT between replicas, to bound election time. If only EPaxos was requested, ignore that
        # limit, so that this extra search for Raft cannot make the command fail.
        limit_ms = math.inf if leader_based is None else max_rtt_ms
        raft = search(for_raft, ["raft"], limit_ms, "ranking the deployments of Raft").best[0]
    best, kinds = found.best[0], ["read", "write"] if demand.reads < 1 else ["read"]
    _warn_of_short_tails(limits, best.worst_ms)
    rows = found.choices(text.SHOWN)
    rows += [each for each in found.by_size if each.protocols == (leader_based or best).protocols and each not in rows]
    ranked = Plan(
        topology=matrix,
        objective=objective,
        found=found,
        rows=sorted(rows, key=lambda each: each.protocols != best.protocols),
        sizes=sizes,
        today=None if today is None else placement.with_best_leader(own, today),
        led=leader_based,
        prices=price_list,
        timeouts=None if leader_based is None else timeouts_for(matrix, leader_based.voters),
        value_bytes=given.size,
        outage_s=given.outage or 1.0,
        client_timeout_ms=given.client_timeout_ms,
        read_by=demand.read_by if demand.reads else None,
        per_kind_ms={kind: placement.by_site_ms(best, kind) for kind in kinds if demand.reads},
        calculated_limits=closed_form_verdicts(placement, best, limits),
        not_applicable=dict.fromkeys(excluded, _NO_ROLES_REASON),
        led_per_kind_ms={
            kind: placement.by_site_ms(leader_based, kind) for kind in kinds if demand.reads and leader_based
        },
        rate=given.rate or inputs._scraped_rate(stalls, demand) or _DEFAULT_RATE,
        profile=profile,
        stalls=stalls,
        max_outage_s=given.outage,
        system=given.system,
        leaderless=next((each for each in everything.best if each.leader is None and given.system), None),
    )
    on_ranked(ranked)
    relevant = [raft, *(deployment for deployment, _ in ranked.shown)]
    if lowered := with_lower_rtts(matrix):  # a round trip that is too high may have kept a better deployment out
        otherwise = Placement(lowered, demand, objective, loss, placement.limits)
        relevant += search(otherwise, own, max_rtt_ms, "checking the doubtful round trips").choices(1)
    doubts = (text for each in relevant for text in warn_of_contradictions(matrix, each.replicas, list(demand.users)))
    warnings = tuple(dict.fromkeys([*matrix.warnings, *doubts]))
    ranked = msgspec.structs.replace(ranked, topology=msgspec.structs.replace(matrix, warnings=warnings))
    if roles.witnesses or roles.learners:
        effects = list(role_effects(placement, best, None if given.no_proof else given.size))
        ranked = msgspec.structs.replace(ranked, role_effects=effects)
    if not given.no_proof:
        ranked = _proven(ranked, placement, tuned, limits, given, progress)
    scenarios = {
        "plan.toml": _scenario(ranked, demand, requested.best[0]),
        RAFT_PLAN: _scenario(ranked, raft_demand, raft),
    }
    if given.system:
        scenarios[_SYSTEM_PLANS[given.system]] = _scenario(ranked, demand, best, _load(ranked.rate))
    _write(ranked, demand, scenarios, folder)
    return PlanResult(folder, ranked, demand, unmeasured)


def _proven(
    plan: Plan,
    placement: Placement,
    tuned: Deployment | None,
    limits: Sequence[Limit],
    given: Planning,
    progress: Progress | None,
) -> Plan:
    """Add the results of all simulations. The timeouts are tested on ``tuned``, which is the same for any system."""
    with reusing_workers(), progress_or_default(progress) as on_progress:
        plan = _with_steady_state(_simulated(plan, placement.demand, tuned, on_progress, given.jobs), placement, limits)
        plan = _with_systems(plan, placement, on_progress, given.jobs)
    if not given.rate or given.system == "cockroachdb":
        return plan
    month = _monthly_traffic(plan.topology, placement.demand, plan.deployable_first[0], given.size, given.rate)
    return msgspec.structs.replace(plan, monthly_traffic=month)


def _simulated(plan: Plan, demand: Demand, tuned: Deployment | None, progress: Progress, jobs: int) -> Plan:
    """Add simulated latency, downtime and traffic to ``plan``, and the elections of ``tuned``."""
    topology, rows = plan.topology, plan.rows
    current = [] if plan.today is None or len(plan.today.replicas) < MIN_REPLICAS else [plan.today]
    elections = None if tuned is None else tune_timeouts(topology, demand, tuned)
    plan = msgspec.structs.replace(plan, elections=elections, timeouts=elections and elections.timeouts)
    factor, conditions = plan._timeout_factor, plan._conditions_of
    validations = validate(topology, demand, rows + current, progress, factor, jobs, plan.client_timeout_ms, conditions)
    best = [next(row for row in rows if row.protocols == kind) for kind in dict.fromkeys(row.protocols for row in rows)]
    placements = [(set(row.replicas), row.leader) for row in best]
    best += [row for row in current if (set(row.replicas), row.leader) not in placements]
    traffic = [each for row in best for each in traffic_of(topology, demand, row, plan.value_bytes)]
    return msgspec.structs.replace(plan, validations=validations, traffic=traffic)


def _with_steady_state(plan: Plan, placement: Placement, limits: Sequence[Limit]) -> Plan:
    """Add the simulated latency of reads and of writes, and the simulated verdicts on ``limits``."""
    validations = [
        _by_kind(plan, placement, each, validation) if placement.demand.reads else validation
        for each, validation in plan.shown
        if validation is not None
    ]
    verdicts, violated = simulated_verdicts(placement, plan.rows[0], limits, **_changes(plan, plan.rows[0]))
    return msgspec.structs.replace(plan, validations=_with_violations(validations, violated), simulated_limits=verdicts)


def _with_systems(plan: Plan, placement: Placement, progress: Progress, jobs: int) -> Plan:
    """Add each system's downtime after a leader crash, and the tail latency and worst region loss of the user's own."""
    if plan.led is None:
        return plan
    downtimes = system_downtimes(plan.topology, plan.led, plan.settings, progress, jobs, plan.profile)
    plan = msgspec.structs.replace(plan, system_downtimes=downtimes)
    if (own := plan.own_settings) is None or own.downtime is None:
        return plan
    best = plan.rows[0]
    loss = _worst_region_loss(plan.topology, best, plan._conditions_of(best), own.downtime, progress, jobs)
    p99_ms, violated = _tail_latency(placement, best, plan.rate, plan.value_bytes, **_changes(plan, best))
    validations = _with_violations(plan.validations, violated + (loss[1].violated if loss[1] else ()))
    return msgspec.structs.replace(plan, region_loss=loss, p99_ms=p99_ms, validations=validations)


def _with_violations(validations: Sequence[Validation], violated: Sequence[str]) -> list[Validation]:
    first, *others = validations
    return [msgspec.structs.replace(first, violated=(*first.violated, *violated)), *others]


def _changes(plan: Plan, deployment: Deployment) -> dict[str, Any]:
    return plan._conditions_of(deployment).changes(plan.topology, deployment)


def _by_kind(plan: Plan, placement: Placement, deployment: Deployment, validation: Validation) -> Validation:
    """Measure reads and writes apart. Their mean uses the planned mix, which a short run only approximates."""
    state, demand = steady_state(placement, deployment, **_changes(plan, deployment)), placement.demand
    read_ms, write_ms = (state.mean_ms(kind, demand.users) for kind in ("read", "write"))
    mean_ms = demand.reads * (read_ms or 0.0) + (1 - demand.reads) * (write_ms or 0.0)
    violated = (*validation.violated, *state.violated)
    return msgspec.structs.replace(validation, mean_ms=mean_ms, read_ms=read_ms, write_ms=write_ms, violated=violated)


def _scenario(plan: Plan, demand: Demand, deployment: Deployment, load: Mapping[str, Any] | None = None) -> str:
    same_replicas = plan.led is not None and plan.led.replicas == deployment.replicas
    scenario = scenario_of(plan.topology, demand, deployment, plan.timeouts if same_replicas else None)
    if plan.client_timeout_ms != Planning().client_timeout_ms:
        scenario["client_timeout_ms"] = plan.client_timeout_ms
    scenario = merged(scenario, {"workload": {"size": plan.value_bytes}, **_changes(plan, deployment)})
    return scenario_toml({"name": "plan", **merged(scenario, load or {})})


def _load(rate: float) -> dict[str, Any]:
    """At a low rate, the default duration would give too few samples for a p99."""
    return {"workload": {"rate": rate}} | ({"duration": min(3000 // rate, _TAIL_SECONDS[1])} if rate < 50 else {})


def _sections(plan: Plan) -> list[Section]:
    return [*system_sections(plan), *text.details(plan)]


def _write(plan: Plan, demand: Demand, scenarios: Mapping[str, str], folder: Path) -> None:
    topology, best = plan.topology, plan.found.best[0]
    with writing(folder, obsolete=[*images("map"), *_SYSTEM_PLANS.values()]) as stage:
        for name, scenario in scenarios.items():
            (stage / name).write_text(scenario, encoding="utf-8")
        (stage / "plan.json").write_text(json.dumps(text.plan_as_data(plan), indent=1), encoding="utf-8")
        settings = sorted(plan.settings, key=lambda each: each.system.lower() != plan.system)
        write_planner(
            topology, demand, plan.deployable_first, stage / "plan.html", plan.today, _sections(plan), settings
        )
        draw_plan(topology, demand, best, stage)
