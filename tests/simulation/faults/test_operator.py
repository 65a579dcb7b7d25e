"""A membership change survives its leader, because the operator repeats it."""

import pytest
from fault_worlds import loaded

from consensus_bench.scenario.failover import make_failover
from consensus_bench.simulation.faults.effects import TOOK_EFFECT
from consensus_bench.simulation.workload import Workload

CHANGE = "change-members:leader@1,members=p0+p1+p2+p3"


def changed(*faults: str, state_bytes: int = 20 << 20):
    world = loaded(
        "raft",
        faults,
        options={"first_members": 3},
        state_bytes=state_bytes,
        workload=Workload(rate=5.0),
        duration_s=7.0,
    )
    world.run()
    return world, [entry for entry in world.fault_log if entry.kind == "change-members"]


@pytest.mark.parametrize(
    "interruption", ["hand-over:leader@1.2,to=p1", "crash:leader@1.2+3", "pause:leader@1.2+3", "partition:leader@1.2+3"]
)
def test_a_change_goes_on_at_the_next_leader(interruption):
    world, [change] = changed(CHANGE, interruption)
    elected_ns, leader = world.elections[-1]
    assert (change.outcome, world.transfers.started[3]) == (TOOK_EFFECT, 2)
    assert change.end_ns > elected_ns > change.start_ns
    assert world.machines[leader].replica.view().members == (0b1111,)


@pytest.mark.slow
@pytest.mark.parametrize("at_ms", range(1050, 1700, 50))
def test_a_crash_in_any_phase_leaves_the_change_complete(at_ms):
    world, [change] = changed(CHANGE, f"crash:leader@{at_ms}ms+3", state_bytes=0)
    assert change.outcome == TOOK_EFFECT
    assert {machine.replica.view().members for machine in world.machines[:4]} == {(0b1111,)}


def test_a_refusal_by_the_first_receiver_is_final():
    world, [change] = changed("change-members:p2@1,members=p0+p1+p2+p3", "hand-over:leader@2,to=p1")
    assert change.outcome == "refused: the replica is not the leader"
    assert not world.transfers.started


def test_the_operator_gives_up_if_the_next_leader_keeps_refusing():
    _, [change] = changed(CHANGE, "crash:p3@1.1", "hand-over:leader@1.2,to=p1", "hand-over:leader@2.5,to=p2")
    assert change.outcome == "refused: a new member is not responding"


def test_a_trial_lasts_until_a_late_background_fault():
    given = {"faults": ["crash:Dublin,disk=lose"], "restart_after": 1}
    usual_s = make_failover(given).duration
    assert make_failover({**given, "background": ["hand-over:leader@15"]}).duration == usual_s
    assert make_failover({**given, "background": ["hand-over:leader@25"]}).duration == usual_s + 15
