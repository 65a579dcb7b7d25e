"""The options that make Raft react to a stalled disk as etcd does."""

import pytest
from health_runs import A, B, C, Run

from consensus_bench.experiments.failover.trial import trials
from consensus_bench.measure.trial import run_trial
from consensus_bench.scenario.failover import prepare_failover
from consensus_bench.simulation.world import World

MS = 1_000_000


def planned(faults, seeds=1, duration=3.0, workload=None, protocol="raft-etcd", **options):
    """Trials of three members in one region, with an election timeout of 500 ms."""
    data = {
        "protocols": [f"p={protocol}"], "sites": ["us-east-1:3"], "leader": "us-east-1a", "seeds": seeds,
        "workload": {"rate": 40, **(workload or {})}, "election_timeout_ms": [500, 1000], "heartbeat_ms": 50,
        "faults": faults[:1], "background": faults[1:], "warmup": 0.1, "at": 0.3, "duration": duration,
        "options": {"p": options},
    }  # fmt: skip
    return trials(prepare_failover(data))


def impact(trial):
    result = run_trial(trial)
    assert not result.violated
    return result.impact


@pytest.mark.parametrize("workload", [{}, {"reads": 0.5}])
def test_a_stalled_leader_falls_silent_and_is_replaced_by_a_followers_timeout(workload):
    [trial] = planned(["stalling-disk:leader@0.3+1.5"], workload=workload)
    found = impact(trial)
    assert found.leader_changes == 1 and 450 < found.detect_ms < 1100


def test_a_stalled_leader_does_not_check_its_quorum():
    [trial] = planned(["stalling-disk:all@0.3+1.5"])
    found = impact(trial)
    assert (found.detect_ms, found.leader_changes) == (None, 0)
    [trial] = planned(["stalling-disk:all@0.3+1.5"], sync_blocks_leader=False, sync_blocks_follower=False)
    assert impact(trial).detect_ms < 1100


@pytest.mark.parametrize(("blocks", "waiting"), [(True, {"us-east-1b"}), (False, set())])
def test_only_the_clients_of_a_stalled_follower_wait(blocks, waiting):
    options = dict.fromkeys(("sync_blocks_follower", "forward_after_sync", "sync_in_loop"), blocks)
    [trial] = planned(["stalling-disk:us-east-1b@0.3+1.2"], **options)
    found = impact(trial)
    assert {site for site in trial.sites if found.outages[site].longest_wait_ms > 800} == waiting
    assert found.leader_changes == 0


@pytest.mark.parametrize("blocks", [True, False])
def test_a_stalled_leader_serves_no_reads_under_its_lease(blocks):
    options = {"reads": "lease", "sync_blocks_leader": blocks}
    run = Run("raft", f"stalling-disk:{A}@0.5+0.8", options=options, duration=1.5, warmup=0.1, read_percent=60, rate=60)
    answered_ms = run.table.answered_ns / MS
    assert ((answered_ms > 800) & (answered_ms < 1300)).any() != blocks
    assert run.leaders == [A]


def test_short_fsyncs_block_nothing():
    def history(blocks):
        [trial] = planned(
            ["slow-fsync:all@0.3,factor=1,delay=40ms"], sync_blocks_leader=blocks, sync_blocks_follower=blocks
        )
        return run_trial(trial).operations

    assert history(True) == history(False)


def test_timers_run_between_long_fsyncs():
    [trial] = planned(["deaf-leader@0.3", "slow-fsync:all,factor=1,delay=80ms"], duration=5.0)
    assert impact(trial).leader_changes == 1


def test_a_restart_ends_the_block():
    [trial] = planned(["crash:us-east-1a@1+0.2", "stalling-disk:us-east-1a@0.5+1.5"], duration=4.0)
    assert not impact(trial).outages["us-east-1a"].ongoing


def drawn_timeouts(seed, **options):
    """Sample the range of a follower's election timer while one leader lasts."""
    [*_, trial] = planned(["crash-leader@1.5"], seeds=seed, workload={"rate": 5}, **options)
    world, found = World(trial.settings), set()

    def sample():
        while True:
            yield world.env.timeout(100 * MS)
            if world.env.now < 1000 * MS:
                timer = world.machines[1].timers["election"]
                found.add((timer.low_ns / MS, timer.high_ns / MS))

    world.env.process(sample())
    world.run()
    return found


def test_a_follower_keeps_its_number_of_ticks_while_the_leader_lasts():
    drawn = [drawn_timeouts(seed) for seed in (1, 2, 3)]
    assert [len(each) for each in drawn] == [1, 1, 1] and len(set.union(*drawn)) > 1
    assert set.union(*drawn) <= {(low, low + 50) for low in range(450, 950, 50)}
    assert drawn_timeouts(1, timeout_per_term=False) == {(450, 950)}


@pytest.mark.slow
@pytest.mark.parametrize(("stall_s", "low", "high"), [(0.35, 0, 0), (0.65, 0.35, 0.75), (1.3, 1, 1)])
def test_the_share_of_stalls_that_depose_the_leader(stall_s, low, high):
    """The earlier of two timeouts, each from 450 to 950 ms, must expire during the stall."""
    changed = [impact(trial).leader_changes > 0 for trial in planned([f"stalling-disk:leader@0.3+{stall_s}"], 30, 2.5)]
    assert low <= sum(changed) / 30 <= high


BLOCKED = {"sync_blocks_leader": True, "election_timeout_ms": [1000, 2000]}


@pytest.mark.parametrize("fsync_ms", [105, 125, 250, 450, 658, 900])
def test_a_leader_that_every_fsync_blocks_gives_way(fsync_ms):
    run = Run("raft", f"slow-fsync:{A}@0.5,factor=1,delay={fsync_ms}ms", options=BLOCKED, duration=6.5, rate=5)
    assert run.leaders == [A, B] and run.worst_ms(B, C, since=5.6) < 200


@pytest.mark.parametrize("fsync_ms", [150, 333, 610])
def test_timers_run_although_a_message_blocks_the_leader_again_as_each_fsync_ends(fsync_ms):
    options = BLOCKED | {"thrifty": True, "broadcast_commit": True}  # its own acknowledgement completes the quorum
    run = Run("raft", f"slow-fsync:{A}@0.5,factor=1,delay={fsync_ms}ms", options=options, duration=5.5, rate=15)
    assert run.leaders == [A, B]


def test_fsyncs_that_outlast_the_leaders_own_timeout_depose_it_within_six_of_them():
    patient = {"replica_timeouts_ms": [1000, 2000, 3000, 4000, 3000, 4000]}
    run = Run("raft", f"slow-fsync:{A}@0.5,factor=1,delay=1500ms", options=BLOCKED | patient, duration=10.5, rate=3)
    assert run.leaders == [A, B] and run.worst_ms(B, C, since=9.5) < 200


@pytest.mark.parametrize(
    "fault", [f"stalling-disk:{A}@0.5+0.9", f"clock-skew:{A}@1,offset=30s", "slow-fsync:all@0.5,factor=1,delay=450ms"]
)
def test_one_stall_a_clock_step_and_equally_slow_disks_depose_no_blocked_leader(fault):
    assert Run("raft", fault, options=BLOCKED, duration=6.5, rate=5).leaders == [A]
