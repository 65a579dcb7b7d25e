"""Complete runs of the registered protocols: event counts, determinism, identical workloads, crash and restart."""

from typing import Any

import pytest
import simpy
from checking_helpers import slow_except
from worlds import MATRIX, geography, world

from consensus_bench.measure.operations import operations_of
from consensus_bench.simulation.events import Arrival, Response
from consensus_bench.simulation.network import Geography
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world_state import SECOND_NS

PROTOCOLS = ("multi-paxos", "raft", "epaxos")


@pytest.mark.parametrize("protocol", slow_except(PROTOCOLS, "raft"))
@pytest.mark.interpreted
def test_every_message_is_one_event_in_simpys_step(protocol: str, monkeypatch: pytest.MonkeyPatch) -> None:
    stepped: list[Any] = []
    step = simpy.Environment.step

    def traced(env: simpy.Environment) -> None:
        stepped.append(env._queue[0][3])
        step(env)

    monkeypatch.setattr(simpy.Environment, "step", traced)
    w = world(protocol)
    w.run()
    in_flight = [entry[3] for entry in w.env._queue if isinstance(entry[3], Arrival)]
    own = {machine.own_callback for machine in w.machines}
    messages = [event for event in stepped + in_flight if isinstance(event, Arrival) and event.callback not in own]
    sent = sum(m.counters().sent for m in w.machines) + operations_of(w).attempts.sum()
    assert len(messages) == sent > 100 * len(in_flight)
    assert sum(isinstance(event, Response) for event in stepped) == len(w.operations) > 500
    assert sum(not isinstance(event, Arrival) for event in stepped) < 0.2 * sent, "too many timer events"


def test_a_single_decree_protocol_runs() -> None:
    w = world("basic-paxos", workload=Workload(clients=1), duration_s=1.0, warmup_s=0.0, drain_s=1.0)
    w.run()
    assert len(list(w.verifier.chosen())) == 1
    assert all(w.verifier.executions(replica) == 1 for replica in range(5))


@pytest.mark.parametrize("protocol", PROTOCOLS)
@pytest.mark.slow
def test_a_run_is_deterministic(protocol: str) -> None:
    first, second, other = world(protocol), world(protocol), world(protocol, seed=4)
    for w in (first, second, other):
        w.run()
    assert operations_of(first) == operations_of(second)
    assert first.usage() == second.usage()
    assert not (operations_of(first).answered_ns[:50] == operations_of(other).answered_ns[:50]).all()


@pytest.mark.parametrize("rate", slow_except([0.0, 200.0], 200.0))
def test_protocols_receive_identical_operations(rate: float) -> None:
    """Keys, kinds, values and open-loop arrival times are independent of the protocol."""
    requests = []
    for protocol in PROTOCOLS:
        w = world(protocol, workload=Workload(clients=4, conflict=30.0, reads=0.5, rate=rate), duration_s=2.0)
        w.run()
        names = ["client", "sequence", "key", "kind", "value"] + (["due_ns"] if rate else [])
        rows = operations_of(w).tuples(*names)
        requests.append({row[:2]: row[2:] for row in rows})
    common = set.intersection(*map(set, requests))
    assert len(common) > 300
    for other in requests[1:]:
        assert [requests[0][at] for at in sorted(common)] == [other[at] for at in sorted(common)]
    if rate:
        assert requests[0] == requests[1] == requests[2]


@pytest.mark.parametrize("warmup_s", [0.0, 0.5])
@pytest.mark.slow
def test_the_first_election_leaves_no_backlog(warmup_s: float) -> None:
    """Open-loop arrivals start halfway through the warm-up, so that no requests queue up during the first election.

    At 96 % load, such a queue would take seconds to drain. It would inflate latency, and the measured throughput would
    exceed the offered load.
    """
    workload = Workload(rate=7400.0, swaps=0.5)
    w = world("multi-paxos", workload=workload, warmup_s=warmup_s, duration_s=1.0)
    w.run()
    due, answered = operations_of(w).due_ns, operations_of(w).answered_ns
    assert 0 <= due.min() - warmup_s / 2 * SECOND_NS < SECOND_NS / 100
    if warmup_s:
        start, end = warmup_s * SECOND_NS, SECOND_NS
        assert ((answered >= start) & (answered < end)).sum() < 1.02 * ((due >= start) & (due < end)).sum()


@pytest.mark.parametrize("protocol", PROTOCOLS)
@pytest.mark.parametrize("victim", [0, 2])
@pytest.mark.slow
def test_crash_and_restart_under_load(protocol: str, victim: int) -> None:
    """The leader or a follower crashes and recovers. All operations complete and all checks pass."""
    w = world(protocol, crashable=True, client_timeout_ms=2000.0, duration_s=12.0, workload=Workload(clients=2))

    def faults() -> Any:
        yield w.env.timeout(3 * SECOND_NS)
        w.crash(victim)
        yield w.env.timeout(4 * SECOND_NS)
        w.restart(victim)

    w.env.process(faults())
    w.run()
    answered = operations_of(w).answered_ns
    assert (answered > 0).all()
    assert (answered > 9 * SECOND_NS).sum() > 100
    assert w.machines[victim].counters().executed > 0


@pytest.mark.parametrize("protocol", slow_except(["multi-paxos", "raft"], "raft"))
def test_forwarded_requests_are_resent_to_the_new_leader(protocol: str) -> None:
    """Clients of surviving replicas do not have to time out."""
    w = world(protocol, crashable=True, client_timeout_ms=20_000.0, duration_s=4.0, workload=Workload(clients=3))

    def faults() -> Any:
        yield w.env.timeout(1 * SECOND_NS)
        w.crash(0)

    w.env.process(faults())
    w.run()
    operations = operations_of(w)
    elsewhere = operations.site != 0
    assert (operations.attempts[elsewhere] == 1).all()
    latency = operations.latency_ns
    assert 1 * SECOND_NS < latency[elsewhere].max() < 5 * SECOND_NS


@pytest.mark.slow
def test_clients_return_to_their_own_replica() -> None:
    """Clients fail over while their replica is down and return when it restarts."""
    w = world("raft", crashable=True, client_timeout_ms=500.0, duration_s=12.0, workload=Workload(clients=2))

    def faults() -> Any:
        yield w.env.timeout(3 * SECOND_NS)
        w.crash(2)
        yield w.env.timeout(4 * SECOND_NS)
        w.restart(2)

    w.env.process(faults())
    requests: list[tuple[int, int]] = []
    site = w.sites[2]
    for replica, link in enumerate(site.links):

        def record(event: Any, replica: int = replica, deliver: Any = link.callback) -> None:
            requests.append((w.env.now, replica))
            deliver(event)

        link.callback = record
    w.run()
    local = [at for at, replica in requests if replica == 2]
    remote = [at for at, replica in requests if replica != 2]
    assert min(remote) > 3 * SECOND_NS
    assert max(remote) < 7.5 * SECOND_NS
    assert sum(at > 8 * SECOND_NS for at in local) > 10
    assert not any(3.6 * SECOND_NS < at < 7 * SECOND_NS for at in local), "clients do not retry at a crashed replica"


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_clients_without_a_replica_at_their_site(protocol: str) -> None:
    where = geography(MATRIX)
    where = Geography(where.places, where.one_way_ns, (0, 1, 2), (3, 4))
    w = world(protocol, geography=where, workload=Workload(clients=2))
    w.run()
    assert (operations_of(w).answered_ns > 0).all()
    assert set(operations_of(w).site.tolist()) == {0, 1}
