"""Tells apart the runs on one chart, by the settings in which they differ."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, NamedTuple

from consensus_bench.contract import ConfigError
from consensus_bench.files.toml import load_toml
from consensus_bench.folder.manifest_file import SCENARIO_FILE, STUDY_ROW, read_manifest
from consensus_bench.migrations.nested import dotted
from consensus_bench.scenario.fields import as_text
from consensus_bench.simulation.faults.parsing import fault_line, parse_fault

_NO_SETTINGS: Final = (
    "version",
    "kind",
    "name",
    "protocol",
    "protocols",
    "defaults",
    "resolved",
    "checksums",
    "saturated_presets",
)
_SAMPLE_SIZES: Final = (
    "seeds",
    "seed",
    "trials",
    "duration",
    "warmup",
    "least_samples",
    "load_rates",
    "conflict_levels",
)
"""These are named only if nothing else differs."""


class Origin(NamedTuple):
    """What a chart shows: a run's folder, and the ``options`` that select a part of it."""

    folder: Path
    options: tuple[str, ...]
    stated: tuple[str, ...]
    """The settings that the user gave."""
    values: Mapping[str, str]
    study: str
    row: Mapping[str, str]
    """If it is a row of a ``study``, its varied settings."""

    @classmethod
    def of(cls, folder: Path, options: Sequence[str]) -> Origin:
        """Read the settings of the run in ``folder``. One that saves no scenario has none."""
        file: dict[str, Any] = {}
        with suppress(ConfigError, OSError):
            file = load_toml(folder / SCENARIO_FILE, "a scenario")
        stated = _texts(file)
        origin = (read_manifest(folder) or {}).get(STUDY_ROW, {})
        row = {key: as_text(value) for key, value in origin.get("where", {}).items()}
        values = _texts(file.get("resolved", {})) | stated
        return cls(folder.resolve(), tuple(options), tuple(stated), values, origin.get("study", ""), row)


def _texts(settings: Mapping[str, Any]) -> dict[str, str]:
    """Write each setting as it is typed, under its shortest name."""
    found = {}
    for key, value in dotted({key: value for key, value in settings.items() if key not in _NO_SETTINGS}):
        name = key.removeprefix("options.").removeprefix("*.").removeprefix("workload.")
        if key in ("faults", "background"):
            value = [each if isinstance(each, str) else fault_line(parse_fault(each)) for each in value] or "none"
        found[{"preset": "workload", "profile.base": "profile"}.get(name, name)] = as_text(value)
    return found


def differences(origins: Sequence[Origin]) -> list[str]:
    """Return a text for each of the ``origins``, such as "conflict=25". Equal settings leave the folders' names."""
    runs = [*{each.folder: each for each in origins}.values()]
    is_one_study = len({each.study for each in runs}) == 1 and all(each.row for each in runs)
    tables = {each.folder: each.row if is_one_study else each.values for each in runs}
    named = dict.fromkeys(key for each in runs for key in (each.row if is_one_study else each.stated))
    keys = [key for key in named if len({table.get(key) for table in tables.values()}) > 1]

    def texts(keys: Sequence[str]) -> dict[Path, str]:
        return {at: ", ".join(f"{key}={own.get(key, 'default')}" for key in keys) for at, own in tables.items()}

    by_folder = texts([key for key in keys if is_one_study or key not in _SAMPLE_SIZES])
    if len({*by_folder.values()}) < len(runs):
        by_folder = texts(keys)
    options_differ = len({each.options for each in origins}) > 1
    return [", ".join(filter(None, [by_folder[each.folder], *each.options * options_differ])) for each in origins]
