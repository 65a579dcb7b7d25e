"""How much the client sites of a run contend for one key: its share of the load, and how long a write is in flight."""

from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator
from itertools import islice
from statistics import fmean
from typing import Final

import msgspec

from consensus_bench.contract import Command
from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.inputs.workloads.trace_replay import Replay
from consensus_bench.simulation.workload import Operation, Workload, operations, with_locality

type _Operation = tuple[Hashable, str, Hashable]
"""Its site, kind and most popular key."""
_SAMPLE: Final = 2000
"""The operations that are drawn for each client site."""
_MIN_WRITES: Final = 10
"""Chance alone can give a key of a sample fewer writes than this."""
_ALL_BATCHES: Final = 0.99
IN_BURSTS: Final = 1.25
"""If all batches conflict, a light load can understate their CPU time by this factor.

See docs/guide/throughput.md#accuracy.
"""


def all_batches_conflict(hot_share: float, batch_size: float) -> bool:
    """Whether nearly every batch writes a key that ``hot_share`` of the operations write."""
    return bool(1 - (1 - hot_share) ** batch_size >= _ALL_BATCHES)


def quorum_round_ms(manifest: Manifest) -> float:
    """Return the round trip to the nearest majority, as a mean over the replicas."""
    sites = manifest.sites
    trips = (sorted(manifest.topology.rtt(site, other) for other in sites) for site in sites)
    return fmean(own[len(sites) // 2] for own in trips)


def hot_write_share(manifest: Manifest, replayed: Iterable[_Operation] = ()) -> float:
    """Return the share of the operations that write the hottest of the keys that several sites write.

    The operations of a trace cannot be drawn, so only the ``replayed`` ones count.
    """
    workload = manifest.workload.as_workload()
    sites = len(manifest.client_sites)
    if sites == 1 or workload.inserts:
        return 0.0
    if workload.keys == "conflict":
        return workload.conflict / 100 * (1 - workload.reads)

    loads = tuple(manifest.loads.values()) if manifest.divides_rate else ()
    sample: list[tuple[Hashable, str, Iterable[Hashable]]]
    if workload.from_trace:
        sample = [(site, kind, (key,)) for site, kind, key in replayed]
    else:
        drawn = drawn_operations(workload, 1, sites, loads)
        sample = [(site, operation[0], Command(site, 0, *operation).written_keys) for site, operation in drawn]

    writers = defaultdict(list)
    for site, kind, keys in sample:
        if kind != "get":
            for key in keys:
                writers[key].append(site)
    most = max((len(each) for each in writers.values() if len({*each}) > 1), default=0)
    return most / len(sample) if most >= _MIN_WRITES else 0.0


def drawn_operations(
    workload: Workload, seed: int, sites: int, loads: tuple[float, ...], replay: Replay | None = None
) -> Iterator[tuple[int, Operation]]:
    """Draw the first operations of each site, with that site. Hot keys that move are sampled before they do."""
    length = min(_SAMPLE, workload.hot_move_every) if workload.keys == "hotspot" else _SAMPLE
    for site, load in enumerate(loads or [1.0] * sites):
        stream = replay.mix.operations(site, sites, site) if replay else operations(workload, seed, site, sites, loads)
        if workload.locality is not msgspec.UNSET and not replay:
            stream = with_locality(stream, workload, seed, site, site, sites)
        yield from ((site, operation) for operation in islice(stream, round(length * load)))
