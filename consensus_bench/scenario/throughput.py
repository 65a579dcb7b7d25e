"""The settings of a throughput search, their validation and their command line."""

import math
from collections.abc import Mapping
from typing import Annotated, Any, ClassVar, Final, Self

import msgspec
from msgspec.structs import replace

from consensus_bench.contract import ConfigError, did_you_mean
from consensus_bench.contract.quantities import MS
from consensus_bench.files.shell import quoted
from consensus_bench.measure.metrics.by_kind import variants
from consensus_bench.measure.metrics.latency import Latencies
from consensus_bench.scenario.command_line import command_line
from consensus_bench.scenario.fields import Setting
from consensus_bench.scenario.flag_values import pairs
from consensus_bench.scenario.scenario import Levels, Scenario, make_scenario_of
from consensus_bench.scenario.trial_length import lasts
from consensus_bench.simulation.faults.parsing import fault_line

KIND: Final = "throughput"
_LATENCIES: Final = tuple(
    metric + name for metric in ("", "commit_", "execute_") for name in Latencies.__struct_fields__ if "_ms" in name
)
SLO_MEASURES: Final = (*_LATENCIES, *variants(_LATENCIES))
_COMPARE_ONLY_KEYS: Final = (
    "duration", "warmup", "precision", "load_rates", "conflict_levels", "faults", "nemesis", "processes",
)  # fmt: skip


def _parse_targets(name: str, lines: Any) -> Any:
    targets = pairs(name, lines, "MEASURE=MS, such as p99_ms=300") if isinstance(lines, list | tuple) else lines
    if not isinstance(targets, Mapping):
        return targets
    return {key: MS.parse(f"{name} {key} =", ms) if isinstance(ms, str) else ms for key, ms in targets.items()}


class Throughput(Scenario, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A throughput scenario, with one search per protocol and seed.

    ``duration``, ``warmup`` and the ``faults`` that last apply to each probe, which is a short run at one offered load.
    It is extended if it needs a longer warm-up or more operations. ``slo`` maps latency metrics, taken over all
    operations, to targets in ms.
    """

    command: ClassVar[str] = KIND
    highest_default_rate: ClassVar[float] = 0.0
    unsupported: ClassVar[Mapping[str, str]] = {
        "rate": "the search chooses the offered load; omit it, or give --load-rates",
        "nemesis": "the search needs steady conditions; give a --fault that lasts the whole run",
        "processes": "the search needs steady conditions; run processes with compare or study",
        "precision": "not supported by throughput; set the number of searches with --runs",
        "conflict_levels": "use `consensus-bench study --kind throughput --vary conflict=...`",
    }
    unused: ClassVar[tuple[str, ...]] = ("clients", "conflict_duration", "min_distance_km", "most_seeds")

    name: str = KIND
    seeds: tuple[int, ...] = (1,)
    duration: float = 2.0
    warmup: float = 0.5
    conflict_levels: Levels = ()
    slo: Annotated[dict[str, float], Setting(
        "Find the highest load that meets a latency SLO, such as p99_ms=300 or commit_p50_ms=150 (repeatable).",
        "MEASURE=MS", "Load", common=True, repeated="slo", parse=_parse_targets,
    )] = msgspec.field(default_factory=dict)  # fmt: skip

    @classmethod
    def from_file(cls, data: Mapping[str, Any]) -> Mapping[str, Any]:
        """A file without a ``kind`` is a comparison, whose rate and ``_COMPARE_ONLY_KEYS`` are ignored."""
        if "kind" in data:
            return dict(data)
        kept = {key: value for key, value in data.items() if key not in _COMPARE_ONLY_KEYS}
        if isinstance(kept.get("workload"), Mapping):
            kept["workload"] = {**kept["workload"], "rate": 0}
        return kept

    @classmethod
    def from_values(cls, values: dict[str, Any]) -> Self:
        scenario = super().from_values(values)
        if scenario.workload.from_trace:
            return replace(scenario, workload=replace(scenario.workload, keys="trace-mix"))
        return scenario

    def identity(self) -> dict[str, Any]:
        """Return the settings that determine the results. They include ``kind``, so that a cached ``compare`` run is
        never mistaken for this one."""
        return {"kind": KIND} | super().identity()

    def default_duration_s(self, default_s: float) -> float:
        """Return ``default_s``. A probe measures throughput under its faults, not the recovery."""
        return default_s

    def default_client_timeout_ms(self) -> float:
        """Only a fault that lasts is part of a probe."""
        lasting = tuple(fault for fault in self.faults if lasts(fault, self.duration))
        return Scenario.default_client_timeout_ms(replace(self, faults=lasting))

    def trace_duration(self) -> float:
        """Return ``duration`` unchanged. Probes use a workload trace's operations but not its arrival times."""
        return self.duration

    def validate(self) -> None:
        """Raise ``ConfigError`` for settings that a search does not support."""
        super().validate()
        if self.workload.rate:
            raise ConfigError(f"rate: {self.unsupported['rate']}")
        for fault in self.faults:
            if not fault.at and not fault.when:
                lasting = fault_line(replace(fault, at="0 s"))
                raise ConfigError(f"a fault has no trigger; for the whole run, give --fault {quoted(lasting)}")
        for name, target in self.slo.items():
            if name not in SLO_MEASURES:
                raise ConfigError(f"slo: unknown metric '{name}'{did_you_mean(name, SLO_MEASURES)}")
            if not 0 < target < math.inf:
                raise ConfigError(f"slo: {name} = {target:g}: must be a positive number of milliseconds")


def make_throughput(data: Mapping[str, Any], where: str = "") -> Throughput:
    """Build a validated scenario from plain data."""
    return make_scenario_of(Throughput, data, where)


def throughput_command(scenario: Scenario) -> str:
    """Return the command that reproduces ``scenario``."""
    return command_line(scenario, KIND, Throughput())
