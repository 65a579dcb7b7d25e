"""``raft-hashicorp`` backs off from a follower that is down, so the follower catches up late."""

import pytest
from fault_worlds import loaded
from worlds import MS, geography

from consensus_bench.measure.operations import operations_of
from consensus_bench.protocols.raft.backoff import next_call_ns
from consensus_bench.simulation.workload import Workload

SLOWEST_WRITE_S = {3: 0.3, 6: 2.5, 12: 6.8, 15: 3.7, 22: 7.0, 24: 5.1, 26: 3.1, 28: 1.1, 30: 0.02, 32: 7.2}
"""Measured with hashicorp/raft 1.8.0, by the seconds for which one follower was away. The other stopped 2 s later."""


def slowest_write_s(away_s, protocol="raft-hashicorp", fault="crash:p1@1+{},connections=close", think_ms=50, **options):
    faults = [fault.format(away_s), f"crash:p2@{3 + away_s}+12,connections=close"]
    world = loaded(
        protocol, faults, geography=geography([[0, 2, 2], [2, 0, 2], [2, 2, 0]], (0,)), options=options,
        workload=Workload(clients=1, think_ms=think_ms, reads=0.0), duration_s=away_s + 12, client_timeout_ms=30_000.0,
    )  # fmt: skip
    world.run()
    operations = operations_of(world)
    assert (operations.answered_ns > 0).all() and len(world.elections) == 1
    return operations.latency_ns.max() / 1e9


def test_the_sleep_doubles_up_to_its_limit():
    calls_ms = [0]
    for _ in range(14):
        calls_ms.append(next_call_ns(calls_ms[-1] * MS, 10_240 * MS) // MS)
    assert calls_ms[1:] == [10, 20, 40, 80, 160, 320, 640, 1280, 2560, 5120, 10_240, 20_480, 30_720, 40_960]


@pytest.mark.parametrize("away_s", [s if s == 6 else pytest.param(s, marks=pytest.mark.slow) for s in SLOWEST_WRITE_S])
def test_a_rolling_restart_pauses_as_long_as_the_library(away_s):
    """The library also waits up to 100 ms for a new entry before each of its first calls."""
    assert slowest_write_s(away_s) == pytest.approx(SLOWEST_WRITE_S[away_s], abs=0.5)


@pytest.mark.slow
@pytest.mark.parametrize(("protocol", "options"), [("raft-hashicorp", {"max_backoff_ms": 0}), ("raft-etcd", {})])
def test_without_backoff_there_is_no_pause(protocol, options):
    assert slowest_write_s(6, protocol, **options) < 0.05


@pytest.mark.slow
@pytest.mark.parametrize("think_ms", [5, 50, 1000])
def test_a_paused_follower_fails_no_call_and_resumes_at_once(think_ms):
    assert slowest_write_s(6, fault="pause:p1@1+{}", think_ms=think_ms) < 0.05


@pytest.mark.slow
@pytest.mark.parametrize("options", [{"snapshot_every": 20}, {"thrifty": True}, {"check_quorum": False}], ids=str)
@pytest.mark.parametrize("fault", ["crash:p1@1+{}", "partition:p0>p1@1+{}"])
def test_the_call_after_10_s_reaches_a_follower_that_was_silent_for_6(fault, options):
    assert slowest_write_s(6, fault=fault, **options) == pytest.approx(10.24 - 6 - 2, abs=0.3)
