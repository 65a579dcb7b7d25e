"""Clients that count replies, and the check of their writes, in the simulator."""

import pytest
from early_responders import DirectAcks, spec
from worlds import MS, geography, uniform

from consensus_bench.contract import ClientDelays
from consensus_bench.measure.execution import NO_ERROR, run_and_check
from consensus_bench.simulation.faults.parsing import parse_fault
from consensus_bench.simulation.network import NO_JITTER, Geography
from consensus_bench.simulation.process_loading import ProcessError
from consensus_bench.simulation.profiles import find_profile
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world import World
from consensus_bench.simulation.world_state import Settings
from consensus_bench.verification.acknowledged import ACKNOWLEDGED

RTTS = [[0, 40, 100, 60], [40, 0, 80, 30], [100, 80, 0, 20], [60, 30, 20, 0]]
REMOTE = Geography(geography(RTTS).places, geography(RTTS).one_way_ns, (0, 1, 2), (0, 3))


def build(name, *faults, where=None, conflict=0, **changes):
    settings = {"duration_s": 1.0, "warmup_s": 0.3, "drain_s": 1.0, "options": {"heartbeat_ms": 500.0}} | changes
    return World(
        Settings(
            protocol=spec(name), geography=where or uniform(3, 100), profile=find_profile("zero"), seed=1,
            workload=Workload(clients=1, conflict=conflict, think_ms=20), jitter=NO_JITTER, first_leader=0,
            faults=tuple(map(parse_fault, faults)), **settings,
        )
    )  # fmt: skip


def run(*arguments, **changes):
    result = run_and_check(build(*arguments, **changes))
    table = result.operations
    return result, {check.property: check.verdict for check in result.checks}, table


@pytest.mark.parametrize("route", ["nearest", "leader", "direct"])
def test_the_client_waits_for_exactly_the_replies_that_it_needs_on_every_route(route):
    _, verdicts, table = run("DirectAcks", where=REMOTE, route=route)
    table = table[table.sent_ns > 300 * MS]
    latencies = table.answered_ns - table.sent_ns
    assert {*zip(table.site.tolist(), latencies.tolist(), strict=True)} == {(0, 40 * MS), (1, 65 * MS)}
    assert set(verdicts.values()) == {"holds"} and ACKNOWLEDGED in verdicts


def test_only_a_protocol_that_counts_replies_learns_where_the_clients_are():
    near, far = (0, 20 * MS, 50 * MS), (30 * MS, 15 * MS, 10 * MS)
    assert build("DirectAcks", where=REMOTE).cluster.clients == (ClientDelays(near, near), ClientDelays(far, far))
    assert build("MiniRaft", where=REMOTE).cluster.clients == ()


@pytest.mark.parametrize(("name", "share"), [("DirectAcks", 0.0), ("LeaderAlone", 1.0)])
def test_the_fast_path_is_one_round_trip(name, share):
    assert run(name)[0].numbers.fast_share == share


def test_other_protocols_do_not_get_the_check():
    assert ACKNOWLEDGED not in run("MiniRaft")[1]


@pytest.mark.parametrize(
    ("name", "violated"),
    [
        ("ReadsWrites", "validity"),
        ("ReadsACopy", "validity"),
        ("AnswersACopy", "validity"),
        ("RepliesAndForgets", ACKNOWLEDGED),
        ("CommitsAnotherValue", ACKNOWLEDGED),
        ("RepliesNone", NO_ERROR),
        ("Undeclared", NO_ERROR),
        ("ReturnsTrue", NO_ERROR),
    ],
)
def test_a_run_without_conflicts_exposes_a_protocol_that_misuses_the_contract(name, violated):
    result, verdicts, _ = run(name)
    assert result.numbers is None
    assert [each for each, verdict in verdicts.items() if verdict == "violated"] == [violated]


@pytest.mark.parametrize(
    ("fault", "verdict"),
    [
        ("crash:p0@0.5", "violated"),
        ("partition:p0|p1,p2@0.5", "violated"),
        ("crash:p0,p1@0.5+3", "violated"),
        ("slow-link:p0|p1|p2@0.5,delay=1ms", "violated"),
        ("clock-skew:p0,p1@0.5", "violated"),
        ("crash:p0,p1@0.5", "not decided"),
        ("pause:p0,p1@0.5", "not decided"),
        ("partition:p0|p1|p2@0.5", "not decided"),
        ("flapping:p0|p1|p2@0.5,period=1s", "not decided"),
    ],
)
def test_a_missing_write_is_a_violation_only_if_a_quorum_is_connected(fault, verdict):
    options = {"heartbeat_ms": 1000.0, "election_timeout_ms": (1900.0, 2000.0)}
    assert run("RepliesAndForgets", fault, options=options)[1][ACKNOWLEDGED] == verdict


def test_a_user_process_that_fails_while_the_cluster_settles_is_not_blamed_on_the_protocol():
    with pytest.raises(ProcessError):
        run("RepliesAndForgets", processes=(spec("fails_late"),))


def test_a_write_is_missed_even_if_other_operations_never_complete():
    _, verdicts, _ = run("LeaderAlone", "partition:p0|p1,p2@0.5", drain_s=0.1)
    assert (verdicts["every operation answered"], verdicts[ACKNOWLEDGED]) == ("not decided", "violated")


def test_settling_commits_late_writes_and_leaves_the_measurement_alone():
    _, _, undisturbed = run("DirectAcks")
    response_ns = undisturbed.answered_ns[undisturbed.site == 1][-3]
    world = build("DirectAcks", f"crash:p0@{response_ns // MS + 1}ms", drain_s=0.0)  # before the leader commits it
    result = run_and_check(world)
    table = result.operations
    assert result.checks[-1].verdict == "holds"
    assert (len(result.numbers.elections), len(world.elections)) == (1, 2)
    assert len(world.operations) == len(table)


def test_a_restarted_replica_alone_gets_the_pending_requests_again(monkeypatch):
    world, received = build("DirectAcks", "crash:p0,p1@0.5+0.4", drain_s=0.0), []
    replica = world.protocol
    monkeypatch.setattr(replica, "on_request", lambda self, _ctx, command: received.append((self.me, command.client)))
    world.run()
    assert sorted(received) == [(me, client) for me in (0, 1, 2) for client in (0, 1, 2) for _ in range(1 + (me < 2))]


def test_the_declaration_needs_a_client():
    with pytest.raises(TypeError, match="completes"):
        type("NoClient", (DirectAcks.__base__,), {"__slots__": (), "counts_replies": True})
