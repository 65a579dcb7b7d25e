"""The defaults of protocols' options: today's, and those that a scenario records.

``[options.LABEL]`` holds the options that the user set, and ``[defaults.LABEL]`` holds all others. They are separate so
that flags, ``[options."*"]`` and a study's ``[vary]`` still override a recorded default.
"""

from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from typing import Any, Final

import msgspec

from consensus_bench.contract import Replica
from consensus_bench.contract.registry import GROUPED, display_name, find_protocol, split_entry, with_labels
from consensus_bench.migrations.defaults import OF_CLASS

type OptionTables = Mapping[str, Mapping[str, Any]]
"""Protocol name or label -> option -> value."""

_SET_BY_ELECTIONS: Final = ("election_timeout_ms", "heartbeat_ms", "pre_vote", "check_quorum")
"""An election study sets these protocol options itself, so their defaults are not recorded."""

_UNDER_LOAD: Final[dict[str, dict[str, Any]]] = {"raft-etcd": {"batch_size": 100}, "raft-hashicorp": {}}
"""The preset matches etcd's benchmarks only with batching, but its latency and messages at light load only without."""
PRESETS: Final = tuple(_UNDER_LOAD)


def default_values(protocol: type[Replica]) -> dict[str, Any]:
    """The current option defaults as JSON values."""
    found = {field.name: field.default for field in _fields(protocol.options_type)}
    return storable({name: value for name, value in found.items() if value is not msgspec.NODEFAULT})


@cache
def _fields(options_type: type[msgspec.Struct]) -> tuple[msgspec.structs.FieldInfo, ...]:
    return msgspec.structs.fields(options_type)  # evaluates every annotation


def storable(options: Mapping[str, Any]) -> dict[str, Any]:
    """Convert ``options`` to JSON values, dropping those that cannot be saved: None, infinity, arbitrary objects."""
    values = msgspec.json.decode(msgspec.json.encode(options, enc_hook=lambda _: None))
    return {name: value for name, value in values.items() if not _has_null(value)}


def _has_null(value: Any) -> bool:
    if isinstance(value, list | dict):
        return any(map(_has_null, value.values() if isinstance(value, dict) else value))
    return value is None


def inherited(protocol: type[Replica], tables: OptionTables) -> dict[str, Any]:
    """Return the option values that ``tables`` lists for ``protocol`` and its ancestors. The nearest prevails.

    An option is omitted if ``protocol`` does not have it, or has a different default for it than that ancestor.
    """
    defaults = default_values(protocol)
    known = protocol.options_type.__struct_fields__
    found: dict[str, Any] = {}
    for name, ancestor in ancestors(protocol):
        if name in tables:
            its_defaults = default_values(ancestor)
            for option, value in tables[name].items():
                if option in known and defaults.get(option) == its_defaults.get(option):
                    found.setdefault(option, value)
    return found


def ancestors(protocol: type[Replica]) -> Iterator[tuple[str, type[Replica]]]:
    """Yield the protocols whose defaults ``protocol`` takes over, with their names. The nearest comes first.

    These are its base classes and those of its groups' protocol. A class that only inherits a name is not the protocol
    of that name. A preset consists of its options, so it is also the ancestor of any class that uses them.
    """
    member: type[Replica] = getattr(protocol, "member_type", protocol)
    for base in dict.fromkeys((*protocol.__mro__, *member.__mro__)):
        if issubclass(base, Replica) and "name" in vars(base):
            yield base.name.removesuffix("-core"), base
    for name in PRESETS:
        preset = find_protocol(name)
        if issubclass(protocol.options_type, preset.options_type):
            yield name, preset


def defaults_to_record(data: Mapping[str, Any], protocols: Iterable[str]) -> dict[str, Any]:
    """Return the table ``defaults`` for the scenario ``data``."""
    derived = _SET_BY_ELECTIONS if data.get("kind") == "elections" else ()
    defaults = {}
    for label, protocol in _labelled(protocols):
        values = _fixed_defaults(protocol) | _recorded(label, protocol, data.get("defaults", {}))
        unset = _unset(values, label, data.get("options", {}))
        defaults[label] = {name: value for name, value in unset.items() if name not in derived}
    return defaults


def recorded_options(protocols: Iterable[str], options: OptionTables, defaults: OptionTables) -> dict[str, Any]:
    """Add to ``options`` the recorded ``defaults`` that differ from the current ones and are not overridden."""
    found = dict(options)
    for label, protocol in _labelled(protocols):
        current = _fixed_defaults(protocol)
        recorded = _unset(_recorded(label, protocol, defaults), label, options)
        if _has_idle_lease(current | recorded | {**options.get("*", {}), **options.get(label, {})}):
            recorded.pop("lease_ms", None)
        if changed := {name: value for name, value in recorded.items() if value != current.get(name)}:
            found[label] = {**changed, **options.get(label, {})}
    return found


def _has_idle_lease(values: Mapping[str, Any]) -> bool:
    """Whether no read uses the lease, and it would follow from the election timeout anyway."""
    match values.get("election_timeout_ms"):
        case [shortest_ms, _]:
            return values.get("lease_ms") == shortest_ms and values.get("reads") not in ("lease", "best")
    return False


def of_classes(defaults: OptionTables) -> OptionTables:
    """Select the tables of ``defaults`` that hold for a class and its subclasses, whatever their labels."""
    return {key: table for key, table in defaults.items() if key.startswith(OF_CLASS)}


def _fixed_defaults(protocol: type[Replica]) -> dict[str, Any]:
    """Return the defaults that hold in every run."""
    varying = options_under_load(protocol.name)
    return {name: value for name, value in default_values(protocol).items() if name not in varying}


def _labelled(protocols: Iterable[str]) -> Iterator[tuple[str, type[Replica]]]:
    for label, spec in map(split_entry, with_labels([*protocols])):
        yield label or display_name(spec), find_protocol(spec)


def _recorded(label: str, protocol: type[Replica], defaults: OptionTables) -> dict[str, Any]:
    by_class = {key.removeprefix(OF_CLASS): table for key, table in of_classes(defaults).items()}
    if label in defaults:
        return inherited(protocol, by_class) | dict(defaults[label])
    found = inherited(protocol, by_class) | inherited(protocol, defaults)
    return {name: value for name, value in found.items() if name not in options_under_load(protocol.name)}


def _unset(table: Mapping[str, Any], label: str, options: OptionTables) -> dict[str, Any]:
    given = {*options.get("*", ()), *options.get(label, ())}
    return {name: value for name, value in table.items() if name not in given}


def imitates_system(protocol: str) -> bool:
    """Whether ``protocol`` stands for a system, which offers no choice of batching or thrifty quorums."""
    return protocol.removesuffix(GROUPED) in _UNDER_LOAD


def options_under_load(protocol: str) -> dict[str, Any]:
    """Return the options that throughput searches and estimates use, unless the user sets them."""
    return _UNDER_LOAD.get(protocol.removesuffix(GROUPED), {})
