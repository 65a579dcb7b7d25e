"""Two cheap searches that reach what a soak seldom does: long backlogs in the graph, and simultaneous recoveries."""

import random
from itertools import combinations

import epaxos_mutants as mutants
import pytest
from epaxos_cluster import EPaxosCluster

from consensus_bench.contract import Command, interferes
from consensus_bench.contract.steps import Deliver
from consensus_bench.protocols.epaxos import EPaxos
from consensus_bench.protocols.epaxos.attributes import ConflictIndex, contains, including, union
from consensus_bench.protocols.epaxos.core import TIMEOUT_SWEEPS
from consensus_bench.protocols.epaxos.graph import DependencyGraph
from consensus_bench.protocols.epaxos.messages import Commit, PreAccept, PreAcceptOk, PreAcceptReply

ROWS = 3


def random_command(rng, client, keys):
    key, *more_keys = rng.sample(range(keys), rng.randint(1, min(3, keys)))
    if rng.random() < 0.2:
        return Command(client, 1, "get", key, more_keys=tuple(more_keys))
    return Command(client, 1, "put", key, client, more_keys=tuple(more_keys), only_read=rng.randint(0, len(more_keys)))


def random_commits(rng):
    """Draw 30 to 90 commits on 3 to 8 keys. Of two that conflict, at least one depends on the other."""
    length, keys = rng.randint(10, 30), rng.randint(3, 8)
    ahead, disorder = rng.choice([0, 3, 12, 30]), rng.choice([1, 4, 12])
    commands, deps = {}, {}
    for row in range(ROWS):
        index = ConflictIndex(ROWS)
        for number in range(length):
            command = commands[row, number] = random_command(rng, row * length + number, keys)
            seen = [min(length - 1, number + ahead - rng.randint(0, disorder)) for _ in range(ROWS)]
            seen[row] = -1
            deps[row, number] = union(index.conflicts(command), tuple(seen))
            index.add((row, number), command, 0)

    conflicts = [(a, b) for a, b in combinations(commands, 2) if interferes(commands[a], commands[b])]
    for a, b in conflicts:
        if not contains(deps[a], b) and not contains(deps[b], a):
            deps[a] = including(deps[a], *b)
    commits = [Commit(at, commands[at], deps[at], at[1] + rng.randint(0, disorder)) for at in commands]
    return commits, [(commands[a], commands[b]) for a, b in conflicts]


def execution_order(graph, commits):
    done = [command for commit in commits for command in graph.add_command(commit.instance, commit.command)]
    done += [command for commit in commits for command in graph.commit(commit)]
    assert len(done) == len(commits)
    return {command: position for position, command in enumerate(done)}


def orders_agree(graph_type, seed, pairwise=True):
    rng = random.Random(seed)
    commits, conflicts = random_commits(rng)
    oldest_first = sorted(commits, key=lambda commit: commit.instance[1])
    arrivals = (oldest_first, oldest_first[::-1], rng.sample(commits, len(commits)))
    orders = [execution_order(graph_type(ROWS, pairwise), arrival) for arrival in arrivals]
    return all(len({order[a] < order[b] for order in orders}) == 1 for a, b in conflicts)


@pytest.mark.parametrize("pairwise", [True, False], ids=["pairwise", "published"])
@pytest.mark.parametrize("seeds", [range(4), pytest.param(range(4, 80), marks=pytest.mark.slow)], ids=["few", "many"])
def test_commits_in_any_order_execute_their_conflicts_alike(seeds, pairwise):
    assert [seed for seed in seeds if not orders_agree(DependencyGraph, seed, pairwise)] == []


class SharesStretchesAmongKeys(DependencyGraph):
    """Skips a stretch of one key by the summary of another."""

    __slots__ = ()

    def _skip(self, source, key, row, numbers, index):
        if floors := self.floors.get((row, numbers[index])):
            floors[key] = next(iter(floors.values()))
        return super()._skip(source, key, row, numbers, index)


class WaitsOnWrittenKeysOnly(DependencyGraph):
    __slots__ = ()

    def _latest(self, source, key, row, last):
        command = self.nodes[source].command
        return -1 if command.only_read and not command.writes(key) else super()._latest(source, key, row, last)


@pytest.mark.slow
@pytest.mark.parametrize("broken", [SharesStretchesAmongKeys, WaitsOnWrittenKeysOnly])
def test_random_commits_catch_a_broken_graph(broken):
    assert not all(orders_agree(broken, seed) for seed in range(400))


def deliver_some(cluster, rng, steps, is_allowed):
    for _ in range(steps):
        allowed = [packet for packet in cluster.messages if is_allowed(*packet)]
        if not allowed:
            return
        source, to, message = packet = rng.choice(allowed)
        cluster.messages.remove(packet)
        cluster.feed(to, Deliver(source, message))


def recovered_decisions(protocol, seed, **options):
    """Let each of two or three commands reach a few of five replicas, and a majority recover them.

    Return every decision of every replica, and the number of instances that the majority has decided.
    """
    rng = random.Random(seed)
    cluster = EPaxosCluster(5, protocol, **options)
    reached = {leader: {leader, *rng.sample(range(5), rng.randint(1, 3))} for leader in rng.sample(range(5), 3)}

    def is_vote(source, to, message):
        is_proposal = isinstance(message, PreAccept) and to in reached[source]
        return is_proposal or isinstance(message, PreAcceptOk | PreAcceptReply)

    for client, leader in enumerate([*reached][: rng.randint(2, 3)]):
        cluster.request(leader, random_command(rng, client, 3))
        deliver_some(cluster, rng, rng.randint(0, 3), is_vote)
    deliver_some(cluster, rng, 100, is_vote)
    cluster.drop()

    majority = rng.sample(range(5), 3)
    for _ in range(8 * TIMEOUT_SWEEPS):
        for replica in majority:
            cluster.timer(replica, "tick")
            cluster.timer(replica, "sweep")
        deliver_some(cluster, rng, rng.randint(10, 80), lambda source, to, _: source in majority and to in majority)
        cluster.messages = [(source, to, message) for source, to, message in cluster.messages if to in majority]

    decisions = {commit for replica in cluster.replicas for log in replica.log for commit in log.values()}
    return decisions, sum(map(len, cluster.replicas[majority[0]].log))


def is_safe(decisions):
    """Agreement and visibility."""
    commands = [commit for commit in decisions if commit.command.kind != "noop"]
    conflicts = [(a, b) for a, b in combinations(commands, 2) if interferes(a.command, b.command)]
    has_agreement = len({commit.instance for commit in decisions}) == len(decisions)
    return has_agreement and all(contains(a.deps, b.instance) or contains(b.deps, a.instance) for a, b in conflicts)


@pytest.mark.parametrize(("seeds", "options"), [
    (range(4), {}),
    pytest.param(range(4, 160), {}, marks=pytest.mark.slow),
    pytest.param(range(160), {"rules": "sosp13"}, marks=pytest.mark.slow),
], ids=["few", "many", "sosp13"])  # fmt: skip
def test_simultaneous_recoveries_keep_agreement_and_visibility(seeds, options):
    results = {seed: recovered_decisions(EPaxos, seed, **options) for seed in seeds}
    assert [seed for seed, (decisions, _) in results.items() if not is_safe(decisions)] == []
    assert sum(decided >= 2 for _, decided in results.values()) >= len(seeds) / 4


@pytest.mark.slow
@pytest.mark.parametrize("broken", [mutants.ValidateIgnoresConflicts, mutants.IgnoresPossibleFastCommit])
def test_simultaneous_recoveries_catch_a_broken_rule(broken):
    assert not all(is_safe(recovered_decisions(broken, seed)[0]) for seed in range(400))
