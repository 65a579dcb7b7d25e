"""No CSV file holds a formula, and the project's readers return the original names."""

import csv
import re
from itertools import combinations
from pathlib import Path

import pandas as pd
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

import consensus_bench
from consensus_bench.folder.latency_tables import read_csv
from consensus_bench.folder.tables import write_csv
from consensus_bench.inputs.latency.frames import csv_bytes
from consensus_bench.inputs.latency.loading import load_topology
from consensus_bench.report.comparison_folder import read_table

NAMES = ["=1+1", "'=A2", "@home", "-x, y", "+lab", "'t Zand"]
TEXT = st.text(" \t\r\n'\",=+-@1a\uff1d", max_size=5)


def cells(path):
    with path.open(encoding="utf-8", newline="") as file:
        return [cell for row in csv.reader(file) for cell in row]


def formulas(path):
    return [cell for cell in cells(path) if re.match(r"\s*[=+@\uff1d-]", cell) and not re.fullmatch(r"[+-]1*", cell)]


@settings(max_examples=100, derandomize=True, deadline=None)
@given(TEXT, st.lists(st.tuples(TEXT, TEXT), max_size=3))
def test_any_text_is_inert_and_reads_back(tmp_path_factory, title, rows):
    path = tmp_path_factory.getbasetemp() / "names.csv"
    write_csv(path, ["site", title], rows)
    assert formulas(path) == []
    assert read_csv(path) == [{"site": first, title: second} for first, second in rows]


def test_only_formulas_change(tmp_path):
    write_csv(path := tmp_path / "t.csv", ["site", "=B"], [("-5", -1.5), ("-1e-05", -2), ("'t Zand", "-2+3")])
    assert cells(path) == ["site", "'=B", "-5", "-1.5", "-1e-05", "-2", "'t Zand", "'-2+3"]
    assert read_table(path, [])["=B"].tolist() == ["-1.5", "-2", "-2+3"]
    write_csv(path, ["site", "ms"], [("'t Zand", -1.5)])
    assert path.read_bytes() == b"site,ms\n't Zand,-1.5\n"


def test_the_bytes_of_quoted_and_escaped_cells(tmp_path):
    write_csv(path := tmp_path / "t.csv", ["site", "note"], [("a\r=b", None), ('"x", y', "=1")])
    assert path.read_bytes() == b'"site",note\n"a\r=b",\n"""x"", y",\'=1\n'


@pytest.mark.parametrize("quoting", [csv.QUOTE_MINIMAL, csv.QUOTE_ALL])
def test_files_of_earlier_releases_and_other_programs_keep_their_apostrophes(tmp_path, quoting):
    with (path := tmp_path / "t.csv").open("w", newline="") as file:
        rows = [("site", "to", "rtt_ms"), *((a, b, 20) for a, b in combinations(NAMES, 2))]
        csv.writer(file, lineterminator="\n", quoting=quoting).writerows(rows)
    assert list(dict.fromkeys(row["to"] for row in read_csv(path))) == NAMES[1:]
    assert read_table(path, [])["to"].unique().tolist() == NAMES[1:]
    assert list(load_topology(str(path)).sites) == NAMES


def test_a_written_latency_table_reads_back(tmp_path):
    write_csv(pairs := tmp_path / "pairs.csv", ["from", "to", "rtt_ms"], [(*ab, 20) for ab in combinations(NAMES, 2)])
    write_csv(matrix := tmp_path / "matrix.csv", ["", *NAMES], [(a, *(20 * (a != b) for b in NAMES)) for a in NAMES])
    assert [list(load_topology(str(path)).sites) for path in (pairs, matrix)] == [NAMES, NAMES]
    assert formulas(pairs) == formulas(matrix) == []


def test_a_run_folder_has_no_formulas_and_loads_with_its_names(tmp_path):
    sites = [*NAMES[:2], "=IF(A1=B1)"]
    write_csv(table := tmp_path / "lab.csv", ["from", "to", "rtt_ms"], [(*ab, 20) for ab in combinations(sites, 2)])
    result = consensus_bench.compare(
        topology=str(table), sites=sites, protocols=["raft"], runs=1, duration=2, clients=1, jobs=1, no_sweeps=True,
        out=tmp_path / "run",
    )  # fmt: skip
    assert [cell for path in result.folder.glob("*.csv") for cell in formulas(path)] == []
    run = consensus_bench.load(result.folder)
    assert set(run.resources["site"]) == set(run.bounds["site"]) == set(sites)
    assert {row["site"] for row in result.to_dict()["summary"]} == {*sites, "ALL"}
    assert consensus_bench.compare(result.folder / "scenario.toml", out=result.folder, jobs=1).reused


def test_no_module_bypasses_the_writer_or_its_inverse():
    bypass = re.compile(r"csv\.(Dict)?[wW]riter\(|\.to_csv\(|pd\.read_csv\((?!open_csv)")
    files = Path(consensus_bench.__file__).parent.rglob("*.py")
    assert [path.name for path in files if bypass.search(path.read_text(encoding="utf-8"))] == ["writing.py"]


def test_the_copy_of_a_data_frame_has_no_formula_and_the_same_names(tmp_path):
    sites = NAMES[:3]
    frame = pd.DataFrame([[0, 20, 60], [20, 0, 80], [60, 80, 0]], index=sites, columns=sites)
    (tmp_path / "copy.csv").write_bytes(csv_bytes(frame))
    assert formulas(tmp_path / "copy.csv") == []
    assert [*load_topology(tmp_path / "copy.csv").sites] == sites
