"""All estimates of a run as one tidy table, ``results.csv``."""

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from consensus_bench.folder.tables import write_csv
from consensus_bench.report.frames import Frame
from consensus_bench.report.model import Estimate, Measure, Row, Topic

_NAMES: Final = ("condition", "protocol", "site", "measure")
_NUMBERS: Final = ("value", "low", "high", "seeds", "sd", "doubt")


def tidy_rows(topics: Iterable[Topic]) -> list[dict[str, Any]]:
    """Return a row per estimate, after the settings that vary. One that several topics show appears once."""
    found = [each for topic in topics for row in (*topic.rows, *topic.by_site) for each in _estimates(row, {}, "")]
    settings = [*dict.fromkeys(name for each in found for name in each if name not in (*_NAMES, *_NUMBERS))]
    unique: dict[tuple[str, ...], dict[str, Any]] = {}
    for each in found:
        key = tuple(str(each.get(name)) for name in (*settings, *_NAMES))
        unique.setdefault(key, {name: each.get(name) for name in (*settings, *_NAMES, *_NUMBERS)})
    return [*unique.values()]


def tidy_frame(topics: Iterable[Topic]) -> Frame:
    """Return ``tidy_rows`` as a data frame."""
    import pandas as pd

    rows = tidy_rows(topics)
    types = {**dict.fromkeys(("value", "low", "high", "sd"), "float"), "doubt": "str"}
    return pd.DataFrame(rows, columns=_columns(rows)).astype(types)


def write_tidy(topics: Iterable[Topic], path: Path) -> None:
    """Write ``tidy_rows`` as a CSV file."""
    rows = tidy_rows(topics)
    write_csv(path, _columns(rows), ([*row.values()] for row in rows))


def _columns(rows: list[dict[str, Any]]) -> list[str]:
    return [*rows[0]] if rows else [*_NAMES, *_NUMBERS]


def _estimates(row: Row, where: Mapping[str, Any], condition: str) -> Iterator[dict[str, Any]]:
    """A detail has the settings of the row above it, and also its condition unless it names one."""
    condition = row.condition or condition
    where = {**where, **{name: value for name, value in row.where.items() if value != condition}}
    for protocol, estimates in row.cells.items():
        for measure, estimate in zip(row.measures, estimates, strict=True):
            if not math.isnan(estimate.value):
                names = dict(zip(_NAMES, (condition, protocol, row.site, measure.key), strict=True))
                yield {**where, **names, **_numbers(estimate, measure)}
    for detail in row.details:
        if isinstance(detail, Row):
            yield from _estimates(detail, where, condition)


def _numbers(estimate: Estimate, measure: Measure) -> dict[str, float | str | None]:
    """An end of the interval that is open stays empty."""
    values = [*map(float, estimate.by_seed.values())]
    has_spread = len(values) > 1 and all(map(math.isfinite, values))
    low, high = estimate.confidence
    ceiling = max(1.0, estimate.value) if "_share" in measure.key else math.inf
    marks = ["≥" * estimate.is_least, "~" * estimate.is_rough, *estimate.doubts]
    return {
        "value": float(estimate.value),
        "low": float(low) if math.isfinite(low) else None,
        "high": float(min(high, ceiling)) if math.isfinite(high) else None,
        "seeds": len(values) or None,
        "sd": _deviation(values) if has_spread else None,
        "doubt": "; ".join(dict.fromkeys(filter(None, marks))) or None,
    }


def _deviation(values: Sequence[float]) -> float:
    """``statistics.stdev`` computes with fractions, which is too slow for a large study."""
    mean = math.fsum(values) / len(values)
    return math.dist(values, [mean] * len(values)) / math.sqrt(len(values) - 1)
