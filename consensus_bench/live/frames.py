"""Length-prefixed, checksummed frames: the format of connections and of the write-ahead log.

A header holds the payload's length, the payload's CRC-32 and a CRC-32 of those two, so that a corrupt length is not
mistaken for a torn write. Checksums are chained: both of a frame's checksums are seeded with the previous frame's
payload checksum or, in the first frame, with the checksum of a per-stream key. This detects frames that are missing,
reordered or from another stream.
"""

from collections.abc import Iterator
from struct import Struct
from typing import Final
from zlib import crc32

MAX_FRAME_BYTES: Final = 64 << 20
_HEADER: Final = Struct(">III")
_FIELDS: Final = Struct(">II")


class FormatError(ValueError):
    """Bytes cannot be decoded, or a value cannot be encoded."""


class FrameStream:
    """Encodes or decodes the frames of one file, or of one direction of a connection."""

    def __init__(self, key: bytes) -> None:
        self._checksum = crc32(key)
        self._buffer = bytearray()
        self.valid_bytes = 0
        """Total length of the frames decoded so far."""

    def encode(self, payload: bytes) -> bytes:
        """Return the next frame of the stream."""
        _check_length(len(payload))
        previous = self._checksum
        self._checksum = crc32(payload, self._checksum)
        fields = len(payload), self._checksum
        return _HEADER.pack(*fields, crc32(_FIELDS.pack(*fields), previous)) + payload

    def decode(self, data: bytes) -> Iterator[bytes]:
        """Yield the payloads that ``data`` completes, and buffer the rest."""
        buffer = self._buffer
        buffer += data
        while len(buffer) >= _HEADER.size:
            length, checksum, header_checksum = _HEADER.unpack_from(buffer)
            if crc32(buffer[: _FIELDS.size], self._checksum) != header_checksum:
                raise FormatError(f"corrupt frame header at byte {self.valid_bytes}")
            _check_length(length)
            end = _HEADER.size + length
            if len(buffer) < end:
                return
            payload = bytes(buffer[_HEADER.size : end])
            if crc32(payload, self._checksum) != checksum:
                raise FormatError(f"corrupt frame at byte {self.valid_bytes}")
            del buffer[:end]
            self._checksum = checksum
            self.valid_bytes += end
            yield payload


def _check_length(length: int) -> None:
    if length > MAX_FRAME_BYTES:
        raise FormatError(f"a frame of {length:,} bytes exceeds the limit of {MAX_FRAME_BYTES:,}")
