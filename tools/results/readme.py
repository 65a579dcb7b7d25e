"""Update the figures in README.md and the tutorial from results/."""

from __future__ import annotations

from io import StringIO
from pathlib import Path

from rich.console import Console

from consensus_bench.report import print_summary
from tools.results.accuracy import accuracy_table
from tools.results.findings import findings
from tools.results.pages import RESULTS, ROOT, replace_block


def _scorecard() -> str:
    text = StringIO()
    print_summary(RESULTS / "reference", Console(file=text, soft_wrap=True, width=80))
    return "\n".join(["```", *map(str.rstrip, text.getvalue().rstrip().splitlines()), "```"])


def render(page: Path) -> None:
    """Replace the scorecard, the findings and the accuracy table in ``page``."""
    replace_block(page, "scorecard", _scorecard())
    replace_block(page, "findings", findings())
    replace_block(page, "accuracy", accuracy_table())


if __name__ == "__main__":
    render(ROOT / "README.md")
    replace_block(ROOT / "docs/tutorial.md", "scorecard", _scorecard())
