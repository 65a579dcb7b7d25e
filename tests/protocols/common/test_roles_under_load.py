"""Witnesses, learners and preferred leaders in simulations with clients and faults."""

from collections.abc import Sequence
from itertools import pairwise
from typing import Any

import msgspec
import pytest
from checking_helpers import slow, slow_except, slow_if
from fault_worlds import MATRIX, loaded
from worlds import geography

from consensus_bench.measure.execution import run_and_check
from consensus_bench.measure.operations import operations_of
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world import World
from consensus_bench.simulation.world_state import SECOND_NS

PROTOCOLS = ("raft", "multi-paxos", "raft-etcd")
each_protocol = pytest.mark.parametrize("protocol", [slow_if(name == "raft-etcd", name) for name in PROTOCOLS])


def run(protocol: str, faults: Sequence[str], seconds: float, size: int = 5, seed: int = 3, **options: Any) -> World:
    """Simulate a light load, and require that all checks hold. Replica 0 leads first."""
    places = geography([row[:size] for row in MATRIX[:size]])
    roles = {role: options.get(role, ()) for role in ("witnesses", "learners")}
    world = loaded(
        protocol, faults, geography=msgspec.structs.replace(places, **roles), options=options, duration_s=seconds,
        workload=Workload(rate=options.pop("rate", 20), conflict=30.0, reads=0.5, swaps=0.3), seed=seed,
    )  # fmt: skip
    result = run_and_check(world)
    assert {check.verdict for check in result.checks} == {"holds"}, result.checks
    return world


def leaders(world: World) -> list[int]:
    return [leader for _, leader in world.elections]


def times(world: World, leader: int) -> list[float]:
    return [at / SECOND_NS for at, elected in world.elections if elected == leader]


def longest_wait(world: World, since: float) -> float:
    due, answered = operations_of(world).due_ns, operations_of(world).answered_ns
    return float((answered - due)[due >= since * SECOND_NS].max()) / SECOND_NS


# --- witnesses --------------------------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("pre_vote", [True, False])
@each_protocol
def test_a_witness_lets_the_full_replicas_go_first(protocol: str, pre_vote: bool) -> None:
    for seed in range(6):
        world = run(protocol, ["crash:leader@1"], 2, seed=seed, witnesses=(3,), pre_vote=pre_vote)
        assert len(leaders(world)) == 2 and 3 not in leaders(world)


@pytest.mark.parametrize(
    "options",
    [
        slow_if(bool(options), options)
        for options in (
            {}, {"check_quorum": False, "pre_vote": False}, {"snapshot_every": 3}, {"reads": "lease"},
            {"reads": "index", "follower_reads": True, "one_read_batch": True}, {"batch_size": 4, "thrifty": True},
        )
    ],
)  # fmt: skip
@each_protocol
def test_a_full_replica_leads_when_only_the_witness_has_the_log(protocol: str, options: dict[str, Any]) -> None:
    world = run(protocol, ["crash:p1@1+2", "crash:p0@3"], 9, 3, witnesses=(2,), **options)
    assert leaders(world) == ([0, 1] if protocol == "multi-paxos" else [0, 2, 1])
    assert times(world, 1)[0] < 7.5 and longest_wait(world, 8) < 2.5


@pytest.mark.parametrize(
    "fault",
    slow_except(
        ["crash:p1@0+3", "crash:p1@0+3,disk=lose", "partition:p2>p1@0+3", "partition:p1>p2@0+3"], "crash:p1@0+3"
    ),
)
@pytest.mark.parametrize("check_quorum", [True, False])
def test_a_witness_keeps_trying_to_hand_over(fault: str, check_quorum: bool) -> None:
    """The target fails just after the witness is elected, when the first leader has yet to return."""
    again = f"{fault},when=leader elected,after=50 ms".replace("@0", "@3")
    world = run("raft", ["crash:p1@1+2", "crash:p0@3+9", again], 18, 3, witnesses=(2,), check_quorum=check_quorum)
    assert leaders(world)[:2] == [0, 2] and leaders(world)[-1] != 2
    assert len(world.fault_log) == 3 and longest_wait(world, 16) < 0.5


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["hand-over:leader@1", "partition:replicas>leader@1+3", "stalling-disk:leader@1+3"])
@each_protocol
def test_no_transfer_goes_to_the_nearest_replica_if_it_cannot_lead(protocol: str, fault: str) -> None:
    unblocked = {"sync_blocks_leader": False, "sync_in_loop": False}
    can_transfer = unblocked if protocol == "raft-etcd" else {}  # a blocked leader sends nothing
    world = run(protocol, [fault], 5, witnesses=(1,), learners=(2,), transfer_on_step_down=True, **can_transfer)
    assert leaders(world) == [0, 3] and times(world, 3)[0] < 3.5


# --- learners ---------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "fault",
    [
        "crash:p0@2", slow("crash:p3@1+2"), "crash:p3@1+2,disk=lose", slow("partition:p0>p3@1+2"),
        slow("partition:p3>p0@1+2"), slow("clock-skew:p3@1+3,offset=-5 s"),
    ],
)  # fmt: skip
@pytest.mark.parametrize("reads", slow_except(["index", "lease", "local"], "index"))
@each_protocol
def test_a_learner_keeps_up_and_serves_reads(protocol: str, reads: str, fault: str) -> None:
    world = run(protocol, [fault], 8, 4, learners=(3,), reads=reads, snapshot_every=4)
    assert world.verifier.executions(3) >= world.verifier.executions(1) - 2 > 50, "only the last writes are in flight"
    assert 3 not in leaders(world) and len(leaders(world)) == (2 if fault.startswith("crash:p0") else 1)
    assert longest_wait(world, 7) < 0.5


@pytest.mark.slow
@each_protocol
def test_repairs_neither_wait_for_a_learner_nor_make_it_wait(protocol: str) -> None:
    for down, lost in ((3, 1), (1, 3)):
        world = run(protocol, [f"crash:p{down}@1", f"crash:p{lost}@1+1,disk=lose"], 5, 4, learners=(3,))
        assert world.facts["repaired"] == 1


# --- preferred leaders ------------------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "options"),
    [
        ("crash:p0@1+4", {}),
        slow_if(True, "crash:p0@1+4", {"check_quorum": False, "pre_vote": False}),
        slow_if(True, "crash:p0@1+4", {"reads": "lease"}),
        slow_if(True, "crash:p0@1+4,disk=lose", {"snapshot_every": 4}),
        slow_if(True, "partition:p0>replicas@1+4", {"thrifty": True}),
        slow_if(True, "partition:replicas>p0@1+4", {"reads": "index", "witnesses": (1,), "learners": (4,)}),
    ],
)
@each_protocol
def test_the_preferred_leader_returns_after_its_probation(protocol: str, fault: str, options: dict[str, Any]) -> None:
    world = run(protocol, [fault], 13, preferred_leaders=(0,), **options)
    assert len(leaders(world)) == 3 and 8 <= times(world, 0)[1] < 11
    assert longest_wait(world, 7.8) < 0.6


@pytest.mark.slow
@each_protocol
def test_leadership_goes_straight_to_the_first_healthy_replica_of_the_list(protocol: str) -> None:
    assert leaders(run(protocol, [], 6, preferred_leaders=(4, 1))) == [0, 4]
    assert leaders(run(protocol, ["crash:p4@0.1+6"], 11, preferred_leaders=(4, 1))) == [0, 1, 4]


@pytest.mark.parametrize(
    "fault",
    slow_except(
        [
            "flapping:p4|replicas@0.5+14,period=2 s",
            "partition:p4>p0@0.5+14",
            "partition:p0>p4@0.5+14",
            "partition:p1,p2,p3>p4@0.5+14",
            "partition:p4>p1,p2,p3@0.5+14",
            "slow-link:p4|p1,p2,p3@0.5+14,delay=1500 ms",
            "crash:p4@0.5+0.05,every=2 s",
            "slow-fsync:p4@0.5+14,delay=700 ms",
            "stalling-disk:p4@0.5+14",
        ],
        "partition:p4>p0@0.5+14",
        "slow-fsync:p4@0.5+14,delay=700 ms",
    ),
)
@pytest.mark.parametrize("protocol", slow_except(["raft", "multi-paxos"], "raft"))
def test_an_unhealthy_preferred_replica_is_not_tried(protocol: str, fault: str) -> None:
    world = run(protocol, [fault], 12, preferred_leaders=(4,), rate=10)
    only_the_leader_is_cut = fault.startswith(("partition:p4>p0@", "partition:p0>p4@"))  # so p1 serves more sites
    assert leaders(world) == ([0, 1] if only_the_leader_is_cut else [0])
    assert not any(machine.replica.succession.attempts for machine in world.machines)  # type: ignore[attr-defined]


@pytest.mark.parametrize("protocol", ["raft", "multi-paxos"])
@pytest.mark.parametrize(
    ("faults", "options"),
    [(["slow-link:p0,p1,p4|p2,p3@0+9,delay=1500 ms"], {}), slow_if(True, [], {"heartbeat_ms": 20.0})],
)
def test_rehearsals_may_overlap(protocol: str, faults: list[str], options: dict[str, Any]) -> None:
    assert leaders(run(protocol, faults, 4, preferred_leaders=(4,), rate=2, **options)) == [0, 4]


@pytest.mark.slow
@each_protocol
def test_the_probation_doubles_if_the_preferred_leader_fails_again(protocol: str) -> None:
    """It crashes whenever anyone is elected, so different leaders make the attempts."""
    crashes = "crash:p4@1+2.5,when=leader elected,after=300 ms,times=20"
    elected = times(run(protocol, [crashes], 70, preferred_leaders=(4,), rate=1), 4)
    gaps = [later - earlier for earlier, later in pairwise(elected)]
    assert len(gaps) == 3 and all(0 < gap - probation < 8 for gap, probation in zip(gaps, (6, 12, 24), strict=True))


@pytest.mark.slow
@each_protocol
def test_a_jumping_clock_does_not_shorten_the_probation(protocol: str) -> None:
    world = run(protocol, ["clock-skew:p0@1+5,offset=100 s"], 5, preferred_leaders=(4,))
    assert 3 <= times(world, 4)[0] < 4.5


@each_protocol
def test_a_rolling_upgrade_stops_no_leader(protocol: str) -> None:
    """The operator takes 5 s, longer than a probation, to stop each replica."""
    steps = [step for r in range(3) for step in (f"hand-over:p{r}@{1 + 7 * r}", f"crash:p{r}@{6 + 7 * r}+1")]
    world = run(protocol, steps, 22, 3, preferred_leaders=(0, 1), rate=3)
    for stopped, at in enumerate((6, 13, 20)):
        assert [leader for ns, leader in world.elections if ns < at * SECOND_NS][-1] != stopped
    assert leaders(world)[:2] == [0, 1] and leaders(world)[-1] == 0


@pytest.mark.slow
@each_protocol
def test_leadership_returns_in_the_end_to_a_replica_that_is_not_stopped(protocol: str) -> None:
    world = run(protocol, ["hand-over:leader@1"], 36, preferred_leaders=(0, 3), rate=1)
    assert leaders(world) == [0, 3, 0] and 34 <= times(world, 0)[1] < 35


@pytest.mark.slow
def test_a_preferred_replica_leads_only_while_it_is_a_member() -> None:
    changes = ["change-members:leader@5,members=p0+p1+p4", "change-members:leader@11,members=p0+p1+p2"]
    world = run("raft", changes, 17, first_members=3, preferred_leaders=(4,), witnesses=(1,), learners=(3,))
    assert len(leaders(world)) == 3 and 1 not in leaders(world)
    assert 8 <= times(world, 4)[0] < 9.5
