"""Resolves and validates the protocols of a scenario and their options."""

import math
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any, Literal, get_args, get_origin

import msgspec

from consensus_bench.contract import ConfigError, Replica, did_you_mean
from consensus_bench.contract.options import option_value
from consensus_bench.contract.registry import (
    GROUPED,
    display_name,
    find_protocol,
    has_groups,
    is_hosted,
    make_options,
    protocol_names,
    split_entry,
)
from consensus_bench.inputs.workloads.sources import WORKLOAD_KEYS
from consensus_bench.scenario import site_timeouts
from consensus_bench.scenario.fault_support import (
    check_disk_faults,
    check_disk_repair,
)
from consensus_bench.scenario.fields import as_text
from consensus_bench.scenario.measured_disks import PERCENTILES_KEY
from consensus_bench.scenario.option_defaults import ancestors, default_values
from consensus_bench.scenario.profile_tables import NUMBER_KEYS
from consensus_bench.scenario.protocol_entry import ProtocolEntry
from consensus_bench.scenario.roles import (
    role_options,
)
from consensus_bench.scenario.scenario import Scenario, type_hints
from consensus_bench.scenario.shared_settings import DEFAULT_PROTOCOLS
from consensus_bench.simulation.faults.nemesis import Nemesis
from consensus_bench.simulation.groups.layout import GROUP_OPTIONS
from consensus_bench.topology import Topology
from consensus_bench.topology.closed_forms import Roles

BEST_READS = "best"
"""The value of the option ``reads`` that stands for a protocol's first mode in ``_FASTEST_READS``."""
_FASTEST_READS = ("lease", "quorum", "index", "log")
_ONLY_READS = {"raft-etcd": "index", "raft-hashicorp": "index"}
"""The presets whose system has a single mode of linearizable reads, although the simulator accepts others."""
_IGNORED_IF_SHARED = {"atlas": {"reads": ("lease", "index", "local")}}
"""Values that a protocol lacks. If they are set for all protocols, it keeps its default."""
PREREQUISITES: dict[str, tuple[str, object]] = {
    "clock_drift_bound": ("reads", "lease"),
    "lease_ms": ("reads", "lease"),
    "periodic_quorum_check": ("check_quorum", True),
    "toq_slack_ms": ("toq", True),
    "trailing_entries": ("snapshot_every", 0),
    "transfer_on_step_down": ("check_quorum", True),
}
"""Options that take effect only if another option has the given value."""


def resolve_entries(scenario: Scenario, topology: Topology, sites: Sequence[str], named: Roles) -> list[ProtocolEntry]:
    """Return the scenario's protocols with their validated options. ``named`` has the roles that it gives."""
    if not scenario.protocols:
        raise ConfigError(f"protocols: name at least one of {', '.join(protocol_names())}")

    found: dict[str, ProtocolEntry] = {}
    for entry in scenario.protocols:
        label, spec = split_entry(entry)
        if scenario.workload.key_count > 1:
            _refuse_single_key(spec)  # before a host is built
        protocol = find_protocol(spec)
        label = label or display_name(spec)
        if not re.fullmatch(r"[^\W_][\w .()+-]*", label):  # the label becomes part of file names
            raise ConfigError(f"protocol label '{label}': use letters, digits, spaces and . _ - + ( )")
        if label in found:
            raise ConfigError(f"protocol '{label}' is named twice: add a label, such as {label}-2={spec}")
        if protocol.decides == "single":
            raise ConfigError(f"protocol '{label}' decides a single command: it cannot serve a workload")
        check_disk_faults(scenario, label, protocol)

        options = _entry_options(scenario, label, protocol, topology, sites, named)
        found[label] = ProtocolEntry(label, spec, options)
        if scenario.workload.key_count > 1:
            _refuse_quorum_reads(found[label], len(sites))

    check_disk_repair(scenario, list(found.values()))
    _check_common_options(scenario, found)
    _check_other_tables(scenario, found, topology, sites)
    return list(found.values())


def _refuse_single_key(spec: str) -> None:
    """Raise ``ConfigError`` if the protocol ``spec`` cannot run commands with several keys."""
    refusal = f"protocol '{spec}' cannot run commands with several keys"
    if has_groups(spec):
        raise ConfigError(f"{refusal}: they would span groups, and transactions across groups are not modelled")
    if is_hosted(spec):
        raise ConfigError(f"{refusal}: its host program takes one key per command")


def _refuse_quorum_reads(entry: ProtocolEntry, size: int) -> None:
    if option_value(entry.all_options(size), "reads", "log") == "quorum":
        raise ConfigError(
            f"protocol '{entry.label}': a quorum read cannot read several keys; use --read-by best or log"
        )


def _entry_options(
    scenario: Scenario, label: str, protocol: type[Replica], topology: Topology, sites: Sequence[str], named: Roles
) -> dict[str, Any]:
    """Combine and validate the options for all protocols, the entry's own, and those that the roles imply."""
    size = len(sites)
    common = scenario.options.get("*", {})
    own = scenario.options.get(label, {})
    options = site_timeouts.by_site(common) | _shared_options(protocol, common) | own
    options = site_timeouts.resolved(label, protocol, options, topology, sites)
    declined = {role for role in Roles._fields if own.get(role) in ([], ())}  # it runs full voters at those sites
    implied = {role: replicas for role, replicas in role_options(protocol, named).items() if role not in declined}

    if options.get("reads") == BEST_READS:
        preset = protocol.name.removesuffix(GROUPED)
        if preset in _ONLY_READS:
            options["reads"] = _ONLY_READS[preset]
        else:
            _check_read_batches(label, protocol, options, size)
            options |= _fastest_reads(protocol, options | implied, size, scenario.workload.key_count)

    for name in implied:
        if name in options:
            raise ConfigError(f"option '{label}.{name}' cannot be combined with the setting {name}; use only one")
    inherited = (options.keys() & common.keys()) - own.keys()
    for name in sorted(inherited):
        _check_shared_choice(scenario, label, protocol, name)
    return _given_options(label, protocol, options | implied, size)


def _check_common_options(scenario: Scenario, entries: dict[str, ProtocolEntry]) -> None:
    """Raise ``ConfigError`` if an option for all protocols applies to none of ``entries``."""
    common = scenario.options.get("*", {})
    known: set[str] = set()
    applied = set(site_timeouts.by_site(common))
    for entry in entries.values():
        known.update(entry.protocol.options_type.__struct_fields__)
        applied.update(_shared_options(entry.protocol, common))

    for name, value in common.items():
        if name in applied or (name, value) == ("reads", BEST_READS):
            continue
        flags = [setting.flag for setting in scenario.declared().values() if setting.into == f"options.*.{name}"]
        if flags and name not in GROUP_OPTIONS:
            raise ConfigError(f"{flags[0]} (the option {name}) does not apply to {', '.join(entries)}")
        hint = _other_setting(scenario, name) or did_you_mean(name, sorted(known))
        raise ConfigError(f"option '{name}' is unknown{hint}")


def _check_other_tables(
    scenario: Scenario, entries: dict[str, ProtocolEntry], topology: Topology, sites: Sequence[str]
) -> None:
    """Validate the tables of options that belong to none of ``entries``."""
    for name, options in scenario.options.items():
        if name in entries or name == "*":
            continue
        if name not in protocol_names():
            hint = did_you_mean(name, dict.fromkeys([*entries, *protocol_names()]))
            raise ConfigError(f"options of '{name}': there is no such protocol{hint}")

        labels = [label for label, entry in entries.items() if entry.spec == name]
        if labels and options:
            first_option = next(iter(options))
            raise ConfigError(
                f"options of '{name}': it is labelled {', '.join(labels)}; use {labels[0]}.{first_option}"
            )

        protocol = find_protocol(name)
        resolved = site_timeouts.resolved(name, protocol, options, topology, sites)
        _given_options(name, protocol, resolved, len(sites))


def _shared_options(protocol: type[Replica], common: dict[str, Any]) -> dict[str, Any]:
    """Return those of the options for all protocols that apply to ``protocol``."""
    known = protocol.options_type.__struct_fields__
    ignored = next((_IGNORED_IF_SHARED[name] for name, _ in ancestors(protocol) if name in _IGNORED_IF_SHARED), {})
    return {name: value for name, value in common.items() if name in known and value not in ignored.get(name, ())}


def _check_read_batches(label: str, protocol: type[Replica], options: dict[str, Any], size: int) -> None:
    name = "one_read_batch"
    if name in options and _given_options(label, protocol, {name: options[name]}, size)[name]:
        raise ConfigError(f"option '{label}.{name}' slows reads, so it cannot be combined with the read mode best")


def _fastest_reads(protocol: type[Replica], options: dict[str, Any], size: int, keys: int) -> dict[str, Any]:
    """Return the options for the fastest linearizable reads that the protocol accepts with its other options."""
    defaults = default_values(protocol)
    for mode in _FASTEST_READS:
        if mode == "quorum" and keys > 1:
            continue
        chosen: dict[str, Any] = {"reads": mode}
        if option_value(defaults, "one_read_batch", False):
            chosen["one_read_batch"] = False  # waiting for the batch in flight can take longer than the log
        with suppress(ConfigError):
            make_options(protocol, options | chosen, size)
            return chosen
    return {"reads": defaults.get("reads", "log")}


def _other_setting(scenario: Scenario, name: str) -> str:
    """A hint if ``name``, which was given as a protocol option, is a setting of another kind."""
    value = scenario.options["*"][name]
    setting = scenario.setting(name.replace("-", "_"))
    if name in GROUP_OPTIONS:
        return f"; it needs a protocol with groups, such as --protocols raft{GROUPED}"
    if setting and setting.has_flag and not setting.into.startswith("options."):
        return f"; use {setting.flag}" + ("" if setting.type is bool else f" {as_text(value)}")
    tables = {
        "profile": (*NUMBER_KEYS, PERCENTILES_KEY),
        "workload": WORKLOAD_KEYS,
        "nemesis": Nemesis.__struct_fields__,
    }
    if table := next((table for table, keys in tables.items() if name in keys), None):
        return f"; did you mean '{table}.{name}'?"
    owners = [each for each in DEFAULT_PROTOCOLS if name in find_protocol(each).options_type.__struct_fields__]
    return f"; it belongs to {', '.join(owners)}" if owners else ""


def _check_shared_choice(scenario: Scenario, label: str, protocol: type[Replica], name: str) -> None:
    """Raise ``ConfigError`` if the option ``name`` is set for all protocols to a choice that only others offer."""
    value = scenario.options["*"][name]
    hint = type_hints(protocol.options_type)[name]
    if get_origin(hint) is not Literal or str(value) in map(str, (*get_args(hint), BEST_READS)):
        return
    flags = [
        f"--set {other or display_name(spec)}.{name}={value}"
        for other, spec in map(split_entry, scenario.protocols)
        if value in get_args(type_hints(find_protocol(spec).options_type).get(name))
    ]
    if flags:
        best = "--read-by best gives each protocol its fastest; " if name == "reads" else ""
        remedy = f"{best}for the other protocols only, use {' '.join(flags)}"
        raise ConfigError(f"option '{label}.{name}' = {value}: {_expected(hint)}; {remedy}")


def ineffective_options(scenario: Scenario, entries: Sequence[ProtocolEntry]) -> Iterator[str]:
    """Yield a warning for each valid option that has no effect on some protocol."""
    for name, value in scenario.options.get("*", {}).items():
        lacking = [entry.label for entry in entries if name not in entry.options and value != BEST_READS]
        is_setting = hasattr(scenario, name) and name not in Roles._fields  # such as failover's timeouts
        if lacking and not is_setting and name not in GROUP_OPTIONS and not site_timeouts.BY_SITE.fullmatch(name):
            yield f"option '{name}' does not apply to {', '.join(lacking)}"
    yield from (sentence for _, sentence in idle_options(scenario, entries))


def idle_options(scenario: Scenario, entries: Sequence[ProtocolEntry]) -> Iterator[tuple[str, str]]:
    """Yield each option that has no effect, as LABEL.NAME and a sentence on it."""
    labels = [entry.label for entry in entries]
    for label, options in scenario.options.items():
        if options and label != "*" and label not in labels:
            first_option = next(iter(options))
            name = f"{label}.{first_option}"
            yield name, f"option '{name}' has no effect: {label} is not among the protocols"

    unbatched = []
    for entry in entries:
        if entry.options.get("batch_ms"):
            values = default_values(entry.protocol) | entry.options
            if values.get("batch_size") == 1:
                unbatched.append(entry.label)
    if unbatched:
        hint = "add --set batch_size=100"
        yield "*.batch_ms", f"batch_ms has no effect on {', '.join(unbatched)} with batch_size=1; {hint}"

    for entry in entries:
        defaults = default_values(entry.protocol)
        values = defaults | entry.options
        for name, (other, required) in PREREQUISITES.items():
            is_changed = values.get(name) != defaults.get(name)
            if is_changed and values.get(other, required) != required:
                sentence = f"{name} has no effect on {entry.label} unless {other}={as_text(required)}"
                yield f"{entry.label}.{name}", sentence


def _given_options(label: str, protocol: type[Replica], options: dict[str, Any], size: int) -> dict[str, Any]:
    """Validate the user's options and convert them to their declared types."""
    known = protocol.options_type.__struct_fields__
    for name in options:
        if name not in known:
            raise ConfigError(f"option '{label}.{name}' is unknown{did_you_mean(name, sorted(known))}")

    hints = type_hints(protocol.options_type)
    for name, value in options.items():
        try:
            parsed = getattr(make_options(protocol, {name: value}, size), name)
        except ConfigError as error:
            # Only a wrong type is certain here. A value that is invalid alone may be valid with the other options,
            # so they are validated together below.
            if isinstance(error.__cause__, msgspec.ValidationError):
                raise ConfigError(f"option '{label}.{name}' = {value}: {_expected(hints[name])}") from error
        else:
            # NaN and infinity are meaningless for every option, and JSON cannot store them.
            parts = parsed if isinstance(parsed, tuple) else (parsed,)
            if any(isinstance(part, float) and not math.isfinite(part) for part in parts):
                raise ConfigError(f"option '{label}.{name}' = {value}: must be a finite number")

    validated = make_options(protocol, options, size)
    # JSON turns tuples into lists, so the values equal those that are read back from a saved run.
    as_stored = msgspec.json.decode(msgspec.json.encode(validated))
    return {name: as_stored[name] for name in sorted(options)}


def _expected(hint: Any) -> str:
    """Describe the values that an option of type ``hint`` accepts."""
    if get_origin(hint) is Literal:
        return f"choose from {', '.join(map(str, get_args(hint)))}"
    if hint == tuple[int, ...]:
        return "expected replica numbers, such as 0,2; to name sites, use the flag of the same name"
    if hint == tuple[float, ...]:
        return "expected numbers, separated by commas"
    if get_origin(hint) is tuple:
        return "expected LOW,HIGH"
    names = {bool: "true or false", int: "a whole number", float: "a number", str: "text"}
    kinds = [names[kind] for kind in (get_args(hint) or (hint,)) if kind in names]
    return f"expected {' or '.join(kinds)}"
