"""Says when a preset ran with the options that it needs under load, and when it saturated without them."""

from collections.abc import Collection, Iterator
from typing import Final

from consensus_bench.contract.options import option_value
from consensus_bench.contract.registry import split_entry
from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.report.formatting import display_name
from consensus_bench.report.notes import Note, as_notes, condition
from consensus_bench.scenario.option_defaults import imitates_system, options_under_load

BATCHES_ALONE: Final = "batching is on by default, unlike for a rival"


def system_presets(manifest: Manifest) -> dict[str, str]:
    """Return the names of the presets that imitate a system, by label."""
    entries = map(split_entry, manifest.settings.get("protocols", ()))
    return {label or spec: spec for label, spec in entries if imitates_system(spec)}


def searched_with(manifest: Manifest, batched: Collection[str]) -> Iterator[str]:
    """Name the options that the searches of the ``batched`` protocols added."""
    for label, option in _left_to_preset(manifest, batched):
        fact = f"The maximum throughput of {display_name(label)} assumes {option}, because the real system batches."
        yield from as_notes([fact], "condition", "throughput")


def batching_alone(manifest: Manifest, batched: Collection[str], rivals: Collection[str]) -> dict[str, list[str]]:
    """Return those of ``batched`` that the search chose to batch, each with the ``rivals`` that had to do without."""
    chosen = [label for label, _ in _left_to_preset(manifest, batched)]
    options = manifest.settings.get("options", {})
    unbatched = [name for name in rivals if name not in chosen and "batch_size" not in options.get(name, ())]
    return dict.fromkeys(chosen, unbatched) if unbatched else {}


def unbatched_rivals(manifest: Manifest, protocol: str) -> list[str]:
    """If ``protocol`` batches only because the load saturates it, return the protocols that had to do without."""
    if protocol not in _saturated_presets(manifest):
        return []
    return [name for name in manifest.protocols if option_value(manifest.options_of(name), "batch_size", 1) <= 1]


def _saturated_presets(manifest: Manifest) -> list[str]:
    return [*manifest.settings.get("saturated_presets", ())]


def saturated_without(manifest: Manifest, saturated: Collection[str]) -> Iterator[str]:
    """Name the options that presets got for the load, and those that other ``saturated`` ones lacked."""
    helped = _saturated_presets(manifest)
    for label, option in _left_to_preset(manifest, helped):
        yield condition(f"{display_name(label)} runs with {option}, because the real system batches at such a load.")
    for label, option in _left_to_preset(manifest, {*saturated} - {*helped}):
        fact = f"{display_name(label)} is saturated, but the real system would batch."
        yield Note(fact, f"add --set {label}.{option}.")


def _left_to_preset(manifest: Manifest, protocols: Collection[str]) -> Iterator[tuple[str, str]]:
    """Yield the label and NAME=VALUE of each option for high loads that the user has neither set nor varied."""
    options = manifest.settings.get("options", {})
    tables = [manifest.settings.get("vary", {}), *manifest.settings.get("points", ())]
    varied = {key.rpartition(".")[2] for table in tables for key in table}
    for label, preset in system_presets(manifest).items():
        recorded = manifest.settings.get("defaults", {}).get(label, ())
        given = {*options.get("*", ()), *options.get(label, ()), *recorded, *varied}
        for name, value in options_under_load(preset).items():
            if label in protocols and name not in given:
                yield label, f"{name}={value}"
