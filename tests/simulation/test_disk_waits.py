"""What waits for the disk, and for how long. Every expected time is worked out from the profile."""

from random import Random

import numpy as np
import pytest
from checking_helpers import slow
from fault_worlds import loaded
from worlds import MS, geography, world

from consensus_bench.measure.operations import operations_of
from consensus_bench.simulation.network import NO_JITTER, Transmitter
from consensus_bench.simulation.profiles import Profile
from consensus_bench.simulation.workload import Workload

ZONES = [[0.0, 1, 1], [1, 0, 1], [1, 1, 0]]
FSYNC_MS = 20


def mean_ms(protocol, workload, options, **costs):
    """Return the mean latency of the clients in the leader's zone."""
    run = world(
        protocol, geography=geography(ZONES, (0,)), workload=workload, options=options, jitter=NO_JITTER,
        profile=Profile("test", "test", fsync_ms=FSYNC_MS, **costs), duration_s=1.2, warmup_s=0,
    )  # fmt: skip
    run.run()
    due, answered = operations_of(run).due_ns, operations_of(run).answered_ns
    return np.mean((answered - due)[(due > 200 * MS) & (answered < 1200 * MS)]) / MS


@pytest.mark.parametrize("protocol", ["raft", "multi-paxos", slow("raft+groups")])
@pytest.mark.parametrize(("on_quorum", "fsyncs"), [(True, 1.5), (False, 3.5)])
def test_busy_disks_cost_the_rest_of_one_fsync_and_the_next(protocol, on_quorum, fsyncs):
    """A leader that waits for its later writes needs up to two more."""
    options = {"respond_on_quorum": on_quorum} | ({"groups": 1} if "+" in protocol else {})
    found = mean_ms(protocol, Workload(rate=400), options=options)
    assert (fsyncs if on_quorum else fsyncs - 1) - 0.1 < (found - 1) / FSYNC_MS < fsyncs + 0.1


@pytest.mark.parametrize(
    ("limit", "transmit_ms"), [({"bandwidth_mbps": 80}, 10), ({"link_mbps": 80}, 10), ({"tcp_window_kb": 10}, 9)]
)
@pytest.mark.parametrize(("writes_first", "fsyncs"), [(False, 1), (True, 2)])
def test_bytes_leave_after_the_write_that_they_wait_for(limit, transmit_ms, writes_first, fsyncs):
    workload = Workload(clients=1, size=100_000, swaps=0, think_ms=50)
    found = mean_ms("raft", workload, options={"write_before_send": writes_first}, **limit)
    assert found == pytest.approx(fsyncs * FSYNC_MS + transmit_ms + 1, abs=1)


@pytest.mark.parametrize(("after_sync", "expected_ms"), [(False, 2), (True, 1 + FSYNC_MS)])
def test_an_etcd_follower_responds_after_its_fsync_in_progress(after_sync, expected_ms):
    """Only that follower has a disk to wait for."""
    run = loaded(
        "raft-etcd", [f"slow-fsync:p1@0,factor=1,delay={FSYNC_MS} ms"], geography=geography(ZONES, (1,)),
        workload=Workload(clients=1, think_ms=200), profile=Profile("test", "test"), jitter=NO_JITTER, duration_s=3.0,
        options={"forward_after_sync": after_sync, "sync_in_loop": False}, route="nearest",
    )  # fmt: skip
    run.run()
    assert np.median(operations_of(run).latency_ns) == expected_ms * MS


@pytest.mark.parametrize(("last_votes", "fsyncs"), [(True, 2), (False, 3)])
def test_epaxos_waits_for_its_decision_unless_all_have_voted(last_votes, fsyncs):
    found = mean_ms("epaxos", Workload(clients=1, think_ms=300), {"last_votes": last_votes})
    assert found == pytest.approx(fsyncs * FSYNC_MS + 1)


@pytest.mark.parametrize("seed", range(5))
def test_a_message_takes_the_first_free_nanoseconds_after_it_is_ready(seed):
    random = Random(seed)
    transmitter = Transmitter()
    free = list(range(3000))
    at_ns = 0
    for _ in range(150):
        at_ns += random.randrange(14)
        ready_ns = random.choice((0, at_ns + random.randrange(60)))
        duration_ns = random.randint(1, 9)
        first = next(index for index, ns in enumerate(free) if ns >= max(at_ns, ready_ns))
        assert transmitter.transmit(at_ns, ready_ns, duration_ns) == free[first + duration_ns - 1] + 1
        del free[first : first + duration_ns]
