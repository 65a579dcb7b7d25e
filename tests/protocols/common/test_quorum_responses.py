"""With ``respond_on_quorum``, a response overtakes its replica's pending writes, and still survives their loss."""

import epaxos_mutants
import pytest
import raft_mutants
from paxos_network import Network

from consensus_bench.checking.explorer.bounds import Bounds
from consensus_bench.checking.explorer.campaign import explore
from consensus_bench.contract import LOST, Command
from consensus_bench.contract.registry import find_protocol
from consensus_bench.measure.execution import measure
from consensus_bench.protocols.common.batching import ForwardBatch
from consensus_bench.protocols.epaxos import EPaxos
from consensus_bench.protocols.multi_paxos import MultiPaxos
from consensus_bench.protocols.raft import Raft
from consensus_bench.protocols.raft.core import Forward
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.scenario import make_scenario

PUT = Command(1, 1, "put", "x", 7)
GET = Command(2, 1, "get", "x")


def started(protocol, **options):
    """Return three replicas, and the results that their clients will receive."""
    network = Network(protocol, 3, 0, **options)
    results = {}
    network.world.answered = lambda _replica, command, value: results.__setitem__(command, value)
    network.exchange()
    return network, results


@pytest.mark.parametrize(
    ("names", "expected"),
    [
        (("raft", "multi-paxos", "epaxos", "raft+groups"), True),
        (("raft-etcd", "raft-hashicorp", "epaxos-imdea", "raft-etcd+groups", "mencius", "atlas"), False),
    ],
)
def test_the_default_rule(names, expected):
    assert {each.responds_on_quorum(each.options_type()) for each in map(find_protocol, names)} == {expected}


@pytest.mark.parametrize("protocol", [Raft, MultiPaxos])
@pytest.mark.parametrize("snapshot_every", [0, 1])
@pytest.mark.parametrize("lost_disk", [None, 0, 2])
def test_a_response_survives_the_loss_of_the_leaders_copy(protocol, snapshot_every, lost_disk):
    """If a follower loses its disk as well, the last copy is at replica 1."""
    network, results = started(protocol, snapshot_every=snapshot_every)
    network.stalled_disks.add(0)
    network.submit(0, PUT)
    network.exchange()
    assert PUT in results and network.world.servers[0].pending

    network.stalled_disks.clear()
    for replica in (0, 2):
        network.world.crash(replica)
        if replica == lost_disk:
            network.world.damage(replica, LOST)
        network.world.restart(replica)
    for replica in (0, 2, 1, 1, 1) * 3:
        network.now_ns += 10**10
        for timer in sorted(network.world.servers[replica].timers, key=str):
            if timer in network.world.servers[replica].timers:
                network.fire(replica, timer)
                network.exchange()
    network.submit(1, GET)
    network.exchange()
    assert results[GET] == PUT.value


def test_a_leader_counts_only_durable_copies():
    for protocol in (Raft, MultiPaxos, raft_mutants.CountsItsWholeLog):
        network, results = started(protocol)
        network.stalled_disks |= {0, 2}
        network.submit(0, PUT)
        network.exchange()
        assert (PUT in results) == (protocol is raft_mutants.CountsItsWholeLog)


def test_a_fast_decision_is_durable_before_its_response():
    for protocol in (EPaxos, epaxos_mutants.RespondsBeforeFsync):
        network, results = started(protocol, last_votes=False)
        network.submit(0, PUT)
        network.stalled_disks.add(0)
        network.exchange(among=(0, 1))
        network.submit(0, PUT)  # the handler of a retry writes nothing
        assert (PUT in results) == (protocol is not EPaxos)

        network.world.sync(0, len(network.world.servers[0].pending))
        assert PUT in results


@pytest.mark.parametrize("after_sync", [False, True])
@pytest.mark.parametrize("kind", [Forward, ForwardBatch])
def test_a_forwarded_request_waits_for_the_disk_only_as_in_etcd(after_sync, kind):
    network, _ = started(Raft, forward_after_sync=after_sync, batch_size=2)
    network.stalled_disks.add(1)
    network.submit(0, PUT, GET)
    network.exchange()
    if kind is ForwardBatch:
        network.replica(1).forwarder.commands = [Command(3, 1, "put", "y", 1)]
    network.submit(1, Command(4, 1, "put", "y", 2))
    assert len(network.in_flight(kind)) == (0 if after_sync else 1)

    network.world.sync(1, len(network.world.servers[1].pending))
    assert len(network.in_flight(kind)) == 1


@pytest.mark.slow
@pytest.mark.xslow
def test_the_model_checker_loses_a_fast_decision_that_was_not_durable():
    bounds = Bounds(commands=1, crashes=1, states=150_000)
    trace = explore(f"{epaxos_mutants.__file__}:RespondsBeforeFsync", bounds, {}).trace
    assert trace is not None and trace.violation is not None


DENSE_FAULTS = {
    "sites": "Ohio:3", "no_sweeps": True, "runs": 2, "clients": 3, "duration": 12, "warmup": 0.2, "conflict": 50,
    "read_percent": 40, "client_timeout_ms": 500, "profile": {"fsync_ms": 25, "fsync_cv": 1.5},
    "nemesis": {
        "kinds": ["crash", "torn-crash", "failing-fsync", "stalling-disk", "slow-fsync", "partition"], "gap": 0.15,
        "swarm": False, "duration": ["20ms", "400ms"], "start": 0.3, "stopped_at_most": 3,
    },
}  # fmt: skip
LEASES = {"reads": "lease", "election_timeout_ms": [200, 400]}
UNSAFE = f"{raft_mutants.__file__}:CountsItsWholeLog"


def is_violated(protocol, options, **changes):
    options = {"snapshot_every": 5, "heartbeat_ms": 40, **options}
    scenario = make_scenario(DENSE_FAULTS | {"protocols": [protocol], "options": {"*": options}} | changes)
    return any(measure(run).violated for run in plan(prepare(scenario)))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("protocol", "options"),
    [
        ("raft", LEASES),
        ("raft+groups", LEASES | {"groups": 3}),
        ("multi-paxos+groups", LEASES | {"groups": 3, "reads": "quorum"}),
        ("epaxos", {"reads": "quorum", "last_votes": False}),
    ],
)
def test_dense_faults_of_slow_disks_lose_no_response(protocol, options):
    assert not is_violated(protocol, options)


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize(("protocol", "options"), [(UNSAFE, {}), (f"{UNSAFE}+groups", {"groups": 3})], ids=["1", "3"])
def test_those_faults_expose_a_leader_that_counts_pending_writes(protocol, options):
    assert is_violated(protocol, LEASES | options, runs=20)
