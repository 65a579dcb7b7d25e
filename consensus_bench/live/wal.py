"""A replica's write-ahead log: checksummed records, group commit and recovery."""

import os
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from consensus_bench.live.frames import FrameStream

READ_BYTES: Final = 1 << 16


def read_records(path: Path, frames: FrameStream) -> Iterator[bytes]:
    """Yield the complete records of a file. Raise ``FormatError`` at the first corrupt one."""
    with path.open("rb") as file:
        while data := file.read(READ_BYTES):
            yield from frames.decode(data)


class WriteAheadLog:
    """An append-only log file. The constructor reads the existing records into ``recovered``.

    An incomplete last record was never acknowledged and is truncated. A complete record with a wrong checksum may have
    been acknowledged, so it raises ``FormatError``.
    """

    def __init__(self, path: Path, key: bytes) -> None:
        path.touch()
        self._frames = FrameStream(key)
        self.recovered = list(read_records(path, self._frames))
        os.truncate(path, self._frames.valid_bytes)
        self._file = path.open("ab")
        self.commit(())  # the previous process may have been killed between write and fsync
        directory = os.open(path.parent, os.O_RDONLY)
        try:
            os.fsync(directory)
        finally:
            os.close(directory)

    def commit(self, records: Sequence[bytes]) -> None:
        """Append ``records`` and block until one fsync has made them all durable."""
        self._file.write(b"".join(map(self._frames.encode, records)))
        self._file.flush()
        getattr(os, "fdatasync", os.fsync)(self._file.fileno())

    def close(self) -> None:
        self._file.close()
