"""``consensus-bench view``: write a step-through page for a trace, a protocol or a run folder."""

import re
from pathlib import Path
from typing import Any, Final

import click

from consensus_bench.cli.notices import table_notices
from consensus_bench.cli.options import number

VIEWS: Final = Path("results/runs/views")


@click.command("view")
@click.argument("source", metavar="TRACE|MOVES|RUN_FOLDER|PROTOCOL|ATTACK")
@click.option("--site", metavar="SITE", help="Show operations from this site.  [default: where protocols differ most]")
@click.option(
    "--percentile", type=float, metavar="P", help="Show an operation at this latency percentile.  [default: 50 and 99]"
)
@click.option("--only", type=click.Choice(["read", "write"]), help="Show reads or writes.  [default: writes, if any]")
@click.option("--operation", metavar="CLIENT:SEQUENCE", help="Show this operation of operations.parquet.")
@click.option("--between", metavar="START:END", help="Show all events between these times, in simulated seconds.")
@click.option("--protocols", metavar="NAME,...", default="", show_default=False, help="Show only these protocols.")
@click.option(
    "--fault", metavar="KIND[:TARGET]", help="Use the trials of this fault.  [default: the first of failover]"
)
@number("SEED", "--seed", help="Use the run with this seed.  [default: any for a percentile, otherwise the first]")
@click.option(
    "--format",
    type=click.Choice(["html", "perfetto"]),
    default="html",
    help="Write a page, or export all events during the operation or window for Perfetto.",
)
@click.option(
    "--out",
    type=click.Path(dir_okay=False, path_type=Path),
    metavar="FILE",
    help="Write to FILE.  [default: results/runs/views/NAME.html or NAME.perfetto.json]",
)
def command(source: str, out: Path | None, **flags: Any) -> None:
    """Write an offline page that steps through a trace, an attack, a correct run, or a part of a simulation.

    The folder of compare or failover is rerun up to the chosen operation or window. By default, the page shows a median
    and a tail operation under each protocol with their critical paths, and the leader crash or the fault. For a
    scenario that soak saved, it shows the last events before the violation.

    \b
    consensus-bench view raft-figure-8
    consensus-bench view raft
    consensus-bench view results/reference --site Tokyo --percentile 99.9
    consensus-bench view results/reference --fault crash-leader --seed 32
    consensus-bench view results/reference --between 2:2.1 --format perfetto
    """
    from consensus_bench.api.viewing import view

    if out is None:
        path = Path(source).resolve()
        name = re.sub(r"[^\w.-]+", "-", path.stem if path.is_file() else path.name)
        out = VIEWS / f"{name}.{'html' if flags['format'] == 'html' else 'perfetto.json'}"
    with table_notices(as_json=False, quiet=True):
        result = view(source, out=out, **flags)
    for notice in dict.fromkeys(scene.notice for scene in result.scenes if scene.notice):
        click.echo(f"note: {notice}", err=True)
    click.echo(result.file)
