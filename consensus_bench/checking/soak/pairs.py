"""Tracks which pairs of a protocol setting and a kind of fault have occurred together in a soak.

Bugs hide where an optimization meets a rare fault, such as batching and a lost disk. Independent draws leave such pairs
untested for hundreds of seeds.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from itertools import product
from typing import Any, Final

import msgspec

from consensus_bench.checking.soak.roles import ROLES
from consensus_bench.simulation.faults import Fault
from consensus_bench.simulation.faults.kinds import Crash

DISK_LOSS: Final = "disk-loss"
"""A crash that erases the disk. It counts as a kind of its own."""
_THRESHOLDS: Final = {
    "batch_size": 1, "first_members": 0, "inline_bytes": 0, "max_behind": 0, "phase1_quorum": 0, "queue_limit": 3,
    "snapshot_every": 0, "window": 16,
}  # fmt: skip
"""The numeric options that switch a mechanism on or off, with the highest value of their lower class."""
_ENOUGH: Final = 2
"""A pair is rare until it has occurred this often."""


class Combination(msgspec.Struct, frozen=True, array_like=True):
    """The settings and the kinds of fault of one scenario."""

    settings: tuple[str, ...]
    faults: tuple[str, ...]

    def pairs(self) -> Iterable[tuple[str, str]]:
        """Return each (setting, fault)."""
        return product(self.settings, self.faults)


def combination(options: Mapping[str, Any], faults: Iterable[Fault], varied: Collection[str] = ()) -> Combination:
    """Classify a scenario's options, such as ``thrifty=true`` or ``batch_size>1``, and its faults."""
    settings = []
    for name, value in sorted(options.items()):
        if name in _THRESHOLDS and name not in varied and isinstance(value, int | float):
            settings.append(f"{name}{'>' if value > _THRESHOLDS[name] else '<='}{_THRESHOLDS[name]}")
        elif name in ROLES:
            settings.append(f"{name}={'some' if value else 'none'}")
        elif isinstance(value, bool | str) or name in varied:
            settings.append(f"{name}={str(value).lower()}")
    kinds = {DISK_LOSS if isinstance(fault, Crash) and fault.disk == "lose" else fault.kind for fault in faults}
    return Combination(tuple(settings), tuple(sorted(kinds)))


def rarity(candidate: Combination, counts: Counter[tuple[str, str]]) -> int:
    """Score the rare pairs of ``candidate``. One that has never occurred outweighs several that have."""
    return sum(max(0, _ENOUGH - counts[pair]) ** 3 for pair in candidate.pairs())


def count_pairs(possible: Combination, exercised: Iterable[Combination]) -> dict[tuple[str, str], int]:
    """Return the number of scenarios that exercised each of the ``possible`` pairs."""
    counts = Counter(pair for each in exercised for pair in each.pairs())
    return {pair: counts[pair] for pair in possible.pairs()}


def never_reached(counts: Mapping[tuple[str, str], int]) -> dict[str, list[str]]:
    """Return, by fault, the settings that it never met. ``["any setting"]`` means that the fault never occurred."""
    missing: dict[str, list[str]] = {}
    for setting, fault in sorted((pair for pair, count in counts.items() if not count), key=lambda pair: pair[::-1]):
        missing.setdefault(fault, []).append(setting)
    occurred = {fault for (_, fault), count in counts.items() if count}
    return {fault: settings if fault in occurred else ["any setting"] for fault, settings in missing.items()}
