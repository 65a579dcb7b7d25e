"""Simulated faults get the verdict, the limits and the timeline that their users would give them."""

from math import inf

import pytest

import consensus_bench
from consensus_bench.measure.harm import Harm
from consensus_bench.report.failover.operations import harms_of_operations
from consensus_bench.report.failover.timeline import timeline_of

GIVEN = {"sites": ["Virginia", "Oregon", "Dublin"], "protocols": ["raft", "epaxos"], "rate": 60, "runs": 5, "jobs": 1}
pytestmark = [pytest.mark.slow, pytest.mark.xslow]


@pytest.fixture(scope="module")
def stalled(tmp_path_factory):
    return consensus_bench.failover(**GIVEN, faults=["disk-stall-leader"], out=tmp_path_factory.mktemp("stall"))


def test_a_third_of_the_users_waiting_for_their_timeout_outweighs_a_hand_over(stalled):
    [found] = stalled.winners
    assert found["winners"] == ["raft"]
    assert found["values"]["median"]["epaxos"] == pytest.approx(3000 / 3, rel=0.15)


def test_the_stored_operations_give_the_numbers_of_the_trials(stalled):
    """A folder that lacks these columns gets them that way."""
    keys = ["protocol", "seed", "site"]
    stored = stalled.failover.set_index(keys)[[*Harm._fields]].sort_index()
    computed = harms_of_operations(stalled.run, "disk-stall-leader").set_index(keys)[[*Harm._fields]].sort_index()
    assert computed.to_numpy() == pytest.approx(stored.to_numpy(), rel=0.02, abs=0.01)


@pytest.mark.parametrize(
    ("fault", "expected"), [("slow-fsync:Dublin,factor=20", ["raft"]), ("slow-link:Dublin,delay=30ms", "tie")]
)
def test_a_slow_follower_is_judged_by_the_rise_in_latency(fault, expected, tmp_path):
    [found] = consensus_bench.failover(**GIVEN | {"runs": 3}, faults=[fault], duration=8, out=tmp_path).winners
    assert (found["winners"] or found["kind"]) == expected


def test_orderly_hand_overs_pass_a_limit(tmp_path):
    result = consensus_bench.failover(
        protocols=["raft"], sites=["Virginia", "Ohio", "Frankfurt"], client_sites=["Virginia=4", "Ohio=1"],
        restart_after=5, preferred_leaders=["Virginia", "Ohio"], runs=7, rate=50, limit=["downtime_ms=5000"], jobs=1,
        out=tmp_path,
    )  # fmt: skip
    assert result.failover["leader_changes"].max() == 3
    assert [each.verdict for each in result.limits] == ["passed"]


def test_a_retry_storm_is_down_until_the_end(tmp_path):
    slow = {"receive_us": 260, "send_us": 260, "execute_us": 280}
    result = consensus_bench.failover(
        protocols=["raft"], sites=["Virginia:3"], profile=slow, rate=440, faults=["slow-cpu:leader,factor=5"],
        restart_after=10, duration=30, runs=1, options={"transfer_on_step_down": False}, jobs=1, out=tmp_path,
    )  # fmt: skip
    assert result.scores["downtime_p50_ms"].item() == inf
    assert result.scores["average_downtime_p50_ms"].item() == pytest.approx(
        result.failover["observed_ms"].max(), rel=0.05
    )

    timeline = timeline_of(result.run, result.run.faults[0])
    after_fault = timeline.edges[:-1] > 12
    in_time, answered = (timeline.by_trial("raft", name).mean()[after_fault].mean() for name in ("ops", "all_ops"))
    assert in_time < 1 and answered > 300
