"""A command with several seeds agrees with as many commands of one seed each.

Its means are the means of theirs, and its percentiles lie within the range of theirs. Chance picks a leader or a
fault's target here, so that a closed loop completes far more operations with some seeds than with others.
"""

from functools import cache

import numpy as np
import pandas as pd
import pytest
from blank_figures import skip_reports
from checking_helpers import slow_except
from edited_folders import editable_copy

import consensus_bench
from consensus_bench.report.compare.samples.summary import overall, sites_of

SEEDS = (1, 2, 3)
SMALL = {"sites": "Frankfurt,Zurich,Virginia", "protocols": ["raft"], "clients": 1, "jobs": 1}
DRAWN = {"sites": "Ohio,Oregon,Dublin", "faults": ["slow-link:follower@0"], "warmup": 0.5, "duration": 2}
CASES = {
    "drawn target": DRAWN,
    "elected leader": {"leader": "none", "warmup": 3, "duration": 5},
    "new leader": {"faults": ["crash:leader@0.5+2"], "warmup": 0.25, "duration": 6},
    "shares and reads": DRAWN | {"client_sites": "Ohio,Oregon=3,Dublin", "read_percent": 50, "duration": 6},
    "hot key": DRAWN | {"protocols": ["epaxos"], "conflict": 50, "duration": 6},
    "open loop": DRAWN | {"clients": None, "rate": 30, "duration": 4},
}
QUICK = {"election_timeout": "300,400", "client_timeout": 500}
TRIALS = {"leader crash": {}, "follower crash": QUICK | {"sites": DRAWN["sites"], "faults": ["crash:follower"]}}
every_case = pytest.mark.parametrize("case", slow_except(CASES, "drawn target"))


@pytest.fixture(autouse=True)
def _without_reports(monkeypatch):
    skip_reports(monkeypatch)


@pytest.fixture(scope="module")
def run(tmp_path_factory):
    """Returns the result with all seeds, followed by that of each."""

    @cache
    def call(command, case):
        settings = SMALL | (CASES | TRIALS)[case] | ({"no_sweeps": True} if command == "compare" else {})
        choices = [{"runs": len(SEEDS)}, *({"seed": seed} for seed in SEEDS)]
        function = getattr(consensus_bench, command)
        return [function(**settings, **seeds, out=tmp_path_factory.mktemp(command)) for seeds in choices]

    return call


def assert_summarizes(whole, *singles):
    """Check the means and the percentiles of tables with the same rows."""
    means = whole.filter(regex=r"mean\w*_ms$").dropna(axis="columns")
    assert means.size
    for name, ms in means.items():
        assert ms.to_numpy() == pytest.approx(np.mean([each[name] for each in singles], axis=0), abs=1e-5), name

    for name, ms in whole.filter(regex=r"p\d+_ms$").items():
        own = np.array([each.reindex(columns=[name])[name] for each in singles])  # NaN with too few samples
        assert not (ms < own.min(axis=0) - 1e-5).any() and not (ms > own.max(axis=0) + 1e-5).any(), name


def weighted_mean(rows):
    return np.average(rows["latency_ms"], weights=rows["weight"])


def by_hand(result, share, selection="measured"):
    """A percentile of the operations in which each seed counts alike, and within it each site by its share."""
    times, weights = [], []
    for (_, site), rows in result.operations.query(selection).groupby(["seed", "site"], observed=True):
        times += [*(rows["answered_ns"] - rows["due_ns"]) / 1e6]
        weights += [result.run.shares[site] / len(rows)] * len(rows)
    return np.quantile(times, share - 1e-9, weights=weights, method="inverted_cdf")


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("case", CASES)
def test_the_scores_of_a_comparison(run, case):
    whole, *singles = (each.scores for each in run("compare", case))
    means = [each["execute_mean_ms"].item() for each in singles]
    assert max(means) > 1.02 * min(means)
    assert_summarizes(whole, *singles)


@every_case
@pytest.mark.xslow
def test_the_sites_of_a_comparison(run, case):
    assert_summarizes(*(sites_of(each.run) for each in run("compare", case)))


@every_case
def test_the_scorecard_and_the_distribution_have_the_weighted_median(run, case):
    whole, *_ = run("compare", case)
    assert whole.scorecard["execute_p50_ms"].item() == pytest.approx(by_hand(whole, 0.5))
    ms, above = whole.run.survival(whole.operations)
    assert ms[above <= 0.5][0] == pytest.approx(by_hand(whole, 0.5)) and above[-1] == 0


@pytest.mark.slow
def test_each_kind_of_key_has_the_weighted_median(run):
    whole, *_ = run("compare", "hot key")
    for keys, selection in (("contended", "measured and key == 0"), ("private", "measured and key != 0")):
        assert whole.scorecard[f"{keys}_p50_ms"].item() == pytest.approx(by_hand(whole, 0.5, selection))


@every_case
def test_the_latencies_of_a_comparison(run, case):
    whole, *singles = run("compare", case)
    expected = np.mean([overall(each.run)["mean_ms"].item() for each in singles])
    assert weighted_mean(whole.latencies(weighted=True)) == pytest.approx(expected)
    assert whole.latencies()["latency_ms"].mean() == pytest.approx(expected, rel=0.01)


@pytest.mark.slow
def test_there_is_no_mean_if_each_seed_cuts_off_another_site(tmp_path):
    settings = SMALL | DRAWN | {"faults": ["partition:follower@0"], "clients": 2}
    result = consensus_bench.compare(**settings, no_sweeps=True, out=tmp_path)
    assert sites_of(result.run)["count"].all()
    assert result.scores["execute_mean_ms"].isna().all()


def test_the_plain_columns_weight_seeds_and_sites(run):
    whole, *_ = run("compare", "drawn target")
    stored = whole.summary.query("seed == 'ALL' and metric == 'execute'").set_index("site")["mean_ms"]
    rows = whole.latencies(weighted=True)
    by_site = {site: weighted_mean(own) for site, own in rows.groupby("site", observed=True)}
    assert stored.to_dict() == pytest.approx(by_site | {"ALL": weighted_mean(rows)})
    assert stored["ALL"] > 1.1 * rows["latency_ms"].mean(), "the weights matter"


@pytest.mark.slow
@pytest.mark.xslow
def test_a_limit_judges_the_printed_mean_of_each_site(run, tmp_path):
    _, *singles = run("compare", "drawn target")
    worst_ms = np.mean([sites_of(each.run)["mean_ms"] for each in singles], axis=0).max()
    for factor in (0.999, 1.001):
        limits = [f"mean_ms={factor * worst_ms}"]
        result = consensus_bench.compare(**SMALL | DRAWN, no_sweeps=True, limits=limits, out=tmp_path)
        assert bool(result.exceeded) == (factor < 1)


@pytest.mark.slow
def test_the_causes_add_up_to_the_printed_latency(tmp_path):
    settings = {"protocols": ["epaxos"], "conflict": 50, "read_percent": 50, "warmup": 0.5, "duration": 3}
    result = consensus_bench.compare(**SMALL | settings, no_sweeps=True, out=tmp_path)
    totals = result.run.causes.set_index(["operations", "statistic"])["total_ms"]
    by_seed = result.summary.query("site == 'ALL' and metric == 'execute'").set_index("seed")
    for kind, prefix in (("all", ""), ("read", "read_"), ("write", "write_")):
        assert totals[kind, "mean"] == pytest.approx(by_seed[f"{prefix}sites_mean_ms"].drop("ALL").mean())
        assert totals[kind, "p90"] == pytest.approx(by_seed.loc["ALL", f"{prefix}sites_p90_ms"])


@pytest.mark.slow
@pytest.mark.xslow
def test_a_folder_that_pooled_its_seeds_is_corrected_and_no_regression(run, tmp_path):
    whole, *singles = run("compare", "drawn target")
    former = editable_copy(whole.folder, tmp_path / "former")
    summary = pd.read_csv(former / "summary.csv")
    summary.loc[summary["seed"] == "ALL", summary.filter(like="sites_").columns] *= 0.5
    summary.drop(columns=summary.filter(like="sites_p95").columns).to_csv(former / "summary.csv", index=False)

    assert_summarizes(consensus_bench.load(former).scores, *(each.scores for each in singles))
    changes = consensus_bench.diff(former, whole.folder)
    assert changes.ok and changes.scores.empty


@pytest.mark.xslow
@pytest.mark.parametrize("case", slow_except(["drawn target", "elected leader", "shares and reads"], "drawn target"))
def test_a_study(run, case, tmp_path):
    whole, *singles = run("compare", case)
    settings = SMALL | CASES[case] | {"clients": None, "runs": len(SEEDS)}
    scores = consensus_bench.study({"clients": [1]}, **settings, out=tmp_path).scores
    scores = scores.filter(like="execute_").rename(columns=lambda name: name.removeprefix("execute_"))
    assert_summarizes(scores, *(overall(each.run) for each in singles))
    assert scores["mean_ms"].item() == pytest.approx(overall(whole.run)["mean_ms"].item())


@pytest.mark.xslow
@pytest.mark.parametrize("case", slow_except(TRIALS, "follower crash"))
def test_a_failover_run_and_its_latencies(run, case):
    results = run("failover", case)
    assert_summarizes(*(each.scores.filter(regex="^mean_|_p50_ms") for each in results))
    for period in ("since_fault_s < 0", "since_fault_s >= 0"):
        whole, *singles = (weighted_mean(each.latencies(weighted=True).query(period)) for each in results)
        assert whole == pytest.approx(np.mean(singles))
        assert results[0].latencies().query(period)["latency_ms"].mean() == pytest.approx(whole, rel=0.01)


@pytest.mark.slow
@pytest.mark.xslow
def test_a_plan_has_the_latency_of_its_scenarios_first_seed(tmp_path):
    settings = {"candidates": ["Ohio", "Oregon", "Dublin"], "replicas": 3, "protocols": ["raft"], "jobs": 1}
    plan = consensus_bench.plan({"Ohio": 1, "Dublin": 3}, **settings, rate=20, out=tmp_path / "plan")
    result = consensus_bench.compare(plan.scenario, no_sweeps=True, jobs=1, seed=1, out=tmp_path / "compare")
    simulated = plan.plan.validation
    by_site = (
        result.latencies(weighted=True).query("protocol == 'raft'").groupby("city", observed=True)["latency_ms"].mean()
    )
    assert simulated.mean_ms == pytest.approx((by_site["Ohio"] + 3 * by_site["Dublin"]) / 4)
