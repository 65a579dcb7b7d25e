"""An outage of some groups shows in the longest wait, although the other groups keep responding."""

import math

import pytest

from consensus_bench.experiments.comparison.leader_crash import crash_runs
from consensus_bench.experiments.failover.tables import rows_of_trial
from consensus_bench.experiments.failover.trial import trials
from consensus_bench.experiments.throughput.plan import Search
from consensus_bench.experiments.throughput.tasks import scorecard_searches
from consensus_bench.folder.failover import FAILOVER
from consensus_bench.measure.trial import run_trial
from consensus_bench.scenario.failover import prepare_failover
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import make_scenario

OTHER_SITES = ("us-west-2", "eu-west-1", "ap-northeast-1", "ap-southeast-1")


def rows_of(protocol="raft+groups", **keys):
    """The rows of ``failover.csv`` by site, for one trial."""
    data = {"protocols": [protocol], "seeds": 1, "at": 1.5, "duration": 7, "leader": "us-east-1", **keys}
    [trial] = trials(prepare_failover(make_data(data)))
    result = run_trial(trial)
    rows = [dict(zip(FAILOVER, row, strict=True)) for row in rows_of_trial(trial, result.impact)]
    return {row["site"]: row | {"duration_s": result.impact.duration_s} for row in rows}


def make_data(data):
    return {"options": {"*": {"groups": data.pop("groups")}}, **data} if "groups" in data else data


def test_idle_groups_show_their_outage():
    rows = rows_of(groups=10, workload={"rate": 0.5})
    for site in OTHER_SITES:
        row = rows[site]
        assert (row["unavailable_ms"], row["downtime_ms"], row["elect_ms"]) == (None, None, None)
        assert 900 < row["last_leader_ms"] < row["longest_wait_ms"] < row["last_leader_ms"] + 600
    assert rows["ALL"]["leader_changes"] == 2


@pytest.mark.slow
def test_giving_up_neither_hides_the_outage_of_a_group_nor_makes_it_endless():
    keys = {"groups": 2, "workload": {"rate": 100}, "client_timeout": 600, "duration": 6}
    giving_up = rows_of(retries=0, **keys)
    retrying = rows_of(**keys)
    for site in OTHER_SITES:
        assert giving_up[site]["failed"] > 0
        assert giving_up[site]["longest_wait_ms"] == pytest.approx(retrying[site]["longest_wait_ms"], rel=0.1)


def test_local_reads_alone_wait_for_no_group():
    options = {"raft+groups": {"groups": 5, "reads": "local"}}
    rows = rows_of(options=options, workload={"rate": 10, "reads": 1, "swaps": 0}, duration=4)
    assert max(rows[site]["longest_wait_ms"] for site in OTHER_SITES) < 1


@pytest.mark.slow
@pytest.mark.xslow
def test_only_the_affected_groups_share_of_operations_is_delayed():
    rows = rows_of(groups=10, workload={"rate": 1000}, duration=5.5)
    assert sum(rows[site]["delayed_share"] for site in OTHER_SITES) / 4 == pytest.approx(0.2, abs=0.08)


@pytest.mark.slow
def test_groups_without_a_majority_never_recover():
    fault = {"kind": "crash", "target": "us-east-1,us-west-2"}
    options = {"raft+groups": {"groups": 5, "group_size": 3}}
    row = rows_of(options=options, faults=[fault], workload={"rate": 1}, duration=5)["ap-southeast-1"]
    assert row["longest_wait_ms"] == math.inf
    assert row["last_leader_ms"] in (None, math.inf)


def test_a_group_that_keeps_its_leader_but_loses_its_majority_never_recovers():
    options = {"raft+groups": {"groups": 3, "group_size": 3, "leaders": "one-site"}}
    fault = {"kind": "crash", "target": "us-west-2,eu-west-1"}
    row = rows_of(options=options, faults=[fault], workload={"rate": 0.01}, duration=4)["us-east-1"]
    assert row["longest_wait_ms"] == math.inf


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, 2, 3])
def test_a_trial_ends_early_only_when_every_group_has_recovered(seed):
    keys = {"groups": 15, "workload": {"rate": 20}, "duration": 9, "seeds": [seed], "client_timeout_ms": 800}
    early, full = rows_of(settle=0.1, **keys), rows_of(**keys)
    assert early["ALL"]["duration_s"] < 8
    for site in OTHER_SITES:
        for column in ("longest_wait_ms", "last_leader_ms"):
            assert early[site][column] == full[site][column]


@pytest.mark.slow
@pytest.mark.parametrize("settle", [0, 1.5])
def test_one_group_has_the_downtime_of_the_plain_protocol(settle):
    keys = {"workload": {"rate": 30}, "settle": settle}
    plain, grouped = rows_of("raft", **keys), rows_of(groups=1, **keys)
    assert [row | {"protocol": ""} for row in grouped.values()] == [row | {"protocol": ""} for row in plain.values()]
    assert plain["eu-west-1"]["downtime_ms"] > 900


@pytest.mark.parametrize(("groups", "probes"), [(1, 75), (25, 75), (75, 25), (5000, 9)])
def test_the_scorecard_probes_groups_as_often_as_their_cost_allows(groups, probes):
    runs = crash_runs(prepare(make_scenario({"protocols": ["raft+groups"], "groups": groups})))
    assert sum(run.row != "failover_crashed_site_ms" for run in runs) == probes


def test_slowed_machines_keep_the_heartbeats_share_of_the_load():
    setup = prepare(make_scenario({"protocols": ["raft+groups"]}))
    settings = Search(setup, setup.entries[0], 1, "unbatched").settings(20_000, slowdown=12)
    assert settings.options["heartbeat_ms"] == 1200


@pytest.mark.parametrize(("given", "delay_ms"), [({}, 25), ({"batch_size": 10}, 0), ({"groups": 1}, 0)])
def test_the_best_options_of_groups_include_a_batch_timeout(given, delay_ms):
    setup = prepare(make_scenario({"protocols": ["raft+groups"], "options": {"*": given}}))
    delays = {search.variant: search.option("batch_ms", 0) for search in scorecard_searches(setup)}
    assert delays == {"unbatched": 0, "batched": 0, "forwarded": delay_ms, "tuned": delay_ms}
