"""Update the manual's tables of published results, and the pooled errors, from results/reproduce."""

from pathlib import Path
from typing import Final

from consensus_bench.reproduce.report import Reproduction
from tools.results.accuracy import table_by_protocol
from tools.results.compress import overwrite
from tools.results.pages import RESULTS, ROOT, replace_block, table

POOLED: Final = "results/reproduce/pooled.md"
_POOLED_PAGE: Final = """# Errors by protocol

These are the sizes of the [errors by system](../../docs/internals/validation.md#errors-by-system), pooled by protocol.
They omit fitted values, the example SwiftRaft and the throughput of hashicorp/raft. `make docs` computes them from the
results.

<!-- begin accuracy -->

{table}

<!-- end accuracy -->
"""


def render(page: Path) -> None:
    """Replace the tables in ``page`` that say how many values are within tolerance."""
    run = Reproduction(RESULTS / "reproduce")
    for block, each in zip(("published", "other-references"), run.category_tables(), strict=True):
        replace_block(page, block, table(each.columns, each.rows, each.texts))


def write_pooled(root: Path) -> None:
    """Write the whole page of pooled errors, because regenerating ``reproduce`` empties its folder."""
    overwrite(root / POOLED, _POOLED_PAGE.format(table=table_by_protocol()).encode())


if __name__ == "__main__":
    render(ROOT / "docs/internals/validation.md")
    write_pooled(ROOT)
