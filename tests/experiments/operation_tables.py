"""Tables of client operations, written down as lists, mostly in milliseconds."""

import numpy as np

from consensus_bench.measure.metrics.deadline import Observation
from consensus_bench.measure.metrics.outage import cleared_ns, outage, site_outages
from consensus_bench.measure.operations import Operations, Window
from consensus_bench.simulation.operations import COLUMNS, NEVER

MS = 1_000_000
GET, PUT = 0, 1
_UNSET = ("given_up_ns", "failed_ns")


def window(start_ms, end_ms, **fields):
    return Window(round(start_ms * MS), round(end_ms * MS), **fields)


def from_columns(count, **columns):
    """Times are in ns. The columns that are not given are 0, and no client gives up."""
    return Operations.from_columns(count, **dict.fromkeys(COLUMNS, 0) | dict.fromkeys(_UNSET, NEVER) | columns)


def from_rows(rows):
    """Like ``from_columns``, for one mapping per operation. All have the same keys."""
    names = rows[0] if rows else ()
    return from_columns(len(rows), **{name: [row[name] for row in rows] for name in names})


def operations(due, answered, committed=None, given_up=None, failed=None, **columns):
    """Writes, unless ``kind`` is given. A time of None never comes; by default, the commit is the response."""
    times = {"due": due, "committed": answered if committed is None else committed, "given_up": given_up}
    for name, ms in (times | {"executed": answered, "answered": answered, "failed": failed}).items():
        columns[f"{name}_ns"] = np.nan_to_num(np.round(np.array(ms, float) * MS), nan=NEVER)

    return from_columns(len(due), **{"kind": PUT, "attempts": 1} | columns)


def every(step_ms, start_ms, end_ms, latency_ms=None, **columns):
    """Operations at fixed intervals. Without ``latency_ms``, they form a closed loop."""
    due = np.arange(start_ms, end_ms, step_ms)
    return operations(due, due + (step_ms if latency_ms is None else latency_ms), **columns)


def joined(*tables):
    return Operations.joined(tables)


def observed(window, fault_ns, *, open_loop=False, rtt_ms=0, timeout_ms=3000):
    return Observation(window, fault_ns, open_loop, rtt_ms, timeout_ms)


def outage_in(table, window, fault_ns, settled_ns=0, *, open_loop=False, drains=False):
    seen = observed(window, fault_ns, open_loop=open_loop)
    found = site_outages(table, seen)
    return outage(table, seen, found, max(settled_ns, cleared_ns(table, found)), drains=drains)
