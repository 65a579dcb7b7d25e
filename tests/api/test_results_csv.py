"""Each kind of result writes its numbers to ``results.csv``, although it writes no report."""

import pandas as pd
import pytest

import consensus_bench

SMALL = {
    "protocols": ["raft"],
    "sites": ["Virginia", "Ohio", "Oregon"],
    "runs": 2,
    "clients": 1,
    "duration": 2,
    "jobs": 1,
}


def stored(result):
    frame = pd.read_csv(result.folder / "results.csv")
    assert [*frame] == [*result.estimates]
    assert [*frame["value"]] == pytest.approx([*result.estimates["value"]], abs=1e-6)
    return frame


@pytest.mark.slow
def test_a_comparison_has_its_mean_and_each_sites(tmp_path):
    result = consensus_bench.compare(**SMALL, no_sweeps=True, out=tmp_path)
    means = stored(result).query("condition == 'execute' and measure == 'mean_ms'").set_index("site")
    assert not (tmp_path / "report.html").exists()
    assert means.loc["ALL", "value"] == pytest.approx(result.scores.loc["raft", "execute_mean_ms"])
    assert means["value"].drop("ALL").mean() == pytest.approx(means.loc["ALL", "value"])
    assert (len(means), {*means["seeds"]}) == (4, {2})


@pytest.mark.slow
def test_elections_have_their_statistics_and_keep_a_row_per_trial(tmp_path):
    result = consensus_bench.elections(trials=21, jobs=1, out=tmp_path)
    values = stored(result).set_index("measure")["value"]
    times = result.results["elect_ms"]
    expected = [len(times), times.median(), times.mean(), times.max()]
    assert [*values[["trials", "p50_ms", "mean_ms", "max_ms"]]] == pytest.approx(expected)


@pytest.mark.slow
def test_a_plan_has_each_sites_latency(tmp_path):
    candidates = ["Frankfurt", "Dublin", "London", "Tokyo"]
    users = {"Frankfurt": 5, "Tokyo": 1}
    result = consensus_bench.plan(users, protocols=["raft"], no_proof=True, candidates=candidates, out=tmp_path)
    advised = result.advised
    rows = stored(result).query("measure == 'mean_ms' and leader == @advised.leader")
    means = rows[rows["replicas"] == ", ".join(advised.replicas)].set_index("site")["value"]
    assert means.to_dict() == pytest.approx({"ALL": advised.mean_ms, **advised.per_site_ms})
    pd.testing.assert_frame_equal(consensus_bench.load(tmp_path).estimates, result.estimates)
