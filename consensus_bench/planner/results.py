"""The results of ``plan``: the recommended deployments and what their simulations measured."""

import math
from itertools import zip_longest
from typing import Any, Final, Literal

import msgspec

from consensus_bench.inputs.disks.stalls import Stalls
from consensus_bench.inputs.latency.loading import named_region
from consensus_bench.inputs.latency.prices import Prices, is_on_aws
from consensus_bench.inputs.notices import table_doubts
from consensus_bench.measure.limits import Limit, LimitVerdict
from consensus_bench.planner.conditions import Conditions
from consensus_bench.planner.failures import Failure
from consensus_bench.planner.search import Deployment, Loss, Objective, ReadMode, Search, region_of
from consensus_bench.planner.systems.etcd_timeout import Choice, choose
from consensus_bench.planner.systems.roles import Layout
from consensus_bench.planner.systems.settings import (
    SYSTEMS,
    SystemDowntime,
    SystemSettings,
    system_settings,
    vault_settings,
    with_client,
)
from consensus_bench.planner.timeouts import Timeouts, farthest_pair, timeouts_for
from consensus_bench.scenario.scenario import MIN_REPLICAS
from consensus_bench.scenario.shared_settings import FAILOVER_TIMEOUT_MS
from consensus_bench.simulation.profiles import DEFAULT_PROFILE, Profile
from consensus_bench.topology import Topology
from consensus_bench.topology.closed_forms import DEFAULT_ROUTE, Route

TOLERATED_RATE: Final = 0.05
"""The fraction of leader crashes that may be followed by a spurious or failed election before timeouts are raised."""
DEFAULT_RATE: Final = 200
NOTICEABLE_WAIT_MS: Final = 5.0
"""A shorter wait of simulated writes is not traced to its cause."""

Flows = dict[tuple[str, str], float]


class Traffic(msgspec.Struct, frozen=True):
    """Gigabytes per million writes, keyed by source and destination region. Equal regions mean cross-zone traffic."""

    protocol: str
    replicas: tuple[str, ...]
    gigabytes: Flows

    @property
    def total_gb(self) -> float:
        """Total cross-region traffic."""
        return math.fsum(gb for (a, b), gb in self.gigabytes.items() if named_region(a) != named_region(b))

    @property
    def cross_zone_gb(self) -> float:
        """Total traffic between zones of the same region."""
        return math.fsum(gb for (a, b), gb in self.gigabytes.items() if named_region(a) == named_region(b))

    def unpriced(self, prices: Prices) -> list[tuple[str, str]]:
        """The flows that have no price."""
        return sorted(regions for regions in self.gigabytes if prices.price(*regions) is None)

    def known_cost_usd(self, prices: Prices) -> float:
        """The cost of the flows that have a price."""
        return math.fsum((prices.price(*regions) or 0.0) * gb for regions, gb in self.gigabytes.items())

    def cost_usd(self, prices: Prices) -> float | None:
        """The total cost, or None if any flow has no price."""
        return None if self.unpriced(prices) else self.known_cost_usd(prices)

    def cost_range_usd(self, prices: Prices) -> tuple[float, float] | None:
        """The total cost if each flow without a price has the lowest bundled price, and if it has the highest.

        Those are AWS' prices, so traffic elsewhere that lacks a price has no cost range.
        """
        if self.unpriced(prices) and not any(is_on_aws(origin) for origin, _ in self.gigabytes):
            return None
        ranges = [(prices.price_range(*regions), gb) for regions, gb in self.gigabytes.items()]
        lowest = math.fsum(low * gb for (low, _), gb in ranges)
        highest = math.fsum(high * gb for (_, high), gb in ranges)
        return lowest, highest


class Validation(msgspec.Struct, frozen=True):
    """The simulated latency of a deployment without a fault, in milliseconds.

    - ``mean_ms``: the mean, with client sites weighted by their load.
    - ``violated``: the names of the violated properties.
    - ``read_ms``, ``write_ms``: the mean latency of each kind of operation that the load has.
    - ``p99_ms``: the p99 of each, or None if it has too few samples.
    - ``unlimited_write_ms``: that of writes if the leader may have any number of calls in flight. It is measured only
      if the preset limits them, and writes take clearly longer than the network needs.
    """

    mean_ms: float
    violated: tuple[str, ...] = ()
    read_ms: float | None = None
    write_ms: float | None = None
    p99_ms: dict[str, float | None] = {}
    unlimited_write_ms: float | None = None


class RoleEffect(msgspec.Struct, frozen=True):
    """The recommended deployment after a ``change`` to the replicas of one ``role`` in ``region``.

    ``traffic`` is per million operations of the planned mix.
    """

    change: Literal["none", "removed", "full voter"]
    role: str
    region: str
    deployment: Deployment
    traffic: Traffic | None


class Elections(msgspec.Struct, frozen=True):
    """The number of spurious elections (``needless``) and the time to elect a leader after each crash."""

    timeouts: Timeouts
    needless: int
    leaderless_ms: list[float]


class Plan(msgspec.Struct, frozen=True, kw_only=True):
    """The result of ``consensus-bench plan`` for the numbers of voters in ``sizes``.

    ``rows`` are the ranked deployments and ``today`` is the user's current one. ``led`` is the best leader-based
    deployment, ``timeouts`` are recommended for it, and ``elections`` are simulated with those timeouts.
    ``validation``, ``failures`` and ``traffic`` are simulated for ``advised``, the last for each of its protocols and
    for writes of ``value_bytes`` bytes. ``outage_s`` is the user's target for the election time.

    ``role_effects`` and ``per_kind_ms``, the mean latency by kind of operation and client site, describe the first row,
    which need not be ``advised``. ``read_by`` is None without reads. ``not_applicable`` gives the reason for each
    requested protocol that could not be ranked. ``led_per_kind_ms`` is ``per_kind_ms`` for ``led``, and
    ``monthly_traffic`` is the advised deployment's in a month at ``rate`` operations per second. ``stalls`` are those
    of the scrape in ``profile``, and ``max_outage_s`` is ``outage_s`` if the user gave it.

    With a ``system``, the deployments are only its own, and ``leaderless`` is the best that it cannot run.
    """

    topology: Topology
    objective: Objective = "mean"
    survive: Loss | None = None
    found: Search
    rows: list[Deployment]
    sizes: list[int] = []
    today: Deployment | None = None
    validation: Validation | None = None
    led: Deployment | None = None
    timeouts: Timeouts | None = None
    elections: Elections | None = None
    traffic: list[Traffic] = []
    value_bytes: int = 0
    prices: Prices
    outage_s: float = 1.0
    client_timeout_ms: float = FAILOVER_TIMEOUT_MS
    conflict: float = 0.0
    """The share of operations that take EPaxos' slow path."""
    reads: float = 0.0
    """The share of operations that are reads."""
    read_by: ReadMode | None = None
    leaderless_read_by: ReadMode = "log"
    per_kind_ms: dict[str, dict[str, float]] = {}
    role_effects: list[RoleEffect] = []
    calculated_limits: list[LimitVerdict] = []
    simulated_limits: list[LimitVerdict] = []
    not_applicable: dict[str, str] = {}
    led_per_kind_ms: dict[str, dict[str, float]] = {}
    rate: float = DEFAULT_RATE
    monthly_traffic: Traffic | None = None
    profile: str | Profile = DEFAULT_PROFILE
    stalls: tuple[Stalls, ...] = ()
    max_outage_s: float | None = None
    system: str = ""
    leaderless: Deployment | None = None
    named: Search = Search([], [], 0)
    """The deployments of the protocols that the user has named beside ``system``. Only the JSON output has them."""
    has_given_sites: bool = False
    """Whether the user has stated the placement, which is then ``advised``."""
    has_given_leader: bool = False
    own_zones: list[str] = []
    """The zones that the user has named."""
    better_leader: Deployment | None = None
    """The replicas of ``with_given_leader`` under their best leader, if that is another."""
    best_placement: Deployment | None = None
    """With given sites, the best of the ``searched`` deployments. ``no_search`` says why there is none."""
    searched: int = 0
    no_search: str = ""
    search_limits: str = ""
    failures: list[Failure] = []
    """What a leader crash costs the users under ``main_settings``. With ``shows_each_failure``, the others follow."""
    failures_at_default: list[Failure] = []
    """The same at the system's default, or nothing if that is recommended."""
    route: Route = DEFAULT_ROUTE
    has_own_load: bool = False
    """Whether the user gave a rate or a value size. The advice then states its effect."""
    via_nearest: Deployment | None = None
    """Under the route "any", the advice for clients that prefer the nearest replica."""
    via_nearest_ms: float = math.inf
    """Their mean latency with ``advised``."""
    unmeasured: list[str] = []
    """Sites that were not candidates because round-trip times are missing."""
    restricted: list[str] = []
    """Regions that were not candidates because they need the provider's approval."""
    setting_warnings: list[str] = []
    given_limits: list[Limit] = []
    needed_per_region: dict[str, int] = {}
    """The flags that list more replicas in a region than ``--per-region`` allows, and that number."""

    @property
    def input_warnings(self) -> list[str]:
        """The warnings on the settings and the latency table, which are also logged."""
        return [*self.setting_warnings, *table_doubts(self.topology.warnings)]

    @property
    def violations(self) -> list[str]:
        """The properties that were violated in the simulations."""
        by_failure = [name for each in self.failures + self.failures_at_default for name in each.violated]
        return list(dict.fromkeys([*(self.validation.violated if self.validation else ()), *by_failure]))

    @property
    def shows_each_failure(self) -> bool:
        """Whether the user has asked about one system or placement, and so gets the loss of each region too."""
        return bool(self.system) or self.has_given_sites

    @property
    def p99_ms(self) -> dict[str, float | None]:
        """The simulated p99 of ``system`` at ``rate``, by kind of operation. It needs a preset."""
        has_preset = self.system and SYSTEMS[self.system].default_election_ms
        return self.validation.p99_ms if self.validation and has_preset else {}

    @property
    def deployable_first(self) -> list[Deployment]:
        """``rows``, starting with the leader-based deployments, which production systems can run."""
        return sorted(self.rows, key=lambda each: each.leader is None)

    @property
    def advised(self) -> Deployment:
        """The plan's one advice: the best deployment with a leader, if there is one. It is for its main protocol."""
        return self.deployable_first[0]

    @property
    def limits(self) -> list[LimitVerdict]:
        """The verdict on each limit for each protocol: that of the simulation, unless the closed form exceeds it."""
        return [
            calculated if simulated is None or calculated.verdict == "exceeded" else simulated
            for calculated, simulated in zip_longest(self.calculated_limits, self.simulated_limits)
        ]

    @property
    def deciding_limits(self) -> list[LimitVerdict]:
        """The verdicts that decide the exit status: those of the advised protocol, or of one that their limit names."""
        return [
            each
            for each in self.limits
            if each.protocol in (self.advised.main_protocol, "all")
            or Limit(each.protocol, each.measure, each.limit) in self.given_limits
        ]

    @property
    def shown(self) -> list[Deployment]:
        """The ranked deployments, and then those ``beside`` them."""
        return [*self.rows, *self.beside]

    @property
    def beside(self) -> list[Deployment]:
        """Today's deployment, the user's cluster with a better leader, and the best placement, if there are any."""
        others = (self.today, self.better_leader if self.yours else None, self.best_placement)
        return [each for each in others if each is not None]

    @property
    def yours(self) -> Deployment | None:
        """The cluster that the user runs."""
        return self.advised if self.has_given_sites else self.today

    @property
    def with_given_leader(self) -> Deployment | None:
        """The deployment whose leader the user has named."""
        return (self.yours or self.advised) if self.has_given_leader else None

    def replacing(self, old: Deployment, new: Deployment) -> Plan:
        """Return the plan with ``new`` in place of the user's own cluster, ``old``."""
        if not self.has_given_sites:
            return msgspec.structs.replace(self, today=new)

        def swapped(deployments: list[Deployment]) -> list[Deployment]:
            return [new if each == old else each for each in deployments]

        found = self.found
        found = msgspec.structs.replace(
            found, best=swapped(found.best), front=swapped(found.front), by_size=swapped(found.by_size)
        )
        return msgspec.structs.replace(self, found=found, rows=swapped(self.rows), led=new)

    @property
    def settings(self) -> list[SystemSettings]:
        """The recommended timeouts, roles and read mode as settings for ``system`` and each that can run ``led``."""
        if self.led is None or self.timeouts is None:
            return []
        roles = self.led.voters, self.led.witnesses, self.led.learners, self.led.preferred_leaders
        voters, witnesses, learners, leaders = ([region_of(self.topology, site) for site in sites] for sites in roles)
        coded = [region for region in voters + learners if not self.topology.names_location(region)]
        cities = {region: self.topology.city(region) for region in coded}
        layout = Layout(voters, witnesses, learners, leaders, self.read_by, cities, self.route)
        able = [name for name, each in SYSTEMS.items() if each.can_run(self.led, self.read_by, self.route)]
        systems = [each for each in self._settings_of(self.led, layout) if each.system.lower() in (self.system, *able)]
        if not self.failures or self.system:
            return systems
        main = self._main_among(systems)
        downtime = SystemDowntime(self.failures[0])
        return [msgspec.structs.replace(each, downtime=downtime) if each is main else each for each in systems]

    @property
    def main_settings(self) -> SystemSettings | None:
        """The settings of ``system``, or else of the likeliest one that can run the plan."""
        return self._main_among(self.settings)

    def _main_among(self, systems: list[SystemSettings]) -> SystemSettings | None:
        name = self.system or ("consul" if self.led and self.led.protocols == ("raft-hashicorp",) else "etcd")
        return min(systems, key=lambda each: each.system.lower() != name, default=None)

    @property
    def own_settings(self) -> SystemSettings | None:
        """The settings of ``system``, if there is one."""
        return next((each for each in self.settings if each.system.lower() == self.system), None)

    @property
    def etcd_timeout(self) -> Choice | None:
        """How etcd's election timeout was chosen for ``led``."""
        return None if self.led is None else self._etcd_timeout_of(self.led)

    @property
    def timeout_factor(self) -> float:
        """How much longer than usual the timeouts of ``led`` had to be. It applies to all, to keep them comparable."""
        if self.led is None or self.timeouts is None:
            return 1
        return self.timeouts.heartbeat_ms / timeouts_for(self.topology, self.led.voters).heartbeat_ms

    def _timeouts_of(self, deployment: Deployment) -> Timeouts:
        return timeouts_for(self.topology, deployment.voters).scaled(self.timeout_factor)

    def _etcd_timeout_of(self, deployment: Deployment) -> Choice:
        network_ms = self._timeouts_of(deployment).election_timeout_ms[0]
        voters = deployment.voters
        return choose(network_ms, farthest_pair(self.topology, voters)[0], len(voters), self.stalls, self.max_outage_s)

    def _settings_of(self, deployment: Deployment, layout: Layout | None = None) -> list[SystemSettings]:
        rtt_ms = farthest_pair(self.topology, deployment.replicas)[0]
        etcd = self._etcd_timeout_of(deployment)
        timeouts = self._timeouts_of(deployment)
        found = system_settings(timeouts, rtt_ms, layout, etcd.election_timeout_ms, self.max_outage_s)
        vault = vault_settings(timeouts, rtt_ms, layout, self.max_outage_s)
        systems = [*found, vault] if self.system == "vault" else found
        return [with_client(each, self.route, self.client_timeout_ms) for each in systems]

    def conditions_of(self, deployment: Deployment) -> Conditions:
        """A deployment whose only protocol stands for a system has that system's settings."""
        systems = {each.system.lower(): each for each in self._settings_of(deployment)}
        if self.system and deployment.protocols == (SYSTEMS[self.system].protocol,):
            contacts = SYSTEMS[self.system].contacts_tie_breakers(self.route)
            return Conditions(self.profile, systems[self.system], has_witnesses=False, contacts_tie_breakers=contacts)
        preset = next((each for each in systems.values() if deployment.protocols == (each.protocol,)), None)
        return Conditions(self.profile, preset)

    def scenario_keys(self, deployment: Deployment) -> dict[str, Any]:
        """The user's settings beyond the demand. The scenario files and every run under the user's load have them."""
        keys = self.conditions_of(deployment).changes(self.topology, deployment)
        keys.setdefault("client_timeout_ms", self.client_timeout_ms)
        return keys | {"workload": {"size": self.value_bytes, "rate": self.rate}}

    def with_only(self, deployment: Deployment) -> Plan:
        """Return the plan that advises one of the ``shown`` deployments, without what was computed for another."""
        has_settings = deployment.leader is not None and len(deployment.voters) >= MIN_REPLICAS
        return msgspec.structs.replace(
            self,
            rows=[deployment],
            today=None,
            better_leader=None,
            best_placement=None,
            validation=None,
            via_nearest=None,
            led=deployment if has_settings else None,
            timeouts=self._timeouts_of(deployment) if has_settings else None,
            elections=None,
            traffic=[],
            monthly_traffic=None,
            per_kind_ms={},
            led_per_kind_ms={},
            role_effects=[],
            calculated_limits=[],
            simulated_limits=[],
            failures=[],
            failures_at_default=[],
        )

    def objective_ms(self, deployment: Deployment) -> float:
        """The objective without a failure."""
        return {"mean": deployment.mean_ms, "p99": deployment.p99_ms, "worst": deployment.worst_ms}[self.objective]

    def validation_of(self, deployment: Deployment) -> Validation | None:
        """The simulation of ``deployment``, if there was one."""
        return self.validation if deployment == self.advised else None
