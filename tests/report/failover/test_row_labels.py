"""Each row of ``failover`` equals what ``latencies()`` gives for the sites that its label names."""

from math import isnan, nan

import pandas as pd
import pytest
from fault_rows import details, scores_of, trials_of

import consensus_bench
from consensus_bench.report.common.outcomes.impact import LOST_CLIENTS, NEAREST, beside_worst_site
from consensus_bench.report.failover.results import FailoverResults
from consensus_bench.report.failover.summary import detail_topics, fault_topic
from consensus_bench.report.topics.downtime import further_rows
from consensus_bench.report.topics.fault_latency import latency_rows
from consensus_bench.reruns.crashes import failover_scene
from consensus_bench.reruns.stored_run import StoredTrials

SHARES = {"us-east-1": 1, "us-east-2": 1, "us-west-2": 3}
VIRGINIA, OHIO, OREGON = SHARES
DURATION_S = 10
BROKEN_LINK = f"partition:{VIRGINIA}|{OREGON}@2"
GROUPS = {
    "crash:leader@2": {"": [OHIO, OREGON], "fault_site_": [VIRGINIA], "mean_": [*SHARES], "average_": [*SHARES]},
    f"crash-site:{VIRGINIA}@2": {"": [OHIO, OREGON], "average_": [OHIO, OREGON]},
    BROKEN_LINK: {
        "": [OREGON], "remaining_sites_": [VIRGINIA, OHIO], "mean_": [*SHARES], "average_": [*SHARES],
        "delayed_": [*SHARES],
    },
    f"slow-link:{OREGON}@2,delay=0.6s": {
        "": [OREGON], "remaining_sites_": [VIRGINIA, OHIO], "mean_": [*SHARES], "average_": [*SHARES],
        "delayed_": [*SHARES], "fault_site_": [OREGON], "other_sites_": [VIRGINIA, OHIO],
    },
}  # fmt: skip
"""The sites that count in the columns of ``scores`` with each prefix."""


def trial(fault, folder, protocol):
    return consensus_bench.failover(
        protocols=[protocol], sites=[*SHARES], client_sites=[f"{site}={share}" for site, share in SHARES.items()],
        leader=VIRGINIA, faults=[fault], rate=100, runs=1, duration=DURATION_S, settle=0, client_timeout=2000, jobs=1,
        out=folder,
    )  # fmt: skip


def mean_by_shares(rows, column):
    means = rows.groupby("site")[column].mean()
    return sum(SHARES[site] * mean for site, mean in means.items()) / sum(SHARES[site] for site in means.index)


def recomputed(key, rows, deadline_ms=1000):
    issued_s = rows["since_fault_s"] - rows["latency_ms"] / 1000
    is_after = rows["since_fault_s"] >= 0
    if key == "average_downtime_p50_ms":  # each site's outage, or the time for which its late requests stand
        sent = rows.assign(issued_s=issued_s).sort_values("issued_s")
        stands_ms = -1000 * sent.groupby("site")["issued_s"].diff(-1)
        late_ms = stands_ms.where(sent["latency_ms"] > deadline_ms).groupby(sent["site"]).sum()
        down_ms = {site: max(late_ms[site], recomputed("downtime", own)) for site, own in rows.groupby("site")}
        return sum(SHARES[site] * ms for site, ms in down_ms.items()) / sum(map(SHARES.get, down_ms))
    if "downtime" in key:  # the longest time in which a site waits, and gets no response
        previous_s = rows.groupby("site")["since_fault_s"].shift()
        oldest_s = issued_s[::-1].groupby(rows["site"]).cummin()
        gaps_ms = 1000 * (rows["since_fault_s"] - previous_s.clip(lower=oldest_s))[is_after]
        gaps_ms = gaps_ms.groupby(rows["site"]).max()
        later_ms = rows[issued_s > 5].groupby("site")["latency_ms"].median()  # a slower site is not down
        return gaps_ms.where(gaps_ms > later_ms.clip(lower=100), 0).max()
    if key == "longest_wait_p50_ms":
        return rows.loc[is_after, "latency_ms"].max()
    if key == "delayed_ops_share":
        return mean_by_shares(rows.assign(late=rows["latency_ms"] > 1000)[issued_s.between(0, 0.25)], "late")
    when = key.partition("mean_")[2]
    is_second_half = issued_s >= DURATION_S - rows["time_s"]
    return mean_by_shares(rows[{"before_ms": ~is_after, "after_ms": is_second_half}[when]], "latency_ms")


@pytest.mark.slow
@pytest.mark.parametrize("spec", GROUPS)
def test_each_row_counts_the_sites_of_its_label(spec, tmp_path):
    result = trial(spec, tmp_path, "raft-etcd")
    operations = result.latencies(weighted=True).astype({"site": str}).sort_values("since_fault_s")
    scores = result.scores.iloc[0].dropna().filter(regex="(?<!total_)downtime_p50|longest_wait|delayed_ops|mean_")
    prefixes = {key: max(filter(key.startswith, GROUPS[spec]), key=len) for key in scores.index}
    deadline_ms = 2000 if "slow-link" in spec else 1000  # a longer path may take up to the client timeout
    for key, prefix in prefixes.items():
        own = operations[operations["site"].isin(GROUPS[spec][prefix])]
        assert scores[key] == pytest.approx(recomputed(key, own, deadline_ms), rel=0.01), key
    assert {*prefixes.values()} == {*GROUPS[spec]}


@pytest.mark.slow
def test_a_broken_link_gets_only_measured_causes(tmp_path):
    run = FailoverResults(trial(BROKEN_LINK, tmp_path, "raft").folder)
    saved_ms = run.failover.set_index("site").loc[OREGON, "retry_wait_ms"]
    assert details(fault_topic(run, run.faults[0]).rows[1]) == {"timeout_ms": {"raft": pytest.approx(saved_ms)}}

    [panel] = failover_scene(StoredTrials(run.folder, None), "raft", None).panels
    assert panel.summary.startswith("No response in Oregon") and ". " not in panel.summary


def three_sites(**columns):
    times = {"downtime_ms": [6000, 5000, 900], "unavailable_ms": 1, "before_ms": 1, "after_ms": 1}
    whole = {"protocol": "p", "seed": 1, "end_state": "recovered"}
    return pd.DataFrame({"site": [*"abc"], "delayed_share": [1, 0.5, 0], **whole, **times, **columns})


def scores_in(trials, shares):
    return {key: own["p"] for key, own in scores_of(trials, manifest={"shares": shares}).items() if own}


@pytest.mark.parametrize(("nearest", "others"), [("xyz", [["b", "c"]]), ("xxz", [["c"]]), ("xxx", [])])
def test_the_other_sites_use_another_replica(nearest, others):
    groups = beside_worst_site(three_sites(**{NEAREST: [*nearest]}), [*"abc"])
    assert [[*rows["site"]] for rows in groups.values()] == others


@pytest.mark.parametrize("columns", [{}, {"crashed": False}])
def test_the_delayed_share_is_weighted_by_users_with_or_without_a_faulty_site(columns):
    scores = scores_in(three_sites(**columns), {"c": 8})
    assert (scores["delayed_ops_share"], scores["delayed_share"]) == (0.15, 0.5)


def test_the_mean_afterwards_does_not_skip_the_site_that_each_trial_hits():
    afterwards = enumerate(([nan, 3, 3], [3, nan, 3], [3, 3, nan]))
    trials = pd.concat(
        [three_sites(seed=seed, after_ms=ms, after_ops=ms) for seed, ms in afterwards], ignore_index=True
    )
    scores = scores_in(trials, {})
    assert scores["mean_before_ms"] == 1 and isnan(scores["mean_after_ms"])


def test_the_mean_afterwards_comes_from_the_trials_that_wait_for_a_copy():
    waiting = [three_sites(seed=seed, after_ms=3, after_ops=3, catch_up_ms=9000) for seed in range(3)]
    leaving = [three_sites(seed=seed, after_ms=nan, after_ops=nan, catch_up_ms=nan) for seed in range(3, 10)]
    trials = pd.concat([*waiting, *leaving], ignore_index=True).assign(copies=1)
    assert scores_in(trials, {})["mean_after_ms"] == 3


def test_each_trial_counts_the_clients_that_survive_it():
    first = three_sites(seed=1, crashed=[True, False, False], after_ms=[nan, 20, 30])
    second = three_sites(seed=2, crashed=[False, True, False], after_ms=[10, nan, 50])
    trials = pd.concat([first, second], ignore_index=True)
    trials[LOST_CLIENTS] = trials["crashed"]
    scores = scores_in(trials, {"c": 2})
    assert scores["mean_after_ms"] == pytest.approx((20 + 2 * 30 + 10 + 2 * 50) / 6)
    assert "fault_site_downtime_p50_ms" not in scores


@pytest.mark.parametrize(("lost", "prefix"), [(True, "surviving users, "), (False, "")])
def test_the_latency_says_if_it_omits_lost_users(lost, prefix):
    trials = three_sites(crashed=[True, False, False], before_ms=[10, 100, 100], after_ms=200)
    trials[LOST_CLIENTS] = trials["crashed"] & lost
    [row] = latency_rows(trials_of(trials))
    assert (row.label, row.cells["p"][0].value) == (f"{prefix}latency before → after", 100 if lost else 70)


def test_the_longest_wait_names_its_sites():
    trials = three_sites(crashed=[True, False, False], longest_wait_ms=[9000, 7000, 1000])
    [row] = (row for row in further_rows(trials_of(trials)) if row.measures[0].key == "longest_wait_p50_ms")
    assert (row.label, row.cells["p"][0].value) == ("surviving sites, longest wait", 7000)


def site_crashes(faults, folder, **settings):
    settings |= {"sites": [*SHARES], "leader": VIRGINIA, "rate": 15, "runs": 1, "jobs": 1}
    return consensus_bench.failover(protocols=["raft"], faults=faults, **settings, out=folder)


@pytest.mark.slow
@pytest.mark.xslow
def test_a_site_crash_has_one_answer_however_it_is_written(tmp_path):
    faults = [f"crash-site:{VIRGINIA}", "crash-site:leader", f"crash-site:{VIRGINIA},connections=close"]
    result = site_crashes(faults, tmp_path)
    assert result.scores["fault_site_downtime_p50_ms"].isna().all()
    assert result.scores["mean_before_ms"].nunique() == 1
    assert result.scores["mean_after_ms"].notna().all()
    assert result.downtimes()["fault_site_ms"].isna().all()

    run = FailoverResults(result.folder)
    for fault in run.faults:
        assert [row.label for row in fault_topic(run, fault).by_site] == ["Ohio", "Oregon"]
        [leader] = detail_topics(run, fault)["New leaders"].rows
        assert leader.details[0].cells["raft"][1].value == pytest.approx(
            result.scores.loc[fault, "mean_after_ms"].item()
        )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "background", "surviving"),
    [
        ("crash-site:all", [], []),
        ("crash-site:all@2+1", [], [*SHARES]),
        ("crash-site:leader@2", [f"crash:{OREGON}@6+0.2"], [OHIO, OREGON]),
    ],
)
def test_whose_clients_survive(fault, background, surviving, tmp_path):
    run = FailoverResults(site_crashes([fault], tmp_path, background=background).folder)
    assert run.surviving_sites(run.faults[0]) == surviving
    assert ("No client survives." in fault_topic(run, run.faults[0]).notes) == (not surviving)
