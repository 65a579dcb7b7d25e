"""At an offered load of twice their capacity, Raft and Multi-Paxos sustain their goodput without a leader change."""

import pytest
from checking_helpers import slow_except
from fault_worlds import loaded

from consensus_bench.measure.execution import run_and_check
from consensus_bench.simulation.profiles import Profile
from consensus_bench.simulation.workload import Workload

CPU = Profile(name="cpu", source="test", receive_us=2000.0, backlog_ms=50.0)
NETWORK = Profile(name="network", source="test", bandwidth_mbps=32.0, backlog_ms=50.0)
SIZE = 10_000


def goodput(protocol, profile, options, rate):
    world = loaded(protocol, profile=profile, options=options, workload=Workload(rate=rate, size=SIZE), duration_s=3)
    result = run_and_check(world)
    table = result.operations
    assert [check for check in result.checks if check.verdict == "violated"] == []
    assert len(world.elections) == 1
    response_ns = table.answered_ns
    return ((response_ns >= 1e9) & (response_ns < 3e9)).sum() / 2


@pytest.mark.parametrize("protocol", ["raft", "multi-paxos"])
@pytest.mark.parametrize(
    ("profile", "options", "capacity"),
    [
        # 500 messages/s minus heartbeat replies; each command costs a request and four replies
        (CPU, {}, (500 - 40) / 5),
        # also minus probe replies; each command costs a request and two replies
        (CPU, {"thrifty": True}, (500 - 80) / 3),
        (NETWORK, {}, 100),  # four copies of each value
        (NETWORK, {"batch_size": 100}, 100),
        (NETWORK, {"thrifty": True}, 100),
    ],
)
@pytest.mark.slow
def test_goodput_at_twice_the_capacity(protocol, profile, options, capacity):
    assert goodput(protocol, profile, options, 2 * capacity) == pytest.approx(capacity, rel=0.2)


@pytest.mark.parametrize("protocol", slow_except(["raft", "multi-paxos"], "raft"))
def test_batching_raises_goodput_above_the_leaders_message_rate_limit(protocol):
    assert goodput(protocol, CPU, {"batch_size": 100}, 700) > 550
