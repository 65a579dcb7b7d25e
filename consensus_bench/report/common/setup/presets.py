"""Says when a preset ran with the options that it needs under load, and when it saturated without them."""

from collections.abc import Collection, Iterator

from consensus_bench.contract.registry import split_entry
from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.report.formatting import display_name
from consensus_bench.report.notes import Note, as_notes
from consensus_bench.scenario.option_defaults import imitates_system, options_under_load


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


def saturated_without(manifest: Manifest, saturated: Collection[str]) -> Iterator[str]:
    """Name the options that the ``saturated`` protocols lacked in a run that is no search."""
    for label, option in _left_to_preset(manifest, saturated):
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
