"""``topologies/add.py`` converts latency exports to a built-in matrix."""

import json
import runpy
import tomllib
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from consensus_bench.inputs.latency.loading import load_topology

ROOT = Path(__file__).parents[3]
METADATA_FLAGS = ["--source", "a monitor", "--date", "2025-07-17", "--licence", "MIT"]


def add(folder: Path, *args: str) -> Result:
    script = runpy.run_path(str(ROOT / "topologies/add.py"))
    script["main"].callback.__globals__["HERE"] = folder
    return CliRunner().invoke(script["main"], [*args, *METADATA_FLAGS])


def test_exports_reproduce_the_built_in_matrix(tmp_path: Path) -> None:
    shipped = load_topology("aws-2025")
    exports = []
    for column, matrix in zip(shipped.columns, shipped.values, strict=True):
        cells = {a: dict(zip(shipped.sites, row, strict=True)) for a, row in zip(shipped.sites, matrix, strict=True)}
        (tmp_path / f"{column}.json").write_text(json.dumps({"data": cells}))
        exports.append(f"{column}={tmp_path / column}.json")
    result = add(tmp_path, "aws-again", *exports, "--notice", str(ROOT / "LICENSE"))
    assert (result.exit_code, "33 sites" in result.output) == (0, True), result.output
    assert (tmp_path / "aws-again.csv").read_bytes() == (ROOT / "topologies/aws-2025.csv").read_bytes()
    made = load_topology(str(tmp_path / "aws-again.csv"))
    assert (made.source, made.date, made.statistic) == ("a monitor", "2025-07-17", "p50, p90")
    assert tomllib.loads((tmp_path / "aws-again.toml").read_text())["notice"] == (ROOT / "LICENSE").read_text()


@pytest.mark.parametrize(
    ("args", "message"),
    [
        (["old", "pings.csv"], "exists"),
        (["new", "pings.csv", "p90=fewer.csv"], "fewer.csv: its pairs"),
        (["new", "p50=both.csv"], "'p50='"),
        (["new", "none.csv"], "topology 'none.csv'"),
    ],
)
def test_invalid_exports_are_rejected(
    args: list[str], message: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("pings.csv").write_text("source,destination,rtt_ms\na,b,70\na,c,80\nb,c,90\n")
    Path("fewer.csv").write_text("source,destination,rtt_ms\na,b,70\n")
    Path("both.csv").write_text("source,destination,rtt_p50_ms,rtt_p90_ms\na,b,70,80\n")
    Path("old.csv").touch()
    result = add(tmp_path, *args)
    assert (result.exit_code, message in " ".join(result.output.split())) == (2, True), result.output
    assert not Path("new.csv").exists()
