"""Finds the input files that two runs name alike, but whose content differs."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from itertools import zip_longest
from pathlib import Path
from typing import Any, Final, TypeAlias

from consensus_bench.contract import ConfigError
from consensus_bench.experiments.config.fields import table_at
from consensus_bench.experiments.config.input_copies import Input, checksum_of, copy_of, inputs_in, record_of
from consensus_bench.experiments.runs.checkpoints import read_manifest
from consensus_bench.tabular.files import read_text

_Difference: TypeAlias = tuple[str, Any, Any]
"""Where two inputs differ, and their values there."""
_CONTEXT: Final = 40
"""How many characters of a line are shown on each side of its first difference."""


def changed_inputs(before: Path, after: Path) -> dict[str, tuple[Any, Any]]:
    """Map each such input, as in ``workload.content (trace.csv, line 2)``, to its first differing values."""
    old, new = (read_manifest(folder) or {} for folder in (before, after))
    later = {each.as_given(): each for each in inputs_in(table_at(new, "scenario"))}

    found = {}
    for earlier in inputs_in(table_at(old, "scenario")):
        given = earlier.as_given()
        if given not in later or not earlier.paths():
            continue
        old_files = _records(earlier, before)
        new_files = _records(later[given], after)
        in_files = [*_in_files(old_files, new_files)]
        is_unchanged = old_files and new_files and not in_files
        differences = [] if is_unchanged else [*_in_manifests(given, old, new, has_copies=bool(in_files)), *in_files]
        if differences:
            where, a, b = differences[0]
            found[f"{given.kind}.content ({given.name}, {where})"] = (a, b)
    return found


def _records(given: Input, folder: Path) -> dict[str, Path]:
    """Return what ``folder`` keeps of an input. The files of a folder of pings have their names as keys."""
    for path in given.paths():
        if record := record_of(path, folder):
            return {"": record}
        if copy_of(path, folder).is_dir():
            return {f"{file.name}, ": file for file in sorted(copy_of(path, folder).iterdir()) if file.is_file()}
    return {}


def _in_files(old: Mapping[str, Path], new: Mapping[str, Path]) -> Iterator[_Difference]:
    for name in (name for name in old if name in new):
        a, b = checksum_of(old[name]), checksum_of(new[name])
        if a != b:
            where, a, b = _first_line(old[name], new[name]) or ("SHA-256", a[:12], b[:12])
            yield name + where, a, b


def _first_line(old: Path, new: Path) -> _Difference | None:
    """Return the first line that differs, unless a file is no text or only a checksum."""
    if ".sha256" in (old.suffix, new.suffix):
        return None
    with suppress(ConfigError):
        pairs = zip_longest(read_text(old).splitlines(), read_text(new).splitlines(), fillvalue="")
        for number, (a, b) in enumerate(pairs, 1):
            if a != b:
                common = next(column for column, (x, y) in enumerate(zip_longest(a, b)) if x != y)
                shown = slice(max(0, common - _CONTEXT), common + _CONTEXT)
                return f"line {number}", a[shown], b[shown]
    return None


def _in_manifests(
    given: Input, old: Mapping[str, Any], new: Mapping[str, Any], *, has_copies: bool
) -> Iterator[_Difference]:
    """Compare what the runs recorded of their main inputs. Up to release 0.16.0, a folder has nothing else."""
    a, b = (table_at(each, "scenario") for each in (old, new))
    is_read_alike = all(a.get(key) == b.get(key) for key in ("table", "zone_rtt_ms"))
    if given.kind == "topology" and is_read_alike:
        later = _round_trips(new)
        yield from ((link, ms, later[link]) for link, ms in _round_trips(old).items() if later.get(link, ms) != ms)

    digests = [table_at(each, "trace").get("sha256", "")[:12] for each in (old, new)]
    if given.kind == "workload" and not has_copies and all(digests) and digests[0] != digests[1]:
        yield "SHA-256", digests[0], digests[1]


def _round_trips(manifest: Mapping[str, Any]) -> dict[str, float | None]:
    topology = table_at(table_at(manifest, "setup"), "matrix") or table_at(manifest, "topology")
    recorded = table_at(topology, "rtt_ms")
    sites = recorded.get("sites", ())
    rows = zip(sites, recorded.get("matrix", ()), strict=False)
    return {f"ms from {a} to {b}": ms for a, row in rows for b, ms in zip(sites, row, strict=False) if a != b}
