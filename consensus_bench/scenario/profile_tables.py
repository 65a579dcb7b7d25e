"""Parses the scenario key ``profile``, which sets the CPU, network and disk costs of the simulated machines.

Its value is the name of a shipped profile, the path of a file, or a table of overrides. In a table, the key
``sites.SITE.KEY`` is equivalent to nested tables.
"""

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from consensus_bench.contract import ConfigError, did_you_mean
from consensus_bench.contract.quantities import unit_in_name
from consensus_bench.files.input_records import is_recorded, recorded_values
from consensus_bench.files.shell import quoted
from consensus_bench.files.toml import parse_toml
from consensus_bench.inputs.disks.measurement import Disk, Measurement
from consensus_bench.inputs.disks.members import MEMBER, assigned, several_disks
from consensus_bench.inputs.notices import Doubt, note_reading, warn_and_keep
from consensus_bench.inputs.tabular.numbers import float_or_nan
from consensus_bench.migrations.profiles import PROFILE_VERSION, migrate_profile, profile_format
from consensus_bench.scenario.measured_disks import (
    PERCENTILES_KEY,
    announce_measurement,
    format_percentiles,
    implausible_times,
    parse_percentiles,
    profile_keys,
    read_measurement,
    read_profile_file,
)
from consensus_bench.simulation.percentiles import mean_ms
from consensus_bench.simulation.profiles import DEFAULT_PROFILE, Profile, find_profile, profile_names
from consensus_bench.topology.deployment import matching_sites
from consensus_bench.topology.matrix import Topology

_TIMER_KEY: Final = "timer_resolution_ms"
_TEXTS: Final = ("base", "name", "source")
NUMBER_KEYS: Final = tuple(key for key in Profile.__struct_fields__ if key not in (*_TEXTS, PERCENTILES_KEY, "sites"))
COST_KEYS: Final = tuple(key for key in NUMBER_KEYS if key != _TIMER_KEY)
"""The numbers that every profile has."""
_MACHINE_KEYS: Final = (*NUMBER_KEYS, PERCENTILES_KEY)
_LOGNORMAL_KEYS: Final = ("fsync_ms", "fsync_cv")
_SITES: Final = "sites."
_EXPECTED: Final = "a profile in TOML, the output of fio or pg_test_fsync, or a Prometheus histogram"
_RESOLUTION: Final = 0.001
"""The smallest nonzero cost. The simulator stores times in whole nanoseconds, and per-byte costs in picoseconds."""
_MAXIMA: Final = {"fsync_cv": 10.0}


def parse_profile(given: Any) -> str | Profile:
    """Resolve ``given`` to a profile. If the result equals a shipped profile, return its name instead."""
    given = inlined(given)
    if isinstance(given, str):
        return given
    profile = _from_table(_as_table(given))
    name = _base(profile.name).name
    return name if profile == find_profile(name) else profile


def with_measurement(given: Any) -> tuple[Profile, Measurement | None]:
    """Resolve ``given`` to a profile. If it names the measurement of a disk, also return that."""
    return _from_file(given, Path()) if is_profile_file(given) else (find_profile(parse_profile(given)), None)


def resolved(given: Any) -> dict[str, Any]:
    """The profile as a table of all costs, independent of files and defaults."""
    profile = find_profile(given if isinstance(given, Profile) else parse_profile(given))
    source = {} if profile.source == _source(profile) else {"source": profile.source}
    table = {"name": profile.name, **source, **_written({key: getattr(profile, key) for key in _MACHINE_KEYS})}
    return table | {"sites": _site_tables(profile)} if profile.sites else table


def inlined(given: Any, folder: Path = Path()) -> Any:
    """Replace the file names in ``given`` with the files' content. Relative paths are tried in ``folder`` first."""
    if is_profile_file(given):
        return file_values(given, folder)
    if not isinstance(given, Mapping):
        return given
    table = _with_site_files(given, folder)
    if is_profile_file(table.get("base")):
        return _merged(inlined(table.pop("base"), folder), table)
    return table


def overridden(base: Any, override: Any) -> Any:
    """Merge ``override`` into the profile ``base``. If ``override`` names a profile, it replaces ``base`` entirely."""
    if base is None or not isinstance(override, Mapping) or override.keys() & {"base", "name"}:
        return override
    return _merged(_as_table(base), override)


def rebased(given: Any, base: Any) -> Any:
    """If ``given`` is an unnamed table of overrides, apply it to the profile ``base``. Otherwise return ``base``."""
    return {**given, "base": base} if isinstance(given, Mapping) and "name" not in given else base


def profile_flags(given: str | Profile) -> list[str]:
    """The flags that select this profile without any file."""
    if isinstance(given, str) and given not in profile_names():
        return ["--profile", given]
    profile = find_profile(given)
    base = _base(profile.name).name
    settings = _changes(profile)
    if profile.name != base:
        settings.append(f"name={profile.name}")
    if profile.source != _source(profile):
        settings.append(f"source={profile.source}")
    args = [arg for setting in settings for arg in ("--set", f"profile.{setting}")]
    return args if base == DEFAULT_PROFILE else ["--profile", base, *args]


def at_replicas(profile: Profile, topology: Topology, replicas: Sequence[str]) -> Profile:
    """Return ``profile`` with each replica's own settings under that replica's name. Warns of implausible disks."""
    _warn_of_implausible_disks(profile)
    if not profile.sites:
        return profile

    rows = _rows_by_replica(profile, topology, replicas)
    return msgspec.structs.replace(profile, sites=tuple(rows))


def _warn_of_implausible_disks(profile: Profile) -> None:
    for where, disk in _disks_with_percentiles(profile).items():
        at_site = f" at {where}" if where else ""
        for warning in implausible_times(disk):
            warn_and_keep(Doubt(f"profile {profile.name}{at_site}: {warning}", "The fsync times are implausible."))


def _rows_by_replica(profile: Profile, topology: Topology, replicas: Sequence[str]) -> list[tuple[str, str, Any]]:
    """Repeat each row of ``profile.sites`` for the replicas that its name matches.

    Later rows take precedence: a zone overrides its region, and both override a member of a measured cluster.
    """
    rows = profile.sites or ()
    names = list(dict.fromkeys(name for name, _, _ in rows))
    matches = _matching_replicas(profile, names, topology, replicas)
    for name, found in matches.items():
        if not found:
            raise ConfigError(f"profile.sites.{name}: no replica is there; the replicas are at {', '.join(replicas)}")
    _check_given_once(profile, matches)

    precedence = {name: (not name.startswith(MEMBER), -len(found)) for name, found in matches.items()}
    in_order = sorted(rows, key=lambda row: precedence[row[0]])
    return [(site, key, value) for name, key, value in in_order for site in matches[name]]


def _matching_replicas(
    profile: Profile, names: Sequence[str], topology: Topology, replicas: Sequence[str]
) -> dict[str, tuple[str, ...]]:
    """The replicas that each of the profile's ``names`` stands for. Notes where a cluster's members were placed."""
    matches = {name: matching_sites(topology, name, replicas) for name in names if not name.startswith(MEMBER)}

    members = [name.removeprefix(MEMBER) for name in names if name.startswith(MEMBER)]
    if members:
        replica_of = assigned(members, topology, replicas, profile.name)
        matches |= {MEMBER + member: (replica,) for member, replica in replica_of.items()}
        places = ", ".join(f"{member} at {replica}" for member, replica in replica_of.items())
        choice = quoted("--set", "profile.sites.SITE=FILE#MEMBER")
        note_reading(profile.name, f"disks: {places}; choose a site's disk with {choice}")
    return matches


def _check_given_once(profile: Profile, matches: Mapping[str, Sequence[str]]) -> None:
    """Reject two names of the same replicas, such as a city and its region, with different values of one key."""
    first: dict[tuple[frozenset[str], str], tuple[str, Any]] = {}
    for name, key, value in profile.sites or ():
        if name.startswith(MEMBER):
            continue
        other, other_value = first.setdefault((frozenset(matches[name]), key), (name, value))
        if other_value != value:
            raise ConfigError(f"profile.sites.{name}.{key}: is given twice, because {other} is the same site")


def _disks_with_percentiles(profile: Profile) -> dict[str, Disk]:
    """Return the disks of ``profile`` that have percentiles, by site. The disk of all other sites has the key ""."""
    site_rows = profile.sites or ()
    percentiles_by_site = {site: value for site, key, value in site_rows if key == PERCENTILES_KEY}
    found = {"": profile.fsync_percentiles_ms} | percentiles_by_site
    return {site: Disk(mean_ms(percentiles), percentiles) for site, percentiles in found.items() if percentiles}


# Files.


def is_profile_file(given: Any) -> bool:
    return isinstance(given, Path) or (isinstance(given, str) and ("." in given or "/" in given))


def file_values(name: str | Path, folder: Path, *, for_site: bool = False) -> dict[str, Any]:
    """The keys that a file sets, as the whole profile or as that of one site."""
    if is_recorded(str(name)):
        return recorded_values(str(name), {"for": "site"} if for_site else {})
    profile, disk = _from_file(name, folder, for_site)
    if not for_site:
        return resolved(profile)
    return profile_keys(disk) if disk else _written({key: getattr(profile, key) for key in _MACHINE_KEYS})


def _from_file(name: str | Path, folder: Path, for_site: bool = False) -> tuple[Profile, Measurement | None]:
    """Read a profile. If the file is the measurement of a disk, also return that."""
    path, member = _located(str(name), folder)
    text = read_profile_file(path, _EXPECTED)
    try:
        if measurement := read_measurement(text, member):
            if for_site and len(measurement.disks) > 1:
                raise ConfigError(f"is given for one site, but {several_disks(list(measurement.disks), str(path))}")
            selected = f"#{member}" if member else ""
            profile = _from_table({"name": path.name + selected, **profile_keys(measurement)})
            announce_measurement(f"{path}{selected}", measurement)
            return profile, measurement
    except ConfigError as error:
        raise ConfigError(f"{path}: {error}") from error
    try:
        table = parse_toml(text, path)
    except ConfigError as error:
        raise ConfigError(f"{error}; expected {_EXPECTED}") from error
    try:
        profile = _from_toml(table, path, for_site)
    except ConfigError as error:
        raise ConfigError(f"{path}: {error}") from error
    if disks := _disks_with_percentiles(profile):
        announce_measurement(str(path), Measurement("percentiles", disks))
    return profile, None


def _located(name: str | Path, folder: Path) -> tuple[Path, str]:
    """The file that ``name`` refers to, and the member that it selects in the form FILE#MEMBER."""
    file, _, member = str(name).rpartition("#")
    for path, selected in ((Path(name), ""), (Path(file), member)) if file else ((Path(name), ""),):
        for candidate in (folder / path.expanduser(), path.expanduser()):
            if candidate.exists():
                return candidate, selected
    return Path(name).expanduser(), ""


def _from_toml(table: dict[str, Any], path: Path, for_site: bool) -> Profile:
    version = table.pop("version", None)
    if isinstance(table.get("profile"), dict):  # a scenario file is accepted too
        table = table["profile"] | {key: table[key] for key in COST_KEYS if key in table}
        version = profile_format(version) if type(version) is int else None
    elif version is not None and (type(version) is not int or not 1 <= version <= PROFILE_VERSION):
        raise ConfigError(f"version = {version!r}: this release reads the profile formats 1 to {PROFILE_VERSION}")
    if not table:
        raise ConfigError("sets nothing; expected settings such as fsync_ms = 5")
    if for_site and "sites" in table:
        raise ConfigError("is the profile of one site, so it cannot have the key sites")
    table = migrate_profile({"name": path.name, **table}, PROFILE_VERSION if version is None else version)
    return _from_table(_with_site_files(table, path.parent))


def _with_site_files(table: Mapping[str, Any], folder: Path) -> dict[str, Any]:
    """Flatten ``table``, and replace each site's file with its keys. A measured disk sets only the fsync time."""
    flat = _flat(table)
    for key in [key for key in flat if key.startswith(_SITES) and key.endswith(".base") and is_profile_file(flat[key])]:
        values = file_values(flat.pop(key), folder, for_site=True)
        flat = _merged({key.removesuffix("base") + name: value for name, value in values.items()}, flat)
    return flat


# Tables.


def _as_table(given: Any) -> Mapping[str, Any]:
    if isinstance(given, Profile):
        return resolved(given)
    if isinstance(given, str | Path):
        return {"base": given}
    if not isinstance(given, Mapping):
        raise ConfigError(f"profile = {given!r}: expected a name, a TOML file or a table")
    return given


def _flat(table: Mapping[str, Any]) -> dict[str, Any]:
    """Replace the nested tables under ``sites`` with keys of the form ``sites.SITE.KEY``."""
    flat = {key: value for key, value in table.items() if key != "sites"}
    sites = table.get("sites", {})
    if not isinstance(sites, Mapping):
        raise ConfigError(f"profile.sites = {sites!r}: expected a table per site, as in [profile.sites.us-east-1]")
    for site, values in sites.items():
        own = values if isinstance(values, Mapping) else {"base": values}
        flat |= {f"{_SITES}{site}.{key}": value for key, value in own.items()}
    return {f"{key}.base" if key.startswith(_SITES) and key.count(".") == 1 else key: v for key, v in flat.items()}


def _merged(base: Mapping[str, Any], override: Mapping[str, Any]) -> dict[str, Any]:
    """Merge two tables. Percentiles of the fsync time replace its mean and variation, and the reverse.

    An fsync time for all sites replaces the disks of a measured cluster's members.
    """
    found = _flat(base)
    changes = _flat(override)
    if changes.keys() & {PERCENTILES_KEY, "fsync_ms"}:
        found = {key: value for key, value in found.items() if not key.startswith(_SITES + MEMBER)}
    for key in changes:
        site, dot, name = key.rpartition(".")
        for replaced in {PERCENTILES_KEY: _LOGNORMAL_KEYS, "fsync_ms": (PERCENTILES_KEY,)}.get(name, ()):
            found.pop(site + dot + replaced, None)
    return found | changes


def _from_table(given: Mapping[str, Any]) -> Profile:
    table: dict[str, Any] = {}
    sites: dict[str, dict[str, Any]] = {}
    for key, value in _flat(given).items():
        site, _, name = key.removeprefix(_SITES).rpartition(".") if key.startswith(_SITES) else ("", "", key)
        known = (*_MACHINE_KEYS, "base") if site else (*_MACHINE_KEYS, *_TEXTS, "sites")
        if name not in known or (key.startswith(_SITES) and not site):
            raise ConfigError(f"key 'profile.{key}' is unknown{_hint(key, value) or did_you_mean(name, known)}")
        if name in _TEXTS and not (isinstance(value, str) and value):
            raise ConfigError(f"profile.{key} = {value!r}: expected a string")
        (sites.setdefault(site, {}) if site else table)[name] = value
    base = find_profile(table["base"]) if "base" in table else _base(table.get("name", ""))
    rows = tuple(row for site, values in sites.items() for row in _site_rows(site, values))
    costs = _costs(table, "profile")
    profile = msgspec.structs.replace(base, name=table.get("name", base.name), sites=rows or msgspec.UNSET, **costs)
    if not profile.timer_resolution_ms:
        profile = msgspec.structs.replace(profile, timer_resolution_ms=msgspec.UNSET)
    if profile == base and "source" not in table:
        return profile
    return msgspec.structs.replace(profile, source=table.get("source", _source(profile)))


def _hint(key: str, value: Any) -> str:
    """Suggest the full name of a site's key that lacks the prefix ``sites``, as in ``Tokyo.fsync_ms``."""
    if isinstance(value, Mapping) and value:
        key = f"{key}.{next(iter(value))}"
    if not key.startswith(_SITES) and "." in key and key.rpartition(".")[2] in (*_MACHINE_KEYS, "base"):
        table, _, rest = key.partition(".")
        return f"; did you mean 'profile.{_SITES}{rest if table == 'site' else key}'?"
    return ""


def _site_rows(site: str, table: Mapping[str, Any]) -> Iterator[tuple[str, str, Any]]:
    if "base" in table:
        table = _merged({key: getattr(find_profile(table["base"]), key) for key in COST_KEYS}, table)
    costs = _costs(table, f"profile.{_SITES}{site}")
    if "fsync_ms" in costs:
        costs.setdefault(PERCENTILES_KEY, ())
    return ((site, key, costs[key]) for key in _MACHINE_KEYS if key in costs)


def _costs(table: Mapping[str, Any], where: str) -> dict[str, Any]:
    """Parse the values of one machine. With percentiles, ``fsync_ms`` becomes their mean."""
    costs = {key: _cost(f"{where}.{key}", table[key], _MAXIMA.get(key, 1e6)) for key in NUMBER_KEYS if key in table}
    if not (percentiles := parse_percentiles(table.get(PERCENTILES_KEY, ""))):
        return costs
    if clashes := costs.keys() & _LOGNORMAL_KEYS:
        raise ConfigError(f"{where}: give either {min(clashes)} or {PERCENTILES_KEY}")
    return {**costs, PERCENTILES_KEY: percentiles, "fsync_ms": round(mean_ms(percentiles), 3), "fsync_cv": 0.0}


def _cost(key: str, given: Any, maximum: float) -> float:
    unit = unit_in_name(key)
    value = unit.parse(f"{key} =", str(given)) if unit else float_or_nan(str(given))
    if not (value == 0 or _RESOLUTION <= value <= maximum):
        bounds = f"{_RESOLUTION} and {maximum:,.0f} {unit.symbol if unit else ''}".rstrip()
        raise ConfigError(f"{key} = {given!r}: must be 0 or a number between {bounds}")
    return value


def _written(costs: Mapping[str, Any]) -> dict[str, Any]:
    """The inverse of ``_costs``."""
    costs = {key: value for key, value in costs.items() if value is not msgspec.UNSET}
    if percentiles := costs.get(PERCENTILES_KEY):
        others = {key: value for key, value in costs.items() if key not in _LOGNORMAL_KEYS}
        return others | {PERCENTILES_KEY: format_percentiles(percentiles)}
    return {key: value for key, value in costs.items() if key != PERCENTILES_KEY}


def _site_tables(profile: Profile) -> dict[str, dict[str, Any]]:
    tables: dict[str, dict[str, Any]] = {}
    for site, key, value in profile.sites or ():
        tables.setdefault(site, {})[key] = value
    return {site: _written(costs) for site, costs in tables.items()}


def _base(name: str) -> Profile:
    return find_profile(name if name in profile_names() else DEFAULT_PROFILE)


def _changes(profile: Profile) -> list[str]:
    base = _base(profile.name)
    own = _written({key: getattr(profile, key) for key in _MACHINE_KEYS})
    changed = {key: value for key, value in own.items() if value != getattr(base, key)}
    return [
        f"{key}={value}".removesuffix(".0") for key, value in _flat({**changed, "sites": _site_tables(profile)}).items()
    ]


def _source(profile: Profile) -> str:
    """The default ``source`` text, which says where a profile's costs come from, as in "m5-large with fsync_ms=5"."""
    base = _base(profile.name)
    changes = _changes(profile)
    return f"{base.name} with {', '.join(changes)}" if changes else base.source
