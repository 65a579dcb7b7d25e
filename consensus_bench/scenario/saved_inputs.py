"""Finds the inputs of a saved scenario: the user's files if they exist, or else what its folder has recorded."""

from collections.abc import Mapping
from hashlib import file_digest, sha256
from pathlib import Path
from typing import Any, Final

from consensus_bench.contract import ConfigError
from consensus_bench.files.input_records import (
    INDEX,
    Record,
    at_place,
    is_recorded,
    read_records,
    record_of,
    relative,
)
from consensus_bench.files.masks import has_masks, unmasked
from consensus_bench.files.reading import is_held, opened
from consensus_bench.inputs.latency.loading import load_topology, table_files, topology_names
from consensus_bench.inputs.notices import note_reading, warn_once
from consensus_bench.inputs.workloads.sources import is_complete, parse_workload, trace_of
from consensus_bench.inputs.workloads.trace_layout import COMPOSITE, NONE, flag
from consensus_bench.migrations.input_copies import checksum_in_place_of_copy, copy_of
from consensus_bench.migrations.trace_readings import optional_columns, recorded_columns
from consensus_bench.scenario.input_names import Input, inputs_in, is_frame_file, replaced

_UNASKED: Final = {"command_column": NONE, "key_list": COMPOSITE}
"""How a run has read what may be transactions, if it did not ask."""


def with_saved_inputs(settings: Mapping[str, Any], folder: Path, *, as_simulated: bool = False) -> dict[str, Any]:
    """Say where to read each file that the run in ``folder`` has read.

    With ``as_simulated``, a file that has changed since then counts as missing. So does a frame, which workers lack.
    """
    records = read_records(folder)

    def located(each: Input) -> str:
        each = each._replace(name=unmasked(each.name))
        record = records.get(each.given)
        original = _original(each, record, folder) if record else each
        is_unfit = as_simulated and original.exists and (is_held(original.path) or has_changed(original, each, folder))
        if original.exists and not is_unfit:
            return original.name
        if not (record or as_simulated) and each._replace(name=str(folder / each.path)).exists:
            return each.name  # it is resolved like the paths of any scenario
        if record and record.readings:
            if not is_frame_file(each.given):
                note_reading(each.given, f"is missing or has changed, so its values come from {folder / INDEX}")
            return at_place(folder / INDEX, each.given)
        if has_masks(each.name):
            return _by_name(each, folder)
        return copy_of(each.name, relative(folder)) or each.name

    found = {**settings, **replaced(still_read(settings), located)}
    if is_complete(settings.get("workload")):  # its file is only a name
        found |= replaced({"workload": settings["workload"]}, lambda each: each.given)
    elif "workload" in found:
        found["workload"] = _with_former_columns(found["workload"], folder)
    return found


def _by_name(each: Input, folder: Path) -> str:
    """Look for a file whose masked directories lead nowhere: beside the scenario, and in the working directory."""
    found = _original(each, Record(), folder)
    if not found.exists:
        warn_once(
            f"{each.given} is no longer where its run found it; put it into the working directory, or give its path"
        )
    return found.name


def _with_former_columns(workload: Any, folder: Path) -> Any:
    """Name the columns that the run in ``folder`` took from an unchanged trace, if today's reader would differ."""
    table = dict(workload) if isinstance(workload, Mapping) else {"preset": workload}
    trace = Input("workload", str(table.get("preset")), "workload")
    former = recorded_columns(folder, trace.given) if trace.exists else {}
    former |= _UNASKED if former else {}
    former = {key: title for key, title in former.items() if not table.get(key)}
    if not former or has_changed(trace, trace, folder):
        return workload

    if _is_read_as(table, former):
        return workload

    differing = dict(former)
    for key in former:
        fewer = {name: title for name, title in differing.items() if name != key}
        if _is_read_as(table | fewer, former):
            differing = fewer
    settings = " ".join(flag(key, title) for key, title in differing.items())
    warn_once(f"{trace.given} is read as in the run in {folder}, with {settings}; check these columns")
    return table | differing


def _is_read_as(workload: Mapping[str, Any], columns: Mapping[str, str]) -> bool:
    try:
        trace = trace_of(parse_workload(workload))
    except ConfigError:
        return False
    found = optional_columns(trace.assumptions)
    if "site" in trace.loose and columns.get("site_column") == NONE:  # the replay decides, as it did then
        found["site_column"] = NONE
    return columns.items() <= (found | _UNASKED).items()


def with_recorded_matrix(settings: dict[str, Any], manifest: Mapping[str, Any], folder: Path) -> dict[str, Any]:
    """Take the round trips from the ``manifest`` if a table has no record, and is missing or is now refused."""
    name = settings.get("topology")
    setup = manifest.get("setup", {})
    has_matrix = "rtt_ms" in manifest.get("topology", {}) or "matrix" in setup
    if not has_matrix or not isinstance(name, str) or name in topology_names():
        return settings

    table = Input("topology", name, "topology")
    saved = table._replace(name=str(manifest.get("scenario", {}).get("topology")))
    if saved.given not in (table.given, relative(table.path, folder)) or saved.given in read_records(folder):
        return settings
    if table.exists:
        if has_changed(table, saved, folder) or not (refusal := _refusal(name, settings.get("table"))):
            return settings
        warn_once(f"{refusal}; so this run takes the round trips that {folder} has recorded")

    sites = {"sites": setup["sites"]} if setup.get("sites") else {}  # a study may have left them to its table
    return {**sites, **settings, "topology": str(folder / "manifest.json")}


def warn_of_changed_inputs(settings: Mapping[str, Any], folder: Path) -> None:
    """Name each existing file that ``settings`` read, and that differs from what the run in ``folder`` read."""
    for each in (each for each in inputs_in(still_read(settings)) if each.exists):
        spellings = (each.given, relative(each.path), relative(each.path, folder), each.path.resolve().as_posix())
        if any(has_changed(each, each._replace(name=name), folder) for name in spellings):
            warn_once(f"{each.given} has changed since the run in {folder}; this run reads it as it is now")


def has_changed(now: Input, saved: Input, folder: Path) -> bool:
    """Whether an existing file is known to differ from what the run in ``folder`` read as ``saved``."""
    earlier = saved_checksum(saved, folder)
    return bool(earlier) and earlier != checksum(now)


def saved_checksum(saved: Input, folder: Path) -> str:
    """Return the ``checksum`` that an input had in the run in ``folder``, or "" if that is unknown."""
    if record := read_records(folder).get(saved.given):
        return record.sha256
    copy = saved._replace(name=copy_of(saved.name, str(folder)))
    return checksum(copy) if copy.name else checksum_in_place_of_copy(saved.name, str(folder))


def checksum(each: Input) -> str:
    """Return the SHA-256 of a file. A table with metadata, or a folder of pings, gets that of its files' checksums."""
    if is_recorded(each.name):
        return record_of(each.name).sha256
    digests = []
    for file in table_files(each.path) if each.kind == "topology" else [each.path]:
        try:
            with opened(file) as stream:
                digests.append(file_digest(stream, "sha256").hexdigest())  # type: ignore[call-overload]
        except OSError as error:
            raise ConfigError(f"{file}: cannot be read: {error.strerror}") from None
    return digests[0] if len(digests) == 1 else sha256(" ".join(digests).encode()).hexdigest()


def still_read(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Leave out a workload that has all the values from its file."""
    return {key: value for key, value in settings.items() if key != "workload" or not is_complete(value)}


def _original(each: Input, record: Record, folder: Path) -> Input:
    """Look for the user's file beside the scenario, then where the run found it, then in the working directory."""
    here = each._replace(name=each.given)
    way = unmasked(f"{record.directory or '.'}/{each.given}", folder).removesuffix(each.given)
    for place in (folder, folder / way):
        there = each._replace(name=at_place(place, each.given))
        if there.exists:
            return here if here.exists and here.path.resolve() == there.path.resolve() else there
    return here


def _refusal(name: str, table: Any) -> str:
    try:
        load_topology(name, table=table)
    except ConfigError as error:
        return str(error)
    return ""
