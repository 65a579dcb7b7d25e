"""A lost disk gives Raft and Multi-Paxos the same result, and a repair that only our EPaxos lacks decides nothing."""

from types import SimpleNamespace

import pandas as pd
import pytest
from fault_worlds import loaded

import consensus_bench
from consensus_bench.report.topics.repairs import sender_notes
from consensus_bench.simulation.faults.effects import BLOCKED_REPAIR, is_blocked_repair
from consensus_bench.simulation.workload import Workload

FIVE = ["Virginia", "Oregon", "Dublin", "Ohio", "Montreal"]
LOST = "crash:p4@1+0.5,disk=lose"


def finished(protocol: str, *faults: str):
    world = loaded(protocol, faults, workload=Workload(rate=4.0), duration_s=5.0, state_bytes=5 << 20)
    world.run()
    return world


@pytest.mark.parametrize("protocol", ["raft", "multi-paxos"])
@pytest.mark.parametrize(
    ("faults", "repairs"),
    [
        ((LOST, "crash:p3@0.5"), 1),
        (("crash:p3,p4@1+0.5,disk=lose",), 2),
        pytest.param((LOST, "crash:p3@0.5", "partition:p4|p2@0.5"), 1, marks=pytest.mark.slow),
        pytest.param(("crash:leader@1+0.5,disk=lose", "crash:p3@0.5"), 1, marks=pytest.mark.slow),
        pytest.param((LOST, "crash:p2,p3@0.5"), 0, marks=pytest.mark.slow),
    ],
    ids=["one down", "two empty", "one down and a cut link", "the leader", "no quorum"],
)
def test_a_disk_is_repaired_if_the_intact_voters_can_commit(protocol, faults, repairs):
    world = finished(protocol, *faults)
    assert world.facts["repaired"] == repairs
    assert not is_blocked_repair(world.diagnosis.cause)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("faults", "is_blocked"),
    [
        ((LOST,), False),
        ((LOST, "crash:p3@0.5"), True),
        ((LOST, "crash:p3@0.5+3"), True),
        ((LOST, "crash:p2,p3@0.5"), False),
    ],
    ids=["all up", "one down", "one down for a while", "no quorum"],
)
def test_epaxos_is_blocked_only_if_a_quorum_is_intact(faults, is_blocked):
    assert is_blocked_repair(finished("epaxos", *faults).diagnosis.cause) == is_blocked


@pytest.mark.slow
@pytest.mark.xslow
def test_a_blocked_repair_neither_wins_nor_loses_a_failover():
    result = consensus_bench.failover(
        protocols=["raft", "epaxos"], sites=FIVE, faults=["crash:Dublin,disk=lose"], background=["crash:Oregon@0.5"],
        restart_after=1, rate=5, duration=11, runs=3, jobs=1,
    )  # fmt: skip
    whole = result.trials.query("site == 'ALL'")
    assert whole.groupby("protocol")["caught_up"].sum().to_dict() == {"raft": 3, "epaxos": 0}
    assert [each["kind"] for each in result.winners] == ["not ranked"]
    assert BLOCKED_REPAIR in " ".join(str(result).split())


@pytest.mark.slow
@pytest.mark.xslow
def test_a_blocked_repair_neither_wins_nor_loses_a_comparison():
    result = consensus_bench.compare(
        protocols=["raft", "epaxos"], sites=["Virginia:2", "Ohio:2", "Oregon"], leader="Ohio", rate=30, runs=1,
        faults=["crash:Virginia@2+1,disk=lose", "crash:Oregon@6"], duration=14, no_sweeps=True, jobs=1,
    )  # fmt: skip
    assert {each["kind"] for each in result.winners} == {"not ranked"}
    assert BLOCKED_REPAIR in " ".join(str(result).split())


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize(("leader", "is_named"), [("Virginia", False), ("Oregon", True)])
def test_the_senders_are_named_if_the_times_to_catch_up_differ(leader, is_named):
    """Virginia is Dublin's nearest peer."""
    result = consensus_bench.failover(
        protocols=["raft", "multi-paxos"], sites=FIVE[:3], leader=leader, faults=["crash:Dublin,disk=lose"],
        restart_after=1, rate=5, state_size="50MB", duration=10, runs=1, jobs=1,
    )  # fmt: skip
    times = result.trials.query("site == 'ALL'").set_index("protocol")["catch_up_ms"]
    assert (times["raft"] > 1.25 * times["multi-paxos"]) == is_named
    assert ("only the leader sends a copy" in " ".join(str(result).split())) == is_named


@pytest.mark.parametrize(
    ("times_ms", "elections", "notes"),
    [((2200, 140), 1, 1), ((2200, 140), 0, 0), ((2200, 2000), 1, 0), ((300, 120), 1, 0), ((140, 2200), 1, 0)],
    ids=["Raft waits", "no election", "alike", "not shown", "Multi-Paxos waits"],
)
def test_without_a_copy_the_wait_for_a_leader_is_named(times_ms, elections, notes):
    options = {"raft": {"first_members": 0}, "multi-paxos": {"phase1_quorum": 0}}
    manifest = SimpleNamespace(protocols=[*options], options_of=options.get)
    columns = {"protocol": [*options], "catch_up_ms": times_ms, "leader_changes": elections}
    assert len([*sender_notes(pd.DataFrame(columns).assign(copies=0, caught_up=1), manifest)]) == notes
