"""A Raft server with a damaged disk restricts its voting and does not campaign until it is repaired."""

from collections.abc import Callable, Mapping
from typing import Any

import pytest
import raft_mutants as mutants
from damage import DAMAGES, damaged, resumes_service
from raft_damage import NOW, PROCESS, damage, restarted, sent
from raft_network import MS, PLAIN, A, B, C, RaftNetwork, disk, entries, violated

from consensus_bench.contract import CORRUPT, LOST, Cluster, Effect, PropertyViolated, Snapshot
from consensus_bench.contract.context import FORGET, NOTE, PERSIST, SET_TIMER
from consensus_bench.contract.steps import Deliver, Recover, Timer, step
from consensus_bench.protocols.common.leadership import NEVER
from consensus_bench.protocols.raft import Raft, RaftOptions
from consensus_bench.protocols.raft.core import Appended, AppendEntries, Conflict, Refused, RequestVote, Vote
from consensus_bench.protocols.raft.pre_vote import PreVote, PreVoteReply
from consensus_bench.protocols.raft.repair.barrier import AskBarrier
from consensus_bench.protocols.raft.repair.repair import UNKNOWN, AskTerm, TermReply
from consensus_bench.protocols.raft.transfer import TimeoutNow

ALL = (0b111,)
"""The configuration in which all three servers are members, as a bit mask."""


def receive_terms(raft: Raft, *replies: tuple[int, int, int], round_number: int = 0) -> list[Effect]:
    """Deliver the replies to one round of AskTerm and return the effects of the last."""
    effects: list[Effect] = []
    for source, term, index in replies:
        members = () if term == UNKNOWN else raft.membership.everyone
        effects = step(raft, Deliver(source, TermReply(PROCESS, term, index, members, round_number)))
    return effects


LOST_VOTES = [{LOST: None}, {**disk([1, 1]), "vote": CORRUPT}, {**disk([1]), "repair": CORRUPT}]


@pytest.mark.parametrize("records", LOST_VOTES)
def test_a_server_with_a_lost_vote_only_requests_terms(records: Mapping[Any, Any]) -> None:
    raft, effects = restarted(records)
    assert sent(effects, AskTerm) == [AskTerm(PROCESS, raft.log.last_index)]
    requests = [RequestVote(9, 9, 9), AppendEntries(9, 0, 0, (), 0)]
    late = [Vote(9, False), PreVoteReply(9, False), Refused(9)]
    for message in requests + late:
        assert not step(raft, Deliver(2, message))
    assert not sent(step(raft, Timer("election")), PreVote)
    assert not [
        reply for reply in sent(step(raft, Deliver(2, PreVote(9, 9, 9))), object) if getattr(reply, "granted", 0)
    ]


def test_the_terms_of_a_majority_are_not_enough() -> None:
    raft, _ = restarted({LOST: None}, size=5)
    receive_terms(raft, (0, 4, NEVER), (2, 4, NEVER), (3, 4, NEVER))
    assert raft.repair.vote_lost, "replica 4 may be the candidate that holds the lost vote in term 5"
    receive_terms(raft, (4, 5, NEVER))
    assert not raft.repair.vote_lost
    assert raft.current_term == 5


def test_stale_term_replies_are_ignored() -> None:
    raft, _ = restarted({LOST: None})
    for source in (0, 2):
        step(raft, Deliver(source, TermReply(PROCESS - 1, 3, NEVER, ALL)))
    assert raft.repair.vote_lost


def test_the_highest_reported_term_is_persisted_as_voted_in() -> None:
    raft, _ = restarted({LOST: None})
    step(raft, Deliver(0, TermReply(PROCESS, 3, NEVER, ALL)))
    effects = step(raft, Deliver(2, TermReply(PROCESS, 2, NEVER, ALL)))
    assert [(tag, a) for tag, a, _ in effects] == [
        (PERSIST, "vote"), (PERSIST, "incarnation"), (PERSIST, "repair"), (FORGET, LOST), (SET_TIMER, "ask"),
    ]  # fmt: skip
    assert [vote.granted for vote in sent(step(raft, Deliver(2, RequestVote(3, 9, 9))), Vote)] == [False]


def test_repair_when_a_peer_has_also_lost_its_disk() -> None:
    raft, _ = restarted({LOST: None}, size=5)
    effects = receive_terms(raft, (0, UNKNOWN, NEVER), (2, 4, NEVER), (3, 4, NEVER), (4, 2, NEVER))
    assert sent(effects, AskTerm) == [AskTerm(PROCESS, 0, 1)], "the lost vote may have elected server 0"
    receive_terms(raft, (0, UNKNOWN, NEVER), (2, 3, NEVER), (3, 5, NEVER), (4, 2, NEVER), round_number=1)
    assert raft.current_term == 5
    other, _ = restarted({LOST: None}, me=0)
    assert sent(step(other, Deliver(1, AskTerm(PROCESS, 0))), TermReply) == [TermReply(PROCESS, UNKNOWN, NEVER, ())]


def test_a_server_with_a_lost_log_reports_no_configuration() -> None:
    """It may have lost a configuration that only the damaged servers knew."""
    for protocol, still_waiting in ((Raft, True), (mutants.ReportsConfigurationAfterLogLoss, False)):
        raft, _ = restarted({LOST: None})
        receive_terms(raft, (2, 3, NEVER))
        other = protocol(0, Cluster(3), RaftOptions())
        step(other, Recover({**disk([1, 1], 2, 0), 2: CORRUPT}))
        [reply] = sent(step(other, Deliver(1, AskTerm(PROCESS, 0))), TermReply)
        step(raft, Deliver(0, reply))
        assert raft.repair.vote_lost == still_waiting


def test_repair_by_the_leader_of_the_same_term() -> None:
    raft, _ = restarted({LOST: None})
    receive_terms(raft, (0, 3, 4), (2, 3, NEVER))
    log = entries([1, 3, 3, 3])
    step(raft, Deliver(0, AppendEntries(3, 0, 0, log[:3], 0)))
    assert raft.repair.goal == (3, 4)
    effects = step(raft, Deliver(0, AppendEntries(3, 3, 3, log[3:], 0)))
    assert raft.repair.goal is None
    assert sent(effects, Appended) == [Appended(3, 4)]
    assert [vote.granted for vote in sent(step(raft, Deliver(2, RequestVote(4, 4, 3)), clock_ns=2 * NOW), Vote)] == [
        True
    ]


def test_repaired_by_a_later_leader_that_it_did_not_vote_for() -> None:
    raft, _ = restarted({LOST: None})
    receive_terms(raft, (0, 3, NEVER), (2, 3, NEVER))
    assert [vote.granted for vote in sent(step(raft, Deliver(2, RequestVote(4, 9, 3))), Vote)] == [False]
    step(raft, Deliver(0, AppendEntries(4, 0, 0, entries([1, 3]), 0)))
    assert raft.repair.goal, "the repair needs an entry of the new leader's term"
    step(raft, Deliver(0, AppendEntries(4, 2, 3, entries([1, 3, 4])[2:], 0)))
    assert raft.repair.goal is None


def test_a_corrupt_entry_and_its_successors_are_refetched() -> None:
    raft, effects = restarted({**disk([1, 1, 2, 2], 2, 0), 3: CORRUPT})
    assert raft.log.last_index == 2
    assert raft.repair.goal == (2, 4)
    assert [a for tag, a, _ in effects if tag == FORGET] == [3, 4], "stale entries are deleted"
    assert sent(effects, AskTerm) == [AskTerm(PROCESS, 2)]
    assert [vote.granted for vote in sent(step(raft, Deliver(2, RequestVote(3, 3, 2))), Vote)] == [False]


def test_a_corrupt_snapshot_invalidates_the_log() -> None:
    snapshot = (Snapshot(3, ()), (), 1, ALL, 3, 1)
    records = {"vote": (2, 0), "snapshot": snapshot, 4: entries([2])[0]}
    raft, _ = restarted(records)
    assert (raft.commit_index, raft.log.base_index, raft.log.last_index, raft.repair.goal) == (3, 3, 4, None)
    raft, effects = restarted({**records, "snapshot": CORRUPT})
    assert (raft.commit_index, raft.log.last_index, raft.repair.goal) == (0, 0, (2, NEVER))
    assert [a for tag, a, _ in effects if tag == FORGET] == ["snapshot", *range(1, 5)]
    receive_terms(raft, (0, 2, 6))
    assert raft.repair.goal == (2, 6), "the leader's last index bounds the goal"


def test_a_corrupt_entry_covered_by_the_snapshot_needs_no_repair() -> None:
    tail = dict(enumerate(entries([1, 1, 1, 1, 2])[2:], 3))
    raft, effects = restarted({"vote": (2, 0), "snapshot": (Snapshot(4, ()), (), 1, ALL, 2, 1), **tail, 3: CORRUPT})
    assert (raft.log.base_index, raft.log.last_index, raft.repair.goal) == (4, 5, None)
    assert [a for tag, a, _ in effects if tag == FORGET] == [3, 4]
    assert (NOTE, "repaired", None) in effects


def test_repair_resumes_after_another_restart() -> None:
    raft, _ = restarted({**disk([1, 1], 2, 0), "repair": (2, 4)})
    assert raft.repair.goal == (2, 4)
    second_restart, _ = restarted({**disk([1, 1], 2, 0), 2: CORRUPT, "repair": (2, 4)})
    assert second_restart.repair.goal == (2, 4)


def test_a_damaged_server_does_not_campaign() -> None:
    raft, _ = restarted({**disk([1], 1, 0), 1: CORRUPT})
    step(raft, Deliver(0, AppendEntries(1, 0, 0, (), 0)))
    assert not sent(step(raft, Deliver(0, TimeoutNow(1))), RequestVote)


def test_the_leader_resets_the_progress_of_a_follower_with_a_lost_log() -> None:
    raft = Raft(0, Cluster(3, first_leader=0), RaftOptions(pre_vote=False))
    step(raft, Recover(disk([1, 1, 1])))
    step(raft, Timer("election"))
    for source in (0, 1):
        step(raft, Deliver(source, Vote(2, True)))
    for source in (0, 1, 2):
        step(raft, Deliver(source, Appended(2, 4)))
    effects = step(raft, Deliver(1, AskTerm(PROCESS, 1)))
    assert sent(effects, TermReply) == [TermReply(PROCESS, 2, 4, ALL)]
    assert [(m.prev_log_index, len(m.entries)) for m in sent(effects, AppendEntries)] == [(1, 3)]
    raft.check()
    effects = step(raft, Deliver(1, Conflict(2, 1, 0, 0)))
    assert [m.prev_log_index for m in sent(effects, AppendEntries)] == [0], "Conflict is not treated as stale"


def run_heartbeats(network: RaftNetwork, leader: int, among: tuple[int, ...]) -> None:
    for _ in range(3):
        network.exchange(among)
        network.fire(leader, "heartbeat")
    network.exchange(among)


@pytest.mark.parametrize(("among", "rejoins"), [((0, 1, 2, 3), True), ((0, 1, 2), False)])
def test_a_server_rejoins_if_the_others_can_commit_without_it(among: tuple[int, ...], rejoins: bool) -> None:
    network = RaftNetwork(Raft, 5, **PLAIN)
    network.elect(0)
    damage(network, 1, {LOST: None})
    run_heartbeats(network, 0, among)
    assert network.replica(1).repair.vote_lost != rejoins


def test_a_server_asks_the_next_leader_without_waiting_for_a_timer() -> None:
    network = RaftNetwork(Raft, 5, **PLAIN)
    network.elect(1)
    damage(network, 1, {LOST: None})
    network.exchange(among=(0, 1, 2, 3))
    network.elect(2, among=(0, 1, 2, 3))
    run_heartbeats(network, 2, (0, 1, 2, 3))
    assert (network.replica(1).repair.vote_lost, network.replica(1).current_term) == (False, 2)


def test_a_server_with_a_lost_vote_forwards_requests() -> None:
    network = RaftNetwork(Raft, 5, **PLAIN)
    network.elect(0)
    damage(network, 1, {LOST: None})
    network.submit(1, A)
    exchange_without_barrier(network, (0, 1, 2, 3))
    assert network.replica(1).repair.vote_lost
    assert (0, A) in network.responses


# --- schedules that kill mutants --------------------------------------------------------------------------------------


def acknowledged_and_damaged(protocol: type[Raft], records: Mapping[Any, Any]) -> RaftNetwork:
    """Servers 0 and 1 commit A without 2. Then 1 restarts with the given damage."""
    network = RaftNetwork(protocol, 3, **PLAIN)
    network.elect(0)
    network.submit(0, A)
    network.exchange(among=(0, 1))
    assert (0, A) in network.responses
    damage(network, 1, records)
    return network


def exchange_without_barrier(network: RaftNetwork, among: tuple[int, ...] | None = None) -> None:
    """Lose all requests for a barrier, so that a repair can end only with the terms of all servers."""
    network.exchange(among, keep=AskBarrier)
    network.world.in_flight.clear()


def campaign_without_the_leader(network: RaftNetwork) -> None:
    """Server 2 campaigns, and if 1 votes for it, both commit B."""
    network.exchange(among=(1, 2))
    network.elect(2, among=(1, 2))
    network.submit(2, B)
    network.exchange(among=(1, 2))


def entry_damaged(protocol: type[Raft]) -> None:
    """The committed entry A is corrupt on server 1 when server 2, which lacks it, campaigns."""
    campaign_without_the_leader(acknowledged_and_damaged(protocol, {2: CORRUPT}))


def disk_lost(protocol: type[Raft]) -> None:
    """Server 1 has lost its disk, including the committed entry A, when server 2 campaigns."""
    campaign_without_the_leader(acknowledged_and_damaged(protocol, {LOST: None}))


def damaged_and_crashed_again(protocol: type[Raft]) -> None:
    """Entry A is corrupt, and server 1 restarts again before it is repaired."""
    network = acknowledged_and_damaged(protocol, {2: CORRUPT})
    network.fire(1, "ask")
    network.exchange(among=())
    network.crash(1)
    campaign_without_the_leader(network)


def only_a_heartbeat_after_the_damage(protocol: type[Raft]) -> None:
    """Entry A is corrupt. Server 2 re-elects 0, and server 1 receives only a heartbeat."""
    network = acknowledged_and_damaged(protocol, {2: CORRUPT})
    network.crash(0)
    network.elect(0, among=(0, 2), keep=AppendEntries)
    network.exchange(among=())
    network.fire(0, "heartbeat")
    network.deliver(0, 1, AppendEntries)
    campaign_without_the_leader(network)


def lost_vote_for_an_unreachable_candidate(protocol: type[Raft]) -> None:
    """Server 2 votes for 0 in term 2 and loses its disk. Only 4 and 3, the leader of term 1, reply to it."""
    network = RaftNetwork(protocol, 5, **PLAIN)
    network.elect(3)
    network.elect(0, among=(0, 1, 2), keep=AppendEntries)
    network.exchange(among=())
    damage(network, 2, {LOST: None})
    exchange_without_barrier(network, (2, 3, 4))
    network.fire(2, "ask")
    exchange_without_barrier(network, (2, 3, 4))
    network.elect(4, among=(2, 3, 4))
    network.submit(4, A)
    network.exchange(among=(2, 3, 4))
    network.submit(0, B)
    for _ in range(2):
        network.fire(0, "retry")
    network.exchange(among=(0, 1, 2))


def leader_has_a_stale_match_index(protocol: type[Raft]) -> None:
    """Entry A is corrupt, and leader 0 sends server 1 only the entries after it."""
    network = acknowledged_and_damaged(protocol, {2: CORRUPT})
    network.exchange()
    network.submit(0, B)
    for _ in range(2):
        network.fire(0, "retry")
        network.fire(0, "heartbeat")
        network.exchange()
    if network.replica(1).repair.goal is not None:
        raise PropertyViolated("progress", "the follower is not repaired although the leader is healthy")


def two_disks_of_three_lost(protocol: type[Raft]) -> None:
    """Servers 0 and 2 commit in term 2 while the isolated server 1 still leads term 1. Then both lose their disks."""
    network = RaftNetwork(protocol, 3, **PLAIN)
    network.elect(1)
    network.elect(0, among=(0, 2))
    network.submit(0, A)
    network.exchange(among=(0, 2))
    network.exchange(among=(0, 2))
    for me in (0, 2):
        damage(network, me, {LOST: None}, restart=False)
    for me in (0, 2):
        network.world.restart(me)
    for _ in range(3):
        network.exchange()
        for me in (0, 2):
            if network.replica(me).repair.is_damaged():
                network.fire(me, "ask")
        network.exchange()
    network.submit(1, B)
    network.exchange()
    assert [network.replica(me).repair.vote_lost for me in (0, 2)] == [True, True]


def a_late_refusal_hides_a_lost_vote(protocol: type[Raft]) -> None:
    """Server 1 votes for 0 in term 2 and loses that record. During repair it receives a delayed rejection with term 2
    from the rival candidate 2. It restarts again and then receives the RequestVote of 2."""
    network = RaftNetwork(protocol, 3, **PLAIN)
    for server in (1, 2, 2):
        network.fire(server, "election")
    network.deliver(1, 2, RequestVote)
    for _ in range(2):
        network.deliver(2, 2, Vote)
    [refusal] = [packet for packet in network.in_flight(Vote) if packet[:2] == (2, 1)]
    [request] = [packet for packet in network.in_flight(RequestVote) if packet[1] == 1 and packet[2].term == 2]
    assert refusal[2] == Vote(2, False)
    network.exchange(among=())
    for _ in range(2):
        network.fire(0, "election")
    network.exchange(among=(0, 1), keep=AppendEntries)
    assert network.leaders() == [0] and network.replica(1).voted_for == 0
    damage(network, 1, {"vote": CORRUPT})
    for late in (refusal, request):
        network.world.in_flight[:] = [late]
        network.exchange(among=(1, 2))
        network.crash(1)
    for leader, command in ((2, A), (0, B)):
        network.submit(leader, command)
        if "retry" in network.world.servers[leader].timers:
            network.fire(leader, "retry")
            network.fire(leader, "retry")
        network.exchange(among=(1, leader))


def lose_and_repair(network: RaftNetwork, me: int) -> None:
    """Wipe the disk of ``me`` and run the repair to completion."""
    damage(network, me, {LOST: None})
    exchange_without_barrier(network)
    if network.replica(me).repair.is_damaged():
        network.fire(me, "ask")
        exchange_without_barrier(network)
    assert not network.replica(me).repair.is_damaged()


def both_have_forgotten_the_vote(protocol: type[Raft]) -> None:
    """Server 0 campaigns in term 2, loses its disk and is repaired into term 1. Its old request then reaches 2, which
    votes for it and also loses its disk. The vote is still in flight when 2 elects the restarted server 1 in term 2 and
    0 campaigns in that term again."""
    network = RaftNetwork(protocol, 3, **PLAIN)
    network.elect(1)
    network.fire(0, "election")
    [late] = [packet for packet in network.in_flight(RequestVote) if packet[1] == 2]
    network.exchange(among=())
    lose_and_repair(network, 0)
    network.world.in_flight.append(late)
    network.deliver(0, 2, RequestVote)
    [vote] = network.in_flight(Vote)
    network.exchange(among=())
    lose_and_repair(network, 2)
    assert [network.replica(me).current_term for me in (0, 2)] == [1, 1]
    network.crash(1)
    network.elect(1, among=(1, 2))
    network.submit(1, A)
    network.exchange(among=(1, 2))
    network.fire(0, "election")
    network.world.in_flight.append(vote)
    network.exchange(among=(0, 2))
    network.submit(0, B)
    network.exchange(among=(0, 2))


def elected_candidate_loses_its_disk_during_repair(protocol: type[Raft]) -> None:
    """Server 4 of five leads term 1. Server 1 votes for 0 in term 2 and loses its disk; 2, 3 and 4 report term 1 to it.
    Then 2 also votes for 0, which wins with the lost vote, replicates A to 2 and loses its own disk. Server 0 therefore
    reports an unknown term to 1."""
    network = RaftNetwork(protocol, 5, **PLAIN)
    network.elect(4)
    network.fire(4, "heartbeat")
    network.exchange()
    network.fire(0, "election")
    network.deliver(0, 1, RequestVote)
    [vote] = [packet for packet in network.in_flight(Vote) if packet[0] == 1]
    [request] = [packet for packet in network.in_flight(RequestVote) if packet[1] == 2]
    own = [packet for packet in network.world.in_flight if packet[0] == packet[1]]
    network.world.in_flight.clear()
    damage(network, 1, {LOST: None})
    [query] = [packet for packet in network.in_flight(AskTerm) if packet[1] == 0]
    exchange_without_barrier(network, (1, 2, 3, 4))
    network.world.in_flight += [*own, vote, request]
    network.exchange(among=(0, 1, 2))
    assert network.leaders() == [0, 4]
    network.submit(0, A)
    network.exchange(among=(0, 2))
    damage(network, 0, {LOST: None})
    network.exchange(among=())
    network.world.in_flight.append(query)
    network.exchange(among=(0, 1))
    for _ in range(2):
        if network.replica(1).repair.is_damaged():
            network.fire(1, "ask")
            network.exchange(among=(0, 1, 2, 3, 4))
    network.elect(3, among=(1, 3, 4))
    network.submit(3, B)
    network.exchange(among=(1, 3, 4))
    if 3 in network.leaders():
        for timer in ("retry", "retry", "heartbeat"):
            network.fire(3, timer)
            network.exchange(among=(1, 2, 3, 4))


def old_tail_damaged(protocol: type[Raft]) -> None:
    """Server 1 has the unreplicated entries 2 to 4 from term 1 when it learns that 0 leads term 2. It restarts with
    entry 4 corrupt, and no further requests arrive."""
    network = RaftNetwork(protocol, 3, **PLAIN)
    network.elect(1)
    network.submit(1, A, B, C)
    network.exchange(among=())
    network.fire(0, "election")
    network.deliver(0, 1, RequestVote)
    network.exchange(among=(0, 2))
    damage(network, 1, {4: CORRUPT})
    for _ in range(3):
        network.now_ns += 100 * MS
        network.exchange()
        network.fire(0, "heartbeat")
    if network.replica(1).repair.is_damaged():
        raise PropertyViolated("progress", "server 1 is still under repair although all logs are equal")


@pytest.mark.parametrize(
    ("schedule", "mutant"),
    [
        (entry_damaged, mutants.IgnoresCorruptRecords),
        (entry_damaged, mutants.JoinsElectionsBeforeRepair),
        (disk_lost, mutants.RejoinsWithoutTermReplies),
        (damaged_and_crashed_again, mutants.RepairStateNotDurable),
        (only_a_heartbeat_after_the_damage, mutants.EndsRepairOnOldTermEntries),
        (lost_vote_for_an_unreachable_candidate, mutants.RepairsFromMajorityOnly),
        (two_disks_of_three_lost, mutants.RejoinsDespiteMajorityLoss),
        (a_late_refusal_hides_a_lost_vote, mutants.PersistsTermDuringRepair),
        (leader_has_a_stale_match_index, mutants.IgnoresFollowerLogLoss),
        (both_have_forgotten_the_vote, mutants.CountsVotesFromBeforeDiskLoss),
        (elected_candidate_loses_its_disk_during_repair, mutants.SkipsSecondRepairRound),
        (old_tail_damaged, mutants.RepairWaitsForUncommittedEntries),
    ],
)
def test_a_schedule_breaks_the_mutant_and_not_the_protocol(schedule: Callable[[Any], None], mutant: Any) -> None:
    assert violated(schedule, Raft) is None
    assert violated(schedule, mutant) in ("agreement", "progress")


@pytest.mark.parametrize("name", ["IgnoresCorruptRecords", "JoinsElectionsBeforeRepair", "RejoinsWithoutTermReplies"])
def test_a_faulty_repair_loses_acknowledged_entries(name: str) -> None:
    """Uses the schedule in tests/conformance/damage.py."""

    def fails(damage: list[str]) -> bool:
        try:
            return not resumes_service(damaged(f"{mutants.__file__}:{name}", damage))
        except PropertyViolated, AssertionError:
            return True

    assert any(fails(damage) for damage in DAMAGES.values())
