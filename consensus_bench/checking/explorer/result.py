"""Data types of the model checker's search: cached transitions and the final result."""

from typing import Final

import msgspec

from consensus_bench.checking.explorer.nodes import Move


class Moves(msgspec.Struct, frozen=True):
    """The transitions from one *node* (a replica's local state and history). Nodes are identified by integers.

    ``moves`` change only that replica, and ``plain`` holds the same transitions as differences: the new node number
    minus the old one. ``outward`` transitions may also change the client history or the global counters of crashes,
    timeouts and ballots, so the search bounds may disable them.
    """

    plain: tuple[int, ...]
    outward: tuple[Move, ...]
    moves: tuple[Move, ...]


NO_MOVES: Final = Moves((), (), ())


class Result(msgspec.Struct, kw_only=True):
    """The result of a breadth-first search.

    ``states`` counts distinct states, ``transitions`` the successors generated, and ``frontier`` the states left
    unexpanded. ``depth`` is the greatest depth reached, and ``levels`` has the number of states at each depth.
    """

    states: int = 0
    transitions: int = 0
    depth: int = 0
    frontier: int = 0
    closed: bool = False
    """Whether all reachable states were visited without a violation."""
    interrupted: bool = False
    full: bool = False
    """Whether the search stopped because a state outgrew 64 bits."""
    levels: list[int] = []
    violation: tuple[str, str] | None = None
    violating_state: int | None = None
    facts: set[str] = msgspec.field(default_factory=set)
    """The events that occurred in some execution, such as "committed". Reachability properties refer to them."""
