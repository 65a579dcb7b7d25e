"""The health rule of a leader that its fsyncs block, crossed with other faults and options."""

import pytest
from health_runs import FIVE, A, B, C, D, Run

BLOCKED = {"sync_blocks_leader": True, "election_timeout_ms": [1000, 2000]}
SLOW_DISK = f"slow-fsync:{A}@0.5,factor=1,delay=450ms"


@pytest.mark.parametrize(
    ("faults", "options"),
    [
        ([], {"reads": "lease"}),
        ([], {"preferred_leaders": [0]}),
        ([f"clock-skew:{A}@1.5,offset=-30s"], {}),
        ([f"crash:{C}@0.6+0.5,disk=lose"], {"snapshot_every": 5}),
        ([f"partition:{C}>{A}@1+1"], {}),
    ],
)
def test_a_blocked_leader_gives_way_once(faults, options):
    run = Run("raft", SLOW_DISK, *faults, options=BLOCKED | options, duration=8, rate=5)
    assert run.leaders == [A, B] and run.worst_ms(B, C) < 200


def test_a_blocked_leader_gives_way_to_a_new_member():
    change = f"change-members:leader@0.6,members={A}+{C}+{D}"
    run = Run("raft", SLOW_DISK, change, sites=FIVE, options=BLOCKED | {"first_members": 3}, duration=9, rate=3)
    assert run.leaders == [A, D] and run.worst_ms(C, D, since=8) < 200


@pytest.mark.parametrize("fault", [f"stalling-disk:{A}@1+0.85,every=2", f"pause:{A}@1+0.8,every=2"])
def test_separate_stalls_do_not_add_up_to_a_slow_disk(fault):
    assert Run("raft", fault, options=BLOCKED, duration=8, rate=5).leaders == [A]
