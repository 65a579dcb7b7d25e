"""A proposer gives way if the others would do clearly better without it, and only then."""

import pytest
from checking_helpers import diagonal, slow_except, slow_if
from health_runs import ALL, FIVE, LEADER_BASED, THREE, A, B, C, D, E, Run
from raft_network import RaftNetwork

from consensus_bench.contract import Context
from consensus_bench.protocols.common.health import LeaderHealth, Report
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.simulation.world import World

slow = pytest.mark.slow


# --- a bad leader -----------------------------------------------------------------------------------------------------

BAD_PROPOSER = {
    "cpu": f"slow-cpu:{A}@1,factor=1,delay=30 ms",
    "disk": f"slow-fsync:{A}@1,factor=1,delay=100 ms",
    "outgoing links": f"slow-link:{A}>{B},{C}@1,delay=400 ms",
    "incoming links": f"slow-link:{B},{C}>{A}@1,delay=400 ms",
}


@pytest.mark.parametrize(
    ("protocol", "fault"),
    diagonal(LEADER_BASED, [*BAD_PROPOSER.values(), f"partition:{A}>{C}@1", f"partition:{C}>{A}@1"]),
)
def test_a_bad_leader_is_replaced_once(protocol, fault):
    run = Run(protocol, fault)
    assert run.leaders == [A, B]
    assert run.worst_ms(B, C) < 150


@slow
@pytest.mark.parametrize("protocol", LEADER_BASED)
def test_a_cpu_that_keeps_up_with_heartbeats_but_not_with_the_load_is_replaced(protocol):
    run = Run(protocol, f"slow-cpu:{A}@1,factor=1,delay=5 ms", rate=100, duration=7.5)
    assert run.leaders == [A, B]
    assert run.worst_ms(B, C) < 150


@slow
@pytest.mark.parametrize("protocol", LEADER_BASED)
@pytest.mark.parametrize(
    "options", [{"thrifty": True}, {"batch_size": 8}, {"reads": "lease"}, {"snapshot_every": 10}], ids=str
)
def test_the_rule_works_with_other_options(protocol, options):
    assert Run(protocol, BAD_PROPOSER["outgoing links"], options=options, duration=7).leaders == [A, B]


@pytest.mark.parametrize(
    "limit",
    [
        {"max_inflight": 1},
        slow_if(True, {"max_inflight": 2, "max_append_entries": 16, "commit_notice_ms": 50}),
        slow_if(True, {"window": 5}),
    ],
    ids=str,
)
def test_a_raft_leader_gives_way_although_flow_control_holds_back_entries(limit):
    fault = f"slow-cpu:{A}@1,factor=1,delay=7 ms"
    run = Run("raft", fault, sites=FIVE, options=limit, rate=25, duration=5)
    assert run.leaders == [A, B]
    assert run.worst_ms(B, C, D, E, since=4) < 300


def test_a_raft_leader_gives_way_however_long_its_backlog_is():
    run = Run("raft", BAD_PROPOSER["incoming links"], options={"window": 5}, size=65536, duration=7)
    assert run.leaders == [A, B]
    assert run.world.elections[1][0] < 7e9


@slow
@pytest.mark.parametrize("seed", [1, 2, 3, 4])
def test_the_successor_of_a_raft_leader_wins_although_a_voter_was_sent_entries_in_probes(seed):
    faults = f"slow-link:{B}>{A}@1,delay=400 ms", f"slow-link:{C}>{A}@1,delay=1800 ms"
    run = Run("raft", *faults, options={"max_inflight": 1}, rate=40, duration=6.5, seed=seed)
    assert run.leaders == [A, B]
    assert run.world.elections[1][0] < 6.5e9


def test_the_successor_of_a_raft_leader_gets_the_vote_of_a_replica_under_repair():
    faults = BAD_PROPOSER["incoming links"], f"crash:{C}@3+0.1,disk=lose"
    run = Run("raft", *faults, options={"window": 5}, rate=60, duration=9)
    assert run.leaders == [A, B]
    assert run.world.elections[1][0] < 9e9


def test_a_raft_leader_gives_way_only_to_a_follower_that_will_have_all_committed_entries():
    faults = f"slow-link:{B}>{A}@1,delay=600 ms", f"slow-link:{C}>{A}@1,delay=200 ms", f"crash:{C}@5.4+0.05,disk=lose"
    run = Run("raft", *faults, options={"window": 5}, size=200_000, duration=9)
    assert run.leaders == [A, B]


@slow
@pytest.mark.parametrize(
    ("slow_sites", "roles", "successor"),
    [((B, C, E), {"sites": FIVE}, D), ((B, C), {"sites": FIVE[:4], "learners": [D]}, B)],
    ids=["voter", "learner"],
)
def test_a_follower_that_is_far_ahead_does_not_delay_a_raft_leaders_resignation(slow_sites, roles, successor):
    fault = f"slow-link:{','.join(slow_sites)}>{A}@1,delay=400 ms"
    run = Run("raft", fault, options={"window": 5}, size=65536, rate=60, duration=7, **roles)
    assert run.leaders == [A, successor]
    assert run.world.elections[1][0] < 7e9


@pytest.mark.parametrize("is_streaming", [False, True])
def test_a_raft_leader_does_not_give_way_to_a_follower_that_is_receiving_a_snapshot(monkeypatch, is_streaming):
    monkeypatch.setattr(LeaderHealth, "should_give_way", lambda *_: True)
    monkeypatch.setattr(Context, "snapshot_in_flight", lambda *_: is_streaming)
    network = RaftNetwork()
    network.elect(0)
    network.world.in_flight.append((1, 0, Report((0, 0, 0), 0)))
    network.exchange()
    assert network.leaders() == [0 if is_streaming else 1]


@pytest.mark.parametrize("seed", [1, 2, 3])
def test_the_successor_of_a_raft_leader_that_writes_before_it_sends_wins(seed):
    options = {"max_inflight": 2, "max_append_entries": 16, "commit_notice_ms": 50, "write_before_send": True}
    fault = f"slow-fsync:{A}@1,factor=1,delay=300 ms"
    run = Run("raft", fault, sites=FIVE, options=options, duration=4, seed=seed)
    assert run.leaders == [A, B]
    assert run.world.elections[1][0] < 3.5e9  # sooner than an election timeout after the resignation


@slow
@pytest.mark.parametrize("protocol", LEADER_BASED)
@pytest.mark.parametrize("fault", [f"partition:{A}>{D}@1", f"slow-link:{A}>{D}@1,delay=400 ms"])
def test_a_learner_counts_like_any_site(protocol, fault):
    run = Run(protocol, fault, sites=FIVE[:4], learners=[D])
    assert run.leaders == [A, B]
    assert run.worst_ms(D) < 150


@pytest.mark.parametrize("protocol", LEADER_BASED)
@pytest.mark.parametrize("fault", [BAD_PROPOSER["disk"], slow_if(True, f"stalling-disk:{A}@1")])
def test_a_leader_without_writes_probes_its_disk(protocol, fault):
    assert Run(protocol, fault, read_percent=100, read_by="lease", client_sites=[B]).leaders == [A, B]


@pytest.mark.parametrize("protocol", LEADER_BASED)
def test_further_successors_are_checked_if_the_nearest_would_be_worse(protocol):
    run = Run(protocol, f"slow-fsync:{A}@1,factor=1,delay=300 ms", f"partition:{B}>{D}@1", sites=FIVE, rate=10)
    assert run.leaders in ([A, C], [A, E])


@slow
@pytest.mark.parametrize("protocol", LEADER_BASED)
def test_a_leader_resigns_before_its_cpu_queue_holds_back_the_resignation(protocol):
    run = Run(protocol, BAD_PROPOSER["cpu"], sites=FIVE, options={"thrifty": True}, rate=10)
    assert len(run.leaders) == 2 and run.world.elections[1][0] < 5e9


@slow
@pytest.mark.parametrize("protocol", LEADER_BASED)
def test_a_faster_cpu_is_found_although_the_nearest_successors_are_slow_too(protocol):
    run = Run(protocol, f"slow-cpu:{A},{B},{D}@1,factor=1,delay=20 ms", sites=FIVE, rate=10, duration=15)
    assert run.leaders in ([A, C], [A, E])


@slow
@pytest.mark.parametrize("protocol", LEADER_BASED)
@pytest.mark.parametrize(
    "load",
    [{"rate": 100, "duration": 14}, {"clients": 10, "duration": 36}],
    ids=["growing queue", "steady queue"],
)
def test_a_saturated_leader_notices_that_its_peers_have_become_faster(protocol, load):
    faults = f"slow-cpu:{A}@1,factor=1,delay=5 ms", f"slow-cpu:{B},{C}@1+4,factor=1,delay=5 ms"
    assert Run(protocol, *faults, **load).leaders == [A, B]


@pytest.mark.parametrize("protocol", LEADER_BASED)
def test_a_slow_disk_need_not_outweigh_the_distance_to_a_site_that_would_lead(protocol):
    sites = ("sa-east-1", "af-south-1", "ap-east-2")
    run = Run(protocol, f"slow-fsync:{sites[0]}@1,factor=1,delay=300 ms", sites=sites, leader=sites[0], rate=10)
    assert len(run.leaders) == 2


@pytest.mark.parametrize(
    ("faults", "leaders"),
    [
        ([f"partition:{A}|{D}@3"], [A]),
        ([f"partition:{B},{C}|{D}@3", f"slow-fsync:{A}@3,factor=1,delay=200 ms"], [A, B]),
    ],
    ids=["deposes no leader", "vetoes no successor"],
)
def test_a_removed_raft_server_does_not_count(faults, leaders):
    shrink = f"change-members:leader@1,members={A}+{B}+{C}"
    assert Run("raft", shrink, *faults, sites=FIVE, client_sites=list(THREE), duration=12, rate=10).leaders == leaders


@pytest.mark.slow
@pytest.mark.parametrize("protocol", LEADER_BASED)
def test_the_only_fast_disk_is_the_better_leader_although_its_quorum_is_slow(protocol):
    fault = f"slow-fsync:{A},{B}@1,factor=1,delay=300 ms"
    moved, stayed = Run(protocol, fault, duration=10), Run(protocol, fault, options={"transfer_on_step_down": False})
    assert (moved.leaders, stayed.leaders) == ([A, C], [A])
    assert moved.worst_ms(*THREE, since=7) < 0.75 * stayed.worst_ms(*THREE)


@pytest.mark.parametrize(
    ("protocol", "options"),
    [
        ("raft", {"check_quorum": False}),
        ("multi-paxos", {"check_quorum": False}),
        ("multi-paxos", {"transfer_on_step_down": False}),
        ("raft-etcd", {}),
    ],
)
def test_the_rule_can_be_off(protocol, options):
    assert Run(protocol, BAD_PROPOSER["disk"], options=options, duration=5).leaders == [A]


@pytest.mark.slow
@pytest.mark.parametrize("protocol", LEADER_BASED)
@pytest.mark.parametrize(("delay_ms", "leaders"), [(100, [A]), (400, [A, C])])
def test_the_ends_of_one_slow_link_do_not_take_turns(protocol, delay_ms, leaders):
    assert Run(protocol, f"slow-link:{A}>{B}@1,delay={delay_ms} ms").leaders == leaders


@pytest.mark.parametrize("protocol", LEADER_BASED)
def test_a_clock_that_steps_back_does_not_hide_a_silent_replica(protocol):
    assert Run(protocol, f"partition:{A}>{C}@1", f"clock-skew:{A}@1.8,offset=-60 s").leaders == [A, B]


# --- nobody would do better -------------------------------------------------------------------------------------------

NOT_THE_PROPOSER = {
    "all disks": ["slow-fsync:all@1,factor=1,delay=300 ms"],
    "all links": ["slow-link:all@1,delay=300 ms"],
    "all CPUs": ["slow-cpu:all@1,factor=1,delay=10 ms"],
    "a follower is down": [f"crash:{C}@1"],
    "no quorum without it": [f"crash:{C}@1", BAD_PROPOSER["disk"]],
    "a short slowdown": [f"slow-fsync:{A}@1+0.6,factor=1,delay=300 ms"],
    "clock steps": [f"clock-skew:{A}@1+2,offset=5 s", f"clock-skew:{B}@2+2,offset=-5 s"],
}


@pytest.mark.parametrize(("protocol", "case"), diagonal(ALL, list(NOT_THE_PROPOSER)))
def test_a_proposer_stays_if_nobody_would_do_better(protocol, case):
    run = Run(protocol, *NOT_THE_PROPOSER[case], duration=6, rate=10, client_sites=[A, B], record=True)
    if protocol == "epaxos":
        assert run.aside == [] and "Delegate" not in {each.kind for each in run.recorder.messages}
    else:
        assert run.leaders == [A]


@pytest.mark.parametrize("protocol", ALL)
@pytest.mark.parametrize(("slow_s", "gives_way"), [(1.6, False), (3.5, True)])
def test_a_disk_must_be_slow_in_several_probes(protocol, slow_s, gives_way):
    run = Run(protocol, f"slow-fsync:{A}@1+{slow_s},factor=1,delay=400 ms", duration=4.5, rate=10)
    assert (run.aside == [A] if protocol == "epaxos" else run.leaders != [A]) == gives_way


@slow
def test_a_few_unlucky_writes_of_identical_disks_depose_no_leader():
    profile = {"fsync_percentiles_ms": {"p50": 5, "p90": 200, "p99": 600, "max": 900}}
    settings = {"version": 5, "protocols": ["multi-paxos"], "leader": A, "seed": 1, "no_sweeps": True, "warmup": 1}
    [run] = plan(prepare(make_scenario(settings | {"duration": 45, "rate": 10, "profile": profile})))
    world = World(run.settings)
    world.run()
    assert len(world.elections) == 1


@pytest.mark.parametrize("protocol", ALL)
def test_only_epaxos_gives_way_to_a_peer_that_cannot_reach_one_replica(protocol):
    faults = f"partition:{B}|{C}@0.5", f"partition:{D}|{E}@0.5", f"slow-fsync:{A}@1,factor=1,delay=400 ms"
    run = Run(protocol, *faults, sites=FIVE, duration=6.5, rate=5)
    assert (run.aside if protocol == "epaxos" else run.leaders) == [A]


@pytest.mark.parametrize("protocol", slow_except(LEADER_BASED, "raft"))
@pytest.mark.parametrize(
    "fault", [f"slow-fsync:{B}@1,factor=1,delay=800 ms", slow_if(True, f"slow-cpu:{B}@1,factor=1,delay=50 ms")]
)
def test_a_slow_follower_does_not_depose_the_leader(protocol, fault):
    assert Run(protocol, fault, duration=6).leaders == [A]


@slow
@pytest.mark.parametrize("protocol", ALL)
@pytest.mark.parametrize(
    ("profile", "size"),
    [
        ({"receive_us": 300.0, "send_us": 300.0}, 16),
        ({"receive_us": 300.0, "send_us": 300.0, "backlog_ms": 0.0}, 16),
        ({"bandwidth_mbps": 10.0}, 10_000),
        ({"link_mbps": 5.0}, 10_000),
    ],
    ids=str,
)
def test_a_saturated_proposer_stays(protocol, profile, size):
    profile = {"base": "m5-large"} | profile
    run = Run(protocol, profile=profile, size=size, clients=60 if size > 16 else 300, client_sites=[A], duration=6)
    assert run.worst_ms(A, since=2) > 250
    if protocol == "epaxos":
        assert run.aside == []
    else:
        assert run.leaders == [A]


@slow
@pytest.mark.parametrize("protocol", LEADER_BASED)
def test_a_saturated_leader_stops_probing_once_it_knows_that_no_cpu_is_faster(protocol):
    run = Run(protocol, profile={"base": "m5-large", "receive_us": 5000.0}, clients=20, duration=5, record=True)
    assert sum(each.kind == "Measure" for each in run.recorder.messages) <= 4


@slow
@pytest.mark.parametrize("protocol", LEADER_BASED)
def test_heavy_jitter_on_all_links_deposes_no_leader(protocol):
    assert Run(protocol, sites=FIVE, jitter="lognormal:1.0", duration=60, rate=5).leaders == [A]


@pytest.mark.parametrize("protocol", ALL)
def test_a_healthy_cluster_sends_no_probes(protocol):
    run = Run(protocol, sites=FIVE, leader=E, conflict=0, duration=3, record=True)
    kinds = {each.kind for each in run.recorder.messages}
    assert kinds and kinds.isdisjoint({"Measure", "Ping"})


# --- preferred leaders ------------------------------------------------------------------------------------------------


@slow
@pytest.mark.parametrize("protocol", LEADER_BASED)
@pytest.mark.parametrize("fault", [*BAD_PROPOSER.values(), f"partition:{A}>{C}@1", f"partition:{C}>{A}@1"])
def test_a_bad_preferred_leader_does_not_take_over(protocol, fault):
    assert Run(protocol, fault, leader=B, preferred_leaders=[A], duration=6).leaders == [B]


@pytest.mark.parametrize("protocol", LEADER_BASED)
def test_the_disk_of_a_preferred_leader_is_tested_even_without_writes(protocol):
    fault = f"slow-fsync:{A}@0.5,factor=1,delay=900 ms"
    assert Run(protocol, fault, leader=B, preferred_leaders=[A], read_percent=100, read_by="lease").leaders == [B]


@pytest.mark.slow
@pytest.mark.parametrize("protocol", LEADER_BASED)
@pytest.mark.parametrize("case", ["a follower is down", "all disks"])
def test_a_preferred_leader_need_only_be_as_good_as_the_leader(protocol, case):
    [fault] = NOT_THE_PROPOSER[case]
    fault = fault.replace("300 ms", "50 ms")
    assert Run(protocol, fault, leader=B, preferred_leaders=[A], client_sites=[A, B]).leaders == [B, A]


@pytest.mark.parametrize("protocol", LEADER_BASED)
def test_a_preferred_leader_returns_only_once_it_is_healthy(protocol):
    run = Run(protocol, f"slow-fsync:{A}@1+8,factor=1,delay=200 ms", preferred_leaders=[A], duration=14, rate=10)
    assert run.leaders == [A, B, A]
    assert run.world.elections[-1][0] > 9e9


# --- EPaxos -----------------------------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize(
    "options", [{}, *(pytest.param(each, marks=slow) for each in ({"rules": "sosp13"}, {"batch_size": 8}))], ids=str
)
@pytest.mark.parametrize(
    "fault",
    [
        f"partition:{A}>{C},{D},{E}@1",
        pytest.param(f"partition:{A}>{D},{E}@1", marks=slow),
        pytest.param(f"slow-fsync:{A}@1,factor=1,delay=800 ms", marks=slow),
        pytest.param(f"stalling-disk:{A}@1", marks=slow),
        pytest.param(f"slow-link:{A}>{C},{D},{E}@1,delay=600 ms", marks=slow),
    ],
)
def test_a_bad_epaxos_replica_delegates_its_requests(fault, options):
    run = Run("epaxos", fault, sites=FIVE, options=options, duration=10, conflict=100, rate=10)
    assert run.aside == [A]
    assert run.worst_ms(*FIVE, since=8.5) < 450


@slow
def test_an_epaxos_replica_that_hears_and_reaches_different_peers_stands_aside():
    run = Run("epaxos", f"partition:{A}>{B},{C}@1", f"partition:{D},{E}>{A}@1", sites=FIVE, duration=10, rate=10)
    assert run.aside == [A]


@pytest.mark.slow
def test_an_epaxos_replica_leaves_a_delegate_that_stands_aside_too():
    faults = f"slow-fsync:{A}@1,factor=1,delay=800 ms", f"slow-fsync:{D}@5,factor=1,delay=200 ms"
    run = Run("epaxos", *faults, sites=FIVE, duration=12, rate=10, client_timeout=3000)
    assert run.aside == [A, D]
    assert run.worst_ms(*FIVE, since=9) < 450


@slow
@pytest.mark.parametrize("cut_at", [1, 6])
def test_a_slow_epaxos_replica_stands_aside_although_only_it_reaches_another_bad_one(cut_at):
    faults = f"slow-fsync:{A}@1,factor=1,delay=800 ms", f"partition:{B}>{C},{D},{E}@{cut_at}"
    run = Run("epaxos", *faults, sites=FIVE, duration=14, rate=10, client_sites=[A, C, D, E], client_timeout=3000)
    assert A in run.aside
    assert run.worst_ms(A, C, D, E, since=11.5) < 450


@slow
def test_no_epaxos_replica_stands_aside_for_a_peer_that_it_cannot_reach():
    ring = [f"partition:{a}>{b}@0.5" for a, b in zip(FIVE, (*FIVE[1:], A), strict=True)]
    run = Run("epaxos", *ring, sites=FIVE, duration=12, rate=10, conflict=0, record=True)
    assert not any(each.kind == "Delegate" for each in run.recorder.messages)
    assert run.worst_ms(*FIVE, since=4) < 450


@slow
def test_an_epaxos_replica_takes_back_the_requests_of_a_delegate_that_has_crashed():
    faults = f"slow-fsync:{A}@1,factor=1,delay=800 ms", f"crash:{B}@7"
    run = Run("epaxos", *faults, sites=FIVE, duration=10, rate=10, client_sites=[A], conflict=0, record=True)
    assert len({each.to for each in run.recorder.messages if each.kind == "Delegate"}) == 2
    assert run.worst_ms(A, since=6) < 3000


def lagging_and_aside(*faults, **settings):
    """A link of C carries 60 values per second. C sends its delegate 45, and is offered 90."""
    sites = [f"{A}{zone}" for zone in "abc"]
    load = {"rate": 135, "size": 280_000, "conflict": 2, "duration": 24, "client_timeout": 3000}
    slow_link = f"slow-link:{sites[2]}@0,delay=100 ms"
    profile = {"tcp_window_kb": 3370}
    return Run("epaxos", slow_link, *faults, sites=sites, leader=sites[0], profile=profile, **load | settings)


@slow
@pytest.mark.xslow
def test_an_epaxos_replica_that_lags_does_not_repeat_the_requests_that_it_has_delegated():
    run = lagging_and_aside(record=True)
    late = [each for each in run.recorder.messages if each.kind == "Delegate" and each.leave_ns > 14e9]
    assert run.aside == run.sites[2:] and run.world.must_keep_up() == [0, 1]
    assert len(late) == pytest.approx(45 * 10, rel=0.15)
    assert run.worst_ms(*run.sites, since=14) < 1500


@slow
@pytest.mark.parametrize("snapshot_every", [0, 200])
@pytest.mark.parametrize(
    "fault",
    [
        f"crash:{A}c@10+1",
        f"crash:{A}c@10+1,disk=lose",
        f"crash:{A}a@10+1",
        f"crash:{A}b@10+1",
        f"partition:{A}c>{A}a,{A}b@10+0.5",
        f"partition:{A}a,{A}b>{A}c@10+0.5",
        f"dropping-link:{A}c@10+2,rate=0.05",
        f"clock-skew:{A}c@10,offset=-500 ms",
    ],
)
def test_every_request_of_a_lagging_epaxos_replica_is_answered_after_a_further_fault(fault, snapshot_every):
    run = lagging_and_aside(fault, duration=16, options={"snapshot_every": snapshot_every})
    assert run.worst_ms(*run.sites, since=0) < 15_000


@slow
@pytest.mark.parametrize("loss", [f"dropping-link:{A}>{B}@7+3,rate=0.3", f"crash:{B}@7+0.2"])
@pytest.mark.parametrize("options", [{}, {"snapshot_every": 20}, {"batch_size": 8}], ids=str)
def test_an_epaxos_replica_repeats_a_request_that_its_delegate_has_missed(loss, options):
    """The client would retry only after 30 s."""
    run = Run("epaxos", f"slow-fsync:{A}@1,factor=1,delay=500 ms", loss, options=options, duration=12, rate=15)
    assert run.aside == [A]
    assert run.worst_ms(A) < 1000


def test_an_epaxos_replica_proposes_again_after_the_fault():
    run = Run("epaxos", f"slow-fsync:{A}@1+5,factor=1,delay=500 ms", duration=12, rate=10, record=True)
    assert any(each.kind == "Delegate" for each in run.recorder.messages)
    assert run.aside == []


@slow
def test_a_fixed_fast_quorum_avoids_a_replica_whose_heartbeats_are_late_too():
    fault = f"slow-cpu:{A}@1,factor=1,delay=80 ms"
    run = Run("epaxos", fault, sites=FIVE, options={"rules": "sosp13"}, rate=40, conflict=0, client_sites=list(FIVE))
    assert run.worst_ms(B, C, D, E) < 300
