"""Finds the combination of each run in a killed study that stores no plan (see migrations/studies.py).

Such a folder names a run only by a hash of the code and the settings. These are therefore resolved again, and hashed
as its release did. A setting that is not reconstructed exactly leaves a run unrecognised, but never assigns it to the
wrong combination.
"""

from collections.abc import Callable, Iterator, Mapping
from itertools import product
from typing import Any

import msgspec
from msgspec.structs import replace

from consensus_bench.contract import ConfigError
from consensus_bench.contract.options import option_value
from consensus_bench.folder.failover import fault_names
from consensus_bench.measure.metrics.by_kind import operations_needed
from consensus_bench.migrations.nested import setting_tables
from consensus_bench.migrations.studies import PILOT_RATE, RUN_NAMES, RunNames, pilot_lengths
from consensus_bench.scenario.election_grid import elections_at
from consensus_bench.scenario.failover import Failover, reroute_pairs
from consensus_bench.scenario.foreign_code import foreign_code
from consensus_bench.scenario.given import in_current_format
from consensus_bench.scenario.input_names import with_input_labels
from consensus_bench.scenario.protocol_entry import ProtocolEntry
from consensus_bench.scenario.resolve import Setup, topology_of
from consensus_bench.scenario.run_list import main_settings, plan_run, run_settings, with_leader
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.scenario.study_grid import Point, combinations, setups
from consensus_bench.scenario.throughput import Throughput
from consensus_bench.simulation.faults.times import time_text
from consensus_bench.simulation.network import Geography
from consensus_bench.simulation.profiles import Profile, find_profile
from consensus_bench.simulation.randomness import plain_stream
from consensus_bench.simulation.world_state import Settings


def former_points(manifest: Mapping[str, Any]) -> list[tuple[Point, list[str]]]:
    """Return each combination with the keys of its runs, or nothing if planning would run a user's code."""
    names = RUN_NAMES.get(manifest.get("code", {}).get("version"))
    if names is None or _names_code(manifest["scenario"]):
        return []

    data = in_current_format(names.scenario(manifest))
    grid = combinations(data.pop("vary", {}), data.pop("points", ()), data.pop("sample", 0))
    kind = Throughput if data.get("kind") == Throughput.command else Scenario
    if data.get("kind") == "study":
        del data["kind"]
    try:
        if data.get("kind") == "elections":
            return [(with_input_labels(point), [*_election_keys(data, point, names)]) for point in grid]
        return [(with_input_labels(point), [*_keys(setup, names)]) for point, setup in setups(data, grid, "", kind.of)]
    except ConfigError:  # an input file is gone
        return []


def _names_code(scenario: Mapping[str, Any]) -> bool:
    """Whether planning may import a user's code or start a host. Such a folder has no other spelling of a key."""
    keys = {key for table in setting_tables(scenario) for key in table}
    has_host = "lib-" in str(scenario.get("protocols"))
    return has_host or bool(keys & {"protocol", "process", "processes", "set"} or foreign_code(scenario))


def _election_keys(data: Mapping[str, Any], point: Point, names: RunNames) -> Iterator[str]:
    for label, settings, prepared in elections_at(data, point):
        trial = replace(prepared.trial, options=names.election_options(prepared.trial.options))
        hashed = (label, trial, prepared.since_crash_ns, prepared.trials, prepared.seed)
        yield names.key(settings.protocol, _as_in(names, hashed, tuple))


def _keys(setup: Setup, names: RunNames) -> Iterator[str]:
    scenario = setup.scenario

    def delays_ns(places: tuple[str, ...]) -> Any:  # the hash also covered the delays between client sites
        return topology_of(scenario).submatrix(places).delays_ns(None, scenario.local_rtt_ms)

    faults = range(len(scenario.faults) if isinstance(scenario, Failover) else 1)
    for seed, fault, entry in product(scenario.seeds, faults, setup.entries):
        hashed: Any
        if isinstance(scenario, Failover):
            hashed = _labelled(_trial(setup, entry, seed, fault, names), entry)
            hashed = (hashed, fault_names(scenario.faults)[fault]) if names.has_named_trials else hashed
        elif isinstance(scenario, Throughput):
            pilot = _labelled(_pilot(setup, entry, seed, scenario.slo), entry)
            hashed = (pilot, scenario.duration, scenario.warmup, scenario.slo)
        else:
            hashed = _labelled(plan_run(setup, "main", entry, seed, None).settings, entry)
            hashed = (hashed, setup.shares) if len(set(setup.shares)) > 1 else hashed
        yield names.key(entry.spec, _as_in(names, hashed, delays_ns))


def _trial(setup: Setup, entry: ProtocolEntry, seed: int, number: int, names: RunNames) -> Settings:
    scenario = setup.scenario
    assert isinstance(scenario, Failover)
    fault = scenario.faults[number]
    options = entry.all_options(len(setup.sites))
    left_ms = 1000 * scenario.duration - fault.time_ns("at") / 1e6
    spread_ms = names.fault_spread_ms(options.heartbeat_ms, options.election_timeout_ms[0], left_ms)
    delay_ms = plain_stream(seed, "failover").random() * spread_ms
    delayed = fault if fault.when else replace(fault, at=time_text(fault.time_ns("at") + round(delay_ms * 1e6)))
    faults = (delayed, *scenario.background)
    return replace(main_settings(setup, entry, seed), faults=faults, reroute=reroute_pairs(setup, scenario))


def _pilot(setup: Setup, entry: ProtocolEntry, seed: int, slo: Mapping[str, float]) -> Settings:
    """Return the first run of a search."""
    scenario = setup.scenario
    workload = replace(scenario.workload, rate=PILOT_RATE)
    settings = with_leader(setup, entry, run_settings(setup, entry, seed, workload, scenario.duration, scenario.warmup))
    if scenario.faults:
        return replace(settings, faults=scenario.faults)

    round_s = 2 * max(map(max, setup.geography.one_way_ns)) / 1e9 + 4 * setup.profile.fsync_ms / 1000
    round_s += option_value(entry.all_options(len(setup.sites)), "batch_ms", 0.0) / 1000
    operations = operations_needed(slo, setup.workload)
    warmup_s, duration_s = pilot_lengths(scenario.warmup, scenario.duration, round_s, operations)
    return replace(settings, duration_s=duration_s, warmup_s=warmup_s, drain_s=4 * warmup_s if slo else 0.0)


def _labelled(settings: Settings, entry: ProtocolEntry) -> Settings:
    trace = settings.trace and replace(settings.trace, sites=())
    workload = replace(settings.workload, layout=msgspec.UNSET)
    return replace(settings, protocol=entry.label, workload=workload, trace=trace)


def _as_in(names: RunNames, value: Any, delays_ns: Callable[[tuple[str, ...]], Any]) -> Any:
    """Convert ``value`` to plain data without the fields that were added since."""
    if isinstance(value, Geography) and len(value.places) > len(value.replicas) + 1:
        value = replace(value, one_way_ns=delays_ns(value.places))
    if isinstance(value, Profile) and value == find_profile("m5-large"):  # a study that varies profiles has today's
        value = replace(value, source=names.default_source, **names.default_costs)
    if isinstance(value, msgspec.Struct):
        found = {}
        for name, plain in msgspec.to_builtins(value).items():
            if name in names.fields:
                found[name] = _as_in(names, getattr(value, name, plain), delays_ns)  # a tag is no attribute
        return found
    if isinstance(value, tuple | list):
        return [_as_in(names, each, delays_ns) for each in value]
    return names.text(value) if isinstance(value, str) else value
