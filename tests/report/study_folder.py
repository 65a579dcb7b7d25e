"""Writes a study's folder from plain rows."""

import json
from pathlib import Path

import pandas as pd
import run_folder

from consensus_bench.report.study.folder import StudyReport


def study(folder: Path, kind: str, columns: str, rows: list[tuple[object, ...]], **more: object) -> StudyReport:
    (folder / "results").mkdir()
    table = pd.DataFrame(rows, columns=columns.split())
    if kind == "study" and "mean_ms" in table and "p99_ms" not in table:
        table["p99_ms"] = table["mean_ms"]
    if kind == "failover" and "fault" not in table:
        table.insert(table.columns.get_loc("seed") + 1, "fault", "crash-leader")
        table["retried"] = 0
    table.to_parquet(folder / "results" / "1-of-1.parquet")
    manifest = {"kind": "study", "scenario": {"kind": kind}, "violations": [], "undecided": [], **more}
    (folder / "manifest.json").write_text(json.dumps(run_folder.manifest((), 1) | manifest))
    return StudyReport(folder)
