"""Turns a scenario and the settings that override it into the settings type of a kind of experiment."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from consensus_bench.api.keywords import converted, plain
from consensus_bench.api.scenarios import Source
from consensus_bench.contract.errors import ConfigError, at_least, did_you_mean
from consensus_bench.experiments.config.flag_values import range_ms, settings_of
from consensus_bench.experiments.config.scenario import Scenario, make_scenario
from consensus_bench.experiments.config.setting_names import stored_form
from consensus_bench.experiments.elections.settings import RANGES, Elections
from consensus_bench.experiments.failover.scenario import Failover, is_failover, make_failover
from consensus_bench.experiments.runs.user_protocols import spec_of
from consensus_bench.experiments.study.grid import parse_lines
from consensus_bench.experiments.study.settings import StudyOptions, parse_shard
from consensus_bench.experiments.throughput.settings import Throughput, from_file, make_throughput
from consensus_bench.experiments.upgrades.scenarios import check_version

_ELECTION_FIELDS: Final = {"replicas": "servers", "seeds": "trials", "election_timeout_ms": "election_timeout"}


def kind_in(source: Source) -> str:
    """Return the kind of experiment that a scenario describes."""
    return "elections" if source.kind != "study" and source.data.get("kind") == "elections" else source.kind


def read_settings(settings: type[Any], source: Source, overrides: Mapping[str, Any]) -> tuple[Any, Sequence[str]]:
    """Return the validated settings and the texts of the limits."""
    given = stored_form({name: plain(overrides[name]) for name in ("limit", "limits") if name in overrides})
    return _READERS[settings](source, overrides), given.get("limits", source.data.get("limits", ()))


def _comparison(source: Source, overrides: Mapping[str, Any]) -> Scenario:
    if (kind := kind_in(source)) != "compare":
        raise ConfigError(f"{source.where or 'scenario'}: is not a comparison; run it with {kind}()")
    return make_scenario(source.overridden(overrides), source.where)


def _throughput(source: Source, overrides: Mapping[str, Any]) -> Throughput:
    return make_throughput(source._replace(data=from_file(source.data)).overridden(overrides), source.where)


def _failover(source: Source, overrides: Mapping[str, Any]) -> Failover:
    return make_failover(source.overridden(overrides), source.where)


def _elections(source: Source, overrides: Mapping[str, Any]) -> Elections:
    data: dict[str, Any] = {}
    options = []
    for given in (source.data, stored_form(plain(overrides))):
        options.append(given.get("options"))
        data |= {_ELECTION_FIELDS.get(key, key): value for key, value in given.items()}
    check_version(data.get("version"))
    protocols = data.pop("protocols", None) or [data.get("protocol", "raft")]
    if not isinstance(protocols, list | tuple) or len(protocols) != 1:
        raise ConfigError(f"protocols = {protocols!r}: elections runs one protocol; use a study for several")
    data = {key: value for key, value in data.items() if key not in ("kind", "name", "version", "defaults", "limits")}
    for key in data.keys() - set(Elections.__struct_fields__):
        raise ConfigError(f"'{key}' is not a setting of elections{did_you_mean(key, Elections.__struct_fields__)}")
    at_least(0, jobs=data.get("jobs"))
    spec = data["protocol"] = spec_of(protocols[0])
    data["options"] = settings_of(spec, options[0]) | settings_of(spec, options[1])
    data |= {key: range_ms(f"--{key.replace('_', '-')}", data[key]) for key in RANGES if key in data}
    return converted(Elections, **data)


def _study(source: Source, overrides: Mapping[str, Any]) -> StudyOptions:
    if "dask" in source.data:  # an untrusted file could otherwise send the user's code and data to any host
        raise ConfigError(f"{source.where}: dask cannot be set in a file; use --dask")
    settings = dict(overrides)
    vary = settings.pop("vary", None)
    data = source.overridden(settings)
    shard, address = parse_shard(data.pop("shard", None), data.get("out")), data.pop("dask", None)
    if address and settings.get("jobs") is not None:
        raise ConfigError("--jobs and --dask cannot be combined: the cluster determines the number of workers")
    data.pop("limits", None)
    if vary:
        is_flag = isinstance(vary, tuple) and all(isinstance(line, str) for line in vary)
        stored, vary = data.get("vary", {}), parse_lines(vary) if is_flag else vary
        if not (isinstance(stored, Mapping) and isinstance(vary, Mapping)):
            raise ConfigError("vary: expected a table of settings and their values, such as clients = [1, 10]")
        data["vary"] = {**stored, **plain(vary)}
    if data.get("kind") == "compare":
        del data["kind"]
    if data.get("kind") in (None, "study") and is_failover(data):
        raise ConfigError('a study with failover settings requires kind = "failover"')
    if data.get("kind") == "elections" and "election_timeout_ms" in data:
        data["election_timeout"] = data.pop("election_timeout_ms")
    return StudyOptions(data=data, jobs=data.get("jobs", 0), out=data.get("out", ""), shard=shard, dask=address or "")


_READERS: Final[dict[type, Callable[[Source, Mapping[str, Any]], Any]]] = {
    Scenario: _comparison,
    Throughput: _throughput,
    Failover: _failover,
    Elections: _elections,
    StudyOptions: _study,
}
