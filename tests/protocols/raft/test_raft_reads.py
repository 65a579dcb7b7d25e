"""ReadIndex and lease reads in Raft (Raft thesis, section 6.4)."""

from collections.abc import Callable
from random import Random
from typing import Any

import msgspec
import numpy as np
import pytest
import raft_mutants as mutants
from fault_worlds import loaded
from raft_network import MS, PLAIN, B, RaftNetwork, violated

from consensus_bench.checking.harness.world import Summary
from consensus_bench.checking.random_runs import Faults, Scheduler
from consensus_bench.contract import (
    OPERATOR,
    ChangeMembers,
    Cluster,
    Command,
    ConfigError,
    Context,
    Effect,
    HandOver,
    PropertyViolated,
)
from consensus_bench.contract.context import ANSWER, READ
from consensus_bench.contract.registry import find_protocol, make_options
from consensus_bench.contract.steps import Deliver, Recover, Request, Start, Timer, step
from consensus_bench.measure.execution import run_and_check
from consensus_bench.measure.operations import operations_of
from consensus_bench.protocols.raft import Raft, RaftOptions
from consensus_bench.protocols.raft.core import Appended, AppendEntries, RequestVote, Vote
from consensus_bench.protocols.raft.reads import Confirm, Confirmed
from consensus_bench.protocols.raft.transfer import TimeoutNow, Transfer
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world import World

GET = Command(1, 1, "get", "x")
LOW_MS, HIGH_MS = 1000.0, 1200.0


def responses(effects: list[Effect]) -> list[Any]:
    return [a for tag, a, _ in effects if tag == ANSWER]


def new_leader(**options: Any) -> Raft:
    """Server 0 of three, just elected in term 1; its no-op is not committed."""
    raft = Raft(0, Cluster(3, first_leader=0), RaftOptions(**options))
    step(raft, Start())
    step(raft, Deliver(0, Vote(1, True)))
    step(raft, Deliver(1, Vote(1, True)))
    assert raft.role == "leader"
    return raft


def commit_noop(raft: Raft) -> list[Effect]:
    return [*step(raft, Deliver(0, Appended(1, 1))), *step(raft, Deliver(1, Appended(1, 1)))]


def test_a_read_waits_for_a_later_confirmation_round() -> None:
    raft = new_leader(reads="index")
    commit_noop(raft)
    early = raft.reads.round
    assert not responses(step(raft, Request(GET)))
    assert not responses(step(raft, Deliver(1, Confirmed(1, early)))), "that round predates the read"
    effects = step(raft, Deliver(1, Confirmed(1, raft.reads.round)))
    assert [tag for tag, a, _ in effects if a == GET] == [READ, ANSWER]


def test_a_new_leader_serves_no_read_before_committing_in_its_term() -> None:
    raft = new_leader(reads="index")
    step(raft, Request(GET))
    assert not responses(step(raft, Deliver(1, Confirmed(1, raft.reads.round))))
    assert responses(commit_noop(raft)) == [GET]


def test_a_confirmation_from_another_term_is_ignored() -> None:
    raft = new_leader(reads="index")
    commit_noop(raft)
    step(raft, Request(GET))
    assert not responses(step(raft, Deliver(1, Confirmed(0, raft.reads.round))))


def test_only_a_follower_of_that_term_confirms() -> None:
    raft = Raft(1, Cluster(3), RaftOptions(reads="index"))
    step(raft, Start())
    assert not [e for e in step(raft, Deliver(0, Confirm(1, 1))) if isinstance(e[2], Confirmed)], "it knows no leader"
    step(raft, Deliver(0, AppendEntries(1, 0, 0, (), 0)))
    assert [e[2] for e in step(raft, Deliver(0, Confirm(1, 1))) if isinstance(e[2], Confirmed)] == [Confirmed(1, 1)]
    step(raft, Deliver(2, RequestVote(2, 0, 0, transfer=True)))
    assert not [e for e in step(raft, Deliver(0, Confirm(1, 2))) if isinstance(e[2], Confirmed)], "it is in term 2"


def test_a_lost_confirmation_request_is_retransmitted() -> None:
    raft = new_leader(reads="index")
    commit_noop(raft)
    step(raft, Request(GET))
    first = raft.reads.round
    effects = step(raft, Timer("heartbeat"))
    assert [b for _, _, b in effects if isinstance(b, Confirm)] == [Confirm(1, first + 1)]
    assert responses(step(raft, Deliver(1, Confirmed(1, first + 1)))) == [GET]


@pytest.mark.parametrize("reads", ["index", "lease"])
def test_a_single_member_needs_no_confirmation(reads: str) -> None:
    """Reads do not wait in a single-server cluster, nor for learners that are down."""
    for size in (1, 3):
        raft = Raft(0, Cluster(size, first_leader=0), RaftOptions(reads=reads, first_members=1))  # type: ignore[arg-type]
        step(raft, Start())
        step(raft, Deliver(0, Vote(1, True)))
        assert not responses(step(raft, Request(GET))), "the commit index may be stale"
        assert responses(step(raft, Deliver(0, Appended(1, 1)))) == [GET]
        assert responses(step(raft, Request(GET))) == [GET]


def test_reads_of_a_leader_that_is_deposed_go_to_the_next_one() -> None:
    raft = new_leader(reads="index")
    commit_noop(raft)
    step(raft, Request(GET))
    effects = step(raft, Deliver(2, AppendEntries(2, 1, 1, (), 1)))
    assert [(a, b.command) for _, a, b in effects if hasattr(b, "command")] == [(2, GET)]


def test_a_lease_starts_when_its_request_is_sent() -> None:
    raft = new_leader(reads="lease", election_timeout_ms=(LOW_MS, HIGH_MS), clock_drift_bound=0.25)
    commit_noop(raft)
    step(raft, Timer("heartbeat"), clock_ns=100 * MS)
    step(raft, Deliver(1, Confirmed(1, raft.reads.round)), clock_ns=300 * MS)
    assert responses(step(raft, Request(GET), clock_ns=899 * MS)) == [GET]
    assert not responses(step(raft, Request(GET), clock_ns=901 * MS)), "the lease ends at 100 + 1000 / 1.25 = 900 ms"


def follower_of_a_leaseholder(heard_ms: int, **options: Any) -> Raft:
    raft = Raft(1, Cluster(3), RaftOptions(**{"reads": "lease", "election_timeout_ms": (LOW_MS, HIGH_MS), **options}))
    step(raft, Start())
    step(raft, Deliver(0, AppendEntries(1, 0, 0, (), 0)), clock_ns=heard_ms * MS)
    return raft


def granted(raft: Raft, request: RequestVote, clock_ms: int) -> bool:
    effects = step(raft, Deliver(2, request), clock_ns=clock_ms * MS)
    return any(isinstance(b, Vote) and b.granted for _, _, b in effects)


def test_a_grantor_does_not_vote_during_the_lease() -> None:
    assert not granted(follower_of_a_leaseholder(500), RequestVote(2, 9, 1), 1499)
    assert granted(follower_of_a_leaseholder(500), RequestVote(2, 9, 1), 1500)


def test_a_lease_blocks_votes_in_later_terms() -> None:
    raft = follower_of_a_leaseholder(500)
    step(raft, Deliver(2, Vote(3, False)), clock_ns=600 * MS)
    assert raft.current_term == 3
    assert not granted(raft, RequestVote(3, 9, 1), 700)


def test_a_lease_blocks_votes_after_a_restart() -> None:
    raft = Raft(1, Cluster(3), RaftOptions(reads="lease", election_timeout_ms=(LOW_MS, HIGH_MS)))
    step(raft, Recover({"vote": (1, 0)}), clock_ns=600 * MS)
    assert not granted(raft, RequestVote(2, 9, 1), 1599)
    assert granted(raft, RequestVote(2, 9, 1), 1600)


def test_unsafe_lease_settings_are_rejected() -> None:
    with pytest.raises(ConfigError, match="needs check_quorum"):
        make_options(Raft, {"reads": "lease", "check_quorum": False}, 3)
    with pytest.raises(ConfigError, match="clock_drift_bound = 1"):
        make_options(Raft, {"clock_drift_bound": 1.0}, 3)


# Simulated runs.

ISOLATE_LEADER = "partition:p0|replicas@3+4"
SLOW_CLOCK = "clock-drift:p0@0.5+8,ppm=-500000"


def world(reads: str, faults: list[str], protocol: str = "raft", duration_s: float = 10.0, **options: Any) -> World:
    return loaded(
        protocol,
        faults,
        workload=Workload(clients=3, conflict=100.0, reads=0.6, swaps=0.2),
        options={"reads": reads, "election_timeout_ms": (LOW_MS, HIGH_MS), **options},
        client_timeout_ms=700.0,
        duration_s=duration_s,
        drain_s=60.0,
    )


def violations(simulation: World) -> set[str]:
    result = run_and_check(simulation)
    return {check.property for check in result.checks if check.verdict == "violated"}


FAULT_SCENARIOS: dict[str, list[str]] = {
    "no faults": [],
    "the leader is partitioned": [ISOLATE_LEADER],
    "the leader crashes": ["crash:leader@3+2"],
    "all replicas restart": ["crash:all@3+0.05"],
    "a follower restarts": ["partition:p0|p1,p2@3+4", "crash:p3@3.1+0.02", "crash:p4@3.3+0.02", ISOLATE_LEADER],
    "messages are reordered, duplicated and dropped": [
        "reordering-link:all@1+7,rate=0.3,delay=900 ms", "duplicating-link:all@1+7,rate=0.3", "dropping-link:all@1+7",
    ],
    "leadership is transferred repeatedly": ["hand-over:leader@2", "hand-over:leader@3", "hand-over:leader@4.5"],
}  # fmt: skip


@pytest.mark.parametrize("name", FAULT_SCENARIOS)
@pytest.mark.parametrize("reads", ["index", "lease"])
@pytest.mark.slow
def test_reads_are_linearizable(reads: str, name: str) -> None:
    simulation = world(reads, FAULT_SCENARIOS[name])
    assert violations(simulation) == set()
    table = operations_of(simulation)
    assert (table.answered_ns > 0).all()


@pytest.mark.slow
def test_excessive_clock_drift_causes_detected_stale_reads() -> None:
    """The leader's clock runs at half speed, and it does not notice that the others have elected another one."""
    assert violations(world("lease", [SLOW_CLOCK, ISOLATE_LEADER])) == {"linearizability"}
    assert violations(world("lease", [SLOW_CLOCK, ISOLATE_LEADER], clock_drift_bound=0.99)) == set(), (
        "the drift is within the bound"
    )
    assert violations(world("index", [SLOW_CLOCK, ISOLATE_LEADER])) == set(), "this read mode uses no clock"


@pytest.mark.parametrize(("reads", "round_trips"), [("log", 1), ("index", 1), ("lease", 0)])
def test_read_latency_at_the_leader(reads: str, round_trips: int) -> None:
    """The round trip from p0 to a majority is 40 ms; CPU and disk costs add less than 2 ms."""
    simulation = world(reads, [], duration_s=1.5)
    simulation.run()
    table = operations_of(simulation)
    leader_reads = (table.site == 0) & (table.kind == table.kind.min())
    latencies = table.answered_ns[leader_reads] - table.due_ns[leader_reads]
    assert np.median(latencies) / MS == pytest.approx(40.0 * round_trips, abs=4.0)


@pytest.mark.slow
@pytest.mark.xslow
def test_random_schedules_with_leases() -> None:
    """Timers may fire late but never early in these runs, because leases assume this."""
    protocol, total = find_protocol("raft"), Summary()
    for seed in range(120):
        random = Random(seed)
        settings = {"reads": "lease", "pre_vote": seed % 2 == 0, "first_members": random.choice([0, 0, 3])}
        faults = msgspec.structs.replace(Faults.drawn(random, 4), early=0.0, order=random.choice([0.0, 0.01, 0.03]))
        total.add(Scheduler(protocol, make_options(protocol, settings, 4), 4, seed, faults=faults).run())
    assert total.messages["Confirmed"] > 1000 and total.messages["TimeoutNow"] > 10


# Schedules that kill mutants.


def leaseholder(protocol: type[Raft], lease: bool = True) -> RaftNetwork:
    """Return an idle cluster of three led by server 0. A lease, if enabled, is valid for one more second."""
    settings = {"reads": "lease", "pre_vote": False} if lease else {"reads": "index", **PLAIN}
    network = RaftNetwork(protocol, 3, 0, election_timeout_ms=(LOW_MS, HIGH_MS), **settings)
    network.exchange()
    network.now_ns += 10_000 * MS
    network.fire(0, "heartbeat")
    network.exchange()
    return network


def elect_and_write(network: RaftNetwork, leader: int, voter: int) -> bool:
    """Let ``leader`` campaign and submit a write while it reaches only ``voter``. Return whether the write
    completes."""
    network.fire(leader, "election")
    network.exchange(among=(leader, voter))
    network.submit(leader, B)
    network.exchange(among=(leader, voter))
    return (leader, B) in network.responses


def require_no_stale_read(network: RaftNetwork, old: int = 0) -> None:
    """Require that ``old``, which lacks the completed write, does not answer a later read."""
    if (old, GET) in network.responses:
        raise PropertyViolated("linearizability", f"replica {old} serves a stale read")


def confirmation_predates_the_read(protocol: type[Raft]) -> None:
    """Server 2 confirms that 0 leads; before that arrives, 1 is elected, writes, and a read arrives at 0."""
    network = leaseholder(protocol, lease=False)
    network.submit(0, Command(2, 1, "get", "x"))
    network.deliver(0, 2, Confirm)
    [late] = network.in_flight(Confirmed)
    network.exchange(among=())
    assert elect_and_write(network, 1, 2)
    network.submit(0, GET)
    network.world.in_flight[:] = [late]
    network.exchange(among=(0, 2))
    require_no_stale_read(network)


def follower_has_a_newer_leader(protocol: type[Raft]) -> None:
    """Server 1 is elected by 2 and writes; then 0 asks 2 whether it still leads."""
    network = leaseholder(protocol, lease=False)
    assert elect_and_write(network, 1, 2)
    network.submit(0, GET)
    network.deliver(0, 2, Confirm)
    for source, to, _ in network.in_flight(Confirmed):
        network.deliver(source, to, Confirmed)
    require_no_stale_read(network)


def confirmed_two_terms_ago(protocol: type[Raft]) -> None:
    """A confirmation by 2 from term 1 arrives after 0 has led term 3 and 1 has been elected in term 4."""
    network = leaseholder(protocol, lease=False)
    for number in (1, 2):
        network.submit(0, Command(2, number, "get", "x"))
    for _ in range(2):
        network.deliver(0, 2, Confirm)
    late = network.in_flight(Confirmed)[-1]
    network.exchange()
    network.elect(1)
    network.elect(0)
    assert elect_and_write(network, 1, 2)
    network.submit(0, GET)
    network.world.in_flight[:] = [late]
    network.exchange(among=(0, 2))
    require_no_stale_read(network)


def delayed_grant(protocol: type[Raft]) -> None:
    """The grant reaches server 0 just before the lease expires."""
    network = leaseholder(protocol)
    network.now_ns += 2000 * MS
    network.fire(0, "heartbeat")
    network.deliver(0, 2, AppendEntries)
    network.deliver(0, 2, Confirm)
    network.now_ns += 900 * MS
    network.deliver(2, 0, Confirmed)
    network.exchange(among=())
    network.now_ns += 110 * MS
    assert elect_and_write(network, 1, 2)
    network.submit(0, GET)
    require_no_stale_read(network)


def an_early_election_after(protocol: type[Raft], event: Callable[[RaftNetwork], None]) -> None:
    """Server 2 grants 0 a lease and then undergoes ``event``. Half a timeout after the grant, the partitioned server 1
    requests its vote."""
    network = leaseholder(protocol)
    network.now_ns += 3000 * MS
    network.fire(0, "heartbeat")
    network.exchange(among=(0, 2))
    network.now_ns += 500 * MS
    event(network)
    if elect_and_write(network, 1, 2):
        network.submit(0, GET)
        require_no_stale_read(network)


def an_early_election(protocol: type[Raft]) -> None:
    """Nothing happens between the grant and the election."""
    an_early_election_after(protocol, lambda network: None)


def a_restart_after_the_promise(protocol: type[Raft]) -> None:
    """Server 2 restarts between granting the lease and receiving RequestVote."""
    an_early_election_after(protocol, lambda network: network.crash(2))


def a_newer_term_after_the_promise(protocol: type[Raft]) -> None:
    """Server 2 belatedly learns of a term in which 1 campaigned, and so knows no leader."""

    def learn_higher_term(network: RaftNetwork) -> None:
        network.fire(1, "election")
        network.world.in_flight[:] = [(1, 2, Vote(network.replica(1).current_term, False))]
        network.exchange()

    an_early_election_after(protocol, learn_higher_term)


def a_follower_with_a_shorter_timeout(protocol: type[Raft]) -> None:
    """Leader 0 has three times the timeout of its followers, which elect 1 as soon as their promises end."""
    network = RaftNetwork(protocol, 3, 0, reads="lease", replica_timeouts_ms=(3000, 6000, 1000, 2000, 1000, 2000))
    network.exchange()
    read_after_promises_of_a_second(network, 1, 2)


def new_members_with_a_shorter_timeout(protocol: type[Raft]) -> None:
    """Servers 3 and 4, which have a third of the others' timeout, replace 1 and 2 during the term of leader 0."""
    timeouts = (3000, 6000) * 3 + (1000, 2000) * 2
    network = RaftNetwork(protocol, 5, 0, reads="lease", first_members=3, replica_timeouts_ms=timeouts)
    network.exchange()
    network.world.in_flight.append((OPERATOR, 0, ChangeMembers((0, 3, 4))))
    for _ in range(3):
        network.exchange()
        network.fire(0, "heartbeat")
    network.exchange()
    assert network.replica(3).view().members == (0b11001,)
    read_after_promises_of_a_second(network, 3, 4)


def read_after_promises_of_a_second(network: RaftNetwork, leader: int, voter: int) -> None:
    network.now_ns += 10_000 * MS
    network.fire(0, "heartbeat")
    network.exchange()
    network.now_ns += 1000 * MS
    assert elect_and_write(network, leader, voter)
    network.submit(0, GET)
    require_no_stale_read(network)


def read_after_a_transfer(protocol: type[Raft], meanwhile: Callable[[RaftNetwork], None]) -> None:
    """Server 0 sends TimeoutNow to 1, and ``meanwhile`` runs before it arrives. Then 2 elects 1, which commits a
    write."""
    network = leaseholder(protocol)
    network.world.in_flight.append((OPERATOR, 0, HandOver(1)))
    network.exchange(keep=TimeoutNow)
    meanwhile(network)
    network.exchange(among=(1, 2, 0), keep=TimeoutNow)
    network.deliver(0, 1, TimeoutNow)
    network.exchange(among=(1, 2))
    network.submit(1, B)
    network.exchange(among=(1, 2))
    assert (1, B) in network.responses
    network.submit(0, GET)
    require_no_stale_read(network)


def a_transfer_during_a_lease(protocol: type[Raft]) -> None:
    """Nothing happens while TimeoutNow is in flight."""
    read_after_a_transfer(protocol, lambda network: None)


def a_lease_after_a_transfer(protocol: type[Raft]) -> None:
    """All followers acknowledge a heartbeat while TimeoutNow is in flight."""
    read_after_a_transfer(protocol, lambda network: network.fire(0, "heartbeat"))


def stale_timeout_now(protocol: type[Raft]) -> None:
    """TimeoutNow from 0 reaches 1 after 2 has become leader of the next term and holds a lease."""
    network = leaseholder(protocol)
    network.world.in_flight.append((OPERATOR, 0, HandOver(1)))
    network.exchange(keep=TimeoutNow)
    [late] = network.in_flight(TimeoutNow)
    network.exchange(among=())
    network.elect(2)
    network.now_ns += 100 * MS
    network.fire(2, "heartbeat")
    network.exchange()
    assert network.leaders() == [2] and network.replica(2).reads.lease_end_ns > network.now_ns
    network.world.in_flight[:] = [late]
    network.exchange(among=(0, 1))
    network.submit(1, B)
    network.exchange(among=(0, 1))
    if (1, B) in network.responses:
        network.submit(2, GET)
        require_no_stale_read(network, 2)


@pytest.mark.parametrize(
    ("schedule", "mutant"),
    [
        (confirmation_predates_the_read, mutants.CountsEarlierConfirmations),
        (follower_has_a_newer_leader, mutants.ConfirmsDeposedLeader),
        (confirmed_two_terms_ago, mutants.CountsConfirmationsOfOtherTerms),
        (delayed_grant, mutants.StartsLeaseAtReply),
        (an_early_election, mutants.VotesDuringLease),
        (a_restart_after_the_promise, mutants.ForgetsGrantedLeases),
        (a_newer_term_after_the_promise, mutants.IgnoresLeaseAfterTermChange),
        (a_follower_with_a_shorter_timeout, mutants.LeasesForItsOwnTimeout),
        (new_members_with_a_shorter_timeout, mutants.LeaseIgnoresNonMembers),
        (a_transfer_during_a_lease, mutants.KeepsLeaseDuringTransfer),
        (a_lease_after_a_transfer, mutants.RenewsLeaseDuringTransfer),
        (stale_timeout_now, mutants.AcceptsStaleTimeoutNow),
    ],
)
def test_a_schedule_breaks_the_mutant_and_not_the_protocol(schedule: Callable[[Any], None], mutant: Any) -> None:
    assert violated(schedule, Raft) is None
    assert violated(schedule, mutant) == "linearizability"


class LeasesForTooLong(Raft):
    """Holds its lease for five timeouts from the response, and skips the quorum check that would mask the bug."""

    __slots__ = ()

    def on_confirmed(self, ctx: Context, source: int, message: Confirmed) -> None:
        super().on_confirmed(ctx, source, message)
        if self.role == "leader":
            self.reads.lease_end_ns = ctx.clock_ns + 5 * self.reads.lease_ns

    class SkipsCheckQuorum(Transfer):
        __slots__ = ()

        def check_quorum(self, raft: Raft, ctx: Context) -> None: ...

    transfer_type = SkipsCheckQuorum


@pytest.mark.slow
def test_an_overlong_lease_causes_stale_reads() -> None:
    assert violations(world("lease", [ISOLATE_LEADER], f"{__file__}:LeasesForTooLong")) == {"linearizability"}
    assert violations(world("lease", [ISOLATE_LEADER])) == set()
