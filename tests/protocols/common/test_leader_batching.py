"""Batching in Raft and Multi-Paxos, at the leader and at forwarding followers."""

import numpy as np
import pytest
from fault_worlds import loaded
from loaded_runs import latencies_ms, with_leader, writes
from paxos_network import put

from consensus_bench.checking.explorer.bounds import Bounds
from consensus_bench.checking.explorer.campaign import explore
from consensus_bench.checking.random_runs import Load, run_seeds
from consensus_bench.protocols.common.batching import BATCH_BYTES, BUSY_STREAK, ForwardBatch
from consensus_bench.protocols.multi_paxos import MultiPaxos
from consensus_bench.protocols.raft import Raft
from consensus_bench.simulation.workload import Workload

pytestmark = pytest.mark.parametrize("protocol", [Raft, MultiPaxos])


def batch_sizes_to(network, me):
    messages = [message for _, to, message in network.world.in_flight if to == me]
    return [len(getattr(message, "entries", None) or message.commands) for message in messages]


def with_busy_leader(protocol):
    """Return a cluster whose followers have seen enough full batches to consider the leader busy."""
    network = with_leader(protocol, batch_size=3)
    network.submit(0, *writes(3 * BUSY_STREAK, 16))
    network.exchange()
    network.responses.clear()
    return network


def test_queued_commands_are_batched_without_a_batch_delay(protocol):
    network = with_leader(protocol, batch_size=3)
    network.submit(0, *writes(5, 16))
    assert batch_sizes_to(network, 1) == [3]
    network.fire(0, "batch")
    assert batch_sizes_to(network, 1) == [3, 2]


@pytest.mark.parametrize(("size", "batches"), [(BATCH_BYTES // 3, [2, 2]), (2 * BATCH_BYTES, [1] * 4)])
def test_a_batch_is_bounded_in_bytes(protocol, size, batches):
    network = with_leader(protocol, batch_size=100)
    network.submit(0, *writes(4, size))
    assert batch_sizes_to(network, 1) == batches


def test_followers_forward_in_batches_only_while_the_leader_is_busy(protocol):
    network, commands = with_busy_leader(protocol), [put(n, client=1) for n in range(1, 5)]
    network.submit(1, *commands)
    network.fire(1, "forward")
    assert batch_sizes_to(network, 0) == [3, 1]
    network.exchange()
    network.fire(0, "batch")
    network.exchange()
    assert [command for _, command in network.responses] == commands
    network.submit(1, put(5, client=1))
    assert [type(message).__name__ for _, _, message in network.world.in_flight] == ["Forward"]


def test_requests_batched_at_a_follower_go_to_the_next_leader(protocol):
    network, commands = with_busy_leader(protocol), [put(n, client=1) for n in range(1, 4)]
    network.submit(1, *commands[:2])
    network.fire(2, "election")
    network.exchange(among=(1, 2))
    network.submit(1, commands[2])
    assert all(to == 2 for _, to, _ in network.in_flight(ForwardBatch))
    network.exchange(among=(1, 2))
    assert [command for _, command in network.responses if command.client == 1] == commands


def test_batching_adds_no_latency_at_low_load(protocol):
    plain, batched = (
        latencies_ms(loaded(protocol.name, options={"batch_size": size}, duration_s=2, workload=Workload(rate=20)), 0.5)
        for size in (1, 100)
    )
    assert np.mean(batched) == pytest.approx(np.mean(plain), abs=0.2)


@pytest.mark.parametrize("settings", [{}, {"window": 3}, {"thrifty": True, "snapshot_every": 5}])
@pytest.mark.slow
def test_random_schedules_with_batches(protocol, settings):
    """``run_seeds`` raises on a violation."""
    run_seeds(protocol.name, range(8), settings={"batch_size": 2, **settings}, load=Load(commands=30, clients=10))


@pytest.mark.parametrize(
    ("settings", "bounds"),
    [({"batch_size": 2}, {"timeouts": 1, "timers": ("batch",)}), ({"thrifty": True}, {"timeouts": 0})],
)
@pytest.mark.slow
@pytest.mark.xslow
def test_the_model_checker_finds_no_violation(protocol, settings, bounds):
    report = explore(protocol.name, Bounds(proposers=1, ballots=1, first_leader=0, **bounds), settings)
    assert (report.extent, report.trace, report.missing) == ("closed", None, [])
