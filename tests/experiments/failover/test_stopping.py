"""A failover experiment continues while only the tails can separate two protocols."""

from math import inf

import pandas as pd
import pytest

import consensus_bench
from consensus_bench.experiments.failover.stopping import with_open_tails
from consensus_bench.report.common.outcomes.impact import overview_rows


@pytest.mark.parametrize(
    ("a", "b", "is_open"),
    [
        ([1000] * 60, [1000] * 59, True), ([1000] * 60, [1000] * 60, False),
        ([901] * 10, [1000] * 10, True), ([899] * 10, [1000] * 10, False),
        ([800] * 8 + [1000] * 2, [1000] * 10, True),  # the confidence intervals overlap
        ([1000] * 60, [1000] * 57 + [3000] * 3, True), ([1000] * 60, [1000] * 54 + [3000] * 6, False),
        ([0] * 10, [0] * 10, False), ([inf] * 10, [inf] * 10, False),
    ],
)  # fmt: skip
def test_which_tails_are_open(a, b, is_open):
    assert with_open_tails({"a": a, "b": b, "far": [9000] * 10}) == ({"a", "b"} if is_open else set())


def test_each_protocol_with_enough_trials_has_a_p95():
    rows = [(name, seed, 100.0 * seed) for name, count in (("a", 60), ("b", 59)) for seed in range(1, count + 1)]
    trials = pd.DataFrame(rows, columns=["protocol", "seed", "downtime_ms"])
    trials = trials.assign(site="x", unavailable_ms=1.0, before_ms=1.0, after_ms=1.0, end_state="recovered")
    values = {key: by_protocol for key, _, by_protocol, _ in overview_rows(trials, ["x"], None)}
    assert values["downtime_p95_ms"] == {"a": 5700}


@pytest.mark.slow
def test_a_variant_with_longer_timeouts_loses_by_seed(tmp_path):
    options = {"slow": {"election_timeout_ms": [1150, 2300]}}
    result = consensus_bench.failover(
        protocols="raft,slow=raft", options=options, sites="Virginia,Oregon,Dublin", clients=1, jobs=1, out=tmp_path
    )
    assert result.winners[0]["winners"] == ["raft"]
    assert pd.read_csv(tmp_path / "failover.csv").groupby("protocol")["seed"].nunique().min() >= 60
