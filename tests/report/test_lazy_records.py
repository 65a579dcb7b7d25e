"""Rows whose cells are converted when they are read."""

import pandas as pd

from consensus_bench.report.frames import lazy_records, records


def test_lazy_records_equal_the_converted_ones():
    frame = pd.DataFrame({"protocol": ["raft", "epaxos"], "seed": [2, 1], "mean_ms": [1.5, 2.5]}, index=[7, 3])
    first, second = lazy_records(frame)
    assert (second["mean_ms"], type(second["seed"]), first.get("p99_ms"), "p99_ms" in first) == (2.5, int, None, False)
    assert [dict(first), dict(second)] == records(frame)
