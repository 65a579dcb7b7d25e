"""The settings of a failover experiment, and their validation."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar, Final

import msgspec

from consensus_bench.contract import ConfigError
from consensus_bench.experiments.config.resolve import Setup, check_admin_commands, prepare
from consensus_bench.experiments.config.scenario import Scenario, make_scenario_of
from consensus_bench.experiments.metrics.latency import NS_PER_S
from consensus_bench.experiments.workloads.sources import trace_end_s, with_default_clients
from consensus_bench.simulation.faults import AnyFault, Fault
from consensus_bench.simulation.faults.kinds import Crash, InstantaneousFault
from consensus_bench.simulation.faults.parsing import fault_line, parse_faults
from consensus_bench.simulation.faults.site_names import resolve_site_names
from consensus_bench.simulation.faults.times import time_text
from consensus_bench.simulation.faults.validation import check_faults
from consensus_bench.simulation.workload import Workload
from consensus_bench.topology.deployment import matching_sites

KIND: Final = "failover"
"""The value of ``kind`` in a failover scenario file."""
DEFAULT_TRIALS: Final = 100
CLIENTS: Final = 4
"""The default number of clients per site. The load is low so that queueing does not mask the fault."""


class Failover(Scenario, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A failover scenario, with one trial per seed, fault and protocol.

    ``at`` is the default start time of a fault and ``restart_after`` its default duration, both in simulated seconds.
    ``election_timeout_ms`` and ``heartbeat_ms`` are defaults for all protocols. ``reroute`` maps a client site to the
    site of the replica that its clients fail over to. By default, they use the next nearest replica.
    """

    separate_faults: ClassVar[bool] = True

    name: str = "failover"
    workload: Workload = Workload(swaps=0.5, clients=CLIENTS)
    seeds: tuple[int, ...] = tuple(range(1, DEFAULT_TRIALS + 1))
    duration: float = 20.0
    client_timeout_ms: float = 3_000.0
    load_rates: tuple[float, ...] = ()
    conflict_levels: tuple[float, ...] = ()
    faults: tuple[AnyFault, ...] = (Crash(target="leader"),)
    background: tuple[AnyFault, ...] = ()
    """Additional faults in every trial, such as lossy links. By default they last for the whole trial."""
    at: float = 5.0
    restart_after: float | None = None
    election_timeout_ms: tuple[float, float] | None = None
    heartbeat_ms: float | None = None
    reroute: dict[str, str] = msgspec.field(default_factory=dict)

    def identity(self) -> dict[str, Any]:
        """Return the settings that determine the results, omitting those that are None."""
        return {key: value for key, value in super().identity().items() if value is not None}

    def trace_duration(self) -> float:
        """The default ``duration`` if the workload is a trace. A trial replays only the beginning of a long trace."""
        return min(self.duration, trace_end_s(self.workload, self.warmup))

    def validate(self) -> None:
        """Raise ``ConfigError`` for invalid settings."""
        super().validate()
        if self.nemesis is not None:
            raise ConfigError("nemesis: failover measures a single fault; use `consensus-bench soak` for random faults")
        if self.processes:
            raise ConfigError("processes: failover measures a single fault; run processes with compare or study")
        if self.precision:
            raise ConfigError("precision: not supported by failover; set the number of trials with --runs")
        if self.load_rates or self.conflict_levels:
            raise ConfigError("load_rates, conflict_levels: failover has no sweeps")
        if not self.faults:
            raise ConfigError("faults: name at least one, as in crash-leader")
        if not self.warmup < self.at < self.duration - 1:
            is_short = self.workload.keys == "trace" and self.at > self.warmup
            hint = "; if the trace is too short, repeat it with --set workload.keys=trace-mix" * is_short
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
    """Whether ``data`` is a failover scenario, based on its ``kind`` or on keys that only failover has."""
    return data.get("kind") == KIND or any(
        key in Failover.__struct_fields__ and key not in Scenario.__struct_fields__ for key in data
    )


def make_failover(data: Mapping[str, Any], where: str = "") -> Failover:
    """Build a validated scenario from plain data.

    ``election_timeout_ms`` and ``heartbeat_ms`` become options of every protocol. A fault's start time defaults to
    ``at``, and its duration to ``restart_after``.
    """
    values = dict(data)
    if values.pop("kind", KIND) != KIND:
        raise ConfigError(f'{where + ": " if where else ""}kind = {data["kind"]!r}: must be "{KIND}" here')
    options = dict(values.get("options", {}))
    common = {key: values[key] for key in ("election_timeout_ms", "heartbeat_ms") if values.get(key) is not None}
    values["options"] = {**options, "*": {**common, **options.get("*", {})}}
    values["background"] = [_from_the_start(fault) for fault in parse_faults(values.get("background", ()))]
    values["workload"] = with_default_clients(values.get("workload", {}), CLIENTS)
    scenario = make_scenario_of(Failover, values, where)
    timed = tuple(_with_default_timing(scenario, fault) for fault in scenario.faults)
    return msgspec.structs.replace(scenario, faults=timed)


def _from_the_start(fault: Fault) -> Fault:
    return fault if fault.at or fault.when else msgspec.structs.replace(fault, at="0 s")


def _with_default_timing(scenario: Failover, fault: Fault) -> Fault:
    changes: dict[str, Any] = {}
    if not fault.at and not fault.when:
        changes["at"] = _seconds(scenario.at)
    if scenario.restart_after is not None and not fault.duration and not isinstance(fault, InstantaneousFault):
        changes["duration"] = _seconds(scenario.restart_after)
    return msgspec.structs.replace(fault, **changes)


def _seconds(value: float) -> str:
    return time_text(round(value * NS_PER_S))


def prepare_failover(data: Mapping[str, Any], where: str = "") -> Setup:
    """Resolve and validate a failover scenario. Raises ``ConfigError`` for invalid settings."""
    setup = prepare(make_failover(data, where), where)
    scenario = setup.scenario
    assert isinstance(scenario, Failover)
    background = resolve_site_names(scenario.background, setup.topology)
    scenario = msgspec.structs.replace(scenario, background=background)
    setup = msgspec.structs.replace(setup, scenario=scenario)
    check_faults(scenario.background, setup.sites, setup.client_sites, scenario.duration)
    check_admin_commands(scenario.background, setup.entries)
    reroute_pairs(setup, scenario)
    return setup


def reroute_pairs(setup: Setup, scenario: Failover) -> tuple[tuple[int, int], ...]:
    """Resolve ``scenario.reroute`` to (client site index, replica index) pairs."""
    pairs = []
    for site, other in scenario.reroute.items():
        clients = matching_sites(setup.topology, site, setup.client_sites)
        if not clients:
            raise ConfigError(f"reroute: '{site}' is not a client site: choose from {', '.join(setup.client_sites)}")
        replicas = [replica for replica in matching_sites(setup.topology, other, setup.sites) if replica not in clients]
        if not replicas:
            raise ConfigError(f"reroute: '{other}' is not another replica's site: choose from {', '.join(setup.sites)}")
        pairs += [(setup.client_sites.index(client), setup.sites.index(replicas[0])) for client in clients]
    return tuple(pairs)
