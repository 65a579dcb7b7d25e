"""The time to catch up agrees with sums by hand, and a trial lasts as long as that needs."""

import math

import pytest
from checking_helpers import slow_except
from msgspec.structs import replace

from consensus_bench.experiments.failover.trial import trials
from consensus_bench.measure import prolonging
from consensus_bench.measure.execution import run_and_check
from consensus_bench.measure.run import Stopped
from consensus_bench.measure.trial import as_prolonged, run_trial, world_of
from consensus_bench.scenario.failover import prepare_failover

PROTOCOLS = ["raft", "multi-paxos", "epaxos"]
LINK_MB_PER_S = 3370 * 1024 / 0.068 / 1e6
"""One TCP window per round trip between Virginia and Dublin."""


def planned(fault, protocol="raft", rate=5, size=16, **more):
    data = {
        "protocols": [protocol],
        "sites": ["Virginia", "Ohio", "Dublin"],
        "leader": "Virginia",
        "client_sites": ["Virginia"],
        "workload": {"rate": rate, "size": size},
        "faults": [fault],
        "seeds": [1],
        "at": 1.5,
        "duration": 6,
        "settle": 1,
    }
    [trial] = trials(prepare_failover(data | more))
    return trial


def impact(*given, **more):
    return run_trial(planned(*given, **more)).impact


@pytest.mark.parametrize("fault", ["crash:Dublin@1.5", "hand-over:leader@1.5"])
def test_there_is_no_time_if_no_replica_returns(fault):
    assert impact(fault).catch_up is None


@pytest.mark.parametrize("protocol", slow_except(PROTOCOLS, "raft"))
@pytest.mark.parametrize("fault", ["crash:Dublin@1.5+2", "crash:Dublin@1.5+2,disk=lose", "partition:Dublin@1.5+2"])
def test_a_short_backlog_takes_a_few_round_trips_and_does_not_prolong_the_trial(fault, protocol):
    found = impact(fault, protocol)
    assert found.catch_up.is_complete
    assert 34 <= found.catch_up.ms <= 1200  # from one message to a retransmission and some round trips
    assert found.duration_s == 6


def test_a_replica_that_missed_nothing_needs_no_time():
    assert impact("clock-skew:Dublin@1.5+2").catch_up[:2] == (0, True)


@pytest.mark.slow
@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_backlog_drains_at_the_links_speed_minus_the_write_rate(protocol):
    """The writes exceed the pace of flow control, so the replica gets all that its link carries."""
    trial = planned("crash:Dublin@1.5+5", protocol, rate=38, size=1_000_000, duration=9)
    outcome = run_trial(trial)
    found = outcome.impact
    caught_up_ns = found.fault_ns + 5e9 + 1e6 * found.catch_up.ms
    due_ns = outcome.operations.due_ns
    written_mb = ((found.fault_ns <= due_ns) & (due_ns < caught_up_ns)).sum()
    assert found.catch_up.ms / 1000 == pytest.approx(written_mb / LINK_MB_PER_S, rel=0.15)
    assert found.catch_up.ms > 10_000
    assert 1 <= found.duration_s - caught_up_ns / 1e9 + 0.1 <= 2.2


@pytest.mark.slow
def test_a_replica_that_stores_new_commands_before_it_can_execute_them_is_not_given_up():
    found = impact("crash:Dublin@1.5+8", "multi-paxos", rate=35, size=1 << 20, duration=12)
    assert found.catch_up.is_complete
    assert found.catch_up.ms > 20_000


@pytest.mark.slow
@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_replica_never_catches_up_if_the_writes_exceed_its_link(protocol):
    found = impact("crash:Dublin@1.5+2", protocol, rate=15, size=4_000_000)
    assert found.catch_up[:2] == (math.inf, False)
    assert found.duration_s < 60


@pytest.mark.parametrize("protocol", slow_except(PROTOCOLS, "raft"))
def test_a_repair_waits_for_a_second_fault_to_end_but_not_for_ever(protocol):
    lost = "crash:Dublin@2+1,disk=lose"
    assert impact(lost, protocol, rate=2, background=["crash:Ohio@1.5"]).catch_up[:2] == (math.inf, False)
    found = impact(lost, protocol, rate=2, background=["crash:Ohio@1.5+30"])
    assert found.fault_ns / 1e9 + 1 + found.catch_up.ms / 1000 == pytest.approx(33, abs=1.5)


@pytest.mark.parametrize("limit", ["settle", "messages"])
def test_a_trial_that_ends_first_gives_a_lower_bound(limit, monkeypatch):
    if limit == "messages":
        monkeypatch.setattr(prolonging, "_MOST_MESSAGES", 1)
    found = impact("crash:Dublin@2+1,disk=lose", background=["crash:Ohio@1.5+30"], settle=int(limit != "settle"))
    assert found.duration_s == 6
    assert found.catch_up[:2] == (round(6000 - found.fault_ns / 1e6 - 1000), False)


def test_a_prolonged_trial_is_the_run_with_that_duration():
    background = ["crash:Ohio@1.5+8", "slow-link:all@1+1,every=2s"]
    trial = planned("crash:Dublin@2+1,disk=lose", background=background)
    outcome = run_trial(trial)
    assert outcome.impact.duration_s > 10
    fixed = run_and_check(world_of(as_prolonged(trial, outcome.impact.duration_s)))
    assert outcome.numbers.faults == fixed.numbers.faults
    assert outcome.operations.answered_ns.tolist() == fixed.operations.answered_ns.tolist()


@pytest.mark.slow
def test_a_prolonged_trial_lets_the_backlog_of_an_outage_drain():
    found = impact("crash:Dublin@2+1,disk=lose", rate=30, size=500_000, background=["crash:Ohio@1.5+15"])
    assert found.duration_s > found.fault_ns / 1e9 + 1 + found.catch_up.ms / 1000 + 1
    assert found.ending.state == "recovered"


@pytest.mark.slow
@pytest.mark.parametrize("protocol", PROTOCOLS)
@pytest.mark.parametrize("workload", [{"rate": 2}, {"rate": 2, "reads": 1.0}], ids=["writes", "reads"])
def test_a_copy_that_outlasts_the_patience_is_awaited(protocol, workload):
    found = impact("crash:Dublin@1.5+1,disk=lose", protocol, state_size=1_200_000_000, workload=workload)
    assert found.catch_up.ms / 1000 == pytest.approx(1200 / LINK_MB_PER_S, rel=0.1)


@pytest.mark.slow
def test_a_copy_that_starts_again_and_again_never_ends():
    partitions = ["partition:Dublin@5+6,every=12s"]
    found = impact("crash:Dublin@1.5+1,disk=lose", state_size="2GB", background=partitions, duration=13)
    assert found.catch_up[:2] == (math.inf, False)
    assert found.duration_s < 60


@pytest.mark.slow
def test_a_replica_that_fills_a_long_gap_after_its_copy_is_not_given_up():
    found = impact("crash:Dublin@1.5+1,disk=lose", "multi-paxos", rate=30, size=1 << 20, state_size="1GB")
    assert found.catch_up.is_complete
    assert found.catch_up.ms > 45_000


def test_clients_get_time_to_recover_after_a_catch_up_just_before_the_end():
    trial = planned("crash:Dublin@2+1,disk=lose", background=["crash:Ohio@1.5+3"], duration=9)
    found = run_trial(trial).impact
    caught_up_s = found.fault_ns / 1e9 + 1 + found.catch_up.ms / 1000
    shorter = replace(trial, settings=replace(trial.settings, duration_s=caught_up_s + 0.001))
    assert run_trial(shorter).impact.duration_s >= caught_up_s + 1


def test_a_prolonged_trial_can_be_interrupted():
    trial = planned("crash:Dublin@2+1,disk=lose", background=["crash:Ohio@1.5+500"])
    calls = iter(range(1000))  # the planned 6 s need a few hundred
    with pytest.raises(Stopped):
        run_trial(trial, lambda: next(calls, None) is None)


def test_the_last_of_endless_returns_does_not_count_as_unfinished():
    trial = planned("crash:Dublin@1.5+1,every=3s")
    fault = replace(trial.settings.faults[0], at="1.99 s")  # the second return is 10 ms before the end
    found = run_trial(replace(trial, settings=replace(trial.settings, faults=(fault,)))).impact
    assert found.catch_up.is_complete
    assert found.duration_s == 6


@pytest.mark.parametrize(("background", "joins"), [([], True), (["crash:Tokyo@0.1"], False)])
def test_a_new_member_has_caught_up_once_it_has_joined(background, joins):
    sites = ["Virginia", "Ohio", "Dublin", "Tokyo"]
    change = "change-members:leader@3,members=Virginia+Ohio+Tokyo"
    outcome = run_trial(planned(change, sites=sites, options={"raft": {"first_members": 3}}, background=background))
    [entry] = [each for each in outcome.numbers.faults if each.kind == "change-members"]
    ms, is_complete, *_ = outcome.impact.catch_up
    assert is_complete is joins
    assert ms == pytest.approx((entry.end_ns - entry.start_ns) / 1e6 if joins else math.inf, abs=20, rel=0.02)


@pytest.mark.slow
def test_a_machine_catches_up_in_all_its_groups():
    found = impact("crash:Dublin@1.5+10", "raft+groups", rate=10, size=1_000_000, duration=13)
    assert 100 / LINK_MB_PER_S * 0.7 < found.catch_up.ms / 1000 < 6


@pytest.mark.slow
def test_a_snapshot_loop_never_ends():
    options = {"raft-hashicorp": {"trailing_entries": 10, "snapshot_interval_ms": 1000}}
    found = impact("crash:Dublin@1.5+1,disk=lose", "raft-hashicorp", state_size="200MB", options=options)
    assert found.catch_up == (math.inf, False, 4, 3)


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize(
    ("protocol", "fault", "copies"),
    [("raft-etcd", "crash:Dublin@2+30", 1), ("raft-hashicorp", "crash:Dublin@2+1,disk=lose", 4)],
)
def test_the_presets_with_4_gb_and_500_writes_per_second(protocol, fault, copies):
    """etcd sends its database after a reboot of 30 s. Consul's copy is outdated whenever it arrives."""
    found = impact(fault, protocol, rate=500, state_size="4GB", duration=35).catch_up
    expected_s = 4 * 2**30 / 1e6 / LINK_MB_PER_S if copies == 1 else math.inf
    assert (found.ms / 1000, found.copies) == (pytest.approx(expected_s, rel=0.05), copies)
