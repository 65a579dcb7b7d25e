"""Settings for etcd, Consul and CockroachDB stay within each system's constraints."""

import re

from hypothesis import given, settings
from hypothesis import strategies as st

from consensus_bench.experiments.placement.system_settings import system_settings
from consensus_bench.experiments.placement.timeouts import Timeouts


def settings_for(heartbeat_ms, ratio=10):
    return system_settings(Timeouts(heartbeat_ms, (ratio * heartbeat_ms, 2 * ratio * heartbeat_ms)), heartbeat_ms)


def numbers(system):
    return [int(number) for number in re.findall(r"\d+", " ".join(system.lines))]


def test_nearby_regions():
    etcd, consul, cockroach = settings_for(21)
    assert etcd.lines == ["--heartbeat-interval=21 --election-timeout=210 --pre-vote=true"]
    assert consul.lines == ["performance { raft_multiplier = 1 }"]
    assert numbers(cockroach) == [500, 1, 3]
    assert etcd.warnings == consul.warnings == cockroach.warnings == []


def test_distant_regions_need_a_longer_lease_and_exceed_consuls_rtt_limit():
    found = settings_for(310)
    assert [numbers(system) for system in found] == [[310, 3100], [4], [500, 1, 7, 8]]
    assert [len(system.warnings) for system in found] == [0, 1, 0]


def test_timeouts_above_a_limit_are_capped_with_a_warning():
    found = settings_for(6000)
    assert [system.election_timeout_ms for system in found] == [48_000, 10_000, 60_000]
    assert [len(system.warnings) for system in found] == [1, 2, 1]


@settings(derandomize=True, deadline=None)
@given(st.floats(0.1, 100_000), st.floats(1.5, 30))
def test_settings_are_always_valid(heartbeat_ms, ratio):
    etcd, consul, cockroach = found = settings_for(heartbeat_ms, ratio)
    heartbeat, election = numbers(etcd)
    assert 0 < 5 * heartbeat <= election <= 50_000 and election % heartbeat == 0
    assert 1 <= numbers(consul)[0] <= 10
    tick, heartbeat_ticks, election_ticks, lease_s = [*numbers(cockroach), 6][:4]
    assert 0 < heartbeat_ticks < election_ticks and 2 * tick * election_ticks < 1000 * lease_s
    assert all(system.election_timeout_ms >= ratio * heartbeat_ms or system.warnings for system in found)


def test_cockroachdb_advice_covers_leader_leases():
    (near,), (far,) = (settings_for(rtt_ms)[2].notes for rtt_ms in (150, 310))
    assert "v25.2" in near and "SUPPORT_DURATION" not in near
    assert "COCKROACH_STORE_LIVENESS_SUPPORT_DURATION=3500ms" in far
