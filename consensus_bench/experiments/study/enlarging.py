"""Keeps what a study has chosen when its folder gets further combinations."""

from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import msgspec

from consensus_bench.contract import ConfigError
from consensus_bench.experiments.study.spec import Study
from consensus_bench.folder.manifest_file import read_manifest
from consensus_bench.scenario.fields import table_at
from consensus_bench.scenario.study_grid import Point

_FLAGS: Final = {"rate": "--rate", "client_timeout_ms": "--client-timeout", "duration": "--duration"}
"""The settings of which a further combination may need another value than the saved one."""


class _Combination(msgspec.Struct, frozen=True):
    where: Point


class _Setup(msgspec.Struct, frozen=True):
    """What all combinations share."""

    scenario: dict[str, Any] = {}
    client_sites: tuple[str, ...] = ()
    has_default_users: bool = False
    combinations: tuple[_Combination, ...] = ()


class _Saved(msgspec.Struct, frozen=True):
    """The parts of a study's manifest that concern a larger study."""

    scenario: dict[str, Any] = {}
    setup: _Setup = _Setup()
    code: dict[str, Any] = {}
    runs: int = 0


def saved_users(out: str) -> tuple[str, ...]:
    """Return the client sites of the study in the folder ``out``, unless its user gave them."""
    saved = _saved(out)
    return saved.setup.client_sites if saved.setup.has_default_users or "client_sites" not in saved.scenario else ()


def check_enlargement(study: Study, out: str) -> None:
    """Raise ``ConfigError`` if ``study`` adds combinations to ``out`` that would change the conditions of its runs."""
    saved = _saved(out)
    if not saved.runs or saved.code.get("sha256") != study.code["sha256"]:
        return
    if not _points(saved.setup) < _points(msgspec.convert(study.setup, _Setup)):
        return

    before = _flagged(saved.setup.scenario)
    chosen = _flagged(study.choices.common)
    moved = [key for key in chosen if before.get(key) and before[key] != chosen[key]]
    if moved:
        had, needed = (" ".join(f"{_FLAGS[key]} {values[key]:g}" for key in moved) for values in (before, chosen))
        raise ConfigError(
            f"out '{out}': holds runs with {had}, but the new combinations need {needed}; choose another folder, or "
            f"add {had} to run them under the same conditions"
        )


def _points(setup: _Setup) -> set[frozenset[tuple[str, Any]]]:
    return {frozenset(each.where.items()) for each in setup.combinations}


def _flagged(settings: dict[str, Any]) -> dict[str, float]:
    flat = settings | table_at(settings, "workload")
    return {key: flat[key] for key in _FLAGS if key in flat}


def _saved(out: str) -> _Saved:
    """Whether the folder holds a study at all, and an intact one, is checked when it is opened."""
    with suppress(msgspec.ValidationError):
        return msgspec.convert(read_manifest(Path(out)) if out else {}, _Saved)
    return _Saved()
