"""When a host reports its leadership, and when it is told of ticks and of the outcome of a snapshot."""

import json

import pytest
from hosted_clusters import simulate

from consensus_bench.checking.random_runs.episodes import Episodes
from consensus_bench.checking.random_runs.seeds import run_seeds
from consensus_bench.contract import Cluster, Context
from consensus_bench.contract.context import NOTE, SEND_UNSYNCED
from consensus_bench.contract.registry import find_protocol, make_options
from consensus_bench.hosted.snapshot_status import SnapshotReceived

LATE = """
class Host(Node):
    late = []

    def handle(self, request):
        now, new = self.late, super().handle(request)
        self.late = [effect for effect in new if effect[0] == "leader"]
        return now + [effect for effect in new if effect[0] != "leader"]

serve(Host)
"""
SCRIPTED = """
import json

class Host:
    def __init__(self, start):
        pass

    def handle(self, request):
        return json.loads(request["body"]) if request["op"] == "message" else [["note", json.dumps(request)]]

serve(Host, FEATURED | {description})
"""
REPORTS = {"features": ["snapshots", "snapshot_status"], "snapshot_messages": ["Snap"]}
SEND_SNAPSHOT = '[["send", 2, "Snap", 1, 0, "[]", [], false]]'


class Streaming(Context):
    __slots__ = ()

    def snapshot_in_flight(self, to):
        return True


def scripted(host, description, **options):
    """Return replica 1 of a host that replies with the effects in a message, and notes every other request."""
    protocol = find_protocol(host(SCRIPTED.format(description=description)))
    return protocol(1, Cluster(3), make_options(protocol, options, 3))


def reply(replica, effects):
    replica.on_packet(Context(), 0, replica.packets["Vote"](1, 0, effects, ()))


def noted(ctx, op):
    requests = [json.loads(fact) for tag, fact, _ in ctx.effects if tag == NOTE]
    return [request for request in requests if request["op"] == op]


@pytest.mark.parametrize(
    ("adopts", "before", "after", "leads"),
    [
        ("log", (1, 0), (2, 0), False),
        ("log", (1, 0), (1, 0), True),
        ("", (1, 0), (2, 0), False),
        ("entry", (1, 1), (2, 0), False),
        ("entry", (1, 1), (2, 1), True),
        ("", (1, 2), (2, 3), False),
        ("", (1, 2), (2, 2), True),
    ],
)
def test_a_rivals_ballot_ends_the_leadership_until_the_next_report(host, adopts, before, after, leads):
    replica = scripted(host, {"adopts": adopts})
    reply(replica, f'[["state", {before[0]}, {before[1]}, ""], ["leader", 1], ["state", {after[0]}, {after[1]}, ""]]')
    assert replica.view().leader == (1 if leads else None)
    reply(replica, '[["leader", 1]]')
    assert replica.view().leader == 1


@pytest.mark.slow
def test_a_host_that_reports_leaders_one_reply_late_violates_nothing(host):
    assert run_seeds(host(LATE), range(4), style=Episodes).notes["elected"] > 4


@pytest.mark.parametrize(
    ("options", "tick_ms"), [({}, 100), ({"heartbeat_ms": 40, "election_timeout_ms": (62, 99)}, 12.4)]
)
def test_start_gives_the_length_of_a_tick(host, options, tick_ms):
    scripted(host, {}, **options).on_timer(ctx := Context(), "boot")
    [request] = noted(ctx, "start")
    assert request["start"]["tick_ms"] == tick_ms


def statuses_in(replica, ctx, ticks):
    for _ in range(ticks):
        replica.on_timer(ctx, "tick")
    return [(request["to"], request["delivered"]) for request in noted(ctx, "snapshot_status")]


def test_a_snapshot_is_delivered_once_its_receiver_has_all_of_it(host):
    replica = scripted(host, REPORTS, retry_ms=300)
    replica.on_packet(ctx := Context(), 0, replica.packets["Snap"](1, 0, "[]", ()))
    assert (SEND_UNSYNCED, 0, SnapshotReceived(0)) in ctx.effects
    reply(replica, SEND_SNAPSHOT)
    assert statuses_in(replica, Streaming(), 20) == []
    replica.on_snapshot_received(ctx := Context(), 2, SnapshotReceived(7))
    assert noted(ctx, "snapshot_status") == []
    for _ in range(2):
        replica.on_snapshot_received(ctx, 2, SnapshotReceived(0))
    assert statuses_in(replica, ctx, 20) == [(2, True)]


@pytest.mark.parametrize(("description", "reported"), [(REPORTS, [(2, False)]), ({"snapshot_messages": ["Snap"]}, [])])
def test_a_lost_snapshot_is_reported_only_to_a_host_that_asks(host, description, reported):
    replica = scripted(host, description, retry_ms=300)
    reply(replica, SEND_SNAPSHOT)
    assert statuses_in(replica, Context(), 3) == []
    assert statuses_in(replica, Context(), 20) == reported


def test_a_simulated_snapshot_is_reported_as_delivered(host):
    note = 'Featured.snapshot_status = lambda self, request: self.effects.append(["note", str(request["delivered"])])'
    spec = host(f"{note}\nserve(Featured, FEATURED | {REPORTS})\n")
    assert simulate(spec, ["crash:Dublin@0.5+1.5"], snapshot_every=5).facts["True"] > 0
