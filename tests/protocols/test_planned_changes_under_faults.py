"""Removals, lossy transfers, short leases and held requests stay safe and live when another fault coincides."""

import pytest
from fault_worlds import loaded

from consensus_bench.measure.execution import run_and_check
from consensus_bench.simulation.workload import Workload

REMOVAL = "change-members:leader@1,members=p1+p2+p3+p4"
CHANGES = {
    "etcd removal": ("raft-etcd", REMOVAL, {}),
    "hashicorp removal": ("raft-hashicorp", REMOVAL, {"reads": "lease"}),
    "transfer": ("raft-etcd", "hand-over:leader@1.05", {"batch_size": 4, "reads": "log"}),
    "short lease": ("multi-paxos", "slow-link:p0|replicas@0.5+2,delay=30ms", {"reads": "lease", "lease_ms": 60.0}),
    "held requests": ("raft", "partition:p3|replicas@0.8+1.5", {"reads": "index"}),
}
FAULTS = [
    "crash:p0@1.1+0.2",
    "crash:p1@1.08+0.2,disk=lose",
    "partition:p0>replicas@1.1+0.8",
    "partition:replicas>p0@1.08+0.8",
    "pause:p0@1.08+0.8",
    "clock-drift:p0@0.5+2,ppm=-5000",
]


@pytest.mark.slow
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("change", CHANGES)
def test_every_request_completes_and_is_linearizable(change, fault):
    protocol, planned, options = CHANGES[change]
    options = {"heartbeat_ms": 50.0, "election_timeout_ms": (400.0, 800.0), "snapshot_every": 10, **options}
    workload = Workload(rate=50.0, conflict=50.0, reads=0.4, swaps=0.3)
    settings = {"workload": workload, "duration_s": 3.0, "client_timeout_ms": 600.0, "route": "nearest"}
    world = loaded(protocol, [planned, fault], options=options, **settings)
    result = run_and_check(world)
    table = result.operations
    assert {check.verdict for check in result.checks} == {"holds"}
    assert table.answered_ns.min() > 0
