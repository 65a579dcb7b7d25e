"""Tables of client operations, written down in milliseconds."""

import numpy as np

from consensus_bench.measure.metrics.latency import Window
from consensus_bench.simulation.operations import COLUMNS, NEVER

MS = 1_000_000
GET, PUT = 0, 1


def window(start_ms, end_ms, **fields):
    return Window(round(start_ms * MS), round(end_ms * MS), **fields)


def operations(due, answered, committed=None, given_up=None, **columns):
    """Writes, unless ``kind`` is given. A time of None never comes; by default, the commit is the response."""
    times = {"due": due, "committed": answered if committed is None else committed, "given_up": given_up}
    for name, ms in (times | {"executed": answered, "answered": answered}).items():
        columns[f"{name}_ns"] = np.nan_to_num(np.round(np.array(ms, float) * MS), nan=NEVER)

    table = np.zeros((len(due), len(COLUMNS)), np.int64)
    for name, values in ({"kind": PUT, "attempts": 1} | columns).items():
        table[:, COLUMNS.index(name)] = values
    return table


def every(step_ms, start_ms, end_ms, latency_ms=None, **columns):
    """Operations at fixed intervals. Without ``latency_ms``, they form a closed loop."""
    due = np.arange(start_ms, end_ms, step_ms)
    return operations(due, due + (step_ms if latency_ms is None else latency_ms), **columns)


def joined(*tables):
    return np.concatenate(tables)
