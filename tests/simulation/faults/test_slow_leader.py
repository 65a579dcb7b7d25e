"""A leader with a slow disk stays in place, and adds the latency that docs/guide/modelling.md states."""

import msgspec
import numpy as np
import pytest
from checking_helpers import slow
from fault_worlds import loaded
from worlds import MS, geography

from consensus_bench.measure.operations import operations_of
from consensus_bench.simulation.profiles import find_profile
from consensus_bench.simulation.workload import Workload

ONE_REGION = [[0.0, 1, 1], [1, 0, 1], [1, 1, 0]]


@pytest.mark.parametrize(
    ("protocol", "extra_ms"), [("raft", 40), ("multi-paxos", 40), slow("raft-etcd", 10), slow("multi-paxos", 10)]
)
@pytest.mark.parametrize(("clients", "fsyncs"), [(1, 1), (3, 2), (8, 2)])
def test_waiting_for_a_slow_leader_disk_costs_two_fsyncs_once_requests_overlap(
    protocol: str, extra_ms: int, clients: int, fsyncs: int
) -> None:
    world = loaded(
        protocol, [f"slow-fsync:p0@0,factor=1,delay={extra_ms} ms"], geography=geography(ONE_REGION, (0,)),
        workload=Workload(clients=clients), profile=msgspec.structs.replace(find_profile("m5-large"), fsync_ms=0.3),
        duration_s=3.0, options={"respond_on_quorum": False},
    )  # fmt: skip
    world.run()
    latency_ns = operations_of(world).latency_ns
    assert np.median(latency_ns) / MS == pytest.approx(fsyncs * (extra_ms + 0.3), abs=0.5)
    assert len(world.elections) == 1
