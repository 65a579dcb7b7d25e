"""The one mean over sites, and its treatments of a missing site."""

import math

import pandas as pd
import pytest

from consensus_bench.experiments.metrics.weighted import mean_by_share, mean_of_sites


@pytest.mark.parametrize(
    ("means", "shares", "if_missing", "stand_ins", "expected"),
    [
        ([100, 200], [3, 1], "no mean", (), 125),
        ([100, math.inf], [3, 1], "no mean", (), math.inf),
        ([100, 200, None], [76, 19, 5], "no mean", (), math.nan),
        ([100, 200, None], [76, 19, 5], "omit if minor", (), 120),
        ([100, 200, math.nan], [76, 19, 5], "omit if minor", (), 120),
        ([100, 200, None], [72, 18, 10], "omit if minor", (), math.nan),
        ([100, 200, None], [76, 19, 5], "omit if minor", (1, 1, 500), 139),
        ([100, 200, None], [72, 18, 10], "omit if minor", (1, 1, 500), math.nan),
        ([100, math.inf], [1, 0], "omit if minor", (), 100),
        ([], [], "omit if minor", (), math.nan),
    ],
)
def test_the_treatments_of_a_missing_site(means, shares, if_missing, stand_ins, expected):
    found = mean_of_sites(means, shares, if_missing=if_missing, stand_ins=stand_ins)
    assert found == pytest.approx(expected, nan_ok=True)


def test_a_row_for_all_sites_counts_only_if_it_is_unbounded():
    rows = pd.DataFrame(
        {"protocol": [*"ppqqrr"], "site": ["A", "ALL"] * 3, "ms": [100, 900, 100, math.inf, math.nan, math.inf]}
    )
    assert [*mean_by_share(rows, "ms", 1.0, ["protocol"])] == pytest.approx([100, math.inf, math.nan], nan_ok=True)
