"""Counts the bytes of a run's requests, responses and messages between replicas."""

from collections import defaultdict
from collections.abc import Callable
from typing import Any, NamedTuple, TypeAlias

from consensus_bench.contract import Message
from consensus_bench.contract.values import sizer
from consensus_bench.measure.run import Run, digest
from consensus_bench.simulation.events import Response
from consensus_bench.simulation.hot_path import RESPONSE_BYTES
from consensus_bench.simulation.network import Link
from consensus_bench.simulation.routes import Relayed
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world import World

Flow: TypeAlias = tuple[str, str]
"""A source and a destination."""


class CountedRun(NamedTuple):
    """A run, and the flow to which the bytes from one place to another count. Other links are not counted."""

    run: Run
    flows: dict[tuple[int, int], Flow]
    ignored: tuple[int, ...]
    """The places whose replicas' messages to and from other replicas do not count."""

    @property
    def key(self) -> str:
        return digest(self.run.key, self.flows, self.ignored)

    @property
    def weight(self) -> float:
        return self.run.weight


def bytes_per_operation(task: CountedRun) -> list[tuple[Flow, float]]:
    """Simulate the run, and return the mean bytes of an operation in each flow."""
    world = World(task.run.settings)
    counted = _count(world, task)
    world.run()
    world.close()
    return [(flow, count / len(world.operations)) for flow, count in counted.items()]


def _count(world: World, task: CountedRun) -> dict[Flow, float]:
    """Instrument the links. The returned byte counts are updated while ``world`` runs."""
    geography = world.settings.geography
    clients = world.population.clients
    counted: dict[Flow, float] = defaultdict(float)

    def watch(origin: int, target: int, link: Link) -> None:
        if flow := task.flows.get((origin, target)):
            link.callback = _counting(counted, flow, link.callback, world.workload)

    for machine, place in zip(world.machines, geography.replicas, strict=True):
        for other, link in zip(geography.replicas, machine.links, strict=True):
            if place not in task.ignored and other not in task.ignored:
                watch(place, other, link)
        for site, client_place in zip(world.sites, geography.clients, strict=True):
            watch(client_place, place, site.links[machine.me])
            # All clients at a site receive their responses over the same link.
            first_client = next(client.number for client in clients if client.site is site)
            watch(place, client_place, machine.response_links[first_client])
    return counted


def _counting(
    counted: dict[Flow, float], flow: Flow, deliver: Callable[[Any], None], workload: Workload
) -> Callable[[Any], None]:
    def arrived(event: Any) -> None:
        if isinstance(event, Response):
            has_value = event.result is not None or workload.preloaded  # only a load of reads is preloaded
            counted[flow] += RESPONSE_BYTES + (workload.size if has_value else 0)
        elif isinstance(event.message, Relayed):
            counted[flow] += event.message.size
        else:
            kind: type[Message] = type(event.message)
            size = sizer(kind)
            counted[flow] += size if isinstance(size, int) else size(event.message)
        deliver(event)

    return arrived
