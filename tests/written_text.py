"""Searches what a command has written."""

from pathlib import Path

import pyarrow.parquet as pq


def files_with(text, folder):
    """Name the files that have ``text`` in their name, their bytes or their compressed cells."""
    files = [file for file in Path(folder).rglob("*") if file.is_file()]
    assert files
    cells = {file: str(pq.read_table(file).to_pydict()) for file in files if file.suffix == ".parquet"}
    names = {file: file.relative_to(folder).as_posix() for file in files}
    return [names[file] for file in files if text in names[file] + cells.get(file, "") + str(file.read_bytes())]
