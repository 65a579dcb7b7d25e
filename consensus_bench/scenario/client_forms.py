"""Evaluates the closed form of a protocol whose clients count replies (``Replica.client_closed_form_ns``)."""

from collections.abc import Iterator, Sequence

from consensus_bench.contract import Cluster, Options, Replica
from consensus_bench.contract.replica import NS_PER_MS
from consensus_bench.simulation.network import Geography, client_delays
from consensus_bench.topology.closed_forms import Delays


def owns_formula(protocol: type[Replica], name: str) -> bool:
    """A subclass in another package may change the message pattern, so it does not inherit the closed form ``name``."""
    author = next(base for base in protocol.__mro__ if name in vars(base))
    return author.__module__.partition(".")[0] == protocol.__module__.partition(".")[0]


def cluster_at(delays: Delays, replicas: Sequence[int], clients: Sequence[int], leader: int | None) -> Cluster:
    """Describe a placement. ``leader`` is a replica number, and the other sites are indices into ``delays``."""
    between = tuple(tuple(0 if a == b else delays[a][b] for b in replicas) for a in replicas)
    return Cluster(len(replicas), between, leader, clients=tuple(client_delays(delays, replicas, c) for c in clients))


def latencies_ms(protocol: type[Replica], options: Options, cluster: Cluster) -> Iterator[float | None]:
    """Yield the latency of each client site, or None if it is unknown."""
    lacks_leader = protocol.has_leader and cluster.first_leader is None
    is_known = owns_formula(protocol, "client_closed_form_ns") and not lacks_leader
    for client in cluster.clients:
        latency_ns = protocol.client_closed_form_ns(client, cluster, options) if is_known else None
        yield None if latency_ns is None else latency_ns / NS_PER_MS


def own_leader(
    protocol: type[Replica], options: Options, geography: Geography, shares: Sequence[float], candidates: Sequence[int]
) -> tuple[int, float] | None:
    """Return the leader with the lowest mean latency, and that in ms, if the protocol has such a closed form."""
    if not (protocol.counts_replies and protocol.has_leader):
        return None
    means = {}
    for leader in candidates:
        cluster = cluster_at(geography.one_way_ns, geography.replicas, geography.clients, leader)
        sites = zip(shares, latencies_ms(protocol, options, cluster), strict=True)
        weighted = [share * ms for share, ms in sites if ms is not None]
        if len(weighted) == len(shares):
            means[leader] = sum(weighted) / sum(shares)
    return min(means.items(), key=lambda item: item[1], default=None)
