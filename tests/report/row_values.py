"""Reads the values of rows, by the names that they have in results.csv."""

import pytest

from consensus_bench.report.model import Facts, Row


def values(rows, protocol):
    """The values of ``protocol`` in ``rows`` and their details, by the key of their measure."""
    found = {}
    for row in (each for each in rows if isinstance(each, Row)):
        _check_printable(row)
        cell = zip(row.measures, row.cells[protocol], strict=True) if protocol in row.cells else ()
        found |= {measure.key: each.value for measure, each in cell} | values(row.details, protocol)
    return found


def _check_printable(row):
    """A table, a headline and results.csv take these as text."""
    words = [row.condition, row.label, row.phrase, row.site]
    words += [word for each in row.measures for word in (each.key, each.name, each.noun, each.unit, each.number(1.0))]
    assert all(isinstance(word, str) for word in words) and "None" not in " ".join(words)


def texts(row, protocol):
    """The numbers of one cell as they are printed, each with its unit."""
    cell = zip(row.measures, row.cells[protocol], strict=True)
    return [
        measure.words.get(each.value) or f"{measure.number(each.value)} {measure.unit}".strip()
        for measure, each in cell
    ]


def facts(row, protocol):
    return {each.label: each.cells[protocol] for each in row.details if isinstance(each, Facts)}


def span(estimate):
    return estimate.low, estimate.value, estimate.high


def about(expected):
    return pytest.approx(expected, abs=1e-3, nan_ok=True)
