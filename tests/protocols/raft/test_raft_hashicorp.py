"""The options that make Raft behave as hashicorp/raft does, alone and together with faults."""

import numpy as np
import pytest
from paxos_network import put
from raft_network import MS, RaftNetwork

from consensus_bench.checking.random_runs import run_seeds
from consensus_bench.contract import Command, ConfigError
from consensus_bench.measure.execution import run_and_check
from consensus_bench.protocols.common.flow_control import CHUNK_BYTES
from consensus_bench.protocols.common.peers import Probe
from consensus_bench.protocols.raft import Raft
from consensus_bench.protocols.raft.core import Appended, AppendEntries, Conflict
from consensus_bench.protocols.raft.hashicorp import RaftHashicorp
from consensus_bench.protocols.raft.inflights import CommitNotice, Noticed
from consensus_bench.protocols.raft.pre_vote import PreVote
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.simulation.world import World

SURVIVORS = (1, 2)


def elected(protocol=RaftHashicorp, **options):
    network = RaftNetwork(protocol, 3, 0, **options)
    network.exchange()
    return network


def suspect(network, me, among=SURVIVORS):
    """Let a follower's silence last until its next poll."""
    network.now_ns += 1000 * MS
    network.fire(me, "election")
    network.fire(me, "poll")
    network.exchange(among)


def sizes(network, to=1):
    return [len(message.entries) for _, receiver, message in network.in_flight(AppendEntries) if receiver == to]


def test_only_a_poll_after_a_whole_silence_suspects_the_leader():
    network = elected()
    network.fire(1, "poll")
    network.fire(1, "election")
    assert network.replica(1).leader == 0
    network.fire(0, "heartbeat")
    network.exchange()
    network.fire(1, "poll")
    assert network.replica(1).leader == 0
    suspect(network, 1)
    assert (network.replica(1).leader, network.replica(1).role) == (None, "pre-candidate")


def test_a_follower_whose_silent_leader_is_cleared_by_a_higher_term_still_campaigns():
    network = elected(Raft, polled_timeouts=True, pre_vote=False, check_quorum=False)
    network.submit(0, put(1))
    network.exchange(among=(0, 1))
    network.fire(1, "election")
    suspect(network, 2)  # its log is too short
    network.fire(1, "poll")
    assert (network.replica(1).current_term, network.replica(1).role) == (2, "follower")
    network.elect(1, among=SURVIVORS)
    assert network.replica(1).role == "leader"


@pytest.mark.parametrize("pre_vote", [True, False])
@pytest.mark.parametrize(("sticky", "leaders"), [(True, []), (False, [1])])
def test_a_sticky_follower_waits_for_its_own_timeout(sticky, leaders, pre_vote):
    network = elected(sticky_leader=sticky, pre_vote=pre_vote)
    network.world.crash(0)
    suspect(network, 1)
    assert [me for me in SURVIVORS if network.replica(me).role == "leader"] == leaders
    if sticky and pre_vote:
        suspect(network, 2)
        assert network.replica(2).role == "leader"


@pytest.mark.parametrize(("reads", "leaders"), [("index", [0]), ("lease", [])])
def test_sticky_followers_elect_their_restarted_leader_at_once_unless_they_granted_a_lease(reads, leaders):
    network = elected(reads=reads)
    network.crash(0)
    network.fire(0, "election")
    network.exchange()
    assert network.leaders() == leaders


def test_only_the_first_pre_vote_waits_for_a_connection():
    network = elected()
    suspect(network, 1, among=(1,))  # the attempt to connect is lost
    for kind in (Probe, PreVote):
        network.fire(1, "election")
        assert [to for _, to, _ in network.in_flight(kind) if to == 2] == [2]
        network.exchange(SURVIVORS)


@pytest.mark.parametrize(("heartbeats", "leaders"), [(5, [0]), (6, [])])
def test_the_leader_steps_down_after_half_an_election_timeout(heartbeats, leaders):
    network = elected()
    for _ in range(heartbeats):
        network.fire(0, "heartbeat")
        network.exchange(among=(0,))
    assert network.leaders() == leaders


def test_each_acknowledgement_releases_one_limited_message():
    network = elected(max_append_entries=3)
    network.submit(0, *map(put, range(1, 11)))
    for expected in ([1, 1], [1, 3], [3, 3], [3, 2]):
        assert sizes(network) == expected
        network.deliver(0, 1, AppendEntries)
        network.deliver(1, 0, Appended)
    network.exchange()
    assert network.responses == [(0, put(sequence)) for sequence in range(1, 11)]


@pytest.mark.parametrize("limit", [{"max_inflight": 512}, {"commit_notice_ms": 50}], ids=str)
def test_limited_messages_share_one_chunk_of_catch_up(limit):
    network = elected(Raft, max_append_entries=2, **limit)
    network.submit(0, *[Command(0, sequence, "put", "x", sequence, size=CHUNK_BYTES // 5) for sequence in range(1, 21)])
    network.exchange(among=(0, 2))
    for _ in range(2):
        network.fire(0, "retry")
    network.deliver(0, 1, AppendEntries)
    network.deliver(1, 0, Appended)
    assert sizes(network) == [2, 2, 1]
    network.exchange()
    assert network.terms(1) == network.terms(0)


def test_a_backlog_fills_exactly_the_free_messages():
    network = elected(max_append_entries=2, max_inflight=3)
    network.submit(0, *map(put, range(1, 21)))
    network.exchange(among=(0, 2))
    for _ in range(2):
        network.fire(0, "retry")
    for _ in range(3):
        network.deliver(0, 1, AppendEntries)
        network.deliver(1, 0, Appended)
        assert sizes(network) == [2, 2, 2]


@pytest.mark.parametrize("max_inflight", [0, 2])
def test_a_learner_is_not_told_of_entries_that_wait_for_the_disk(max_inflight):
    network = elected(learners=(2,), reads="local", max_inflight=max_inflight)
    network.submit(0, put(1))
    network.stalled_disks.add(0)
    network.submit(0, put(2))
    network.exchange(keep=Conflict)
    assert (network.replica(0).commit_index, network.in_flight(Conflict)) == (2, [])


@pytest.mark.parametrize("stalled", [{0}, {1, 2}], ids=["leader", "followers"])
@pytest.mark.parametrize(("skips_disk", "leaders"), [(True, [0]), (False, [])])
def test_stalled_disks_commit_nothing_and_need_not_depose_the_leader(stalled, skips_disk, leaders):
    network = elected(heartbeats_skip_disk=skips_disk)
    network.stalled_disks |= stalled
    network.submit(0, put(1))
    network.run_heartbeats(0)
    assert (network.leaders(), network.replica(0).commit_index) == (leaders, 1)


def test_a_batch_is_split_at_the_limit_on_entries():
    network = elected(max_append_entries=3, batch_size=5)
    network.submit(0, *map(put, range(1, 6)))
    assert sizes(network) == [3, 2]


def test_notices_carry_the_commit_index_and_hold_back_entries():
    network = elected()
    for _ in range(2):
        network.fire(0, ("notice", 1))
    network.submit(0, put(1))
    assert (sizes(network), network.replica(1).commit_index) == ([], 0)
    network.deliver(0, 1, CommitNotice)
    network.deliver(1, 0, Noticed)
    assert (sizes(network), network.replica(1).commit_index) == ([1], 1)


def test_lost_notices_are_given_up():
    network = elected()
    for _ in range(2):
        network.fire(0, ("notice", 1))
    network.exchange(among=(0,))
    for replicating in ((2,), (1, 2)):
        network.fire(0, "retry")
        assert network.replica(0).replicating == replicating


@pytest.mark.parametrize(
    "option",
    [
        {"max_append_entries": -1},
        *({"max_backoff_ms": ms} for ms in (-1, 1e-7, 9.9)),
        {"commit_notice_ms": -1},
        {"quorum_timeout_share": 0.0},
    ],
    ids=str,
)
def test_invalid_values_are_rejected(option):
    with pytest.raises(ConfigError, match=next(iter(option))):
        elected(**option)


A, B, C, D, E = SITES = ("us-east-1", "us-east-2", "us-west-2", "ca-central-1", "eu-west-1")
FAULTS = {
    "restart": [f"crash:{A}@1+0.1", f"crash:{B},{C}@1.5+1"],
    "disk loss": [f"crash:{B}@1+0.5,disk=lose", f"crash:{A}@3+1"],
    "deaf leader": [f"partition:{B},{C},{D},{E}>{A}@1+3"],
    "mute leader": [f"partition:{A}>{B},{C},{D}@1+3"],
    "clock steps": [f"clock-skew:{B},{C}@0.9+3,offset=-60 s", f"clock-skew:{D}@1+3,offset=60 s", f"crash:{A}@1+3"],
    "membership": [f"change-members:leader@1,members={B}+{C}+{D}", f"crash:{B}@2+2"],
    "corrupt records": [f"corrupt-record:{A},{B}@0.99,records=3,which=newest", f"crash:{A},{B},{C}@1+0.5"],
    "stalled disks": [f"stalling-disk:{A}@1+1", f"stalling-disk:{B},{C},{D}@2.5+1.5", f"crash:{A},{B}@3.5+0.5"],
    "loss": ["dropping-link:all@1+3,rate=0.2", f"pause:{A}@2+2"],
}
FEATURES = {
    "plain": {},
    "snapshots": {"snapshot_every": 5, "max_append_entries": 3, "batch_size": 4, "broadcast_commit": True},
    "leases": {"reads": "lease", "follower_reads": True},
    "roles": {"witnesses": [4], "preferred_leaders": [2]},
}
CROSSED = [
    (fault, feature) for fault in FAULTS for feature in FEATURES if (fault, feature) != ("clock steps", "leases")
]


@pytest.mark.slow
@pytest.mark.parametrize(("fault", "feature"), CROSSED)
def test_every_request_is_answered_safely_despite_faults(fault, feature):
    options = {"heartbeat_ms": 40, "election_timeout_ms": [400, 800], "retry_ms": 300, **FEATURES[feature]}
    scenario = {"version": 4, "protocols": ["raft-hashicorp"], "sites": list(SITES), "leader": A, "no_sweeps": True}
    scenario |= {"faults": FAULTS[fault], "duration": 7, "rate": 20, "read_percent": 40, "client_timeout": 500}
    [run] = plan(prepare(make_scenario(scenario | {"seed": 1, "client_sites": [B, C], "options": {"*": options}})))
    result = run_and_check(World(run.settings))
    table = result.operations
    assert [check.property for check in result.checks if check.verdict == "violated"] == []
    due, answered = table.due_ns, table.answered_ns
    assert (answered > due).all() and np.median((answered - due)[due > 6e9]) < 300 * MS


@pytest.mark.slow
@pytest.mark.parametrize("options", [{"snapshot_every": 3, "max_append_entries": 1}, {"thrifty": True}], ids=str)
def test_random_schedules(options):
    """``run_seeds`` raises on a violation."""
    assert run_seeds("raft-hashicorp", range(15), size=3, settings=options).executions > 0
