"""The former terms that CSV files keep, because programs select columns and rows by them."""

from typing import Final

_RELEASED: Final = {"surviving sites": "other sites", "Response time": "Execution latency"}


def in_released_terms(label: str) -> str:
    """Return the name in a CSV file for a study's measure, or for a label in a chart of ``failover``."""
    for term, released in _RELEASED.items():
        label = label.replace(term, released)
    return label
