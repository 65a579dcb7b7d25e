"""A lease tolerates a constant clock offset, but not every step of a clock."""

import pytest
from paxos_network import Network, put
from raft_network import MS

from consensus_bench.contract import Command, Replica
from consensus_bench.protocols.multi_paxos import MultiPaxos
from consensus_bench.protocols.raft import Raft

GET = Command(5, 1, "get", "x")


@pytest.mark.parametrize("protocol", [Raft, MultiPaxos])
@pytest.mark.parametrize(
    ("offsets_ms", "steps_ms", "elapsed_ms", "is_stale"),
    [
        ((0, 0, 0), (0, 0, 0), 100, False),
        ((0, 0, 0), (0, 0, 0), 1100, False),
        ((0, 5000, 5000), (0, 0, 0), 100, False),
        ((0, 0, 0), (0, 1000, 1000), 100, True),
        ((0, 0, 0), (-1000, 0, 0), 1100, True),
        ((0, 0, 0), (1000, 0, 0), 1100, False),
        ((0, 0, 0), (0, -1000, -1000), 1100, False),
    ],
    ids=["valid", "expired", "offset", "followers forward", "leader back", "leader forward", "followers back"],
)
def test_which_clock_steps_cause_a_stale_read(
    protocol: type[Replica], offsets_ms: tuple[int, ...], steps_ms: tuple[int, ...], elapsed_ms: int, is_stale: bool
) -> None:
    """Leader 0 gets a lease of one second and is cut off. The others try to write, and then 0 gets a read."""
    network = Network(protocol, 3, 0, reads="lease", check_quorum=True)
    network.exchange()
    network.world.clock = lambda me: (10_000 + offsets_ms[me]) * MS
    network.fire(0, "heartbeat")
    network.exchange()
    network.world.clock = lambda me: (10_000 + offsets_ms[me] + elapsed_ms + steps_ms[me]) * MS
    network.fire(1, "election")
    network.exchange(among=(1, 2))
    network.submit(1, put(1))
    network.exchange(among=(1, 2))
    network.submit(0, GET)
    assert (network.responses == [(1, put(1)), (0, GET)]) == is_stale
