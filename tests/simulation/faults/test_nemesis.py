"""Runs under a nemesis (a random fault schedule) are safe, eventually live and deterministic."""

import pytest
from fault_worlds import MATRIX, PROTOCOLS, loaded
from worlds import geography

from consensus_bench.measure.operations import operations_of
from consensus_bench.simulation.faults import Nemesis
from consensus_bench.simulation.faults.parsing import fault_line
from consensus_bench.simulation.operations import KINDS, NEVER
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world import World
from consensus_bench.simulation.world_state import SECOND_NS
from consensus_bench.verification import History


def with_nemesis(protocol: str, seed: int, replicas: int = 5) -> World:
    """Build a 14 s world with faults between 1 s and 10 s."""
    where = geography([row[:replicas] for row in MATRIX[:replicas]])
    load = Workload(clients=1, conflict=40.0, reads=0.3, swaps=0.3)
    return loaded(
        protocol, nemesis=Nemesis(stop="10 s"), seed=seed, duration_s=14.0, workload=load, geography=where
    )  # fmt: skip


def linearizable(world: World) -> str:
    names = ("client", "key", "kind", "value", "result", "sent_ns", "answered_ns")
    history = History()
    for client, key, kind, value, result, sent, answered in operations_of(world).tuples(*names):
        history.append(
            client, key, KINDS[kind], value, None if result == NEVER else result, sent,
            None if answered == NEVER else answered,
        )  # fmt: skip
    return history.check().verdict


@pytest.mark.parametrize(("seed", "replicas"), [(1, 3), (2, 5), (3, 3)])
@pytest.mark.parametrize("protocol", PROTOCOLS)
@pytest.mark.slow
def test_checks_pass_and_all_operations_complete_after_healing(protocol: str, seed: int, replicas: int) -> None:
    world = with_nemesis(protocol, seed, replicas)
    world.run()
    assert len(world.fault_log) >= 3, "too few faults were injected"
    assert all(check.verdict == "holds" for check in world.verifier.finish())
    assert linearizable(world) == "holds"
    answered = operations_of(world).answered_ns
    assert (answered > 0).all()
    assert (answered > 13 * SECOND_NS).sum() > 5 * replicas


@pytest.mark.parametrize("protocol", PROTOCOLS)
@pytest.mark.slow
def test_a_nemesis_run_is_deterministic(protocol: str) -> None:
    first, second = with_nemesis(protocol, 4), with_nemesis(protocol, 4)
    for world in (first, second):
        world.run()
    assert first.fault_log == second.fault_log
    assert operations_of(first) == operations_of(second)
    assert first.usage() == second.usage()


@pytest.mark.slow
def test_nemesis_faults_replay_as_a_list() -> None:
    """Passing the drawn faults explicitly gives the same run. Minimizing a failing schedule depends on this."""
    drawn = with_nemesis("raft", 6)
    faults = Nemesis(stop="10 s").draw(6, [f"p{number}" for number in range(5)], 14.0)
    listed = loaded(
        "raft", [fault_line(fault) for fault in faults], seed=6, duration_s=14.0, geography=geography(MATRIX),
        workload=Workload(clients=1, conflict=40.0, reads=0.3, swaps=0.3),
    )  # fmt: skip
    for world in (drawn, listed):
        world.run()
    assert drawn.fault_log == listed.fault_log
    assert operations_of(drawn) == operations_of(listed)


@pytest.mark.slow
def test_all_protocols_get_the_same_faults() -> None:
    """Faults that do not depend on the leader use common random numbers."""
    logs = []
    for protocol in PROTOCOLS:
        world = loaded(protocol, ["crash:any 2@2+1", "swizzle:any 2@4+2", "lossy-link:any 1@7+1,rate=0.2"])
        world.run()
        logs.append(world.fault_log)
    assert logs[0] == logs[1] == logs[2]
