"""Lease reads (Paxos Made Live, section 5.2) and quorum reads in Multi-Paxos."""

from typing import Any

import multi_paxos_mutants as mutants
import numpy as np
import pytest
from fault_worlds import loaded
from paxos_network import Network, damage_disk, put, sent
from worlds import MS

from consensus_bench.checking.random_runs import run_seeds
from consensus_bench.contract import Cluster, Command, ConfigError, Effect, Replica
from consensus_bench.contract.context import ANSWER, READ
from consensus_bench.contract.registry import make_options
from consensus_bench.contract.steps import Deliver, Recover, Request, Start, Timer, step
from consensus_bench.measure.execution import run_and_check
from consensus_bench.measure.operations import operations_of
from consensus_bench.protocols.multi_paxos import MultiPaxos, MultiPaxosOptions
from consensus_bench.protocols.multi_paxos.core import Accept, Accepted, Forward, Heartbeat, Nack, Prepare, Promise
from consensus_bench.protocols.multi_paxos.leases import Extend, Extended
from consensus_bench.protocols.multi_paxos.quorum_reads import ReadQuery, ReadReply
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world import World

GET = Command(1, 1, "get", "x")
A, B = put(1, client=2), put(1, client=3)


def served(effects: list[Effect]) -> list[Any]:
    """Return the reads that ``effects`` executes, and check that each gets a response."""
    assert [a for tag, a, _ in effects if tag == READ] == [a for tag, a, _ in effects if tag == ANSWER]
    return [a for tag, a, _ in effects if tag == READ]


def leader(*reported: Any, size: int = 3, now_ms: float = 0.0, **options: Any) -> MultiPaxos:
    """Return replica 0, elected at ballot (1, 0) at the given time and with the given phase-1 reports."""
    settings = {"reads": "lease", "clock_drift_bound": 0.25, **options}
    paxos = MultiPaxos(0, Cluster(size, (), 0), MultiPaxosOptions(**settings))
    step(paxos, Start())
    for source in range(paxos.phase1_quorum):
        step(paxos, Deliver(source, Promise((1, 0), reported)), round(now_ms * MS))
    assert paxos.role == "leader"
    return paxos


def follower(**options: Any) -> MultiPaxos:
    """Replica 1, which follows replica 0 and has granted it a lease at 100 ms."""
    paxos = MultiPaxos(1, Cluster(3), MultiPaxosOptions(**{"reads": "lease", **options}))
    step(paxos, Deliver(0, Heartbeat((1, 0), 1)))
    assert sent(step(paxos, Deliver(0, Extend((1, 0), 1)), 100 * MS), Extended) == [(0, Extended((1, 0), 1))]
    return paxos


# --- leases -----------------------------------------------------------------------------------------------------------


def test_a_lease_starts_at_its_request_and_is_shortened_by_the_drift_bound() -> None:
    paxos = leader(now_ms=100)
    assert served(step(paxos, Request(GET), 110 * MS)) == []
    assert served(step(paxos, Deliver(1, Extended((1, 0), 1)), 150 * MS)) == [GET]
    assert served(step(paxos, Request(GET), 899 * MS)) == [GET]
    assert served(step(paxos, Request(GET), 900 * MS)) == [], "the lease ends at 100 + 1000 / 1.25 = 900 ms"


@pytest.mark.parametrize(("given", "lease_ms"), [({}, 600), ({"tick_timeouts": True}, 500), ({"lease_ms": 700.0}, 700)])
def test_the_lease_is_the_minimum_election_timeout_unless_set(given: dict[str, Any], lease_ms: int) -> None:
    paxos = leader(election_timeout_ms=(600.0, 900.0), **given)
    assert paxos.leases.promise_ns == lease_ms * MS
    assert paxos.options.lease_ms == lease_ms


def test_reads_go_through_the_log_if_the_lease_expires_on_its_way() -> None:
    paxos = leader()
    step(paxos, Request(GET), 700 * MS)
    effects = step(paxos, Deliver(1, Extended((1, 0), 1)), 800 * MS)
    assert served(effects) == []
    assert [accept.commands for _, accept in sent(effects, Accept)] == [(GET,)]


@pytest.mark.slow
def test_an_expired_grant_vouches_for_no_read() -> None:
    """The grants reach p0 only after its successor has served writes."""
    faults = ["slow-link:replicas>p0@2+7,delay=4s", "partition:p0>replicas@3+6"]
    settings = {"options": {"reads": "lease", "check_quorum": False}, "duration_s": 9.0, "client_timeout_ms": 9000.0}
    workload = Workload(rate=30.0, conflict=100.0, reads=0.7)
    mutant = "multi_paxos_mutants:ReadsUnderExpiredGrant"
    assert violations(loaded(mutant, faults, workload=workload, **settings)) == {"linearizability"}
    assert violations(loaded("multi-paxos", faults, workload=workload, **settings)) == set()


def test_a_read_that_missed_its_lease_waits_behind_the_writes_and_is_proposed_once() -> None:
    paxos = leader()
    for command in (A, GET, GET):
        step(paxos, Request(command), 700 * MS)
    [(_, accept)] = sent(step(paxos, Deliver(1, Extended((1, 0), 1)), 800 * MS), Accept)
    assert (accept.slot, accept.commands) == (paxos.slot_out + 1, (GET,))

    step(paxos, Timer("heartbeat"), 810 * MS)
    assert served(step(paxos, Deliver(1, Extended((1, 0), 2)), 820 * MS)) == []


def test_heartbeats_renew_the_lease() -> None:
    paxos = leader()
    assert sent(step(paxos, Timer("heartbeat"), 500 * MS), Extend) == [((1, 2), Extend((1, 0), 2))]
    step(paxos, Deliver(2, Extended((1, 0), 2)), 550 * MS)
    assert served(step(paxos, Request(GET), 1299 * MS)) == [GET]
    assert served(step(paxos, Deliver(1, Extended((1, 0), 1)), 1300 * MS)) == [], "a stale grant has no effect"
    assert served(step(paxos, Request(GET), 1300 * MS)) == []


@pytest.mark.parametrize(("phase1", "phase2", "needed"), [(0, 0, 3), (2, 4, 4), (4, 2, 2)])
def test_grantors_intersect_every_phase_1_quorum(phase1: int, phase2: int, needed: int) -> None:
    paxos = leader(size=5, phase1_quorum=phase1, phase2_quorum=phase2)
    step(paxos, Request(GET))
    responses = [len(served(step(paxos, Deliver(source, Extended((1, 0), 1)), MS))) for source in range(1, 5)]
    assert responses.index(1) == needed - 2, "the leader's own grant counts, and the list is indexed from 0"


def test_a_new_leader_executes_recovered_slots_before_reading() -> None:
    paxos = leader((1, (0, 1), A))
    assert served(step(paxos, Deliver(1, Extended((1, 0), 1)))) == []
    assert served(step(paxos, Request(GET))) == []
    step(paxos, Deliver(1, Accepted((1, 0), 1)))
    effects = step(paxos, Deliver(2, Accepted((1, 0), 1)))
    assert [a for tag, a, _ in effects if tag == READ] == [GET]


def test_a_grantor_makes_no_other_promise_during_the_lease() -> None:
    paxos = follower()
    assert step(paxos, Deliver(2, Prepare((2, 2), 1)), 1099 * MS) == []
    assert sent(step(paxos, Timer("election"), 1000 * MS), Prepare) == []
    assert sent(step(paxos, Deliver(2, Prepare((2, 2), 1)), 1100 * MS), Promise)


def test_the_holder_of_the_lease_may_take_a_higher_ballot() -> None:
    assert sent(step(follower(), Deliver(0, Prepare((3, 0), 1)), 200 * MS), Promise)


def test_learning_a_ballot_does_not_bypass_the_lease() -> None:
    """A Nack raises the grantor's ballot to that of replica 2. The lease must still block a Promise at that ballot."""
    paxos = follower()
    step(paxos, Deliver(2, Nack((2, 2))), 200 * MS)
    assert not sent(step(paxos, Deliver(2, Prepare((2, 2), 1)), 300 * MS), Promise)


def test_a_restarted_replica_may_have_granted_a_lease() -> None:
    paxos = MultiPaxos(1, Cluster(3), MultiPaxosOptions(reads="lease"))
    step(paxos, Recover({"promised": (1, 0)}), 5000 * MS)
    assert step(paxos, Deliver(2, Prepare((2, 2), 1)), 5999 * MS) == []
    assert sent(step(paxos, Deliver(2, Prepare((2, 2), 1)), 6000 * MS), Promise)


def old_leader_requests_a_lease(protocol: type[Replica]) -> Network:
    """After the lease of 0 expires, 1 and 2 choose A. Then 0 requests a new lease from 2."""
    network = Network(protocol, first_leader=0, reads="lease")
    network.exchange()
    network.world.clock = lambda replica: 10_000 * MS
    network.fire(1, "election")
    network.exchange(among={1, 2})
    network.submit(1, A)
    network.exchange(among={1, 2})
    network.fire(0, "heartbeat")
    network.deliver(0, 2, Extend)
    if network.in_flight(Extended):
        network.deliver(2, 0, Extended)
    network.world.in_flight.clear()
    network.submit(0, GET)
    return network


def test_an_old_leader_is_granted_no_lease() -> None:
    assert old_leader_requests_a_lease(MultiPaxos).responses == [(1, A)]
    assert old_leader_requests_a_lease(mutants.GrantsLeaseToDeposedLeader).responses == [(1, A), (0, GET)], (
        "the read is stale: it misses A"
    )


def forgotten_grant(protocol: type[Replica]) -> Network:
    """Replica 1 succeeds 0, whose lease request to 2 is still in flight. Replica 2 grants 1 a lease and crashes before
    persisting its promise. It then grants 0 a lease and receives a Prepare."""
    network = Network(protocol, first_leader=0, reads="lease", lease_ms=5000.0)
    network.exchange()
    network.world.clock = lambda replica: 10_000 * MS
    network.fire(0, "heartbeat")
    late = [packet for packet in network.world.in_flight if packet[1] == 2]
    network.world.in_flight.clear()
    network.world.clock = lambda replica: 20_000 * MS
    network.fire(1, "election")
    network.stalled_disks.add(2)
    for me in (0, 1):
        network.deliver(1, me, Prepare)
        network.deliver(me, 1, Promise)
    network.deliver(1, 2, Heartbeat)
    network.deliver(1, 2, Extend)
    network.deliver(2, 1, Extended)
    network.crash(2)
    network.world.in_flight[:] = late
    network.exchange(among={0, 2})
    network.fire(0, "election")
    network.exchange(among={0, 2})
    network.submit(0, A)
    network.exchange(among={0, 2})
    network.submit(1, GET)
    return network


def test_a_new_grant_does_not_override_a_forgotten_one() -> None:
    assert forgotten_grant(MultiPaxos).responses == [(1, GET)]
    assert forgotten_grant(mutants.NewGrantEndsRestartWait).responses == [(0, A), (1, GET)], (
        "the read is stale: it misses A"
    )


def test_a_former_leader_forwards_its_pending_reads() -> None:
    paxos = leader()
    step(paxos, Request(GET))
    step(paxos, Deliver(2, Nack((2, 2))))
    assert sent(step(paxos, Deliver(2, Heartbeat((2, 2), 1))), Forward) == [(2, Forward(GET, (2, 2)))]


# --- quorum reads -----------------------------------------------------------------------------------------------------


def test_a_quorum_read_waits_for_the_reported_slots() -> None:
    paxos = MultiPaxos(1, Cluster(3), MultiPaxosOptions(reads="quorum"))
    step(paxos, Deliver(0, Accept((1, 0), 1, (A,), 1)))
    assert sent(step(paxos, Request(GET)), ReadQuery) == [((0, 2), ReadQuery(0, 1))]
    assert served(step(paxos, Deliver(2, ReadReply(0, 1, 3)))) == []
    step(paxos, Deliver(0, Accept((1, 0), 2, (B,), 2)))
    effects = step(paxos, Deliver(0, Heartbeat((1, 0), 3)))
    assert [a for tag, a, _ in effects if tag == READ] == [GET]


def test_a_lost_query_is_retransmitted() -> None:
    paxos = MultiPaxos(1, Cluster(5), MultiPaxosOptions(reads="quorum"))
    step(paxos, Request(GET))
    step(paxos, Deliver(3, ReadReply(0, 1, 1)))
    assert sent(step(paxos, Timer("retry")), ReadQuery) == [((0, 2, 4), ReadQuery(0, 1))]
    assert sent(step(paxos, Request(GET)), ReadQuery) == []
    assert served(step(paxos, Deliver(4, ReadReply(0, 1, 1)))) == [GET]


def reply_from_before_a_restart(protocol: type[Replica]) -> Network:
    """Replica 2 replies to 1, which crashes. Replicas 0 and 2 choose A. The old reply arrives during a new read at
    1."""
    network = Network(protocol, first_leader=0, reads="quorum")
    network.exchange()
    network.submit(1, GET)
    network.deliver(1, 2, ReadQuery)
    late = network.in_flight(ReadReply)
    network.world.in_flight.clear()
    network.submit(0, A)
    network.exchange(among={0, 2})
    network.world.clock = lambda replica: MS
    network.crash(1)
    network.submit(1, GET)
    network.world.in_flight[:] = late
    network.exchange(among={1, 2})
    return network


def test_a_reply_to_an_earlier_incarnation_is_ignored() -> None:
    assert reply_from_before_a_restart(MultiPaxos).responses == [(0, A)]
    assert reply_from_before_a_restart(mutants.CountsStaleReadReplies).responses == [(0, A), (1, GET)], (
        "the read is stale: it misses A"
    )


@pytest.mark.parametrize("reader", [0, 1, 2])
def test_the_leader_fills_a_slot_that_a_read_waits_for(reader: int) -> None:
    """Only 1 has accepted A. Replica 2 is elected without learning of A, and no further requests arrive."""
    for protocol, responses in ((MultiPaxos, [(reader, GET)]), (mutants.IgnoresFillRequests, [])):
        network = Network(protocol, first_leader=0, reads="quorum")
        network.exchange()
        network.stalled_disks.add(0)
        network.submit(0, A)
        network.deliver(0, 1, Accept)
        network.world.in_flight.clear()
        network.crash(0)
        network.fire(2, "election")
        network.exchange(among={0, 2})
        network.fire(2, "heartbeat")
        network.exchange()
        network.submit(reader, GET)
        if reader != 1:
            network.drop(reader, 2 - reader, ReadQuery)
        network.exchange()
        for _ in range(2):
            for me in range(3):
                network.fire(me, "retry")
                network.exchange()
            network.fire(2, "heartbeat")
            network.exchange()
        assert network.responses == responses


def queried_replica_lost_its_disk(protocol: type[Replica]) -> Network:
    """Replicas 0 and 1 choose A, and 1 loses its disk. Replica 2, which lacks A, queries 1 for a read."""
    network = Network(protocol, first_leader=0, reads="quorum")
    network.exchange()
    network.submit(0, A)
    network.exchange(among={0, 1})
    damage_disk(network, 1)
    network.submit(2, GET)
    network.exchange(among={1, 2})
    return network


def test_a_replica_with_a_lost_disk_does_not_reply_to_read_queries() -> None:
    assert queried_replica_lost_its_disk(MultiPaxos).responses == [(0, A)]
    assert queried_replica_lost_its_disk(mutants.RepliesToReadsAfterDiskLoss).responses == [(0, A), (2, GET)], (
        "the read is stale: it misses A"
    )


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"reads": "lease", "lease_ms": 100.0}, "lease_ms = 100.0: must exceed heartbeat_ms"),
        ({"clock_drift_bound": 1.0}, "clock_drift_bound = 1.0"),
        ({"reads": "stale"}, "reads"),
    ],
)
def test_invalid_options_are_rejected(settings: dict[str, Any], message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        make_options(MultiPaxos, settings, 3)


# --- simulated runs ---------------------------------------------------------------------------------------------------

ISOLATE_LEADER = "partition:p0|replicas@3+4"
SLOW_CLOCK = "clock-drift:p0@0.5+8,ppm=-500000"


def world(reads: str, faults: list[str], protocol: str = "multi-paxos", **options: Any) -> World:
    return loaded(
        protocol,
        faults,
        workload=Workload(clients=3, conflict=100.0, reads=0.6, swaps=0.2),
        options={"reads": reads, "election_timeout_ms": (1000.0, 1200.0), **options},
        client_timeout_ms=700.0,
        drain_s=60.0,
    )


def violations(simulation: World) -> set[str]:
    result = run_and_check(simulation)
    return {check.property for check in result.checks if check.verdict == "violated"}


FAULT_SCENARIOS: dict[str, list[str]] = {
    "no faults": [],
    "the leader is partitioned": [ISOLATE_LEADER],
    "all replicas restart": ["crash:all@3+0.05"],
    "a follower restarts": ["partition:p0|p1,p2@3+4", "crash:p3@3.1+0.02", "crash:p4@3.3+0.02", ISOLATE_LEADER],
    "messages are reordered, duplicated and dropped": [
        "reordering-link:all@1+7,rate=0.3,delay=900 ms", "duplicating-link:all@1+7,rate=0.3", "dropping-link:all@1+7",
    ],
}  # fmt: skip


@pytest.mark.parametrize("name", FAULT_SCENARIOS)
@pytest.mark.parametrize("reads", ["lease", "quorum"])
@pytest.mark.slow
def test_reads_are_linearizable(reads: str, name: str) -> None:
    simulation = world(reads, FAULT_SCENARIOS[name])
    assert violations(simulation) == set()
    assert (operations_of(simulation).answered_ns > 0).all()


@pytest.mark.slow
def test_excessive_clock_drift_causes_detected_stale_reads() -> None:
    """The leader's clock runs at half speed, and it does not notice that the others have elected another one."""
    assert violations(world("lease", [SLOW_CLOCK, ISOLATE_LEADER])) == {"linearizability"}
    assert violations(world("lease", [SLOW_CLOCK, ISOLATE_LEADER], clock_drift_bound=0.99, lease_ms=3000.0)) == set(), (
        "the drift is within the bound"
    )
    assert violations(world("quorum", [SLOW_CLOCK, ISOLATE_LEADER])) == set(), "this read mode uses no clock"


@pytest.mark.slow
@pytest.mark.parametrize(("reads", "round_trip_ms"), [("log", 40.0), ("quorum", 40.0), ("lease", 0.0)])
def test_read_latency_at_the_leader(reads: str, round_trip_ms: float) -> None:
    """The round trip from p0 to a majority is 40 ms; CPU and disk costs add less than 2 ms. The load is light because a
    quorum read also waits for writes in flight."""
    simulation = loaded("multi-paxos", workload=Workload(clients=1, conflict=0.0, reads=0.5), options={"reads": reads})
    simulation.run()
    table = operations_of(simulation)
    leader_reads = (table.site == 0) & (table.kind == table.kind.min())
    latencies = table.answered_ns[leader_reads] - table.due_ns[leader_reads]
    assert np.median(latencies) / MS == pytest.approx(round_trip_ms, abs=4.0)


@pytest.mark.parametrize("settings", [{"reads": "lease"}, {"reads": "quorum", "snapshot_every": 5}])
@pytest.mark.slow
def test_random_schedules(settings: dict[str, Any]) -> None:
    summary = run_seeds("multi-paxos", range(30), settings=settings)
    run_seeds("multi-paxos", range(30, 40), size=5, settings={**settings, "phase1_quorum": 4, "phase2_quorum": 2})
    assert summary.messages.get("Extended", 0) + summary.messages.get("ReadReply", 0) > 300


# --- mutants ----------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("mutant", "faults"),
    [
        (mutants.StartsLeaseAtReply, [ISOLATE_LEADER]),
        (mutants.IgnoresClockDrift, [SLOW_CLOCK, ISOLATE_LEADER]),
        (mutants.PromisesDuringLeases, [ISOLATE_LEADER]),
        (
            mutants.ForgetsGrantedLeases,
            [ISOLATE_LEADER, "crash:p1@3.05+0.02", "crash:p2@3.05+0.02", "crash:p3@3.05+0.02"],
        ),
        (mutants.LeaseQuorumTooSmall, ["partition:p0|p3,p4@2+3", "partition:p0|replicas@5+3"]),
    ],
    ids=lambda value: getattr(value, "__name__", ""),
)
@pytest.mark.slow
def test_a_non_exclusive_lease_causes_stale_reads(mutant: Any, faults: list[str]) -> None:
    """The old leader at p0 does not learn of its successor. Its clients keep reading there, as none times out."""
    settings = {
        "workload": Workload(rate=150.0, conflict=100.0, reads=0.8),
        "options": {"election_timeout_ms": (1000.0, 1200.0), "lease_ms": 3000.0, **mutant.settings},
        "client_timeout_ms": 10_000.0,
        "drain_s": 60.0,
    }
    assert violations(loaded(f"multi_paxos_mutants:{mutant.__name__}", faults, **settings)) == {"linearizability"}
    assert violations(loaded("multi-paxos", faults, **settings)) == set()
