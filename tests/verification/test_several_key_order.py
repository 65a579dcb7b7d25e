"""The checks of commands with several keys: one order of conflicts at all replicas, which respects real time."""

from contextlib import nullcontext
from itertools import combinations

import networkx as nx
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from consensus_bench.contract import Command, Options, PropertyViolated, Snapshot, interferes
from consensus_bench.protocols.raft import RaftOptions
from consensus_bench.protocols.toolkit import Commit
from consensus_bench.verification import Verifier
from consensus_bench.verification.acknowledged import Attempted
from consensus_bench.verification.local_reads import LocalReads
from consensus_bench.verification.real_time import check_real_time

HINT = "command.keys"


def command(client, kind, keys, only_read=0):
    only_read = 0 if kind == "get" else only_read % len(keys)
    return Command(client, 1, kind, keys[0], client, more_keys=tuple(keys[1:]), only_read=only_read)


@st.composite
def commands(draw):
    keys = st.lists(st.sampled_from("wxyz"), min_size=1, max_size=3, unique=True)
    kinds = st.sampled_from(["get", "put"])
    return [command(n, draw(kinds), draw(keys), draw(st.integers(0, 2))) for n in range(draw(st.integers(2, 5)))]


def execute(verifier, replica, order):
    for each in order:
        verifier.committed(replica, (0, each.client), each)
        verifier.executed(replica, each)


@settings(max_examples=40, deadline=None, derandomize=True)
@given(commands(), st.data())
def test_two_orders_pass_exactly_if_they_agree_on_every_conflict(order, data):
    other = data.draw(st.permutations(order))
    agree = all(other.index(a) < other.index(b) for a, b in combinations(order, 2) if interferes(a, b))
    verifier = Verifier(2, "graph")
    execute(verifier, 0, order)
    if agree:
        execute(verifier, 1, other)
    else:
        with pytest.raises(PropertyViolated, match="execution order"):
            execute(verifier, 1, other)


@pytest.mark.parametrize(("first", "second"), [("xy", "zy"), ("xy", "y"), ("y", "xy"), ("y", "y")])
def test_a_wrong_order_names_the_cause_if_a_further_key_is_involved(first, second):
    a, b = command(0, "put", first), command(1, "put", second)
    verifier = Verifier(2, "graph")
    execute(verifier, 0, [a])
    with pytest.raises(PropertyViolated, match="execution order") as order:
        execute(verifier, 1, [b])

    verifier = Verifier(2, "graph")
    verifier.committed(0, (0, 0), a, Commit((0, 0), a, (-1, -1), 0))
    with pytest.raises(PropertyViolated, match="agreement") as dependencies:
        verifier.committed(1, (1, 0), b, Commit((1, 0), b, (-1, -1), 0))
    assert (HINT in order.value.detail) == (HINT in dependencies.value.detail) == (first != second)


@settings(max_examples=40, deadline=None, derandomize=True)
@given(commands())
def test_two_commits_without_dependencies_pass_exactly_if_they_do_not_conflict(drawn):
    a, b, *_ = drawn
    verifier = Verifier(2, "graph")
    verifier.committed(0, (0, 0), a, Commit((0, 0), a, (-1, -1), 0))
    with pytest.raises(PropertyViolated, match="agreement") if interferes(a, b) else nullcontext():
        verifier.committed(1, (1, 0), b, Commit((1, 0), b, (-1, -1), 0))


@pytest.mark.parametrize("independent", [None, 10, 11, 64, 127, 128, 199])
@pytest.mark.parametrize("is_late", [False, True])
def test_one_missing_dependency_is_found_among_many_commands_in_flight(independent, is_late):
    """Instance (1, 1) depends on row 0 up to (0, 10). All later ones depend on it, except ``independent``."""
    verifier = Verifier(2, "graph")

    def commit(row, number, deps):
        write = command(1000 * row + number, "put", "x")
        verifier.committed(0, (row, number), write, Commit((row, number), write, deps, 0))

    late = [independent] if is_late and independent else []
    for number in sorted({*range(200)} - {*late}):
        commit(0, number, (number - 1, 0 if number == independent else 1))
    commit(1, 0, (10, -1))
    for number in late:
        commit(0, number, (number - 1, 0))
    with pytest.raises(PropertyViolated, match="agreement") if independent not in (None, 10) else nullcontext():
        commit(1, 1, (10, 0))


def test_snapshots_and_restarts_keep_the_count_of_every_key():
    a, b = command(0, "put", "xy"), command(1, "put", "zy")
    verifier, snapshot = Verifier(3, "graph"), Snapshot(1, ())
    execute(verifier, 0, [a])
    verifier.snapshot(0, snapshot)
    execute(verifier, 0, [b])
    verifier.installed(1, snapshot)
    execute(verifier, 1, [b])
    verifier.restarted(1)
    with pytest.raises(PropertyViolated, match="execution order"):
        execute(verifier, 1, [b])


@settings(max_examples=40, deadline=None, derandomize=True)
@given(commands(), st.data())
def test_real_time_holds_exactly_if_it_forms_no_cycle_with_the_conflicts(order, data):
    operations = []
    for each in order:
        sent, duration = data.draw(st.tuples(st.integers(0, 6), st.sampled_from([0, 1, 3, None])))
        operations.append(Attempted(each, sent, None if duration is None else sent + duration))
    graph = nx.DiGraph([(a, b) for a, b in combinations(order, 2) if interferes(a, b)])
    answered = [each for each in operations if each.answered is not None]
    graph.add_edges_from((a.command, b.command) for a in answered for b in operations if a.answered < b.sent)
    verdict = check_real_time(order, operations, Options()).verdict
    assert verdict == ("holds" if nx.is_directed_acyclic_graph(graph) else "violated")


@pytest.mark.parametrize(("kind", "reads", "verdict"), [
    ("put", "log", "violated"), ("get", "log", "violated"), ("put", "index", "violated"), ("get", "index", "holds"),
])  # fmt: skip
def test_real_time_follows_chains_of_conflicts(kind, reads, verdict):
    """The first and last command share no key. A read that bypasses the log can reach it too, after its response."""
    late, slow, early = command(0, "put", "wx"), command(1, "put", "xy"), command(2, kind, "zy")
    operations = [Attempted(late, 3, 4), Attempted(slow, 0, 5), Attempted(early, 1, 2)]
    assert check_real_time([late, slow, early], operations, RaftOptions(reads=reads)).verdict == verdict


@pytest.mark.parametrize("decides", ["log", "graph"])
@pytest.mark.parametrize(("keys", "only_read", "servers", "verdict"), [
    ("zy", 0, [0], "holds"), ("zy", 0, [1], "violated"), ("y", 0, [1], "violated"), ("zy", 1, [1], "holds"),
    ("z", 0, [1], "holds"), ("zy", 0, [1, 0], "holds"), ("zy", 0, [1, 1], "violated"),
])  # fmt: skip
def test_a_read_outside_the_log_must_see_the_completed_writes_of_every_key(decides, keys, only_read, servers, verdict):
    """Only replica 0 has executed the write. Of two servings, the outdated one may never have reached the client."""
    write, read = command(0, "put", "xy", only_read), command(1, "get", keys)
    verifier = Verifier(2, decides)
    verifier.committed(0, 0 if decides == "log" else (0, 0), write)
    verifier.executed(0, write)
    for replica in servers:
        verifier.read(replica, read)
    operations = [Attempted(write, 0, 1), Attempted(read, 2, 3)]
    assert check_real_time([write], operations, RaftOptions(reads="index"), verifier.writes_seen()).verdict == verdict


def test_two_reads_outside_the_log_must_not_see_two_writes_in_opposite_orders():
    writes = [command(0, "put", "x"), command(1, "put", "y")]
    one, other = command(2, "get", "xy"), command(3, "get", "xy")
    operations = [Attempted(each, 0, 1) for each in (*writes, one, other)]
    for seen, verdict in ((1, 1), "holds"), ((0, 1), "violated"):
        assert check_real_time(writes, operations, Options(), {one: (1, 0), other: seen}).verdict == verdict


@pytest.mark.parametrize(("keys", "only_read", "outdated"), [("zy", 0, True), ("zx", 1, True), ("zy", 1, False)])
def test_a_local_read_is_outdated_by_a_write_of_any_of_its_keys(keys, only_read, outdated):
    write, read = command(5, "put", "xy", only_read), command(1, "get", keys)
    reads = LocalReads(3)
    reads.executed(0, write, 0)
    reads.installed(1, Snapshot(1, (("x", 5),)))
    assert [reads.read(replica, read, None, 1).outdated for replica in range(3)] == [False, False, outdated]
