"""Applies one combination of a study's settings to an election experiment."""

from collections.abc import Mapping
from typing import Any, Final

from consensus_bench.contract import ConfigError, did_you_mean
from consensus_bench.contract.registry import display_name, find_protocol, split_entry
from consensus_bench.scenario.election_setup import Prepared, prepare
from consensus_bench.scenario.elections import Elections
from consensus_bench.scenario.option_defaults import recorded_options
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.scenario.study_grid import Point
from consensus_bench.topology.closed_forms import Roles

ELECTION_PROTOCOLS: Final = ("raft", "multi-paxos")
_OF_THE_STUDY: Final = ("runs", "protocol")


def elections_at(data: Mapping[str, Any], point: Point) -> list[tuple[str, Elections, Prepared]]:
    """Return the label and the settings of each protocol and seed at ``point``."""
    others = ("kind", "name", "protocols", "seed", "seeds", "options", "defaults", "version")
    given = {key: value for key, value in data.items() if key not in others}
    common = dict(data.get("options", {}).get("*", {}))
    per_protocol = dict(data.get("options", {}))
    entries = data.get("protocols", ELECTION_PROTOCOLS)
    protocols = {label or display_name(spec): spec for label, spec in map(split_entry, entries)}
    options_types = [find_protocol(spec).options_type for spec in protocols.values()]
    option_names = {name for each in options_types for name in each.__struct_fields__} - {*Roles._fields}
    varied = {}
    for key, value in [*given.items(), *point.items()]:
        protocol, dot, option = key.rpartition(".")
        setting = None if key in (*others, *_OF_THE_STUDY) else Elections.setting(key)
        if dot and protocol in protocols:
            per_protocol[protocol] = {**per_protocol.get(protocol, {}), option: value}
        elif setting and setting.fixed and key in point:
            raise ConfigError(f"vary {key}: {setting.fixed}")
        elif setting and not setting.into:
            varied[setting.key] = setting.parsed(key, value)
        elif setting or key in option_names:
            common[setting.key if setting else key] = value
        else:
            settable = [each.name for each in Elections.offered() if not each.fixed and each.name not in _OF_THE_STUDY]
            raise ConfigError(f"'{key}' is not a setting of elections{did_you_mean(key, settable)}")
    per_protocol = recorded_options(entries, {**per_protocol, "*": common}, data.get("defaults", {}))
    seeds = make_scenario({key: data[key] for key in ("seed", "seeds") if key in data}).seeds
    found = []
    for seed in seeds:
        for label, spec in protocols.items():
            known = find_protocol(spec).options_type.__struct_fields__
            options = {key: value for key, value in common.items() if key in known} | per_protocol.get(label, {})
            settings = Elections.of({**varied, "protocol": spec, "seed": seed, "options": options})
            found.append((label, settings, prepare(settings)))
    return found
