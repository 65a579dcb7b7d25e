"""The settings of a failover experiment, and their validation."""

import math
from collections.abc import Mapping
from typing import TYPE_CHECKING, Annotated, Any, ClassVar, Final, Self, cast

import msgspec
from msgspec.structs import replace

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.workloads.sources import trace_end_s, with_default_clients
from consensus_bench.measure.metrics.intervals import MAX_RUNS, MIN_RUNS
from consensus_bench.measure.metrics.latency import NS_PER_S
from consensus_bench.scenario import shared_settings as shared
from consensus_bench.scenario.conditions import ONE_CONTACT
from consensus_bench.scenario.fields import Condition, Setting
from consensus_bench.scenario.scenario import FAULT_TYPES, Scenario, make_scenario_of
from consensus_bench.scenario.trial_length import last_end_s
from consensus_bench.simulation.faults import AnyFault, Fault
from consensus_bench.simulation.faults.kinds import Crash, InstantaneousFault
from consensus_bench.simulation.faults.parsing import fault_line, parse_faults
from consensus_bench.simulation.faults.site_names import resolve_site_names
from consensus_bench.simulation.faults.times import time_text
from consensus_bench.simulation.faults.validation import check_faults
from consensus_bench.simulation.workload import DEFAULT_WORKLOAD, Workload
from consensus_bench.topology.deployment import matching_sites

if TYPE_CHECKING:
    from consensus_bench.scenario.resolve import Setup

KIND: Final = "failover"
"""The value of ``kind`` in a failover scenario file."""
DEFAULT_TRIALS: Final = 100
SETTLE_S: Final = 2.0
DEFAULT_PRECISION: Final = 10.0
_FIRST_SEEDS: Final = tuple(range(1, MIN_RUNS + 1))
_EARLY_AT_S: Final = 2.0
_USUAL_END_S: Final = 10.0
"""The default duration suits faults that begin, and if they heal also end, by this time."""
_LATEST_S: Final = 600.0
"""A fault that ends later is meant never to end."""
CLIENTS: Final = 4
"""The default number of clients per site in a closed loop. The load is low so that queueing does not mask the fault."""


def _parse_reroute(name: str, value: Any) -> Any:
    is_lines = isinstance(value, list | tuple)
    return dict(_reroute_pair(name, str(line)) for line in value) if is_lines else value


def _reroute_pair(name: str, line: str) -> tuple[str, str]:
    """Split SITE=SITE at the middle "=", because both names may be like ``region=east``."""
    parts = line.split("=")
    middle = len(parts) // 2
    site = "=".join(parts[:middle]).strip()
    if not site:
        raise ConfigError(f"{name} {line}: expected SITE=SITE, such as Virginia=Dublin")
    return site, "=".join(parts[middle:]).strip()


def _starts_a_fault(setup: Setup) -> bool:
    scenario = cast(Failover, setup.scenario)
    is_implied = bool(scenario.settle) and scenario.at == _EARLY_AT_S
    return is_implied or any(fault.at == _seconds(scenario.at) for fault in scenario.faults)


def _starts_steady(warmup: Any, leader: Any, background: Any) -> bool:
    """Whether a trial is in its steady state soon enough for a fault at ``_EARLY_AT_S``."""
    return bool(warmup == Failover().warmup and leader != "none" and not background)


def _ends_a_fault(setup: Setup) -> bool:
    scenario = cast(Failover, setup.scenario)
    return any(fault.duration == _seconds(scenario.restart_after or 0) for fault in scenario.faults)


class Failover(Scenario, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A failover scenario, with one trial per seed, fault and protocol."""

    command: ClassVar[str] = KIND
    separate_faults: ClassVar[bool] = True
    highest_default_rate: ClassVar[float] = 100.0
    unsupported: ClassVar[Mapping[str, str]] = {
        "nemesis": "failover measures a single fault; use `consensus-bench soak` for random faults",
        "processes": "failover measures a single fault; run processes with compare or study",
        **dict.fromkeys(("load_rates", "conflict_levels"), "failover has no sweeps"),
    }
    unused: ClassVar[tuple[str, ...]] = (
        "load_duration",
        "conflict_duration",
        "sweep_warmup",
        "sweep_seeds",
        "min_distance_km",
        "least_samples",
        "most_seeds",
        "no_sweeps",
    )

    shorthands: ClassVar[tuple[Setting, ...]] = tuple(
        replace(each, default_text="up to 100") if each.key == "rate" else each for each in Scenario.shorthands
    )

    name: str = "failover"
    workload: Workload = replace(DEFAULT_WORKLOAD, clients=CLIENTS)
    seeds: Annotated[
        tuple[int, ...],
        replace(
            Scenario.declared()["seeds"],
            default_text=f"as many as --precision needs; {DEFAULT_TRIALS} with --limit",
            is_derived=True,
        ),
    ] = tuple(range(1, DEFAULT_TRIALS + 1))
    precision: Annotated[
        float,
        replace(
            Scenario.declared()["precision"],
            help="Add trials until the average user's median downtime is known within PERCENT, or "
            "within 100 ms, and while only the tails can separate two protocols. Busy clusters get fewer. "
            "With 0, no trials are added.",
            default_text=f"{DEFAULT_PRECISION:g}; 0 with --runs or --limit",
            is_derived=True,
        ),
    ] = 0.0
    duration: float = 20.0
    client_timeout_ms: Annotated[float, replace(Scenario.declared()["client_timeout_ms"], default_text="")] = (
        shared.FAILOVER_TIMEOUT_MS
    )
    load_rates: tuple[float, ...] = ()
    conflict_levels: tuple[float, ...] = ()
    faults: tuple[AnyFault, ...] = (Crash(target="leader"),)
    # fmt: off
    background: Annotated[tuple[AnyFault, ...], Setting(
        "Add a fault that lasts for the whole run, such as lossy-link:all,rate=0.01 (repeatable).", "KIND:TARGET",
        "Faults", repeated="background", accepts=FAULT_TYPES, show=fault_line, always_saved=True)] = ()
    at: Annotated[float, Setting(
        "Start the fault at this simulated time, unless it has its own start time.", "SECONDS", "Faults",
        default_text=f"{_EARLY_AT_S:g}; 5 with --duration, --warmup, --background or --leader none",
        always_saved=True, is_derived=True, needs=(Condition(_starts_a_fault, "faults without a start time"),))] = 5.0
    settle: Annotated[float, Setting(
        "End a trial once every site has recovered and this much time has passed undisturbed, or prolong it "
        "while a replica catches up. With 0, every trial has exactly the duration.", "SECONDS", "Runs",
        least=0, most=3600, default_text=f"{SETTLE_S:g}; 0 with --duration",
        is_derived=True)] = 0.0
    restart_after: Annotated[float | None, Setting(
        "End the fault this long after it starts, unless it has its own duration.", "SECONDS", "Faults",
        default_text="never", needs=(Condition(_ends_a_fault, "lasting faults without a duration"),))] = None
    election_timeout_ms: Annotated[tuple[float, float] | None, replace(shared.ELECTION_TIMEOUT, common=True)] = None
    heartbeat_ms: Annotated[float | None, shared.HEARTBEAT] = None
    reroute: Annotated[dict[str, str], Setting(
        "Make clients at the first site retry at the second site (repeatable).", "SITE=SITE", "Faults",
        repeated="reroute", parse=_parse_reroute, default_text="the nearest other replica", always_saved=True,
        needs=(ONE_CONTACT,),
    )] = msgspec.field(default_factory=dict)
    # fmt: on

    @classmethod
    def with_implied(cls, data: Mapping[str, Any]) -> Mapping[str, Any]:
        """Run no more trials, and no longer ones, than the medians need, unless their number or duration is given.

        A limit applies to the worst trial, so it gets all of ``DEFAULT_TRIALS``.
        """
        implied: dict[str, Any] = {}
        if not (data.keys() & {"seeds", "seed"} or data.get("limits") or data.get("precision") == 0):
            implied |= {"seeds": _FIRST_SEEDS, "precision": DEFAULT_PRECISION}
        if "duration" not in data:
            implied["settle"] = SETTLE_S
            if _starts_steady(data.get("warmup", cls().warmup), data.get("leader"), data.get("background")):
                implied["at"] = _EARLY_AT_S
        return {**implied, **data}

    @property
    def most_trials(self) -> int:
        """The number of trials per protocol and fault at which ``precision`` gives up."""
        wanted = round(DEFAULT_TRIALS * max(1, DEFAULT_PRECISION / self.precision) ** 2) if self.precision else 0
        return max(len(self.seeds), min(wanted, MAX_RUNS))

    @classmethod
    def from_values(cls, values: dict[str, Any]) -> Self:
        """A fault's start time defaults to ``at``, and its duration to ``restart_after``."""
        values["background"] = [_from_the_start(fault) for fault in parse_faults(values.get("background", ()))]
        values["workload"] = with_default_clients(values.get("workload", {}), CLIENTS)
        scenario = super().from_values(values)
        return replace(scenario, faults=tuple(_with_default_timing(scenario, fault) for fault in scenario.faults))

    def default_think_ms(self) -> float:
        """Always 0. Clients that paused between local reads would notice an outage late, at their next write."""
        return 0.0

    def default_duration_s(self, default_s: float) -> float:
        """Also leave time to recover after a fault that begins or ends late."""
        duration = super().default_duration_s(default_s)
        if not all(0 <= seconds <= _LATEST_S for seconds in (self.at, self.restart_after or 0)):
            return duration  # ``validate`` rejects them
        faults = [_with_default_timing(self, fault) for fault in self.faults]
        starts_s = [fault.time_ns("at") / NS_PER_S for fault in faults]
        first_ends_s = [(fault.time_ns("at") + fault.time_ns("duration")) / NS_PER_S for fault in faults]
        times_s = (*starts_s, *first_ends_s, *map(last_end_s, faults))
        last_s = max([_USUAL_END_S, *(at for at in times_s if at <= _LATEST_S)])
        needed_s = duration + math.ceil(last_s - _USUAL_END_S)
        background_s = [fault.time_ns("at") / NS_PER_S for fault in self.background]
        missed_s = [at for at in background_s if needed_s <= at <= _LATEST_S]  # such as one during a long copy
        return duration + math.ceil(max([last_s, *missed_s]) - _USUAL_END_S)

    def trace_duration(self) -> float:
        """The default ``duration`` if the workload is a trace. A trial replays only the beginning of a long trace."""
        return min(self.duration, trace_end_s(self.workload, self.warmup))

    def finished(self, setup: Setup) -> Setup:
        """Resolve and check the background faults and the reroutes."""
        from consensus_bench.scenario.roles import check_transfers  # the help of several commands needs this module

        background = resolve_site_names(self.background, setup.topology)
        check_faults(background, setup.sites, setup.client_sites, self.duration)
        check_transfers(background, setup.topology, setup.sites, setup.roles)
        reroute_pairs(setup, self)
        return replace(setup, scenario=replace(self, background=background))

    def validate(self) -> None:
        """Raise ``ConfigError`` for invalid settings."""
        super().validate()
        if not self.faults:
            raise ConfigError("faults: name at least one, as in crash-leader")
        if not self.warmup < self.at < self.duration - 1:
            is_short = self.workload.keys == "trace" and self.at > self.warmup
            hint = "; if the trace is too short, repeat it with --set workload.keys=trace-mix" if is_short else ""
            raise ConfigError(
                f"at = {self.at:g}: must lie between the end of the warm-up ({self.warmup:g} s) and a second before "
                f"the end ({self.duration:g} s){hint}"
            )
        for fault in (fault for fault in self.faults if fault.at):
            if not self.warmup < fault.time_ns("at") / NS_PER_S < self.duration - 1:
                raise ConfigError(
                    f"fault '{fault_line(fault)}': must begin between the end of the warm-up ({self.warmup:g} s) and a "
                    f"second before the end ({self.duration:g} s)"
                )
        if self.restart_after is not None and not 0 < self.restart_after < self.duration - self.at:
            raise ConfigError(
                f"restart_after = {self.restart_after:g}: must be above 0 and below {self.duration - self.at:g} s, "
                f"so that the fault ends before the trial does ({self.duration:g} s)"
            )


def is_failover(data: Mapping[str, Any]) -> bool:
    """Whether ``data`` is a failover scenario, based on its ``kind`` or on settings that only failover has."""
    if data.get("kind") in (KIND, Scenario.command):
        return bool(data["kind"] == KIND)
    if data.keys() & (Failover.declared().keys() - Scenario.declared().keys()):
        return True

    # A timeout selects failover if a fault has no start, which compare would refuse.
    has_timeout = not data.keys().isdisjoint(("election_timeout_ms", "heartbeat_ms"))
    return has_timeout and any(not fault.at and not fault.when for fault in parse_faults(data.get("faults", ())))


def make_failover(data: Mapping[str, Any], where: str = "") -> Failover:
    """Build a validated scenario from plain data."""
    return make_scenario_of(Failover, data, where)


def _from_the_start(fault: Fault) -> Fault:
    return fault if fault.at or fault.when else replace(fault, at="0 s")


def _with_default_timing(scenario: Failover, fault: Fault) -> Fault:
    changes: dict[str, Any] = {}
    if not fault.at and not fault.when:
        changes["at"] = _seconds(scenario.at)
    if scenario.restart_after is not None and not fault.duration and not isinstance(fault, InstantaneousFault):
        changes["duration"] = _seconds(scenario.restart_after)
    return replace(fault, **changes)


def _seconds(value: float) -> str:
    return time_text(round(value * NS_PER_S))


def prepare_failover(data: Mapping[str, Any], where: str = "") -> Setup:
    """Resolve a failover scenario from plain data."""
    # Imported late, because it loads the simulator and the help of several commands needs this module.
    from consensus_bench.scenario.resolve import prepare

    return prepare(make_failover(data, where), where)


def reroute_pairs(setup: Setup, scenario: Failover) -> tuple[tuple[int, int], ...]:
    """Resolve ``scenario.reroute`` to (client site index, replica index) pairs."""
    if scenario.reroute and scenario.route == "any":
        raise ConfigError("reroute: under the route 'any', clients use all voters in turn: choose another route")
    pairs = []
    serving = [setup.sites[replica] for replica in setup.roles.serving(range(len(setup.sites)))]
    for site, other in scenario.reroute.items():
        clients = matching_sites(setup.topology, site, setup.client_sites)
        if not clients:
            raise ConfigError(f"reroute: '{site}' is not a client site: choose from {', '.join(setup.client_sites)}")
        replicas = [replica for replica in matching_sites(setup.topology, other, serving) if replica not in clients]
        if not replicas:
            note = " (witnesses serve no clients)" if setup.witnesses else ""
            raise ConfigError(
                f"reroute: '{other}' is not another replica's site{note}: choose from {', '.join(serving)}"
            )
        pairs += [(setup.client_sites.index(client), setup.sites.index(replicas[0])) for client in clients]
    return tuple(pairs)
