"""Converts exported latency measurements to a built-in matrix: ``NAME.csv`` and ``NAME.toml`` in this folder."""

import math
from pathlib import Path
from typing import Any, TextIO

import click

from consensus_bench.contract import ConfigError
from consensus_bench.files.toml import to_toml
from consensus_bench.inputs.latency.loading import CORRECTED, load_topology
from consensus_bench.inputs.tabular.writing import write_rows

HERE = Path(__file__).parent


@click.command()
@click.argument("name")
@click.argument("exports", metavar="[STATISTIC=]FILE...", nargs=-1, required=True)
@click.option("--source", required=True, help="Who made the measurements, and where they are published.")
@click.option("--date", type=click.DateTime(["%Y-%m-%d"]), required=True, help="The date of the measurements.")
@click.option("--licence", required=True, help="The licence of the data.")
@click.option("--notice", type=click.File(encoding="utf-8"), help="A file with the notice that the licence requires.")
@click.option("--note", default="", help="A note to show with the matrix.")
def main(name: str, exports: tuple[str, ...], notice: TextIO | None, **flags: Any) -> None:
    """Convert one or more latency tables to the built-in matrix NAME, such as aws-2027.

    If each statistic is in a separate file, label the files: p50=median.json p90=slow.json.
    """
    target = HERE / f"{name}.csv"
    if target.exists() or name == CORRECTED:
        raise click.UsageError(f"{name} exists, and stored results may depend on it: choose another name")
    try:
        columns, statistic = read(exports)
        flags["notice"] = notice.read() if notice else ""
    except (ConfigError, UnicodeDecodeError) as error:
        raise click.UsageError(str(error)) from error
    rows = ([*pair, *(column[pair] for column in columns.values())] for pair in next(iter(columns.values())))
    write_rows(target, ["source", "destination", *columns], rows, line_end="\r\n")
    metadata = {**flags, "date": f"{flags['date']:%Y-%m-%d}", "statistic": statistic}
    target.with_suffix(".toml").write_text(
        to_toml({key: value for key, value in metadata.items() if value}), encoding="utf-8"
    )
    topology = load_topology(str(target))
    click.echo(f"{target}: {len(topology.sites)} sites; inspect it with: consensus-bench topology {name}")
    if unknown := [site for site in topology.sites if topology.place(site) is None]:
        click.echo(f"unknown locations: {', '.join(unknown)}: add their coordinates to {HERE / 'sites.csv'}")


def read(exports: tuple[str, ...]) -> tuple[dict[str, dict[tuple[str, str], float]], str]:
    """Return the RTTs by column title and (source, destination), and a description of the statistics."""
    columns: dict[str, dict[tuple[str, str], float]] = {}
    statistics = []
    for export in exports:
        given, _, file = export.rpartition("=")
        topology = load_topology(file)
        if given and len(topology.columns) > 1:
            raise ConfigError(f"{file}: already has {', '.join(topology.columns)}: omit '{given}='")
        for statistic, matrix in zip(topology.columns, topology.values, strict=True):
            header = "_".join(filter(None, ["rtt", given or statistic.removeprefix("rtt"), "ms"]))
            sites = enumerate(topology.sites)
            cells = {(a, b): matrix[i][j] for i, a in sites for j, b in enumerate(topology.sites)}
            columns[header] = {pair: ms for pair, ms in cells.items() if not math.isnan(ms)}
            if columns[header].keys() != next(iter(columns.values())).keys():
                raise ConfigError(f"{file}: its pairs differ from those in {exports[0]}")
        statistics.append(given or topology.statistic)
    return columns, ", ".join(statistics)


if __name__ == "__main__":
    main()
