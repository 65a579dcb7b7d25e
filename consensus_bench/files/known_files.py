"""Knows which files of a folder this program wrote: by their checksums, and manifests and traces by parsing them."""

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final

import msgspec

from consensus_bench.contract.errors import ConfigError
from consensus_bench.files.checksums import is_intact, matches, sealed, sha256_of
from consensus_bench.files.signatures import MANIFEST, is_figure, is_trace, parsed_manifest

CHECKSUMS: Final = ".consensus-bench.sums"
RESULT_FILES: Final = "files"
"""This key of a manifest has the checksum of each file of the result. The report is not among them."""
_FORMAT: Final = 2
_PAGES: Final = ("report.html", "report.md")
_IMAGES: Final = (".svg", ".png")
_BESIDE_PAGES: Final = ("results.csv", "combinations.csv", "scenes.json", ".deferred-report.json")
_UNLISTED_RESULT: Final = ("*.csv", "*.parquet", "checks.json", "scenario.toml", "summary.md", "failures/seed-*")
"""The patterns of a result whose manifest lists no files."""


class _Checksums(msgspec.Struct, forbid_unknown_fields=True):
    """The SHA-256 checksums of the generated files, by relative path.

    While a file is being replaced, both its old and its new checksum are listed, so either is recognised after a crash.
    """

    sha256: dict[str, list[str]]
    format: int = 1
    checksum: str = ""


def known_files(folder: Path) -> dict[str, list[str]]:
    """Return the checksums that each generated file of ``folder`` may have."""
    manifest = parsed_manifest(folder / MANIFEST)
    of_result = result_files(manifest)
    known = _recorded(folder / CHECKSUMS)
    if known is None:  # many ways of copying a folder omit hidden files
        known = {name: [sha256_of(folder / name)] for name in _unrecorded(folder, manifest) if name not in of_result}
    return {name: [checksum] for name, checksum in of_result.items()} | known


def result_files(manifest: Mapping[str, Any]) -> dict[str, str]:
    """Return the checksums in ``manifest``. It may come from someone else, so only names inside its folder count."""
    listed = manifest.get(RESULT_FILES)
    if not isinstance(listed, dict):
        return {}
    return {name: str(each) for name, each in listed.items() if not Path(name).anchor and ".." not in Path(name).parts}


def is_generated(folder: Path, name: str, known: Mapping[str, list[str]]) -> bool:
    """Whether the file ``name`` is as this program wrote it, given the ``known_files``."""
    path = folder / name
    if path.is_symlink():
        return False
    if path.name == MANIFEST:  # it is rewritten in place, and holds its own checksum
        return bool(parsed_manifest(path))
    if name in known:
        return matches(path, known[name])
    return path.suffix == ".json" and is_trace(path)


def checksums_text(checksums: Mapping[str, list[str]]) -> bytes:
    """Return the content of the file ``CHECKSUMS``."""
    document = sealed({"format": _FORMAT, "sha256": dict(sorted(checksums.items()))})
    return msgspec.json.format(msgspec.json.encode(document), indent=1) + b"\n"


def _recorded(file: Path) -> dict[str, list[str]] | None:
    damaged = ConfigError(f"{file}: is damaged; delete it")
    try:
        document = msgspec.json.decode(file.read_bytes())
        found = msgspec.convert(document, _Checksums)
    except FileNotFoundError:
        return None
    except ValueError, msgspec.MsgspecError:
        raise damaged from None
    if found.checksum and not is_intact(document):
        raise damaged
    return found.sha256


def _unrecorded(folder: Path, manifest: Mapping[str, Any]) -> Iterator[str]:
    """Yield the files that belong to the run of ``manifest``."""
    if not manifest:
        return
    pages = (folder / name for name in _PAGES)
    files = [page for page in pages if page.is_file() and b"consensus-bench" in page.read_bytes()]
    files += (svg.with_suffix(suffix) for svg in filter(is_figure, folder.glob("figures/*.svg")) for suffix in _IMAGES)
    for pattern in (*_BESIDE_PAGES, *(() if RESULT_FILES in manifest else _UNLISTED_RESULT)):
        files += folder.glob(pattern)
    yield from (file.relative_to(folder).as_posix() for file in files if file.is_file())
