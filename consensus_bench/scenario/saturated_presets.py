"""Finds the presets that a scenario's load saturates. They get the options with which their systems sustain it."""

from typing import Final

from msgspec.structs import replace

from consensus_bench.contract import ConfigError
from consensus_bench.measure.execution import measure
from consensus_bench.measure.rates import leader_capacity
from consensus_bench.measure.run import Run
from consensus_bench.scenario.option_defaults import options_under_load
from consensus_bench.scenario.protocol_entry import ProtocolEntry
from consensus_bench.scenario.resolve import Outline, Setup, prepare, without_idle_warnings
from consensus_bench.scenario.run_list import main_settings, rate_of, with_leader
from consensus_bench.scenario.scenario import Scenario

_BUSY_CPU: Final = 0.8
"""Above this utilization, requests queue for a leader that does not batch."""
_LIGHT_SHARE: Final = 0.2
"""This share of a plain leader's capacity cannot saturate a preset, whose leader has under twice its work."""
_WARMUP_S: Final = 0.5
_MEASURED_S: Final = 0.5
_PILOT_SEED: Final = 1


def saturated_presets(scenario: Scenario, outline: Outline) -> list[str]:
    """Return their labels. The answer depends neither on the faults, nor on the seeds or the length of the runs."""
    entries = outline.cluster.entries
    open_ones = [entry.label for entry in entries if options_under_load(entry.protocol.name).keys() - entry.options]
    if not open_ones or not scenario.highest_default_rate:  # a search always has these options
        return []

    try:
        with without_idle_warnings():
            setup = prepare(scenario, cluster=outline.cluster)
        return [entry.label for entry in setup.entries if entry.label in open_ones and _is_saturated(setup, entry)]
    except ConfigError:
        return []  # the command reports it


def _is_saturated(setup: Setup, entry: ProtocolEntry) -> bool:
    """Unless the load is light, measure the CPUs in a short run."""
    settings = with_leader(setup, entry, main_settings(setup, entry, _PILOT_SEED))
    workload = settings.workload
    machines = (setup.profile.at(site) for site in setup.sites)
    capacities = [leader_capacity(each, len(setup.sites), workload.size, workload.key_count) for each in machines]
    capacity = min(filter(None, capacities), default=0)
    rate = rate_of(settings)
    if not capacity or rate < _LIGHT_SHARE * capacity:
        return False

    if workload.keys != "trace":  # the load of a trace may come at any time
        settings = replace(settings, warmup_s=_WARMUP_S, duration_s=_WARMUP_S + _MEASURED_S)
    numbers = measure(Run("main", entry.label, _PILOT_SEED, None, settings, rate * settings.duration_s)).numbers
    return numbers is not None and max(usage.cpu for usage in numbers.usage) >= _BUSY_CPU
