"""A trial records the time without a quorum, and its repeat the wait for the client timeout."""

import pytest
from msgspec.structs import replace

from consensus_bench.contract import PropertyViolated
from consensus_bench.experiments.failover.trial import trials
from consensus_bench.measure.retry_waits import with_retry_waits
from consensus_bench.measure.trial import run_trial, world_of
from consensus_bench.scenario.failover import prepare_failover
from consensus_bench.simulation.clients import Population
from consensus_bench.simulation.faults.causes import QuorumLog

A, B, C = SITES = ("us-east-1a", "us-east-1b", "us-east-1c")
GIVEN = {"sites": SITES, "leader": A, "seeds": 1, "at": 1.2, "duration": 7, "workload": {"clients": 1, "think_ms": 100}}


def planned(fault, protocol="raft", seeds=(), **changes):
    [trial] = trials(prepare_failover(GIVEN | {"protocols": [protocol], "faults": [fault]} | changes), seeds)
    return trial


def repeated(trial):
    result = run_trial(trial)
    return with_retry_waits(trial, result, lambda: False)


@pytest.mark.parametrize(
    ("fault", "lost_ms"),
    [
        (f"crash:{A}", [0, 0, 0]),
        (f"crash:{B},{C}", [800, 800, 800]),
        ("stalling-disk:all", [800, 800, 800]),
        (f"partition:{C}|*", [0, 0, 800]),
    ],
)
def test_a_site_has_no_quorum_while_the_fault_takes_it_away(fault, lost_ms):
    result = run_trial(planned(fault, restart_after=0.8, duration=4))
    assert [*result.impact.no_quorum_ms.values()] == pytest.approx(lost_ms, abs=110)


def test_flapping_links_take_the_quorum_away_only_while_they_are_cut():
    world = world_of(planned("flapping:all,period=1s", restart_after=1.8, duration=4.5))
    quorums = QuorumLog(world, world.injector)
    world.run()
    assert quorums.lost_ns(A, range(world.stop_ns)) == 2 * 500_000_000


def test_a_request_in_flight_at_the_fault_gets_the_short_timeout_too():
    impact = repeated(planned("crash-leader", workload={"clients": 1}, local_rtt_ms=0.1, zone_rtt_ms=20)).impact
    assert impact.retry_wait_ms[A] == pytest.approx(3000 - impact.elect_ms, abs=30)


@pytest.mark.parametrize(("timeout_ms", "short_ms"), [(1500, 200), (300, 100)])
def test_a_leaderless_site_saves_the_difference_of_the_timeouts(timeout_ms, short_ms):
    impact = repeated(planned("crash-leader", "epaxos", client_timeout_ms=timeout_ms)).impact
    assert impact.retry_wait_ms == {A: pytest.approx(timeout_ms - short_ms, abs=5)}


def test_no_site_recovers_before_the_same_election():
    impact = repeated(planned("crash-leader")).impact
    for site in SITES:
        end_ms = (impact.gaps_ns[site][1] - impact.fault_ns) / 1e6 - impact.retry_wait_ms[site]
        assert end_ms == pytest.approx(impact.elect_ms, abs=15)


@pytest.mark.parametrize(("route", "sites"), [("nearest", ()), ("leader", SITES)])
def test_an_extra_trial_is_repeated_only_if_a_surviving_site_retried(route, sites):
    assert (*repeated(planned("crash-leader", seeds=[2], route=route)).impact.retry_wait_ms,) == sites


def test_a_violation_in_the_repeat_is_the_result_of_the_trial(monkeypatch):
    def violate(*_):
        raise PropertyViolated("agreement", "two values")

    monkeypatch.setattr(Population, "shorten_timeout", violate)
    result = repeated(replace(planned("crash-leader"), settle_s=0.1))
    [check] = result.checks
    assert (result.impact, check.property, check.verdict) == (None, "agreement", "violated")
    assert "200 ms" in check.detail
