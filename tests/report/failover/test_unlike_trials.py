"""A summary keeps apart the trials and the sites that fared differently."""

import re
from math import nan

import pandas as pd
import pytest
from blank_figures import skip_rendering
from fault_rows import scores_of, topic_of, verdict_of

import consensus_bench
from consensus_bench.report.player.stored import read_scenes

SITES = ["a", "b", "c"]


def numbers(*texts: str) -> list[float]:
    return [float(each) for each in re.findall(r"\d+(?:\.\d+)?", " ".join(texts))]


def trials_hitting(targets: str, slow_ms: float = 120) -> pd.DataFrame:
    """Return a trial for each of ``targets``. Only that site slows down, from 3 ms."""
    rows = [(seed, site, site == target) for seed, target in enumerate(targets) for site in SITES]
    trials = pd.DataFrame(rows, columns=["seed", "site", "crashed"])
    trials = trials.assign(protocol="raft", unavailable_ms=1.0, downtime_ms=0.0, before_ms=3.0, end_state="slower")
    return trials.assign(after_ms=trials["before_ms"].mask(trials["crashed"], slow_ms))


@pytest.mark.parametrize(
    ("targets", "slow_ms", "is_split"),
    [("bbc", 120, True), ("bbb", 120, True), ("bbc", 4.5, True), ("bbb", 4.5, False)],
)
def test_the_faults_site_has_its_own_latency_if_it_varies_or_is_far_slower(targets, slow_ms, is_split):
    after = {key: own["raft"] for key, own in scores_of(trials_hitting(targets, slow_ms)).items() if "after" in key}
    split = {"fault_site_mean_after_ms": slow_ms, "other_sites_mean_after_ms": 3} if is_split else {}
    assert after == pytest.approx({"mean_after_ms": (slow_ms + 6) / 3, **split})


def test_the_headline_and_each_site_have_latencies_that_occurred():
    topic = topic_of(trials_hitting("bbc"), fault="slow-fsync:follower")
    assert 120 in numbers(verdict_of(topic)["text"])
    assert [row.details[0].cells["raft"][1].value for row in topic.by_site] == [3, 3, 120, 3, 120]


def test_the_other_sites_keep_their_latency_if_a_trial_ends_too_soon_for_the_faults_site():
    after = {key: own["raft"] for key, own in scores_of(trials_hitting("bbc", nan)).items() if "after" in key}
    expected = {"mean_after_ms": nan, "fault_site_mean_after_ms": nan, "other_sites_mean_after_ms": 3}
    assert after == pytest.approx(expected, nan_ok=True)


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("fault", ["slow-fsync:follower,factor=1,delay=30ms", "slow-link:follower,factor=1,delay=20ms"])
def test_a_slow_follower_has_its_own_latency_and_no_charts_of_zeros(fault, tmp_path, monkeypatch):
    skip_rendering(monkeypatch)
    given = {"protocols": "raft-etcd", "sites": "Frankfurt:3", "rate": 60, "at": 2, "duration": 6, "runs": 3}
    result = consensus_bench.failover(**given, faults=[fault], jobs=1, out=tmp_path)

    assert pd.read_csv(tmp_path / "faults.csv")["target"].nunique() == 2
    slowest_ms = pd.read_csv(tmp_path / "outages.csv").groupby("seed")["after_ms"].max().mean()
    assert result.scores["fault_site_mean_after_ms"].item() == pytest.approx(slowest_ms)
    assert result.scores["other_sites_mean_after_ms"].item() < 4
    assert round(slowest_ms) in numbers(result.winners[0]["text"])

    result.write_report()
    assert set(re.findall(r"figures/([\w-]+)\.png", (tmp_path / "report.md").read_text())) == {"timeline-1"}
    assert not read_scenes(tmp_path).scenes
