"""Definitions that the programs of an earlier release import, and that have no counterpart to serve as an alias."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec

from consensus_bench.contract import Command

if TYPE_CHECKING:
    from collections.abc import Callable

    from matplotlib.figure import Figure

    from consensus_bench.checking.soak.campaign import Soak
    from consensus_bench.checking.soak.run import Verdict
    from consensus_bench.experiments.runs.limits import Limit
    from consensus_bench.report.load import Run


class GivenUp(msgspec.Struct, frozen=True):
    """EPaxos' disk record for an instance whose command ``begun`` was replaced by a no-op. It is no longer written."""

    instance: tuple[int, int]
    command: Command
    deps: Any
    seq: int
    begun: Command


def _figure(name: str) -> Callable[[Run], Figure]:
    def draw(run: Run) -> Figure:
        from consensus_bench.report.compare.figures import FIGURES

        return FIGURES[name][0](run)

    return draw


latency_by_site, distribution, load_curve, conflict_curve = map(
    _figure, ("latency_by_site", "distribution", "load", "conflict")
)


def first_violation(soak: Soak) -> Verdict | None:
    """Return the verdict of the lowest seed that fails, or None if all pass. Nothing is written."""
    from consensus_bench.checking.soak.campaign import check, run_seed

    check(soak)
    verdicts = (run_seed(soak.protocol, seed, soak.fixed) for seed in range(soak.seed, soak.seed + soak.runs))
    return next((verdict for verdict in verdicts if verdict.property), None)


def exceeded(folder: Path, limits: Iterable[Limit]) -> Iterator[str]:
    """Yield a message for each limit that a protocol exceeds in the finished run in ``folder``."""
    from consensus_bench.api.kinds import experiment
    from consensus_bench.experiments.runs.limits import verdicts
    from consensus_bench.report.readers import kind_of

    found = verdicts(folder, limits, experiment(kind_of(folder)).measurements)
    return (str(each) for each in found if each.verdict == "exceeded")
