"""A recorded random run replays to the same state, and a failed one shrinks to a minimal counterexample."""

import importlib
from pathlib import Path
from typing import Any

import pytest
from checking_helpers import MUTANTS, violation_in
from stored_seeds import first_hit

from consensus_bench.checking.harness.events import Event
from consensus_bench.checking.harness.execution import Execution
from consensus_bench.checking.harness.replay import replay
from consensus_bench.checking.harness.shrinking import ExecutionConfig, shrink
from consensus_bench.checking.harness.trace import Violation, read_trace, write_trace
from consensus_bench.checking.random_runs import EpisodeFaults, Episodes, Faults, Scheduler, ScheduleViolated
from consensus_bench.checking.random_runs.recorder import Journal, execution_of
from consensus_bench.contract import Command
from consensus_bench.contract.registry import find_protocol, make_options

CONFIGURATIONS: list[tuple[str, dict[str, Any]]] = [
    ("raft", {}),
    ("raft", {"snapshot_every": 2, "first_members": 3}),
    ("raft", {"reads": "index"}),
    ("multi-paxos", {}),
    ("multi-paxos", {"snapshot_every": 2, "epochs": True}),
    ("epaxos", {"snapshot_every": 2}),
    ("epaxos", {"rules": "sosp13", "reads": "quorum"}),
    ("basic-paxos", {}),
]
FREQUENT_FAULTS = EpisodeFaults(lag=0.4, crash=0.4, damage=0.5, order=0.5, late=0.4, episodes=20)
STEPWISE_FAULTS = Faults(crash=0.02, restart=0.1, damage=0.3, order=0.01, duplicate=0.05, late=0.05, steps=300)


@pytest.mark.parametrize(("name", "settings"), CONFIGURATIONS, ids=str)
@pytest.mark.parametrize(
    ("style", "faults"),
    [(Episodes, None), (Episodes, FREQUENT_FAULTS), (Scheduler, STEPWISE_FAULTS)],
    ids=["drawn", "rough", "step by step"],
)
@pytest.mark.slow
def test_a_recorded_run_replays_to_the_same_replicas_and_disks(
    name: str, settings: dict[str, Any], style: Any, faults: Any
) -> None:
    protocol = find_protocol(name)
    for seed in range(2):
        size = 3 + 2 * (seed % 2)
        journal = Journal()
        run = style(protocol, make_options(protocol, settings, size), size, seed, faults=faults, observer=journal)
        run.run()
        for me, server in enumerate(run.world.servers):
            run.world.sync(me, len(server.pending))
        stage = ExecutionConfig(
            protocol=protocol,
            options=run.options,
            cluster=run.world.cluster,
            commands=tuple(journal.commands),
            own_at_once=False,
            clocks_ns=tuple(journal.clocks_ns),
            check_invariants=True,
        )
        execution, happened = stage.execute(journal.events)
        assert happened == journal.events, "every step of the run can happen"
        assert execution.violation is None
        assert [server.replica for server in execution.servers] == [server.replica for server in run.world.servers]
        assert [server.disk for server in execution.servers] == [server.disk for server in run.world.servers]


@pytest.mark.slow
def test_steps_whose_writes_are_lost_are_not_durable() -> None:
    protocol = find_protocol("raft")
    lost = 0
    for seed in range(15):
        journal = Journal()
        Episodes(protocol, make_options(protocol, {}, 3), 3, seed, faults=FREQUENT_FAULTS, observer=journal).run()
        lost += sum(not event.durable for event in journal.events)
        assert {event.kind for event in journal.events} <= {"request", "deliver", "timer", "crash", "order"}
    assert lost > 0


def violation_of(mutant: type, style: Any, faults: Any = None, expected: str = "") -> ScheduleViolated:
    """Return any violation, or one of the property ``expected`` in a run that is short enough to shrink quickly."""

    def attempt(seed: int) -> ScheduleViolated | None:
        found = violation_in(mutant, seed, settings=getattr(mutant, "settings", {}), style=style, faults=faults)
        return found if found and (not expected or (found.name == expected and found.run.step < 300)) else None

    return first_hit(f"{style.__name__} {mutant.__name__}: {expected or 'any'}", attempt, range(300))


@pytest.mark.parametrize(
    ("file", "name", "expected"),
    [
        ("raft", "TermNotDurable", "own invariants"),
        ("raft", "KeepsConflicts", "agreement"),
        ("raft", "DiscardsUncommitted", "no exception"),
        ("raft", "TermNotDurable", "durability"),
        ("multi_paxos", "IgnoresPromises", "durability"),
        ("multi_paxos", "IgnoresPromises", "agreement"),
        ("epaxos", "RespondsBeforeExecution", "validity"),
        ("basic_paxos", "SkipsPhase1", "agreement"),
    ],
)
@pytest.mark.slow
@pytest.mark.xslow
def test_a_counterexample_is_minimal_and_replays(file: str, name: str, expected: str, tmp_path: Path) -> None:
    mutant = getattr(importlib.import_module(f"{file}_mutants"), name)
    found = execution_of(violation_of(mutant, Episodes, expected=expected))
    assert found is not None
    assert len(found.events) < found.taken
    for position in range(len(found.events)):
        fewer = [*found.events[:position], *found.events[position + 1 :]]
        violation = found.stage.execute(fewer)[0].violation
        assert violation is None or violation.property != expected, f"step {position + 1} is needed"
    trace = found.trace(f"{MUTANTS / file}_mutants.py:{name}")
    assert trace.violation is not None
    assert trace.violation.property == expected
    write_trace(tmp_path / "trace.json", trace)
    read = read_trace(tmp_path / "trace.json")
    assert replay(read, mutant, make_options(mutant, read.options, read.replicas)).violation == trace.violation


def test_a_stepwise_run_is_minimized_too() -> None:
    mutant = importlib.import_module("raft_mutants").TermNotDurable
    found = execution_of(violation_of(mutant, Scheduler, STEPWISE_FAULTS))
    assert found is not None
    assert len(found.events) < found.taken


def test_a_progress_violation_has_no_trace() -> None:
    from broken_primaries import BROKEN

    never_retransmits = next(broken for broken in BROKEN if broken.expected == "progress")
    assert execution_of(violation_of(never_retransmits, Episodes)) is None


def test_a_trace_that_violates_another_property_is_discarded() -> None:
    violated_run = violation_of(
        importlib.import_module("raft_mutants").TermNotDurable, Episodes, None, "own invariants"
    )
    assert violated_run.name == "own invariants"
    assert execution_of(violated_run) is not None
    assert execution_of(ScheduleViolated("agreement", "", violated_run.run)) is None


def test_shrinking_preserves_the_violated_property() -> None:
    """Events 3 and 77 together violate agreement. Short lists without them violate validity, which must not count."""

    class Fake(Execution):
        def __init__(self, property_: str) -> None:
            self.violation = Violation(property=property_, detail="") if property_ else None

    def execute(events: Any) -> Any:
        needed = [event for event in events if event.argument in (3, 77)]
        return Fake("agreement" if len(needed) == 2 else "validity" if len(events) < 9 else ""), list(events)

    events = [Event("timer", 0, number) for number in range(100)]
    kept = shrink(execute, events)
    assert [event.argument for event in kept] == [3, 77]
    own = Event("deliver", 0, (0, Command(0, 1, "get", 0)))
    assert shrink(execute, [*events[:50], own, *events[50:]]) == [kept[0], own, kept[1]], (
        "self-addressed messages cannot be lost"
    )
