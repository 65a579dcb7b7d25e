"""Property test: a random matrix in any format, with unrelated text added, is either read exactly or rejected."""

import csv
import gzip
import io
import json
import zipfile
from collections.abc import Callable
from functools import partial
from html import escape
from itertools import permutations
from pathlib import Path
from random import Random

import pytest
from checking_helpers import slow_except

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.latency.loading import load_topology

Rows = list[list[str]]
NAMES = ("us-lab-1", "US West", "São Luís", "Salem, OR", "東京", "ns1", "10.0.0.7", "rack_4", "elm", "Dock 9", "NO")
DISTRACTIONS = (
    "collected in us-west-2", "US offices", "Latency per site(s)", "Backups finish in minutes.", "every 30 seconds",
    "timestamps in ns", "timeout 500 ms", "contact us", "jitter in µs", "Latency alerts fire in seconds", "1 Gbit/s",
    "Latency from office to office", "hosts in us east", "Ana's export, 3 May", "source, target, latency", "draft; v2",
    "see the wiki for one-way numbers", "us latency", "Latency in the US", "not in microseconds",
)  # fmt: skip
EXTRA_COLUMNS = ("round", "duration", "id", "hops", "jitter_us", "timeout_s", "ping_count", "value", "src_port", "km")
UNITS = {"ms": (1, "milliseconds"), "us": (1e3, "µs"), "s": (1e-3, "seconds"), "ns": (1e6, "nanoseconds")}


def delimited(rows: Rows, notes: list[str], delimiter: str, comments: bool = False) -> str:
    text = io.StringIO()
    text.writelines(f"# {note}\n" for note in notes if comments)
    csv.writer(text, delimiter=delimiter).writerows([[note] for note in notes if not comments] + rows)
    return text.getvalue()


def aligned(rows: Rows, notes: list[str], pad: Callable[[str, int], str]) -> str:
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return "\n".join([*notes, *("  ".join(map(pad, row, widths)) for row in rows)])


def padded(rows: Rows, notes: list[str]) -> str:
    def pad(cell: str, stops: int) -> str:
        return cell + "\t" * (stops - len(cell) // 8)

    stops = [max(map(len, column)) // 8 + 1 for column in zip(*rows, strict=True)]
    return "\n".join([*notes, *("".join(map(pad, row, stops)).rstrip() for row in rows)])


def markdown(rows: Rows, notes: list[str]) -> str:
    table = [rows[0], ["---"] * len(rows[0]), *rows[1:]]
    return "\n".join([*notes[1:], "", *(f"| {' | '.join(row)} |" for row in table), "", *notes[:1]])


def web_page(rows: Rows, notes: list[str]) -> str:
    body = "".join("<tr>" + "".join(f"<td>{escape(cell)}</td>" for cell in row) + "</tr>" for row in rows)
    return "".join(f"<p>{escape(note)}</p>" for note in notes) + f"<table>{body}</table>"


def records(rows: Rows) -> list[dict[str, str]]:
    return [dict(zip(rows[0], row, strict=True)) for row in rows[1:]]


def yaml(rows: Rows, notes: list[str]) -> str:
    items = ("- " + "\n  ".join(f"'{key}': '{cell}'" for key, cell in record.items()) for record in records(rows))
    return "\n".join([*(f"# {note}" for note in notes), *items])


def workbook(rows: Rows, notes: list[str]) -> bytes:
    cell = '<table:table-cell office:value-type="string"><text:p>{}</text:p></table:table-cell>'
    lines = ("".join(cell.format(text) for text in row) for row in [[note] for note in notes] + rows)
    body = "".join(f"<table:table-row>{line}</table:table-row>" for line in lines)
    data = io.BytesIO()
    with zipfile.ZipFile(data, "w") as archive:
        archive.writestr("mimetype", "application/vnd.oasis.opendocument.spreadsheet")
        archive.writestr("META-INF/manifest.xml", "<manifest/>")
        archive.writestr("content.xml", f'<table:table table:name="US">{body}</table:table>')
    return data.getvalue()


WRITERS: dict[str, Callable[[Rows, list[str]], str | bytes]] = {
    "titles.csv": partial(delimited, delimiter=","),
    "comments.csv": partial(delimited, delimiter=",", comments=True),
    "semicolons.csv": partial(delimited, delimiter=";"),
    "tabs.tsv": partial(delimited, delimiter="\t"),
    "left.txt": partial(aligned, pad=str.ljust),
    "right.txt": partial(aligned, pad=str.rjust),
    "page.md": markdown,
    "page.html": web_page,
    "padded.txt": padded,
    "records.json": lambda rows, notes: json.dumps({"note": ". ".join(notes), "data": records(rows)}),
    "rows.json": lambda rows, notes: json.dumps({"meta": {"note": ". ".join(notes)}, "data": rows}),
    "lines.jsonl": lambda rows, notes: "\n".join([*(f"// {note}" for note in notes), *map(json.dumps, records(rows))]),
    "records.yaml": yaml,
    "book.ods": workbook,
}


def random_table(rng: Random) -> tuple[dict[tuple[str, str], float], Rows, list[str]]:
    """Return random RTTs in ms, a table that represents them, and the captions needed to interpret that table."""
    sites = rng.sample(NAMES, rng.randint(3, 5))
    rtt_ms = {pair: rng.randint(20, 1500) / 5 for pair in permutations(sites, 2)}
    written = dict(rtt_ms)
    if rng.random() < 0.4:  # a triangle
        order = rng.choice((sites, sites[::-1]))
        written = {(a, b): ms for (a, b), ms in rtt_ms.items() if order.index(a) < order.index(b)}
        rtt_ms = written | {(b, a): ms for (a, b), ms in written.items()}
    place = rng.choice(("title", "cells", "note", "nowhere"))
    unit = "ms" if place == "nowhere" else rng.choice(list(UNITS))
    factor, spelled = UNITS[unit]
    title = rng.choice(("latency", "avg", "tcp_latency")) + f"_{unit}" * (place == "title")
    notes = [rng.choice(("Latency in {}", "All values are {}", "unit: {}")).format(spelled)] * (place == "note")
    if rng.random() < 0.3:
        factor /= 2
        notes.append(rng.choice(("One-way latency", "values are RTT/2", "one-way, not round trip")))
    cells = {pair: f"{ms * factor:.10g}" + f" {unit}" * (place == "cells") for pair, ms in written.items()}
    if rng.random() < 0.5:
        blank = rng.choice(("", "-", "0", "n/a", "-1"))
        corner = title if place == "title" else rng.choice(("", "US sites", "region(s)", "site to site"))
        return rtt_ms, [[corner, *sites], *([a, *(cells.get((a, b), blank) for b in sites)] for a in sites)], notes
    extra = rng.sample(EXTRA_COLUMNS, rng.randint(0, 3))
    rows = [[*rng.choice((("from", "to"), ("src_region", "dst_region"))), title, *extra]]
    rows += [[*pair, cell, *(str(rng.randint(1, 99)) for _ in extra)] for pair, cell in cells.items()]
    columns = rng.sample(range(len(rows[0])), len(rows[0]))
    return rtt_ms, [[row[column] for column in columns] for row in rows], notes


@pytest.mark.parametrize("seeds", [15, pytest.param(80, marks=pytest.mark.slow)])
@pytest.mark.parametrize("name", slow_except(WRITERS, "titles.csv", "page.html", "records.json", "book.ods"))
def test_a_random_matrix_reads_back_equal_or_is_rejected(tmp_path: Path, name: str, seeds: int) -> None:
    rejected = 0
    for seed in range(seeds):
        rng = Random(f"{name} {seed}")
        rtt_ms, rows, notes = random_table(rng)
        distractions = rng.sample(DISTRACTIONS, rng.randint(0, 3))
        content = WRITERS[name](rows, rng.sample(notes + distractions, len(notes + distractions)))
        data = content if isinstance(content, bytes) else content.encode(rng.choice(("utf-8", "utf-8-sig", "utf-16")))
        (tmp_path / name).write_bytes(gzip.compress(data) if rng.random() < 0.2 else data)
        try:
            topology = load_topology(str(tmp_path / name))
        except ConfigError as error:
            if not distractions:
                pytest.fail(f"{error}\n{content!s}")
            rejected += 1
            continue
        assert {pair: topology.rtt(*pair) for pair in permutations(topology.sites, 2)} == pytest.approx(rtt_ms), content
    assert rejected <= seeds // 5
