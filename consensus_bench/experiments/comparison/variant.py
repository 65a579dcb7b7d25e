"""A comparison repeats some of its runs with changed settings, for the scorecard's other rows and for its causes."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple, Self

from msgspec.structs import replace

from consensus_bench.lab.lab import Lab
from consensus_bench.measure.outcome import Finished
from consensus_bench.measure.run import Run
from consensus_bench.scenario.resolve import Setup


class Variant(NamedTuple):
    """One protocol under a changed ``setup``. It has no ``runs`` if the scenario's own runs stand for them."""

    name: str
    label: str
    setup: Setup
    runs: Sequence[Run]
    finished: Finished = ()

    @classmethod
    def of(cls, name: str, label: str, setup: Setup, runs: Iterable[Run]) -> Self:
        """Plan a variant, whose runs know its name."""
        return cls(name, label, setup, [replace(run, row=name) for run in runs])


def plan_variants(lab: Lab, variants: Sequence[Variant]) -> Callable[[], list[Variant]]:
    """Ask for the runs of ``variants``. Return a function that waits for them, and fills in ``finished``."""
    wait = lab.plan_runs([run for each in variants for run in each.runs])

    def finished() -> list[Variant]:
        outcomes = {run.key: outcome for run, outcome in wait()}
        return [
            each._replace(finished=[(run, outcomes[run.key]) for run in each.runs if run.key in outcomes])
            for each in variants
        ]

    return finished
