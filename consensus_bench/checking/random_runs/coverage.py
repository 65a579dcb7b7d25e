"""Coverage-guided selection of random runs. A run consists of *episodes*: message exchanges among some replicas.

A bug typically needs several unlikely events in sequence: one replica accepts a value, another becomes leader, and then
a stale message arrives. A run that has produced the first of them is worth continuing. After each episode the cluster
state is therefore reduced to coverage features, and an episode that reaches a new feature becomes a *branch point*:
later runs replay the run up to that point and continue with other seeds. This resembles how AFL keeps inputs that add
coverage. For a related approach, see Dragoi et al., "Testing Consensus Implementations Using Communication Closure",
OOPSLA 2020.

The features are deliberately coarse, a few hundred in all. With ten thousand, nearly every run would be new and the
guidance no better than chance. The features do not depend on a protocol's internals. They describe the entries at each
position, leadership, ballot order, damaged disks and the stale messages that were delivered.
"""

from collections.abc import Callable, Hashable, Iterator
from functools import partial
from random import Random
from typing import Any, Final

import msgspec

from consensus_bench.checking.random_runs.episodes import Episodes, Turns
from consensus_bench.checking.random_runs.message_archive import ballot_of
from consensus_bench.contract import Ballot, Entry

BRANCH_FRACTION: Final = 0.7
"""The fraction of runs that branch from an earlier run, if there is one."""
MAX_EPISODES: Final = 80
"""Runs are not branched beyond this many episodes."""
MAX_BRANCHES: Final = 30
"""The maximum number of branches from one point."""
SAMPLE_SIZE: Final = 4
"""To choose a branch point, sample this many and take the least used one."""
SEED_BITS: Final = 32


class _BranchPoint(msgspec.Struct, eq=False):
    """A point at which a run reached new coverage.

    To return to it, repeat the run with its earlier branch points (``turns``) and then run ``episodes`` more episodes.
    """

    copy_with: Callable[..., Episodes]
    turns: Turns
    episodes: int
    times: int = 0


class _Corpus(msgspec.Struct):
    """The coverage so far, and the points from which runs can branch."""

    seen: set[Hashable] = set()
    points: list[_BranchPoint] = []

    def choose(self, random: Random) -> _BranchPoint | None:
        """Pick a rarely used branch point, or None to start a fresh run."""
        if not self.points or random.random() >= BRANCH_FRACTION:
            return None
        point = min(random.choices(self.points, k=SAMPLE_SIZE), key=lambda point: point.times)
        point.times += 1
        if point.times == MAX_BRANCHES:
            self.points.remove(point)
        return point

    def observe(self, run: Episodes, episodes: int) -> None:
        """Add a branch point if ``run`` has reached new coverage. ``episodes`` is the number of episodes since the run
        last branched."""
        if sum(before for before, _ in run.turns) + episodes >= MAX_EPISODES:
            return
        found = {(run.size, feature) for feature in coverage_features(run)}
        if not found <= self.seen:
            self.seen |= found
            self.points.append(_BranchPoint(run.copy_with, run.turns, episodes))


def guided(new: Callable[[Random], Episodes], seed: int, runs: int) -> Iterator[Episodes]:
    """Yield ``runs`` unstarted runs; ``new`` creates a fresh one. Execute each run before requesting the next."""
    random = Random(seed)
    corpus = _Corpus()
    for _ in range(runs):
        point = corpus.choose(random)
        if point is None:
            run = new(random)
        else:
            run = point.copy_with(turns=(*point.turns, (point.episodes, random.getrandbits(SEED_BITS))))
        run.watch = partial(corpus.observe, run)
        yield run


def coverage_features(run: Episodes) -> Iterator[Hashable]:
    """Yield the coverage features of the current state of ``run``."""
    servers = run.world.servers
    views = list(run.world.views().values())
    ballots = sorted({view.ballot for view in views})
    yield tuple(
        sorted((ballots.index(view.ballot), view.leader == me, servers[me].damaged) for me, view in enumerate(views))
    )
    positions: dict[Any, list[Entry]] = {}
    for view in views:
        for position, entry in view.entries.items():
            positions.setdefault(position, []).append(entry)
    for entries in positions.values():
        yield _pattern(entries)
    for source, to, message in run.arrived_late:
        ballot = ballot_of(message)
        known = views[to].ballot
        yield type(message).__name__, (ballot > known) - (ballot < known), views[to].leader == to, source == to
    run.arrived_late.clear()


def _pattern(entries: list[Entry]) -> Hashable:
    """Reduce the replicas' entries at one position to their statuses, the order of their ballots, and which of their
    commands and ``extra`` fields are equal."""
    commands: list[Any] = []
    extras: list[Any] = []
    ballots: list[Ballot] = sorted({entry.ballot for entry in entries if entry.ballot is not None})
    pattern = []
    for entry in entries:
        if entry.command not in commands:
            commands.append(entry.command)
        if entry.extra not in extras:
            extras.append(entry.extra)
        ballot = -1 if entry.ballot is None else ballots.index(entry.ballot)
        pattern.append((entry.status, commands.index(entry.command), ballot, extras.index(entry.extra)))
    return tuple(sorted(pattern))
