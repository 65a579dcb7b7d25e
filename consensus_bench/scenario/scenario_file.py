"""Reads and writes scenario files (docs/reference/scenarios.md#saved-scenarios).

A saved file has the given settings, then the table ``resolved`` with all settings of its run, and then the ``defaults``
of the protocols. Two checksums in ``resolved`` reveal whether that table, or the rest, has been edited.
"""

import json
import re
import tomllib
from collections.abc import Callable, Mapping
from hashlib import sha256
from pathlib import Path
from typing import Any, Final

from msgspec import to_builtins

from consensus_bench.contract import ConfigError
from consensus_bench.contract.registry import named_in
from consensus_bench.files.toml import load_toml, to_toml
from consensus_bench.inputs.notices import print_note
from consensus_bench.inputs.workloads.sources import is_complete, is_workload_file
from consensus_bench.migrations.scenarios import SCENARIO_VERSION, migrate_scenario, split_saved
from consensus_bench.scenario import profile_tables
from consensus_bench.scenario.fields import Config, Given, table_at
from consensus_bench.scenario.given import check_version, require_tables
from consensus_bench.scenario.input_names import with_stored_names
from consensus_bench.scenario.option_defaults import defaults_to_record
from consensus_bench.scenario.saved_inputs import with_recorded_matrix, with_saved_inputs
from consensus_bench.scenario.scenario import LOAD, Scenario
from consensus_bench.simulation.faults.nemesis import with_nemesis_kinds
from consensus_bench.simulation.profiles import DEFAULT_PROFILE
from consensus_bench.simulation.workload import PRESETS

RESOLVED: Final = "resolved"
_CHECKSUMS: Final = "checksums"
_NOT_SAVED: Final = ("jobs", "out", "limits")
_SHARED: Final = ("version", "defaults")
"""These keys of a file also hold for its table ``resolved``."""
_EDITED: Final = f"[{RESOLVED}] has been edited; state your settings at the top of the file, and delete that table"


# Writing.


def saved_text(scenario: Scenario) -> str:
    """Return the file that repeats the resolved ``scenario``."""
    kind: dict[str, Any] = {} if type(scenario) is Scenario else {"kind": scenario.command}
    resolved = kind | scenario.identity()
    if scenario.given is None:
        return scenario_toml(resolved)

    given = kind | scenario.given.values | scenario.given.for_limits
    workload = resolved["workload"]
    if is_workload_file(workload["preset"]) and is_complete(workload):  # the values of a YCSB file outlast it
        chosen = {"private_keys", *(LOAD if scenario.has_default_load else ["think_ms"])}
        chosen -= table_at(given, "workload").keys()
        given["workload"] = {key: value for key, value in workload.items() if key not in chosen}
    return scenario_toml(given, resolved)


def scenario_toml(given: Mapping[str, Any], resolved: Mapping[str, Any] = {}) -> str:
    """Serialize a scenario with the costs of its machines and the defaults of its protocols."""
    defaults = defaults_to_record(given, (resolved or given).get("protocols", Scenario().protocols))
    if resolved:
        return file_text({**given, "defaults": defaults}, _with_costs(resolved))
    return file_text({**_with_costs(given), "defaults": defaults})


def file_text(given: Mapping[str, Any], resolved: Mapping[str, Any] = {}) -> str:
    """Serialize the ``given`` settings of any kind, and the ``resolved`` ones if there are any."""
    file = _as_read({"version": SCENARIO_VERSION, **given})
    if not resolved:
        return to_toml(file)

    table = _as_read({key: value for key, value in resolved.items() if key not in _SHARED})
    table[_CHECKSUMS] = {"given": _checksum(file), RESOLVED: _checksum(table)}
    defaults = file.pop("defaults", {})
    return to_toml(file | {RESOLVED: table, "defaults": defaults})


def _with_costs(data: Mapping[str, Any]) -> Mapping[str, Any]:
    varies = any("profile" in keys for keys in (data.get("vary", ()), *data.get("points", ())))
    if data.get("kind") == "elections" or varies:
        return data
    return {**data, "profile": profile_tables.resolved(data.get("profile", DEFAULT_PROFILE))}


def _as_read(data: Mapping[str, Any]) -> dict[str, Any]:
    """Return what is saved of ``data``, with the types and the order in which a reader will find it."""
    saved = to_builtins({key: value for key, value in data.items() if key not in _NOT_SAVED})
    saved = with_nemesis_kinds(with_stored_names(saved))
    return tomllib.loads(to_toml(saved))


def _checksum(data: Mapping[str, Any]) -> str:
    """The order within a table counts, because that of ``vary`` is the order of a study's rows."""
    return sha256(json.dumps(sorted(data.items()), default=str).encode()).hexdigest()[:12]


# Reading.


def load_scenario(path: Path) -> Scenario:
    """Load a scenario as its file states it. A ``ConfigError`` names the file and the offending line or key."""
    return Scenario.of(read_toml(path), f"scenario {path}")


def read_toml(path: Path, note: Callable[[str], None] = print_note) -> dict[str, Any]:
    """Return the settings of a scenario file: the resolved ones if they apply, and else the given ones."""
    return read_given(path, note).settings


def read_given(
    path: Path,
    note: Callable[[str], None] = print_note,
    kind_of: Callable[[Mapping[str, Any]], type[Config]] = lambda _: Scenario,
) -> Given:
    """Read a scenario file and convert it to the current format. Relative paths are tried in its folder first.

    ``note`` receives each remark on the file. ``kind_of`` selects the settings that the file's keys refer to.
    """
    if not path.exists():
        raise ConfigError(f"scenario {path}: there is no such file")
    try:
        file = load_toml(path, "a scenario in TOML")
    except ConfigError as error:
        raise ConfigError(f"scenario {error}") from error
    if not file:
        note(f"scenario {path} is empty, so every setting has its default")

    manifest = _manifest_beside(path)
    try:
        check_version(file.get("version"))
        table = table_at(file, RESOLVED)
        file.pop(RESOLVED, None)
        named = _name_of(table, path)
        applies = bool(table) and _applies(table, file, lambda text: note(f"{path}: {text}"))

        kind = kind_of(file)
        values, notes = _migrated(file, kind, manifest)
        if applies:
            resolved, notes = _migrated(table | {key: file[key] for key in _SHARED if key in file}, kind, manifest)
        else:
            values, resolved = split_saved(values, file)
        values = _located(named | values, path, manifest)
        resolved = resolved and _located(named | resolved, path, manifest)
    except ConfigError as error:
        raise ConfigError(f"scenario {path}: {error}") from error
    for text in notes:
        note(f"{path} {text}")
    return Given(values, resolved)


def _name_of(table: Mapping[str, Any], path: Path) -> dict[str, Any]:
    """A saved scenario keeps the name of its run, or its lack of one. Any other is named after its file."""
    if not table:
        return {"name": re.sub(r"[^A-Za-z0-9._-]+", "-", path.stem)}
    return {"name": table["name"]} if "name" in table else {}


def _applies(table: dict[str, Any], rest: Mapping[str, Any], note: Callable[[str], None]) -> bool:
    """Take the checksums out of the ``table`` of resolved values, and tell whether it is still that of the ``rest``."""
    checksums = table_at(table, _CHECKSUMS)
    table.pop(_CHECKSUMS, None)
    is_edited = checksums.get(RESOLVED) != _checksum(table)
    is_overridden = "given" in checksums and checksums["given"] != _checksum(rest)
    if is_edited and not is_overridden:
        raise ConfigError(_EDITED)
    if is_edited:
        note(f"the edits in [{RESOLVED}] have no effect; only the settings above that table count")
    return not is_overridden


def _migrated(
    data: Mapping[str, Any], kind: type[Config], manifest: Mapping[str, Any]
) -> tuple[dict[str, Any], list[str]]:
    for key in ("options", "defaults"):
        require_tables(data.get(key, {}), key)
    return migrate_scenario(kind.stored(data), manifest)


def _manifest_beside(path: Path) -> Mapping[str, Any]:
    """The manifest of the run that saved the scenario ``path``. It is empty if there is none, or it is damaged."""
    try:
        manifest = json.loads(path.with_name("manifest.json").read_bytes())
    except OSError, ValueError, RecursionError:
        return {}
    return manifest if isinstance(manifest, dict) and path.name == "scenario.toml" else {}


def _located(data: dict[str, Any], path: Path, manifest: Mapping[str, Any]) -> dict[str, Any]:
    """Say where to read each input of the scenario ``path``."""
    data = resolve_paths(with_saved_inputs(data, path.parent), path)
    if "profile" in data:
        data["profile"] = profile_tables.inlined(data["profile"], path.parent)
    return with_recorded_matrix(data, manifest, path.parent)


def resolve_paths(data: dict[str, Any], path: Path) -> dict[str, Any]:
    """Resolve the files that a scenario names against the folder of ``path``."""
    folder = path.parent
    if isinstance(data.get("protocol"), str):
        data["protocol"] = _spec_from_folder(folder, data["protocol"])
        named_in(path, [data["protocol"]])
    if isinstance(data.get("topology"), str):
        data["topology"] = _from_folder(folder, data["topology"])
    for key in ("protocols", "protocol", "processes"):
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
