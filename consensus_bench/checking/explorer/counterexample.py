"""Turns a violating state into a shortest counterexample trace."""

from collections.abc import Sequence
from functools import partial
from itertools import pairwise
from typing import Any

from consensus_bench.checking.explorer.incarnations import without_tag
from consensus_bench.checking.explorer.nodes import Choice
from consensus_bench.checking.explorer.search import Search
from consensus_bench.checking.harness.events import Event, NotEnabled
from consensus_bench.checking.harness.execution import Execution
from consensus_bench.checking.harness.shrinking import Attempt, run_possible, shrink
from consensus_bench.checking.harness.trace import Trace, Violation


def path_to(search: Search, state: int) -> list[int]:
    """Return a shortest path from the initial state to ``state``, which must be at the greatest depth searched."""
    path = [state]
    for level in range(len(search.levels) - 2, -1, -1):
        path.append(search.predecessor(level, path[-1]))
    return path[::-1]


def choices_along(search: Search, path: Sequence[int]) -> list[Choice]:
    """Return a step for each transition of ``path``."""
    chosen = []
    for before, after in pairwise(path):
        chosen.append(next(choice for choice, reached in search.successors(before) if reached == after))
    return chosen


def event_of(search: Search, choice: Choice) -> Event:
    """Convert a step to a harness ``Event`` by resolving its indices."""
    handlers = search.nodes.handlers
    argument: Any = choice.argument
    if choice.kind == "deliver":
        envelope = handlers.envelopes[choice.argument]
        argument = (envelope.source, without_tag(envelope.message))
    elif choice.kind == "request":
        argument = handlers.commands[choice.argument]
    elif choice.kind == "order":
        argument = handlers.orders[choice.argument]
    return Event(choice.kind, choice.replica, argument, not choice.lagging)


def execute(search: Search, events: Sequence[Event], record_trace: bool = False) -> Attempt:
    """Run the search's initial steps (``--after``), if any, and then ``events`` up to the first violation, skipping
    impossible steps."""
    prefix = () if search.prefix is None else search.prefix.events
    own_at_once = search.bounds.own_messages == "at-once"
    execution = Execution(
        search.protocol, search.options, search.cluster, search.nodes.commands, own_at_once, record_trace,
        large_state=search.bounds.large_state,
    )  # fmt: skip
    execution.start()
    happened = run_possible(execution, (*prefix, *events))
    return execution, happened[len(prefix) :]


def make_trace(search: Search, events: Sequence[Event], spec: str, settings: dict[str, Any]) -> Trace:
    """Shrink ``events`` and record them as a trace.

    The events are replayed in the harness, which confirms the violation independently of the search. If the replay
    finds no violation, the search or the harness has a bug; the search's violation is then marked as unconfirmed.
    """
    execution, happened = execute(search, events)
    if execution.violation is None and len(happened) < len(events):
        raise NotEnabled(f"{len(events) - len(happened)} of the counterexample's {len(events)} steps are impossible")
    execution, _ = execute(search, shrink(partial(execute, search), events), record_trace=True)
    violation = execution.violation
    if violation is None and search.result.violation is not None:
        name, detail = search.result.violation
        violation = Violation(property=name, detail=f"{detail} (not confirmed by a replay)")
    return execution.trace(spec, settings, violation)
