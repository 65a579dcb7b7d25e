"""A topic's verdicts as data, for ``winners`` and ``--json``."""

import math
from collections.abc import Iterator, Sequence
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from consensus_bench.report.document.headline import exceptions, headline
from consensus_bench.report.document.table import cell, detail_lines, outcome
from consensus_bench.report.formatting import display_name
from consensus_bench.report.model import Row, Topic
from consensus_bench.report.notes import Note, notes_among
from consensus_bench.report.ranking import Verdict, favoured, gap, verdict

HEAVY_LOAD: Final = "heavy_load"
"""The condition of the row whose verdict is part of the first one."""


def verdicts_as_data(topic: Topic) -> list[dict[str, Any]]:
    """Return the verdict of the deciding rows, then that of each ``listed`` row. Without deciding rows, all are."""

    def alone(row: Row) -> dict[str, Any]:
        return _data(replace(topic, rows=(row,), deciding=(0,), notes=(), data={}))

    if not topic.deciding:
        return [*map(alone, topic.rows)]
    main = _data(topic)
    for row in topic.rows[1:]:
        if row.condition == HEAVY_LOAD:
            main[HEAVY_LOAD] = alone(row)
    return [main, *(alone(topic.rows[index]) for index in topic.listed)]


def _data(topic: Topic) -> dict[str, Any]:
    rows = topic.deciding_rows
    found = verdict(rows)
    said = headline(topic)
    cited = {"winners": found.winners, **_numbers(rows, found)}
    data = {
        "metric": topic.metric,
        "where": dict(rows[0].where),
        "kind": found.kind,
        **cited,
        "text": " ".join([said.text, *said.details, *said.further]),
        "causes": [text for row in rows for text in _causes(row)],
        "exceptions": [*_exceptions(topic)],
        "caveats": [note for note in notes_among(topic.notes) if note.kind == "caveat"],
        "notes": [note for note in notes_among(topic.notes) if note.kind != "caveat"],
        "outcomes": {},
        "undecided": "order" if found.kind == "uncertain" else "",
        "cited": cited,
    }
    encoded = msgspec.json.encode({**data, **topic.data}, enc_hook=_plain)
    return msgspec.json.decode(encoded, type=dict[str, Any])


def _numbers(rows: Sequence[Row], found: Verdict) -> dict[str, Any]:
    """A margin separates the winners, or else those whom the measure favours, from the nearest other protocol."""
    values: dict[str, dict[str, float | str]] = {}
    margins = {}
    for row in rows:
        for position, measure in enumerate(row.measures):
            if not measure.better:
                continue
            own = {name: cells[position].value for name, cells in row.cells.items()}
            own = {name: value for name, value in own.items() if not math.isnan(value)}
            key = f"{row.condition} {measure.name}" if measure.name in values else measure.name
            values[key] = {name: "unbounded" if math.isinf(value) else value for name, value in own.items()}

            ahead = favoured(row, position, [*own])
            leaders = found.winners if found.winners and {*found.winners} <= {*ahead} else ahead
            gaps = (gap(own[name], own[rival]) for name in leaders for rival in own if rival not in leaders)
            margins[key] = min(gaps, default=0.0)
    return {"values": values, "margins": margins}


def _causes(row: Row) -> Iterator[str]:
    for label, *cells in detail_lines(row, [*row.cells]):
        yield _as_text(label.strip(), dict(zip(row.cells, cells, strict=True)))


def _exceptions(topic: Topic) -> Iterator[str]:
    for row, own in exceptions(topic):
        text = _as_text(row.label, {name: cell(row, name) for name in row.cells})
        yield f"{text}; best: {outcome(own, [*row.cells])}"


def _as_text(label: str, cells: dict[str, str]) -> str:
    return f"{label}: {'; '.join(f'{display_name(name)} {text}' for name, text in cells.items() if text)}"


def _plain(value: Any) -> Any:
    """Convert notes and NumPy's numbers."""
    return str(value) if isinstance(value, Note) else value.item()
