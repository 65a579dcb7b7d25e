"""Converts a stored ``manifest.json``, and the ``plan.json`` that stands for it in a plan's folder.

Format 1 covers every release up to 0.17.0, so its steps go by the version of the code that wrote the manifest.
Format 2 is that of 0.18.0. It has no checksums, so the files of such a folder are read unchecked.
"""

import re
from collections.abc import Mapping
from typing import Any, Final

from consensus_bench.migrations.defaults import FIRST_RELEASE, SECOND_RELEASE, former_options, with_former_defaults
from consensus_bench.migrations.fault_units import data_with_units
from consensus_bench.migrations.nested import Data, needs_topology
from consensus_bench.migrations.profiles import profile_format, with_former_profiles
from consensus_bench.migrations.scenarios import had_default_nemesis, with_dropping_links, without_switches

MANIFEST_FORMAT: Final = 3

_SCENARIO_FORMATS: Final = {2: 2, 3: 4, 4: 5, 5: 5, 6: 6, 7: 7, 8: 8, 9: 8, 10: 9, 11: 10, 12: 11, 13: 12, 14: 13}
"""The format of the scenarios of release 0.N.0, by N. The later ones have ``_LAST_SCENARIO_FORMAT``."""
_LAST_SCENARIO_FORMAT: Final = 14
_LATER_SCENARIO_FORMATS: Final[Mapping[tuple[int, ...], int]] = {(0, 18): 15, (0, 19): 16}
"""The same for the releases whose manifests have a later format than 1."""
_FIRST_NEMESIS_KINDS: Final = [
    "crash",
    "torn-crash",
    "pause",
    "partition",
    "flapping",
    "swizzle",
    "slow-link",
    "dropping-link",
    "duplicating-link",
    "reordering-link",
    "slow-cpu",
    "stalling-disk",
    "slow-fsync",
    "failing-fsync",
    "clock-skew",
    "clock-drift",
]
_FORMER_DEFINITIONS: Final = (
    # The release that changed a definition, its subject, and the tag of the definition before that.
    ((0, 8), "downtime", "first"),
    ((0, 9), "downtime", "second"),
    ((0, 10), "latency_target", "first"),
    ((0, 13), "client_start", "together"),
    ((0, 13), "probe_requests", "none"),
    ((0, 13), "crash_trials", "light load"),
    ((0, 14), "rates", "equal"),
    ((0, 18), "crashed_site", "closed loop"),
    ((0, 18), "leader_changes", "without re-elections"),
    ((0, 18), "short_outages", "by gaps"),
)


def migrate_manifest(stored: Mapping[str, Any]) -> Data:
    """Write out what a manifest implied about its run. A malformed part is left for the reader to reject.

    ``definitions`` tags each subject that the run measured otherwise than today. ``former_options`` has the values of
    the options that did not exist yet, or had another default, by shipped protocol.
    """
    stored = data_with_units(stored)
    if stored.get("format") in (2, 3) and _release(stored) in _LATER_SCENARIO_FORMATS:
        stored = {**stored, "former_options": former_options(_LATER_SCENARIO_FORMATS[_release(stored)])}
    if stored.get("format") == 2:
        return {**stored, "format": MANIFEST_FORMAT}
    if stored.get("format") != 1:
        return dict(stored)

    manifest = _with_declarations({**stored, "format": MANIFEST_FORMAT, "code": _code(stored)})
    scenario = stored.get("scenario")
    if not isinstance(scenario, Mapping) or stored.get("kind") in ("soak", "reproduce"):
        return manifest

    manifest["scenario"] = _scenario(scenario, stored)
    manifest["definitions"] = _definitions(scenario, stored)
    manifest["former_options"] = former_options(_scenario_format(stored))
    if isinstance(setup := stored.get("setup"), Mapping):  # the resolved settings of a study
        manifest["setup"] = _with_declarations({**setup, "definitions": manifest["definitions"]})
    return manifest


def _table(value: Any) -> Mapping[str, Any]:
    return value if isinstance(value, Mapping) else {}


def _code(stored: Mapping[str, Any]) -> Any:
    """At first, ``elections`` recorded only the hash."""
    code = stored.get("code", {})
    if isinstance(code, str):
        code = {"sha256": code}
    return {"version": "0.3.0 or earlier", **code} if isinstance(code, Mapping) else code


def _release(stored: Mapping[str, Any]) -> tuple[int, ...]:
    version = str(_table(stored.get("code")).get("version", "0.1.0"))
    return tuple(map(int, re.findall(r"\d{1,9}", version)[:2]))


def _is_first_release(stored: Mapping[str, Any]) -> bool:
    """The first two releases share a version. The second added studies and ``zone_rtt_ms``."""
    if isinstance(stored.get("code"), str):
        return True
    is_early = _release(stored) == (0, 1)
    return is_early and stored.get("kind") not in ("study", "elections") and "zone_rtt_ms" not in stored["scenario"]


def _scenario_format(stored: Mapping[str, Any]) -> int:
    if _release(stored) <= (0, 1):
        return FIRST_RELEASE if _is_first_release(stored) else SECOND_RELEASE
    return _SCENARIO_FORMATS.get(_release(stored)[-1], _LAST_SCENARIO_FORMAT)


def _scenario(scenario: Mapping[str, Any], stored: Mapping[str, Any]) -> Data:
    if _is_first_release(stored):
        scenario = with_dropping_links(scenario)
    found = without_switches(scenario)
    if _scenario_format(stored) <= 2 and had_default_nemesis(stored):
        found["nemesis"] = {"kinds": _FIRST_NEMESIS_KINDS}
    if needs_topology({"kind": stored.get("kind"), **found}):
        found["topology"] = "aws-2025"
    has_clients = "elections" not in (stored.get("kind"), scenario.get("kind"))
    if not has_clients:
        return found
    if _is_first_release(stored):
        found["zone_rtt_ms"] = 1.0
    found, _ = with_former_profiles(found, profile_format(_scenario_format(stored)))
    as_saved = with_former_defaults({**found, "defaults": {}}, _scenario_format(stored))
    del as_saved["defaults"]  # the options are in ``former_options``
    return found | as_saved


def _definitions(scenario: Mapping[str, Any], stored: Mapping[str, Any]) -> dict[str, str]:
    found: dict[str, str] = {}
    for changed_in, subject, tag in _FORMER_DEFINITIONS:
        if _release(stored) < changed_in:
            found.setdefault(subject, tag)
    if _is_first_release(stored):
        found |= {"recovery": "first", "lossy_link": "dropping"}

    resolved = {**scenario, **_table(_table(stored.get("setup")).get("scenario"))}
    method = resolved.get("method", 3 if "route" in resolved else 1)  # 0.3.0 added the route and the second method
    if method == 1:
        found["batching"] = "first"
    if method in (1, 2):
        found["default_clients"] = "even if saturating"
    return found


def _with_declarations(manifest: Data) -> Data:
    """Add the facts that only a text or an option gave away."""
    topology = manifest.get("topology")
    if isinstance(topology, Mapping) and "has_assumptions" not in topology:
        manifest["topology"] = {**topology, "has_assumptions": "(assumed)" in str(topology.get("reading"))}

    options = _table(manifest.get("options"))
    if options and "leaderless" not in manifest and "combinations" not in manifest:  # only EPaxos had ``toq``
        manifest["leaderless"] = [label for label, own in options.items() if "toq" in _table(own)]
    return manifest
