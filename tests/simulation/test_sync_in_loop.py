"""With ``sync_in_loop``, nothing leaves a replica during an fsync."""

import numpy as np
import pytest

from consensus_bench.measure.execution import measure
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.scenario import make_scenario

FSYNC_MS = 50


def measured(workload, options, **settings):
    scenario = {
        "protocols": ["raft-etcd"], "sites": ["us-east-1:3"], "leader": "us-east-1a", "seeds": 1, "warmup": 0.5,
        "duration": 2, "profile": {"fsync_ms": FSYNC_MS, "fsync_cv": 0}, "workload": {"reads": 0.5, **workload},
        "options": {"*": options}, "load_rates": [], "conflict_levels": [], **settings,
    }  # fmt: skip
    return measure(plan(prepare(make_scenario(scenario)))[0])


def fsyncs(workload, options, **settings):
    """Return the mean latencies of the reads and the writes, in fsyncs."""
    by_kind = measured(workload, options, **settings).numbers.by_kind
    return [by_kind[f"{kind}_execute"].mean_ms / FSYNC_MS for kind in ("read", "write")]


def test_on_idle_disks_a_read_takes_no_fsync_and_a_write_one():
    found = fsyncs({"clients": 1, "think_ms": 30}, {}, client_sites=["us-east-1a"])
    assert found == pytest.approx([0, 1], abs=0.06)


@pytest.mark.slow
def test_at_a_busy_leader_each_round_starts_and_ends_with_an_fsync():
    """A round waits for the rest of one fsync. The faster followers reply during the next, whose end it awaits."""
    settings = {
        "profile": {"fsync_ms": 20, "fsync_cv": 0}, "client_sites": ["us-east-1a"], "duration": 1.7,
        "faults": [f"slow-fsync:us-east-1a@0,factor={FSYNC_MS / 20}"],
    }  # fmt: skip
    at_leader = {"follower_reads": False, "one_read_batch": False}
    assert fsyncs({"rate": 200}, at_leader, **settings) == pytest.approx([1.5, 1.5], abs=0.1)
    assert fsyncs({"rate": 200}, at_leader | {"sync_in_loop": False}, **settings)[0] < 0.05


@pytest.mark.slow
@pytest.mark.parametrize(
    "fault",
    [
        "crash:leader@1+0.01",
        "crash:follower@1+0.01",
        "crash:all@1+0.3",
        "crash:follower@1+0.3,disk=lose",
        "failing-fsync:leader@1+0.3",
        "failing-fsync:follower@1+0.3",
        "clock-skew:leader@1,offset=30s",
        "deaf-leader@1+2",
        "change-members:leader@1,members=us-east-1b+us-east-1c",
    ],
)
def test_the_cluster_stays_safe_and_recovers_from_a_fault_while_messages_are_held(fault):
    result = measured(
        {"rate": 100, "conflict": 50}, {"snapshot_every": 20}, faults=[fault], duration=7, client_timeout_ms=1000
    )
    assert {check.verdict for check in result.checks} == {"holds"}
    answered_s = result.operations.answered_ns / 1e9
    assert np.sum((answered_s > 6) & (answered_s < 7)) > 60


BUSY = {"profile": {"fsync_ms": 5, "fsync_cv": 0.5}, "duration": 1.5}


@pytest.mark.slow
def test_a_held_request_is_not_overtaken():
    """A follower forwards a client's writes in their order, so they also execute in it."""
    table = measured({"rate": 300, "reads": 0}, {}, client_sites=["us-east-1b"], **BUSY).operations
    executed_ns = table.executed_ns[np.argsort(table.sent_ns)]
    assert len(executed_ns) > 200
    assert np.all(np.diff(executed_ns) >= 0)


@pytest.mark.slow
def test_one_group_waits_as_long_as_the_plain_protocol():
    grouped = fsyncs({"rate": 400}, {"groups": 1}, protocols=["raft-etcd+groups"], **BUSY)
    assert grouped == pytest.approx(fsyncs({"rate": 400}, {}, **BUSY), rel=0.01)


@pytest.mark.slow
def test_a_relayed_response_waits_for_the_fsync_in_progress():
    """The other two replicas commit at once, so a write takes the rest of one fsync to leave, and one to return."""
    settings = {
        "profile": {"fsync_ms": 0.5, "fsync_cv": 0}, "client_sites": ["us-east-1a", "us-east-1b"],
        "protocols": ["raft"], "faults": [f"slow-fsync:us-east-1b@0,factor={FSYNC_MS / 0.5}"],
    }  # fmt: skip
    table = measured({"rate": 300, "reads": 0}, {"sync_in_loop": True}, **settings).operations
    latency_ms = (table.answered_ns - table.sent_ns) / 1e6
    assert np.mean(latency_ms[table.site == 1]) / FSYNC_MS == pytest.approx(1.5, abs=0.15)
