"""Markers for the storage faults that a replica can find on restart: corrupt records and a lost disk.

The model follows Alagappan et al., "Protocol-Aware Recovery for Consensus-Based Storage" (FAST 2018). Every record has
a checksum and an identifier, so the storage layer can distinguish a corrupt record from one that was never written.

- A write torn by a power failure was never acknowledged. The storage layer discards it, and ``recover`` does not see
  it.
- An acknowledged record that fails its checksum keeps its keys in ``disk``, with the value ``CORRUPT``. Treating it as
  unwritten would lose a promise or a vote.
- A lost disk contains only the key ``LOST``. Rejoining as if it had never voted would be unsafe, so the replica must
  stay out of quorums until it has learned from its peers what it may have promised.

Both markers survive further crashes until the replica overwrites or deletes the key.
"""

from typing import Final, Self

import msgspec


class Corrupt(msgspec.Struct, frozen=True):
    """The type of ``CORRUPT``."""

    def __copy__(self) -> Self:
        return self

    def __reduce__(self) -> str:
        return "CORRUPT"  # unpickles to the singleton


class Lost(msgspec.Struct, frozen=True):
    """The type of ``LOST``."""

    def __copy__(self) -> Self:
        return self

    def __reduce__(self) -> str:
        return "LOST"


CORRUPT: Final = Corrupt()
"""Replaces the value of a record that fails its checksum. Test with ``disk[key] is CORRUPT``."""
LOST: Final = Lost()
"""The key that marks a lost disk. Test with ``LOST in disk``, and call ``ctx.forget(LOST)`` after the repair."""
REPAIR_BLOCKED: Final = "repair_blocked"
"""The note of a replica whose repair waits for a peer that its protocol could do without."""
