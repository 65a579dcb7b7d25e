"""After an outage, clients return to the nearest replica that can serve them."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import pytest
from fault_worlds import MATRIX, loaded, loaded_settings
from worlds import geography

from consensus_bench.contract import Command
from consensus_bench.live.clients import Clients
from consensus_bench.live.wire import Response
from consensus_bench.measure.operations import operations_of
from consensus_bench.simulation.fallbacks import Fallbacks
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


def test_live_clients_follow_the_same_rule(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = SimpleNamespace(
        settings=loaded_settings("raft", geography=geography(MATRIX, (0,))),
        clock=SimpleNamespace(now=lambda: 0),
        is_reachable=lambda site, member: member != 0,
        deduplicates=True,
        paths={},
        downlinks={(0, member): SimpleNamespace(cuts=0) for member in range(5)},
    )
    clients = Clients(cluster)
    client = clients._clients[0]
    sent = []

    def send(request):
        request.timer = SimpleNamespace(cancel=lambda: None)
        sent.append(client.contacts[request.contact])

    monkeypatch.setattr(clients, "_send", send)
    for timeouts in (3, 1, 0, 0):  # an outage, a trial that fails, one that succeeds, and an ordinary request
        request = clients._issue(client, 0)
        for _ in range(timeouts):
            clients._on_timeout(request)
        response = Response(client=0, sequence=client.sequence, result=0, committed_ns=0, executed_ns=0)
        clients._deliver_response(0, sent[-1], response)
    assert sent == [0, 1, 2, 3, 1, 2, 2, 2]
