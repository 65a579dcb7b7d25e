"""The invariants follow a protocol's declarations: owners, skips and decisions by threshold."""

from typing import Any

import pytest

from consensus_bench.checking.harness.invariants import InvariantChecker
from consensus_bench.checking.harness.world import World
from consensus_bench.contract import (
    NOOP,
    Cluster,
    Command,
    Context,
    Entry,
    Message,
    Options,
    PropertyViolated,
    QuorumSizes,
    Replica,
    View,
)

A, B = Command(1, 1, "put", 0, 1), Command(2, 1, "put", 0, 2)
POSITION, FIRST = (1, 0), (0, 1)
"""Replica 1 owns the position, and this is its first ballot."""
NONE, ONE = (-1, -1, -1, -1, -1), (-1, -1, -1, -1, 0)


class Store(Message, frozen=True):
    position: Any
    entry: Any


class Scripted(Replica):
    """Persists the entries that the test hands it, and commits the decided ones."""

    __slots__ = ("entries",)
    messages = (Store,)
    decides = "graph"

    @classmethod
    def owner_of(cls, position: Any, size: int) -> int | None:
        return position[0]

    def on_start(self, ctx: Context) -> None:
        self.entries: dict[Any, Entry] = {}

    def recover(self, ctx: Context, disk: Any) -> None:
        self.entries = dict(disk)

    def on_request(self, ctx: Context, command: Command) -> None:
        pass

    def on_timer(self, ctx: Context, name: Any) -> None:
        pass

    def on_store(self, ctx: Context, source: int, message: Store) -> None:
        self.entries[message.position] = message.entry
        ctx.persist(message.position, message.entry)
        if message.entry.is_decided:
            ctx.commit(message.position, message.entry.command)

    def view(self) -> View:
        return View(dict(self.entries), (0, 0))


class WithoutOwners(Scripted):
    __slots__ = ()

    @classmethod
    def owner_of(cls, position: Any, size: int) -> int | None:
        return None


class WithThreshold(Scripted):
    __slots__ = ()

    @classmethod
    def quorum_sizes(cls, size: int, options: Any) -> QuorumSizes:
        return QuorumSizes(3, 3, fast=4, threshold=2)


class WithSmallPhase2(Scripted):
    __slots__ = ()

    @classmethod
    def quorum_sizes(cls, size: int, options: Any) -> QuorumSizes:
        return QuorumSizes(4, 2)


class Script:
    def __init__(self, protocol: type[Replica] = Scripted) -> None:
        self.world = World(protocol, Options(), Cluster(5), min, lambda *_: None, lambda _: 0)
        self.invariants = InvariantChecker(self.world)
        self.world.start()

    def store(self, me: int, entry: Entry, synced: bool = True, position: Any = POSITION) -> None:
        self.world.receive((me, me, Store(position, entry)))
        if synced:
            self.world.sync(me, len(self.world.servers[me].pending))
        self.invariants.check()

    def accept(self, me: int, command: Command, ballot: tuple[int, int] = FIRST, synced: bool = True) -> None:
        self.store(me, Entry("accepted", command, ballot, promised=ballot), synced)

    def decide(self, me: int, command: Command, deps: Any = None) -> None:
        self.store(me, Entry("committed", command, extra=deps))

    def restart(self, me: int) -> None:
        self.world.crash(me)
        self.world.restart(me)
        self.invariants.check_recovery(me, None)
        self.invariants.check()


def violates(invariant: str) -> Any:
    return pytest.raises(PropertyViolated, match=f"invariant '{invariant}'")


def test_only_a_declared_owner_proposes_without_phase_1() -> None:
    script = Script()
    for me in (1, 0, 2):
        script.accept(me, A)
    script.decide(1, A)
    with violates("safe proposals"):
        Script(WithoutOwners).accept(1, A)


@pytest.mark.parametrize("ballot", [(0, 0), FIRST, (0, 2), (1, 2)])
def test_another_replica_needs_phase_1(ballot: tuple[int, int]) -> None:
    with violates("safe proposals"):
        Script().accept(2, A, ballot)


def test_an_owner_must_persist_its_proposal_before_others_accept_it() -> None:
    script = Script()
    script.accept(1, A, synced=False)
    with violates("safe proposals"):
        script.accept(2, A)


@pytest.mark.parametrize("second_voter", [1, 2])
def test_an_owner_proposes_one_value_at_its_first_ballot(second_voter: int) -> None:
    script = Script()
    script.accept(1, A)
    with violates("votes"):
        script.accept(second_voter, B)


def test_an_owner_may_replace_a_proposal_that_a_crash_lost() -> None:
    script = Script()
    script.accept(1, A, synced=False)
    script.restart(1)
    script.accept(1, B)
    assert script.invariants.proposals[POSITION][FIRST].command == B


def test_only_an_owner_skips_alone() -> None:
    Script().decide(1, NOOP)
    with violates("durable no-ops"):
        Script().decide(2, NOOP)
    with violates("durable decisions"):
        Script().decide(1, A)


@pytest.mark.parametrize("voters", [(1,), (1, 2)], ids=["in flight", "accepted"])
def test_an_owner_cannot_skip_what_it_has_proposed(voters: tuple[int, ...]) -> None:
    script = Script()
    for me in voters:
        script.accept(me, A)
    with violates("durable no-ops"):
        script.decide(1, NOOP)


def test_a_skip_must_be_on_disk() -> None:
    script = Script()
    script.store(1, Entry("committed", NOOP), synced=False)
    with violates("durable no-ops"):
        script.world.verifier.committed(1, POSITION, NOOP)


def test_a_gap_before_the_first_entry_is_not_taken_for_a_snapshot() -> None:
    script = Script()
    for me in (0, 2):
        script.store(me, Entry("promised", None, promised=(0, 4)), position=(4, 0))
    with violates("durable decisions"):
        script.decide(1, A)


def test_a_decision_needs_the_declared_quorum() -> None:
    def decide_with_two_votes(protocol: type[Replica]) -> None:
        script = Script(protocol)
        script.accept(1, A)
        script.accept(2, A)
        script.decide(1, A)

    decide_with_two_votes(WithSmallPhase2)
    with violates("durable decisions"):
        decide_with_two_votes(Scripted)


def decide_fast(reports: tuple[Any, ...], deps: Any) -> Script:
    script = Script(WithThreshold)
    for me, report in zip((1, 0, 2, 3), (NONE, *reports), strict=False):
        script.store(me, Entry("preaccepted", A, FIRST, report, FIRST))
    script.decide(1, A, deps)
    return script


def test_a_decision_at_the_threshold_survives_restarts() -> None:
    script = decide_fast((ONE, ONE, NONE), ONE)
    script.restart(0)
    script.world.servers[2].disk.clear()
    with violates("durable decisions"):
        script.restart(2)


@pytest.mark.parametrize(
    ("reports", "deps"),
    [((ONE, NONE, NONE), ONE), ((ONE, ONE), ONE), ((ONE, ONE, None), ONE), ((ONE, NONE, NONE), NONE)],
    ids=["below the threshold", "no fast quorum", "a member reported nothing", "not the union"],
)
def test_a_fast_decision_needs_the_quorum_and_the_threshold(reports: tuple[Any, ...], deps: Any) -> None:
    with violates("durable decisions"):
        decide_fast(reports, deps)
