"""Finds the combination of each run in an untabulated study that stores no plan (see migrations/studies.py).

Such a folder names a run only by a hash of the code and the settings. The study is therefore planned again, and each
hash is computed as its release did. A setting that is not reconstructed exactly leaves a run unrecognised, but never
assigns it to the wrong combination.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import cache
from typing import Any

import msgspec

from consensus_bench.contract import ConfigError
from consensus_bench.experiments.elections.resolve import Prepared
from consensus_bench.experiments.study.parts import Part, election_inputs, portable, search_inputs
from consensus_bench.experiments.study.spec import Study, prepare_study
from consensus_bench.experiments.throughput.plan import Search
from consensus_bench.inputs.latency.loading import load_topology
from consensus_bench.measure.run import Run
from consensus_bench.migrations.nested import setting_tables
from consensus_bench.migrations.studies import RUN_NAMES, RunNames
from consensus_bench.scenario.foreign_code import foreign_code
from consensus_bench.scenario.resolve import topology_of
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.simulation.network import Geography
from consensus_bench.simulation.profiles import Profile, find_profile
from consensus_bench.topology import Topology


def replanned(manifest: Mapping[str, Any]) -> Study | None:
    """Plan the study of ``manifest`` with the keys of its release. Returns None if that would run a user's code."""
    names = RUN_NAMES.get(manifest.get("code", {}).get("version"))
    if names is None or _names_code(manifest["scenario"]):
        return None
    try:
        study = prepare_study(names.scenario(manifest), as_stated=True)
    except ConfigError:  # an input file is gone
        return None

    load = cache(load_topology)
    former = {key: _former_key(run, names, load) for key, run in study.runs.items()}
    points = [(point, [former[key] for key in keys]) for point, keys in study.points]
    return msgspec.structs.replace(study, points=points)


def _names_code(scenario: Mapping[str, Any]) -> bool:
    """Whether planning may import a user's code or start a host. Such a folder has no other spelling of a key."""
    keys = {key for table in setting_tables(scenario) for key in table}
    has_host = "lib-" in str(scenario.get("protocols"))
    return has_host or bool(keys & {"protocol", "process", "processes", "set"} or foreign_code(scenario))


def _former_key(part: Part, names: RunNames, load: Callable[..., Topology]) -> str:
    def delays_ns(places: tuple[str, ...]) -> Any:  # the hash also covered the delays between client sites
        assert isinstance(part.scenario, Scenario)
        return topology_of(part.scenario, load).submatrix(places).delays_ns(None, part.scenario.local_rtt_ms)

    hashed: Any = None
    match part.subject:
        case Run(purpose="trial") as trial if names.trial_parts > 1:
            hashed = portable(trial.settings, part.protocol), trial.fault
        case Run() as run:
            hashed = portable(run.settings, part.protocol)
            hashed = (hashed, run.shares) if len(set(run.shares)) > 1 else hashed
        case Search() as search:
            hashed = search_inputs(search)
        case Prepared() as prepared:
            hashed = election_inputs(part.protocol, prepared)
    return names.key(part.specs[0], _as_in(names, hashed, delays_ns))


def _as_in(names: RunNames, value: Any, delays_ns: Callable[[tuple[str, ...]], Any]) -> Any:
    """Convert ``value`` to plain data without the fields that were added since."""
    if isinstance(value, Geography) and len(value.places) > len(value.replicas) + 1:
        value = msgspec.structs.replace(value, one_way_ns=delays_ns(value.places))
    if isinstance(value, Profile) and value == find_profile("m5-large"):  # a study that varies profiles has today's
        value = msgspec.structs.replace(value, source=names.default_source, **names.default_costs)
    if isinstance(value, msgspec.Struct):
        found = {}
        for name, plain in msgspec.to_builtins(value).items():
            if name in names.fields:
                found[name] = _as_in(names, getattr(value, name, plain), delays_ns)  # a tag is no attribute
        return found
    if isinstance(value, tuple | list):
        return [_as_in(names, each, delays_ns) for each in value]
    return names.text(value) if isinstance(value, str) else value
