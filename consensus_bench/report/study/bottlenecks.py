"""The causes of a study's maximum throughputs, in the words of ``compare`` and ``throughput``."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from consensus_bench.report.answers.bottlenecks import cause_clauses, cost_text, fault_clauses
from consensus_bench.report.common.maxima import ExplainedMaximum, explained_maxima
from consensus_bench.report.study.ranking import Combination
from consensus_bench.report.study.values import StudyValues


def _maxima(study: StudyValues) -> Iterator[tuple[Combination, dict[str, ExplainedMaximum]]]:
    if study.kind == "throughput":
        for point, rows in study.results.groupby(study.keys, sort=False) if study.keys else [((), study.results)]:
            yield point, explained_maxima(rows.drop(columns=study.varied), study.protocols)


def bottleneck_cells(study: StudyValues) -> dict[Any, str]:
    """Describe the bottleneck of each combination and protocol."""
    cells = {}
    for point, maxima in _maxima(study):
        for protocol, each in maxima.items():
            where = f"{each.resource} at {each.site}" if each.site else each.resource
            cells[*point, protocol] = ": ".join(filter(None, (where, cost_text(each))))
    return cells


def causes_of(study: StudyValues) -> dict[Combination, tuple[str, ...]]:
    """Say in sentences what limits the throughput at each combination."""
    found = {}
    for point, maxima in _maxima(study):
        clauses = [*cause_clauses(maxima, led=maxima), *fault_clauses(maxima)]  # any of them may have a leader
        found[point] = tuple(f"{clause}." for clause in clauses)
    return found


def limits_of(study: StudyValues) -> dict[Combination, tuple[str, ...]]:
    """Return the limiting resources and the effects of a fault, by combination. Equal ones need one explanation."""
    return {
        point: (*(each.resource for each in maxima.values()), *fault_clauses(maxima))
        for point, maxima in _maxima(study)
    }


def cause_sentences(study: StudyValues) -> list[str]:
    """Retired: use ``causes_of``. Explain the first combination."""
    return [*next(iter(causes_of(study).values()), ())]
