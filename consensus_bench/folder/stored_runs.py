"""The file of a finished run. It has a checksum, because a power loss or an interrupted copy may damage it."""

from hashlib import sha256
from multiprocessing import parent_process
from pathlib import Path

import msgspec

from consensus_bench.files.checksums import sha256_of
from consensus_bench.inputs.notices import warn_once
from consensus_bench.migrations.studies import lacks_checksum


class _Stored(msgspec.Struct, array_like=True):
    """``result`` is in MessagePack too, because JSON cannot represent infinity."""

    result: bytes
    operations: str
    """The checksum of the run's ``operations_file``, if it has one."""
    checksum: str


def operations_file(file: Path) -> Path:
    """Return the file that may hold the operations of the run in ``file``."""
    return file.with_suffix(".npy")


def run_bytes(file: Path, result: object, *, has_operations: bool = False) -> bytes:
    """Return the content of ``file``. Its ``operations_file`` must have been written before."""
    encoded = msgspec.msgpack.encode(result)
    operations = sha256_of(operations_file(file)) if has_operations else ""
    return msgspec.msgpack.encode(_Stored(encoded, operations, _checksum(file, encoded, operations)))


def read_run[R](file: Path, kind: type[R]) -> R | None:
    """Return the result in ``file``, or None if it or its operations are missing or damaged."""
    try:
        data = file.read_bytes()
    except FileNotFoundError:
        return None
    try:
        result = data if lacks_checksum(data) else _checked(file, msgspec.msgpack.decode(data, type=_Stored))
        return None if result is None else msgspec.msgpack.decode(result, type=kind)
    except msgspec.MsgspecError, ValueError:
        _warn_of_damage(file)
        return None


def _checked(file: Path, stored: _Stored) -> bytes | None:
    operations = operations_file(file)
    if stored.checksum != _checksum(file, stored.result, stored.operations):
        _warn_of_damage(file)
        return None
    if stored.operations and not (operations.is_file() and sha256_of(operations) == stored.operations):
        _warn_of_damage(operations)
        return None
    return stored.result


def _checksum(file: Path, result: bytes, operations: str) -> str:
    """It covers the name, which says to which run the result belongs."""
    return sha256(f"{file.name} {operations} ".encode() + result).hexdigest()


def _warn_of_damage(file: Path) -> None:
    """A lab looks at a file before its workers do, so these need not repeat the warning."""
    if parent_process() is None:
        warn_once(f"{file}: is damaged or missing, so its run counts as unfinished")
