"""A second fault does not undo the way in which a protocol copes with the first."""

from types import SimpleNamespace

import pytest
from fault_worlds import latencies_ms, loaded

from consensus_bench.contract import Cluster
from consensus_bench.measure.execution import run_and_check
from consensus_bench.protocols.common.health import LeaderHealth
from consensus_bench.protocols.common.peers import MAX_PENALTY_NS, PeerRanking, ProbeReply
from consensus_bench.protocols.common.steady_clock import SteadyClock
from consensus_bench.protocols.epaxos.delegation import Delegation
from consensus_bench.simulation.workload import Workload

slow = pytest.mark.slow
TICK_NS = 100_000_000


def checked(protocol, faults, rate=15.0, **changes):
    settings = {"workload": Workload(rate=rate, conflict=10.0), "client_timeout_ms": 10_000.0}
    world = loaded(protocol, faults, **settings | changes)
    result = run_and_check(world)
    assert {check.verdict for check in result.checks} == {"holds"}
    return world


# --- a slow disk in an election ---------------------------------------------------------------------------------------


@pytest.mark.parametrize("disk", ["slow-fsync:p1@0.5,factor=1,delay=2 s", "stalling-disk:p1@0.5+5"])
@pytest.mark.parametrize("protocol", ["raft", "raft-etcd"])
def test_a_candidate_with_a_slow_disk_does_not_stop_the_next_campaign(protocol, disk):
    """p1 times out first and p2 next. p3 and p4 only vote."""
    timeouts_ms = (1000, 2000, 1000, 1010, 1400, 1410, 1000, 500_000, 1000, 500_000)
    options = {"replica_timeouts_ms": timeouts_ms, "tick_timeouts": False, "whole_ticks": False}
    world = checked(protocol, [disk, "crash:p0@1"], rate=0.01, options=options, duration_s=4.0)
    at_ns, leader = world.elections[1]
    assert leader == 2
    assert at_ns < 2.7e9


# --- a delegate that loses requests -----------------------------------------------------------------------------------

SLOW_DISK = "slow-fsync:p0@0.5,factor=1,delay=250 ms"


@pytest.mark.parametrize(
    "loss",
    [
        "crash:p1@4+0.5",
        *[pytest.param(loss, marks=slow) for loss in ("crash:p1@4+0.5,disk=lose", "dropping-link:p0>p1@4+1,rate=0.5")],
    ],
)
def test_epaxos_repeats_the_requests_that_its_delegate_lost(loss):
    world = checked("epaxos", [SLOW_DISK, loss], rate=30.0, duration_s=5.0)
    assert 800 < max(latencies_ms(world, 0, since_s=3.9)) < 4000


@slow
def test_a_cut_link_holds_the_requests_to_a_delegate_until_it_heals():
    world = checked("epaxos", [SLOW_DISK, "partition:p0>p1@4+0.5"], rate=30.0, duration_s=5.0)
    assert 500 < max(latencies_ms(world, 0, since_s=3.9)) < 600


@slow
@pytest.mark.interpreted
def test_epaxos_repeats_a_request_ever_more_rarely(monkeypatch):
    times = {}
    pass_on = Delegation.pass_on

    def lose(self, ctx, command):
        times.setdefault(command, []).append(ctx.clock_ns)
        pass_on(self, SimpleNamespace(send_unsynced=lambda to, message: None), command)

    monkeypatch.setattr(Delegation, "pass_on", lose)
    loaded("epaxos", [SLOW_DISK], workload=Workload(rate=10.0), duration_s=12.0, client_timeout_ms=20_000.0).run()
    first, *later = max(times.values(), key=len)
    assert [round((at_ns - first) / 8e8) for at_ns in later[:4]] == [1, 2, 4, 8]


@slow
@pytest.mark.parametrize("protocol", ["atlas", "mencius"])
def test_the_other_protocols_repeat_forwarded_requests_too(protocol):
    """p0 reaches only p1, which restarts."""
    world = checked(protocol, ["partition:p0|p2,p3,p4@0.5", "crash:p1@4+0.5"], duration_s=6.0)
    assert 400 < max(latencies_ms(world, 0, since_s=3.9)) < 4000


# --- a clock that steps back ------------------------------------------------------------------------------------------


def test_the_steady_clock_skips_backward_steps():
    clock = SteadyClock()
    readings = [clock.now_ns(SimpleNamespace(clock_ns=time)) for time in (10, 20, -70, -65, 40)]
    assert readings == [10, 20, 20, 25, 130]


@pytest.mark.parametrize("step_s", [1.0, pytest.param(3.0, marks=slow)])
def test_atlas_avoids_an_unreachable_peer_after_a_step(step_s):
    """p0 hears only p1, so it must keep letting p1 coordinate."""
    faults = ["partition:p2,p3,p4>p0@1", f"clock-skew:p0@{step_s + 0.05},offset=-20 s"]
    world = checked("atlas", faults, duration_s=4.0)
    assert max(latencies_ms(world, 0, since_s=3.1)) < 1000
    assert world.machines[0].replica.deputy == 1


def test_thrifty_quorums_avoid_a_silent_peer_after_a_step():
    ranking = PeerRanking(0, Cluster(3))
    ctx = SimpleNamespace(keeping_up=lambda peers, probe: peers, broadcast_unsynced=lambda peers, probe: None)
    for tick in range(40):
        ctx.clock_ns = (tick if tick < 5 else tick - 200) * TICK_NS
        ranking.probe(ctx)
        ranking.on_reply(ctx, 2, ProbeReply(ctx.clock_ns))
    assert ranking.penalty_ns == [0, MAX_PENALTY_NS, 0]


def test_a_leader_times_an_unacknowledged_command_from_the_step(monkeypatch):
    waited = []
    monkeypatch.setattr(LeaderHealth, "record", lambda self, ctx, replica, time_ns: waited.append(time_ns))
    health = LeaderHealth(0, Cluster(2), 10, TICK_NS)
    for tick in (300, 0, 1, 2):
        health.time_commands(SimpleNamespace(clock_ns=tick * TICK_NS), 7, [7, 0])
    assert waited[-2:] == [TICK_NS, 2 * TICK_NS]
