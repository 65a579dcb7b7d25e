"""Exhaustive search: pinned state counts, shortest counterexamples, reachability and bounds."""

import os
import subprocess
import sys
from functools import cache
from typing import Any

import numpy as np
import pytest
from checking_helpers import MUTANTS, PLAIN, ROOT, assert_confirmed, mutant, slow, slow_if

from consensus_bench.checking.explorer.bounds import Bounds
from consensus_bench.checking.explorer.campaign import Report, explore
from consensus_bench.checking.explorer.incarnations import Snapshots
from consensus_bench.checking.explorer.observations import Observations
from consensus_bench.checking.explorer.properties import PROPERTIES, find_properties
from consensus_bench.checking.explorer.search import Search
from consensus_bench.checking.explorer.walks import Plan
from consensus_bench.checking.harness.formatting import show_command
from consensus_bench.checking.report.model_check import property_lines
from consensus_bench.contract import Command, ConfigError
from consensus_bench.contract.context import COMMIT, EXECUTE
from consensus_bench.contract.registry import find_protocol, make_options

STABLE_LEADER = {"ballots": 1, "timeouts": 0, "first_leader": 0}
WITH_RECOVERY = {"commands": 1, "timeouts": 3, "timers": ("sweep",)}
"""Bounds under which EPaxos recovers unfinished instances."""


def search_of(protocol: str, **bounds: Any) -> Search:
    limits = Bounds(**bounds)
    found = find_protocol(protocol)
    properties = find_properties([], limits.crashes, found.decides)
    return Search(found, make_options(found, {}, limits.replicas), limits, properties)


@cache
def cached_explore(protocol: str, bounds: Bounds) -> Report:
    return explore(protocol, bounds)


PINNED = [
    ("basic-paxos", {"ballots": 1}, {}, 1_700, 14),
    ("basic-paxos", {"ballots": 2}, {}, 791_684, 23),
    ("multi-paxos", STABLE_LEADER, PLAIN, 25_048, 23),
    ("consensus_bench.protocols.multi_paxos.core:MultiPaxosCore", STABLE_LEADER, {}, 25_048, 23),
    ("multi-paxos", {**STABLE_LEADER, "reads": 1}, {**PLAIN, "reads": "quorum"}, 4_348, 15),
    ("raft", STABLE_LEADER, PLAIN, 48_718, 24),
    ("consensus_bench.protocols.raft.core:RaftCore", STABLE_LEADER, {}, 48_718, 24),
    ("epaxos", {"ballots": 1, "timeouts": 0}, {}, 195_508, 22),
    ("epaxos", WITH_RECOVERY, {}, 10_864, 21),
    ("consensus_bench.protocols.epaxos.core:EPaxosCore", WITH_RECOVERY, {}, 10_864, 21),
]


@pytest.mark.parametrize(
    ("protocol", "bounds", "settings", "states", "depth"), [slow_if(row[3] > 5_000, *row) for row in PINNED]
)
def test_state_counts_of_small_configurations(
    protocol: str, bounds: dict[str, Any], settings: dict[str, Any], states: int, depth: int
) -> None:
    report = explore(protocol, Bounds(**bounds), settings)
    assert (report.extent, report.trace, report.missing) == ("closed", None, [])
    assert (report.states, report.depth) == (states, depth)
    assert sum(report.levels) == states and len(report.levels) == depth + 1


@pytest.mark.slow
def test_the_documented_exercise_loses_a_committed_entry_in_nine_steps() -> None:
    example = ROOT / "docs" / "examples" / "any_log.py"
    report = explore(f"{example}:AnyLog", Bounds(commands=1, timeouts=2, timers=("election",)))
    assert report.trace is not None and report.trace.violation is not None
    assert (report.trace.violation.property, report.trace.length) == ("own invariants", 9)
    assert "committed" in report.trace.violation.detail


def naive(search: Search) -> list[set[int]]:
    """Repeat the search with Python sets, one state at a time."""
    start = int(search.levels[0][0])
    levels, known = [{start}], {start}
    while levels[-1]:
        reached = {after for state in levels[-1] for _, after in search.successors(state)} - known
        known |= reached
        levels.append(reached)
    return levels[:-1]


@pytest.mark.parametrize(
    ("protocol", "bounds"),
    [
        ("basic-paxos", {"ballots": 1, "crashes": 1, "commands": 1}),
        slow("multi-paxos", {"replicas": 2, "ballots": 1, "timeouts": 0, "first_leader": 0, "crashes": 1}),
        ("basic-paxos", {"replicas": 1, "proposers": 1, "crashes": 1}),
    ],
)
def test_the_vectorized_search_matches_a_naive_search(protocol: str, bounds: dict[str, Any]) -> None:
    search = search_of(protocol, **bounds)
    assert search.run().closed
    assert naive(search) == [set(level.tolist()) for level in search.levels]
    assert np.array_equal(search.visited, np.unique(np.concatenate(search.levels)))


@pytest.mark.slow
@pytest.mark.xslow
def test_results_do_not_depend_on_the_hash_seed() -> None:
    code = (
        "from consensus_bench.checking.explorer.campaign import explore, Bounds\n"
        f"r = explore({mutant('AcceptsBelowItsPromise')!r}, Bounds())\n"
        "import msgspec; print(r.states, r.transitions, msgspec.json.encode(r.trace))"
    )
    outputs = {
        subprocess.run(
            [sys.executable, "-c", code], capture_output=True, text=True, check=True, cwd=MUTANTS,
            env={**os.environ, "PYTHONHASHSEED": seed},
        ).stdout
        for seed in ("0", "1")
    }  # fmt: skip
    assert len(outputs) == 1


# --- counterexamples --------------------------------------------------------------------------------------------------

FEWER_MESSAGES = {"timeouts": 1, "lost": ("Nack", "Decided", "Query")}
PAXOS_MUTANTS = [
    ("SkipsPhase1", {}, 6),
    ("DecidesOnOneVote", {}, 6),
    ("ProposesItsOwnValue", {}, 10),
    ("AcceptsBelowItsPromise", {}, 10),
    ("TreatsHalfAsQuorum", {"replicas": 4}, 10),
    ("ForgetsPromises", {"crashes": 1}, 11),
    ("ForgetsAcceptances", {"crashes": 1}, 11),
    ("CountsOldPromises", {"ballots": 3, **FEWER_MESSAGES}, 11),
    ("CountsOldVotes", {"ballots": 3, **FEWER_MESSAGES}, 13),
    ("ProposesLowestBallotValue", {"ballots": 3, **FEWER_MESSAGES}, 13),
]


@pytest.mark.parametrize(("name", "bounds", "length"), PAXOS_MUTANTS)
@pytest.mark.slow
@pytest.mark.xslow
def test_a_basic_paxos_mutant_has_a_shortest_counterexample(name: str, bounds: dict[str, Any], length: int) -> None:
    report = cached_explore(mutant(name), Bounds(**bounds))
    assert report.extent == "violated" and report.trace is not None
    assert report.trace.length == report.depth == length
    assert report.trace.violation is not None and report.trace.violation.property == "agreement"
    assert_confirmed(report.trace)


ELECTION = {"timeouts": 1, "timers": ("election",), "first_leader": 0}
RAFT_RESTARTS = {"crashes": 1, "commands": 1, "lost": ("Forward", "Refused", "Conflict"), **ELECTION}
LOG_MUTANTS = [
    ("raft_mutants.py:VotesForAnyLog", ELECTION, PLAIN, "own invariants", 8),
    ("raft_mutants.py:AcknowledgesBeforeFsync", RAFT_RESTARTS, PLAIN, "own invariants", 9),
    ("multi_paxos_mutants.py:IgnoresPromises", ELECTION, PLAIN, "agreement", 11),
    ("multi_paxos_mutants.py:ExecutesNoOps", ELECTION, PLAIN, "validity", 12),
    (
        "multi_paxos_mutants.py:ReadsBeforeExecutingWrites",
        {"timeouts": 0, "first_leader": 0, "reads": 1},
        {**PLAIN, "reads": "quorum"},
        "linearizability",
        8,
    ),
    (
        "../../consensus_bench/checking/attacks/rules/raft.py:UnsafeUnaskedReads",
        {**ELECTION, "reads": 1, "requests": "anywhere"},
        {**PLAIN, "reads": "index"},
        "linearizability",
        9,
    ),
]


@pytest.mark.parametrize(("name", "bounds", "settings", "violated", "length"), LOG_MUTANTS)
@pytest.mark.slow
def test_raft_and_multi_paxos_mutants_are_found(
    name: str, bounds: dict[str, Any], settings: dict[str, Any], violated: str, length: int
) -> None:
    report = explore(f"{MUTANTS}/{name}", Bounds(**bounds), settings)
    assert report.trace is not None and report.trace.violation is not None
    assert (report.trace.violation.property, report.trace.length) == (violated, length)
    assert_confirmed(report.trace)


@pytest.mark.slow
def test_an_early_acknowledgement_is_missed_without_disk_stalls(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Search, "disks_must_lag", lambda _self: False)
    protocol = mutant("AcknowledgesBeforeFsync", "raft")
    report = explore(protocol, Bounds(depth=9, **RAFT_RESTARTS), PLAIN)
    assert (report.trace, report.extent, report.lagging_disks) == (None, "depth bound", False)


@pytest.mark.parametrize("own_messages", ["at-once", "network"])
@pytest.mark.slow
def test_immediate_self_delivery_hides_no_violation(own_messages: Any) -> None:
    """Delivering self-addressed messages immediately is the only state-space reduction that could hide a bug."""
    bounds = Bounds(ballots=2, rounds=1, timeouts=0, own_messages=own_messages, lost=("Nack", "Decided", "Query"))
    assert explore("basic-paxos", bounds).trace is None
    assert explore(mutant("ProposesItsOwnValue"), bounds).extent == "violated"


@pytest.mark.parametrize("name", ["CountsOldPromises", "CountsOldVotes", "ProposesLowestBallotValue"])
@pytest.mark.slow
def test_some_mutants_need_more_than_two_ballots(name: str) -> None:
    report = explore(mutant(name), Bounds(ballots=2, **FEWER_MESSAGES))
    assert (report.extent, report.trace) == ("closed", None)


@pytest.mark.slow
@pytest.mark.xslow
def test_the_counterexample_of_a_lost_promise(golden: Any) -> None:
    report = cached_explore(mutant("ForgetsPromises"), Bounds(crashes=1))
    assert report.trace is not None
    steps = [(step.kind, step.replica) for step in report.trace.steps if step.kind != "start" and not step.own]
    assert steps[:4] == [("request", 1), ("deliver", 0), ("crash", 0), ("restart", 0)]
    golden("lost_promise.txt", "".join(f"{step.text}\n" for step in report.trace.steps))
    crash = next(step for step in report.trace.steps if step.kind == "crash")
    assert crash.disk == {} and crash.holds == "" and crash.timers == ()
    assert [show_command(c.command) for step in report.trace.steps for c in step.committed] == ["swap x=1", "swap x=2"]


# --- reachability and bounds ------------------------------------------------------------------------------------------


def test_an_unreachable_property_is_reported() -> None:
    report = explore("basic-paxos", Bounds(ballots=1, commands=1), properties=["the-fast-path-is-taken"])
    assert report.missing == ["the fast path is taken"]


@pytest.mark.slow
def test_epaxos_takes_both_paths() -> None:
    names = ["the fast path is taken", "the slow path is taken"]
    report = explore("epaxos", Bounds(ballots=1, timeouts=0, depth=8), properties=names)
    assert report.reached == names


@pytest.mark.parametrize(
    ("bounds", "extent"), [({"depth": 5}, "depth bound"), ({"states": 1000}, "state bound"), ({}, "closed")]
)
def test_the_report_names_the_bound_that_stopped_the_search(bounds: dict[str, Any], extent: str) -> None:
    report = explore("basic-paxos", Bounds(ballots=1, **bounds))
    assert report.extent == extent
    assert (report.frontier > 0) == (extent != "closed")


@pytest.mark.parametrize("walks", [None, Plan(3, 5, 1)])
def test_an_unknown_timer_is_rejected(walks: Plan | None) -> None:
    """Otherwise no timer would fire and the search would pass vacuously."""
    with pytest.raises(ConfigError, match=r"--timer nope: .*retry"):
        explore("basic-paxos", Bounds(ballots=1, timers=("retry", "nope")), walks=walks)


def test_an_interrupted_search_does_not_reject_unseen_timers(monkeypatch: pytest.MonkeyPatch) -> None:
    def interrupt(_search: Any, *_what: Any) -> Any:
        raise KeyboardInterrupt

    monkeypatch.setattr(Search, "expand", interrupt)
    report = explore("raft", Bounds(timers=("heartbeat",)))
    assert report.extent == "interrupted"


@pytest.mark.parametrize(
    ("field", "value"),
    [("ballots", 0), ("proposers", 4), ("crashes", -1), ("depth", 0), ("reads", 3), ("lost", ("Nonsense",)),
     ("first_leader", 3), ("rounds", 0), ("states", 0)],
)  # fmt: skip
def test_an_invalid_bound_is_rejected(field: str, value: Any) -> None:
    with pytest.raises(ConfigError, match=field.replace("_", "-")):
        explore("basic-paxos", Bounds(**{field: value}))


@pytest.mark.parametrize("protocol", ["multi-paxos", "epaxos"])
@pytest.mark.slow
def test_quorum_reads_distinguish_incarnations(protocol: str) -> None:
    bounds = Bounds(crashes=1, reads=1, ballots=1, timeouts=0, first_leader=0, states=5_000)
    report = explore(protocol, bounds, {"reads": "quorum"})
    assert report.extent == "state bound"
    assert "a client is answered" in report.reached


def test_an_unknown_property_is_rejected() -> None:
    with pytest.raises(ConfigError, match="no-such"):
        explore("basic-paxos", Bounds(), properties=["no-such"])
    assert {p.kind for p in PROPERTIES.values()} == {"always", "reachable"}


def test_a_violation_persists_in_later_observations() -> None:
    """The search may compute a successor of a violating state before it reports the violation."""
    command = Command(0, 1, "put", "x", 1)
    seen = Observations(3, "graph", (command,), Snapshots())
    twice = seen.after(0, ((COMMIT, (0, 0), command), (EXECUTE, command, None), (EXECUTE, command, None)))
    later = seen.after(twice, ((COMMIT, (1, 0), command),))
    assert seen.broken[0] is None
    assert seen.broken[twice] is not None
    assert seen.broken[later] == seen.broken[twice]


@pytest.mark.parametrize(
    ("name", "label"),
    [
        ("a client is answered", "a-client-receives-a-response"),
        ("a read without a place is answered", "a-read-bypasses-the-log"),
    ],
)
def test_a_property_is_selected_by_name_or_label_and_printed_by_label(name: str, label: str) -> None:
    assert find_properties([name], 0, "log") == find_properties([label], 0, "log")
    report = explore("basic-paxos", Bounds(depth=1), properties=[label])
    assert report.missing == [name]
    assert label.replace("-", " ") in property_lines(report)[-1]


def test_a_timer_with_a_tuple_as_its_name_is_selected_by_the_first_element() -> None:
    def states(*timers: str) -> int:
        return explore("mencius", Bounds(commands=1, proposers=1, timeouts=1, depth=2, timers=timers)).states

    assert states("suspect") == states("('suspect', 1)", "('suspect', 2)") > states("('suspect', 1)")
