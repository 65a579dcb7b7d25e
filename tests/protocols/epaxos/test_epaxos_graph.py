"""The execution order, compared with a reference implementation that runs networkx on the full graph."""

import random
from itertools import combinations, permutations
from typing import Any

import epaxos_mutants as mutants
import networkx as nx
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from consensus_bench.contract import Command, interferes
from consensus_bench.protocols.epaxos.attributes import Attributes, ConflictIndex, contains, union
from consensus_bench.protocols.epaxos.graph import DependencyGraph
from consensus_bench.protocols.epaxos.messages import Commit

ROWS = 3


class RandomLog:
    """Random committed instances that satisfy the protocol's invariants: each depends on the earlier conflicting
    instances of its row, and of two conflicting instances at least one depends on the other."""

    def __init__(self, draw: Any, most_keys: int = 1) -> None:
        lengths = [draw(st.integers(0, 5)) for _ in range(ROWS)]
        self.instances: dict[tuple[int, int], tuple[Command, tuple[int, ...], int]] = {}
        self.noops: dict[tuple[int, int], Command | None] = {}
        client = 0
        for row, length in enumerate(lengths):
            index = ConflictIndex(ROWS)
            for number in range(length):
                client += 1
                kind = draw(st.sampled_from(["get", "put", "swap"]))
                names = st.sampled_from("abcdef"[: 2 * most_keys])
                key, *more_keys = draw(st.lists(names, min_size=1, max_size=most_keys, unique=True))
                only_read = 0 if kind == "get" else draw(st.integers(0, len(more_keys)))
                command = Command(client, 1, kind, key, client, more_keys=tuple(more_keys), only_read=only_read)
                earlier = index.conflicts(command)
                index.add((row, number), command, 0)  # the leader knows it even if it becomes a no-op
                if draw(st.integers(0, 5)) == 0:
                    self.noops[row, number] = command if draw(st.booleans()) else None
                    continue
                extra = tuple(draw(st.integers(-1, longest - 1)) for longest in lengths)
                self.instances[row, number] = (command, union(earlier, extra), draw(st.integers(0, 3)))
        for one, other in combinations(self.instances, 2):
            if self.interfere(one, other) and not self.depends(one, other) and not self.depends(other, one):
                later, earlier_one = (one, other) if draw(st.booleans()) else (other, one)
                command, deps, seq = self.instances[later]
                unseen = tuple(earlier_one[1] if row == earlier_one[0] else -1 for row in range(ROWS))
                self.instances[later] = (command, union(deps, unseen), seq)

    def interfere(self, one: tuple[int, int], other: tuple[int, int]) -> bool:
        return one != other and interferes(self.instances[one][0], self.instances[other][0])

    def depends(self, one: tuple[int, int], other: tuple[int, int]) -> bool:
        return contains(self.instances[one][1], other)

    def executable(
        self, committed: set[tuple[int, int]], known: set[tuple[int, int]], pairwise: bool
    ) -> set[tuple[int, int]]:
        """Return the committed instances that reach no unknown dependency and no uncommitted conflicting one."""
        commands = {**{i: held[0] for i, held in self.instances.items()}, **self.noops}
        blocked = {i for i in self.instances if i not in committed}
        for instance in committed & self.instances.keys():
            command, deps, _ = self.instances[instance]
            if any((r, j) not in known for r in range(ROWS) for j in range(deps[r] + 1)):
                blocked.add(instance)
            for other, held in commands.items():
                later = pairwise and other[0] == instance[0] and other[1] > instance[1]
                if held is not None and other not in committed and contains(deps, other) and not later:
                    blocked |= {instance} if other != instance and interferes(held, command) else set()
        graph = self.graph(pairwise)
        reach = blocked | {i for b in blocked for i in nx.ancestors(graph, b)}
        return (committed & self.instances.keys()) - reach

    def graph(self, pairwise: bool) -> Any:
        """Return the dependency graph with an explicit edge for every dependency."""
        graph = nx.DiGraph()
        graph.add_nodes_from(self.instances)
        for one, other in permutations(self.instances, 2):
            goes_first = pairwise and self.depends(other, one) and self.later(other, one)
            if self.interfere(one, other) and self.depends(one, other) and not goes_first:
                graph.add_edge(one, other)
        return graph

    def later(self, one: tuple[int, int], other: tuple[int, int]) -> bool:
        """Order mutually dependent instances: by instance number within a row, and otherwise by sequence number."""
        if one[0] == other[0]:
            return one[1] > other[1]
        return (self.instances[one][2], one) > (self.instances[other][2], other)


@st.composite
def logs_and_orders(draw: Any, most_keys: int = 1) -> tuple[RandomLog, list[list[tuple[str, tuple[int, int]]]]]:
    log = RandomLog(draw, most_keys)
    events = [("learn", i) for i in log.instances] + [("commit", i) for i in (*log.instances, *log.noops)]
    events += [("learn", i) for i, command in log.noops.items() if command is not None]
    orders = [draw(st.permutations(sorted(events))) for _ in range(2)]
    return log, orders


def replay(log: RandomLog, events: list[tuple[str, tuple[int, int]]], pairwise: bool) -> list[tuple[int, int]]:
    """Apply the events in order, asserting after each that exactly the executable instances have been executed."""
    graph = DependencyGraph(ROWS, pairwise)
    done: list[tuple[int, int]] = []
    committed: set[tuple[int, int]] = set()
    known: set[tuple[int, int]] = set()
    instance_of_client = {command.client: i for i, (command, _, _) in log.instances.items()}
    for action, instance in events:
        if action == "learn":
            if instance in known:
                continue
            command = log.instances[instance][0] if instance in log.instances else log.noops[instance]
            assert command is not None
            ready = list(graph.add_command(instance, command))
        elif instance in log.noops:
            ready = list(graph.commit_noop(instance, log.noops[instance] if instance in known else None))
            committed.add(instance)
        else:
            command, deps, seq = log.instances[instance]
            ready = [] if instance in known else list(graph.add_command(instance, command))
            ready += graph.commit(Commit(instance, command, deps, seq))
            committed.add(instance)
        known.add(instance)
        done += [instance_of_client[command.client] for command in ready]
        assert set(done) == log.executable(committed, known, pairwise)
        graph = graph.clone()
    assert not any(graph.writes) and not any(graph.reads)
    assert not graph.nodes and not graph.spans and not graph.waiters and not graph.waits_for and not graph.requests
    return done


@pytest.mark.xslow
@pytest.mark.parametrize("pairwise", [True, False], ids=["pairwise", "published"])
@pytest.mark.parametrize("examples", [10, pytest.param(150, marks=pytest.mark.slow)])
@pytest.mark.parametrize("most_keys", [1, 3])
def test_execution_order_matches_the_reference(pairwise: bool, examples: int, most_keys: int) -> None:
    @settings(max_examples=examples, deadline=None)
    @given(case=logs_and_orders(most_keys))
    def check(case: tuple[RandomLog, list[list[Any]]]) -> None:
        compare_with_reference(pairwise, case)

    check()


def compare_with_reference(pairwise: bool, case: tuple[RandomLog, list[list[Any]]]) -> None:
    log, orders = case
    full = log.graph(pairwise)
    components = {i: c for c, members in enumerate(nx.strongly_connected_components(full)) for i in members}
    positions = []
    for events in orders:
        done = replay(log, events, pairwise)
        assert sorted(done) == sorted(log.instances), "each is executed once"
        position = {instance: n for n, instance in enumerate(done)}
        positions.append(position)
        for instance, dependency in full.edges:
            if components[instance] != components[dependency]:
                assert position[dependency] < position[instance], "dependencies first"
        for a, b in combinations(log.instances, 2):
            if components[a] == components[b]:
                assert (position[a] < position[b]) == ((log.instances[a][2], a) < (log.instances[b][2], b)), (
                    "a component must be ordered by sequence number, replica, number"
                )
    for a, b in combinations(log.instances, 2):
        if log.interfere(a, b):
            assert (positions[0][a] < positions[0][b]) == (positions[1][a] < positions[1][b]), "order differs"


def committed_graph(*instances: tuple[int, int, str, tuple[int, ...]]) -> tuple[DependencyGraph, list[int]]:
    """Add the (row, number, kind, deps) instances, which share one key, and then commit them in the given order."""
    graph, done = DependencyGraph(ROWS), []
    commands = [Command(10 * row + number, 1, kind, "k") for row, number, kind, _ in instances]
    for (row, number, _, _), command in zip(instances, commands, strict=True):
        graph.add_command((row, number), command)
    for (row, number, _, deps), command in zip(instances, commands, strict=True):
        done += [c.client for c in graph.commit(Commit((row, number), command, deps, 0))]
    return graph, done


@pytest.mark.parametrize("pairwise", [True, False])
def test_pairwise_order_breaks_a_mutual_dependency(
    pairwise: bool,
) -> None:
    """a and b depend on each other, b on c. In the published order, neither is executed before c is committed."""
    graph = DependencyGraph(ROWS, pairwise)
    a, b, c = (Command(n, 1, "put", "k") for n in range(3))
    for row, command in enumerate((a, b, c)):
        graph.add_command((row, 0), command)
    assert list(graph.commit(Commit((0, 0), a, (-1, 0, -1), 0))) == []
    assert list(graph.commit(Commit((1, 0), b, (0, -1, 0), 0))) == ([a] if pairwise else [])
    assert list(graph.commit(Commit((2, 0), c, (-1, -1, -1), 0))) == ([c, b] if pairwise else [c, a, b])


@pytest.mark.parametrize("graph_type", [DependencyGraph, mutants.OrdersSameLeaderBySeq.graph_type])
def test_instance_numbers_decide_the_order_within_a_row(
    graph_type: type[DependencyGraph],
) -> None:
    """The read (0, 0) arrived after the write (0, 1) and has the highest sequence number. The writes of rows 0 and 1
    form a cycle with the read of row 2, and row 1 reaches (0, 0) only through (0, 1)."""
    graph = graph_type(ROWS)
    instances = {
        (0, 1): (Command(2, 1, "put", "k"), (0, -1, 1), 1),
        (1, 0): (Command(3, 1, "put", "k"), (1, -1, 0), 2),
        (2, 1): (Command(4, 1, "get", "k"), (-1, 0, 0), 3),
        (0, 0): (Command(1, 1, "get", "k"), (1, -1, 0), 9),
        (2, 0): (Command(0, 1, "put", "k"), (-1, -1, -1), 0),
    }
    done: list[int] = []
    for (row, number), (command, _, _) in instances.items():
        graph.add_command((row, number), command)
    for (row, number), (command, deps, seq) in instances.items():
        done += [ready.client for ready in graph.commit(Commit((row, number), command, deps, seq))]
    assert done == ([0, 1, 2, 3, 4] if graph_type is DependencyGraph else [0, 2, 3, 4, 1])


def test_execution_waits_for_unknown_but_not_for_commuting_dependencies() -> None:
    graph = DependencyGraph(ROWS)
    dependent, other = Command(1, 1, "put", "k"), Command(2, 1, "put", "elsewhere")
    graph.add_command((0, 0), dependent)
    assert list(graph.commit(Commit((0, 0), dependent, (-1, 0, -1), 0))) == [], "(1, 0) may interfere"
    assert list(graph.add_command((1, 0), other)) == [dependent], "its key differs"


def test_a_write_on_one_key_does_not_lead_to_earlier_writes_on_another() -> None:
    """(1, 0) conflicts with both instances of row 0, which do not conflict with each other."""
    graph = DependencyGraph(ROWS)
    on_y, on_x, both = Command(1, 1, "put", "y"), Command(2, 1, "put", "x"), Command(3, 1, "put", "x", more_keys=("y",))
    for instance, command in ((0, 0), on_y), ((0, 1), on_x), ((1, 0), both):
        graph.add_command(instance, command)
    assert not graph.commit(Commit((1, 0), both, (1, -1, -1), 0))
    assert list(graph.commit(Commit((0, 1), on_x, (-1, 0, -1), 1))) == [], "(1, 0) goes first, and waits for y"
    assert list(graph.commit(Commit((0, 0), on_y, (-1, -1, -1), 0))) == [on_y, both, on_x]


def test_a_noop_unblocks_its_dependents() -> None:
    graph = DependencyGraph(ROWS)
    dependent, lost = Command(1, 1, "put", "k"), Command(2, 1, "put", "k")
    graph.add_command((1, 0), lost)
    graph.add_command((0, 0), dependent)
    assert list(graph.commit(Commit((0, 0), dependent, (-1, 0, -1), 0))) == []
    assert list(graph.commit_noop((1, 0), lost)) == [dependent]
    assert graph.executed((1, 0))


def test_dependencies_may_reach_beyond_the_instance_in_its_own_row() -> None:
    """An acceptor received (0, 2) first, so (0, 1) depends on it. The edge to (0, 0) must not be lost."""
    _, done = committed_graph((0, 2, "put", (1, -1, -1)), (0, 1, "put", (2, -1, -1)), (0, 0, "put", (-1, -1, -1)))
    assert done == [0, 1, 2]


def test_reads_after_a_write_precede_the_next_write() -> None:
    _, done = committed_graph((1, 0, "put", (2, -1, -1)), (0, 2, "get", (0, -1, -1)), (0, 1, "get", (0, -1, -1)),
                              (0, 0, "put", (-1, -1, -1)))  # fmt: skip
    assert done[0] == 0 and done[-1] == 10 and sorted(done[1:3]) == [1, 2]


@pytest.mark.slow
def test_a_long_chain_needs_no_recursion_and_little_work() -> None:
    """10,000 writes to one key commit in reverse order, so the final commit executes them all."""
    graph = DependencyGraph(ROWS)
    commands = [Command(n, 1, "put", "hot") for n in range(10_000)]
    for number, command in enumerate(commands):
        graph.add_command((0, number), command)
    for number in range(9_999, 0, -1):
        assert not graph.commit(Commit((0, number), commands[number], (number - 1, -1, -1), 0))
    assert list(graph.commit(Commit((0, 0), commands[0], (-1, -1, -1), 0))) == commands


class CountingGraph(DependencyGraph):
    """Counts the calls of ``executed`` as a measure of search effort."""

    __slots__ = ("calls",)

    def __init__(self, size: int) -> None:
        super().__init__(size, pairwise=False)
        self.calls = 0

    def executed(self, instance: tuple[int, int]) -> bool:
        self.calls += 1
        return super().executed(instance)


def search_effort(size: int) -> int:
    """Return the search effort for a component that grows by one step with each commit.

    In the chain a(0) <- ... <- a(size - 1), each a(n) also depends on b(n), and each b(n) on the last a.
    """
    graph = CountingGraph(size + 1)
    a = [Command(n, 1, "put", "hot") for n in range(size)]
    b = [Command(size + n, 1, "put", "hot") for n in range(size)]
    done: list[Command] = []
    for n in range(size):
        graph.add_command((0, n), a[n])
        graph.add_command((n + 1, 0), b[n])
    for n in range(size):
        done += graph.commit(Commit((0, n), a[n], (n - 1, *[0 if row == n else -1 for row in range(size)]), 0))
    for n in (0, *range(size - 1, 0, -1)):
        assert not done
        done += graph.commit(Commit((n + 1, 0), b[n], (size - 1, *[-1] * size), 0))
    assert done == [*a, *b], "one component"
    return graph.calls


def test_search_effort_is_linear_in_the_component_size() -> None:
    assert search_effort(200) < 2.5 * search_effort(100)


def test_a_noop_in_the_middle_of_a_chain_does_not_cut_it() -> None:
    """(1, 0) depends on (0, 1), through which it reaches (0, 0). Then (0, 1) turns out to be a no-op."""
    graph = DependencyGraph(ROWS)
    first, lost, dependent = (Command(n, 1, "put", "k") for n in range(3))
    graph.add_command((0, 0), first)
    graph.add_command((0, 1), lost)
    graph.add_command((1, 0), dependent)
    assert not graph.commit(Commit((1, 0), dependent, (1, -1, -1), 0))
    assert not list(graph.commit_noop((0, 1), lost))
    assert list(graph.commit(Commit((0, 0), first, (-1, -1, -1), 0))) == [first, dependent]


def test_missing_lists_the_gaps_in_a_row() -> None:
    graph = DependencyGraph(ROWS)
    graph.add_command((0, 2), Command(1, 1, "put", "k"))
    assert list(graph.missing()) == [(0, 0), (0, 1)]
    graph.commit(Commit((0, 2), Command(1, 1, "put", "k"), (1, 1, -1), 0))
    assert list(graph.missing()) == [(0, 0), (0, 1)], "it waits for row 0 first"


@pytest.mark.parametrize(("first", "second", "conflict"), [
    ("put", "put", True), ("put", "get", True), ("get", "put", True), ("swap", "get", True), ("get", "get", False),
])  # fmt: skip
def test_interference_is_same_key_and_not_both_reads(first: str, second: str, conflict: bool) -> None:
    """SOSP'13 section 4.1."""
    index = ConflictIndex(ROWS)
    index.add((1, 4), Command(1, 1, first, "k"), 0)
    assert index.conflicts(Command(2, 1, second, "k")) == ((-1, 4, -1) if conflict else index.no_deps)
    assert index.conflicts(Command(2, 1, second, "other")) == index.no_deps


def test_index_keeps_the_highest_instance_of_each_row() -> None:
    index = ConflictIndex(ROWS)
    for number in (3, 1):
        index.add((0, number), Command(1, 1, "put", "k"), 0)
    index.add((2, 7), Command(1, 1, "get", "k"), 0)
    assert index.conflicts(Command(2, 1, "put", "k")) == (3, -1, 7)
    assert index.conflicts(Command(2, 1, "get", "k")) == (3, -1, -1)


def test_sosp13_sequence_numbers_exceed_those_of_conflicting_commands() -> None:
    """A read does not raise another read's sequence number (SOSP'13 section 4.3.1)."""
    read, write = Command(1, 1, "get", "k"), Command(2, 1, "put", "k")
    for counts in (True, False):
        index = ConflictIndex(ROWS, counts)
        none = Attributes(index.no_deps, 0)
        assert index.extend(none, write) == none
        index.add((0, 0), write, 0)
        assert index.extend(none, read).seq == counts
        index.add((0, 1), read, 5)
        assert index.extend(none, read).seq == counts
        assert index.extend(none, write) == Attributes((1, -1, -1), 6 * counts)


def test_an_instance_does_not_depend_on_itself() -> None:
    index = ConflictIndex(ROWS)
    for number in (0, 1):
        index.add((0, number), Command(number, 1, "put", "k"), 0)
    assert index.extend(Attributes(index.no_deps, 0), Command(1, 1, "put", "k"), (0, 1)).deps == (0, -1, -1)


class ComparingGraph(DependencyGraph):
    __slots__ = ("comparisons",)

    def __init__(self, size):
        super().__init__(size)
        self.comparisons = 0

    def _precedes(self, source, target):
        self.comparisons += 1
        return super()._precedes(source, target)


class ScanningGraph(ComparingGraph):
    __slots__ = ()

    def _skip(self, source, key, row, numbers, index):
        return index - 1


def hot_key_order(graph, in_flight, seed, disorder, keys=1):
    """Commit instances that each depend on about ``in_flight`` later ones per row. Return their execution order."""
    rng, length, commits = random.Random(seed), 2 * in_flight, []
    for number in range(length):
        for row in range(ROWS):
            key, *more_keys = rng.sample(range(2 * keys), keys) if keys > 1 else ["hot"]
            kind = rng.choice(["put", "put", "get"])
            command = Command(ROWS * number + row, 1, kind, key, more_keys=tuple(more_keys))
            graph.add_command((row, number), command)
            deps = [min(length - 1, number + in_flight - rng.randint(0, disorder)) for _ in range(ROWS)]
            deps[row] = number - 1
            commits.append(Commit((row, number), command, tuple(deps), number + rng.randint(0, disorder)))
    commits.sort(key=lambda commit: rng.randint(0, disorder) - commit.instance[1])
    done = [command.client for commit in commits for command in graph.commit(commit)]
    assert len(done) == len(commits) and not graph.floors
    return done


@pytest.mark.parametrize("disorder", [0, 3, 20])
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("keys", [1, 2])
def test_skipping_stretches_does_not_change_the_order(seed, disorder, keys):
    skipping, scanning = ComparingGraph(ROWS), ScanningGraph(ROWS)
    assert hot_key_order(skipping, 24, seed, disorder, keys) == hot_key_order(scanning, 24, seed, disorder, keys)
    assert skipping.comparisons <= scanning.comparisons


@pytest.mark.slow
@pytest.mark.parametrize("keys", [1, 3])
def test_the_comparisons_per_commit_grow_slowly_with_the_commands_in_flight(keys):
    few, many = ComparingGraph(ROWS), ComparingGraph(ROWS)
    hot_key_order(few, 32, 1, 0, keys)
    hot_key_order(many, 256, 1, 0, keys)
    growth = 8 / 5 if keys == 1 else 7 / 4  # of the logarithm; with several keys, each has half of the commands
    assert many.comparisons / 256 < growth**2 * few.comparisons / 32, "at most with the square of the logarithm"
