"""A site's outage lowers the availability by that site's share of the users."""

import pandas as pd
import pytest
from pytest import approx

import consensus_bench
from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.report.common.outcomes.weighted_availability import availability_by_share

CUT_OFF = {
    "sites": "Virginia,Dublin,Tokyo", "protocols": "epaxos", "clients": 1, "conflict": 0, "runs": 1, "duration": 9,
    "faults": ["pause:Virginia@2+4"], "client_timeout": 10_000, "jobs": 1,
}  # fmt: skip
"""Virginia is down for half of the 8 measured seconds, and the others never."""


@pytest.mark.parametrize(
    ("shares", "divides_rate", "expected"),
    [((9, 1, 5), False, [0.55, 0.95]), ((9, 1, 5), True, [0.7, 0.7]), ((2, 2, 2), False, [0.7, 0.7])],
)
def test_each_run_weights_the_sites_that_it_measured(shares, divides_rate, expected):
    rows = pd.DataFrame(
        {"protocol": "raft", "metric": "execute", "seed": [1] * 4 + [2] * 4, "site": [*"abc", "ALL"] * 2}
    )
    rows["in_time_share"] = [0.5, 1, None, 0.7, 1, 0.5, None, 0.7]
    manifest = Manifest(shares=dict(zip("abc", shares, strict=True)), divides_rate=divides_rate)
    assert availability_by_share(rows, manifest).dropna().tolist() == approx([0.5, 1, expected[0], 1, 0.5, expected[1]])


@pytest.mark.slow
def test_a_comparison_ranks_by_it_and_keeps_the_stored_column(tmp_path):
    result = consensus_bench.compare(**CUT_OFF, client_sites="Virginia=8,Dublin,Tokyo", no_sweeps=True, out=tmp_path)
    assert result.scores["in_time_share"].item() == approx(0.6, abs=0.02)
    assert result.winners[0]["values"]["availability"] == approx({"epaxos": 0.6}, abs=0.02)
    assert result.summary.query("site == 'ALL'")["in_time_share"].mean() == approx(5 / 6, abs=0.02)


@pytest.mark.slow
def test_a_study_weights_each_combination_by_its_own_shares(tmp_path):
    result = consensus_bench.study({"share.Virginia": [20, 80]}, **CUT_OFF, out=tmp_path)
    assert result.scores["in_time_share"].tolist() == approx([0.9, 0.6], abs=0.02)

    curve, *_ = consensus_bench.plot(tmp_path, y="in_time_share").figure().axes[0].lines
    assert [*curve.get_ydata()] == approx([0.9, 0.6], abs=0.02)
