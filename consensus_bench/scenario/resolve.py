"""Resolves and validates a scenario's topology, sites, protocols and initial leader before any run starts."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, Final, NamedTuple

import msgspec

from consensus_bench.contract import ConfigError, Options, ns
from consensus_bench.contract.options import option_value
from consensus_bench.contract.registry import (
    has_groups,
    with_labels,
)
from consensus_bench.inputs.latency.loading import load_topology
from consensus_bench.inputs.notices import Doubt, kept_warnings, warn_and_keep, warn_once
from consensus_bench.inputs.workloads.reading import announce_reading
from consensus_bench.inputs.workloads.sources import trace_of
from consensus_bench.inputs.workloads.trace_replay import (
    Replay,
    default_client_sites,
    plan_replay,
    rows_by_site,
    trace_sites,
)
from consensus_bench.measure.metrics.latency import rounded
from consensus_bench.scenario import site_timeouts
from consensus_bench.scenario.client_forms import own_leader
from consensus_bench.scenario.contradictions import warn_of_contradictions
from consensus_bench.scenario.entries import idle_options, ineffective_options, resolve_entries
from consensus_bench.scenario.fault_support import (
    check_admin_commands,
    unsupported_faults,
)
from consensus_bench.scenario.memory_limit import check_size
from consensus_bench.scenario.profile_tables import at_replicas
from consensus_bench.scenario.protocol_entry import ProtocolEntry
from consensus_bench.scenario.roles import (
    check_transfers,
    combined,
    replicas_named,
    resolve_roles,
    role_options,
    roles_in,
)
from consensus_bench.scenario.scenario import DEFAULT_SITES, MIN_REPLICAS, Scenario, site_loads
from consensus_bench.simulation.faults import AnyFault
from consensus_bench.simulation.faults.site_names import resolve_site_names
from consensus_bench.simulation.faults.validation import check_faults
from consensus_bench.simulation.groups.layout import Layout
from consensus_bench.simulation.network import Geography, Jitter, parse_jitter
from consensus_bench.simulation.process_loading import find_process
from consensus_bench.simulation.profiles import Profile, find_profile
from consensus_bench.simulation.workload import OPEN_LOOP_PRIVATE_KEYS, Workload
from consensus_bench.topology import Topology
from consensus_bench.topology.closed_forms import NO_ROLES, Roles, Route, best_leader, majority
from consensus_bench.topology.deployment import join_names, resolve_sites, share_entry, split_share
from consensus_bench.topology.matrix import format_sites, split_zone

FEW_SITES = 7
"""If a scenario names no sites, a topology with at most this many sites is used in full."""


class Setup(msgspec.Struct, frozen=True):
    """A resolved scenario.

    ``topology`` is restricted to the replica and client sites. ``first_leader`` is a replica number or None, and
    ``leader_choice`` explains that choice for the report.
    """

    scenario: Scenario
    topology: Topology
    sites: tuple[str, ...]
    client_sites: tuple[str, ...]
    shares: tuple[float, ...]
    """The weight of each client site in means over sites."""
    geography: Geography
    profile: Profile
    jitter: Jitter
    entries: tuple[ProtocolEntry, ...]
    first_leader: int | None
    leader_choice: str
    replay: Replay | None = None
    reading: tuple[str, ...] = ()
    """How the workload file was read, if there is one."""
    roles: Roles = NO_ROLES
    """The replicas to which the scenario or any protocol's options give a role, by replica number."""
    idle_options: tuple[tuple[str, str], ...] = ()
    """Each option that has no effect, as LABEL.NAME and a sentence on it."""
    own_leaders: dict[str, tuple[int, str]] = {}
    """What replaces ``first_leader`` and ``leader_choice`` for a protocol with a best leader of its own, by label."""
    warnings: tuple[str, ...] = ()
    """The warnings on the workload, the disks, the jitter and unsupported faults."""

    def for_protocol(self, label: str) -> Setup:
        """The setup with the initial leader of one protocol."""
        if label not in self.own_leaders:
            return self
        leader, choice = self.own_leaders[label]
        return msgspec.structs.replace(self, first_leader=leader, leader_choice=choice)

    @property
    def witnesses(self) -> tuple[int, ...]:
        return self.roles.witnesses

    @property
    def learners(self) -> tuple[int, ...]:
        return self.roles.learners

    @property
    def preferred_leaders(self) -> tuple[int, ...]:
        return self.roles.preferred_leaders

    @property
    def workload(self) -> Workload:
        """The workload of the latency runs. If it is a trace, the rate and operation mix are computed from its rows."""
        return self.replay.workload if self.replay else self.scenario.workload

    @property
    def divides_rate(self) -> bool:
        """Whether unequal shares divide the load of the latency runs."""
        return bool(self.geography.loads) and _has_divisible_rate(self.workload)

    @property
    def settled_leader(self) -> int | None:
        """The leader once a cluster without faults has settled: the first preferred one, or else ``first_leader``."""
        return next(iter(self.roles.full_voters(self.preferred_leaders)), self.first_leader)

    @property
    def leader_site(self) -> str | None:
        """The site of the initial leader."""
        return None if self.first_leader is None else self.sites[self.first_leader]

    def has_several_groups(self, entry: ProtocolEntry) -> bool:
        """Whether a protocol has more than one leader."""
        return has_groups(entry.spec) and getattr(entry.all_options(len(self.sites)), "groups", 1) > 1

    def layout(self, entry: ProtocolEntry) -> Layout | None:
        """The placement of a protocol's groups, or None if it has none."""
        if not has_groups(entry.spec):
            return None
        return Layout(self.geography, entry.all_options(len(self.sites)), self.for_protocol(entry.label).first_leader)


class Cluster(NamedTuple):
    """Where a scenario's replicas and clients are, and which protocols they run. It needs no chosen value."""

    topology: Topology
    """The whole table."""
    selected: Topology
    """Only its replica and client sites."""
    protocols: tuple[str, ...]
    """As in the scenario, but with their labels."""
    sites: tuple[str, ...]
    client_sites: tuple[str, ...]
    shares: tuple[float, ...]
    entries: tuple[ProtocolEntry, ...]
    named_roles: Roles
    """The roles that the scenario itself gives."""
    roles: Roles
    """Those, and the roles that any protocol's options give."""


class Outline(NamedTuple):
    """The parts of a ``Setup`` from which a command chooses its load and lengths. They need neither."""

    cluster: Cluster
    geography: Geography
    """It has no jitter, and its quiet sites have the highest load to which they can be raised."""
    profile: Profile
    replay: Replay | None

    @property
    def sites(self) -> tuple[str, ...]:
        return self.cluster.sites

    def workload_of(self, scenario: Scenario) -> Workload:
        """The scenario's workload, with the mix of operations and the rate of any trace."""
        if self.replay is None:
            return scenario.workload
        replayed = self.replay.workload
        return msgspec.structs.replace(replayed, rate=scenario.workload.rate or replayed.rate)

    def options(self) -> list[Options]:
        """All options of each protocol."""
        return [entry.all_options(len(self.sites)) for entry in self.cluster.entries]


class _Needs(NamedTuple):
    """What moves a protocol's best leader."""

    quorum: int = 0
    """The size of its phase-2 quorum, or 0 for a majority."""
    lease_reads: float = 0.0
    """The share of operations that need no quorum."""


class _Leaders(NamedTuple):
    """The initial leaders of a scenario's protocols."""

    first: int | None
    choice: str
    own: dict[str, tuple[int, str]]
    """As ``Setup.own_leaders``."""


def prepare(
    scenario: Scenario, where: str = "", load: Callable[..., Topology] = load_topology, cluster: Cluster | None = None
) -> Setup:
    """Resolve ``scenario``, loading its topology with ``load``. ``where`` is the prefix of any ``ConfigError``.

    ``cluster`` is that of the scenario, if its ``Outline`` has been made.
    """
    with _prefixed(where), kept_warnings() as warnings:
        setup = _prepare(scenario, cluster or cluster_of(scenario, topology_of(scenario, load)))
    entries = tuple(each.under_load() if each.label in scenario.saturated_presets else each for each in setup.entries)
    return setup.scenario.finished(msgspec.structs.replace(setup, entries=entries, warnings=tuple(warnings)))


@contextmanager
def _prefixed(where: str) -> Iterator[None]:
    try:
        yield
    except ConfigError as error:
        raise ConfigError(f"{where}: {error}" if where else str(error)) from error


def topology_of(scenario: Scenario, load: Callable[..., Topology] = load_topology) -> Topology:
    """The whole topology that ``scenario`` names."""
    loaded = load(scenario.topology, table=scenario.table) if scenario.table.given() else load(scenario.topology)
    return msgspec.structs.replace(loaded.for_folder(), zone_rtt_ms=scenario.zone_rtt_ms)


def outline_of(scenario: Scenario, where: str = "", load: Callable[..., Topology] = load_topology) -> Outline:
    """Like ``prepare``, for an ``Outline``."""
    with _prefixed(where):
        cluster = cluster_of(scenario, topology_of(scenario, load))
        geography = _geography(cluster, scenario, parse_jitter("none"))
        replay, loads = _traffic(msgspec.structs.replace(scenario, least_samples=None), cluster)
        profile = at_replicas(find_profile(scenario.profile), cluster.selected, cluster.sites)
    return Outline(cluster, msgspec.structs.replace(geography, loads=loads), profile, replay)


def _has_divisible_rate(workload: Workload) -> bool:
    """A closed loop has no rate, and a replayed trace may name the site of each operation."""
    return workload.rate > 0 and not (workload.keys == "trace" and trace_of(workload).sites)


def _traffic(scenario: Scenario, cluster: Cluster) -> tuple[Replay | None, tuple[float, ...]]:
    """Return the replay of any trace, and the loads of the client sites. Without shares, a trace's rows give them."""
    topology, selected = cluster.topology, cluster.selected
    if scenario.workload.equal_loads is True:
        return plan_replay(scenario, selected, cluster.client_sites, topology), ()

    loads = scenario.site_loads(cluster.shares)
    replay = plan_replay(scenario, selected, cluster.client_sites, topology, loads)
    if replay and not loads:
        loads = site_loads(rows_by_site(replay.workload, selected, cluster.client_sites))
    return replay, loads


_warns_of_idle: Final = ContextVar("warns_of_idle_options", default=True)


@contextmanager
def without_idle_warnings() -> Iterator[None]:
    """Leave the warnings on ``Setup.idle_options`` to the caller. In a study, another combination may use them."""
    token = _warns_of_idle.set(False)
    try:
        yield
    finally:
        _warns_of_idle.reset(token)


def _warn_of_options(scenario: Scenario, entries: Sequence[ProtocolEntry]) -> None:
    withheld = [] if _warns_of_idle.get() else [sentence for _, sentence in idle_options(scenario, entries)]
    for warning in ineffective_options(scenario, entries):
        if warning not in withheld:
            warn_once(warning)


def _prepare(scenario: Scenario, cluster: Cluster) -> Setup:
    scenario = msgspec.structs.replace(scenario, protocols=cluster.protocols)
    topology, selected = cluster.topology, cluster.selected
    sites = cluster.sites
    client_sites = cluster.client_sites
    entries = cluster.entries

    jitter = parse_jitter(scenario.jitter)
    geography = _geography(cluster, scenario, jitter)
    geography = msgspec.structs.replace(geography, witnesses=cluster.roles.witnesses, learners=cluster.roles.learners)
    group_options = [entry.all_options(len(sites)) for entry in entries if has_groups(entry.spec)]
    scenario, geography = _with_groups(scenario, geography, group_options)

    replay, loads = _traffic(scenario, cluster)
    geography = msgspec.structs.replace(geography, loads=loads)
    workload = replay.workload if replay else scenario.workload
    check_size(msgspec.structs.replace(scenario, workload=workload), geography)
    for process in scenario.processes:
        find_process(process)

    geography = _with_tie_order(geography, None)
    leaders = _choose_leaders(scenario, cluster, geography, selected, workload.reads)
    geography = _with_tie_order(geography, _nominal_leader(scenario, cluster, geography, leaders))
    faults = _resolve_faults(scenario, cluster, selected)
    profile = at_replicas(find_profile(scenario.profile), selected, sites)

    _warn_of_options(scenario, entries)
    for warning in unsupported_faults(scenario, entries):
        warn_and_keep(warning)
    doubts = warn_of_contradictions(topology, sites, client_sites)

    return Setup(
        scenario=_resolved_scenario(scenario, topology, cluster, faults),
        topology=msgspec.structs.replace(selected, warnings=(*selected.warnings, *doubts)),
        sites=sites,
        client_sites=client_sites,
        shares=cluster.shares,
        geography=geography,
        profile=profile,
        jitter=jitter,
        entries=entries,
        first_leader=leaders.first,
        leader_choice=leaders.choice,
        replay=replay,
        reading=announce_reading(scenario.workload, replay, len(client_sites)),
        roles=cluster.roles,
        idle_options=tuple(idle_options(scenario, entries)),
        own_leaders=leaders.own,
    )


def cluster_of(scenario: Scenario, topology: Topology) -> Cluster:
    """Resolve the sites, protocols and roles."""
    replica_names = scenario.sites or default_sites(topology)
    named_clients = [split_share(site, topology) for site in join_names(topology, scenario.client_sites)]
    clients = named_clients or trace_sites(scenario.workload, topology)
    sites, client_sites = resolve_sites(topology, replica_names, [name for name, _ in clients])
    size = len(sites)
    if size < MIN_REPLICAS:
        raise ConfigError(f"sites = {','.join(sites)}: too few replicas; tolerating a failure requires {MIN_REPLICAS}")

    located = topology.select(sites, client_sites)
    named_roles = resolve_roles(scenario, located, sites)
    scenario = msgspec.structs.replace(scenario, protocols=tuple(with_labels(scenario.protocols)))
    entries = tuple(resolve_entries(scenario, located, sites, named_roles))
    protocol_roles = [roles_in(entry.protocol, entry.all_options(size)) for entry in entries]
    roles = combined([named_roles, *protocol_roles])

    if not clients:
        serving_sites = tuple(sites[replica] for replica in roles.serving(range(size)))
        client_sites = default_client_sites(scenario.workload, serving_sites)
    shares = _client_shares(topology, replica_names, clients) or (1.0,) * len(client_sites)
    selected = topology.select(sites, client_sites)
    return Cluster(topology, selected, scenario.protocols, sites, client_sites, shares, entries, named_roles, roles)


def _client_shares(
    topology: Topology, replica_names: Sequence[str], clients: Sequence[tuple[str, float]]
) -> tuple[float, ...]:
    """Repeat the share of each name in ``clients`` for every site that the name stands for."""
    shares: list[float] = []
    for name, share in clients:
        _, matches = resolve_sites(topology, replica_names, [name])
        shares += [share] * len(matches)
    return tuple(shares)


def _with_tie_order(geography: Geography, leader: int | None) -> Geography:
    """Rank equally near replicas, alike for all protocols."""
    return msgspec.structs.replace(geography, tie_order=geography.sites().tie_order(leader))


def _nominal_leader(scenario: Scenario, cluster: Cluster, geography: Geography, leaders: _Leaders) -> int:
    """If an election picks the first leader, the best one stands for it in ties and in a leaderless protocol."""
    if leaders.first is not None:
        return leaders.first
    return best_replica(geography, cluster.shares, scenario.route, cluster.named_roles)[0]


def _choose_leaders(
    scenario: Scenario, cluster: Cluster, geography: Geography, topology: Topology, reads: float
) -> _Leaders:
    sites = cluster.sites
    protocol_roles = [entry.initial_roles(len(sites)) for entry in cluster.entries]
    initial_roles = combined([cluster.named_roles, *protocol_roles])

    def chosen_for(needs: _Needs) -> tuple[int | None, str]:
        return _first_leader(scenario, sites, geography, topology, cluster.shares, initial_roles, needs)

    if scenario.leader != "best" or cluster.roles.preferred_leaders:
        return _Leaders(*chosen_for(_Needs()), own={})

    own = dict(_counting_leaders(cluster.entries, sites, geography, cluster.shares, initial_roles))
    led = [entry for entry in cluster.entries if entry.protocol.has_leader and entry.options.get("leaders") != "home"]
    needs = {entry.label: _needs(entry, len(sites), reads) for entry in led if entry.label not in own}
    first, choice = chosen_for(min(needs.values(), default=_Needs()))  # whatever the order of the protocols
    for label, own_needs in needs.items():
        leader, reason = chosen_for(own_needs)
        if leader is not None and leader != first:
            own[label] = (leader, reason)
    return _Leaders(first, choice, own)


def _counting_leaders(
    entries: Sequence[ProtocolEntry], sites: Sequence[str], geography: Geography, shares: Sequence[float], roles: Roles
) -> Iterator[tuple[str, tuple[int, str]]]:
    candidates = roles.full_voters(geography.tie_order or range(len(sites)))
    for entry in entries:
        if found := own_leader(entry.protocol, entry.all_options(len(sites)), geography, shares, candidates):
            leader, mean_ms = found
            choice = f"{sites[leader]} has the lowest mean of its own closed form, {rounded(mean_ms)} ms."
            yield entry.label, (leader, choice)


def _needs(entry: ProtocolEntry, size: int, reads: float) -> _Needs:
    options = entry.all_options(size)
    lease_reads = reads if option_value(options, "reads", "log") == "lease" else 0.0

    voters = option_value(options, "group_size", 0) or len(entry.initial_roles(size).voters(range(size)))
    quorum = entry.protocol.quorum_sizes(voters, options).phase2
    return _Needs(0 if quorum == majority(voters) else quorum, lease_reads)


def _resolve_faults(scenario: Scenario, cluster: Cluster, topology: Topology) -> tuple[AnyFault, ...]:
    """Check the faults and the nemesis, and return the faults with the topology's site names."""
    faults = resolve_site_names(scenario.faults, topology)
    if scenario.separate_faults:
        faults = tuple(dict.fromkeys(faults))  # a repeated fault would count each of its trials twice
        for fault in faults:
            check_faults((fault,), cluster.sites, cluster.client_sites, scenario.duration)
    else:
        check_faults(faults, cluster.sites, cluster.client_sites, scenario.duration)

    background = getattr(scenario, "background", ())
    check_admin_commands((*faults, *background), cluster.entries)
    check_transfers(faults, topology, cluster.sites, cluster.named_roles)
    if scenario.nemesis is not None:
        scenario.nemesis.validate(len(cluster.sites), scenario.duration)
    return faults


def _resolved_scenario(
    scenario: Scenario, topology: Topology, cluster: Cluster, faults: tuple[AnyFault, ...]
) -> Scenario:
    """Store the resolved values, so that repeating the scenario does not depend on defaults."""
    sites = cluster.sites
    options = {}
    for entry in cluster.entries:
        given = _as_given(scenario, entry, cluster.named_roles)
        if given:
            options[entry.label] = given

    has_shares = len(set(cluster.shares)) != 1
    clients = zip(cluster.client_sites, cluster.shares, strict=True)
    client_sites = tuple(share_entry(topology, site, share if has_shares else None) for site, share in clients)

    role_sites = {}
    for role, replicas in cluster.named_roles._asdict().items():
        role_sites[role] = tuple(sites[replica] for replica in replicas)

    return msgspec.structs.replace(
        scenario, sites=sites, client_sites=client_sites, faults=faults, options=options, **role_sites
    )


def _as_given(scenario: Scenario, entry: ProtocolEntry, named: Roles) -> dict[str, Any]:
    """The entry's options, except those that follow from the scenario's roles, and with its timeouts by site."""
    by_site = site_timeouts.by_site(scenario.options.get("*", {}) | scenario.options.get(entry.label, {}))
    implied = {*role_options(entry.protocol, named), *([site_timeouts.BY_REPLICA] if by_site else [])}
    return {name: value for name, value in entry.options.items() if name not in implied} | by_site


def default_sites(topology: Topology) -> tuple[str, ...]:
    """Five regions on three continents if the topology has them, or else all that can host a replica, if few."""
    if set(DEFAULT_SITES) <= set(topology.sites):
        return DEFAULT_SITES
    sites = topology.replica_sites or topology.sites
    if len(sites) <= FEW_SITES:
        return sites
    raise ConfigError(
        f"sites: choose from the {len(topology.sites)} sites of {topology.name}: {format_sites(topology.sites)}"
    )


def _geography(cluster: Cluster, scenario: Scenario, jitter: Jitter) -> Geography:
    topology, sites, client_sites = cluster.selected, cluster.sites, cluster.client_sites
    places = topology.sites
    spread = _empirical_spread(topology) if jitter.kind == "empirical" else ()
    measured = topology.measured_delays_ns()

    def delay_ns(a: int, b: int) -> int:
        if a == b:
            return ns(scenario.local_rtt_ms / 2)
        has_replica = places[a] in sites or places[b] in sites
        return measured[a][b] if has_replica else 0

    numbers = range(len(places))
    return Geography(
        places=places,
        one_way_ns=tuple(tuple(delay_ns(a, b) for b in numbers) for a in numbers),
        replicas=tuple(places.index(site) for site in sites),
        clients=tuple(places.index(site) for site in client_sites),
        spread=spread,
    )


def _empirical_spread(topology: Topology) -> tuple[tuple[Any, ...], ...]:
    """The measured latency distribution from each site to each other site."""
    rows = []
    for source in topology.sites:
        row = [None if source == target else topology.empirical_spread(source, target) for target in topology.sites]
        rows.append(tuple(row))

    is_one_region = len({split_zone(site)[0] for site in topology.sites}) == 1
    if not any(any(row) for row in rows):
        if not is_one_region:
            raise ConfigError(
                f"jitter 'empirical': topology {topology.name} has no latency distribution for these sites; "
                "it needs stddev beside a mean, or p90 beside a median; otherwise use lognormal:CV"
            )
        warning = (
            "--jitter empirical: links between zones have no measured distribution, so this run has no jitter; "
            "use --jitter lognormal:0.1"
        )
        warn_and_keep(Doubt(warning, "The links between zones have no jitter."))
    return tuple(rows)


def _first_leader(
    scenario: Scenario,
    sites: tuple[str, ...],
    geography: Geography,
    topology: Topology,
    shares: Sequence[float],
    roles: Roles,
    needs: _Needs,
) -> tuple[int | None, str]:
    requested = scenario.leader
    candidates = roles.full_voters(range(len(sites)))
    if not candidates:
        raise ConfigError("no replica can lead in every protocol: each is a witness or a learner in one of them")

    if requested == "none":
        return None, "The first election determines the leader."
    if requested != "best":
        matches = replicas_named("leader", requested, topology, sites, roles, also=", or 'best' or 'none'")
        number = min(matches, key=sites.__getitem__) if geography.tie_order else matches[0]  # of a region's zones
        return number, f"{sites[number]} is set by the scenario."
    preferred = roles.full_voters(roles.preferred_leaders)
    if preferred:
        return preferred[0], f"{sites[preferred[0]]} is the first preferred leader."

    number, mean_ms = best_replica(geography, shares, scenario.route, roles, needs.lease_reads, needs.quorum)
    nearest = f"quorum of {needs.quorum}" if needs.quorum else "majority"
    among = "" if len(candidates) == len(sites) else " of the replicas that can lead"
    for_writes = ", for writes," if needs.lease_reads else ""
    return number, (
        f"{sites[number]} has the lowest closed-form mean latency{among} over the client sites, {rounded(mean_ms)} ms: "
        f"the round trip to the leader plus{for_writes} the leader's round trip to its nearest {nearest}."
    )


def best_replica(
    geography: Geography, shares: Sequence[float], route: Route, roles: Roles, lease_reads: float = 0.0, quorum: int = 0
) -> tuple[int, float]:
    """Like ``best_leader``, in replica numbers."""
    delays = geography.one_way_ns
    places = geography.replicas
    size = min(quorum, len(places) - len(roles.learners)) or None  # another protocol may have learners
    names = geography.places if geography.tie_order else ()
    place, mean_ms = best_leader(
        delays, places, geography.clients, shares, route, roles.at(places), size, lease_reads, names
    )
    return places.index(place), mean_ms


def has_pinned_keys(workload: Workload) -> bool:
    """Whether the default gives each closed-loop client one private key."""
    return workload.keys == "conflict" and workload.private_keys is workload.locality is msgspec.UNSET


def _with_groups(scenario: Scenario, geography: Geography, grouped: Sequence[Any]) -> tuple[Scenario, Geography]:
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

    if has_pinned_keys(workload) and any(options.groups > 1 for options in grouped):
        workload = msgspec.structs.replace(workload, private_keys=OPEN_LOOP_PRIVATE_KEYS)
        scenario = msgspec.structs.replace(scenario, workload=workload)

    if scenario.nemesis is not None:
        smallest = min((options.group_size for options in grouped if options.group_size), default=0)
        geography = msgspec.structs.replace(geography, group_size=smallest)
    return scenario, geography
