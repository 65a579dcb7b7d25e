"""Runs the search for a protocol's maximum throughput, and the load sweep that follows it, as one resumable task.

A probe is a short run at one offered load. To save simulation time, a probe may use a *slowdown*: machines that are N
times slower, at 1/N of the load. *Full scale* means no slowdown.

The next load depends only on the earlier results, which are checkpointed. Repeating a search therefore takes the same
steps without simulating them again. This is how a search resumes, and how the parent process reads a worker's results.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any, Final, Literal, TypeAlias, get_args

import msgspec
from msgspec.structs import replace

from consensus_bench.contract import ConfigError
from consensus_bench.experiments.config.client_forms import own_leader
from consensus_bench.experiments.config.entries import ProtocolEntry
from consensus_bench.experiments.config.resolve import Setup, best_replica
from consensus_bench.experiments.config.roles import combined
from consensus_bench.experiments.config.run_list import Run, leader_capacity, plan_run, run_settings, two_digits
from consensus_bench.experiments.metrics.by_kind import operations_needed
from consensus_bench.experiments.metrics.latency import NS_PER_S
from consensus_bench.experiments.runs.checkpoints import Checkpoints
from consensus_bench.experiments.runs.measure import Result, run_and_save
from consensus_bench.experiments.runs.probes import Probe, longer_timers, slowed
from consensus_bench.experiments.throughput.hot_key import STEP, KeyCheck, lowest_collapse
from consensus_bench.experiments.throughput.search import (
    ONE_KEY,
    RESOLUTION,
    WINDOW,
    Capacity,
    bottleneck,
    find_capacity,
    predicted,
    within_slo,
)
from consensus_bench.simulation.groups.fault_writes import has_several_groups
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world import Settings
from consensus_bench.topology.closed_forms import Route

Variant: TypeAlias = Literal["unbatched", "batched", "forwarded", "thrifty", "tuned", "configured"]
"""``compare`` estimates the maximum without and with batching. With "batched", clients send to the leader; with
"forwarded", followers batch their clients' requests for it. "thrifty" is "unbatched" with that option, and "tuned" is
"forwarded" with it. ``throughput`` measures with the options as configured.
"""

BATCH_SIZE: Final = 100
BATCHED_WINDOW: Final = 100_000
"""The default batch size and limit on commands in flight for the "batched" variant."""
BATCH_FILL_S: Final = 0.2
"""``Search.with_full_batches`` aims for a load at which each client site fills a batch in this time."""
BATCH_WAIT_MS: Final = 260.0
"""The batch timeout of ``Search.with_full_batches``. It exceeds ``BATCH_FILL_S``, so that batches fill first."""
_FILL_MARGIN: Final = 2.0
"""The batch timeout that goes with an estimate is this multiple of the time in which a batch fills at that load."""
_GROUP_BATCH_HEARTBEATS: Final = 0.25
"""The batch timeout of the "forwarded" variant with several groups, in heartbeat intervals."""
_PARTIAL_SHARE: Final = 0.85
"""The first guess for the capacity with partial batches, as a share of that with full ones."""
MAX_BATCHED_SLOWDOWN: Final = 10.0
"""The largest slowdown with batching. Beyond it, a batch takes so long that a probe never reaches a steady state."""
MIN_SERVED_SHARE: Final = 0.75
"""A probe with full batches counts as sustained if it serves this share of its load.

The threshold is low because completions come in bursts, which makes the measured rate noisy.
"""
PILOT_OPERATIONS: Final = 400
PILOT_RATE: Final = 400.0
"""The operation count and simulated ops/s of the pilot: a first probe at light load, used to guess the maximum."""
SLOWED_RATE: Final = 1500.0
"""Machines are slowed until a probe needs to simulate only this many operations per second."""
MIN_WINDOW: Final = 25
"""A slowdown also divides the limit on commands in flight. The slowdown is capped so that the divided limit is at least
this large."""
ESTIMATE_RESOLUTION: Final = 0.2
MIN_OPERATIONS: Final = 1500
"""A probe is extended, up to ``MAX_SECONDS``, until it measures this many operations."""
MAX_SECONDS: Final = 8.0
RAMP_ROUNDS: Final = 2.5
"""The minimum ramp-up before a probe is measured, in rounds. A round is the longest round trip plus four fsyncs and
the batch timeout."""
SHORT_ABOVE_OPS: Final = dict.fromkeys(get_args(Variant), 1000) | {"configured": 20_000}
"""Load sweep runs above this rate are shortened in proportion, down to a third of their measured time."""
_SHORTEST_SHARE: Final = 1 / 4
"""``compare`` shortens them further, down to this share, as long as they stay longer than a slow operation."""
MAX_RATE: Final = 2e6
COMPARE_LOADS: Final = (0.05, 0.3, 0.85, 1.15)
THROUGHPUT_LOADS: Final = (0.1, 0.3, 0.5, 0.7, 0.85, 0.95, 1.1)
"""Levels of the automatic load sweeps, as shares of the maximum."""
_NEAR_MAXIMUM: Final = 0.9
"""The last probes of a full-scale search replace the levels above this one."""
_IN_PROTOCOL: Final = (WINDOW, ONE_KEY)
"""The bottlenecks that do not depend on the speed of the machines."""
_BEYOND_LIMIT: Final = 2.0
"""A variant that sustains this multiple of another's hidden limit is taken not to share it."""


class Search(msgspec.Struct, frozen=True):
    """The search for one protocol and seed.

    The "configured" variant is measured at full scale. The others are estimated (see ``Findings._estimate``).
    ``loads`` are the levels of the subsequent load sweep, as fractions of the maximum.
    """

    setup: Setup
    entry: ProtocolEntry
    seed: int
    variant: Variant
    loads: tuple[float, ...] = ()
    slo: dict[str, float] = {}
    urgent: bool = False
    as_configured: bool = True
    """Whether the options and the route are the scenario's."""
    before_sweep: bool = False
    """Whether to stop after the estimate. The whole search then reuses its probes."""

    @property
    def key(self) -> str:
        """The checkpoint key that marks the search as finished."""
        return f"{'estimate' if self.before_sweep else 'search'}-{self.variant}-{self.entry.label}-seed{self.seed}"

    def probe_key(self, number: int) -> str:
        """Return the checkpoint key of a probe. Without a leader, the routes "leader" and "nearest" are the same."""
        is_same = self.variant == "forwarded" and self.setup.scenario.route == "nearest" and not self.has_leader
        variant = "batched" if is_same and not self.loads else self.variant
        return f"probe{number}-search-{variant}-{self.entry.label}-seed{self.seed}"

    @property
    def has_leader(self) -> bool:
        """Whether requests take a route to one replica that orders all commands."""
        return self.entry.protocol.has_leader and not self.entry.protocol.counts_replies

    @property
    def needs_batch_timeout(self) -> bool:
        """Whether the capacity with full batches is reached only if a timeout fills them.

        Otherwise a busy CPU does. Followers that batch for a leader are rarely busy.
        """
        return self.batch_size > 1 and self.has_leader and self.variant in ("forwarded", "tuned")

    def fill_ms(self, ops: float) -> float:
        """Return the time in which a client site fills a batch at the total rate ``ops``."""
        return 1000 * self.batch_size * len(self.setup.client_sites) / ops

    @property
    def batch_size(self) -> int:
        """The protocol's batch size, or 1 if it does not batch."""
        return int(self.option("batch_size", 1))

    @property
    def reuses_probes(self) -> bool:
        """Whether the last probes can serve as the highest levels of the load sweep."""
        s = self.setup.scenario
        alike = not s.faults and (s.duration, s.warmup) == (s.load_duration, s.sweep_warmup)
        return self.variant == "configured" and bool(self.loads) and alike and s.method > 1

    def option(self, name: str, default: float) -> float:
        """Return the option's value, or ``default`` if the value is 0 or the protocol has no such option."""
        return getattr(self.entry.all_options(len(self.setup.sites)), name, None) or default

    @property
    def unbatched_leader_ops(self) -> float:
        """The closed-form capacity of a leader without batching, or ``SLOWED_RATE`` if the profile has no costs."""
        setup = self.setup
        return leader_capacity(setup.profile, len(setup.sites), setup.scenario.workload.size) or SLOWED_RATE

    @property
    def weight(self) -> float:
        """The approximate number of simulated operations."""
        seconds = 0 if self.before_sweep else sum(self.loads)
        seconds += 2.5 * self.setup.scenario.duration if self.variant == "configured" else 0
        return 6 * SLOWED_RATE + self.unbatched_leader_ops * math.sqrt(self.batch_size) * seconds

    def slowdown(self, wanted: float) -> float:
        """Cap the slowdown ``wanted`` so that it does not distort the capacity."""
        limit = self.option("window", math.inf) / max(MIN_WINDOW, 4 * self.batch_size)
        return max(1.0, min(wanted, limit, MAX_BATCHED_SLOWDOWN if self.batch_size > 1 else math.inf))

    def with_full_batches(self, max_rate: float) -> Settings:
        """Return settings for a light load of at most ``max_rate`` in which a long batch timeout fills every batch.

        The resource usage per operation is then the same as at saturation, but the run is much cheaper to simulate.
        """
        rate = min(max_rate, max(SLOWED_RATE, len(self.setup.client_sites) * self.batch_size / BATCH_FILL_S))
        settings = self.settings(rate)
        timers = longer_timers(self.entry.all_options(len(self.setup.sites)), 10)
        options = settings.options | timers | {"batch_ms": BATCH_WAIT_MS}
        if settings.faults:
            return replace(settings, options=options)
        warmup_s = settings.warmup_s + 2 * BATCH_FILL_S
        return replace(settings, options=options, warmup_s=warmup_s, duration_s=warmup_s + 5 * BATCH_FILL_S)

    def with_workload(self, workload: Workload, operations: int) -> Settings:
        """Return the settings of a probe at full scale that offers ``workload`` instead of the scenario's."""
        settings = self.settings(workload.rate)
        measured_s = max(min(operations / workload.rate, MAX_SECONDS), 2 * self.round_s)
        settings = replace(settings, duration_s=settings.warmup_s + measured_s)
        if workload.from_trace:
            return settings
        return replace(settings, workload=workload, trace=None)

    def settings(self, rate: float, slowdown: float = 1.0, operations: int = MIN_OPERATIONS) -> Settings:
        """Return the settings of a probe at the full-scale ``rate``."""
        setup = self.setup
        scenario = setup.scenario
        configured = self.variant == "configured"
        if configured:
            duration_s = scenario.duration
            warmup_s = scenario.warmup
        else:
            duration_s = 1.5
            warmup_s = 0.5

        workload = replace(scenario.workload, rate=rate)
        base = run_settings(setup, self.entry, self.seed, workload, duration_s, warmup_s)
        if base.first_leader is None:  # preset a leader, because an election would outlast the probe
            base = replace(base, first_leader=self._preset_leader(base.route))
        if configured and scenario.faults:
            return slowed(replace(base, faults=scenario.faults), slowdown)

        is_full_scale = slowdown == 1
        for_operations_s = min(operations * slowdown / rate, MAX_SECONDS)
        measured_s = max(duration_s - warmup_s, for_operations_s)
        if is_full_scale:
            measured_s = max(measured_s, operations_needed(self.slo, setup.workload) / rate)

        ramp_s = 2 * RAMP_ROUNDS * self._round_s(slowdown)  # the load starts halfway through the warm-up
        warmup_s = max(warmup_s, ramp_s)
        drain_s = 0.0
        if (self.slo or self.reuses_probes) and is_full_scale:
            drain_s = warmup_s * 4
        return slowed(replace(base, duration_s=warmup_s + measured_s, warmup_s=warmup_s, drain_s=drain_s), slowdown)

    def _preset_leader(self, route: Route) -> int:
        setup = self.setup
        size = len(setup.sites)
        roles = combined([setup.roles, self.entry.initial_roles(size)])
        options = self.entry.all_options(size)
        voters = roles.full_voters(range(size))
        choice = own_leader(self.entry.protocol, options, setup.geography, setup.shares, voters)
        if choice is None:
            choice = best_replica(setup.geography, (), route, roles)
        leader, _ = choice
        return leader

    @property
    def round_s(self) -> float:
        """The time of one round of replication at full scale."""
        return self._round_s(1.0)

    def _round_s(self, slowdown: float) -> float:
        """Estimate the time of one round of replication."""
        largest_rtt_s = 2 * max(map(max, self.setup.geography.one_way_ns)) / NS_PER_S
        fsyncs_s = 4 * self.setup.profile.fsync_ms / 1000
        batching_s: float = self.option("batch_ms", 0) * slowdown / 1000
        return largest_rtt_s + fsyncs_s + batching_s


def scorecard_searches(setup: Setup) -> list[Search]:
    """Plan a search for each ``Variant`` that a protocol supports.

    A load sweep follows the batched search if the user enabled batching, and otherwise the unbatched search. There is
    none if most operations are local reads: the maximum is then too high to simulate quickly at full scale.
    """
    scenario = setup.scenario
    if scenario.load_rates != "auto" or not leader_capacity(setup.profile, len(setup.sites), scenario.workload.size):
        return []
    is_mostly_local = scenario.has_local_reads and scenario.workload.reads > 0.5
    loads = () if is_mostly_local else COMPARE_LOADS

    searches = []
    for seed in scenario.seeds[: scenario.sweep_seeds]:
        for entry in setup.entries:
            by_batching = _by_batching(Search(setup, entry, seed, "unbatched", loads))
            searches += by_batching
            for search in by_batching:
                searches += _with_thrifty(search)
    return searches


def _by_batching(given: Search) -> list[Search]:
    """Return the searches without and with batching. ``given`` has the user's options, which may enable it."""
    if given.batch_size > 1:
        unbatched = _variant(given, "unbatched", batch_size=1, batch_ms=0.0)
        return [*unbatched, *_by_route(replace(given, variant="batched"))]

    window = given.entry.options.get("window", max(BATCHED_WINDOW, given.option("window", 0)))
    searches = [given]
    for batched in _variant(given, "batched", batch_size=BATCH_SIZE, window=window):
        searches += _by_route(batched)
    return searches


def _with_thrifty(search: Search) -> list[Search]:
    """Return the counterpart of ``search`` with thrifty quorums, if it has one that differs."""
    has_forwarded = search.variant == "batched" and not search.entry.protocol.counts_replies
    if search.setup.scenario.method == 1 or has_forwarded or search.option("thrifty", False):
        return []
    return _variant(search, "thrifty" if search.variant == "unbatched" else "tuned", thrifty=True)


def _by_route(batched: Search) -> list[Search]:
    """Return the "batched" and the "forwarded" search. Any load sweep stays with the scenario's own route."""
    setup = batched.setup
    scenario = batched.setup.scenario
    if scenario.method == 1 or batched.entry.protocol.counts_replies:
        return [batched]

    def routed(variant: Variant, route: Route) -> Search:
        if route == scenario.route:
            return replace(batched, variant=variant)
        rerouted = replace(setup, scenario=replace(scenario, route=route))
        return replace(batched, setup=rerouted, variant=variant, loads=(), as_configured=False)

    forwarded = routed("forwarded", "nearest" if scenario.route == "leader" else scenario.route)
    if setup.has_several_groups(batched.entry) and not (batched.as_configured or batched.option("batch_ms", 0)):
        # A machine with spare CPU would send small batches to the busiest one, which follows its groups.
        delay_ms = _GROUP_BATCH_HEARTBEATS * batched.option("heartbeat_ms", 0)
        forwarded = next(iter(_variant(forwarded, "forwarded", batch_ms=delay_ms)), forwarded)
    return [routed("batched", "leader"), forwarded]


def _variant(given: Search, variant: Variant, **changes: Any) -> list[Search]:
    """Return a list that holds the search with changed options.

    The list is empty if a value is invalid or the protocol lacks the first option in ``changes``. Any other option that
    the protocol lacks is ignored.
    """
    known = given.entry.protocol.options_type.__struct_fields__
    options = given.entry.options | {name: value for name, value in changes.items() if name in known}
    search = replace(given, entry=replace(given.entry, options=options), variant=variant, loads=(), as_configured=False)
    try:
        search.entry.all_options(len(search.setup.sites))
    except ConfigError:
        return []
    first_option = next(iter(changes))
    return [search] if first_option in known else []


class _NoResult(Exception):
    """A run violated a property, or is not finished."""


class Findings:
    """The results of a search. The constructor executes ``search``, calling ``result_of`` for each run.

    ``capacity`` is the maximum within the SLO, and ``saturation`` ignores the SLO. Both stay None if a run is
    unfinished or has a violation.
    """

    def __init__(self, search: Search, result_of: Callable[[Run], Result | None]) -> None:
        self.search = search
        self.runs: list[Run] = []
        self.results: dict[str, Result] = {}
        self.probes: list[Probe] = []
        self.capacity: Capacity | None = None
        self.saturation: Capacity | None = None
        self.batch_ms = search.option("batch_ms", 0.0)
        """The batch timeout with which the protocol reaches the capacity. An estimate may need a longer one."""
        self.hidden_limit_ops: float | None = None
        """The capacity, if the load sweep found a limit in the protocol that the estimate had missed."""
        self.livelock_ops: float | None = None
        """The capacity, if the load sweep found that many keys livelock together."""
        self._result_of = result_of
        self._key_probes = 0
        self._has_checked_key = False
        with suppress(_NoResult):
            found = self._measure() if search.variant == "configured" else self._checked_estimate()
            self.capacity = within_slo(self._probe, found, search.slo) if search.slo else found
            self.saturation = found

    @property
    def is_limited_by_key(self) -> bool:
        """Whether the workload's hottest key limits the capacity."""
        return self.capacity is not None and self.capacity.resource == ONE_KEY

    def check_hot_key(self) -> None:
        """Lower the estimate to what the hottest key allows. One with the scenario's options is already checked."""
        if self.capacity and not self._has_checked_key:
            with self._revising():
                self.capacity = self._within_key_limit(self.capacity)

    def check_hidden_limit(self, limit_ops: float) -> None:
        """Search again at full scale if this variant does not get well beyond another's ``hidden_limit_ops``."""
        rate = _BEYOND_LIMIT * limit_ops
        if self.capacity and self.capacity.ops > rate:
            with self._revising():
                if self._probe(rate).saturated:
                    self.capacity = self._at_full_scale(limit_ops, ESTIMATE_RESOLUTION)

    def check_livelock(self, limit_ops: float) -> None:
        """Lower the estimate to what all keys together allow, starting from another variant's ``livelock_ops``."""
        if self.capacity and self.livelock_ops is None:
            with self._revising():
                self.capacity = self._within_livelock(self.capacity, limit_ops)

    @contextmanager
    def _revising(self) -> Iterator[None]:
        """Withdraw the estimate if a run that checks it is unfinished or has a violation."""
        try:
            yield
        except _NoResult:
            self.capacity = None
        self.saturation = self.capacity

    def _measure(self) -> Capacity:
        guess = self._estimate().ops or PILOT_RATE
        at_full_scale: list[tuple[Probe, int]] = []

        def probe_at(rate: float) -> Probe:
            at_full_scale.append((self._probe(rate), len(self.runs) - 1))
            return at_full_scale[-1][0]

        found = find_capacity(probe_at, guess, MAX_RATE)
        last = {probe.saturated: index for probe, index in at_full_scale}  # the two that enclose the maximum
        if not self.search.reuses_probes or len(last) < 2:
            self._sweep(found)
            return found
        reused = [replace(self.runs[last[saturated]], purpose="load") for saturated in (False, True)]
        self.runs = [run for index, run in enumerate(self.runs) if index not in last.values()]
        self._sweep(found, _NEAR_MAXIMUM)
        self.runs += reused
        return found

    def _checked_estimate(self) -> Capacity:
        """Estimate the maximum, and search again at full scale if the load sweep contradicts the estimate.

        Slowed machines can hide a limit that does not depend on machine speed, such as a rate limiter in the protocol.
        """
        found = self._estimate()
        if self.search.as_configured:
            found = self._within_key_limit(found)
        if self.search.before_sweep:
            return found

        levels = self._sweep(found)
        if not (found.resource == ONE_KEY or self._collapse_ops(levels)):  # those are not sharp enough for a search
            found = self._agreeing_with(levels, found)

        collapse_ops = self._collapse_ops([*levels, *self.probes])
        if collapse_ops is None:
            return found
        found = self._within_livelock(found, collapse_ops / STEP)
        self.hidden_limit_ops = None
        self.livelock_ops = found.ops
        return found

    def _collapse_ops(self, probes: list[Probe]) -> float | None:
        """Return the lowest load at which many keys livelock together, if the workload has many that conflict."""
        if self.search.setup.workload.keys == "conflict" or not self._checks_keys:
            return None
        return lowest_collapse(probes)

    def _within_livelock(self, found: Capacity, first_rate: float) -> Capacity:
        search = self.search
        check = KeyCheck(self._key_probe, search.round_s)
        ops = check.limit_of_all_keys(search.setup.workload, first_rate, found.ops)
        return found if ops is None else Capacity(ops, ONE_KEY, probe=found.probe)

    def _agreeing_with(self, levels: list[Probe], found: Capacity) -> Capacity:
        """Return ``found``, or the result of a search at full scale if one of the sweep's ``levels`` contradicts it."""
        for probe in levels:
            limit, _ = bottleneck(probe)
            is_hidden = probe.saturated and limit in _IN_PROTOCOL and limit != found.resource
            if is_hidden or probe.saturated != (probe.offered_ops > found.ops):
                measured = self._at_full_scale(predicted(probe) or PILOT_RATE, RESOLUTION)
                if measured.resource in _IN_PROTOCOL and found.resource not in _IN_PROTOCOL:
                    self.hidden_limit_ops = measured.ops
                return measured
        return found

    @property
    def _checks_keys(self) -> bool:
        """With several groups, one key would load only one of them."""
        setup = self.search.setup
        return setup.scenario.method > 1 and not setup.has_several_groups(self.search.entry)

    def _within_key_limit(self, found: Capacity) -> Capacity:
        """Lower ``found`` to what the hottest key allows."""
        search = self.search
        self._has_checked_key = True
        if not self._checks_keys:
            return found
        ops = KeyCheck(self._key_probe, search.round_s).limit(search.setup, search.seed, found.ops)
        return found if ops is None else Capacity(ops, ONE_KEY, probe=found.probe)

    def _key_probe(self, workload: Workload, operations: int) -> Probe:
        """Run a probe of the hot key's check. It is not one of ``probes``, whose rates are those of the whole load."""
        search = self.search
        settings = search.with_workload(workload, operations)
        key = f"key-{search.probe_key(self._key_probes)}"
        self._key_probes += 1
        return self._execute(Run(key, "capacity", search.entry.label, search.seed, workload.rate, settings, 0), 1.0)

    def _estimate(self) -> Capacity:
        """Estimate the maximum with a search on slowed machines.

        With batching, extrapolate from the utilization of one probe with full batches instead, unless that probe
        does not sustain its load, the limit on commands in flight (``window``) may be the bottleneck, or replicas
        would lag first. Several groups divide the load too finely to fill their batches in such a probe.
        """
        search = self.search
        rate = search.unbatched_leader_ops / 4
        slowdown = search.slowdown(rate / PILOT_RATE)
        pilot = self._probe_with(search.settings(rate, slowdown, PILOT_OPERATIONS), slowdown)
        guess = predicted(pilot)
        if not guess:
            guess = rate

        fills_batches = search.batch_size > 1 and not search.setup.has_several_groups(search.entry)
        if fills_batches and pilot.utilization and _variant(search, "batched", batch_ms=BATCH_WAIT_MS):
            full = self._probe_with(search.with_full_batches(guess), confirm=False)
            guess = full.offered_ops / full.utilization

            commit_ms = pilot.numbers.commit.mean_ms
            latency_s = min(commit_ms / 1000, 1.0) if commit_ms else 1.0
            window_ops = search.option("window", math.inf) / latency_s  # Little's law
            sustains_load = full.served_ops > MIN_SERVED_SHARE * full.offered_ops
            if guess < window_ops and sustains_load and not full.sheds_replicas:
                return self._extrapolated(guess, full)
            guess = min(guess, window_ops)

        capacity = find_capacity(self._slowed_probe, guess, MAX_RATE, ESTIMATE_RESOLUTION)
        return self._after_catch_up(capacity)

    def _after_catch_up(self, found: Capacity) -> Capacity:
        """Lower ``found`` to what is served at full scale, where catch-up traffic takes more of a full NIC."""
        if not found.ops or not any(probe.competes_with_catch_up and probe.slowdown > 1 for probe in self.probes):
            return found
        probe = self._probe(found.ops)
        return replace(found, ops=min(found.ops, probe.served_ops)) if probe.saturated else found

    def _extrapolated(self, ops: float, full: Probe) -> Capacity:
        """Return the capacity ``ops`` with full batches, and raise ``batch_ms`` if only that fills them.

        Search at full scale instead if the timeout is the user's, or exceeds the heartbeat interval, which limits a
        follower's wait. Slowed machines overstate the capacity with partial batches.

        Without a leader, "tuned" gets the timeout only for its latency. Otherwise its batches grow with the queues, and
        the busy replicas move their quorums to farther peers.
        """
        search = self.search
        fill_ms = self.search.fill_ms(ops)
        gains = search.needs_batch_timeout or search.variant == "tuned"
        if gains and not search.as_configured and fill_ms <= search.option("heartbeat_ms", 0):
            self.batch_ms = max(self.batch_ms, float(math.ceil(_FILL_MARGIN * fill_ms)))
        if search.needs_batch_timeout and self.batch_ms < fill_ms:
            return self._at_full_scale(_PARTIAL_SHARE * ops, ESTIMATE_RESOLUTION)
        _, replica, resource = full.busiest
        return Capacity(ops, resource, replica, full)

    def _at_full_scale(self, guess: float, resolution: float) -> Capacity:
        """Search at full scale.

        If batches may stay partial, the utilization law overstates the capacity. It is then at most what was served.
        """
        found = find_capacity(self._probe, guess, MAX_RATE, resolution)
        overloaded = [probe.served_ops for probe in self.probes if probe.slowdown == 1 and probe.saturated]
        if found.probe is None or not (overloaded and self.search.needs_batch_timeout):
            return found
        return replace(found, ops=min(found.ops, max(*overloaded, found.probe.served_ops)))

    def _slowed_probe(self, rate: float) -> Probe:
        slowdown = self.search.slowdown(rate / SLOWED_RATE)
        return self._probe_with(self.search.settings(rate, slowdown), slowdown)

    def _probe(self, rate: float) -> Probe:
        return self._probe_with(self.search.settings(rate))

    def _probe_with(self, settings: Settings, slowdown: float = 1.0, *, confirm: bool = True) -> Probe:
        search = self.search
        rate = settings.workload.rate * slowdown
        run = Run(search.probe_key(len(self.probes)), "capacity", search.entry.label, search.seed, rate, settings, 0)
        self.probes.append(self._confirmed(run, slowdown) if confirm else self._execute(run, slowdown))
        return self.probes[-1]

    def _sweep(self, found: Capacity, up_to: float = math.inf) -> list[Probe]:
        search = self.search
        levels = sorted({two_digits(share * found.ops) for share in search.loads if share <= up_to} - {0})
        runs = (plan_run(search.setup, "load", search.entry, search.seed, level) for level in levels)
        return [self._confirmed(replace(run, settings=self._with_sweep_timing(run.settings))) for run in runs]

    def _with_sweep_timing(self, settings: Settings) -> Settings:
        """Shorten a high-rate sweep run, and extend its warm-up to twice the pilot's p95 latency (at most 2 s)."""
        latency_s = min((self.probes[0].numbers.execute.p95_ms or 0) / 1000, 1.0)
        warmup_s = max(settings.warmup_s, round(2 * latency_s, 1))
        search = self.search
        full_s = settings.duration_s - settings.warmup_s
        least = 1 / 3
        if search.variant != "configured" and search.setup.scenario.method > 1:
            least = min(least, max(_SHORTEST_SHARE, 1.1 * latency_s / full_s))
            if search.batch_size > 1:  # batches grow with the queues, which looks like saturation until they settle
                warmup_s = max(warmup_s, search.settings(settings.workload.rate).warmup_s)
        if search.setup.learners or search.entry.options.get("reads") == "local" or has_several_groups(settings):
            # A few operations are then much slower than most. They must fit into half the run, or count as unbounded.
            writes = self.probes[0].numbers.by_kind.get("write_execute", self.probes[0].numbers.execute)
            least = max(least, 3 * (writes.p99_ms or 0) / 1000 / full_s)
        measured_s = full_s * min(1.0, max(least, SHORT_ABOVE_OPS[search.variant] / settings.workload.rate))
        return replace(settings, warmup_s=warmup_s, duration_s=round(warmup_s + measured_s, 6))

    def _confirmed(self, run: Run, slowdown: float = 1.0) -> Probe:
        """Execute ``run``. If it has no faults and is inconclusive, repeat it for longer."""
        probe = self._execute(run, slowdown)
        settings = run.settings
        if not probe.inconclusive or settings.faults:
            return probe
        self.runs[-1] = replace(run, purpose="capacity")  # keep its checks, but omit it from load.csv
        duration_s = 2 * settings.warmup_s + 3 * (settings.duration_s - settings.warmup_s)
        longer = replace(settings, warmup_s=2 * settings.warmup_s, duration_s=duration_s)
        return self._execute(replace(run, key=f"long-{run.key}", settings=longer), slowdown)

    def _execute(self, run: Run, slowdown: float) -> Probe:
        self.runs.append(run)
        result = self._result_of(run)
        if result is not None:
            self.results[run.key] = result
        if result is None or result.numbers is None:
            raise _NoResult
        return Probe(slowdown, result.numbers)


def tasks(runs: list[Run], searches: list[Search]) -> list[Run | Search]:
    """Combine runs and searches into one list for ``runner.execute``. Runs with the same key are executed once."""
    return [*{run.key: run for run in runs}.values(), *searches]


def do_task(task: Run | Search, parts: Checkpoints[Result], stop: Callable[[], bool]) -> None:
    """Execute a run or a search and save its results. Implements ``runner.Work``."""
    if isinstance(task, Run):
        run_and_save(task, parts, stop)
    else:
        Findings(task, lambda run: saved_result(run, parts, stop))
        parts.save(task.key, Result(task.key, [], None))


def saved_result(run: Run, parts: Checkpoints[Result], stop: Callable[[], bool]) -> Result | None:
    """Return the result of ``run``, after executing and saving it if necessary."""
    if not parts.holds(run):
        run_and_save(run, parts, stop)
    return parts.result(run.key)


def stored_findings(searches: list[Search], parts: Checkpoints[Result]) -> list[Findings]:
    """Replay the searches from the results in ``parts``, without simulating."""
    return [Findings(search, lambda run: parts.result(run.key)) for search in searches]
