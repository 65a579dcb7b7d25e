"""Seeded random walks, for state spaces that are too large to search exhaustively."""

from collections.abc import Callable
from random import Random
from typing import Final

import msgspec

from consensus_bench.checking.explorer.nodes import Choice
from consensus_bench.checking.explorer.search import Search
from consensus_bench.contract.errors import at_least

BATCH: Final = 500
"""Walks per batch. Larger batches reuse more cached transitions but need more memory."""


class Walks(msgspec.Struct, kw_only=True):
    """Totals for a batch of walks. ``choices`` is the path to the violation, if one was found."""

    walks: int = 0
    steps: int = 0
    distinct: int = 0
    choices: list[Choice] = []


class Plan(msgspec.Struct, frozen=True):
    """A plan to run ``walks`` random walks of at most ``steps`` steps each, on ``jobs`` processes (0: one per core)."""

    walks: int
    steps: int
    seed: int
    jobs: int = 0

    def validate(self) -> None:
        """Raise ``ConfigError`` if a setting is out of range."""
        at_least(1, runs=self.walks, steps=self.steps)
        at_least(0, jobs=self.jobs)

    def batches(self) -> list[range]:
        """Group the walks into batches that share a transition cache.

        A walk depends on the seed, its number and the earlier walks of its batch, but not on the process that runs it.
        """
        return [range(first, min(first + BATCH, self.walks)) for first in range(0, self.walks, BATCH)]


def random_walks(search: Search, numbers: range, steps: int, seed: int, stop: Callable[[], bool]) -> Walks:
    """Run the walks with the given numbers, choosing uniformly among the steps that change the state.

    The events that occurred, any violation and an interruption by ``stop`` or Ctrl-C are recorded in ``search.result``.
    """
    done = Walks()
    visited: set[tuple[int, ...]] = set()
    start, environment = search.begin()
    while done.walks < len(numbers) and search.result.violation is None:
        number = numbers[done.walks]
        try:
            search.result.interrupted = stop()
            if search.result.interrupted:
                break
            walk = _walk(search, tuple(start), environment, steps, Random(f"{seed} {number}"), visited)
        except KeyboardInterrupt:
            search.result.interrupted = True
            break
        if search.disks_must_lag():
            search.nodes.lagging = True
            search.forget()
            search.result.violation = None
            done = Walks()
            visited = set()
            continue
        done.steps += len(walk)
        if search.result.violation is not None:
            done.choices = walk
        done.walks += 1
    done.distinct = len(visited)
    return done


def _walk(
    search: Search, nodes: tuple[int, ...], environment: int, steps: int, random: Random, visited: set[tuple[int, ...]]
) -> list[Choice]:
    """Run one walk, which ends early at a violation or a terminal state."""
    taken: list[Choice] = []
    for _ in range(steps):
        visited.add((*nodes, environment))
        enabled = list(search.steps(nodes, environment))
        if not enabled:
            break
        move, environment = random.choice(enabled)
        me = move.choice.replica
        nodes = (*nodes[:me], move.node, *nodes[me + 1 :])
        taken.append(move.choice)
        search.result.facts.update(move.facts)
        search.result.violation = search.broken(nodes, environment, me)
        if search.result.violation is not None:
            break
    return taken
