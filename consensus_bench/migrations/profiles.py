"""Writes out the costs that a stored hardware profile left to the defaults of its format."""

import re
from collections.abc import Collection, Mapping
from typing import Any, Final

from consensus_bench.migrations.nested import Data, dotted, in_varied_tables, varied

PROFILE_VERSION: Final = 4
"""The format of profile files. It changes with the values of the shipped profiles, on which a file builds."""

_DEFAULT: Final = "m5-large"
_SHIPPED: Final = (_DEFAULT, "t2-small", "sosp13-large", "zero")
_EVEN: Final = {"receive_us": 6.5, "send_us": 6.5}
_UNEVEN: Final = {"receive_us": 12.5, "send_us": 0.5}
_FREE: Final = dict.fromkeys(("byte_ns", "dependency_us", "conflict_us", "backlog_ms", "batch_us"), 0.0)
_FORMER_COSTS: Final[dict[tuple[str, int], Data]] = {
    # By name and format. The profiles of the first two releases count as format 0.
    (_DEFAULT, 0): {"base": "t2-small", "backlog_ms": 0.0},
    (_DEFAULT, 1): {"execute_us": 0.0, "tcp_window_kb": 0.0, **_UNEVEN},
    (_DEFAULT, 2): _UNEVEN,
    ("sosp13-large", 0): {"receive_us": 2.97, "send_us": 2.97, "execute_us": 7.1, **_FREE},
    ("sosp13-large", 1): {"execute_us": 7.3, "batch_us": 0.0},
}
_SUFFIXES: Final = re.compile(r"(@[12])+$")
"""After a shipped profile, this selected a format. After a disk report, @2 did, and @1 relaxed the checks."""
_PROFILE_NAME: Final = re.compile(r"profile(\.sites\.[^.]+)?(\.base)?")


def profile_format(scenario_version: int) -> int:
    """Return the format of the profiles in a scenario of this version."""
    return sum(scenario_version >= first for first in (2, 4, 12, 15))


def migrate_profile(stored: Any, version: int = PROFILE_VERSION, varied_keys: Collection[str] = ()) -> Any:
    """Convert a name or a table. ``varied_keys`` are those of its keys that a study sets."""
    table = {"base": stored} if isinstance(stored, str) else stored
    if not isinstance(table, Mapping):
        return stored

    found = _machine(table, version)
    if isinstance(sites := found.get("sites"), Mapping):
        found["sites"] = {site: _site(given, version) for site, given in sites.items()}
    if version == 3:
        found = _with_second_costs(found, varied_keys)

    if not isinstance(stored, str):
        return found
    if found.keys() == {"base"}:
        return found["base"]
    return {"name": found["base"], **found} if found["base"] in _SHIPPED else found


def _machine(table: Mapping[str, Any], version: int) -> Data:
    base = table.get("base", table.get("name") if table.get("name") in _SHIPPED else _DEFAULT)
    if not isinstance(base, str):
        return dict(table)
    stated = {**table, "base": _SUFFIXES.sub("", base)} if "base" in table else dict(table)
    costs = _former_costs(base, version)
    return costs | stated | ({"base": costs["base"]} if "base" in costs else {})


def _former_costs(base: str, version: int) -> Data:
    name = _SUFFIXES.sub("", base)
    suffixes = base.removeprefix(name)
    if _is_disk_report(name):
        return _UNEVEN if version == 2 or "@2" in suffixes else {}
    return _FORMER_COSTS.get((name, int(suffixes[-1]) if suffixes else version), {})


def _is_disk_report(name: str) -> bool:
    """A report sets the disk of the default profile. A TOML file has a format of its own."""
    return ("." in name or "/" in name) and not name.endswith(".toml")


def _site(given: Any, version: int) -> Any:
    """A site's own profile sets every cost, but its disk report changes only the disk."""
    table = {"base": given} if isinstance(given, str) else given
    if not isinstance(table, Mapping) or not isinstance(table.get("base"), str):
        return given
    name = _SUFFIXES.sub("", table["base"])
    return _machine(table, version) if name in _SHIPPED else {**table, "base": name}


def _with_second_costs(table: Mapping[str, Any], varied_keys: Collection[str]) -> Data:
    """If only one of the default profile's costs per message was set, the other had its value of format 2."""
    flat = dict(dotted(table))
    sites = {key.rpartition(".")[0] + "." for key in (*flat, *varied_keys) if key.startswith("sites.")}
    added: Data = {}
    for place in ("", *sorted(sites)):
        stated = {cost: flat[place + cost] for cost in _EVEN if place + cost in flat}
        changed = {cost for cost in _EVEN if place + cost in varied_keys}
        if stated == _EVEN and changed:  # a saved study lists every cost
            stated = {}
        given = changed.union(stated)
        if len(given) == 1 and _overridden_costs(flat | added, place) == _EVEN:
            [other] = _EVEN.keys() - given
            added[place + other] = _UNEVEN[other]
    return _with_values(table, added)


def _with_values(table: Mapping[str, Any], added: Mapping[str, Any]) -> Data:
    """Set dotted keys. A site's value goes into its nested table, if it has one."""
    found = dict(table)
    for key, value in added.items():
        site, _, cost = key.removeprefix("sites.").rpartition(".")
        sites = found.get("sites")
        if isinstance(sites, Mapping) and isinstance(sites.get(site), Mapping):
            found["sites"] = {**sites, site: {**sites[site], cost: value}}
        else:
            found[key] = value
    return found


def _overridden_costs(flat: Mapping[str, Any], place: str) -> Data:
    """Return the costs per message that the keys at ``place`` override, if they come from the default profile."""
    base = flat.get(f"{place}base")
    if place and (base is None or _is_disk_report(str(base))):
        common = _overridden_costs(flat, "")
        return {cost: flat.get(cost, usual) for cost, usual in common.items()}
    name = str(base or (flat.get("name") if flat.get("name") in _SHIPPED else _DEFAULT))
    return dict(_EVEN) if name == _DEFAULT or _is_disk_report(name) else {}


def with_former_profiles(data: Mapping[str, Any], version: int) -> tuple[Data, bool]:
    """Convert the profiles of a scenario. Also say whether that keeps all their costs.

    A study varies profiles by name, so it can keep only the former costs that all of them share.
    """
    values = varied(data)
    keys = [key.removeprefix("profile.") for key in values if key.startswith("profile.")]
    found = in_varied_tables(data, lambda table: _with_plain_names(table, version))
    if bases := values.get("profile.base"):  # each replaces the whole profile
        return found, not any(_former_costs(str(base), version) for base in bases)
    at_sites = [name for key in values if key.startswith("profile.sites.") for name in values[key] if name in _SHIPPED]
    has_site_costs = not any(_former_costs(name, version) for name in at_sites)
    names = [*map(str, values.get("profile", ()))]
    if not names:
        profile = migrate_profile(data.get("profile", _DEFAULT), version, keys)
        if profile != data.get("profile", _DEFAULT):
            found["profile"] = profile
        return found, has_site_costs

    stated = found.pop("profile", None)
    overrides = dict(stated) if isinstance(stated, Mapping) and "name" not in stated else {}
    first, *others = (_overrides_on(name, overrides, version, keys) for name in names)
    is_shared = all(each == first for each in others)
    if table := first if is_shared else overrides:
        found["profile"] = table
    return found, is_shared and has_site_costs


def _overrides_on(name: str, overrides: Data, version: int, varied_keys: Collection[str]) -> Data:
    """Return the ``overrides`` with which the varied profile ``name`` has its former costs."""
    table: Data = migrate_profile({**overrides, "base": name}, version, varied_keys)
    del table["base"]
    return table


def _with_plain_names(table: Mapping[str, Any], version: int, prefix: str = "") -> Data:
    def plain(name: Any) -> Any:
        if not isinstance(name, str):
            return name
        return _former_costs(name.strip(), version).get("base") or _SUFFIXES.sub("", name)

    found = dict(table)
    for key, given in table.items():
        if isinstance(given, Mapping):
            found[key] = _with_plain_names(given, version, f"{prefix}{key}.")
        elif _PROFILE_NAME.fullmatch(prefix + key) and isinstance(given, list):
            names = [*map(plain, given)]
            found[key] = [name for index, name in enumerate(names) if name not in names[:index]]
        elif _PROFILE_NAME.fullmatch(prefix + key) and isinstance(given, str):
            found[key] = "".join(map(plain, re.split("([,;])", given)))
    return found
