"""The settings of a throughput search, their validation and their command line."""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import Any, Final

from msgspec.structs import replace

from consensus_bench.contract import ConfigError, did_you_mean
from consensus_bench.experiments.config.command_line import command_line
from consensus_bench.experiments.config.scenario import Levels, Scenario, make_scenario_of
from consensus_bench.experiments.metrics.latency import Latencies

KIND: Final = "throughput"
SLO_MEASURES: Final = tuple(
    metric + name for metric in ("", "commit_", "execute_") for name in Latencies.__struct_fields__ if "_ms" in name
)
_COMPARE_ONLY_KEYS: Final = (
    "duration", "warmup", "precision", "load_rates", "conflict_levels", "faults", "nemesis", "processes",
)  # fmt: skip


class Throughput(Scenario, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A throughput scenario, with one search per protocol and seed.

    ``duration``, ``warmup`` and ``faults`` apply to each probe, which is a short run at one offered load. A probe
    without faults is extended if it needs a longer warm-up or more operations. ``slo`` maps latency metrics, taken over
    all operations, to targets in ms.
    """

    name: str = KIND
    seeds: tuple[int, ...] = (1,)
    duration: float = 2.0
    warmup: float = 0.5
    conflict_levels: Levels = ()
    slo: dict[str, float] = {}  # noqa: RUF012  # msgspec copies it

    def identity(self) -> dict[str, Any]:
        """Return the settings that determine the results. They include ``kind``, so that a cached ``compare`` run is
        never mistaken for this one."""
        return {"kind": KIND} | {key: value for key, value in super().identity().items() if value or key != "slo"}

    def trace_duration(self) -> float:
        """Return ``duration`` unchanged. Probes use a workload trace's operations but not its arrival times."""
        return self.duration

    def validate(self) -> None:
        """Raise ``ConfigError`` for settings that a search does not support."""
        super().validate()
        if self.workload.rate:
            raise ConfigError("rate: the search chooses the offered load; omit it, or give --load-rates")
        if self.nemesis is not None:
            raise ConfigError("nemesis: the search needs steady conditions; give a --fault that lasts the whole run")
        if self.processes:
            raise ConfigError("processes: the search needs steady conditions; run processes with compare or study")
        if self.precision:
            raise ConfigError("precision: not supported by throughput; set the number of searches with --runs")
        if self.conflict_levels not in ((), "auto"):
            raise ConfigError("conflict_levels: use `consensus-bench study --kind throughput --vary conflict=...`")
        for name, target in self.slo.items():
            if name not in SLO_MEASURES:
                raise ConfigError(f"slo: unknown metric '{name}'{did_you_mean(name, SLO_MEASURES)}")
            if not 0 < target < math.inf:
                raise ConfigError(f"slo: {name} = {target:g}: must be a positive number of milliseconds")


def from_file(data: Mapping[str, Any]) -> dict[str, Any]:
    """Adapt a scenario file to ``throughput``. If the file has no ``kind``, it is a ``compare`` scenario, and its
    workload rate and the settings in ``_COMPARE_ONLY_KEYS`` are ignored."""
    if "kind" in data:
        return dict(data)
    kept = {key: value for key, value in data.items() if key not in _COMPARE_ONLY_KEYS}
    if isinstance(kept.get("workload"), Mapping):
        kept["workload"] = {**kept["workload"], "rate": 0}
    return kept


def make_throughput(data: Mapping[str, Any], where: str = "") -> Throughput:
    """Build a validated scenario from plain data."""
    values = dict(data)
    if values.pop("kind", KIND) != KIND:
        raise ConfigError(f'{where + ": " if where else ""}kind = {data["kind"]!r}: must be "{KIND}" here')
    scenario = make_scenario_of(Throughput, values, where)
    if scenario.workload.from_trace:
        return replace(scenario, workload=replace(scenario.workload, keys="trace-mix"))
    return scenario


def throughput_command(scenario: Scenario) -> str:
    """Return the command that reproduces ``scenario``."""
    assert isinstance(scenario, Throughput)
    targets = "".join(f" --slo {name}={target:.15g}" for name, target in scenario.slo.items())
    return command_line(scenario, KIND, Throughput()) + targets
