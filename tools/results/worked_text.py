"""Reads results/worked, and formats its excerpts and sentences for the worked pages."""

import json
import re
import textwrap
from collections.abc import Sequence
from typing import Any, Final

import pandas as pd

from tools.results.worked_commands import COMMANDS, FOLDER, PAGES

_SHOWN: Final = {
    "kubernetes-etcd": ("in the flags", "Election timeout for", "fsyncs took over", "stop for this long"),
    "etcd-maximum": ("THROUGHPUT",),
    "etcd-crash": ("downtime (median",),
    "two-data-centres": ("Place the replicas", "in the configuration", "stop for this long", "no witnesses"),
    "replacement": ("replica catches up in",),
    "split-votes": ("downtime (median",),
    "stale-replica": ("median / worst",),
    "leaderless": ("LATENCY", "THROUGHPUT"),
}
"""A phrase of each paragraph of the output that the page shows."""
_ROWS: Final = {
    "etcd-maximum": ("Maximum, ops/s", "sites", "Virginia"),
    "etcd-crash": ("downtime (median", "the average user", "surviving sites", "latency before"),
    "split-votes": ("downtime (median", "the average user", "surviving sites", "  trials with 2+", "latency before"),
    "replacement": ("downtime", "median / worst", "surviving sites", "replica catches up in"),
    "stale-replica": ("downtime", "median / worst", "the average user"),
}
"""If the page shows only some rows of a table: how its heading and those rows begin."""


def require(holds: bool, claim: str) -> None:
    if not holds:
        raise ValueError(f"the results do not support that {claim}")


def stored_output(name: str) -> str:
    return (FOLDER / f"{name}.txt").read_text(encoding="utf-8")


def stored_values(name: str) -> Any:
    return json.loads((FOLDER / f"{name}.json").read_bytes())


def stored_table(name: str) -> pd.DataFrame:
    return pd.read_csv(FOLDER / f"{name}.csv")


def excerpt(name: str, output: str) -> str:
    """Return the part of a command's ``output`` that its page shows."""
    paragraphs = output.split("\n\n")
    shown = "\n\n".join(each for each in paragraphs if any(phrase in each for phrase in _SHOWN[name]))
    counts = {sum(phrase in each for each in paragraphs) for phrase in _SHOWN[name]}
    require(counts == {1}, f"the output of {name} has the paragraphs that its page shows")
    if name not in _ROWS:
        return shown

    lines = shown.splitlines()
    start = next(number for number, line in enumerate(lines) if line.lstrip().startswith(_ROWS[name][0]))
    table = textwrap.dedent("\n".join(lines[start:]))
    rows = re.split(r"\n(?! {6})", table)  # the cells of a long label are on the next line
    has_all = all(any(row.startswith(label) for row in rows) for label in _ROWS[name])
    require(has_all, f"the output of {name} has the rows that its page shows")
    return "\n".join(row for row in rows if row.startswith(_ROWS[name]))


def command_block(lines: Sequence[str]) -> str:
    return "    consensus-bench " + " \\\n        ".join(lines)


def _command_and_output(name: str) -> str:
    return f"{command_block(COMMANDS[name])}\n\n```\n{excerpt(name, stored_output(name))}\n```"


def output_blocks(page: str) -> dict[str, str]:
    """Return each command of ``page`` with its excerpt, by the name of its block."""
    return {block: _command_and_output(name) for block, name in PAGES[page].items()}


def paragraph(text: str, indent: str = "") -> str:
    return textwrap.fill(text, 120, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False)


def item(text: str) -> str:
    return paragraph(f"- {text}", "  ")
