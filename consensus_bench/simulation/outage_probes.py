"""Probe requests, which time an outage that a light load would miss.

Each site gets one further client, which sends requests at regular intervals, on keys that nobody else uses.
The workload's clients issue the same operations as without them.
"""

from collections.abc import Iterator
from itertools import count
from typing import Final

import msgspec

from consensus_bench.simulation.randomness import plain_stream
from consensus_bench.simulation.workload import Operation, Workload, operations
from consensus_bench.simulation.world import World
from consensus_bench.simulation.world_state import SECOND_NS

FIRST_PROBE_KEY: Final = 1 << 59
"""No workload has keys as high as this."""


class Probes(msgspec.Struct, frozen=True, omit_defaults=True):
    """Each site sends ``rate`` requests per second, of which ``reads`` is the share of reads."""

    rate: float
    reads: float
    size: int


def add_probes(world: World, probes: Probes | None) -> None:
    """Give a fresh ``world`` its probing clients. The sites take turns, so that together they probe more often."""
    if probes is None:
        return

    interval_ns = round(SECOND_NS / probes.rate)
    first_ns = world.warmup_ns // 2 + plain_stream(world.seed, "probes").randrange(interval_ns)
    for site in world.sites:
        turn_ns = interval_ns * site.index // len(world.sites)
        client = len(world.population.clients)
        stream = _requests(probes, world.workload, world.seed, client)
        world.probe_from(site, stream, count(first_ns + turn_ns, interval_ns))


def _requests(probes: Probes, like: Workload, seed: int, client: int) -> Iterator[Operation]:
    """Generate commands on keys of their own, which read and write as many as those of the workload ``like``."""
    workload = Workload(
        rate=probes.rate, conflict=0.0, reads=probes.reads, size=probes.size, keys_per_command=like.keys_per_command,
        written_keys=like.written_keys, written_share=like.written_share,
    )  # fmt: skip
    for kind, key, value, size, more_keys, only_read in operations(workload, seed, client):
        yield kind, FIRST_PROBE_KEY + key, value, size, tuple([FIRST_PROBE_KEY + each for each in more_keys]), only_read
