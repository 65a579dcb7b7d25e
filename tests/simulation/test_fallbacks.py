"""After an outage, clients stay at, or return to, the nearest replica that can serve them."""

from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest
from fault_worlds import MATRIX, loaded, loaded_settings
from worlds import geography, uniform

from consensus_bench.contract import Command
from consensus_bench.live.clients import Clients
from consensus_bench.live.wire import Response
from consensus_bench.measure.operations import operations_of
from consensus_bench.simulation.fallbacks import Fallbacks, Served
from consensus_bench.simulation.workload import Workload

SWIFT_RAFT = f"{Path(__file__).parents[2] / 'docs/examples/swift_raft.py'}:SwiftRaft"
CONTACTS = (7, 5, 3, 1)
WRITE = Command(0, 1, "put", "x", 1)
READ = Command(0, 2, "get", "x")
SLOW_ELECTION = {"election_timeout_ms": (1700.0, 1900.0)}


def after_timeouts(down, command=WRITE):
    """A client with a timeout of 10 ns, which has given up on all contacts but the last."""
    fallbacks = Fallbacks(lambda replica: replica not in down, 10)
    for replica in CONTACTS[:-1]:
        fallbacks.timed_out(replica, command)
    return fallbacks


def test_the_first_contact_needs_a_trial_only_once_another_has_responded() -> None:
    fallbacks = after_timeouts(set())
    assert fallbacks.nearest(CONTACTS, 3) == 0
    fallbacks.responded(1, WRITE)
    assert fallbacks.nearest(CONTACTS, 3) == 3
    assert fallbacks.begin_trial(CONTACTS, 3, WRITE, 0) == 0


def test_sessions_share_a_bypassed_machine_and_its_trials() -> None:
    owner = Fallbacks(lambda _: True, 10)
    first, second = (Fallbacks(lambda _: True, 10, owner) for _ in range(2))
    first.timed_out(7, WRITE)
    assert second.skip_avoided(CONTACTS, 0) == 0, "only the first session's group may be down"
    first.responded(5, WRITE)
    assert second.skip_avoided(CONTACTS, 0) == 1
    assert [each.begin_trial(CONTACTS, 1, WRITE, 0) for each in (second, first)] == [0, 1]
    second.responded(7, WRITE)
    assert [each.nearest(CONTACTS, 1) for each in (second, first)] == [0, 1]


def test_a_machine_that_serves_other_sessions_is_not_avoided_by_them() -> None:
    owner = Fallbacks(lambda _: True, 10)
    first, second = (Fallbacks(lambda _: True, 10, owner) for _ in range(2))
    first.timed_out(7, WRITE, serves_others=True)
    first.responded(5, WRITE)
    assert first.nearest(CONTACTS, 1) == 1
    assert second.skip_avoided(CONTACTS, 0) == 0


def test_only_a_later_request_of_the_kind_shows_that_a_replica_works() -> None:
    served = Served()
    served.add(7, WRITE, 20)
    served.add(7, WRITE, 10)
    served.add(7, READ, 30)
    assert [served.since(since_ns, 7, WRITE) for since_ns in (19, 20, 29)] == [True, False, False]
    assert [served.since(since_ns, 7, READ) for since_ns in (19, 29, 30)] == [True, True, False]
    assert not served.since(0, 5, READ)
    served.forget(7)
    assert not served.since(0, 7, READ)


def test_a_fallback_that_was_down_needs_no_trial() -> None:
    down = {7, 5}
    fallbacks = after_timeouts(down)
    assert fallbacks.nearest(CONTACTS, 3) == 3
    down.remove(5)
    assert fallbacks.nearest(CONTACTS, 3) == 1


def test_trials_wait_for_the_end_of_the_outage_and_become_rarer() -> None:
    fallbacks = after_timeouts({7, 5})
    assert fallbacks.nearest(CONTACTS, 3) == fallbacks.begin_trial(CONTACTS, 3, WRITE, 0) == 3
    fallbacks.responded(1, WRITE)
    assert [now for now in range(300) if fallbacks.begin_trial(CONTACTS, 3, WRITE, now) == 2] == [0, 40, 120, 280]
    fallbacks.responded(3, WRITE)
    assert fallbacks.nearest(CONTACTS, 3) == 2


@pytest.mark.parametrize(("lost", "contact"), [(READ, 2), (WRITE, 3)])
def test_a_read_vouches_only_for_reads(lost: Command, contact: int) -> None:
    fallbacks = after_timeouts({7, 5}, lost)
    fallbacks.responded(1, READ)
    assert fallbacks.nearest(CONTACTS, 3) == 3
    assert fallbacks.begin_trial(CONTACTS, 3, READ, 0) == contact
    fallbacks.responded(3, READ)
    assert fallbacks.nearest(CONTACTS, 3) == contact


def attempts_and_contacts(protocol, faults, **changes):
    """Run clients at p0 only. Return the attempts of the requests after 4 s, and each session's last replica."""
    settings = {"geography": geography(MATRIX, (0,)), "duration_s": 6.0, "client_timeout_ms": 500.0}
    workload = Workload(clients=1, conflict=0.0, think_ms=50.0)
    world = loaded(protocol, faults, **{"workload": workload, **settings, **changes})
    world.run()
    operations = operations_of(world)
    sessions = [session for client in world.population.clients for session in client.sessions or [client]]
    return list(operations.attempts[operations.due_ns > 4e9]), {s.contacts[s.contact] for s in sessions}


def test_a_client_leaves_the_far_replica_to_which_an_election_drove_it() -> None:
    attempts, contacts = attempts_and_contacts("raft", ["crash:p0@1"], options=SLOW_ELECTION)
    assert (set(attempts), contacts) == ({1}, {1})


@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["multi-paxos", "raft+groups", pytest.param(SWIFT_RAFT, id="counting")])
@pytest.mark.parametrize("rate", [0.0, 20.0])
@pytest.mark.parametrize("fault", ["crash:p0@1", "partition:p0|replicas@1 partition:p0>clients@1"])
def test_every_kind_of_client_returns(protocol: str, rate: float, fault: str) -> None:
    options = SLOW_ELECTION | ({"groups": 2, "leaders": "one-site"} if "groups" in protocol else {})
    workload = Workload(clients=1, conflict=0.0, think_ms=50.0, rate=rate)
    attempts, contacts = attempts_and_contacts(protocol, fault.split(), options=options, workload=workload)
    assert (set(attempts), contacts) == ({1}, {1})


@pytest.mark.slow
@pytest.mark.parametrize("cut", ["p1|replicas", "p1>replicas", "replicas>p1"])
@pytest.mark.parametrize("rate", [0.0, 20.0])
def test_a_fallback_without_peers_costs_only_its_trials(cut: str, rate: float) -> None:
    workload = Workload(clients=1, conflict=0.0, think_ms=50.0, rate=rate)
    changes = {"workload": workload, "first_leader": 2, "duration_s": 9.0}
    attempts, contacts = attempts_and_contacts("raft", ["crash:p0@1", f"partition:{cut}@1"], **changes)
    assert contacts == {2}
    assert 1 <= len(attempts) - attempts.count(1) <= 2 < len(attempts) / 10

    _, contacts = attempts_and_contacts("raft", ["crash:p0@1", f"partition:{cut}@1+4"], **changes)
    assert contacts == {1}


@pytest.mark.parametrize("rate", [0.0, pytest.param(20.0, marks=pytest.mark.slow)])
def test_local_reads_do_not_lure_a_client_back_to_a_fallback_without_peers(rate: float) -> None:
    workload = Workload(clients=1, conflict=0.0, think_ms=50.0, reads=0.7, rate=rate)
    changes = {"workload": workload, "first_leader": 2, "duration_s": 14.0, "options": {"reads": "local"}}
    attempts, contacts = attempts_and_contacts("raft", ["crash:p0@1", "partition:p1|replicas@1"], **changes)
    assert contacts == {2}
    assert 1 <= len(attempts) - attempts.count(1) <= 2


@pytest.mark.slow
@pytest.mark.parametrize(("cut", "rate"), [("p0>replicas", 0.0), ("replicas>p0", 20.0)])
@pytest.mark.parametrize(("protocol", "options"), [("raft", {}), ("epaxos", {}), ("raft+groups", {"groups": 8})])
def test_a_first_contact_without_peers_costs_only_its_trials(protocol, options, cut: str, rate: float) -> None:
    workload = Workload(clients=1, conflict=0.0, think_ms=50.0, rate=rate)
    changes = {"workload": workload, "duration_s": 10.0, "options": options}
    attempts, contacts = attempts_and_contacts(protocol, [f"partition:{cut}@0.6"], **changes)
    assert 0 not in contacts
    assert 1 <= len(attempts) - attempts.count(1) <= 2 < len(attempts) / 10


@pytest.mark.parametrize(
    ("protocol", "options"),
    [
        ("raft-etcd", {}),
        pytest.param("raft-hashicorp", {}, marks=pytest.mark.slow),
        pytest.param("raft-etcd+groups", {"groups": 2, "leaders": "one-site"}, marks=pytest.mark.slow),
        pytest.param("raft-etcd+groups", {"groups": 16, "leaders": "one-site"}, marks=pytest.mark.slow),
    ],
)
def test_requests_lost_in_an_election_drive_no_client_to_the_crashed_leader(protocol, options) -> None:
    """These presets forward a request only once. The lost ones time out when their replica serves again."""
    equally_near = msgspec.structs.replace(uniform(3, 20.0), tie_order=(0, 1, 2))
    settings = {"geography": equally_near, "duration_s": 6.0, "client_timeout_ms": 3000.0, "seed": 1}
    world = loaded(protocol, ["crash:p0@1"], workload=Workload(rate=150.0, conflict=0.0), options=options, **settings)
    world.run()
    operations = operations_of(world)
    retried_ns = operations.due_ns[(operations.site > 0) & (operations.attempts > 1)]
    assert len(retried_ns) > 100
    assert retried_ns.max() < 3e9, "no request is lost after the elections"


def live_clients(monkeypatch, is_reachable, clock):
    """Return the live clients of one site, and the list of the replicas to which they send."""
    cluster = SimpleNamespace(
        settings=loaded_settings("raft", geography=geography(MATRIX, (0,))),
        clock=SimpleNamespace(now=clock),
        is_reachable=lambda site, member: is_reachable(member),
        deduplicates=True,
        paths={},
        downlinks={(0, member): SimpleNamespace(cuts=0) for member in range(5)},
    )
    clients = Clients(cluster)
    sent = []

    def send(request):
        request.attempts += 1
        request.timer = SimpleNamespace(cancel=lambda: None)
        sent.append(request.client.contacts[request.contact])

    monkeypatch.setattr(clients, "_send", send)
    return clients, sent


def test_live_clients_stay_at_a_replica_that_has_served_a_later_request(monkeypatch: pytest.MonkeyPatch) -> None:
    now_ns = 0
    clients, sent = live_clients(monkeypatch, lambda member: True, lambda: now_ns)
    client = clients._clients[0]
    client.stream = iter([("put", key, key, 8, (), 0) for key in (1, 2, 3, 4)])

    def respond(member, sequence):
        response = Response(client=0, sequence=sequence, result=0, committed_ns=0, executed_ns=0)
        clients._deliver_response(0, member, response)

    lost = clients._issue(client, now_ns)
    now_ns = 10**9
    clients._issue(client, now_ns)
    respond(0, 2)
    now_ns = 2 * 10**9
    clients._on_timeout(lost)
    respond(1, 1)
    clients._issue(client, now_ns)
    clients._issue(client, now_ns)
    assert sent == [0, 0, 1, 0, 0]


def test_live_clients_follow_the_same_rule(monkeypatch: pytest.MonkeyPatch) -> None:
    clients, sent = live_clients(monkeypatch, lambda member: member != 0, lambda: 0)
    client = clients._clients[0]
    for timeouts in (3, 1, 0, 0):  # an outage, a trial that fails, one that succeeds, and an ordinary request
        request = clients._issue(client, 0)
        for _ in range(timeouts):
            clients._on_timeout(request)
        response = Response(client=0, sequence=client.sequence, result=0, committed_ns=0, executed_ns=0)
        clients._deliver_response(0, sent[-1], response)
    assert sent == [0, 1, 2, 3, 1, 2, 2, 2]
