"""Finds the last hop in each report of ``mtr``, as text, CSV or JSON."""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from consensus_bench.inputs.tabular.nested import json_objects

_FIELDS: Final = {"Snt": "sent", "Loss%": "loss", "Best": "min", "Avg": "mean", "Wrst": "max", "StDev": "mdev"}
_DEFAULT_TITLES: Final = ("Loss%", "Snt", "Last", "Avg", "Best", "Wrst", "StDev")
_TITLE: Final = re.compile(r"Loss%|\b(?:Drop|Rcv|Snt|Last|Best|Avg|Wrst|StDev|Gmean|Jttr|Javg|Jmax|Jint)\b")
_NUMBER: Final = re.compile(r"\d+(?:\.\d+)?")
_HOP: Final = re.compile(r"^[ \t]*(?P<number>\d{1,3})\.(?:\|--| AS\S+) +(?P<host>\S+)(?P<rest>.*)", re.M)
_CSV_START: Final = re.compile(r"^Mtr_Version,", re.M)
_JSON_START: Final = re.compile(r'(?=\{\s*"report"\s*:\s*\{\s*"(?:mtr|hubs)")')

type _Hop = tuple[int, str, Mapping[str, object]]
"""A line number, a host and its statistics by title."""


def is_mtr_output(text: str) -> bool:
    return any(pattern.search(text) for pattern in (_HOP, _CSV_START, _JSON_START))


def last_hops(text: str) -> Iterator[tuple[int, dict[str, str]]]:
    """Yield the line number and the fields of each. A hop that did not answer has no name, and is left out."""
    for line, host, row in (*_text_hops(text), *_csv_hops(text), *_json_hops(text)):
        fields = {name: str(row[title]).strip().removesuffix("%") for title, name in _FIELDS.items() if title in row}
        is_complete = fields.keys() >= {"min", "mean", "max"} and all(map(_NUMBER.fullmatch, fields.values()))
        if is_complete and host != "???":
            yield line, {"host": host, **fields}


def _text_hops(text: str) -> Iterable[_Hop]:
    """Return the last hop of each text report. A report ends where hop numbers restart; a header names its columns."""
    reports: list[_Hop] = []
    titles = list(_DEFAULT_TITLES)
    previous = 0
    for number, line in enumerate(text.split("\n"), 1):
        if line.lstrip().startswith("HOST:"):
            titles = _TITLE.findall(line) or titles
            previous = 0
        elif hop := _HOP.match(line):
            if 0 < previous < int(hop["number"]):
                reports.pop()
            previous = int(hop["number"])
            cells = hop["rest"].split()[-len(titles) :]
            row = dict(zip(titles, cells, strict=True)) if len(cells) == len(titles) else {}
            reports.append((number, hop["host"], row))
    return reports


def _csv_hops(text: str) -> Iterable[_Hop]:
    reports: dict[tuple[int, str, str], _Hop] = {}
    header: list[str] = []
    start = 0
    for number, line in enumerate(text.split("\n"), 1):
        if _CSV_START.match(line):
            header = line.split(",")
            start = number
        elif (row := dict(zip(header, line.split(","), strict=False))).keys() >= {"Host", *_FIELDS}:
            reports[start, row.get("Start_Time", ""), row["Host"]] = number, row["Host"].strip(), row
    return reports.values()


def _json_hops(text: str) -> Iterable[_Hop]:
    for hop, start, _ in json_objects(text, _JSON_START, _last_hub, "a complete report of mtr: remove it"):
        if isinstance(hop, tuple):
            host, statistics = hop
            yield text.count("\n", 0, start) + 1, host, statistics


def _last_hub(parsed: dict[str, Any]) -> dict[str, Any] | tuple[str, dict[str, Any]]:
    """Convert a report that has hops to its host and its last hop. Any other object stays as it is."""
    if "report" not in parsed or not parsed["report"]["hubs"]:
        return parsed
    return str(parsed["report"]["mtr"]["dst"]), dict(parsed["report"]["hubs"][-1])
