"""A recorded workload in the form that the simulator replays. ``inputs/workloads/`` reads the file."""

from array import array
from collections.abc import Iterable, Iterator, Sequence
from itertools import count
from struct import Struct
from typing import Final

import msgspec

from consensus_bench.simulation.operations import KINDS
from consensus_bench.simulation.workload import Operation

ROW: Final = Struct("<qIIB")
ROW_FIELDS: Final = [("time_ns", "<i8"), ("key", "<u4"), ("size", "<u4"), ("kind", "u1")]
"""``ROW`` as a NumPy dtype."""
NO_SIZE: Final = 2**32 - 1
"""The size of a row whose file gives none. It is replaced before the replay."""


def pack_keys(by_row: Iterable[Sequence[int]]) -> tuple[bytes, bytes]:
    """Pack the further keys of some rows. Return the index at which each row's keys start, and all keys."""
    starts = array("I", [0])
    keys = array("I")
    for own in by_row:
        keys.extend(own)
        starts.append(len(keys))
    return starts.tobytes(), keys.tobytes()


class WorkloadTrace(msgspec.Struct, frozen=True):
    """A recorded workload.

    ``sites`` holds each client site's packed rows in time order. If any command has several keys, ``more_keys`` holds
    each site's ``pack_keys``. If any write only reads some, ``only_read`` holds their number, in 16 bits for each row.
    ``digest`` is the SHA-256 of all three.
    """

    sites: tuple[bytes, ...]
    digest: str
    more_keys: tuple[tuple[bytes, bytes], ...] = ()
    only_read: tuple[bytes, ...] = ()

    def __repr__(self) -> str:
        return f"WorkloadTrace({self.rows} rows, {self.digest[:12]})"

    @property
    def rows(self) -> int:
        """The number of operations at all sites."""
        return sum(map(len, self.sites)) // ROW.size

    def share(self, kind: str) -> float:
        """The fraction of the operations that are of ``kind``."""
        kinds = b"".join(rows[ROW.size - 1 :: ROW.size] for rows in self.sites)  # the last byte of each row
        return kinds.count(KINDS.index(kind)) / max(1, len(kinds))

    def arrivals_ns(self, site: int, begin_ns: int) -> Iterator[int]:
        """The arrival times at ``site`` if the replay starts at ``begin_ns``."""
        return (begin_ns + row[0] for row in ROW.iter_unpack(self.sites[site]))

    def operations(self, client: int, clients: int, site: int | None = None) -> Iterator[Operation]:
        """Generate the operations of ``client``, one of ``clients`` in total.

        A site's rows are assigned round-robin to its clients, and repeat after the last row. Every written value is
        unique within the run. Without ``site``, clients are assumed to be numbered site by site, with equally many at
        each.
        """
        per_site = clients // len(self.sites)
        site = client // per_site if site is None else site
        rows = self.sites[site]
        starts, keys = (memoryview(each).cast("I") for each in (self.more_keys[site] if self.more_keys else (b"", b"")))
        only_read = memoryview(self.only_read[site] if self.only_read else b"").cast("H")
        value = (client + 1) << 32
        for number in count(client % per_site, per_site):
            row = number % (len(rows) // ROW.size)
            _, key, size, kind = ROW.unpack_from(rows, row * ROW.size)
            more_keys = tuple(keys[starts[row] : starts[row + 1]]) if starts else ()
            if KINDS[kind] == "get":
                yield "get", key, 0, 0, more_keys, 0
            else:
                value += 1
                yield KINDS[kind], key, value, size, more_keys, only_read[row] if only_read else 0
