"""Update the sensitivity table in docs/measures.md: the scorecard under settings that are not the protocols' own.

Finished comparisons are kept in results/runs/sensitivity, so an interrupted command resumes.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from benchmarks.reports.pages import RESULTS, ROOT, replace_block, table
from benchmarks.reports.runs import checked
from consensus_bench.experiments.comparison.run import compare
from consensus_bench.experiments.runs.tables import read_csv

_BASE: Final = {"protocols": ["raft", "epaxos"], "conflict_levels": "off"}
_CHANGES: Final[Mapping[str, Mapping[str, Any]]] = {
    "Default": {},
    "`--client-timeout 3000`": {"client_timeout_ms": 3000},
    "`--route leader`": {"route": "leader"},
    "`--route direct`": {"route": "direct"},
    "`--runs 11,12,13`": {"seeds": [11, 12, 13]},
    "`--duration 8`": {"duration": 8},
    "`--rate 500`": {"rate": 500},
}
_ROWS: Final = {
    "commit_p50_ms": ("Commit p50 (ms)", 1, 0),
    "commit_p99_ms": ("Commit p99 (ms)", 1, 0),
    "execute_p50_ms": ("Execution p50 (ms)", 1, 0),
    "execute_p99_ms": ("Execution p99 (ms)", 1, 0),
    "max_throughput_ops": ("Unbatched (1,000 ops/s)", 1000, 0),
    "max_throughput_batched_ops": ("Batched (1,000 ops/s)", 1000, 0),
    "failover_other_sites_ms": ("Recovery, other sites (s)", 1000, 1),
    "failover_crashed_site_ms": ("Recovery, crashed site (s)", 1000, 1),
    "failover_contended_ms": ("Recovery, contended key (s)", 1000, 1),
}
"""Each column of ``scorecard.csv`` with its heading, divisor and decimals."""
_MOVED: Final = 0.1
"""A value that differs from the default's by more than this fraction is bold."""

_Scorecard = Sequence[Mapping[str, str]]


def sensitivity_table(scorecards: Mapping[str, _Scorecard]) -> str:
    """Tabulate the rows of each ``scorecard.csv`` in ``scorecards``, and mark what differs from the first."""
    default = next(iter(scorecards.values()))

    def cell(card: _Scorecard, column: str, divisor: int, decimals: int) -> str:
        texts = []
        for row, usual in zip(card, default, strict=True):
            value, before = float(row[column]), float(usual[column])
            text = f"{value / divisor:.{decimals}f}" if value else "0"
            texts.append(f"**{text}**" if abs(value - before) > _MOVED * before else text)
        return " / ".join(texts)

    rows = [
        [heading, *(cell(card, column, *scale) for card in scorecards.values())]
        for column, (heading, *scale) in _ROWS.items()
    ]
    return table(["Raft / EPaxos", *scorecards], rows)


def render(page: Path, folder: Path) -> None:
    """Run the comparisons in ``folder``, and replace the table in ``page``."""
    scorecards = {}
    for number, (name, changes) in enumerate(_CHANGES.items()):
        result = compare(None, **_BASE, **changes, out=folder / str(number))
        scorecards[name] = read_csv(checked(result) / "scorecard.csv")
        print(f"{number + 1} of {len(_CHANGES)}: {name}", flush=True)
    replace_block(page, "sensitivity", sensitivity_table(scorecards))


if __name__ == "__main__":
    render(ROOT / "docs/measures.md", RESULTS / "runs/sensitivity")
