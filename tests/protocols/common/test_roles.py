"""Witnesses, learners and preferred leaders: their options, and schedules that are driven event by event."""

from collections.abc import Callable
from itertools import product
from typing import Any

import multi_paxos_mutants
import pytest
import raft_mutants
from paxos_network import Network, put, violated
from raft_network import MS, A, B

from consensus_bench.contract import LOST, OPERATOR, ChangeMembers, Command, ConfigError, HandOver, PropertyViolated
from consensus_bench.contract.context import NOTE
from consensus_bench.contract.registry import make_options
from consensus_bench.contract.steps import Deliver, step
from consensus_bench.protocols.multi_paxos import MultiPaxos
from consensus_bench.protocols.multi_paxos.transfer import TakeOver
from consensus_bench.protocols.raft import Raft
from consensus_bench.protocols.raft.core import RequestVote
from consensus_bench.protocols.raft.transfer import TimeoutNow

READ = Command(7, 1, "get", "x")
both = pytest.mark.parametrize("protocol", [Raft, MultiPaxos])


class Cluster(Network):
    """Replica 0 has been elected. An election timeout is two heartbeats, so a probation is six."""

    def __init__(self, protocol: Any, size: int = 3, **settings: Any) -> None:
        super().__init__(protocol, size, 0, heartbeat_ms=500.0, **settings)
        self.exchange()
        self.beat(1)

    def leaders(self) -> list[int]:
        return self.world.leaders()

    def beat(self, count: int, among: tuple[int, ...] | None = None, keep: Any = None) -> None:
        for _ in range(count):
            self.now_ns += 500 * MS
            for leader in [leader for leader in self.leaders() if among is None or leader in among]:
                self.fire(leader, "heartbeat")
            self.exchange(among, keep)

    def time_out(self, me: int, among: tuple[int, ...] | None = None, keep: Any = None) -> None:
        self.now_ns += 3000 * MS
        self.fire(me, "election")
        self.exchange(among, keep)

    def refusals(self, me: int, order: Any) -> list[str]:
        return [fact for tag, fact, _ in step(self.replica(me), Deliver(OPERATOR, order)) if tag == NOTE]


@pytest.mark.parametrize(
    ("protocol", "settings", "cause"),
    [
        (Raft, {"witnesses": "3"}, "numbered 0 to 2"),
        (MultiPaxos, {"learners": "-1"}, "numbered 0 to 2"),
        (Raft, {"preferred_leaders": "1,1"}, "twice"),
        (MultiPaxos, {"witnesses": "1", "learners": "1"}, "also in witnesses"),
        (Raft, {"learners": "1", "preferred_leaders": "0,1"}, "also in learners"),
        (MultiPaxos, {"witnesses": "0,1", "learners": "2"}, "at least one replica"),
        (Raft, {"witnesses": "0", "first_members": 1}, "at least one of the first_members"),
        (Raft, {"learners": "1", "first_members": 2}, "makes replica 1 a voter"),
        (MultiPaxos, {"learners": "2", "phase1_quorum": 3}, "from 2 voters"),
    ],
)
def test_impossible_roles_are_rejected(protocol: Any, settings: dict[str, Any], cause: str) -> None:
    with pytest.raises(ConfigError, match=cause):
        make_options(protocol, settings, 3)


@both
@pytest.mark.parametrize(("text", "replicas"), [("2", (2,)), (2, (2,)), ("2,0", (2, 0)), ("", ()), ([1], (1,))])
def test_a_role_takes_any_number_of_replicas(protocol: Any, text: Any, replicas: tuple[int, ...]) -> None:
    assert make_options(protocol, {"witnesses": text}, 3).witnesses == replicas  # type: ignore[attr-defined]


@both
@pytest.mark.parametrize(("role", "word"), [("witnesses", "witness"), ("learners", "learner")])
def test_a_transfer_to_a_replica_that_cannot_lead_is_refused(protocol: Any, role: str, word: str) -> None:
    [refusal] = Cluster(protocol, **{role: (1,)}).refusals(0, HandOver(1))
    assert word in refusal


@both
@pytest.mark.parametrize("role", ["witnesses", "learners"])
def test_a_first_leader_that_cannot_lead_does_not_campaign(protocol: Any, role: str) -> None:
    assert not Network(protocol, 3, 0, **{role: (0,)}).world.in_flight


@pytest.mark.parametrize(("members", "word"), [((0, 1, 3), "learner"), ((2,), "witnesses"), ((0, 1), ""), ((1, 2), "")])
def test_a_membership_change_keeps_the_roles(members: tuple[int, ...], word: str) -> None:
    refusals = Cluster(Raft, 4, witnesses=(2,), learners=(3,)).refusals(0, ChangeMembers(members))
    assert [word in refusal for refusal in refusals] == ([True] if word else [])


@pytest.mark.parametrize(("up", "refused"), [((0, 1, 3, 4), True), ((0, 2, 3, 4), False)])
def test_a_membership_change_keeps_a_responsive_full_voter(up: tuple[int, ...], refused: bool) -> None:
    cluster = Cluster(Raft, 5, witnesses=(3, 4), check_quorum=True)
    cluster.beat(5, up)
    assert bool(cluster.refusals(0, ChangeMembers((2, 3, 4)))) == refused


# --- learners ---------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("protocol", "settings"),
    [
        *((protocol, {"reads": reads}) for protocol in (Raft, MultiPaxos) for reads in ("log", "index", "lease")),
        (Raft, {"thrifty": True}),
        (MultiPaxos, {"thrifty": True}),
        (MultiPaxos, {"reads": "quorum"}),
        (MultiPaxos, {"reads": "index", "phase1_quorum": 1, "phase2_quorum": 3}),
    ],
)
def test_learners_make_no_quorum_with_the_leader(protocol: Any, settings: dict[str, Any]) -> None:
    cluster, side = Cluster(protocol, 5, learners=(1, 2), check_quorum=True, **settings), (0, 1, 2)
    cluster.now_ns += 2000 * MS  # the lease has expired
    cluster.submit(0, A, READ)
    cluster.submit(1, B, Command(8, 1, "get", "x"))
    cluster.beat(5, side)
    assert not cluster.responses and not cluster.leaders()
    for me in side:
        cluster.time_out(me, side)
    assert not cluster.leaders() or settings.get("phase1_quorum") == 1


@both
@pytest.mark.parametrize("thrifty", [False, True])
def test_a_quorum_needs_no_learner(protocol: Any, thrifty: bool) -> None:
    cluster = Cluster(protocol, 5, learners=(1, 2), reads="index", check_quorum=True, thrifty=thrifty)
    cluster.beat(5, (0, 3))
    cluster.submit(0, A, READ)
    cluster.beat(2, (0, 3))
    assert {command for _, command in cluster.responses} == {A, READ}
    cluster.time_out(3, (3,))
    cluster.time_out(4, (3, 4))
    cluster.time_out(3, (3, 4))
    assert 3 in cluster.leaders()


def test_a_raft_learner_does_not_answer_a_candidate() -> None:
    assert not step(Cluster(Raft, learners=(2,)).replica(2), Deliver(1, RequestVote(9, 9, 9, transfer=True)))


@pytest.mark.parametrize(
    ("protocol", "reads"),
    [*product((Raft, MultiPaxos), ("index", "lease", "local")), (MultiPaxos, "quorum")],
)
@pytest.mark.parametrize("follower_reads", [False, True])
def test_a_learner_serves_reads_and_a_witness_does_not(protocol: Any, reads: str, follower_reads: bool) -> None:
    settings = {"reads": reads, "follower_reads": follower_reads, "check_quorum": True}
    cluster = Cluster(protocol, 4, witnesses=(2,), learners=(3,), **settings)
    cluster.submit(3, READ)
    cluster.submit(2, Command(8, 1, "get", "x"))
    cluster.exchange()
    assert {command.client: replica for replica, command in cluster.responses} == {7: 3, 8: 0}


@both
@pytest.mark.parametrize("damage", [LOST, (2,), ("snapshot",)])
def test_a_damaged_learner_relearns_the_log_across_restarts(protocol: Any, damage: Any) -> None:
    cluster = Cluster(protocol, 4, learners=(3,), snapshot_every=4 if damage == ("snapshot",) else 0, reads="local")
    for sequence in range(1, 11):
        cluster.submit(0, put(sequence))
        cluster.beat(1)
    if protocol is MultiPaxos:
        cluster.fire(3, "retry")  # writes the commit index
    cluster.world.crash(3)
    cluster.world.damage(3, damage)
    cluster.world.restart(3)
    cluster.submit(3, READ)
    assert READ not in [command for _, command in cluster.responses]
    cluster.exchange(among=(3,))
    cluster.crash(3)
    cluster.submit(3, READ)
    assert READ not in [command for _, command in cluster.responses]
    for _ in range(3):
        if "ask" in cluster.world.servers[3].timers:
            cluster.fire(3, "ask")
        cluster.beat(1)
    assert cluster.world.servers[3].store == cluster.world.servers[0].store == {"x": 10}
    assert not cluster.world.servers[3].damaged


def test_a_voter_is_repaired_before_any_election_if_replica_0_is_a_learner() -> None:
    network = Network(MultiPaxos, 4, learners=(0,))
    network.world.crash(1)
    network.world.damage(1, LOST)
    network.world.restart(1)
    network.exchange()
    assert not network.replica(1).repair.lost_state


# --- witnesses --------------------------------------------------------------------------------------------------------


def only_the_witness_has_the_log(protocol: Any, **settings: Any) -> Cluster:
    """The leader commits A with witness 2 and fails. Replica 1 times out, and then the witness does, twice."""
    cluster = Cluster(protocol, witnesses=(2,), **settings)
    cluster.submit(0, A)
    cluster.exchange((0, 2))
    cluster.crash(0)
    cluster.time_out(1, (1, 2))
    if not cluster.leaders():
        cluster.time_out(2, (1, 2))
        assert not cluster.leaders()
        cluster.time_out(2, (1, 2))
    return cluster


def witness_hands_over(protocol: Any) -> None:
    cluster = only_the_witness_has_the_log(protocol)
    cluster.submit(1, B)
    cluster.beat(3, (1, 2))
    if cluster.leaders() != [1] or (1, B) not in cluster.responses:
        raise PropertyViolated("leadership", f"leaders {cluster.leaders()}")


@pytest.mark.parametrize(("protocol", "leaders"), [(Raft, [0, 2]), (MultiPaxos, [0, 0])])
def test_a_witness_campaigns_late_in_raft_and_never_in_paxos(protocol: Any, leaders: list[int]) -> None:
    cluster = Cluster(protocol, witnesses=(2,))
    for leader in leaders:
        cluster.time_out(2, keep=TimeoutNow)
        assert cluster.leaders() == [leader]


@pytest.mark.parametrize("reads", ["log", "index", "lease", "local"])
def test_a_leading_witness_keeps_requests_for_its_successor(reads: str) -> None:
    cluster = only_the_witness_has_the_log(Raft, reads=reads, check_quorum=True)
    cluster.submit(2, B, READ)
    cluster.beat(1, (1, 2), keep=TimeoutNow)
    cluster.drop(2, 1, TimeoutNow)
    cluster.fire(2, "transfer")
    cluster.exchange((1, 2))
    assert cluster.leaders() == [2] and not {B, READ} & {command for _, command in cluster.responses}
    cluster.beat(2, (1, 2))
    assert cluster.leaders() == [1] and {(1, B), (1, READ)} <= set(cluster.responses)


def test_a_witness_completes_the_membership_change_that_removes_it() -> None:
    cluster = Cluster(Raft, witnesses=(2,))
    cluster.world.receive((OPERATOR, 0, ChangeMembers((0, 1))))
    cluster.exchange((0, 2))
    cluster.crash(0)
    for _ in range(2):
        cluster.time_out(2)
    cluster.beat(3)
    assert cluster.leaders() in ([0], [1]) and cluster.replica(2).membership.members == (0b011,)


# --- preferred leaders ------------------------------------------------------------------------------------------------


def preferred_leader_takes_over(protocol: Any) -> None:
    cluster = Cluster(protocol, preferred_leaders=(2,))
    cluster.beat(4)
    early = cluster.leaders()
    cluster.beat(3)
    if (early, cluster.leaders()) != ([0], [2]):
        raise PropertyViolated("leadership", f"leaders {early}, then {cluster.leaders()}")


@pytest.mark.slow
@both
def test_failed_transfers_back_off_and_are_forgotten_in_the_end(protocol: Any) -> None:
    cluster, offer = Cluster(protocol, preferred_leaders=(2,)), TimeoutNow if protocol is Raft else TakeOver

    def beats_until_failed_attempt() -> int:
        beats = 0
        while not cluster.in_flight(offer):
            cluster.beat(1, keep=offer)
            beats += 1
        cluster.world.in_flight.clear()
        cluster.fire(0, "transfer")
        return beats

    beats_until_failed_attempt()
    assert [beats_until_failed_attempt() - 1 for _ in range(7)] == [12, 24, 48, 96, 192, 384, 384]
    cluster.now_ns += 20 * 192_000 * MS
    assert beats_until_failed_attempt() - 1 == 6


@both
def test_the_backoff_outlasts_a_failover_and_a_restart(protocol: Any) -> None:
    cluster = Cluster(protocol, preferred_leaders=(2,))
    cluster.beat(7)
    cluster.crash(2)
    cluster.time_out(1)
    cluster.beat(10)
    assert cluster.leaders() == [1]
    cluster.beat(4)
    assert cluster.leaders() == [2]


@both
@pytest.mark.parametrize(("jump_s", "returns"), [(0, False), (-2, False), (-1000, True)])
def test_a_clock_that_is_set_back_does_not_keep_the_preferred_leader_aside(
    protocol: Any, jump_s: int, returns: bool
) -> None:
    cluster = Cluster(protocol, preferred_leaders=(0,))
    cluster.world.receive((OPERATOR, 0, HandOver(1)))
    cluster.exchange()
    assert cluster.leaders() == [1]
    cluster.now_ns += jump_s * 1000 * MS
    cluster.beat(10)
    assert cluster.leaders() == [0 if returns else 1]


@both
def test_the_old_leader_serves_no_lease_read_once_it_has_offered_the_leadership(protocol: Any) -> None:
    offer = TimeoutNow if protocol is Raft else TakeOver
    cluster = Cluster(protocol, preferred_leaders=(2,), reads="lease", check_quorum=True)
    while not cluster.in_flight(offer):
        cluster.beat(1, keep=offer)
    cluster.deliver(0, 2, offer)
    cluster.exchange((1, 2))
    cluster.submit(2, A)
    cluster.exchange((1, 2))
    cluster.submit(0, READ)
    assert cluster.responses == [(2, A)]


@pytest.mark.parametrize(
    ("schedule", "mutant"),
    [
        (witness_hands_over, raft_mutants.WitnessKeepsLeadership),
        (preferred_leader_takes_over, raft_mutants.IgnoresPreferredLeader),
        (preferred_leader_takes_over, multi_paxos_mutants.IgnoresPreferredLeader),
    ],
)
def test_a_schedule_breaks_the_mutant_and_not_the_protocol(schedule: Callable[[Any], None], mutant: Any) -> None:
    assert violated(schedule, Raft) is None and violated(schedule, MultiPaxos) is None
    assert violated(schedule, mutant) is not None
