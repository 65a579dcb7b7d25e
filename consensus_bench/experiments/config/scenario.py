"""The scenario: every setting that a comparison depends on (docs/scenarios.md).

Flags, keywords and TOML files all produce this structure. ``jobs`` and ``out`` do not affect the results, so they are
left out of ``Scenario.identity()``, which decides whether saved results can be reused.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Mapping
from functools import cache
from pathlib import Path
from typing import Any, ClassVar, Final, Literal, TypeAlias, TypeVar, get_type_hints

import msgspec

from consensus_bench.contract import ConfigError, did_you_mean, readable_error
from consensus_bench.contract.registry import named_in
from consensus_bench.experiments.config.profile_tables import inlined, overridden, parse_profile, resolved
from consensus_bench.experiments.config.setting_names import SHORTHANDS, STORED_NAMES, stored_form
from consensus_bench.experiments.config.toml import load_toml, to_toml
from consensus_bench.experiments.upgrades.scenarios import (
    print_note,
    recorded_options,
    upgrade_scenario,
    versioned,
    without_version,
)
from consensus_bench.experiments.workloads.sources import WORKLOAD_KEYS as WORKLOAD_KEYS
from consensus_bench.experiments.workloads.sources import is_workload_file, parse_workload, trace_end_s, workload_table
from consensus_bench.experiments.workloads.sources import parse_size as parse_size
from consensus_bench.simulation.faults import AnyFault, Nemesis
from consensus_bench.simulation.faults.nemesis import parse_nemesis, with_nemesis_kinds
from consensus_bench.simulation.faults.parsing import parse_faults
from consensus_bench.simulation.profiles import DEFAULT_PROFILE, Profile
from consensus_bench.simulation.workload import PRESETS, Workload
from consensus_bench.topology.closed_forms import DEFAULT_ROUTE, Route
from consensus_bench.topology.deployment import split_share
from consensus_bench.topology.matrix import ZONE_RTT_MS
from consensus_bench.topology.table_format import TableFormat

DEFAULT_TOPOLOGY: Final = "aws-2025"
DEFAULT_SITES: Final = ("us-east-1", "us-west-2", "eu-west-1", "ap-northeast-1", "ap-southeast-1")
DEFAULT_SEEDS: Final = 3
MIN_REPLICAS: Final = 3
AUTO_CONFLICTS: Final = (0.0, 2.0, 10.0, 25.0, 50.0, 100.0)

MAX_SEED: Final = 2**31 - 1
MAX_NAME: Final = 100
MAX_DURATION_S: Final = 86_400

Levels: TypeAlias = tuple[float, ...] | Literal["auto"]


class Scenario(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The settings of a comparison, under the names that saved files use. docs/scenarios.md describes each one.

    Durations are simulated seconds unless the name ends in ``_ms``. Empty ``sites`` select the topology's default
    sites, and empty sweep levels turn that sweep off.
    """

    separate_faults: ClassVar[bool] = False
    """Whether each of ``faults`` has its own runs."""

    name: str = "compare"
    topology: str = DEFAULT_TOPOLOGY
    table: TableFormat = TableFormat()
    """Overrides for reading the latency table (docs/input-formats.md)."""
    sites: tuple[str, ...] = ()
    client_sites: tuple[str, ...] = ()
    leader: str = "best"
    route: Route = DEFAULT_ROUTE
    """The path of requests and responses: through the "nearest" replica, to the "leader", or "direct" (through the
    nearest replica, with the response straight from the leader)."""
    protocols: tuple[str, ...] = ("multi-paxos", "raft", "epaxos")
    workload: Workload = Workload(swaps=0.5)
    profile: str | Profile = DEFAULT_PROFILE
    # The default of 2% lies between the jitter measured with pings and that measured with HTTP requests. As one-way
    # coefficients of variation, the ICMP pings of aws-2020 give 0.43% (median of 342 pairs; 90th percentile 1.6%), and
    # a log-normal fit to the p50 and p90 of the HTTP requests in aws-2025 gives 4.3% (median pair).
    jitter: str = "lognormal:0.02"
    seeds: tuple[int, ...] = tuple(range(1, DEFAULT_SEEDS + 1))
    precision: float = 0.0
    """Seeds are added until the confidence interval of each mean latency is within this percentage; 0 adds none."""
    duration: float = 16.0
    warmup: float = 1.0
    client_timeout_ms: float = 10_000.0
    local_rtt_ms: float = 0.0
    """The RTT between a client and a replica at the same site. The diagonal of the latency matrix is not used for this,
    because in aws-2025 it measures HTTP handling rather than the network.
    """
    zone_rtt_ms: float = ZONE_RTT_MS
    load_rates: Levels = "auto"
    load_duration: float = 2.0
    conflict_levels: Levels = "auto"
    conflict_duration: float = 16.0
    sweep_warmup: float = 0.5
    sweep_seeds: int = 1
    options: dict[str, dict[str, Any]] = {}
    faults: tuple[AnyFault, ...] = ()
    """Faults injected into every protocol's latency runs (docs/faults.md). Sweeps run without them."""
    nemesis: Nemesis | None = None
    """Additional random faults, determined by the seed."""
    processes: tuple[str, ...] = ()
    """SimPy processes added to the latency runs, as ``FILE.py:FUNCTION`` or ``module:function`` (docs/processes.md)."""
    jobs: int = 0
    """The number of worker processes; 0 means one per CPU."""
    out: str = ""
    """The output folder; by default ``results/runs/<time>-<name>``."""

    @property
    def shares(self) -> dict[str, float]:
        """The weight of each listed client site in averages over sites."""
        return dict(map(split_share, self.client_sites))

    def identity(self) -> dict[str, Any]:
        """Return the settings that determine the results, as data that TOML can represent."""
        data = with_nemesis_kinds(msgspec.json.decode(msgspec.json.encode(self)))
        del data["jobs"], data["out"]
        for name in ("faults", "nemesis", "processes", "precision", "table"):
            if getattr(self, name) == getattr(_UNSET, name):
                del data[name]
        if isinstance(self.profile, Profile):
            data["profile"] = resolved(self.profile)
        data["workload"] = workload_table(self.workload)
        return data

    def trace_duration(self) -> float:
        """The default ``duration`` if the workload is a trace: long enough to replay all of it."""
        end_s = trace_end_s(self.workload, self.warmup)
        if end_s > MAX_DURATION_S:
            raise ConfigError(
                f"workload {self.workload.name}: the trace lasts {end_s:,.0f} s, more than a day; state its unit with "
                "--set workload.time_unit=ms, replay a part with --duration, or speed it up with --rate"
            )
        return end_s

    def validate(self) -> None:
        """Raise ``ConfigError`` if a number is out of range or the name is invalid."""
        if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9._-]*", self.name):
            raise ConfigError(f"name '{self.name}': use letters, digits, '.', '_' and '-' (it names the folder)")
        if len(self.name) > MAX_NAME:
            raise ConfigError(f"name: {len(self.name)} characters are too many; the limit is {MAX_NAME}")
        _check_positive(self, ("duration", "load_duration", "conflict_duration"), MAX_DURATION_S)
        if not 1 <= self.client_timeout_ms <= 1e9:
            raise ConfigError(f"client_timeout_ms = {self.client_timeout_ms:g}: must be between 1 and 1e+09")
        for length in ("duration", "load_duration", "conflict_duration"):
            start = "warmup" if length == "duration" else "sweep_warmup"
            if not 0 <= getattr(self, start) < getattr(self, length):
                raise ConfigError(
                    f"{start} = {getattr(self, start):g}: must be at least 0 and below {length} "
                    f"({getattr(self, length):g} s)"
                )
        for key in ("local_rtt_ms", "zone_rtt_ms"):
            if not 0 <= getattr(self, key) <= 1000:
                raise ConfigError(f"{key} = {getattr(self, key):g}: must be between 0 and 1000")
        if not self.seeds or len(set(self.seeds)) < len(self.seeds) or min(self.seeds) < 0:
            raise ConfigError(f"seeds = {list(self.seeds)}: expected one or more distinct, non-negative seeds")
        if max(self.seeds) > MAX_SEED:
            raise ConfigError(f"seeds: {max(self.seeds)} is too large: must be at most {MAX_SEED}")
        if not (self.precision == 0 or 0.01 <= self.precision <= 100):
            raise ConfigError(f"precision = {self.precision:g}: must be 0 (off) or between 0.01 and 100 percent")
        if not 1 <= self.sweep_seeds <= 1000:
            raise ConfigError(f"sweep_runs = {self.sweep_seeds}: must be between 1 and 1000")
        if not 0 <= self.jobs <= 1024:
            raise ConfigError(f"jobs = {self.jobs}: must be between 1 and 1024, or 0 for one per CPU")
        _check_levels("load_rates", self.load_rates, 1e-3, 1e7)
        _check_levels("conflict_levels", self.conflict_levels, 0, 100)
        if self.conflict_levels not in ((), "auto") and self.workload.keys != "conflict":
            raise ConfigError(
                f"conflict_levels: the keys of this workload are '{self.workload.keys}', not 'conflict'; "
                "omit the levels or choose the workload 'conflict'"
            )
        self.workload.validate()


_UNSET: Final = Scenario()


def _check_positive(scenario: Scenario, names: Iterable[str], maximum: float) -> None:
    for name in names:
        if not 0 < getattr(scenario, name) <= maximum:
            raise ConfigError(f"{name} = {getattr(scenario, name):g}: must be above 0 and at most {maximum:g}")


def _check_levels(name: str, levels: Levels, low: float, high: float) -> None:
    if levels == "auto":
        return
    for level in levels:
        if not low <= level <= high:
            raise ConfigError(f"{name}: {level:g} must be between {low:g} and {high:g}")
    if list(levels) != sorted(set(levels)):
        raise ConfigError(f"{name} = {list(levels)}: the levels must be strictly increasing")


S = TypeVar("S", bound=Scenario)

_NESTED: Final = ("workload", "options", "nemesis", "table")


type_hints = cache(get_type_hints)
"""A cached ``get_type_hints``. A study calls it for every combination of settings."""


def make_scenario(data: Mapping[str, Any], where: str = "") -> Scenario:
    """Build and validate a scenario from plain data. ``where`` prefixes every error message."""
    return make_scenario_of(Scenario, data, where)


def make_scenario_of(kind: type[S], data: Mapping[str, Any], where: str = "") -> S:
    """Like ``make_scenario``, for a subclass of ``Scenario``."""
    prefix = f"{where}: " if where else ""
    try:
        values = stored_form(data)
        values.pop("limits", None)  # pass/fail thresholds, which the API checks after the run
        if values.get("kind") == "compare":
            del values["kind"]
        values = without_version(values)
        defaults = values.pop("defaults", {})
        _require_tables(defaults, "defaults")
        _reject_unknown_keys(values, kind)
        values["workload"] = parse_workload(values.get("workload", {}))
        if "profile" in values:
            values["profile"] = parse_profile(values["profile"])
        if "faults" in values:
            values["faults"] = parse_faults(values["faults"])
        values["nemesis"] = parse_nemesis(values.get("nemesis"))
        _require_tables(values.get("options", {}))
        values.update(_seeds(values.pop("seeds", None), values.pop("seed", None)))
        for key in ("load_rates", "conflict_levels"):
            if key in values and values[key] != "auto":
                values[key] = _given_levels(key, values[key])
        scenario = msgspec.convert(values, kind, from_attributes=True)
        if scenario.workload.keys == "trace" and "duration" not in values and 0 <= scenario.warmup < MAX_DURATION_S:
            scenario.workload.validate()
            scenario = msgspec.structs.replace(scenario, duration=scenario.trace_duration())
        scenario.validate()
        if defaults:
            options = recorded_options(scenario.protocols, scenario.options, defaults)
            scenario = msgspec.structs.replace(scenario, options=options)
    except msgspec.ValidationError as error:
        raise ConfigError(f"{prefix}{readable_error(error)}") from error
    except ConfigError as error:
        raise ConfigError(f"{prefix}{error}") from error
    return scenario


def load_scenario(path: Path) -> Scenario:
    """Load a scenario from a TOML file. A ``ConfigError`` names the file and the offending line or key."""
    return make_scenario(read_toml(path), f"scenario {path}")


def scenario_toml(data: Mapping[str, Any]) -> str:
    """Serialize ``data`` as a scenario file, adding the format version, default options and hardware profile."""
    varies = any("profile" in keys for keys in (data.get("vary", ()), *data.get("points", ())))
    if data.get("kind") != "elections" and not varies:
        data = {**data, "profile": resolved(data.get("profile", DEFAULT_PROFILE))}
    return to_toml(versioned(with_nemesis_kinds(data), data.get("protocols", Scenario().protocols)))


def read_toml(path: Path, note: Callable[[str], None] = print_note) -> dict[str, Any]:
    """Read a scenario file and upgrade it to the current format. Relative paths are tried in its folder first.

    ``note`` receives a message if the file has no version and its meaning depends on the release, or if it lacks the
    nemesis of the run that saved it.
    """
    if not path.exists():
        raise ConfigError(f"scenario {path}: there is no such file")
    try:
        data = load_toml(path, "a scenario in TOML")
    except ConfigError as error:
        raise ConfigError(f"scenario {error}") from error
    try:
        for key in ("options", "defaults"):
            _require_tables(data.get(key, {}), key)
        data, notes = upgrade_scenario(stored_form(data), path, Scenario().protocols)
        if "profile" in data:
            data["profile"] = inlined(data["profile"], path.parent)
    except ConfigError as error:
        raise ConfigError(f"scenario {path}: {error}") from error
    for text in notes:
        note(text)
    data.setdefault("name", re.sub(r"[^A-Za-z0-9._-]+", "-", path.stem))
    return resolve_paths(data, path)


def resolve_paths(data: dict[str, Any], path: Path) -> dict[str, Any]:
    """Resolve the files that a scenario names against the folder of ``path``."""
    folder = path.parent
    if isinstance(data.get("topology"), str):
        data["topology"] = _from_folder(folder, data["topology"])
    for key in ("protocols", "processes"):
        if isinstance(data.get(key), list):
            data[key] = [_spec_from_folder(folder, spec) if isinstance(spec, str) else spec for spec in data[key]]
            named_in(path, data[key])
    if "workload" in data:
        data["workload"] = _workload_from_folder(folder, data["workload"])
    return data


def _workload_from_folder(folder: Path, given: Any) -> Any:
    if isinstance(given, Mapping) and "preset" in given:
        return {**given, "preset": _workload_from_folder(folder, given["preset"])}
    exists = isinstance(given, str) and given not in PRESETS and (folder / given).is_file()
    return str(folder / given) if exists else given


def _from_folder(folder: Path, text: str) -> str:
    looks_like_path = "/" in text or "." in text
    return str(folder / text) if looks_like_path and (folder / text).exists() else text


def _spec_from_folder(folder: Path, entry: str) -> str:
    label, equals, spec = entry.rpartition("=")
    file, colon, name = spec.rpartition(":")
    if colon and not Path(file).is_absolute() and (folder / file).exists():
        return f"{label}{equals}{folder / file}:{name}"
    return entry


def _require_tables(options: Any, key: str = "options") -> None:
    for name, table in options.items() if isinstance(options, Mapping) else [("", options)]:
        if not isinstance(table, Mapping):
            full_key = f"{key}.{name}" if name else key
            raise ConfigError(f"{full_key} = {table!r}: expected a table of options, [{key}.{name or 'PROTOCOL'}]")


def _given_levels(key: str, given: Any) -> tuple[float, ...]:
    try:
        return msgspec.convert(given, tuple[float, ...])
    except msgspec.ValidationError:
        raise ConfigError(f'{key} = {given!r}: expected "auto", "off" or numbers such as [10, 100]') from None


def _reject_unknown_keys(data: Mapping[str, Any], kind: type[Scenario]) -> None:
    names = (*kind.__struct_fields__, "seed", "version", "defaults")
    for key in data:
        if key not in names:
            known = {*names, *SHORTHANDS, *(name for name, stored in STORED_NAMES.items() if stored in names)}
            raise ConfigError(f"key '{key}' is unknown{did_you_mean(key, sorted(known), '; see docs/scenarios.md')}")


def _seeds(given: Any, first: Any) -> dict[str, Any]:
    """Return the ``seeds`` setting. ``given`` is a list of seeds, or a count of consecutive seeds from ``first``."""
    if first is not None and type(first) is not int:
        raise ConfigError(f"seed = {first!r}: expected an integer")
    if given is None:
        return {} if first is None else {"seeds": (first,)}
    if isinstance(given, int) and not isinstance(given, bool):
        if not 1 <= given <= 10_000:
            raise ConfigError(f"runs or seeds = {given}: must be between 1 and 10000, or a list of seeds")
        start = 1 if first is None else first
        return {"seeds": tuple(range(start, start + given))}
    if first is not None:
        raise ConfigError("seed: cannot be combined with a list of seeds")
    if not isinstance(given, list | tuple) or any(type(seed) is not int for seed in given):
        raise ConfigError(f"runs or seeds = {given!r}: expected a number of runs or a list of seeds")
    return {"seeds": tuple(given)}


def merged(base: Mapping[str, Any], changes: Mapping[str, Any]) -> dict[str, Any]:
    """Apply ``changes`` (flags) to ``base`` (a file). Tables are merged key by key.

    If ``changes`` sets an option for all protocols, it overrides the values that ``base`` sets for single protocols.
    A value of the wrong type in place of a table is kept, so that ``make_scenario`` rejects it.
    """
    _require_tables(changes.get("options") or {})
    set_for_all = changes.keys() | (changes.get("options") or {}).get("*", {}).keys()
    if isinstance(base.get("options"), Mapping):
        base = {**base, "options": {name: _without(table, set_for_all) for name, table in base["options"].items()}}
    if "topology" in changes and changes["topology"] != base.get("topology"):
        base = _without(base, ["table"])  # these parsing options were meant for the old topology file
    if isinstance(changes.get("workload"), str):
        changes = {**changes, "workload": {"preset": changes["workload"]}}
    if _replaces_workload_file(base.get("workload"), changes.get("workload")):
        base = _without(base, ["workload"])
    out = {**base, **{key: value for key, value in changes.items() if key not in _NESTED}}
    if ("seed" in changes or "seeds" in changes) and not ("seed" in changes and "seeds" in changes):
        out.pop("seed" if "seeds" in changes else "seeds", None)
    for key in _NESTED:
        if changes.get(key) is not None:
            base_table = base.get(key) or {}
            base_table = {"preset": base_table} if isinstance(base_table, str) and key != "table" else base_table
            if not isinstance(changes[key], Mapping):
                out[key] = changes[key]
            elif not isinstance(base_table, Mapping):
                out[key] = base_table
            else:
                out[key] = (
                    _merge_option_tables(base_table, changes[key])
                    if key == "options"
                    else {**base_table, **changes[key]}
                )
    if "profile" in changes:
        out["profile"] = inlined(overridden(base.get("profile"), changes["profile"]))
    if out.get("table") == {}:
        del out["table"]
    return out


def _replaces_workload_file(old: Any, new: Any) -> bool:
    """Whether the workload changes to or from a file, in which case the old overrides do not apply."""
    before, after = (table.get("preset") if isinstance(table, Mapping) else None for table in (old, new))
    return after not in (None, before) and (is_workload_file(before) or is_workload_file(after))


def _without(table: Any, names: Collection[str]) -> Any:
    return {key: value for key, value in table.items() if key not in names} if isinstance(table, Mapping) else table


def _merge_option_tables(base_table: Mapping[str, Any], overrides: Mapping[str, Any]) -> dict[str, Any]:
    tables: dict[str, Any] = dict(base_table)
    for name, table in overrides.items():
        existing = base_table.get(name, {})
        tables[name] = {**existing, **table} if isinstance(existing, Mapping) else existing
    return tables
