"""The arguments of ``plan``, validated and resolved against the latency table."""

import sys
from collections.abc import Callable, Collection
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgspec

from consensus_bench.contract.errors import ConfigError
from consensus_bench.inputs.disks.stalls import Stalls
from consensus_bench.inputs.latency.loading import load_topology, named_region, topology_names
from consensus_bench.inputs.latency.prices import Prices, load_prices
from consensus_bench.measure.limits import Limit
from consensus_bench.planner import inputs
from consensus_bench.planner.given_sites import SEARCHING, GivenSites, check_leader, given_sites, own_zones
from consensus_bench.planner.role_sites import RoleSites
from consensus_bench.planner.search import LEADER_BASED, LEADERLESS, Demand, Placement
from consensus_bench.planner.settings import Planning
from consensus_bench.planner.simulations.steady_state import latency_limit
from consensus_bench.planner.systems.settings import SYSTEMS
from consensus_bench.scenario.ignored import ignored_fields
from consensus_bench.scenario.profile_tables import resolved, with_measurement
from consensus_bench.scenario.scenario import MIN_REPLICAS
from consensus_bench.simulation.profiles import Profile
from consensus_bench.topology import Topology
from consensus_bench.topology.closed_forms import Route
from consensus_bench.topology.geography import too_close
from consensus_bench.topology.matrix import ZONE_RTT_MS

_NO_ROLES_REASON: Final = "all its replicas vote and order commands, so it has no witnesses or learners"


class Space(NamedTuple):
    """The fields of ``PlanRequest`` that bound the search."""

    candidates: list[str]
    unmeasured: list[str]
    roles: RoleSites
    sizes: list[int]
    most_zones: int | None = None


class PlanRequest(msgspec.Struct, frozen=True, kw_only=True):
    """What to search for."""

    given: Planning
    topology: Topology
    """Only the sites that the search can use."""
    demand: Demand
    """The load of ``own``."""
    requested_demand: Demand
    """The load of ``protocols``. It differs in the read mode and the roles that ``--system`` lacks."""
    protocols: list[str]
    """Those of ``--protocols`` that support the roles."""
    own: list[str]
    """The protocol of ``--system``, or else ``protocols``."""
    also_named: list[str]
    """The protocols that the user has named, other than ``own``."""
    searched: list[str]
    not_applicable: dict[str, str]
    limits: list[Limit]
    profile: Profile
    stalls: tuple[Stalls, ...]
    leader: str | None
    """That of ``sites``, or else the only one that the search may choose."""
    candidates: list[str]
    unmeasured: list[str]
    restricted: list[str]
    roles: RoleSites
    sizes: list[int]
    sites: list[str]
    """The only placement to rank, in the order of ``Placement.evaluate``. It is empty without ``--sites``."""
    today: list[str] | None
    prices: Prices
    todays_leader: str | None = None
    own_zones: list[str] = []
    """The zones that ``--sites`` or ``--today`` names."""
    elsewhere: Space | str = ""
    """With ``sites``, where to search for a better placement, or why that is impossible."""
    most_zones: int | None = None
    """``--per-region`` if it was given. Its default does not limit measured zones, which may all be in one region."""
    needed_per_region: dict[str, int] = {}
    """The flags that list more replicas in a region than ``--per-region`` allows, and that number."""

    @property
    def identity(self) -> dict[str, Any]:
        """The settings that tell one plan from another. Two of them change it by being named at their default."""
        identity = self.given.identity()
        if "profile" in identity:
            identity["profile"] = resolved(self.profile)
        if self.also_named:
            identity["protocols"] = list(self.given.protocols)
        if self.most_zones is not None:
            identity["per_region"] = self.given.per_region
        return dict(msgspec.json.decode(msgspec.json.encode(identity)))

    @property
    def raft_demand(self) -> Demand:
        """The demand for Raft, which has no quorum reads."""
        if self.given.read_by == "quorum":
            return msgspec.structs.replace(self.requested_demand, read_by="log")
        return self.requested_demand

    @property
    def needs_own_search(self) -> bool:
        """Whether the system's latencies differ from those of ``protocols``, because of its read mode or its roles."""
        if self.roles.witnesses and self.demand.witnesses_serve:
            return True
        if self.roles.learners and not self.demand.learners_forward:
            return True
        return self.demand.read_by != self.requested_demand.read_by

    def of_cluster(self, sites: list[str], roles: RoleSites, leader: str | None) -> PlanRequest:
        """Return the request for exactly these replicas, with this leader or else the best."""
        return msgspec.structs.replace(self, sites=sites, roles=roles, leader=leader)

    def within(self, space: Space) -> PlanRequest:
        """Return the request to search ``space``, whatever cluster the user has."""
        return msgspec.structs.replace(self, sites=[], leader=None, today=None, **space._asdict())

    def demand_via(self, route: Route) -> Demand:
        """Return ``demand`` as it would be with that ``--route``."""
        return _system_demand(self.given, msgspec.structs.replace(self.requested_demand, route=route))

    def placement(self, topology: Topology, demand: Demand) -> Placement:
        """Return the search problem, with the requested objective and limits."""
        loss = None if self.given.survive == "none" else self.given.survive
        limits = [latency_limit(each) for each in self.limits]
        return Placement(topology, demand, self.given.objective, loss, limits, self.own_zones)

    @property
    def warnings(self) -> list[str]:
        """Say which settings are ignored, replaced or not met."""
        warnings = [*ignored_fields(self.given, self.given).values()]
        asked = self.requested_demand.read_by
        used = self.demand.read_by
        if used != asked:
            system = SYSTEMS[self.given.system].name
            warnings.append(f"--read-by {asked}: {system} has no {asked} reads, so it is planned with --read-by {used}")

        unjudged = [each for each in self.limits if each.protocol not in ("", *self.own)]
        warnings += [f"--limit {each.protocol}.{each.measure}: gets no verdict with --system" for each in unjudged]

        voters = self.sites[: len(self.sites) - len(self.roles.learners)]
        for flag, sites in (("--sites", voters), ("--today", self.today or [])):
            regions = list(dict.fromkeys(map(named_region, sites)))
            if close := too_close(self.topology, regions, self.given.min_distance_km):
                warnings.append(f"{flag} does not meet --min-distance: {close}")
        return warnings


def _limits(given: Planning, protocols: list[str], demand: Demand) -> list[Limit]:
    """A system's preset replaces the other protocols with a leader."""
    limits = inputs.limits(given.limits, protocols, demand)
    if not given.system:
        return limits
    preset = SYSTEMS[given.system].protocol
    return [each._replace(protocol=preset) if each.protocol in LEADER_BASED else each for each in limits]


def _in_use(
    matrix: Topology, clients: list[str], space: Space, today: list[str] | None, elsewhere: Space | str
) -> Topology:
    """Keep only those sites of a user's table that the plan may use."""
    used = [*clients, *space.candidates, *space.roles.named, *space.roles.choices, *(today or ())]
    used += elsewhere.candidates if isinstance(elsewhere, Space) else []
    return matrix.restricted(used)


def plan_request(given: Planning, named: Collection[str]) -> PlanRequest:
    """Raise ``ConfigError`` for the first invalid argument. ``named`` are the settings that the user stated."""
    profile, measurement = with_measurement(given.profile)
    given = inputs.with_system(given, named, measurement)
    matrix = load_topology(given.topology, ZONE_RTT_MS if given.zone_rtt_ms is None else given.zone_rtt_ms, given.table)
    matrix = matrix.for_folder()
    demand = _demand(given, matrix)

    today = None if given.today is None else inputs.regions(matrix, "--today", given.today)
    sites = None if given.sites is None else given_sites(matrix, given)
    restricted = inputs.restricted(matrix, given, [*demand.users, *(today or ()), *(sites.full if sites else ())])
    roles = sites.roles if sites else inputs.roles(matrix, given.witnesses, given.learners, given.avoid, restricted)
    protocols, not_applicable = _with_roles(inputs.protocols(given.protocols, demand), roles)
    own = [SYSTEMS[given.system].protocol] if given.system else protocols
    searched = list(dict.fromkeys([*protocols, *own]))

    limits = _limits(given, searched, demand)
    profile = inputs.checked_profile(matrix, profile)

    leader = None if given.leader is None else inputs.leader(matrix, given.leader, protocols)
    clients = list(demand.users)
    cluster = sites.replicas if sites else today
    if cluster and leader:
        check_leader(matrix, "--sites" if sites else "--today", sites.full if sites else cluster, leader)
    search_space = partial(_search_space, given, named, matrix, roles, None if cluster else leader, clients, restricted)
    space = _given_space(matrix, sites, clients) if sites else search_space()
    elsewhere = _space_or_reason(given, search_space) if sites else ""

    return PlanRequest(
        given=given,
        prices=load_prices(matrix, None if given.prices is None else Path(given.prices)),
        topology=matrix if given.topology in topology_names() else _in_use(matrix, clients, space, today, elsewhere),
        demand=_system_demand(given, demand),
        requested_demand=demand,
        protocols=protocols,
        own=own,
        also_named=[name for name in protocols if name not in own] if inputs.names_protocols(named) else [],
        searched=searched,
        not_applicable=not_applicable,
        limits=limits,
        profile=profile,
        stalls=measurement.stalls if measurement else (),
        leader=None if today and not sites else leader,
        todays_leader=leader if today and not sites else None,
        own_zones=own_zones(matrix, given, cluster) if cluster else [],
        elsewhere=elsewhere,
        candidates=space.candidates,
        unmeasured=(elsewhere if isinstance(elsewhere, Space) else space).unmeasured,
        restricted=restricted if given.candidates is None else [],
        roles=space.roles,
        sizes=space.sizes,
        sites=sites.replicas if sites else [],
        today=today,
        most_zones=space.most_zones,
        needed_per_region=_needed_per_region(given, matrix),
    )


def _search_space(
    given: Planning,
    named: Collection[str],
    topology: Topology,
    roles: RoleSites,
    leader: str | None,
    clients: list[str],
    restricted: list[str],
) -> Space:
    most = inputs.cluster_sizes(given.replicas, sys.maxsize)[-1]
    candidates, unmeasured = inputs.candidates(
        topology, given.candidates, given.avoid, leader, clients, roles, most, restricted
    )
    roles = inputs.with_measured_choices(topology, roles, clients)
    most_zones = _most_zones(given, candidates, roles) if "per_region" in named else None
    return Space(candidates, unmeasured, roles, _sizes(given, topology, candidates, roles, most_zones), most_zones)


def _space_or_reason(given: Planning, search_space: Callable[[], Space]) -> Space | str:
    """A table need not allow another placement than the user's, unless flags ask for one."""
    try:
        return search_space()
    except ConfigError as error:
        if any(getattr(given, key) != given.declared()[key].default for key in SEARCHING):
            raise
        return str(error)


def _given_space(topology: Topology, sites: GivenSites, clients: list[str]) -> Space:
    """The other candidates only appear on the map, where one can move replicas to them."""
    own = list(dict.fromkeys(sites.replicas))
    topology.select(own, clients)  # refuses a missing round trip
    others = topology.replica_candidates(topology.replica_sites, clients, inputs.FEW_WITH_GAPS)
    return Space(list(dict.fromkeys(own + others)), [], sites.roles, [sites.voters])


def _most_zones(given: Planning, candidates: list[str], roles: RoleSites) -> int:
    """If the replicas have nowhere to go but one region, a lower ``--per-region`` can only be meant for each zone."""
    is_one_region = len({*map(named_region, candidates)}) == 1 and not roles.witnesses
    if is_one_region and given.per_region < max(inputs.cluster_sizes(given.replicas or MIN_REPLICAS, sys.maxsize)):
        return given.per_region * len(candidates)
    return given.per_region


def _needed_per_region(given: Planning, topology: Topology) -> dict[str, int]:
    lists = {"--sites": given.sites, "--today": given.today, "--candidates": given.candidates}
    needed = {flag: inputs.per_region_for(topology, flag, sites) for flag, sites in lists.items() if sites}
    return {flag: count for flag, count in needed.items() if count > given.per_region}


def _sizes(
    given: Planning, topology: Topology, candidates: list[str], roles: RoleSites, most_zones: int | None
) -> list[int]:
    """The default sizes share a measured zone only if not even the smallest cluster fits otherwise."""
    regions, zones = inputs.room(topology, candidates, most_zones)
    if given.replicas or regions * given.per_region + zones + len(roles.witnesses) < MIN_REPLICAS:
        regions, zones = inputs.room(topology, candidates, most_zones, per_zone=given.per_region)
    return inputs.voter_counts(given.replicas, regions, given.per_region, roles, zones)


def _demand(given: Planning, topology: Topology) -> Demand:
    demand = Demand(
        users=inputs.users(topology, given.users),
        reads=inputs.fraction("--read-percent", given.read_percent),
        read_by=inputs.read_mode(given),
        leaderless_read_by="quorum" if given.read_by == "best" else "log",
        route=given.route,
        conflict=inputs.fraction("--conflict", given.conflict),
        follower_reads=given.follower_reads,
    )
    if given.follower_reads and demand.read_by not in ("index", "lease"):
        raise ConfigError("--follower-reads: needs --read-by index or lease")
    return demand


def _system_demand(given: Planning, demand: Demand) -> Demand:
    """Plan a system without the witnesses and the fast reads that it lacks. Only the other protocols get them."""
    if not given.system:
        return demand
    system = SYSTEMS[given.system]
    demand = msgspec.structs.replace(
        demand,
        has_tie_breakers=True,
        witnesses_serve=system.contacts_tie_breakers(demand.route),
        learners_forward=system.learners_forward_writes,
    )
    if not demand.reads or system.reads_by(demand.read_by):
        return demand
    return msgspec.structs.replace(demand, read_by=system.read_by, follower_reads=given.system == "etcd")


def _with_roles(protocols: list[str], roles: RoleSites) -> tuple[list[str], dict[str, str]]:
    """Return the protocols that support ``roles``, and the reason for each other one."""
    excluded = [name for name in protocols if name in LEADERLESS and (roles.witnesses or roles.learners)]
    if excluded == protocols:
        raise ConfigError(f"--protocols {excluded[0]}: {_NO_ROLES_REASON}")
    return [name for name in protocols if name not in excluded], dict.fromkeys(excluded, _NO_ROLES_REASON)
