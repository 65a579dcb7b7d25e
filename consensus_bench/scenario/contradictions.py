"""Finds the round trips of a deployment that other rows of their table contradict."""

from collections.abc import Collection, Iterator, Sequence
from itertools import permutations
from multiprocessing import parent_process
from typing import Any, Final, NamedTuple

import msgspec

from consensus_bench.files.input_records import relative_name
from consensus_bench.files.shell import quoted
from consensus_bench.inputs.notices import warn_once
from consensus_bench.topology.matrix import Topology, split_zone

_GROSS_FACTOR: Final = 1.5
_GROSS_MS: Final = 10
"""Two times contradict each other if they differ by more than both of these. The built-in matrices stay below 1.3."""
_MAX_WARNINGS: Final = 3


def warn_of_contradictions(topology: Topology, replicas: Sequence[str], client_sites: Sequence[str] = ()) -> list[str]:
    """Log and return warnings on the round trips to and from ``replicas``. ``topology`` is the whole table."""
    regions = {site: site if site in topology.sites else split_zone(site)[0] for site in (*replicas, *client_sites)}
    topology = topology.narrowed(regions.values())
    index = {site: topology.index(region) for site, region in regions.items()}
    pairs = {(min(index[replica], b), max(index[replica], b)) for replica in replicas for b in index.values()}
    used = {(a, b) for a, b in pairs if a != b}
    found = list(dict.fromkeys([*_asymmetries(topology, used), *_detours(topology, used)]))
    if len(found) > _MAX_WARNINGS:
        found[_MAX_WARNINGS:] = ["further round trips in use contradict each other"]
    command = quoted(
        "consensus-bench", "topology", relative_name(topology.path or topology.name), *topology.table.flags()
    )
    warnings = [f"topology {topology.name}: {finding}; see `{command}`" for finding in found]
    if parent_process() is None:  # a worker's parent has already logged them
        for warning in warnings:
            warn_once(warning)
    return warnings


def with_lower_rtts(topology: Topology) -> Topology | None:
    """Lower each round trip that its reverse or a detour contradicts to that time. Return None if there is none."""
    import numpy as np

    rtt = np.array(topology.rtt_ms)
    lowest = rtt if topology.is_one_way else np.fmin(rtt, rtt.T)
    slower = np.fmax(rtt, rtt.T)
    for via in range(len(rtt)):
        lowest = np.fmin(lowest, slower[:, [via]] + slower[via])
    too_high = _is_gross(rtt, lowest) & ~np.eye(len(rtt), dtype=bool)
    if not too_high.any():
        return None
    lowered = tuple(np.where(too_high, lowest, rtt).tolist())
    return msgspec.structs.replace(topology, columns=(topology.base,), values=(lowered,))


def _is_gross(high_ms: Any, low_ms: Any) -> Any:
    """Compare two times, or two arrays of them."""
    return (high_ms > _GROSS_FACTOR * low_ms) & (high_ms > low_ms + _GROSS_MS)


def _asymmetries(topology: Topology, used: Collection[tuple[int, int]]) -> Iterator[str]:
    """Both directions of a round trip measure the same loop, unlike those of a one-way latency."""
    rtt = topology.rtt_ms
    sites = topology.sites
    if topology.is_one_way:
        return
    for a, b in sorted(used):
        if _is_gross(rtt[a][b], rtt[b][a]) or _is_gross(rtt[b][a], rtt[a][b]):
            yield f"the round trip from {sites[a]} to {sites[b]} is {rtt[a][b]:g} ms, but {rtt[b][a]:g} ms in reverse"


class _Triangle(NamedTuple):
    """Three sites, where the round trip from ``start`` to ``end`` is far longer than the detour through ``via``."""

    is_used: bool
    """Whether all three sides are in use."""
    start: int
    via: int
    end: int
    direct_ms: float
    detour_ms: float


def _detours(topology: Topology, used: Collection[tuple[int, int]]) -> Iterator[str]:
    """One triangle does not show which side is wrong. So all its sides must be in use, or a second must agree."""
    in_use = {number for pair in used for number in pair}
    sites = [site if number in in_use else "another site" for number, site in enumerate(topology.sites)]
    for pair in sorted(used):
        triangles = list(_gross_triangles(topology, pair, used))
        if len(triangles) > 1 or any(triangle.is_used for triangle in triangles):
            _, start, via, end, direct_ms, detour_ms = max(triangles)
            yield (
                f"the round trip between {sites[start]} and {sites[end]} is {direct_ms:g} ms, but only "
                f"{detour_ms:g} ms through {sites[via]}, so one of these three pairs may be wrong"
            )


def _gross_triangles(
    topology: Topology, pair: tuple[int, int], used: Collection[tuple[int, int]]
) -> Iterator[_Triangle]:
    """Yield the triangles that have ``pair`` as a side and grossly violate the triangle inequality."""
    rtt = topology.rtt_ms
    for third in range(len(topology.sites)):
        if third in pair:
            continue
        for start, via, end in permutations((*pair, third)):
            if start >= end or not _is_gross(rtt[start][end], rtt[start][via] + rtt[via][end]):
                continue

            direct_ms = min(rtt[start][end], rtt[end][start])
            detour_ms = max(rtt[start][via], rtt[via][start]) + max(rtt[via][end], rtt[end][via])
            if _is_gross(direct_ms, detour_ms):
                other_sides = [(min(site, third), max(site, third)) for site in pair]
                is_used = all(side in used for side in other_sides)
                yield _Triangle(is_used, start, via, end, direct_ms, detour_ms)
