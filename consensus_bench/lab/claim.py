"""Says to which experiment a folder belongs: by its claim while a command is unfinished, and then by its manifest."""

from collections.abc import Iterable
from pathlib import Path
from typing import Any, Final

import msgspec

from consensus_bench.contract import ConfigError
from consensus_bench.files.checksums import is_intact, sealed
from consensus_bench.files.known_files import known_files
from consensus_bench.files.output import RESULTS_CSV, check_output, write_atomically
from consensus_bench.files.reading import path_exists
from consensus_bench.files.signatures import MANIFEST
from consensus_bench.folder.integrity import check_manifest
from consensus_bench.folder.manifest_file import SIZING_LIMITS, read_manifest
from consensus_bench.folder.other_releases import how_to_continue, other_release
from consensus_bench.folder.saved_settings import is_only_restated
from consensus_bench.lab.in_memory import is_same_setting
from consensus_bench.scenario.input_names import with_given_names, without_directories

FOLDER: Final = ".parts"
"""Holds the claim and the store."""
CLAIM_FILE: Final = "run.json"
STORED_RUNS: Final = ("*.msgpack", "*.npy")


class Claim(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Identifies the experiment that owns a folder. ``code`` is the hash of the source code."""

    scenario: dict[str, Any]
    code: str
    created: str
    release: str = ""
    sizing_limits: tuple[str, ...] = ()
    checksum: str = ""


def read_claim(folder: Path) -> Claim | None:
    """Return the claim in ``folder``, or None if it is missing or damaged."""
    try:
        stored = msgspec.json.decode((folder / FOLDER / CLAIM_FILE).read_bytes())
        claim = msgspec.convert(stored, Claim)
    except FileNotFoundError, NotADirectoryError, ValueError, msgspec.MsgspecError:
        return None
    return claim if not claim.checksum or is_intact(stored) else None


def write_claim(folder: Path, claim: Claim) -> None:
    """Write the claim, and create the store's folder."""
    (folder / FOLDER).mkdir(exist_ok=True)
    stored = without_directories(msgspec.to_builtins(claim), {})
    write_atomically(folder / FOLDER / CLAIM_FILE, msgspec.json.encode(sealed(stored)))


def sizing_limits(folder: Path) -> tuple[str, ...]:
    """Return the limits for which the runs in ``folder`` were made longer or more."""
    check_is_folder(folder)
    check_manifest(folder)
    claim = read_claim(folder)
    return claim.sizing_limits if claim else tuple((read_manifest(folder) or {}).get(SIZING_LIMITS, ()))


def check_is_folder(folder: Path) -> None:
    """Raise ``ConfigError`` unless ``folder`` is one, or can become one."""
    try:
        if path_exists(folder) and not folder.is_dir():
            raise ConfigError(f"out '{folder}': is a file; expected a folder")
    except OSError as error:  # an invalid file name
        raise ConfigError(f"out '{folder}': cannot be a folder: {error.strerror}; choose another path") from error


def check_folder_matches(folder: Path, scenario: dict[str, Any]) -> None:
    """Raise ``ConfigError`` unless ``folder`` is unused or belongs to ``scenario``."""
    check_is_folder(folder)
    check_manifest(folder)
    check_output(folder, MANIFEST)
    manifest = read_manifest(folder)

    if claim := read_claim(folder):
        differences = different(claim.scenario, scenario)
    else:
        _check_has_no_store(folder)
        if manifest is None:
            _check_has_no_result(folder)
            return
        keys = different(manifest["scenario"], scenario)
        differences = [key for key in keys if not is_only_restated(key, folder, manifest, scenario)]
    if differences:
        raise _different_run_error(folder, manifest, differences)


def _check_has_no_store(folder: Path) -> None:
    if files := [file for pattern in (CLAIM_FILE, *STORED_RUNS) for file in (folder / FOLDER).glob(pattern)]:
        raise ConfigError(
            f"out '{folder}': contains unrelated files such as {FOLDER}/{files[0].name}, or {FOLDER}/{CLAIM_FILE} is "
            f"missing or damaged; choose another folder or move {FOLDER}"
        )


def _check_has_no_result(folder: Path) -> None:
    """A result whose settings are unknown is never replaced."""
    for name in ("report.html", "plan.html", *known_files(folder).keys() & {RESULTS_CSV}):
        if (folder / name).exists():
            raise ConfigError(
                f"out '{folder}': contains unrelated files, or its {MANIFEST} is missing; choose another folder or "
                f"move {name}"
            )


def _different_run_error(folder: Path, manifest: dict[str, Any] | None, differences: Iterable[str]) -> ConfigError:
    detail = f" (it differs in {', '.join(differences)})"
    advice = "choose another folder or remove this one"

    release = other_writer(folder)
    if release:
        # The records of these kinds differ between releases even for the same input.
        is_opaque = manifest is None or manifest.get("kind") in ("elections", "reproduce")
        if is_opaque:
            detail = ""
        detail = f", written by {release}{detail}"
        advice = how_to_continue(folder, manifest or {})
    return ConfigError(f"out '{folder}': holds a different run{detail}; {advice}")


def check_has_tables(folder: Path) -> None:
    """Raise ``ConfigError`` if the run in ``folder`` is in progress, or was killed before it wrote any table."""
    if read_manifest(folder) is None and read_claim(folder) is not None:
        release = other_writer(folder)
        advice = f"{release} began it; {how_to_continue(folder, {})}" if release else "repeat its command to resume"
        raise ConfigError(f"{folder}: the run has no results yet; {advice}")


def other_writer(folder: Path) -> str:
    """Name the release that last wrote to ``folder``, unless it was this one."""
    claim = read_claim(folder)
    manifest = read_manifest(folder)
    if claim is not None and claim.release:
        return other_release({"code": {"version": claim.release}})
    return "" if claim is None and manifest is None else other_release(manifest or {})


def different(a: dict[str, Any], b: dict[str, Any]) -> list[str]:
    """The keys in which two scenarios differ. A copy that stands in for a missing file counts as that file."""
    a, b = with_given_names(a), with_given_names(b)
    return sorted(key for key in {*a, *b} if not is_same_setting(a.get(key), b.get(key)))
