"""The one mean over sites, and its treatments of a missing site."""

import math

import pandas as pd
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from consensus_bench.measure.metrics.weighted import mean_by_share, mean_of_sites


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


@settings(max_examples=25, derandomize=True, deadline=None)
@given(
    st.lists(st.sampled_from([10, 200, 30.5, math.nan, math.inf]), min_size=6, max_size=6),
    st.lists(st.sampled_from([0, 1, 50]), min_size=3, max_size=3),
)
def test_the_means_of_a_frame_are_those_of_its_groups(means, shares):
    rows = pd.DataFrame({"protocol": [*"pppqqq"], "site": [*"ABCABC"], "ms": means}, index=[5, 5, 3, 2, 1, 0])
    found = mean_by_share(rows, "ms", rows["site"].map(dict(zip("ABC", shares, strict=True))), ["protocol"])
    expected = [mean_of_sites(own, shares, if_missing="omit if minor") for own in (means[:3], means[3:])]
    assert [*found] == pytest.approx(expected, nan_ok=True)


@pytest.mark.parametrize("name", ["value", "share", "weighted", "missing", "counted", "stand_in", "is_unbounded"])
def test_a_varied_option_may_have_any_name(name):
    rows = pd.DataFrame({name: [1, 1, 2, 2], "seed": 1, "site": [*"ABAB"], "ms": [10, 50, 20, 60]})
    found = mean_by_share(rows, "ms", rows["site"].map({"A": 3, "B": 1}), [name, "seed"])
    assert found.to_dict() == {(1, 1): 20, (2, 1): 30}


def test_a_row_for_all_sites_counts_only_if_it_is_unbounded():
    rows = pd.DataFrame(
        {"protocol": [*"ppqqrr"], "site": ["A", "ALL"] * 3, "ms": [100, 900, 100, math.inf, math.nan, math.inf]}
    )
    assert [*mean_by_share(rows, "ms", 1.0, ["protocol"])] == pytest.approx([100, math.inf, math.nan], nan_ok=True)
