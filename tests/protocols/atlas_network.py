"""An Atlas cluster that a test drives event by event."""

from collections.abc import Collection
from typing import Any

from consensus_bench.checking.harness.execution import Execution
from consensus_bench.checking.harness.manual import ManualNetwork
from consensus_bench.contract import Cluster, Command
from consensus_bench.contract.registry import make_options
from consensus_bench.protocols.atlas import Atlas
from consensus_bench.protocols.toolkit import InstanceId

A, B, B2 = Command(0, 1, "swap", "x", 1), Command(1, 1, "swap", "x", 2), Command(2, 1, "swap", "x", 3)
OTHER_KEY = Command(3, 1, "swap", "y", 4)
READ, READ2 = Command(4, 1, "get", "x"), Command(5, 1, "get", "x")
FIRST = (0, 0)
"""The first instance of replica 0."""


class Network(ManualNetwork):
    """Runs one instance at a time. Decisions stay with the replica that makes them until ``finish``."""

    def __init__(self, size: int, f: int, protocol: type[Atlas] = Atlas) -> None:
        super().__init__("atlas", {"f": f, "reads": "quorum"}, size, (A, B, B2, OTHER_KEY, READ, READ2), strict=True)
        options = make_options(protocol, self.settings, size)
        self.execution = Execution(protocol, options, Cluster(size), self.commands, record_trace=False)
        self.execution.start()
        self.size, self.f = size, f
        self._late: dict[InstanceId, int] = {}
        """By instance: the last message before its latest recovery."""

    def __getitem__(self, number: int) -> Any:
        return self.replica(number)

    @property
    def replicas(self) -> list[Any]:
        return [self[me] for me in range(self.size)]

    def read(self, me: int, among: Collection[int], command: Command = READ) -> None:
        self.submit(me, command)
        self.settle(lambda e: e.kind in ("ReadQuery", "ReadReply") and {e.source, e.to} <= set(among))

    def run(self, instance: InstanceId, among: Collection[int], keep: Collection[str] = ()) -> None:
        """Deliver the instance's messages within a group, except the types in ``keep`` and those of older attempts."""

        def is_wanted(envelope: Any) -> bool:
            about = getattr(self.execution.messages[envelope.number - 1], "instance", None)
            is_held = envelope.kind in ("Decided", "Commit", *keep) or envelope.number <= self._late.get(instance, 0)
            return about == instance and {envelope.source, envelope.to} <= set(among) and not is_held

        self.settle(is_wanted)

    def propose(self, me: int, command: Command, among: Collection[int] = (), keep: Collection[str] = ()) -> InstanceId:
        instance = (me, self[me].graph.highest(me) + 1)
        self.submit(me, command)
        self.run(instance, among, keep)
        return instance

    def propose_to_everyone(
        self, me: int, command: Command, among: Collection[int], keep: Collection[str] = ()
    ) -> None:
        """Propose, and wait until the coordinator gives up on its fast quorum."""
        instance = self.propose(me, command)
        while not self[me].rounds[instance].request.everyone:
            self.fire(me, "tick")
        self.run(instance, among, keep)

    def recover(self, me: int, among: Collection[int], keep: Collection[str] = ()) -> None:
        """Let ``me`` recover the first instance, and try again if it is refused."""
        self._late[FIRST] = len(self.execution.envelopes)
        before = self[me]._votes_in(FIRST).ballot
        for _ in range(10):
            self.fire(me, "sweep")
            if self[me]._votes_in(FIRST).ballot > before:
                break
        assert self[me]._votes_in(FIRST).ballot > before
        self.run(FIRST, among, keep)
        if FIRST not in self[me].log and FIRST not in self[me].rounds:
            self.recover(me, among, keep)

    def finish(self) -> set[Command]:
        """Deliver everything until all replicas have executed the same instances, and return their commands."""
        replicas = range(self.size)
        for turn in range(100):
            self.settle(lambda _: True)
            is_busy = any(each.votes or each.waiting or each.reads or each.graph.nodes for each in self.replicas)
            if not is_busy and all(self[me].log == self[0].log for me in replicas):
                return {commit.command for commit in self[0].log.values()}
            for _ in range(4):
                self.fire(turn % self.size, "sweep")
            self.fire(turn % self.size, "tick")
        raise AssertionError("the replicas do not converge")

    def deps(self, me: int, instance: InstanceId = FIRST) -> set[InstanceId]:
        """Return the highest dependencies of the decision that ``me`` knows."""
        return {(row, number) for row, number in enumerate(self[me].log[instance].deps) if number >= 0}


def too_few_report_a_dependency(net: Network) -> None:
    """Only f - 1 members report B. The recovery misses exactly them and the coordinator."""
    last = net.size - 1
    net.propose(last, B, among={last, *range(1, net.f)})
    net.propose(0, A, among=range(net.size), keep={"Accept"})
    net.recover(net.f, among=range(net.f, net.size))
    assert net.deps(net.f) == set()
