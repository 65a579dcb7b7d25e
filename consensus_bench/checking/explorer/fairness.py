"""Finds fair cycles: infinite executions that satisfy a fairness assumption but never reach the goal, such as a chosen
value or an elected leader.

Such an execution eventually stays within a strongly connected component of the state graph.

- *Weak fairness*: an action that is enabled in every state of the component must be taken in it.
- *Strong fairness*: an action that is enabled in any state of the component must be taken in it. Otherwise the states
  that enable it are removed and the rest is decomposed again (Emerson and Lei 1987).
- *Every choice*: each transition of a recurring state is eventually taken, so none may leave the component. In a finite
  graph this holds with probability one if each transition has a positive probability that depends only on the state.

Transitions that were pruned for exceeding the search bounds count as enabled and never taken, so a reported cycle is
also fair in the unpruned graph.
"""

from collections import deque
from collections.abc import Callable, Iterator
from typing import Final, Literal, TypeAlias

import msgspec
import numpy as np
from scipy.sparse import coo_array
from scipy.sparse.csgraph import connected_components

from consensus_bench.checking.explorer.liveness import Action, Edge, Graph

Strength: TypeAlias = Literal["weak", "strong"]


EFFORT: Final = 40_000
"""Limits the search for a short cycle: the number of start states tried is this value divided by the component size."""


class Fairness(msgspec.Struct, frozen=True):
    """A fairness assumption about ``kinds`` of action: "deliver" (per link and message type) or "time-out" (per
    replica).

    ``choices`` selects the *every choice* assumption instead.
    """

    name: str
    strength: Strength | None = None
    kinds: tuple[str, ...] = ()
    choices: bool = False


FAIRNESS: Final[dict[str, Fairness]] = {
    fairness.name: fairness
    for fairness in (
        Fairness("none"),
        Fairness("weak-delivery", "weak", ("deliver",)),
        Fairness("weak", "weak", ("deliver", "time-out")),
        Fairness("strong-delivery", "strong", ("deliver",)),
        Fairness("strong", "strong", ("deliver", "time-out")),
        Fairness("every-choice", None, (), True),
    )
}


class Lasso(msgspec.Struct, frozen=True):
    """An infinite execution: a finite path (``stem``), then a ``cycle`` that takes every action required by
    fairness."""

    stem: tuple[Edge, ...]
    cycle: tuple[Edge, ...]
    states: int
    """The size of the strongly connected component that contains the cycle."""


def fair_lasso(graph: Graph, fairness: Fairness) -> Lasso | None:
    """Return a fair infinite execution that avoids the goal, or None if the graph has none."""
    lassos = [_lasso(graph, component, fairness) for component in _fair_components(graph, fairness)]
    return min(lassos, key=lambda lasso: (len(lasso.cycle), len(lasso.stem)), default=None)


def _fair_components(graph: Graph, fairness: Fairness) -> Iterator[set[int]]:
    """Yield the maximal strongly connected sets of states in which a fair execution can stay forever."""
    work = deque(_components(graph, set(range(len(graph.edges)))))
    while work:
        component = work.popleft()
        inner = {e.action for state in component for e in graph.edges[state] if e.to in component}
        if not inner:
            continue
        bad = _unfair_states(graph, component, inner, fairness)
        if bad is None:
            yield component
        else:
            work.extend(_components(graph, component - bad))


def _unfair_states(graph: Graph, component: set[int], taken: set[Action], fairness: Fairness) -> set[int] | None:
    """Return the states of ``component`` that a fair execution within it cannot visit forever, or None if there are
    none. ``taken`` holds the actions of the transitions that stay within the component."""
    if fairness.choices:
        return {s for s in component if any(e.to not in component for e in graph.edges[s])} or None
    enabled = {s: {e.action for e in graph.edges[s] if e.action[0] in fairness.kinds} - taken for s in component}
    if fairness.strength == "weak":
        return component if set.intersection(*enabled.values()) else None
    return {s for s, actions in enabled.items() if actions} or None


def _components(graph: Graph, states: set[int]) -> list[set[int]]:
    """Return the strongly connected components within ``states``, ordered by their lowest state."""
    numbers = sorted(states)
    index = {state: number for number, state in enumerate(numbers)}
    steps = [(index[state], index[e.to]) for state in numbers for e in graph.edges[state] if e.to in states]
    matrix = coo_array((np.ones(len(steps)), np.array(steps, int).reshape(-1, 2).T), (len(numbers), len(numbers)))
    count, labels = connected_components(matrix, connection="strong")
    components: list[set[int]] = [set() for _ in range(count)]
    for state, label in zip(numbers, labels, strict=True):
        components[label].add(state)
    return sorted(components, key=min)


def _path(graph: Graph, start: int, within: set[int], wanted: Callable[[Edge], bool]) -> list[Edge]:
    """Return a shortest path inside ``within`` whose last step satisfies ``wanted``."""
    before: dict[int, tuple[int, Edge]] = {}
    queue = deque([start])
    while queue:
        state = queue.popleft()
        for edge in graph.edges[state]:
            if edge.to is None or edge.to not in within:
                continue
            if wanted(edge):
                path = [edge]
                while state != start:
                    state, last = before[state]
                    path.append(last)
                return path[::-1]
            if edge.to != start and edge.to not in before:
                before[edge.to] = (state, edge)
                queue.append(edge.to)
    raise AssertionError("the component is not strongly connected")


def _lasso(graph: Graph, component: set[int], fairness: Fairness) -> Lasso:
    """Build a cycle greedily from each of many start states, and return a lasso with the shortest of these cycles."""
    everything = set(range(len(graph.edges)))
    kinds = () if fairness.choices else fairness.kinds
    required = {e.action for s in component for e in graph.edges[s] if e.to in component and e.action[0] in kinds}
    cycles = {
        start: _cycle(graph, component, start, required)
        for start in sorted(component)[: max(1, EFFORT // len(component))]
    }
    least = min(map(len, cycles.values()))
    starts = {start for start, cycle in cycles.items() if len(cycle) == least}
    stem = [] if 0 in starts else _path(graph, 0, everything, lambda edge: edge.to in starts)
    start = stem[-1].to if stem else 0
    assert start is not None
    return Lasso(tuple(stem), tuple(cycles[start]), len(component))


def _cycle(graph: Graph, component: set[int], start: int, required: set[Action]) -> list[Edge]:
    cycle: list[Edge] = []
    here = start
    missing = set(required)
    while missing:
        cycle += _path(graph, here, component, lambda edge: edge.action in missing)
        missing.difference_update(edge.action for edge in cycle)
        assert cycle[-1].to is not None
        here = cycle[-1].to
    if here != start or not cycle:
        cycle += _path(graph, here, component, lambda edge: edge.to == start)
    return cycle
