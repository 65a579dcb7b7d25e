"""Commands, clusters and latencies for the tests of batching, flow control and thrifty quorums."""

from typing import Any

from epaxos_cluster import put
from msgspec import structs
from paxos_network import Network
from worlds import MS

from consensus_bench.contract import Command
from consensus_bench.measure.execution import run_and_check


def large(client, key=None, size=500_000):
    return structs.replace(put(client, key or str(client)), size=size)


def latencies_ms(world, after_s=0):
    result = run_and_check(world)
    operations = result.operations
    assert [check for check in result.checks if check.verdict == "violated"] == []
    due, responded = operations.due_ns, operations.answered_ns
    assert (responded >= 0).all()
    return (responded - due)[due >= after_s * 1e9] / MS


def writes(count: int, size: int) -> list[Command]:
    return [Command(0, n, "put", n, n, size) for n in range(1, count + 1)]


def with_leader(protocol: Any, **options: Any) -> Network:
    network = Network(protocol, 3, 0, **options)
    network.exchange()
    return network
