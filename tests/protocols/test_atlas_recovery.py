"""Atlas' recovery under lost writes, competing recoveries, replayed messages and crashed peers.

The invariants run after every step. Unlike those of test_atlas.py, these schedules also say how soon commands commit.
"""

from collections.abc import Callable, Collection, Iterator
from itertools import permutations
from typing import Any

import atlas_mutants as mutants
import pytest
from atlas_network import FIRST, OTHER_KEY, A, B, Network, too_few_report_a_dependency

from consensus_bench.checking.harness.execution import Execution
from consensus_bench.checking.harness.manual import ViolationFound
from consensus_bench.contract import NOOP, Cluster, ns
from consensus_bench.contract.registry import make_options
from consensus_bench.protocols.atlas import Atlas, Echo

SIZES = [(3, 1), (4, 1), (5, 1), (5, 2), (6, 2), (7, 1), (7, 2), (7, 3)]


class Steps(Execution):
    """Has one clock, and disks that can stall until their replica crashes."""

    def __init__(self, *given: Any) -> None:
        super().__init__(*given, record_trace=False, check_invariants=True)
        self.now_ns = 0
        self.writes: list[int] = []
        """The index of each step that wrote to disk."""
        self.stall_at: int | None = None
        """The index of the step whose replica's disk stalls."""
        self.stalled: set[int] = set()

    def call(self, kind: Any, replica: int, argument: Any = None, *, own: bool = False, **_: Any) -> Any:
        index = len(self.steps)
        if kind == "crash":
            self.stalled.discard(replica)
        elif index == self.stall_at:
            self.stalled.add(replica)
        step = super().call(kind, replica, argument, own=own, durable=replica not in self.stalled, clock_ns=self.now_ns)
        if kind != "crash" and self.world.context.wrote:
            self.writes.append(index)
        return step


class Checked(Network):
    execution: Steps

    def __init__(self, size: int, f: int, protocol: type[Atlas] = Atlas) -> None:
        super().__init__(size, f, protocol)
        self.execution = Steps(protocol, make_options(protocol, self.settings, size), Cluster(size), self.commands)
        self.execution.start()

    def suspect(self, me: int) -> None:
        """Sweep until ``me`` starts a recovery of the first instance, if it knows of one that is undecided."""
        before = self[me]._votes_in(FIRST).ballot
        for _ in range(10):
            if FIRST not in self[me].log and self[me]._votes_in(FIRST).ballot == before:
                self.fire(me, "sweep")

    def restart_stalled(self) -> None:
        for me in list(self.execution.stalled):
            self.crash(me)

    def tick(self, among: Collection[int], delay_ms: float = 0) -> None:
        """Let a group tick, and deliver the messages within it after a delay."""
        for me in among:
            self.fire(me, "tick")
        self.execution.now_ns += ns(delay_ms)
        self.exchange(among)

    def executions(self, me: int) -> int:
        return self.execution.servers[me].executed


# --- a crash between each write and its fsync -------------------------------------------------------------------------


def a_fast_decision_is_recovered_twice(net: Checked) -> Iterator[None]:
    everyone = range(net.size)
    net.propose(net.f, B, among=range(1, net.f + 1), keep={"Collected"})
    yield
    net.propose(0, A, among=everyone)
    yield
    net.suspect(net.f)
    net.run(FIRST, among=everyone[net.f :], keep={"Accepted"})
    yield
    net.suspect(net.size - 1)
    net.run(FIRST, among=everyone[1:])
    yield


def a_recovery_overtakes_the_slow_path(net: Checked) -> Iterator[None]:
    everyone = range(net.size)
    net.propose(1, B)
    yield
    net.submit(0, A)
    for _ in range(int(net[0].options.retry_ms / net[0].options.heartbeat_ms) + 1):
        net.fire(0, "tick")
    net.run(FIRST, among={0, *everyone[net.size // 2 + 1 :]}, keep={"Accept"})
    net.run(FIRST, among=everyone, keep={"Accept"})
    yield
    net.suspect(1)
    net.run(FIRST, among=everyone[1:], keep={"Accept"})
    yield
    net.run(FIRST, among={0, *everyone[-net.f :]})
    yield
    net.run(FIRST, among=everyone[1:])
    yield


def a_noop_competes_with_the_command(net: Checked) -> Iterator[None]:
    everyone = range(net.size)
    net.submit(0, A)
    yield
    net.propose(0, OTHER_KEY, among=everyone)
    yield
    net.suspect(1)
    net.run(FIRST, among=everyone[1:], keep={"Accept"})
    yield
    net.suspect(0)
    net.suspect(0)
    net.run(FIRST, among={0, *everyone[2:]})
    yield
    net.submit(2, B)


Story = Callable[[Checked], Iterator[None]]
STORIES = (a_fast_decision_is_recovered_twice, a_recovery_overtakes_the_slow_path, a_noop_competes_with_the_command)


def writes_of(story: Story, size: int, f: int) -> list[int]:
    net = Checked(size, f)
    list(story(net))
    return net.execution.writes


def lose_a_write(net: Checked, story: Story, step: int, restarts_at_once: bool) -> None:
    """Lose the write of ``step`` and its replica's later ones. Then both clients retry, and execute exactly once."""
    net.execution.stall_at = step
    for _ in story(net):
        if restarts_at_once:
            net.restart_stalled()
    net.restart_stalled()
    assert net.execution.world.summary.records_lost > 0
    net.submit(net.size - 1, A)
    net.submit(0, B)
    commands = net.finish() - {NOOP}
    assert {A, B} <= commands
    assert {net.executions(me) for me in range(net.size)} == {len(commands)}


@pytest.mark.parametrize("restarts_at_once", [True, False])
@pytest.mark.parametrize(("story", "step"), [(story, step) for story in STORIES for step in writes_of(story, 3, 1)])
def test_any_write_may_be_lost(story: Story, step: int, restarts_at_once: bool) -> None:
    lose_a_write(Checked(3, 1), story, step, restarts_at_once)


# --- competing recoveries and stale messages --------------------------------------------------------------------------


@pytest.mark.parametrize("order", list(permutations((2, 3, 4))))
def test_three_recoveries_keep_a_fast_decision(order: tuple[int, ...]) -> None:
    """Each finishes phase 1 if its ballot allows, and only then are the Accepts delivered."""
    net = Checked(5, 2)
    net.propose(2, B, among={1, 2})
    net.propose(0, A, among=range(5))
    for me in order:
        net.suspect(me)
        net.run(FIRST, among={2, 3, 4}, keep={"Accept"})
    net.run(FIRST, among={2, 3, 4})
    assert net.deps(order[-1]) == net.deps(0) == {(2, 0)}


@pytest.mark.parametrize("story", STORIES)
def test_every_message_may_arrive_again_in_reverse_order_after_all_restart(story: Story) -> None:
    net = Checked(3, 1)
    list(story(net))
    stale = [envelope for envelope in net.execution.envelopes if envelope.source != envelope.to]
    for me in range(3):
        net.crash(me)
    for envelope in reversed(stale):
        net._receive(envelope)
    net.submit(1, A)
    commands = net.finish() - {NOOP}
    assert A in commands and {net.executions(me) for me in range(3)} == {len(commands)}


@pytest.mark.parametrize(("size", "f"), SIZES)
def test_a_coordinator_that_only_sends_does_not_block_its_command(size: int, f: int) -> None:
    net = Checked(size, f)
    net.submit(0, A)
    net.settle(lambda envelope: envelope.to != 0)
    net.suspect(0)
    net.settle(lambda envelope: envelope.to != 0)
    net.suspect(1)
    net.settle(lambda envelope: envelope.to != 0)
    assert [net.executions(me) for me in range(size)] == [0] + [1] * (size - 1)


# --- progress with f crashed replicas ---------------------------------------------------------------------------------


def test_only_an_echo_ends_a_suspicion() -> None:
    net = Checked(3, 1)
    for _ in range(3):
        net.fire(0, "sweep")
    net.fire(0, "tick")
    net.settle(lambda envelope: envelope.to == 1 or envelope.kind == Echo.__name__)
    assert [net[0].peers[peer].silent_sweeps for peer in (1, 2)] == [0, 3]


@pytest.mark.parametrize(("size", "f"), SIZES)
def test_a_command_needs_no_recovery_if_the_farthest_f_replicas_are_down(size: int, f: int) -> None:
    """If n - f is a bare majority, all reports may arrive before the coordinator gives up on its fast quorum."""
    net, alive = Checked(size, f), range(size - f)
    net.propose(0, A, among=alive)
    for _ in range(int(net[0].options.retry_ms / net[0].options.heartbeat_ms) + 1):
        net.fire(0, "tick")
        net.exchange(alive)
    assert [net.executions(me) for me in alive] == [1] * len(alive)


@pytest.mark.parametrize(("size", "f"), [(3, 1), (5, 1), (5, 2)])
def test_replicas_that_all_lag_do_not_forward_to_a_crashed_peer(size: int, f: int) -> None:
    """The last heartbeat of the crashed replica says that it does not lag."""
    net, alive = Checked(size, f), range(size - 1)
    net.tick(range(size))
    for _ in range(6):
        net.tick(alive, delay_ms=300)
    net.submit(0, A)
    net.exchange(alive)
    assert [net.executions(me) for me in alive] == [1] * len(alive)


def test_a_replica_that_lags_alone_forwards_to_a_peer() -> None:
    net = Checked(3, 1)
    net.tick([1, 2])
    for _ in range(2):
        net.tick([0])
        net.fire(0, "tick")
        net.execution.now_ns += ns(300)
        net.exchange(range(3))
    net.submit(0, A)
    net.exchange(range(3))
    assert list(net[0].log) == [(1, 0)] and net.executions(0) == 1


# --- the invariants ---------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("mutant", "size", "f"),
    [(mutants.HasNoThreshold, 5, 2), (mutants.ThresholdIsTooLow, 7, 3), (mutants.FastQuorumIsTooSmall, 5, 1)],
)
def test_the_invariants_reject_a_wrong_fast_decision_before_any_recovery(mutant: Any, size: int, f: int) -> None:
    net = Checked(size, f, mutant)
    with pytest.raises(ViolationFound, match="durable decisions"):
        too_few_report_a_dependency(net)
    assert not any(envelope.kind == "Recover" for envelope in net.execution.envelopes)
