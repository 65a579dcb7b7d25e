"""The two rules that a key which writes only read makes delicate. Each test also runs a mutant without its rule."""

import pytest
from epaxos_cluster import EPaxosCluster

from consensus_bench.contract import NOOP, Command
from consensus_bench.protocols.epaxos import EPaxos
from consensus_bench.protocols.epaxos.graph import DependencyGraph
from consensus_bench.protocols.epaxos.messages import Commit, PreAccept, PreAcceptOk
from consensus_bench.protocols.epaxos.recovery import CorrectedRules

FIRST = Command(1, 1, "put", "a", 1, more_keys=("k",), only_read=1)
SECOND = Command(2, 1, "put", "b", 2, more_keys=("k",), only_read=1)
WRITER = Command(3, 1, "put", "k", 3)


class StopsAtAnyWrite(DependencyGraph):
    """Takes a reader in its own component for a write of the key if it writes another, and looks no further."""

    __slots__ = ()

    def _latest(self, source, key, row, last):
        above = self.nodes.get((row, last + 1))
        if above and above.command.only_read and self._component((row, last + 1)) == self._component(source):
            return -1
        return super()._latest(source, key, row, last)


@pytest.mark.parametrize(("graph_type", "is_safe"), [(DependencyGraph, True), (StopsAtAnyWrite, False)])
def test_a_reader_does_not_lead_to_the_earlier_readers_of_its_row(graph_type, is_safe):
    graph = graph_type(2, pairwise=False)
    commits = [
        Commit((0, 1), SECOND, (-1, 0), 1),
        Commit((1, 0), WRITER, (1, -1), 2),
        Commit((0, 0), FIRST, (-1, -1), 0),
    ]
    for commit in commits:
        graph.add_command(commit.instance, commit.command)
    order = [command for commit in commits for command in graph.commit(commit)]
    assert (order.index(FIRST) < order.index(WRITER)) == is_safe


class _CountsSharedReads(CorrectedRules):
    __slots__ = ()

    def conflicting_outside(self, epaxos, command, deps):
        as_written = Command(command.client, command.sequence, command.kind, command.key, more_keys=command.more_keys)
        return super().conflicting_outside(epaxos, as_written, deps)


class ValidatesReadKeysAsWritten(EPaxos):
    __slots__ = ()

    def __init__(self, me, cluster, options):
        super().__init__(me, cluster, options)
        self.rules = _CountsSharedReads()


@pytest.mark.parametrize(("protocol", "recovered"), [(EPaxos, FIRST), (ValidatesReadKeysAsWritten, NOOP)])
def test_another_reader_of_a_key_does_not_rule_out_the_fast_path(protocol, recovered):
    cluster = EPaxosCluster(5, protocol)
    cluster.request(0, FIRST)
    for voter in 1, 2:
        cluster.deliver(PreAccept, 0, voter)
    cluster.deliver(PreAcceptOk)
    assert cluster.decision(0, (0, 0))[0] == FIRST
    cluster.crash(0, 1)

    cluster.request(4, SECOND)
    cluster.settle()
    cluster.begin_recovery(3, (0, 0))
    cluster.settle()
    assert cluster.decision(3, (0, 0))[0] == recovered
