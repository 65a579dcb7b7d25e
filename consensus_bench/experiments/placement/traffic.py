"""Cross-region and cross-zone traffic per operation, and its cost.

The simulation counts the bytes of client requests, client responses and replica-to-replica messages. Each client site
is simulated separately and weighted by its share of the load. Heartbeats are excluded because their traffic does not
grow with the number of writes.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection
from typing import Any, Final

import msgspec

from consensus_bench.contract import Message
from consensus_bench.contract.phases import phase
from consensus_bench.contract.values import sizer
from consensus_bench.experiments.config.resolve import prepare
from consensus_bench.experiments.config.run_list import plan
from consensus_bench.experiments.config.scenario import make_scenario, merged
from consensus_bench.experiments.placement.simulate import bypassing_learners, scenario_of
from consensus_bench.folder.plan.etcd_timeout import MONTH
from consensus_bench.folder.plan.results import Flows, Traffic
from consensus_bench.simulation.events import Response
from consensus_bench.simulation.hot_path import RESPONSE_BYTES
from consensus_bench.simulation.network import Link
from consensus_bench.simulation.routes import Relayed
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world import World
from consensus_bench.topology import Topology
from consensus_bench.topology.loading import named_region
from consensus_bench.topology.placement import Demand, Deployment, region_of

MILLION: Final = 1_000_000
GB: Final = 1e9
NO_HEARTBEATS: Final = {"heartbeat_ms": 1e6, "election_timeout_ms": [1e7, 2e7]}
_READ_PAUSE_MS: Final = 50
"""A read may take no time, so its client must pause."""
_OPERATIONS: Final = 300
"""The fewest operations of an open loop."""


def traffic_of(topology: Topology, demand: Demand, deployment: Deployment, size: int) -> list[Traffic]:
    """Measure the traffic of each of the deployment's protocols with values of ``size`` bytes."""
    writes = msgspec.structs.replace(demand, reads=0.0)
    return [
        traffic_per_operation(topology, writes, msgspec.structs.replace(deployment, protocols=(protocol,)), size)
        for protocol in deployment.protocols
    ]


def monthly_traffic(topology: Topology, demand: Demand, deployment: Deployment, size: int, rate: float) -> Traffic:
    """Measure the gigabytes of 30 days at ``rate`` operations per second, under the deployment's last protocol."""
    last = msgspec.structs.replace(deployment, protocols=deployment.protocols[-1:])
    found = traffic_per_operation(topology, demand, last, size, rate=rate)
    millions = rate * MONTH / MILLION
    return msgspec.structs.replace(found, gigabytes={flow: millions * gb for flow, gb in found.gigabytes.items()})


@phase("measuring traffic")
def traffic_per_operation(
    topology: Topology,
    demand: Demand,
    deployment: Deployment,
    size: int,
    ignored: Collection[str] = (),
    rate: float = 0,
) -> Traffic:
    """Measure a million operations of the demand's mix under the deployment's first protocol.

    Messages from and to the replicas at the sites ``ignored`` are not counted. With a total ``rate``, each site
    has its share of that load, which determines how many operations share a message.
    """
    total: Flows = defaultdict(float)
    total_share = sum(demand.users.values())
    first = msgspec.structs.replace(deployment, protocols=deployment.protocols[:1], preferred_leaders=())
    if demand.witnesses_serve:
        first = msgspec.structs.replace(first, witnesses=())
    writes = msgspec.structs.replace(demand, reads=0.0, read_by="log")
    for kind, of_kind in ((writes, 1 - demand.reads), (msgspec.structs.replace(demand, reads=1.0), demand.reads)):
        if not of_kind:
            continue
        for place, share in demand.users.items():
            one_site = msgspec.structs.replace(kind, users={place: 1.0})
            own_rate = rate * of_kind * share / total_share
            for regions, count in _bytes_per_operation(topology, one_site, first, size, ignored, own_rate).items():
                total[regions] += of_kind * count * share / total_share * MILLION / GB
    return Traffic(first.protocols[0], deployment.replicas, dict(total))


def _bytes_per_operation(
    topology: Topology, demand: Demand, deployment: Deployment, size: int, ignored: Collection[str], rate: float = 0
) -> Flows:
    (protocol,) = deployment.protocols
    options: dict[str, Any] = dict(NO_HEARTBEATS)
    workload: dict[str, Any] = {"clients": 10, "size": size, "swaps": 0.0, "preloaded": bool(demand.reads)}
    if rate:
        workload["rate"] = max(rate, 1)
    elif demand.reads:
        workload["think_ms"] = _READ_PAUSE_MS
    if protocol == "multi-paxos" and demand.read_by == "lease":
        options["lease_ms"] = options["election_timeout_ms"][0]  # no heartbeat renews the lease
    changes = {
        "options": {protocol: options},
        "workload": workload,
        "jitter": "none",
        "seeds": 1,
        "warmup": 0.0,
        "duration": max(_OPERATIONS / workload["rate"], 1.0) if rate else 5.0,
    }
    settings = plan(prepare(make_scenario(merged(scenario_of(topology, demand, deployment), changes))))[0].settings
    may_use_learners = demand.learners_forward or demand.read_by == "local"
    world = World(settings if may_use_learners else bypassing_learners(settings))
    counted = _count(world, topology, ignored)
    world.run()
    world.close()
    return {regions: count / len(world.operations) for regions, count in counted.items()}


def _count(world: World, topology: Topology, ignored: Collection[str]) -> Flows:
    """Instrument all links between regions or zones. The returned byte counts are updated while ``world`` runs."""
    geography = world.settings.geography
    clients = world.population.clients
    counted: Flows = defaultdict(float)

    def watch(origin: int, target: int, link: Link) -> None:
        sites = (geography.places[origin], geography.places[target])
        source, destination = (region_of(topology, site) for site in sites)
        is_within_zone = source == destination != named_region(source)
        if origin != target and not is_within_zone:
            link.callback = _counting(counted, (source, destination), link.callback, world.workload)

    for machine, place in zip(world.machines, geography.replicas, strict=True):
        for other, link in zip(geography.replicas, machine.links, strict=True):
            if geography.places[place] not in ignored and geography.places[other] not in ignored:
                watch(place, other, link)
        for site, client_place in zip(world.sites, geography.clients, strict=True):
            watch(client_place, place, site.links[machine.me])
            # All clients at a site receive their responses over the same link.
            first_client = next(client.number for client in clients if client.site is site)
            watch(place, client_place, machine.response_links[first_client])
    return counted


def _counting(
    counted: Flows, regions: tuple[str, str], deliver: Callable[[Any], None], workload: Workload
) -> Callable[[Any], None]:
    def arrived(event: Any) -> None:
        if isinstance(event, Response):
            has_value = event.result is not None or workload.preloaded  # only a load of reads is preloaded
            counted[regions] += RESPONSE_BYTES + (workload.size if has_value else 0)
        elif isinstance(event.message, Relayed):
            counted[regions] += event.message.size
        else:
            kind: type[Message] = type(event.message)
            size = sizer(kind)
            counted[regions] += size if isinstance(size, int) else size(event.message)
        deliver(event)

    return arrived
