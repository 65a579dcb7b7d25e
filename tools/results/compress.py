"""Keep results/ small: use palette images, repack the operations, and keep only some counterexample diagrams."""

import re
import subprocess
import sys
from io import BytesIO
from pathlib import Path
from typing import Final

import pyarrow as pa
import pyarrow.parquet as pq
from PIL import Image

from consensus_bench.files.known_files import CHECKSUMS, result_files
from consensus_bench.files.output import writing
from consensus_bench.files.signatures import MANIFEST
from consensus_bench.folder.integrity import listing
from consensus_bench.folder.manifest_file import read_manifest, write_manifest
from tools.results.pages import RESULTS, ROOT

COLORS: Final = 128
DIAGRAMS: Final = (
    "dueling-proposers", "promise-not-on-disk", "own-value", "new-leader-skips-phase-1", "raft-any-log",
    "raft-vote-not-on-disk", "epaxos-single-ballot", "epaxos-fast-path-although-replies-differ",
)  # fmt: skip


def palette_png(png: bytes) -> bytes:
    """Return the image with a palette, at about a quarter of the size."""
    with Image.open(BytesIO(png)) as image, BytesIO() as output:
        if image.mode == "P":
            return png
        image.convert("RGB").quantize(COLORS, Image.Quantize.FASTOCTREE).save(output, "PNG", optimize=True)
        return output.getvalue()


def repacked(file: Path) -> bytes:
    """Return a Parquet file with the same row groups, at about half the size. Times gain nothing from a dictionary."""
    with pq.ParquetFile(file) as source, BytesIO() as output:
        categories = [field.name for field in source.schema_arrow if pa.types.is_dictionary(field.type)]
        settings = {"compression": "zstd", "compression_level": 15, "use_dictionary": categories}
        with pq.ParquetWriter(output, source.schema_arrow, **settings) as writer:
            for group in range(source.num_row_groups):
                writer.write_table(source.read_row_group(group))
        return output.getvalue()


def compress(folder: Path) -> None:
    """Shrink the files of one result, except those of its runs. A second call changes nothing."""
    for path in folder.glob("operations.parquet"):
        overwrite(path, repacked(path))
    if folder.name == "break":
        _drop_diagrams(folder / "report.md")
    for path in sorted(folder.rglob("*.png")):
        if "runs" not in path.relative_to(folder).parts:
            overwrite(path, palette_png(path.read_bytes()))
    for manifest in folder.rglob(MANIFEST):
        if "runs" not in manifest.relative_to(folder).parts:
            _list_as_committed(manifest.parent)


def _list_as_committed(folder: Path) -> None:
    """Let the manifest list the files that Git keeps, as they are now. Otherwise a clone's folder counts as damaged."""
    manifest = read_manifest(folder) or {}
    if names := result_files(manifest):
        kept = (name for name in names if not _is_ignored(folder / name))
        write_manifest(folder, manifest | listing(folder, kept))


def _is_ignored(path: Path) -> bool:
    return subprocess.run(["git", "check-ignore", "--quiet", path], cwd=ROOT, capture_output=True).returncode == 0


def _drop_diagrams(report: Path) -> None:
    def link_or_command(link: re.Match[str]) -> str:
        if link[1] in DIAGRAMS:
            return link[0]
        (report.parent / "figures" / f"{link[1]}.png").unlink()
        return f"Draw the space-time diagram with `consensus-bench break {link[1]} --out diagram`."

    text = re.sub(r"!\[[^\]]*\]\(figures/([\w-]+)\.png\)", link_or_command, report.read_text(encoding="utf-8"))
    overwrite(report, text.encode())


def overwrite(path: Path, data: bytes) -> None:
    """Write a file, and update its checksum if its folder records one.

    With a stale checksum, the next run would treat the file as edited by the user and refuse to overwrite it.
    """
    if path.exists() and data == path.read_bytes():
        return
    folder = next((parent for parent in path.parents[:2] if (parent / CHECKSUMS).exists()), None)
    if folder is None:
        path.write_bytes(data)
        return
    with writing(folder) as stage:
        target = stage / path.relative_to(folder)
        target.parent.mkdir(exist_ok=True)
        target.write_bytes(data)


if __name__ == "__main__":
    compress(RESULTS / sys.argv[1])
