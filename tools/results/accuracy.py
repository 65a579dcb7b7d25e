"""The README's table of errors by real system, from results/hashicorp, results/live and results/reproduce."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from statistics import median
from typing import Final

import pandas as pd

from consensus_bench.reproduce.experiment import MEASURED
from consensus_bench.reproduce.report import Reproduction
from tools.results import hashicorp
from tools.results.pages import RESULTS, table

_PUBLISHED: Final = {
    "etcd": ("etcd-performance", "etcd-zones"),
    "The EPaxos paper's EPaxos and Multi-Paxos": ("epaxos-latency", "epaxos-throughput"),
    "frankenpaxos": ("frankenpaxos",),
    "LogCabin": ("raft-elections-lan",),
}
"""The experiments of ``reproduce`` that measured each system."""
_CATEGORIES: Final = (("wan", "lan"), ("failover",), ("throughput",))


def _cell(deviations: Iterable[float | None]) -> str:
    """Give the median and the largest absolute error. A value for which the simulation has no result is counted."""
    found = list(deviations)
    errors = [100 * abs(each) for each in found if each is not None]
    if not errors:
        return ""
    missing = f"; no result for {len(found) - len(errors)} of {len(found)}" if len(errors) < len(found) else ""
    return f"{median(errors):.0f} / {max(errors):.0f} %{missing}"


def _hashicorp() -> list[str]:
    cases = [case for case in hashicorp.CASES if case.matrix in hashicorp.BLIND]
    latency = [case for case in cases if not (case.fault or case.clients)]
    groups = latency, [case for case in cases if case.fault], [case for case in cases if case.clients]
    cells = [_cell(hashicorp.errors(group)) for group in groups]
    return [
        "[hashicorp/raft](docs/validation.md#hashicorpraft) (default timeout: Nomad 1 s, Consul and Vault 5 s)",
        "In virtual time",
        "Yes",
        *cells,
    ]


def _live(kind: str, rows: str) -> pd.Series[float]:
    runs = pd.concat(pd.read_csv(RESULTS / f"live/{kind}-{cloud}.csv") for cloud in ("aws", "gcp"))
    return runs.query(rows)["deviation"]


def _etcd() -> list[str]:
    latency = _cell(_live("latency", "protocol == 'etcd'"))
    downtime = _cell(_live("downtime", "site == 'ALL' and metric == 'unavailable'"))
    return ["[etcd](docs/validation.md#etcd)", "Live, emulated WAN", "Half of the failovers", latency, downtime, ""]


def _published() -> Iterator[Sequence[str]]:
    predicted = [value for value in Reproduction(RESULTS / "reproduce").compared if not value.fitted]
    for system, experiments in _PUBLISHED.items():
        values = [value for value in predicted if value.experiment in experiments]
        groups = ([MEASURED[key] for key in keys] for keys in _CATEGORIES)
        cells = [_cell(value.deviation for value in values if value.category in group) for group in groups]
        yield [system, "Published", "No", *cells]


def accuracy_table() -> str:
    """Return the table as Markdown."""
    columns = ("System", "Measured", "Blind", "Latency", "Failover", "Throughput")
    return table(columns, [_hashicorp(), _etcd(), *_published()], texts=3)
