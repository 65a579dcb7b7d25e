"""``consensus-bench compile``: build the compiled engine."""

import shutil
from pathlib import Path

import click


@click.command("compile")
@click.option(
    "--out",
    metavar="DIR",
    type=click.Path(file_okay=False, path_type=Path),
    help="Install into this folder instead of site-packages. Add it to PYTHONPATH to use the build.",
)
@click.option(
    "--optimize", metavar="LEVEL", type=click.IntRange(0, 3), default=2, help="Set the C compiler's optimization level."
)
@click.option(
    "--jobs", metavar="COUNT", type=click.IntRange(1), help="Run this many compiler processes.  [default: one per CPU]"
)
@click.option("--remove", is_flag=True, help="Delete the build and return to the SimPy engine.")
def command(out: Path | None, optimize: int, jobs: int | None, remove: bool) -> None:
    """Build the compiled engine, which produces the same results faster.

    This needs a C compiler and the 'fast' extra. Benchmarks then use the build unless CONSENSUS_BENCH_PURE=1 is set.
    """
    from consensus_bench.fast import install
    from consensus_bench.lab.cpu_limit import cores

    if not remove:
        install.check_toolchain()
    folder = install.destination(out)
    if not remove:
        click.echo("compiling; this takes a few minutes", err=True)
        install.install(folder, optimize, jobs or cores())
        click.echo(f"installed the compiled engine in {folder}")
    elif folder.exists():
        shutil.rmtree(folder)
        click.echo(f"removed {folder}")
    else:
        click.echo(f"there is no compiled engine in {folder.parent}")
