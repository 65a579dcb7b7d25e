"""Liveness checking: fair cycles in Paxos and in elections, and the EPaxos execution livelock."""

import re
from pathlib import Path
from typing import Any

import pytest
from checking_helpers import slow
from click.testing import CliRunner
from text_checks import numbers

from consensus_bench.checking.explorer.chain import Chain, draw_chain, endless_chain
from consensus_bench.checking.explorer.fairness import FAIRNESS, Lasso, fair_lasso
from consensus_bench.checking.explorer.liveness import Edge, Graph, LivenessSearch
from consensus_bench.checking.explorer.repetition import InvalidLasso, Repetition, repeat
from consensus_bench.checking.explorer.subjects import rounds_in, shift_rounds, subject_of
from consensus_bench.checking.harness.replay import replay
from consensus_bench.checking.harness.trace import read_trace
from consensus_bench.checking.report.model_check import step_lines
from consensus_bench.checking.report.repetition import cycle_lines
from consensus_bench.cli.liveness import command
from consensus_bench.contract import ConfigError
from consensus_bench.contract.registry import find_protocol, make_options

LINK = ("deliver", 0, 1, "Prepare")
OTHER = ("deliver", 1, 0, "Prepare")
RETRY = ("time-out", 0, 0, "retry")


PATIENT: dict[str, Any] = {"timers": "patient", "window": 2}
"""A "patient" timer fires only after a full round trip."""
FAIR = {"none", "weak-delivery", "weak", "strong-delivery", "strong"}


def paxos_graph(**settings: Any) -> Graph:
    protocol = find_protocol("basic-paxos")
    arguments = {"proposers": 1, "timers": "patient", "window": 2, **settings}
    return LivenessSearch(protocol, make_options(protocol, {}, 3), **arguments).graph()


def searched(name: str, **settings: Any) -> tuple[LivenessSearch, Graph]:
    protocol = find_protocol(name)
    options = make_options(protocol, subject_of(name).settings, settings.get("replicas", 3))
    search = LivenessSearch(protocol, options, **{**PATIENT, **settings})
    return search, search.graph()


def repeated(name: str, search: LivenessSearch, lasso: Lasso) -> Repetition:
    protocol = find_protocol(name)
    settings = subject_of(name).settings
    return repeat(search, lasso, protocol, make_options(protocol, settings, search.replicas), name, settings)


@pytest.fixture(scope="module")
def impatient() -> tuple[LivenessSearch, Graph]:
    """A single proposer of Basic Paxos, whose timer may fire at any time."""
    return searched("basic-paxos", proposers=1, timers="any")


def livelocks_under(graph: Graph) -> set[str]:
    """Return the fairness assumptions under which ``graph`` has a livelock."""
    return {name for name, fairness in FAIRNESS.items() if fair_lasso(graph, fairness) is not None}


def test_a_single_patient_proposer_always_decides() -> None:
    graph = paxos_graph()
    assert graph.closed
    assert graph.blocked == 0
    assert graph.decisions
    assert livelocks_under(graph) == set()


@pytest.mark.slow
def test_a_single_impatient_proposer_can_preempt_itself_forever(impatient: tuple[LivenessSearch, Graph]) -> None:
    _, graph = impatient
    assert livelocks_under(graph) == {"none", "weak-delivery", "weak", "strong-delivery", "strong"}


@pytest.mark.slow
def test_bounded_ballots_run_out_without_a_cycle() -> None:
    assert livelocks_under(paxos_graph(timers="any", rounds=2)) == set()


@pytest.mark.slow
def test_a_lasso_is_a_closed_path_with_deliveries_and_timeouts(impatient: tuple[LivenessSearch, Graph]) -> None:
    _, graph = impatient
    lasso = fair_lasso(graph, FAIRNESS["strong"])
    assert lasso is not None
    state = 0
    for edge in (*lasso.stem, *lasso.cycle):
        assert edge in graph.edges[state]
        assert edge.to is not None
        state = edge.to
    assert state == (lasso.stem[-1].to if lasso.stem else 0)
    assert {edge.action[0] for edge in lasso.cycle} == {"deliver", "time-out"}


@pytest.mark.parametrize(
    ("edges", "expected"),
    [
        # An action that is always enabled and never taken violates every fairness assumption.
        ([[Edge(RETRY, None, 0), Edge(LINK, None, None)]], {"none"}),
        # An action that is intermittently enabled and never taken violates only strong fairness.
        ([[Edge(RETRY, None, 1), Edge(LINK, None, None)], [Edge(RETRY, None, 0)]], {"none", "weak-delivery", "weak"}),
        # If the action is taken from another state, only "every choice" excludes the cycle.
        (
            [[Edge(LINK, None, 1), Edge(OTHER, None, None)], [Edge(OTHER, None, 0)]],
            {"none", "weak-delivery", "weak", "strong-delivery", "strong"},
        ),
        ([[Edge(LINK, None, 1)], [Edge(RETRY, None, 0)]], set(FAIRNESS)),
        ([[Edge(LINK, None, 1)], [Edge(RETRY, None, None)]], set()),
        # A pruned transition counts as enabled.
        ([[Edge(RETRY, None, 0), Edge(LINK, None, -1)]], {"none"}),
    ],
)
def test_each_fairness_assumption_excludes_the_right_cycles(edges: list[list[Edge]], expected: set[str]) -> None:
    assert livelocks_under(Graph(edges)) == expected


@pytest.mark.parametrize("settings", [{"proposers": 4}, {"proposers": 0}, {"window": 0}, {"states": 0}, {"rounds": 0}])
def test_an_invalid_bound_is_named(settings: dict[str, int]) -> None:
    with pytest.raises(ConfigError, match=f"--{next(iter(settings))}"):
        paxos_graph(**settings)


def test_unsupported_arguments_are_rejected() -> None:
    for arguments in (
        ["epaxos", "--window", "3"],
        ["epaxos", "--set", "rules=star"],
        ["basic-paxos", "--fairness", "some"],
        ["raft", "--proposers", "4"],
    ):
        assert isinstance(CliRunner().invoke(command, arguments).exception, ConfigError)


@pytest.mark.slow
def test_the_command_prints_a_verdict_for_each_assumption() -> None:
    result = CliRunner().invoke(command, ["--proposers", "1", "--timers", "any"])
    assert result.exit_code == 0, result.output
    assert re.search(r"strong: .* 5 steps", result.output)
    assert re.search(r"every-choice.*: no cycle", result.output)


@pytest.mark.slow
def test_two_patient_proposers_do_not_duel_on_fifo_links_within_two_rounds() -> None:
    graph = paxos_graph(proposers=2, network="fifo")
    assert (len(graph.edges), graph.closed) == (4_549, True)
    assert livelocks_under(graph) == set()


# Elections.


@pytest.mark.parametrize(
    ("name", "settings", "states", "expected"),
    [
        # In Raft the third server breaks a tie between two candidates. In Multi-Paxos the higher ballot always wins.
        ("raft", {"proposers": 2}, 239, set()),
        slow("raft", {"proposers": 3, "network": "fifo"}, 12_191, FAIR),
        ("multi-paxos", {"proposers": 2}, 195, set()),
        slow("multi-paxos", {"proposers": 3, "network": "fifo"}, 7_310, set()),
    ],
)
def test_only_raft_can_split_the_vote_forever(
    name: str, settings: dict[str, Any], states: int, expected: set[str]
) -> None:
    _, graph = searched(name, **settings)
    assert graph.is_whole
    assert len(graph.edges) == states
    assert livelocks_under(graph) == expected


@pytest.mark.parametrize(
    ("name", "settings", "states"),
    [
        ("raft", {"replica_timeouts_ms": (300, 600, 3000, 6000, 1000, 2000)}, 239),
        ("raft-etcd", {}, 239),
        ("multi-paxos", {"tick_timeouts": True}, 195),
    ],
)
def test_a_timer_is_patient_whatever_its_effective_timeout(name: str, settings: dict[str, Any], states: int) -> None:
    protocol = find_protocol(name)
    options = make_options(protocol, {**subject_of(name).settings, **settings}, 3)
    graph = LivenessSearch(protocol, options, proposers=2, states=300, **PATIENT).graph()
    assert (len(graph.edges), livelocks_under(graph)) == (states, set())


@pytest.mark.parametrize("name", ["raft", "multi-paxos"])
def test_a_candidate_with_arbitrary_timeouts_can_preempt_itself_forever(name: str) -> None:
    search, graph = searched(name, proposers=1, timers="any")
    assert livelocks_under(graph) == FAIR
    lasso = fair_lasso(graph, FAIRNESS["strong"])
    assert lasso is not None
    assert len(lasso.cycle) == 5
    assert repeated(name, search, lasso).changed == "rounds increased by 1"


@pytest.mark.slow
def test_a_split_vote_among_four_servers_replays(tmp_path: Path) -> None:
    result = CliRunner().invoke(command, ["raft", "--replicas", "4", "--network", "fifo", "--out", str(tmp_path)])
    assert result.exit_code == 0, result.output
    assert re.search(r"strong: .* 14 steps", result.output)
    assert re.search(r"every-choice.*: .*probability (one|1)", result.output)
    assert {path.name for path in tmp_path.iterdir()} == {
        "verdicts.txt", "verdicts.json", "lasso.json", "lasso.svg", "lasso.png", ".consensus-bench.sums",
    }  # fmt: skip
    trace = read_trace(tmp_path / "lasso.json")
    protocol = find_protocol(trace.protocol)
    execution = replay(trace, protocol, make_options(protocol, trace.options, trace.replicas))
    terms = {server.replica.current_term for server in execution.servers}  # type: ignore[union-attr]
    assert max(terms) >= 3  # two iterations
    assert "rounds increased by 1" in (tmp_path / "lasso.svg").read_text()


def test_a_lasso_that_reaches_the_goal_is_rejected() -> None:
    search, graph = searched("raft", proposers=1)
    path, state = [], 0
    while True:
        edge = graph.edges[state][0]
        path.append(edge)
        if edge.to is None:
            break
        state = edge.to
    with pytest.raises(InvalidLasso, match="reaches the goal"):
        repeated("raft", search, Lasso(tuple(path), (), 1))


def test_shifting_rounds_changes_nothing_else() -> None:
    subject = subject_of("raft")
    (message,) = [m for m in find_protocol("raft").messages if m.__name__ == "RequestVote"]
    request = message(3, 0, 0)  # type: ignore[call-arg]
    assert list(rounds_in(subject, request)) == [3]
    assert shift_rounds(subject, request, 2) == message(5, 0, 0)  # type: ignore[call-arg]
    assert shift_rounds(subject, shift_rounds(subject, request, 2), -2) == request


# Execution.


def test_a_dependency_chain_commits_but_does_not_execute_under_load() -> None:
    chain = endless_chain(12)
    assert chain == Chain(turns=12, committed=12, executed=0, executed_after_pause=13, comes_back=True)


def test_the_pairwise_order_executes_the_chain_under_load() -> None:
    chain = endless_chain(12, {})
    assert chain.executed >= chain.committed - 1 > 0, "instances executed everywhere are discarded"


@pytest.mark.slow
@pytest.mark.xslow
def test_the_chain_is_written_as_a_trace_and_a_diagram(tmp_path: Path) -> None:
    result = CliRunner().invoke(command, ["epaxos", "--out", str(tmp_path)])
    assert result.exit_code == 0, result.output
    assert re.search(r"executed[\w ]*: 0", result.output)
    trace = read_trace(tmp_path / "lasso.json")
    protocol = find_protocol(trace.protocol)
    execution = replay(trace, protocol, make_options(protocol, trace.options, trace.replicas))
    assert execution.violation is None
    assert not any(step.executed for step in trace.steps)
    changed = draw_chain().changed
    assert numbers(changed) == [1] and changed in (tmp_path / "lasso.svg").read_text()


@pytest.mark.slow
def test_the_listed_cycle_has_the_step_numbers_and_ballots_of_the_trace(
    impatient: tuple[LivenessSearch, Graph],
) -> None:
    search, graph = impatient
    lasso = fair_lasso(graph, FAIRNESS["strong"])
    assert lasso is not None
    repetition = repeated("basic-paxos", search, lasso)
    _, *lines = cycle_lines(repetition)
    first = len(search.commands) + len(lasso.stem) + 1
    assert [int(line.split(".")[0]) for line in lines] == list(range(first, first + len(lasso.cycle)))
    assert set(lines) < set(step_lines(repetition.trace))


@pytest.mark.parametrize("output", [[], ["--json"]])
@pytest.mark.parametrize(
    ("flags", "status"),
    [
        ("--states 5", 3),
        ("raft --states 5", 3),
        ("--proposers 1 --network fifo --fairness strong", 0),
        ("--proposers 1 --timers any --states 300 --fairness none", 0),  # a livelock is a verdict
        ("--proposers 1 --timers any --states 300 --fairness none --fairness every-choice", 3),
    ],
)
def test_a_search_that_stops_without_a_verdict_is_inconclusive(flags: str, status: int, output: list[str]) -> None:
    result = CliRunner().invoke(command, [*flags.split(), *output])
    assert result.exit_code == status, result.output
    if output:
        assert ('"closed":false' in result.output) == ("--states" in flags)
    else:
        assert ("inconclusive" in result.output) == (status == 3)
