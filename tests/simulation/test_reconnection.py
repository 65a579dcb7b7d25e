"""Clients react to a restarted replica in the same way under every protocol."""

import pytest
from checking_helpers import diagonal
from fault_worlds import PROTOCOLS, loaded

from consensus_bench.measure.execution import run_and_check
from consensus_bench.simulation.workload import Workload


@pytest.mark.parametrize(
    ("protocol", "workload"),
    diagonal(PROTOCOLS, [Workload(clients=2, conflict=0.0), Workload(rate=100.0, conflict=0.0)]),
)
def test_clients_wait_for_the_restart_and_not_for_their_timeout(protocol: str, workload: Workload) -> None:
    world = loaded(protocol, ["crash:p3@1+0.7"], workload=workload, duration_s=2.5, client_timeout_ms=10_000.0)
    result = run_and_check(world)
    table = result.operations
    assert {check.verdict for check in result.checks} == {"holds"}
    assert 0.6e9 < table.latency_ns.max() < 1.2e9
    assert set(table.site[table.is_retried]) == {3}
