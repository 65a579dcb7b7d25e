"""Finds a shortest execution that satisfies a reachability property."""

from collections import deque

from consensus_bench.checking.explorer.campaign import Campaign, Report
from consensus_bench.checking.explorer.counterexample import event_of, execute
from consensus_bench.checking.explorer.nodes import Choice
from consensus_bench.checking.explorer.properties import PROPERTIES
from consensus_bench.checking.harness.trace import Trace

_MAX_STATES = 300_000

type _State = tuple[tuple[int, ...], int]


def witness(campaign: Campaign, report: Report) -> Trace | None:
    """Search breadth-first for the last property that ``report`` has reached. Returns None after ``_MAX_STATES``."""
    search = campaign.search()
    fact = PROPERTIES[report.reached[-1]].fact
    search.nodes.lagging = report.lagging_disks
    nodes, environment = search.begin()
    paths: dict[_State, tuple[Choice, ...]] = {(tuple(nodes), environment): ()}
    queue = deque(paths)
    while queue and len(paths) < _MAX_STATES:
        state = queue.popleft()
        for move, after in search.steps(*state):
            me = move.choice.replica
            path = (*paths[state], move.choice)
            reached = ((*state[0][:me], move.node, *state[0][me + 1 :]), after)
            search.result.facts.clear()
            search.broken(reached[0], after, me)  # adds the facts that involve two replicas
            if fact in move.facts or fact in search.result.facts:
                execution, _ = execute(search, [event_of(search, choice) for choice in path], record_trace=True)
                return execution.trace(campaign.spec, campaign.settings, None)
            if reached not in paths:
                paths[reached] = path
                queue.append(reached)
    return None
