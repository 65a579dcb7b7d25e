"""A thrifty EPaxos leader chooses its quorum, and changes it while instances are in flight."""

from collections import Counter

import pytest
from epaxos_cluster import MS, EPaxosCluster, complete, put, run_until, submit
from health_runs import FIVE, A, B, D, E, Run
from loaded_runs import large
from msgspec.structs import replace

from consensus_bench.contract.steps import Deliver
from consensus_bench.measure.operations import operations_of
from consensus_bench.protocols.common.peers import Probe, ProbeReply
from consensus_bench.protocols.epaxos.batching import AcceptBatch, PreAcceptBatch, PreAcceptBatchReply
from consensus_bench.protocols.epaxos.messages import Accept, PreAccept, PreAcceptOk, PreAcceptReply
from consensus_bench.protocols.epaxos.payloads import PayloadMissing, split
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.simulation.world import World

SHAPES = {
    "batch": ({"batch_size": 2}, [put(1), put(2, "other")]),
    "large": ({}, [large(1, "k")]),
    "large batch": ({"batch_size": 2}, [large(1, "k", 100_000), large(2, "other", 100_000)]),
    "sosp13 batch": ({"batch_size": 2, "rules": "sosp13"}, [put(1), put(2, "other")]),
    "sosp13 large": ({"rules": "sosp13"}, [large(1, "k")]),
}
RIVAL = put(9)


def demote(cluster, peer):
    """Make replica 0 take ``peer`` out of its quorum, by answering none of the probes between two heartbeats."""
    held, cluster.messages = cluster.messages, []
    assert peer in cluster.replicas[0].targets
    cluster.timer(0, "tick")
    cluster.drop(to=peer)
    cluster.deliver(Probe)
    cluster.deliver(ProbeReply)
    cluster.clocks_ns[0] += 500 * MS
    cluster.timer(0, "tick")
    assert peer not in cluster.replicas[0].targets
    cluster.messages = held


def in_flight(shape, path, size=5, **options):
    """Return a cluster whose replica 0 has sent its PreAccept to replicas 1, 2 and so on, and the commands.

    For the slow path, replica 2 knows a conflicting command.
    """
    settings, commands = SHAPES[shape]
    cluster = EPaxosCluster(size, thrifty=True, **settings, **options)
    if path == "slow":
        submit(cluster, 2, RIVAL)
        cluster.drop()
    submit(cluster, 0, *commands)
    return cluster, commands


def traffic(cluster):
    """Deliver everything, and return what was delivered."""
    packets = []
    cluster.settle(keep=lambda *packet: packets.append(packet))
    return packets


def copies(packets):
    """Count the payloads in ``packets`` by client and receiver."""
    found = Counter()
    for _, to, message in packets:
        commands = [message.command] if hasattr(message, "command") else getattr(message, "commands", ())
        found.update((command.client, to) for command in commands)
    return found


@pytest.mark.parametrize("size", [3, 5, 7])
@pytest.mark.parametrize("path", ["fast", "slow"])
@pytest.mark.parametrize("shape", SHAPES)
def test_a_quorum_change_costs_no_message_and_no_copy_of_a_payload(shape, path, size):
    unchanged = traffic(in_flight(shape, path, size)[0])
    cluster, commands = in_flight(shape, path, size)
    demote(cluster, 1)
    packets = traffic(cluster)
    assert len(packets) == len(unchanged)
    assert copies(packets) == {(command.client, to): 1 for command in commands for to in range(1, size)}
    assert [list(committed.values()) for committed in cluster.committed] == [commands] * size
    if size > 3:  # otherwise replica 2 is not asked
        assert {fact for fact, _ in cluster.notes} == {f"{path}_path"}


@pytest.mark.parametrize("shape", SHAPES)
def test_instances_of_three_quorums_are_in_flight_together(shape):
    cluster, commands = in_flight(shape, "fast")
    commands = list(commands)
    for peer in (1, 2):
        demote(cluster, peer)
        more = [large(10 * peer + n, size=100_000) for n in range(2)]
        submit(cluster, 0, *more)
        commands += more
    assert copies(traffic(cluster)) == {(command.client, to): 1 for command in commands for to in range(1, 5)}
    assert cluster.executed == [commands] * 5


def test_a_single_accept_takes_the_payload_to_the_new_quorum():
    cluster, [command] = in_flight("large", "slow")
    demote(cluster, 1)
    assert split(cluster.replicas[0], (1, 2, 3, 4)) == ((2, 3), (1, 4))
    cluster.deliver(PreAccept)
    cluster.deliver(PreAcceptOk)
    cluster.deliver(PreAcceptReply)
    assert [(to, type(message).__name__) for _, to, message in cluster.messages] == [(2, "AcceptShort"), (3, "Accept")]
    cluster.crash(1)
    cluster.settle()
    assert cluster.committed[3] == {(0, 0): command}


def test_the_accept_of_a_batch_avoids_a_recipient_that_fails_after_its_vote():
    cluster, commands = in_flight("large batch", "slow")
    cluster.deliver(PreAcceptBatch)
    cluster.deliver(PreAcceptBatchReply, source=1)
    cluster.crash(1)
    cluster.sweeps(0, 2, alive=(2, 3, 4))
    cluster.deliver(PreAcceptBatchReply, source=2)
    assert [to for _, to, message in cluster.messages if type(message) is AcceptBatch] == [2]
    assert [accept.command for accept in cluster.in_flight(Accept, to=3)] == commands
    assert copies(traffic(cluster)) == {(command.client, to): 1 for command in commands for to in (3, 4)}
    assert list(cluster.committed[4].values()) == commands


def time_out_after_a_crash(shape, path):
    """Crash recipient 1 before its vote, and let replica 0 retransmit. The vote of replica 2 is still on its way."""
    cluster, commands = in_flight(shape, path)
    cluster.crash(1)
    cluster.settle(keep=lambda source, to, message: to == 0)
    demote(cluster, 1)
    cluster.timer(0, "tick", cluster.replicas[0].retry_ticks - 2)
    cluster.deliver(PreAccept, to=3)
    cluster.drop(PreAccept)
    cluster.deliver(PreAcceptOk, source=3)
    return cluster, commands


@pytest.mark.parametrize("path", ["fast", "slow"])
@pytest.mark.parametrize("shape", ["large batch", "large"])
def test_a_replica_that_votes_on_a_retransmission_replaces_a_crashed_recipient(shape, path):
    cluster, commands = time_out_after_a_crash(shape, path)
    receivers = {to for _, to in copies(traffic(cluster))}
    assert list(cluster.committed[3].values()) == commands  # without a second timeout
    assert receivers == {4}


@pytest.mark.parametrize("shape", SHAPES)
def test_a_restarted_leader_presumes_no_recipient(shape):
    cluster = EPaxosCluster(5, thrifty=True, **SHAPES[shape][0])
    demote(cluster, 1)
    commands = SHAPES[shape][1]
    submit(cluster, 0, *commands)
    cluster.settle(keep=lambda source, to, message: to == 0)
    cluster.crash(0)
    cluster.drop()
    cluster.restart(0)
    cluster.drop(to=1)  # it is in the new quorum, but has neither PreAccept nor Recover
    assert not any(type(message) is PayloadMissing for _, _, message in traffic(cluster))
    assert cluster.executed == [commands] * 5


def test_a_replica_that_was_not_asked_is_not_overdue():
    cluster, _ = in_flight("large", "fast", size=7)
    cluster.drop(to=1)
    cluster.settle()
    demote(cluster, 1)
    cluster.timer(0, "tick", cluster.replicas[0].retry_ticks)
    assert cluster.replicas[0].overdue == 1 << 1


def test_the_slow_path_does_not_wait_for_a_common_replica_that_was_not_asked():
    places = (0, 10, 20, 24, 26)
    delay_ns = tuple(tuple(abs(a - b) * MS for b in places) for a in places)
    cluster = EPaxosCluster(5, thrifty=True, delay_ns=delay_ns)
    leader = cluster.replicas[0]
    demote(cluster, leader.late_votes.common)
    submit(cluster, 1, RIVAL)
    cluster.drop()
    submit(cluster, 0, put(1))
    held, cluster.messages = cluster.messages, []
    cluster.feed(0, Deliver(2, ProbeReply(cluster.clocks_ns[0])))
    leader.peers.penalty_ns[2] = 0
    cluster.timer(0, "tick")
    assert (leader.late_votes.common, leader.targets) == (2, (1, 2))
    cluster.messages = held
    cluster.settle()
    assert cluster.notes == [("slow_path", put(1))]


@pytest.mark.parametrize("batch_size", [1, 2])
def test_only_a_command_with_an_unexecuted_conflict_also_goes_to_the_common_replica(batch_size):
    places = (0, 1, 2, 20, 21)
    delay_ns = tuple(tuple(abs(a - b) * MS for b in places) for a in places)
    cluster = EPaxosCluster(5, thrifty=True, batch_size=batch_size, delay_ns=delay_ns)
    leader = cluster.replicas[0]
    leader.late_votes.common = 3

    def voters(client):
        """Submit a write of the shared key, as the last of a batch, and return the peers that are asked."""
        held = len(cluster.messages)
        submit(cluster, 0, *[put(client + 10, f"own{client}"), put(client)][-batch_size:])
        return {to for _, to, message in cluster.messages[held:] if isinstance(message, PreAccept | PreAcceptBatch)}

    assert voters(1) == {1, 2}
    assert voters(2) == {1, 2, 3}
    cluster.settle()
    assert voters(3) == {1, 2}


@pytest.mark.slow
def test_a_hot_key_is_served_although_no_replica_is_in_every_nearest_quorum():
    """Without the common replica's votes, none of these writes is ever executed."""
    settings = {"protocols": ["epaxos"], "runs": 1, "no_sweeps": True, "warmup": 0.5, "duration": 2.5, "rate": 500}
    settings |= {"sites": ["Frankfurt", "Ohio", "Sydney", "Mumbai", "Tokyo"], "workload": {"conflict": 100}}
    [run] = plan(prepare(make_scenario(settings | {"options": {"epaxos": {"thrifty": True}}})))
    world = World(replace(run.settings, drain_s=0.0))
    world.run()
    offered, served = ((getattr(operations_of(world), name) >= 1.5e9).sum() for name in ("due_ns", "answered_ns"))
    assert served >= 0.9 * offered > 400


@pytest.mark.slow
@pytest.mark.parametrize("batch_ms", [0, 150])
def test_busy_replicas_serve_their_load(batch_ms):
    """The CPUs are 60 times as slow as the default ones, and the quorums keep changing."""
    profile = {"receive_us": 750, "send_us": 30, "execute_us": 420, "byte_ns": 60}
    profile |= {"dependency_us": 62.4, "conflict_us": 60}
    options = {"epaxos": {"thrifty": True, "batch_size": 100, "batch_ms": batch_ms}}
    settings = {"version": 5, "protocols": ["epaxos"], "seed": 1, "no_sweeps": True, "warmup": 0.5, "duration": 5}
    [run] = plan(prepare(make_scenario(settings | {"rate": 1150, "profile": profile, "options": options})))
    world = World(replace(run.settings, drain_s=0.0))
    world.run()
    offered, served = ((getattr(operations_of(world), name) >= 2e9).sum() for name in ("due_ns", "answered_ns"))
    assert served >= 0.95 * offered


# --- crossed with faults ----------------------------------------------------------------------------------------------


def restart(cluster, r):
    cluster.crash(r)
    cluster.restart(r)


def recover_without_leader(cluster):
    cluster.crash(0)
    cluster.pass_time(4)
    cluster.restart(0)


def cut(cluster, source, *targets):
    """Lose all messages from ``source`` to ``targets`` for long enough to be suspected."""
    for timer in ["tick"] * 3 + ["sweep"] + ["tick"] * 3 + ["sweep"] + ["tick"] * 3 + ["sweep"]:
        cluster.settle(keep=lambda s, to, message: s == source and to in targets)
        cluster.drop()
        for r in cluster.up():
            cluster.timer(r, timer)


FAULTS = {
    "recovery": recover_without_leader,
    "competing recovery": lambda cluster: (0, 0) in cluster.committed[3] or cluster.begin_recovery(3, (0, 0)),
    "leader restarts": lambda cluster: restart(cluster, 0),
    "recipient restarts": lambda cluster: restart(cluster, 1),
    "leader loses disk": lambda cluster: cluster.lose_disk(0),
    "recipient loses disk": lambda cluster: cluster.lose_disk(2),
    "newcomer loses disk": lambda cluster: cluster.lose_disk(3),
    "cut to recipients": lambda cluster: cut(cluster, 0, 1, 2),
    "cut from recipient": lambda cluster: cut(cluster, 2, 0),
}


def cross(shape, path, fault, step):
    """Inject ``fault`` after ``step`` deliveries, and check that all replicas converge, with snapshots throughout."""
    cluster, commands = in_flight(shape, path, snapshot_every=1)
    demote(cluster, 1)
    for _ in range(step):
        source, to, message = cluster.messages.pop(0)
        cluster.feed(to, Deliver(source, message))
    decided = {instance: command for committed in cluster.committed for instance, command in committed.items()}
    FAULTS[fault](cluster)
    run_until(cluster, lambda: not any(replica.repair.lost_state for replica in cluster.replicas))
    submit(cluster, 4, *commands)  # the clients retry
    complete(cluster, 0, put(20))
    run_until(cluster, lambda: not any(replica.live or any(replica.log) for replica in cluster.replicas))

    for committed in cluster.committed:
        assert all(decided.setdefault(instance, command) == command for instance, command in committed.items())
    orders = [[command for command in executed if command.key == "k"] for executed in cluster.executed]
    assert orders == [orders[0]] * 5
    assert all(executed.count(command) == 1 for executed in cluster.executed for command in commands)
    assert not any(replica._sent_to for replica in cluster.replicas)


@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("shape", ["large batch", "large"])
def test_a_fault_during_the_accept_phase_after_a_quorum_change(shape, fault):
    cross(shape, "slow", fault, step=5)


@pytest.mark.slow
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize(("shape", "path"), [("batch", "fast"), ("batch", "slow"), ("sosp13 large", "slow")])
def test_a_fault_at_any_step_after_a_quorum_change(shape, path, fault):
    for step in range(len(traffic(in_flight(shape, path)[0])) + 1):
        cross(shape, path, fault, step)


def test_a_very_slow_peer_is_asked_before_a_nearer_one_that_has_crashed():
    faults = [f"crash:{B},{D}@0.5,clients=true", f"slow-link:{A}|{E}@0.5,delay=1100ms"]
    run = Run("epaxos", *faults, sites=FIVE, options={"thrifty": True}, duration=7, rate=5, conflict=0)
    assert run.worst_ms(A, since=4) < 2400  # one round trip over the slow link, and no retransmission
