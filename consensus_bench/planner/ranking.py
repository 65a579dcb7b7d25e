"""Ranks the deployments in closed form, which needs no simulation."""

import math
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

import msgspec

from consensus_bench.contract.errors import ConfigError
from consensus_bench.contract.phases import phase
from consensus_bench.contract.text import joined
from consensus_bench.lab.cpu_limit import cores
from consensus_bench.measure.limits import warn_of_short_tails
from consensus_bench.planner.inputs import scraped_rate
from consensus_bench.planner.limits import with_verdicts
from consensus_bench.planner.request import PlanRequest
from consensus_bench.planner.results import DEFAULT_RATE, Plan
from consensus_bench.planner.role_sites import NO_ROLES, RoleSites
from consensus_bench.planner.search import Deployment, Placement, Search, region_of, zoned_regions
from consensus_bench.planner.settings import Planning
from consensus_bench.planner.simulations.steady_state import kind_shares
from consensus_bench.planner.timeouts import max_rtt_for, timeouts_for
from consensus_bench.scenario.contradictions import warn_of_contradictions, with_lower_rtts


class Ranking(NamedTuple):
    """A plan without simulations, and what its later steps need of the search."""

    plan: Plan
    placement: Placement
    requested: Search
    """The deployments of ``--protocols``, which ``--system`` does not change."""
    raft: Deployment

    @property
    def tuned(self) -> Deployment | None:
        """The recommended sites under the requested protocols, so that the timeouts do not depend on the system."""
        other = _best_with_leader(self.requested)
        if self.plan.led is None or other is None:
            return self.plan.led
        return msgspec.structs.replace(self.plan.led, protocols=other.protocols)


def rank(request: PlanRequest, shown: int, on_ranked: Callable[[Plan], None]) -> Ranking:
    """Find the best ``shown`` deployments of each family. ``on_ranked`` gets them before doubtful ones are checked.

    With ``--sites`` it is called twice: before the search for a better placement, and after it.
    """
    as_requested = request.placement(request.topology, request.requested_demand)
    listed = request.also_named if request.needs_own_search else [*request.own, *request.also_named]
    everything = _search(request, as_requested, request.searched, "ranking the deployments", listed)
    found = everything.for_protocols(request.own)
    placement = request.placement(request.topology, request.demand)
    if request.needs_own_search:
        found = _search(request, placement, request.own, "ranking the deployments of the system", request.own)
    requested = everything.for_protocols(request.protocols)
    raft = _raft_deployment(request, found, requested)
    ranked = _ranking(request, placement, found, everything, shown)
    ranked = _with_best_leader(request, placement, ranked)
    ranked = _with_nearest_clients(request, ranked)
    ranked, _ = with_verdicts(ranked, placement)
    on_ranked(ranked)
    if request.sites:
        ranked = _with_best_placement(request, placement, ranked)
        on_ranked(ranked)

    raft = _preferring_best_leader(ranked, raft)
    requested = msgspec.structs.replace(
        requested, best=[_preferring_best_leader(ranked, each) for each in requested.best]
    )
    return Ranking(_with_doubtful_round_trips(request, ranked, raft), placement, requested, raft)


def _preferring_best_leader(plan: Plan, deployment: Deployment) -> Deployment:
    """The user's own cluster prefers its best leader under every protocol, and not only under the advised one."""
    if not (plan.has_given_sites and plan.better_leader and deployment.leader):
        return deployment
    return msgspec.structs.replace(deployment, preferred_leaders=plan.better_leader.preferred_leaders)


def _search(
    request: PlanRequest,
    placement: Placement,
    protocols: Sequence[str],
    task: str,
    listed: Sequence[str] = (),
    *,
    limit_rtt: bool = True,
) -> Search:
    """Rank the deployments of the ``listed`` protocols, and find the best one of the other ``protocols``."""
    given = request.given
    farthest_ms = math.inf if given.outage is None else max_rtt_for(1000 * given.outage)
    with phase(task) as advance:
        return placement.search(
            request.candidates,
            request.sizes,
            protocols,
            request.leader,
            per_region=given.per_region,
            farthest_ms=farthest_ms if limit_rtt and not request.sites else math.inf,
            roles=request.roles,
            threads=given.jobs or cores(),
            advance=advance,
            min_distance_km=0 if request.sites else given.min_distance_km,
            today=request.today or (),
            most_zones=None if request.sites else request.most_zones,
            only=request.sites,
            first_only=[name for name in protocols if name not in listed],
        )


def _of_cluster(request: PlanRequest, placement: Placement) -> Deployment:
    """Evaluate the request's own sites, with a leader unless all its protocols are leaderless."""
    found = _search(request, placement, request.own, "ranking the leaders", request.own)
    return _best_with_leader(found) or found.best[0]


def _todays(request: PlanRequest, placement: Placement) -> Deployment | None:
    if request.today is None:
        return None
    return _of_cluster(request.of_cluster(request.today, NO_ROLES, request.todays_leader), placement)


def _with_best_leader(request: PlanRequest, placement: Placement, plan: Plan) -> Plan:
    """If another leader beats the given one, add that deployment. A cluster that already runs then prefers it."""
    own = plan.with_given_leader
    if own is None:
        return plan
    groups = (own.replicas, own.witnesses, own.learners)
    sites, witnesses, learners = ([region_of(plan.topology, site) for site in each] for each in groups)
    best = _of_cluster(request.of_cluster(sites, RoleSites((*witnesses,), (*learners,)), None), placement)
    if not placement.is_better(best, own):
        return plan

    plan = msgspec.structs.replace(plan, better_leader=best)
    if plan.yours is None:  # the user has chosen the leader of a new cluster
        return plan
    return plan.replacing(own, msgspec.structs.replace(own, preferred_leaders=best.preferred_leaders))


def _with_best_placement(request: PlanRequest, placement: Placement, plan: Plan) -> Plan:
    """Add what ``plan`` would advise without ``--sites``. If it would refuse, the user still gets the rest."""
    if isinstance(request.elsewhere, str):
        return msgspec.structs.replace(plan, no_search=request.elsewhere)
    anywhere = request.within(request.elsewhere)
    try:
        found = _search(anywhere, placement, plan.advised.protocols, "searching for a better placement")
    except ConfigError as error:
        return msgspec.structs.replace(plan, no_search=str(error))
    return msgspec.structs.replace(
        plan, best_placement=found.best[0], searched=found.ranked, search_limits=_limits_of(anywhere)
    )


def _limits_of(request: PlanRequest) -> str:
    """Name all that limits the search, as in "3 voters, 1 per region, --avoid Tokyo"."""
    given = request.given
    has_measured_zones = zoned_regions(request.topology) and request.most_zones is None
    flags = {
        "--leader": request.leader and given.leader,
        "--candidates": ",".join(given.candidates or ()),
        "--avoid": ",".join(given.avoid or ()),
        "--witnesses": ",".join(given.witnesses),
        "--learners": ",".join(given.learners),
        "--min-distance": given.min_distance_km and f"{given.min_distance_km:g}",
        "--outage": given.outage and f"{given.outage:g}",
    }
    limits = [
        f"{joined(map(str, request.sizes), 'or')} voters",
        f"at most {given.per_region} per {'zone' if has_measured_zones else 'region'}",
        *(f"{flag} {value}" for flag, value in flags.items() if value),
        *(f"--limit {each}" for each in given.limits),
    ]
    return ", ".join(limits)


def _best_with_leader(found: Search) -> Deployment | None:
    return next((each for each in found.best if each.leader is not None), None)


def _raft_deployment(request: PlanRequest, found: Search, requested: Search) -> Deployment:
    """Return the deployment of ``plan-raft.toml``. If Raft was not requested, it needs a search of its own."""
    best = _best_with_leader(requested)
    if best is not None and any(name.startswith("raft") for name in best.protocols):
        return best

    # --outage limits the RTT between replicas, to bound election time. If only EPaxos was requested, ignore that
    # limit, so that this extra search for Raft cannot make the command fail.
    limit_rtt = _best_with_leader(found) is not None
    placement = request.placement(request.topology, request.raft_demand)
    return _search(request, placement, ["raft"], "ranking the deployments of Raft", limit_rtt=limit_rtt).best[0]


def _ranking(request: PlanRequest, placement: Placement, found: Search, everything: Search, shown: int) -> Plan:
    """Return all that is known without a simulation."""
    given = request.given
    demand = request.demand
    best = found.best[0]
    led = _best_with_leader(found)
    short_tails = warn_of_short_tails(request.limits, (led or best).worst_ms)

    rows = found.choices(shown)
    rows += [each for each in found.by_size if each.protocols == (led or best).protocols and each not in rows]
    return Plan(
        topology=request.topology,
        objective=given.objective,
        survive=placement.survive,
        found=found,
        rows=sorted(rows, key=lambda each: each.protocols != best.protocols),
        sizes=request.sizes,
        has_given_sites=bool(request.sites),
        has_given_leader=given.leader is not None,
        own_zones=request.own_zones,
        search_limits="" if request.sites else _limits_of(request),
        today=_todays(request, placement),
        led=led,
        prices=request.prices,
        timeouts=None if led is None else timeouts_for(request.topology, led.voters),
        value_bytes=given.size,
        outage_s=given.outage or 1.0,
        client_timeout_ms=given.client_timeout_ms,
        conflict=demand.conflict,
        route=demand.route,
        reads=demand.reads,
        read_by=demand.read_by if demand.reads else None,
        leaderless_read_by=demand.read_mode(has_leader=False),
        per_kind_ms=_latency_by_kind(placement, best),
        given_limits=request.limits,
        not_applicable=request.not_applicable,
        led_per_kind_ms=_latency_by_kind(placement, led),
        rate=given.rate or scraped_rate(request.stalls, demand) or DEFAULT_RATE,
        has_own_load=bool(given.rate) or given.size != Planning().size,
        profile=request.profile,
        stalls=request.stalls,
        max_outage_s=given.outage,
        system=given.system,
        named=everything.for_protocols(request.also_named),
        leaderless=_leaderless_rival(request, everything),
        unmeasured=request.unmeasured,
        restricted=request.restricted,
        needed_per_region=request.needed_per_region,
        setting_warnings=[*request.warnings, *short_tails],
    )


def _with_nearest_clients(request: PlanRequest, ranked: Plan) -> Plan:
    """If the clients rotate, add what those that prefer the nearest replica get, here and at best."""
    if ranked.route != "any":
        return ranked
    placement = request.placement(request.topology, request.demand_via("nearest"))
    found = _search(request, placement, ranked.advised.protocols, "ranking the deployments for other clients")
    here_ms = placement.weights @ [*placement.by_site_ms(ranked.advised, "").values()]
    return msgspec.structs.replace(ranked, via_nearest=found.best[0], via_nearest_ms=float(here_ms))


def _leaderless_rival(request: PlanRequest, everything: Search) -> Deployment | None:
    """Return the best deployment that the system cannot run, if both were ranked under the same load."""
    if not request.given.system or request.needs_own_search:
        return None
    return next((each for each in everything.best if each.leader is None), None)


def _latency_by_kind(placement: Placement, deployment: Deployment | None) -> dict[str, Any]:
    """Return each site's latency of reads and of writes, or nothing for a workload without reads."""
    if not placement.demand.reads or deployment is None:
        return {}
    return {kind: placement.by_site_ms(deployment, kind) for kind in kind_shares(placement.demand)}


def _with_doubtful_round_trips(request: PlanRequest, ranked: Plan, raft: Deployment) -> Plan:
    """Warn of contradictory round trips that the deployments use, or that may have kept a better one out."""
    topology = request.topology
    relevant = [raft, *ranked.shown]
    if lowered := with_lower_rtts(topology):
        otherwise = request.placement(lowered, request.demand)
        relevant += _search(request, otherwise, request.own, "checking the uncertain round trips").choices(1)

    warnings = list(topology.warnings)
    for deployment in relevant:
        warnings += warn_of_contradictions(topology, deployment.replicas, list(request.demand.users))
    topology = msgspec.structs.replace(topology, warnings=tuple(dict.fromkeys(warnings)))
    return msgspec.structs.replace(ranked, topology=topology)
