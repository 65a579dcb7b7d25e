"""Collects what all combinations of a study have in common, in the form of their command's manifest."""

from __future__ import annotations

from typing import Any, Final

import msgspec

from consensus_bench.experiments.config.resolve import Setup
from consensus_bench.experiments.elections.resolve import Prepared
from consensus_bench.experiments.runs.manifest import manifest_settings

_KEPT: Final = (
    "protocols", "options", "leaderless", "tolerates", "counts_replies", "sites", "client_sites", "shares", "roles",
    "profile", "workload",
)  # fmt: skip
_TABLES: Final = ("scenario", "options", "profile", "workload", "leaders")
"""These keep the entries that do not vary. Any other value is kept whole or not at all."""


class SharedSetup:
    """The resolved settings that are the same in every ``Setup`` added so far."""

    def __init__(self) -> None:
        self._settings: dict[str, Any] = {}
        self._places: dict[str, Any] = {}
        self._options: set[tuple[str, str]] = set()
        self._leader_sites: set[str] = set()

    def add(self, setup: Setup | Prepared) -> None:
        """Forget the settings in which ``setup`` differs."""
        settings: dict[str, Any] = {"scenario": setup.identity} if isinstance(setup, Prepared) else self._read(setup)
        known = self._settings or settings
        self._settings = {
            key: _common(value, settings[key]) if key in _TABLES else value
            for key, value in known.items()
            if key in _TABLES or settings.get(key) == value
        }

    def _read(self, setup: Setup) -> dict[str, Any]:
        recorded = manifest_settings(setup)
        self._places |= recorded["topology"]["sites"]
        self._options |= {(label, name) for label, options in recorded["options"].items() for name in options}
        kept = {key: recorded[key] for key in _KEPT if key in recorded}
        leaders = _initial_leaders(setup)
        self._leader_sites.update(filter(None, leaders.values()))
        return kept | {"scenario": setup.scenario.identity(), "leaders": leaders}

    def as_data(self) -> dict[str, Any]:
        """Return the key "setup" of a study's manifest."""
        varied = {name for label, name in self._options if name not in self._settings["options"][label]}
        data = self._settings | {"topology": {"sites": self._places}, "varied_options": sorted(varied)}
        data["leader_sites"] = sorted(self._leader_sites)
        return msgspec.json.decode(msgspec.json.encode(data), type=dict[str, Any])


def _initial_leaders(setup: Setup) -> dict[str, str | None]:
    led = [entry for entry in setup.entries if entry.protocol.has_leader and not setup.has_several_groups(entry)]
    return {entry.label: setup.for_protocol(entry.label).leader_site for entry in led}


def _common(one: dict[str, Any], other: dict[str, Any]) -> dict[str, Any]:
    """Return the entries that both have, at any depth."""
    found = {}
    for key in filter(other.__contains__, one):
        if isinstance(one[key], dict) and isinstance(other[key], dict):
            found[key] = _common(one[key], other[key])
        elif one[key] == other[key]:
            found[key] = one[key]
    return found
