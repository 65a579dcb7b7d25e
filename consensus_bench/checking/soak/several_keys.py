"""Gives the commands of a soak's scenarios several keys. Its random streams leave the rest of a seed unchanged."""

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from consensus_bench.contract import Replica
from consensus_bench.contract.overrides import PREFIX
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.simulation.randomness import plain_stream
from consensus_bench.simulation.workload import Workload

MAX_KEYS: Final = 16
DRAWN_KEYS: Final = 4
"""The most keys per command, unless the user fixes them."""
_SHARE_OF_SEEDS: Final = 0.25
_WRITTEN_SHARES: Final = (1.0, 0.6, 0.3)
_SPARE_RECORDS: Final = (1, 5, 25, 250)
"""The number of records beyond those of one command. With few, nearly all commands conflict."""
_KEY_BYTES: Final = 8


def knows_all_keys(protocol: type[Replica]) -> bool:
    """``Replica.knows_all_keys``, or its default."""
    if protocol.knows_all_keys is not None:
        return protocol.knows_all_keys
    is_shipped = any(base.__module__.startswith(f"{PREFIX}protocols.") for base in protocol.__mro__)
    return is_shipped and not protocol.counts_replies


def most_keys(protocol: type[Replica], seed: int, fixed: int | None) -> int:
    """Return the most keys per command of ``seed``. Unless they are ``fixed``, a share of the seeds has several."""
    if fixed is not None:
        return fixed
    is_drawn = plain_stream(seed, "soak", "has several keys").random() < _SHARE_OF_SEEDS
    return DRAWN_KEYS if is_drawn and knows_all_keys(protocol) else 1


def keys_allowed(most: int, options: Mapping[str, Any]) -> int:
    """Return the most keys that a command can have under these protocol options. A quorum read has one."""
    return 1 if options.get("reads") == "quorum" else most


def with_shared_keys(workload: Workload, seed: int, most: int) -> Workload:
    """Return ``workload`` with two to ``most`` keys per command, each of which can conflict, and may be read."""
    if most == 1:
        return workload
    workload = _with_key_count(workload, _draw_count(seed, most))
    random = plain_stream(seed, "soak", "shared keys")
    keys = random.choice(("uniform", "uniform", "zipf"))
    records = workload.key_count + random.choice(_SPARE_RECORDS)
    share = random.choice(_WRITTEN_SHARES)
    return msgspec.structs.replace(workload, name=keys, keys=keys, records=records, hot_keys=1, written_share=share)


def with_several_keys(scenario: Scenario, most: int) -> Scenario:
    """Return a liveness scenario with two to ``most`` keys per command. Its limits rely on its conflicts and bytes,
    which stay as they are."""
    if most == 1:
        return scenario
    allowed = keys_allowed(most, next(iter(scenario.options.values()), {}))
    count = min(allowed, _draw_count(scenario.seeds[0], most))
    return msgspec.structs.replace(scenario, workload=_with_key_count(scenario.workload, count))


def _draw_count(seed: int, most: int) -> int:
    return plain_stream(seed, "soak", "key count").randint(2, most)


def _with_key_count(workload: Workload, count: int) -> Workload:
    """Divide the bytes of a command among ``count`` keys and their values."""
    size = max(0, (workload.payload + _KEY_BYTES * (workload.key_count - count)) // count)
    return msgspec.structs.replace(workload, keys_per_command=count, size=size)
