"""CheckQuorum and PreVote in Multi-Paxos."""

from collections.abc import Callable
from typing import Any

import multi_paxos_mutants as mutants
import pytest
from fault_worlds import loaded
from paxos_network import PLAIN, Network, put, violated

from consensus_bench.checking.random_runs import run_seeds
from consensus_bench.contract import LOST, Cluster, PropertyViolated
from consensus_bench.contract.context import ANSWER, BROADCAST_UNSYNCED, SEND
from consensus_bench.contract.steps import Deliver, Request, Start, Timer, step
from consensus_bench.protocols.multi_paxos import MultiPaxos, MultiPaxosOptions
from consensus_bench.protocols.multi_paxos.core import Accepted, Heartbeat, Prepare, Promise
from consensus_bench.protocols.multi_paxos.elections import PreVote, PreVoteReply
from consensus_bench.protocols.multi_paxos.transfer import Alive, Durable, Resigned

MS = 1_000_000
A = put(1, client=1)


def new_leader(size: int = 5, **options: Any) -> MultiPaxos:
    """Replica 0, which leads at ballot (1, 0)."""
    paxos = MultiPaxos(0, Cluster(size, first_leader=0), MultiPaxosOptions(**options))
    step(paxos, Start())
    for source in range(paxos.phase1_quorum):
        step(paxos, Deliver(source, Promise((1, 0), ())))
    return paxos


def run_heartbeats(paxos: MultiPaxos, times: int, *responders: int) -> list[Any]:
    """Run heartbeats that the given replicas and the leader's disk acknowledge. Return the effects of the last."""
    effects = []
    for _ in range(times):
        effects = step(paxos, Timer("heartbeat"))
        step(paxos, Deliver(0, Durable((1, 0), 1)))
        for source in responders:
            step(paxos, Deliver(source, Alive((1, 0))))
    return effects


@pytest.mark.parametrize(("phase2", "needed"), [(0, 2), (2, 1), (4, 3)])
def test_a_phase_2_quorum_must_respond_within_an_election_timeout(phase2: int, needed: int) -> None:
    quorums = {"phase1_quorum": 6 - phase2, "phase2_quorum": phase2} if phase2 else {}
    for responses in (needed, needed - 1):
        paxos = new_leader(**quorums)
        run_heartbeats(paxos, 1, 1, 2, 3, 4)
        run_heartbeats(paxos, 10, *range(1, 1 + responses))
        assert paxos.role == "leader", "heartbeats are 100 ms apart, the shortest timeout is 1 s"
        effects = run_heartbeats(paxos, 1, *range(1, 1 + responses))
        assert (paxos.role == "leader") == (responses == needed)
        resigned = [b for _, _, b in effects if type(b) is Resigned]
        assert resigned == ([] if responses == needed else [Resigned((1, 0), 1)]), "a successor is asked immediately"
        paxos.check()


def test_replicas_outside_the_phase_1_quorum_get_a_full_timeout() -> None:
    """The phase-2 quorum can include distant replicas that had not yet responded when the leader was elected."""
    paxos = new_leader(phase1_quorum=2, phase2_quorum=4, heartbeat_ms=300.0)
    run_heartbeats(paxos, 4)
    assert paxos.role == "leader"
    run_heartbeats(paxos, 1)
    assert paxos.role == "follower"


def test_slow_disks_do_not_depose_a_leader() -> None:
    """Queued writes delay Durable and Alive, but Accepted messages keep arriving."""
    paxos = new_leader(3)
    step(paxos, Request(A))
    for _ in range(15):
        step(paxos, Timer("heartbeat"))
        step(paxos, Deliver(0, Accepted((1, 0), 1)))
        step(paxos, Deliver(1, Accepted((1, 0), 1)))
    assert paxos.role == "leader"


def test_followers_acknowledge_heartbeats_only_with_check_quorum() -> None:
    for enabled in (False, True):
        paxos = MultiPaxos(1, Cluster(3), MultiPaxosOptions(check_quorum=enabled))
        effects = step(paxos, Deliver(0, Heartbeat((1, 0), 1)))
        assert ((SEND, 0, Alive((1, 0))) in effects) == enabled


def test_a_former_leader_needs_a_new_ballot() -> None:
    paxos = new_leader(pre_vote=False)
    run_heartbeats(paxos, 11)
    for source in range(5):
        assert not [effect for effect in step(paxos, Deliver(source, Promise((1, 0), ()))) if effect[0] == ANSWER]
    assert paxos.role == "follower"
    effects = step(paxos, Timer("election"))
    assert [b.ballot for tag, _, b in effects if tag <= BROADCAST_UNSYNCED and type(b) is Prepare] == [(2, 0)]


def role_when_partitioned(protocol: str) -> str:
    """Return the role of the first leader, p0, after a partition of 2.4 s."""
    roles = []
    faults = ["partition:p0|replicas@0.5+3"]
    world = loaded(protocol, faults, client_timeout_ms=700.0, duration_s=3.0)
    timeout = world.env.timeout(2_900_000_000)
    timeout.callbacks.append(lambda event: roles.append(world.machines[0].replica.role))
    world.run()
    world.verifier.finish()
    return roles[0]


@pytest.mark.slow
def test_a_partitioned_leader_steps_down() -> None:
    assert role_when_partitioned("multi-paxos") != "leader"
    for mutant in (mutants.LeadsWithoutAQuorum, mutants.CheckQuorumCountsStaleResponses):
        assert role_when_partitioned(f"multi_paxos_mutants:{mutant.__name__}") == "leader"


# --- pre-votes --------------------------------------------------------------------------------------------------------


def test_a_pre_vote_precedes_the_campaign_and_raises_the_ballot() -> None:
    paxos = MultiPaxos(1, Cluster(5), MultiPaxosOptions())
    effects = step(paxos, Timer("election"))
    assert [b for _, _, b in effects if b == PreVote()] == [PreVote()]
    assert paxos.promised == (0, 0)
    assert not [b for _, _, b in step(paxos, Deliver(2, PreVoteReply((7, 3)))) if type(b) is Prepare]
    effects = step(paxos, Deliver(3, PreVoteReply((2, 2))))
    assert [b.ballot for _, _, b in effects if type(b) is Prepare] == [(8, 1)]
    assert not step(paxos, Deliver(4, PreVoteReply((2, 2)))), "a late pre-vote starts no second campaign"


def test_no_pre_vote_is_granted_within_the_minimum_timeout() -> None:
    paxos = MultiPaxos(1, Cluster(3), MultiPaxosOptions())
    step(paxos, Deliver(0, Heartbeat((1, 0), 1)), clock_ns=50 * MS)
    assert not step(paxos, Deliver(2, PreVote()), clock_ns=1049 * MS)
    assert step(paxos, Deliver(2, PreVote()), clock_ns=1050 * MS)
    assert not step(new_leader(), Deliver(2, PreVote()), clock_ns=9000 * MS), "a leader grants no pre-vote"


def test_a_leader_preempted_by_a_failed_candidate_is_reelected() -> None:
    """Replica 2 campaigns while partitioned. Its higher ballot later deposes leader 0, which is re-elected at once."""
    network = Network(MultiPaxos, first_leader=0, pre_vote=True, check_quorum=True)
    network.exchange()
    network.world.in_flight.append((0, 2, Resigned((1, 0), 1)))
    network.deliver(0, 2, Resigned)
    network.exchange(among=(0, 1))
    assert (network.replica(0).role, network.replica(2).promised) == ("leader", (2, 2))
    network.fire(0, "heartbeat")
    network.exchange()
    assert [network.replica(me).leader for me in range(3)] == [0, 0, 0]
    assert network.replica(0).promised == (3, 0), "no election timer has fired"


def test_a_preempted_leader_does_not_disrupt_its_successor() -> None:
    network = Network(MultiPaxos, first_leader=0, pre_vote=True, check_quorum=True)
    network.exchange()
    for me in (1, 2):
        network.fire(me, "election")
    network.exchange(among=(1, 2))
    leader = network.replica(1).leader
    assert leader in (1, 2)
    network.fire(0, "heartbeat")
    network.exchange()
    network.fire(leader, "heartbeat")
    network.exchange()
    assert [network.replica(me).leader for me in range(3)] == [leader] * 3


# --- schedules that kill mutants --------------------------------------------------------------------------------------


def stalled_leader_disk(protocol: type[Any]) -> None:
    """The disk of leader 0 stalls. The others choose A, but the response waits for the disk."""
    network = Network(protocol, first_leader=0, pre_vote=True, check_quorum=True, respond_on_quorum=False)
    network.exchange()
    network.stalled_disks.add(0)
    network.submit(0, A)
    network.exchange()
    assert network.responses == []
    for _ in range(12):
        if network.replica(0).role == "leader":
            network.fire(0, "heartbeat")
            network.exchange()
    if network.replica(0).role == "leader" or [command for _, command in network.responses] != [A]:
        raise PropertyViolated("progress", f"0 is {network.replica(0).role}, responses {network.responses}")


def follower_misses_heartbeats(protocol: type[Any]) -> None:
    """Replica 2 receives no heartbeats and times out repeatedly. It must not depose the healthy leader 0."""
    network = Network(protocol, first_leader=0, pre_vote=True, check_quorum=True)
    network.exchange()
    for _ in range(3):
        if network.replica(2).role != "leader":
            network.fire(2, "election")
            network.exchange()
    if network.replica(0).role != "leader" or network.replica(0).promised != (1, 0):
        raise PropertyViolated("leader stability", f"0 has promised {network.replica(0).promised}")


@pytest.mark.parametrize(
    ("schedule", "mutant"),
    [
        (stalled_leader_disk, mutants.LeadsWithStalledDisk),
        (stalled_leader_disk, mutants.OmitsPredecessorResponses),
        (follower_misses_heartbeats, mutants.GrantsPreVoteDespiteLeader),
    ],
)
def test_a_schedule_breaks_the_mutant_and_not_the_protocol(schedule: Callable[[Any], None], mutant: Any) -> None:
    assert violated(schedule, MultiPaxos) is None
    assert violated(schedule, mutant) is not None


@pytest.mark.parametrize("settings", [{}, {"reads": "lease"}, {"epochs": True}])
@pytest.mark.slow
def test_random_schedules(settings: dict[str, Any]) -> None:
    summary = run_seeds("multi-paxos", range(25), settings=settings)
    assert summary.messages["Resigned"] > 0
    assert summary.messages["PreVoteReply"] > 0


@pytest.mark.slow
def test_disabled_options_send_no_messages() -> None:
    kinds = {kind.__name__ for kind in MultiPaxos.messages}
    seen = run_seeds("multi-paxos", range(6), settings=PLAIN).messages
    others = {"Alive", "Durable", "Resigned", "PreVote", "PreVoteReply", "Outdated", "Install"}
    assert set(seen) <= kinds - others - {"Extend", "Extended", "ReadQuery", "ReadReply", "Fill"}


@pytest.mark.parametrize(("lost", "role"), [(False, "leader"), (True, "follower")])
def test_a_replica_that_cannot_vote_does_not_count_for_check_quorum(lost: bool, role: str) -> None:
    network = Network(MultiPaxos, 3, 0, check_quorum=True)
    network.exchange()
    network.world.crash(1)
    if lost:
        network.world.damage(1, LOST)
    network.world.restart(1)
    for _ in range(network.replica(0).transfer.election_timeout_heartbeats + 1):
        network.fire(0, "heartbeat")
        network.exchange(among=(0, 1))
    assert network.replica(0).role == role
