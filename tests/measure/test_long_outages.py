"""Histories stay linearizable when clients retry at other replicas throughout a long outage."""

from pathlib import Path
from typing import Any

import numpy as np
import pytest
from fault_worlds import PROTOCOLS, loaded

from consensus_bench.checking.soak.run import SoakWorld
from consensus_bench.measure.execution import run_and_check
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world_state import SECOND_NS

OUTAGES = {
    "a majority is down": ["crash:majority@2+7"],
    "all replicas crash": ["crash:all@2+7"],
    "every link is cut": ["partition:all@2+7"],
    "each new leader crashes": [
        "crash:leader,when=leader elected,after=300 ms,duration=4 s,times=6",
        "crash:leader@2+4",
    ],
    "the disks stall": ["stalling-disk:all@2+7"],
    "all processes are stopped": ["pause:all@2+7"],
}


def outage(protocol: str, faults: list[str]) -> tuple[dict[str, str], Any]:
    """Return the verdict for each property, and the operations."""
    world = loaded(
        protocol,
        faults,
        workload=Workload(clients=2, conflict=40.0, reads=0.3, swaps=0.5),
        client_timeout_ms=600.0,
        drain_s=90.0,
    )
    result = run_and_check(SoakWorld(world.settings))
    table = result.operations
    return {check.property: check.verdict for check in result.checks}, table


def longest_gap_s(table: Any) -> float:
    """The longest time in which nothing was completed."""
    return float(np.diff(np.sort(table.answered_ns)).max()) / SECOND_NS


@pytest.mark.parametrize("protocol", PROTOCOLS)
@pytest.mark.parametrize("name", OUTAGES)
@pytest.mark.slow
def test_the_history_of_a_long_outage_is_linearizable(name: str, protocol: str) -> None:
    verdicts, table = outage(protocol, OUTAGES[name])
    assert set(verdicts.values()) == {"holds"}, verdicts
    assert (table.answered_ns > 0).all()
    if name == "each new leader crashes" and protocol == "epaxos":
        assert longest_gap_s(table) < 3.0, "the other replicas keep serving"
    else:
        assert longest_gap_s(table) > (1.0 if name == "each new leader crashes" else 6.5)
    assert table.attempts.max() > 2, "clients must retry"


def test_a_retry_that_executes_twice_is_detected() -> None:
    spec = f"{Path(__file__).parents[1] / 'mutants' / 'raft_mutants.py'}:ExecutesRetries"
    verdicts, _ = outage(spec, OUTAGES["a majority is down"])
    assert "violated" in verdicts.values()
