"""A read that bypasses the log waits for the disk only if its value could still be lost."""

from itertools import count

import numpy as np
import pytest
from paxos_network import Network

from consensus_bench.contract import Command
from consensus_bench.contract.context import BROADCAST, SEND
from consensus_bench.measure.execution import measure
from consensus_bench.protocols.epaxos import EPaxos
from consensus_bench.protocols.multi_paxos import MultiPaxos
from consensus_bench.protocols.raft import Raft
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.scenario import make_scenario

OLD, NEW, OTHER = Command(1, 1, "put", "x", 1), Command(1, 2, "put", "x", 2), Command(2, 1, "put", "y", 3)
MODES = [(Raft, "lease"), (Raft, "index"), (MultiPaxos, "lease"), (MultiPaxos, "index")]
NO_RESPONSE = "no response"


class Cluster(Network):
    """Three replicas that have executed OLD. The disk of replica 0, the leader, has stalled since."""

    def __init__(self, protocol, reads, **settings):
        settings |= {"check_quorum": True} if protocol is Raft else {}
        super().__init__(protocol, 3, 0, reads=reads, **settings)
        self.values = {}
        self.world.answered = lambda _replica, command, value: self.values.__setitem__(command, value)
        self._sequences = count(1)
        self.exchange()
        self.write(OLD)
        self.stalled_disks.add(0)

    def write(self, command):
        self.submit(0, command)
        self.exchange()
        for timer in sorted({"heartbeat"} & set(self.world.servers[0].timers)):
            self.fire(0, timer)
        self.exchange()

    def read(self, key, at=0):
        get = Command(9, next(self._sequences), "get", key)
        self.submit(at, get)
        self.exchange()
        return self.values.get(get, NO_RESPONSE)


@pytest.mark.parametrize(("protocol", "reads"), MODES)
@pytest.mark.parametrize("on_quorum", [False, True])
def test_a_chosen_value_is_read_while_the_leaders_disk_stalls(protocol, reads, on_quorum):
    cluster = Cluster(protocol, reads, respond_on_quorum=on_quorum)
    cluster.write(NEW)
    assert [cluster.read("x", at) for at in range(3)] == [NEW.value] * 3
    assert cluster.world.servers[0].pending
    assert (NEW in cluster.values) == on_quorum


@pytest.mark.parametrize(("protocol", "reads"), MODES)
def test_a_value_that_was_read_outlasts_the_leaders_pending_writes(protocol, reads):
    cluster = Cluster(protocol, reads)
    cluster.write(NEW)
    assert cluster.read("x") == NEW.value
    cluster.world.crash(0)
    cluster.stalled_disks.clear()
    cluster.world.restart(0)
    cluster.now_ns += 10**10
    cluster.fire(1, "election")
    cluster.exchange()
    cluster.fire(1, "heartbeat")
    cluster.exchange()
    assert cluster.read("x", at=1) == NEW.value


@pytest.mark.parametrize(("protocol", "reads"), MODES)
def test_a_value_with_only_one_durable_vote_is_not_read(protocol, reads):
    cluster = Cluster(protocol, reads)
    cluster.stalled_disks.add(2)
    cluster.write(NEW)
    assert cluster.read("x") == OLD.value and NEW not in cluster.values
    assert {tag for _, (tag, _, _) in cluster.world.servers[2].waiting} & {SEND, BROADCAST}, "its vote still waits"


@pytest.mark.parametrize("protocol", [Raft, MultiPaxos])
def test_without_the_declaration_a_read_waits_only_for_its_own_key(protocol, monkeypatch):
    monkeypatch.setattr(protocol, "executes_only_chosen", False)
    cluster = Cluster(protocol, "lease")
    cluster.write(OTHER)
    assert (cluster.read("x"), cluster.read("y")) == (OLD.value, NO_RESPONSE)


def test_an_epaxos_quorum_read_does_not_wait_for_a_write_of_another_key():
    cluster = Cluster(EPaxos, "quorum")
    cluster.write(OTHER)
    assert cluster.world.servers[0].pending and cluster.read("x") == OLD.value


def simulated_read_medians_ms(protocol, reads, fsync_ms, conflict):
    given = {"sites": "Virginia,Ohio,Montreal", "protocols": protocol.name, "runs": 1, "no_sweeps": True, "rate": 400}
    given |= {"read_percent": 60, "conflict": conflict, "duration": 1.2, "warmup": 0.4}
    given |= {"profile": {"fsync_ms": fsync_ms}, "options": {"*": {"reads": reads}}}
    result = measure(plan(prepare(make_scenario(given)))[0])
    table = result.operations
    assert not result.violated
    table = table[table.is_read & (table.due_ns > 4e8)]
    return [np.median(table.at_site(site).latency_ns) / 1e6 for site in range(3)]


@pytest.mark.slow
@pytest.mark.parametrize(("protocol", "reads", "conflict"), [*((*mode, 100) for mode in MODES), (EPaxos, "quorum", 0)])
def test_simulated_reads_take_no_longer_with_a_slow_disk(protocol, reads, conflict):
    fast, slow = (simulated_read_medians_ms(protocol, reads, fsync_ms, conflict) for fsync_ms in (0, 15))
    assert slow == pytest.approx(fast, abs=1)


def test_a_simulated_read_waits_for_an_execution_that_may_be_lost(monkeypatch):
    monkeypatch.setattr(Raft, "executes_only_chosen", False)
    unrelated, same_key = (simulated_read_medians_ms(Raft, "lease", 15, conflict)[0] for conflict in (0, 100))
    assert unrelated < 1 and same_key > 5
