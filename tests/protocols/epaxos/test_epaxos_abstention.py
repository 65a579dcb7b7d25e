"""An EPaxos replica with corrupt instance records runs normally and abstains from just those instances."""

from contextlib import nullcontext
from random import Random

import epaxos_mutants as mutants
import pytest
from epaxos_cluster import EPaxosCluster, get, put
from epaxos_steps import SOSP13, STAR, TOQ, corrupt, dequeue, every_rule_set, propose, recovers, vote

from consensus_bench.checking.soak.run import run_scenario
from consensus_bench.contract import CORRUPT, Context
from consensus_bench.contract.steps import Deliver
from consensus_bench.protocols.epaxos import EPaxos
from consensus_bench.protocols.epaxos.batching import AcceptBatch
from consensus_bench.protocols.epaxos.messages import (
    Accept,
    Commit,
    Committed,
    Fetch,
    PreAcceptOk,
    PreAcceptReply,
    Recover,
    RecoverOk,
)
from consensus_bench.protocols.epaxos.recovery import Validate
from consensus_bench.protocols.epaxos.repair.abstention import REPAIRING, KnownCommand, LostInstances
from consensus_bench.protocols.epaxos.snapshots import IMAGE, Install
from consensus_bench.scenario.scenario import make_scenario

X, Y = (0, 0), (4, 0)


def assert_serves(cluster):
    """Every replica completes a write, and all execute the same commands."""
    for r in cluster.up():
        cluster.request(r, put(100 + r))
        assert recovers(cluster) and (r, put(100 + r)) in cluster.responses
    orders = [[c for c in cluster.executed[r] if c.key == "k" and c.kind == "put"] for r in cluster.up()]
    assert orders == [orders[0]] * len(orders)
    assert not any(CORRUPT in cluster.disks[r].values() for r in cluster.up())


@every_rule_set
def test_a_replica_votes_in_other_instances_and_reports_the_lost_one_for_every_key(options):
    cluster = EPaxosCluster(3, **options)
    vote(cluster, propose(cluster, 0, put(1)), 1)
    corrupt(cluster, {1: [X]})
    cluster.drop()
    cluster.feed(1, Deliver(2, Recover(X, (1, 2))))
    assert cluster.messages == []
    vote(cluster, propose(cluster, 2, get(2, "other")), 1)
    assert [reply.deps for reply in cluster.in_flight(PreAcceptReply, 1)] == [(0, -1, -1)]
    assert cluster.disks[1][X] is CORRUPT


@every_rule_set
@pytest.mark.parametrize("lost", [{0: [(0, 0)], 1: [(1, 0)]}, {0: [(1, 0)], 1: [(2, 0)], 2: [(0, 0)]}], ids=str)
@pytest.mark.parametrize("keys", ["kkk", "kab"])
def test_replicas_with_different_undecided_records_repair_each_other(keys, lost, options):
    cluster = EPaxosCluster(3, **options)
    proposals = [propose(cluster, r, put(r + 1, keys[r])) for r in range(3)]
    for r, proposal in enumerate(proposals):
        vote(cluster, proposal, (r - 1) % 3)
    corrupt(cluster, {0: [], 1: [], 2: []} | lost)
    assert recovers(cluster)
    assert cluster.notes.count(("repaired", None)) == len(lost)
    assert_serves(cluster)


@every_rule_set
def test_two_of_five_leaders_lose_their_own_conflicting_writes(options):
    cluster = EPaxosCluster(5, **options)
    x, y = propose(cluster, 0, put(1), (0, 1, 2)), propose(cluster, 4, put(2), (4, 0, 3))
    vote(cluster, x, 1, 2)
    vote(cluster, y, 3)
    corrupt(cluster, {0: [X], 4: [Y]})
    assert recovers(cluster)
    assert_serves(cluster)


@pytest.mark.parametrize("protocol", [EPaxos, mutants.RecoversLostRecordsWithAnyMajority])
def test_a_recovery_uses_every_intact_record(protocol):
    """Only the vote of 3 shows which of two writes may have committed. Its replies arrive last, and its own recoveries
    are lost."""
    cluster = EPaxosCluster(5, protocol)
    x, y = propose(cluster, 0, put(1)), propose(cluster, 4, put(2))
    vote(cluster, x, 1, 3)
    vote(cluster, y, 2)
    corrupt(cluster, {0: [X], 4: [Y]})
    for _ in range(12):
        for r in range(5):
            cluster.timer(r, "tick")
            cluster.drop(Recover, source=3)
            if r != 3:
                cluster.timer(r, "sweep")
            cluster.settle(keep=lambda s, t, m: s == 3)
            cluster.settle()
    assert cluster.executed[1] == ([put(1)] if protocol is EPaxos else [])


@pytest.mark.parametrize("protocol", [EPaxos, mutants.IgnoresWhatLostVotesContained])
def test_an_intact_vote_shows_what_a_lost_one_contained(protocol):
    """The fast quorums share only replica 0. It voted for Y while its own X was queued, so its vote on X included Y."""
    cluster = EPaxosCluster(5, protocol, **TOQ)
    y = propose(cluster, 4, put(2), (4, 0, 3))
    cluster.clocks_ns[0] = 1
    x = propose(cluster, 0, put(1), (0, 1, 2))
    vote(cluster, y, 0, 3)
    vote(cluster, x, 1, 2)
    dequeue(cluster, 4)
    for voter in (0, 3):
        cluster.deliver(PreAcceptOk, voter, 4)
    assert cluster.responses == [(4, put(2))]
    corrupt(cluster, {0: [X], 4: [Y]})
    assert recovers(cluster, 12) == (protocol is EPaxos)
    assert cluster.executed[1] == ([put(2), put(1)] if protocol is EPaxos else [])


@pytest.mark.parametrize("options", [STAR, SOSP13], ids=["star", "sosp13"])
def test_recovery_waits_if_either_of_two_writes_may_have_been_acknowledged(options):
    """Replica 2 voted for one of them first and has lost both records. The disks are the same in both cases."""
    disks = []
    for first in (0, 4):
        cluster = EPaxosCluster(5, **options)
        proposals = {0: propose(cluster, 0, put(1), (0, 1, 2)), 4: propose(cluster, 4, put(2), (4, 3, 2))}
        vote(cluster, proposals[first], 2)
        vote(cluster, proposals[4 - first], 2)
        vote(cluster, proposals[0], 1)
        vote(cluster, proposals[4], 3)
        cluster.deliver(PreAcceptOk)
        assert [r for r, _ in cluster.responses] == [first]
        corrupt(cluster, {0: [X], 2: [X, Y], 4: [Y]})
        disks.append([dict(disk) for disk in cluster.disks])
        assert not recovers(cluster, 8) and cluster.committed == [{}] * 5
    assert disks[0] == disks[1]


@every_rule_set
@pytest.mark.parametrize("protocol", [EPaxos, mutants.ValidatesWithoutLostRecords])
def test_a_validation_waits_for_the_command_of_a_lost_record(protocol, options):
    """Y has committed without X, and the recovery quorum of X has lost its records of Y."""
    cluster = EPaxosCluster(5, protocol, **options)
    x, y = propose(cluster, 0, put(1), (0, 1, 4)), propose(cluster, 4, put(2), (4, 3, 2))
    vote(cluster, x, 1)
    vote(cluster, y, 2, 3)
    dequeue(cluster)
    cluster.deliver(PreAcceptOk, to=4)
    assert cluster.responses == [(4, put(2))]
    corrupt(cluster, {2: [Y], 3: [Y]})
    cluster.crash(0, 4)
    for recoverer in (1, 2):
        if X not in cluster.committed[recoverer]:
            cluster.begin_recovery(recoverer, X)
            cluster.settle()
    cluster.restart(0)
    cluster.restart(4)
    with nullcontext() if protocol is EPaxos else pytest.raises(AssertionError, match="visibility"):
        assert recovers(cluster)


@pytest.mark.parametrize("protocol", [EPaxos, mutants.ReadReplyOmitsLostRecords])
@pytest.mark.parametrize("reader", [1, 2])
def test_a_quorum_read_waits_for_a_lost_record(protocol, reader):
    cluster = EPaxosCluster(3, protocol, reads="quorum")
    vote(cluster, propose(cluster, 0, put(1)), 1)
    cluster.deliver(PreAcceptOk)
    assert cluster.responses == [(0, put(1))]
    corrupt(cluster, {1: [X]})
    cluster.crash(0)
    cluster.request(reader, get(2))
    cluster.pass_time(sweeps=3)
    cluster.restart(0)
    assert recovers(cluster)
    cluster.pass_time()
    assert cluster.read_results == [(reader, get(2), 1 if protocol is EPaxos else None)]


def test_a_known_command_is_not_a_vote_in_its_batch():
    cluster = EPaxosCluster(3, batch_size=2)
    cluster.request(0, put(1))
    cluster.request(0, put(2))
    cluster.settle(keep=lambda s, t, m: t == 0)
    corrupt(cluster, {1: [(0, 1)]})
    cluster.deliver(LostInstances, 1, 2)
    cluster.deliver(KnownCommand)
    cluster.feed(1, Deliver(0, AcceptBatch(X, (0, 0), 2, (-1, -1, -1), 0)))
    assert cluster.replicas[1].live[0, 1].command == put(2) and cluster.disks[1][0, 1] is CORRUPT
    assert recovers(cluster) and cluster.executed[1] == [put(1), put(2)]


@every_rule_set
def test_a_snapshot_is_installed_only_with_the_decisions_that_it_covers(options):
    """Replica 1 votes while it waits for a snapshot. The snapshot covers that instance, whose Commit is lost."""
    cluster = EPaxosCluster(3, **options)
    assert_serves(cluster)
    cluster.pass_time(sweeps=2)
    corrupt(cluster, {1: [X]})
    asked = list(cluster.messages)
    cluster.drop()
    cluster.request(2, put(1))
    for _ in range(3):
        dequeue(cluster)
        cluster.settle(keep=lambda s, t, m: t == 1 and isinstance(m, Commit))
    cluster.messages = asked
    cluster.settle(keep=lambda s, t, m: isinstance(m, Install))
    cluster.deliver(Install)
    assert IMAGE not in cluster.disks[1] and (2, 1) in cluster.replicas[1].live
    cluster.request(1, put(1))
    cluster.timer(1, "tick")
    cluster.settle(keep=lambda s, t, m: isinstance(m, Committed))
    assert recovers(cluster) and IMAGE in cluster.disks[1]
    assert (1, put(1)) in cluster.responses and cluster.stores[1] == {"k": 1}


@pytest.mark.slow
@every_rule_set
@pytest.mark.parametrize("size", [3, 4, 5, 7])
def test_two_conflicting_writes_recover_unless_a_replica_has_lost_both(size, options):
    """The votes arrive in any order, either write may commit, and a minority loses each record."""
    for seed in range(10):
        random, cluster = Random(seed), EPaxosCluster(size, **options)
        proposals = []
        for leader in (0, 1):
            others = random.sample([r for r in range(size) if r != leader], cluster.replicas[0].fast - 1)
            proposals.append(propose(cluster, leader, put(leader + 1), (leader, *others)))
        for r in range(size):
            for proposal in random.sample(proposals, random.choice((0, 1, 1, 1, 2))):
                if proposal.instance[0] != r:
                    vote(cluster, proposal, r)
        dequeue(cluster)
        if random.random() < 0.5:
            cluster.settle(keep=lambda s, t, m: not isinstance(m, PreAcceptOk | PreAcceptReply))
        committed = [commit for r in (0, 1) for commit in cluster.replicas[r].log[r].values()]
        minority, others = (size - 1) // 2, random.sample(range(2, size), size - 2)
        lost = {r: [(0, 0)] for r in [0, *others[: minority - 1]]}
        corrupt(cluster, lost | {r: [(1, 0)] for r in [1, *others[::-1][: minority - 1]]})
        assert recovers(cluster), f"seed {seed}"
        assert all(cluster.committed[2][commit.instance] == commit.command for commit in committed), f"seed {seed}"
        assert_serves(cluster)


def test_a_replica_that_replied_and_then_lost_the_record_is_counted_once():
    """X has committed with the votes of 1 and 4. Replica 2 is in the recovery quorum and also dissents."""
    cluster = EPaxosCluster(5)
    x, y = propose(cluster, 0, put(1)), propose(cluster, 3, put(2))
    vote(cluster, x, 1, 4)
    vote(cluster, y, 2)
    cluster.deliver(PreAcceptOk, to=0)
    assert cluster.responses == [(0, put(1))]
    cluster.crash(0, 4)
    cluster.drop()
    cluster.begin_recovery(1, X)
    cluster.deliver(Recover, 1, 2)
    cluster.deliver(Recover, 1, 3)
    cluster.deliver(RecoverOk, 2)
    [last] = cluster.in_flight(RecoverOk, 3)
    corrupt(cluster, {2: [X]})
    for _ in range(2):
        cluster.settle(keep=lambda s, t, m: isinstance(m, Recover))
        cluster.timer(2, "tick")
    assert cluster.replicas[1].repair.dissenters(X, x.deps) == [2]
    cluster.replicas[1].suspected = 0b10001
    cluster.feed(1, Deliver(3, last))
    assert cluster.in_flight(Validate) and not cluster.in_flight(Accept), "a no-op would replace the acknowledged write"


@every_rule_set
def test_a_lost_record_is_not_compacted_although_a_local_snapshot_has_executed_it(options):
    """The peers hear nothing of the damage until they have compacted the instance."""
    cluster = EPaxosCluster(3, snapshot_every=1, **options)
    for client in (1, 2):
        cluster.request(0, put(client))
        assert recovers(cluster, 1)
        cluster.drop()
    cluster.request(0, put(3))
    for _ in range(3):
        dequeue(cluster)
        cluster.settle()
    context = Context()
    cluster.replicas[1]._save_decisions(context)
    cluster.replicas[1].snapshots.take(cluster.replicas[1], context, 1)
    cluster.apply_effects(1, context.effects)
    cluster.settle()
    image = cluster.disks[1][IMAGE][1]
    assert image.collected[0] < 2 == image.upto[0]
    corrupt(cluster, {1: [(0, 2)]})
    for _ in range(4):
        for r in range(3):
            cluster.timer(r, "tick")
        cluster.drop(LostInstances, Fetch)
        cluster.settle()
    assert [replica.compacted_upto[0] for replica in cluster.replicas] == [2, 1, 2]
    assert recovers(cluster)
    assert_serves(cluster)


@pytest.mark.slow
@every_rule_set
def test_a_simulated_cluster_serves_again_after_two_replicas_lose_their_newest_records(options):
    scenario = make_scenario(
        {
            "protocols": ["epaxos"], "sites": ["us-east-1", "us-east-2", "us-west-2"], "seed": 4, "duration": 3,
            "load_rates": "off", "conflict_levels": "off", "workload": {"clients": 2}, "options": {"epaxos": options},
            "faults": ["corrupt-record:us-east-2,us-west-2@1.999,which=newest", "crash:all@2+0.5"],
        }
    )  # fmt: skip
    outcome = run_scenario(scenario)
    assert outcome.property == "" and outcome.simulated_s < 4


@pytest.mark.parametrize("corrupt_again", [[], [REPAIRING]], ids=["intact", "corrupt mark"])
def test_a_repair_is_reported_once_although_a_restart_follows_its_last_write(corrupt_again):
    cluster = EPaxosCluster(3)
    cluster.request(0, put(1))
    cluster.settle()
    corrupt(cluster, {1: [X]})
    cluster.settle()
    cluster.request(1, put(2))  # also persists the decision of X
    cluster.settle()
    assert [note for note in cluster.notes if note[0] == "repaired"] == []
    corrupt(cluster, {1: corrupt_again})
    assert not cluster.replicas[1].repair.lost
    corrupt(cluster, {1: []})
    assert recovers(cluster)
    assert len([note for note in cluster.notes if note[0] == "repaired"]) == 1
