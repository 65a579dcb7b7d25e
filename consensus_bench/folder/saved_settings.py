"""Compares the effective settings of two run folders."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from consensus_bench.contract.registry import GROUPED, find_protocol, protocol_names, split_entry
from consensus_bench.files.toml import load_toml
from consensus_bench.folder.changed_inputs import changed_inputs
from consensus_bench.folder.manifest_file import read_manifest
from consensus_bench.scenario.input_names import with_given_names
from consensus_bench.scenario.option_defaults import default_values, inherited
from consensus_bench.scenario.profile_tables import resolved
from consensus_bench.scenario.scenario import Scenario

_NOT_COMPARED: Final = ("name",)
_CHOSEN_BY_RELEASE: Final = (
    "topology", "duration", "warmup", "load_duration", "conflict_duration", "sweep_warmup", "at", "settle",
    "workload.swaps", "workload.preloaded", "workload.equal_loads", "profile.receive_us", "profile.send_us",
)  # fmt: skip
"""Settings whose defaults depend on the release. A folder does not record whether the user gave them."""


def differences(before: Path, after: Path) -> dict[str, tuple[Any, Any]]:
    """Map each setting that differs, such as ``options.raft.pre_vote``, to its values in ``before`` and ``after``."""
    a = _settings(before)
    b = _settings(after)
    # Compare a protocol option, or a setting of the crash trials, only if both runs have it.
    names = [name for name in a | b if (name in a and name in b) or not name.startswith(("options.", "crash."))]
    if not any(map(_has_uneven_loads, (before, after))):  # it has had no effect
        names = [name for name in names if name != "workload.equal_loads"]
    if _loads_in(before) == _loads_in(after):
        names = [name for name in names if name != "least_samples"]
    pairs = {name: (a.get(name), b.get(name)) for name in sorted(names) if name not in _NOT_COMPARED}
    return {name: pair for name, pair in pairs.items() if pair[0] != pair[1]} | changed_inputs(before, after)


def changed_defaults(before: Path, after: Path) -> list[str]:
    """Name the ``differences`` that two releases can cause by themselves. An option that the user set is not one."""
    scenarios = [(read_manifest(folder) or {})["scenario"] for folder in (before, after)]
    given = {name.rpartition(".")[2] for scenario in scenarios for name in _flat(scenario.get("options", {}))}

    names = differences(before, after)
    chosen = [name for name in names if name in _CHOSEN_BY_RELEASE]
    options = dict.fromkeys(name.rpartition(".")[2] for name in names if name.startswith("options."))
    return chosen + [name for name in options if name not in given]


def is_only_restated(key: str, folder: Path, manifest: Mapping[str, Any], scenario: Mapping[str, Any]) -> bool:
    """Whether ``key`` of ``scenario`` writes out the former options or costs that ``manifest`` only implies."""
    stored = manifest["scenario"]
    if "former_options" not in manifest or key not in stored or key not in scenario:
        return False
    if key == "profile":
        return resolved(stored[key]) == resolved(scenario[key])
    if key == "options":
        as_given = {**manifest, "options": {label: {} for label in manifest.get("options", {})}}
        return _options(folder, as_given) == _options(folder, as_given | {"scenario": {**stored, key: scenario[key]}})
    return False


def setups_in(folder: Path) -> list[Mapping[str, Any]]:
    """Return the resolved settings in a manifest: one table, or one for each combination of a study."""
    manifest = read_manifest(folder) or {}
    shared = manifest.get("setup", manifest)
    return [shared | each["setup"] for each in shared.get("combinations", ())] or [shared]


def _loads_in(folder: Path) -> list[Mapping[str, float] | None]:
    return [setup.get("loads") for setup in setups_in(folder)]


def _has_uneven_loads(folder: Path) -> bool:
    """Whether shares divided any rate: that of the latency runs, of a search or of a sweep."""
    return any(setup["divides_rate"] or _varies_rate(setup) for setup in setups_in(folder) if "loads" in setup)


def _varies_rate(setup: Mapping[str, Any]) -> bool:
    scenario = setup.get("scenario", {})
    return "throughput" in (setup.get("kind"), scenario.get("kind")) or bool(scenario.get("load_rates"))


def _settings(folder: Path) -> dict[str, Any]:
    manifest = read_manifest(folder) or {}
    scenario = with_given_names(manifest["scenario"])
    scenario.pop("defaults", None)
    if manifest.get("kind") != "elections":
        profile = resolved(scenario.get("profile", Scenario().profile))
        profile |= {key: value for key, value in manifest.get("profile", {}).items() if key != "name"}
        scenario["profile"] = {key: value for key, value in profile.items() if key != "source"}
    if crash := manifest.get("crash"):  # its timeout follows from the round trips, by a rule that has changed
        scenario["crash.client_timeout_ms"] = crash["client_timeout_ms"]
    return _flat({**scenario, "options": _options(folder, manifest)})


def _options(folder: Path, manifest: Mapping[str, Any]) -> dict[str, dict[str, Any]]:
    """The options of each protocol, by label. No user code is imported."""
    scenario = manifest["scenario"]
    kind = manifest.get("kind")
    protocols = scenario.get("protocols", Scenario().protocols)
    given = scenario.get("options", {})
    recorded = manifest.get("options", {})
    if kind == "elections":
        protocols = [scenario["protocol"]]
        recorded = {scenario["protocol"]: given}
        given = {}
    elif kind == "study" and (folder / "scenario.toml").exists():
        recorded = load_toml(folder / "scenario.toml", "a scenario in TOML").get("defaults", {})
    former = manifest.get("former_options", {})
    implied = {}
    for label, spec in map(split_entry, protocols):
        if spec.removesuffix(GROUPED) in protocol_names():
            protocol = find_protocol(spec)
            implied[label or spec] = default_values(protocol) | inherited(protocol, former)
    of_any_base = {name: value for table in former.values() for name, value in table.items()}  # for a user's class
    found = {}
    for label in {*implied, *recorded, *given} - {"*"}:
        common = {name: value for name, value in given.get("*", {}).items() if name in implied.get(label, [name])}
        defaults = implied.get(label, of_any_base)
        found[label] = defaults | recorded.get(label, {}) | common | given.get(label, {})
        _resolve_lease(found[label])
    return found


def _resolve_lease(options: dict[str, Any]) -> None:
    """Drop a lease that no read uses, and give an unset one the length that it has."""
    if options.get("reads") not in ("lease", "best"):
        options.pop("lease_ms", None)
        return
    has_fixed_timeout = isinstance(options.get("election_timeout_ms"), list) and not options.get("tick_timeouts")
    if options.get("lease_ms") == 0 and has_fixed_timeout:
        options["lease_ms"] = options["election_timeout_ms"][0]


def _flat(table: Mapping[str, Any], prefix: str = "") -> dict[str, Any]:
    found: dict[str, Any] = {}
    for key, value in table.items():
        is_table = isinstance(value, Mapping) and key != "nemesis"
        found |= _flat(value, f"{prefix}{key}.") if is_table else {prefix + key: value}
    return found
