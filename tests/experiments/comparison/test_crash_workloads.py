"""Where the load decides a downtime, the crash trials of ``compare`` are those of ``failover``."""

import pytest
from small import SITES

from consensus_bench.experiments.comparison.crash_trials import measured_crashes
from consensus_bench.experiments.comparison.leader_crash import crash_config, crash_runs
from consensus_bench.experiments.failover.trial import probed_trials
from consensus_bench.folder.comparison import BY_PROTOCOL, RECOVERIES, SURVIVING_SITES, SURVIVING_TAIL
from consensus_bench.lab.lab import Lab
from consensus_bench.measure.limits import Limit, verdicts
from consensus_bench.measure.metrics.downtime import downtime_of, recovery
from consensus_bench.measure.trial import run_trial
from consensus_bench.scenario.failover import Failover, prepare_failover
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import make_scenario

PRIVATE_KEYS, CRASHED_SITE, HOT_KEY = RECOVERIES
ALONE = {"client_sites": [SITES[0]], "leader": SITES[0]}


def setup_of(protocol, **settings):
    return prepare(make_scenario({"protocols": [protocol], "sites": SITES, "seeds": 1, **settings}))


def runs_of(setup, metric):
    return [run for run in crash_runs(setup) if run.row == metric]


def measured(setup, runs):
    return measured_crashes(Lab().outcomes(runs))


@pytest.mark.parametrize(
    ("protocol", "workload", "trials"),
    [
        ("epaxos", {}, 3),
        ("atlas", "ycsb-a", 3),
        ("epaxos", {"rate": 300, "conflict": 50, "size": 4096}, 3),
        ("raft", "ycsb-a", 0),
        ("mencius", {"rate": 300}, 0),
        ("raft", {"size": 1_000_000}, 3),
    ],
)
def test_a_downtime_that_depends_on_the_load_has_the_workload(protocol, workload, trials):
    setup = setup_of(protocol, workload=workload)
    assert [run.settings.workload for run in runs_of(setup, SURVIVING_SITES)] == [setup.workload] * trials
    assert {run.settings.workload.conflict for run in runs_of(setup, PRIVATE_KEYS)} == {0}


def test_a_trial_without_retries_does_not_wait_for_the_crashed_site():
    [trial, *_] = runs_of(setup_of("epaxos", workload={"rate": 100}), SURVIVING_SITES)
    impact = run_trial(trial).impact
    assert [impact.outages[site].ongoing for site in trial.sites].count(True) == 1
    assert impact.ending.state == "recovered" and impact.duration_s < trial.settings.duration_s / 2


@pytest.mark.parametrize("protocol", ["raft", "epaxos"])
def test_without_a_surviving_site_all_trials_have_the_workload(protocol):
    setup = setup_of(protocol, **ALONE)
    assert [(run.row, run.settings.workload) for run in crash_runs(setup)] == [(CRASHED_SITE, setup.workload)] * 3
    assert crash_config(setup)["clients"] == 10


def test_queued_clients_do_not_time_out_without_a_fault():
    setup = setup_of("raft", **ALONE, profile={"receive_us": 10_000, "send_us": 10_000})
    assert crash_config(setup)["client_timeout_ms"] > 2 * 10 * 60  # ten writes that take 60 ms each


@pytest.mark.parametrize(
    "settings",
    [
        {"options": {"epaxos": {"batch_size": 50, "batch_ms": 5}}},
        pytest.param({"profile": {"fsync_ms": 10}}, marks=pytest.mark.slow),
        pytest.param({"profile": {"receive_us": 2000}}, marks=pytest.mark.slow),
    ],
)
def test_nothing_that_delays_a_write_lets_the_crash_miss_it(settings):
    setup = setup_of("epaxos", sites=["us-east-2:3"], **settings)
    for trial in measured(setup, runs_of(setup, HOT_KEY)):
        assert 900 < trial.detect_ms < 3100 and trial.downtime_ms > 700


@pytest.mark.slow
@pytest.mark.parametrize(
    ("metric", "settings"),
    [
        (SURVIVING_SITES, {"workload": {"clients": 2, "conflict": 60}}),
        (SURVIVING_SITES, {"workload": {"rate": 60, "conflict": 50}}),
        (SURVIVING_SITES, {"workload": {"rate": 19, "conflict": 100}}),
        (CRASHED_SITE, {"workload": {"clients": 3}, "client_timeout_ms": 500, **ALONE}),
    ],
)
def test_each_seed_has_the_downtime_that_failover_measures(metric, settings):
    setup = setup_of("epaxos", **settings)
    compared = [trial.downtime_ms for trial in measured(setup, runs_of(setup, metric))]

    expected = []
    given = Failover.with_implied({"protocols": ["epaxos"], "sites": SITES, "seeds": 3, **settings})
    for trial in probed_trials(prepare_failover(given)):
        cost = run_trial(trial).impact
        times = recovery({site: downtime_of(cost.outages[site]) for site in trial.sites}, cost.fault_sites)
        expected.append(times.other_sites_ms if metric == SURVIVING_SITES else times.crashed_site_ms)
    assert compared == pytest.approx(expected, abs=1)


def test_a_limit_on_the_p95_of_few_trials_is_inconclusive(tmp_path):
    (tmp_path / "summary.csv").write_text(
        "protocol,seed,site,metric,count\nraft,ALL,ALL,execute,900\nepaxos,ALL,ALL,execute,900\n"
    )
    (tmp_path / "scorecard.csv").write_text(f"protocol,{SURVIVING_TAIL}\nraft,1500\nepaxos,\n")
    samples = [f"raft,{seed},{SURVIVING_SITES},1500" for seed in range(20)]
    samples += [f"epaxos,{seed},{SURVIVING_SITES},2500" for seed in range(9)]
    (tmp_path / "scorecard_samples.csv").write_text("\n".join(["protocol,seed,metric,value", *samples]))

    found = verdicts(tmp_path, [Limit("", SURVIVING_TAIL, 2000)], [BY_PROTOCOL])
    assert [each.verdict for each in found] == ["passed", "inconclusive"]
