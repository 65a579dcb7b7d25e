"""Expands a study's varied settings into combinations, and builds the scenario for each."""

import math
import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from decimal import Decimal, InvalidOperation
from functools import cache
from itertools import cycle, islice, repeat
from random import Random
from typing import Any, Final, TypeAlias

from consensus_bench.contract import ConfigError, did_you_mean
from consensus_bench.contract.quantities import (
    BYTES,
    FRACTION,
    PERCENT,
    Unit,
    unit_in_name,
)
from consensus_bench.contract.registry import display_name, find_protocol, split_entry
from consensus_bench.inputs.latency.loading import load_topology
from consensus_bench.inputs.workloads.sizes import parse_size
from consensus_bench.inputs.workloads.sources import WORKLOAD_KEYS
from consensus_bench.migrations.removed import removal
from consensus_bench.scenario.failover import Failover, is_failover
from consensus_bench.scenario.fault_keys import fault_keys, varied_faults
from consensus_bench.scenario.fields import Config, as_text
from consensus_bench.scenario.flag_values import split_target
from consensus_bench.scenario.given import merged
from consensus_bench.scenario.profile_tables import NUMBER_KEYS, rebased
from consensus_bench.scenario.resolve import Setup, cluster_of, default_sites, prepare, topology_of
from consensus_bench.scenario.scenario import DEFAULT_SITES, FAULT_TYPES, MIN_REPLICAS, Scenario
from consensus_bench.scenario.site_timeouts import BY_SITE
from consensus_bench.scenario.size_settings import SIZE_SETTINGS
from consensus_bench.scenario.study import SETTINGS, StudyOptions
from consensus_bench.scenario.table_units import options_in_units, workload_unit
from consensus_bench.simulation.faults import Nemesis
from consensus_bench.simulation.faults.kinds import KINDS
from consensus_bench.simulation.faults.parsing import SHORT
from consensus_bench.topology import Topology
from consensus_bench.topology.deployment import matching_sites, resolve_sites, share_entry
from consensus_bench.topology.matrix import split_zone

Value: TypeAlias = int | float | str
Point: TypeAlias = dict[str, Value]
"""One combination of settings: a value for each varied key. Booleans are allowed, as a subtype of int."""

MAX_POINTS: Final = 100_000
NO_SWEEPS: Final = {"load_rates": (), "conflict_levels": ()}
_COMMA_OPTIONS: Final = ("kinds", "backoff_ms")
"""Options whose values contain commas. ``--vary`` separates such values with semicolons: "150,300;500,1000"."""

FURTHER_SITES: Final = ("eu-central-1", "us-east-2", "ap-south-1", "us-west-1")
"""The sites of replicas six to nine. The first five are at ``DEFAULT_SITES``."""
MAX_REPLICAS: Final = 99

_SHARE: Final = "share."


def parse_vary(given: Any) -> dict[str, tuple[Value, ...]]:
    """Parse each key's values from a list or from text such as ``1,10,100`` or ``0:50:10``.

    Nested tables, which TOML creates for keys such as ``raft.batch_size``, are flattened to dotted keys.
    """
    if not isinstance(given, Mapping):
        raise ConfigError("vary: expected a [vary] table with entries such as clients = [1, 10, 100]")
    found: dict[str, tuple[Value, ...]] = {}
    for key, values in given.items():
        if isinstance(values, Mapping):
            found |= parse_vary({f"{key}.{inner}": more for inner, more in values.items()})
        else:
            name = key.replace("-", "_") if "." not in key else key
            found[name] = _values(name, values)
    return found


def _values(key: str, given: Any) -> tuple[Value, ...]:
    if isinstance(given, list | tuple):
        items = [_item_text(key, value) for value in given]
    else:
        text = _text(given)
        separator = ";" if ";" in text or _has_commas(key.rpartition(".")[2]) else ","
        items = [word.strip() for word in text.split(separator) if word.strip()]
    if key in ("fault", "faults", "background") and any(map(_lists_faults, items)):
        raise ConfigError(f'vary {key}: separate the values with ";", as in --vary "{key}=none;crash:leader@5"')
    words = [_text(each) for word in items for each in _range(key, word) or [word]]
    values = [varied_value(key, word) for word in words]
    if not values:
        raise ConfigError(f"vary {key}: has no value; expected values such as 1,10,100 or 0:50:10")
    values = _same_type(values)
    for value, count in Counter(values).items():
        if count > 1:
            raise ConfigError(f"vary {key}: {words[values.index(value)]} is given twice")
    return tuple(values)


def varied_value(key: str, word: str) -> Value:
    """Parse one value of the varied setting ``key``. A quantity is converted to the setting's own unit."""
    unit = _unit_of(key)
    if unit is BYTES:
        return _size(key, word)
    if unit is None:
        return _value(word)
    converted = unit.converted(f"vary {key}:", word)
    return _value(converted if isinstance(converted, str) else as_text(converted))


def _unit_of(key: str) -> Unit | None:
    if key in SIZE_SETTINGS:
        return BYTES
    if key == "fault.rate":
        return FRACTION
    if site_of_share(key):
        return PERCENT
    if setting := StudyOptions.setting(key):
        return setting.quantity
    return workload_unit(key.removeprefix("workload.")) or unit_in_name(key)


def _size(key: str, word: str) -> int:
    try:
        return parse_size(word)
    except ConfigError:
        raise ConfigError(f"vary {key}: {word} is not a number of bytes, such as 16, 1KB or 2GB") from None


def _item_text(key: str, value: Any) -> str:
    if not isinstance(value, Mapping):
        return _text(value)
    hint = f'write it as text, or vary one of its keys as "{key}.KEY"'
    if key in ("client_sites", "users"):
        shares = ",".join(f"{site}={share}" for site, share in value.items())
        hint = f'write "{shares}"'
    raise ConfigError(f"vary {key}: a value cannot be a dictionary; {hint}")


def _lists_faults(text: str) -> bool:
    """Whether a comma in ``text`` begins another fault, and not a site or a parameter."""
    return any(word in ("none", *KINDS, *SHORT) for word in re.findall(r",\s*([a-z-]+)(?=[:@,]|$)", text))


def _has_commas(name: str) -> bool:
    setting = StudyOptions.setting(name)
    return name in _COMMA_OPTIONS or bool(setting and ("," in setting.unit or setting.accepts == FAULT_TYPES))


def _same_type(values: list[Value]) -> list[Value]:
    """Convert ``values`` to one type, so that they fit in a table column."""
    if any(isinstance(value, str) for value in values):
        return [_text(value) for value in values]
    if any(isinstance(value, float) for value in values):
        return [float(value) for value in values]
    return values


def _text(value: Any) -> str:
    if isinstance(value, list | tuple):
        return ",".join(map(_text, value))
    return str(value).lower() if isinstance(value, bool) else str(value)


def _value(word: str) -> Value:
    if word in ("true", "false"):
        return word == "true"
    for kind in (int, float):
        try:
            return kind(word)
        except ValueError:
            continue
    return word


def _range(key: str, word: str) -> list[Value]:
    """Expand the inclusive range ``START:STOP:STEP``, or return [] if ``word`` is not a range."""
    parts = word.split(":")
    if len(parts) > 1 and _unit_of(key):
        parts = [_text(varied_value(key, part)) for part in parts]
    try:
        start, *more = map(Decimal, parts)
    except InvalidOperation:
        return []
    if not more:
        return []
    stop, step = more if len(more) == 2 else (start, Decimal(0))
    finite = all(number.is_finite() and math.isfinite(number) for number in (start, stop, step))
    if not (finite and step > 0 and start <= stop):
        raise ConfigError(
            f"vary {key}: invalid range {word}; write START:STOP:STEP with START <= STOP and STEP > 0, as in 0:50:10"
        )
    if (stop - start) / MAX_POINTS >= step:
        raise ConfigError(f"vary {key}: {word} has more than {MAX_POINTS:,} values; use a larger STEP")
    return [_value(str(start + number * step)) for number in range(int((stop - start) / step) + 1)]


def parse_points(given: Any) -> list[Point]:
    """Parse an explicit list of combinations, which must all have the same keys."""
    if not isinstance(given, list | tuple) or not all(isinstance(point, Mapping) for point in given):
        raise ConfigError("points: expected [[points]] tables with entries such as clients = 10")
    flat = [{key: values[0] for key, values in parse_vary(_one_each(point)).items()} for point in given]
    for number, point in enumerate(flat, 1):
        if point.keys() != flat[0].keys():
            raise ConfigError(f"points: point {number} has {', '.join(point)}, but the first has {', '.join(flat[0])}")
    if not flat:
        return []
    columns = {key: _same_type([point[key] for point in flat]) for key in flat[0]}
    return [dict(zip(columns, values, strict=True)) for values in zip(*columns.values(), strict=True)]


def _one_each(point: Mapping[str, Any]) -> dict[str, Any]:
    """Convert ``point`` to a grid with one value for each key."""
    return {key: _one_each(value) if isinstance(value, Mapping) else [value] for key, value in point.items()}


def follows(listed: Sequence[Point], key: str, others: Iterable[str]) -> bool:
    """Whether ``key`` changes only together with the ``others`` in the ``listed`` points."""
    if not listed or key not in listed[0]:
        return False
    leading = [other for other in others if other in listed[0] and other != key]
    pairs = {(tuple(point[other] for other in leading), point[key]) for point in listed}
    return bool(leading) and len(pairs) == len(dict(pairs))


def independent_keys(keys: Sequence[str], listed: Sequence[Point]) -> list[str]:
    """Return the ``keys`` that identify a combination. Of those that change together, the first remains."""
    kept = [*keys]
    for key in reversed(keys):
        if follows(listed, key, kept):
            kept.remove(key)
    return kept


def combinations(vary: Mapping[str, Sequence[Value]], listed: Sequence[Point], sample: int = 0) -> Iterator[Point]:
    """Yield the Cartesian product of ``vary`` and the ``listed`` points, or a random subset of size ``sample``.

    The subset is drawn with a fixed seed, so increasing ``sample`` only adds combinations.
    """
    axes = [[{key: value} for value in values] for key, values in vary.items()]
    if listed:
        axes.append(list(listed))
    count = math.prod(map(len, axes))
    chosen: Iterable[int] = range(count)
    if min(sample, count) > MAX_POINTS:
        raise ConfigError(f"sample: {sample:,} combinations exceed the limit of {MAX_POINTS:,}")
    if 0 < sample < count:
        drawn: dict[int, None] = {}
        rng = Random(1)
        while len(drawn) < sample:
            drawn[rng.randrange(count)] = None
        chosen = sorted(drawn)
    elif count > MAX_POINTS:
        raise ConfigError(f"vary: {count:,} combinations exceed the limit of {MAX_POINTS:,}; use --sample N")
    for number in chosen:
        parts: list[Point] = []
        for axis in reversed(axes):
            number, index = divmod(number, len(axis))
            parts.append(axis[index])
        yield {key: value for part in reversed(parts) for key, value in part.items()}


def setups(
    data: Mapping[str, Any],
    points: Iterable[Point],
    where: str = "",
    make: Callable[[Mapping[str, Any], str], Scenario] = Scenario.of,
    chosen: Sequence[Mapping[str, Any]] = (),
) -> Iterator[tuple[Point, Setup]]:
    """Yield each point with the ``Setup`` that results from applying its values to the scenario ``data``.

    ``chosen`` has further settings for each point. Raises ``ConfigError`` naming the invalid key or combination.
    """
    load = cache(load_topology)
    for point, _, scenario, error_prefix in scenarios_at(data, points, where, make, load, chosen):
        yield point, prepare(scenario, error_prefix, load)


def scenarios_at(
    data: Mapping[str, Any],
    points: Iterable[Point],
    where: str,
    make: Callable[[Mapping[str, Any], str], Scenario] = Scenario.of,
    load: Callable[..., Topology] = load_topology,
    chosen: Sequence[Mapping[str, Any]] = (),
) -> Iterator[tuple[Point, dict[str, Any], Scenario, str]]:
    """Yield each point with its settings, their unresolved scenario, and the prefix of its errors."""
    options = _options(data)
    is_trial = is_failover({key: value for key, value in data.items() if key not in Scenario.declared()})
    kind = Failover if is_trial else SETTINGS.get(data.get("kind", ""), Scenario)
    build = Failover.of if is_trial else make
    known: set[str] = set()
    for point, own in zip(points, chosen or repeat({}), strict=False):
        share_keys = [key for key in point if site_of_share(key) and split_target(key)[0] not in options]
        if len(share_keys) > 1:
            raise ConfigError(f"vary {share_keys[1]}: only one site's share can vary; vary client_sites instead")
        for key in point.keys() - known - {*fault_keys(point), *share_keys}:
            _check_key(key, options, kind)
            known.add(key)
        changed: dict[str, Any] = {**data, **NO_SWEEPS}
        error_prefix = f"{where}: at {format_point(point)}" if where else f"at {format_point(point)}"
        if "profile" in point:
            changed["profile"] = rebased(data.get("profile"), point["profile"])
        for key, value in point.items():
            if key not in ("profile", "replicas", *fault_keys(point), *share_keys):
                changed = merged(changed, _change(key, value, kind))
        if fault_keys(point):
            changed["faults"] = varied_faults(changed, point, is_trial=is_trial)
        if "replicas" in point:
            cluster = Scenario.of(
                {key: changed[key] for key in ("topology", "table", "sites") if key in changed}, error_prefix
            )
            changed["sites"] = sites_for(point["replicas"], topology_of(cluster, load), cluster.sites)
        if own:
            changed = merged(changed, own)
        for key in share_keys:
            base = build(changed, error_prefix)
            changed["client_sites"] = with_share(base, topology_of(base, load), key, point[key])
        yield point, changed, build(changed, error_prefix), error_prefix


def has_local_reads(study: Mapping[str, Any]) -> bool:
    """Whether the base scenario or any combination selects local reads. ``study`` is the data of a study's file."""
    options = study.get("options")
    tables = [*(options.values() if isinstance(options, Mapping) else ()), *study.get("points", ())]
    pairs = [pair for table in tables if isinstance(table, Mapping) for pair in table.items()]
    pairs += [(key, value) for key, values in study.get("vary", {}).items() for value in values]
    return any(value == "local" and key.rpartition(".")[2] in ("reads", "read_by") for key, value in pairs)


def format_point(point: Point) -> str:
    """Format a point as ``clients=10 conflict=20``."""
    return " ".join(f"{key}={_text(value)}" for key, value in point.items())


def _options(data: Mapping[str, Any]) -> dict[str, tuple[str, ...]]:
    """Return the option names of each protocol in the study, by label."""
    entries = map(split_entry, data.get("protocols", Scenario().protocols))
    return {label or display_name(spec): find_protocol(spec).options_type.__struct_fields__ for label, spec in entries}


def _check_key(key: str, options: Mapping[str, tuple[str, ...]], kind: type[Config]) -> None:
    """Raise ``ConfigError`` unless ``key`` is a setting that can be varied."""
    if (setting := kind.setting(key)) and setting.fixed:
        raise ConfigError(f"vary {key}: {setting.fixed}")
    tables = {**options, "workload": WORKLOAD_KEYS, "nemesis": Nemesis.__struct_fields__, "profile": NUMBER_KEYS}
    dotted = [f"{table}.{option}" for table, names in tables.items() for option in names]
    option_names = [option for names in options.values() for option in names]
    plain = [*(each.name for each in kind.offered() if not each.fixed), "replicas", *WORKLOAD_KEYS, *option_names]
    by_site = BY_SITE.fullmatch(split_target(key)[2])
    if not (setting or key in plain or key in dotted or key.startswith("profile.sites.") or by_site):
        known = dotted if "." in key else plain
        hint = did_you_mean(key, known, "; see the flags of `consensus-bench study --help` and `consensus-bench list`")
        longer = [name for name in (*plain, *dotted) if f"{name.rpartition('.')[2]}_".startswith(f"{key}_")]
        containing = [f"'{name}'" for name in dict.fromkeys(plain) if f"_{key}_" in f"_{name}_"]
        if longer:
            hint = f"; did you mean '{longer[0]}'?"
        elif containing:
            hint = f"; did you mean {' or '.join(containing[:3])}?"
        raise ConfigError(removal(key) or f"vary {key}: no such setting{hint}")


def _change(key: str, value: Value, kind: type[Config]) -> dict[str, Any]:
    """Return the scenario data that sets ``key`` to ``value``."""
    table, dot, option = split_target(key)
    if dot:
        change = {table: {option: value}}
        return change if table in ("workload", "nemesis", "profile") else {"options": options_in_units(change)}
    setting = kind.setting(key)
    text = _text(value)
    if setting is None:
        is_read_mode = key == "reads" and text.isalpha()  # a number is the workload's share of reads
        is_workload = key in WORKLOAD_KEYS and not is_read_mode
        return {"workload": {key: value}} if is_workload else {"options": options_in_units({"*": {key: value}})}
    if setting.repeated:
        return kind.stored({key: [] if text == "none" else [text] if _has_commas(key) else text.split(",")})
    return kind.stored({key: text if setting.parse else value})


def sites_for(count: object, topology: Topology, given: Sequence[str]) -> list[str]:
    """Return the first ``count`` of the ``given`` or default sites.

    If there are too few, add replicas in further availability zones, round-robin over the regions.
    """
    if type(count) is not int or not MIN_REPLICAS <= count <= MAX_REPLICAS:
        raise ConfigError(f"vary replicas: {count} is not a whole number between {MIN_REPLICAS} and {MAX_REPLICAS}")
    sites = resolve_sites(topology, given)[0] if given else default_sites(topology)
    if not given and sites == DEFAULT_SITES:
        sites += tuple(site for site in FURTHER_SITES if site in topology.sites)
    regions = dict.fromkeys(site if site in topology.sites else split_zone(site)[0] for site in sites)
    return [*sites[:count], *islice(cycle(regions), max(0, count - len(sites)))]


def site_of_share(key: str) -> str:
    """Return the site whose share ``key`` varies, or "" for any other key."""
    return key.removeprefix(_SHARE) if key.startswith(_SHARE) else ""


def before_shares(point: Point) -> Point:
    """Omit a varied share, which divides users that the other keys of ``point`` may move."""
    return {key: value for key, value in point.items() if not site_of_share(key)} or point


def with_share(scenario: Scenario, topology: Topology, key: str, percent: float | str) -> list[str]:
    """Return the client sites with ``percent`` for the site of ``key``. The others keep their proportions."""
    if isinstance(percent, str | bool) or not 0 < percent < 100:
        raise ConfigError(f"vary {key}: {percent} must be a number above 0 and below 100, such as 80 for 80 %")

    cluster = cluster_of(scenario, topology)
    shares = dict(zip(cluster.client_sites, cluster.shares, strict=True))
    named = matching_sites(topology.submatrix(shares), site_of_share(key), [*shares])
    if not 0 < len(named) < len(shares):
        raise ConfigError(f"vary {key}: name one of several client sites; they are {', '.join(shares)}")

    own = sum(shares[site] for site in named)
    rest = sum(share for site, share in shares.items() if site not in named)
    factors = {site: percent / own if site in named else (100 - percent) / rest for site in shares}
    return [share_entry(topology, site, share * factors[site]) for site, share in shares.items()]
