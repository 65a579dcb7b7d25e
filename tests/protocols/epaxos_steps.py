"""Steps of the written EPaxos schedules with damaged disks."""

import pytest

from consensus_bench.contract import CORRUPT, interferes
from consensus_bench.contract.steps import Deliver
from consensus_bench.protocols.epaxos.attributes import contains
from consensus_bench.protocols.epaxos.messages import PreAccept

STAR, SOSP13, TOQ = {}, {"rules": "sosp13"}, {"rules": "sosp13", "toq": True}
every_rule_set = pytest.mark.parametrize("options", [STAR, SOSP13, TOQ], ids=["star", "sosp13", "toq"])


def dequeue(cluster, *replicas):
    for r in replicas or cluster.up():
        while cluster.replicas[r].queueing.queue:
            cluster.timer(r, "open")


def propose(cluster, leader, command, quorum=()):
    """Submit a command, with the given fast quorum under the SOSP'13 rules, and take its PreAccept off the network."""
    if quorum and cluster.options.rules == "sosp13":
        cluster.replicas[leader].quorum = sum(1 << r for r in quorum)
    cluster.request(leader, command)
    proposal = cluster.in_flight(PreAccept, leader)[0]
    cluster.drop(PreAccept, source=leader)
    return proposal


def vote(cluster, proposal, *voters):
    for r in voters:
        cluster.feed(r, Deliver(proposal.instance[0], proposal))
        dequeue(cluster, r)


def corrupt(cluster, records):
    """Drop all messages, and restart each replica in ``records`` with its listed records corrupt."""
    cluster.drop()
    for r, instances in records.items():
        cluster.crash(r)
        cluster.disks[r].update({instance: CORRUPT for instance in instances if instance in cluster.disks[r]})
        cluster.restart(r)


def recovers(cluster, sweeps=30):
    """Return whether all replicas are repaired and have nothing uncommitted. Assert agreement and visibility."""
    decided = {}
    for _ in range(sweeps):
        for _ in range(3):
            for r in cluster.up():
                cluster.timer(r, "tick")
            cluster.settle()
            dequeue(cluster)
            for commit in (commit for replica in cluster.replicas for log in replica.log for commit in log.values()):
                assert decided.setdefault(commit.instance, commit) == commit, "agreement"
        for a in decided.values():
            for b in decided.values():
                if a != b and "noop" not in (a.command.kind, b.command.kind) and interferes(a.command, b.command):
                    assert contains(a.deps, b.instance) or contains(b.deps, a.instance), "visibility"
        if not any(cluster.replicas[r].repair.lost_state or cluster.replicas[r].live for r in cluster.up()):
            return True
        cluster.pass_time(ticks=0)
    return False
