"""Subclasses that override or call EPaxos methods under their released names still take effect."""

from epaxos_cluster import EPaxosCluster, put

from consensus_bench.checking.attacks.rules import with_part
from consensus_bench.contract import NOOP
from consensus_bench.protocols.epaxos import EPaxos
from consensus_bench.protocols.epaxos.messages import PreAccept
from consensus_bench.protocols.epaxos.recovery import CorrectedRules
from consensus_bench.protocols.epaxos.repair.repair import Repair


def test_a_replica_method_can_be_overridden_under_its_former_name():
    class Redirects(EPaxos):
        __slots__ = ()

        def _lead(self, ctx, command):
            super()._lead(ctx, put(command.client, "other"))

    cluster = EPaxosCluster(3, Redirects)
    cluster.request(0, put(1))
    cluster.pass_time(2)
    assert cluster.stores == [{"other": 1}] * 3
    assert cluster.replicas[0].forgotten_upto == [0, -1, -1]


def test_a_recovery_rule_can_be_overridden_under_its_former_name():
    @with_part(EPaxos)
    class RejectsEveryCandidate(CorrectedRules):
        __slots__ = ()

        def judge(self, *arguments):
            self.give_up(*arguments)

    for protocol, decided in ((EPaxos, put(1)), (RejectsEveryCandidate, NOOP)):
        cluster = EPaxosCluster(3, protocol)
        cluster.request(0, put(1))
        cluster.deliver(PreAccept, 0, 1)
        cluster.crash(0)
        cluster.recover_with(2, (0, 0), 1)
        cluster.settle()
        assert cluster.committed[2] == {(0, 0): decided}


def test_a_repair_method_can_be_overridden_under_its_former_name_although_it_has_moved_to_a_base_class():
    @with_part(EPaxos)
    class Skips(Repair):
        __slots__ = ()

        def highest_heard(self, epaxos, row):
            return super().highest_heard(epaxos, row) + (row == 1)

        def answers_needed(self, epaxos):
            return 1

    cluster = EPaxosCluster(3, Skips)
    cluster.crash(2)
    cluster.lose_disk(1)
    cluster.timer(1, "tick")
    cluster.settle()
    assert cluster.replicas[1].repair.bound == [-1, 0, -1]
