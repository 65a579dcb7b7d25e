"""Reordering sites, client sites or protocols, or moving the leader between equal zones, changes no result.

A replica's random streams follow its number, so results may differ by the noise of seeds. A narrow range of election
timeouts keeps that noise far below the client timeout, which a client pays if it enters at a crashed replica.
"""

import pytest
from blank_figures import skip_reports
from checking_helpers import slow_except

import consensus_bench
from consensus_bench.report.compare.lag import falling_behind
from consensus_bench.report.comparison_folder import load

A, B, C = (f"us-east-1{zone}" for zone in "abc")
ZONES = {"sites": [A, B, C], "leader": A, "client_sites": ["Oregon=3", "Dublin"], "protocols": ["raft", "epaxos"]}
REGIONS = ZONES | {"sites": ["Frankfurt", "Zurich", "Virginia"], "leader": "Zurich"}
CHANGES = ("sites", "client_sites", "protocols", "leader")
QUICK = {"clients": 1, "conflict": 0, "runs": 1, "jobs": 1, "election_timeout": "200,250", "heartbeat": 50}
CRASH = QUICK | {"faults": ["crash:leader@0.5"], "client_timeout": 1000, "warmup": 0.25, "duration": 2}
NOISE = 0.15
"""One operation more or less, of a dozen. A client timeout doubles the mean."""


@pytest.fixture
def both(tmp_path, monkeypatch):
    """Returns the results of a command before and after a change."""
    skip_reports(monkeypatch)

    def call(command, change, settings):
        changed = settings | {change: C if change == "leader" else settings[change][::-1]}
        return command(**settings, out=tmp_path / "given"), command(**changed, out=tmp_path / "changed")

    return call


def assert_alike(first, second):
    assert len(first) and first.to_dict() == pytest.approx(second.to_dict(), rel=NOISE)


def site_means(result):
    rows = result.latencies()
    return rows.groupby(["protocol", "site"], observed=True)["latency_ms"].mean()


@pytest.mark.parametrize("change", slow_except(CHANGES, "sites"))
def test_a_comparison_and_its_latencies(both, change):
    results = both(consensus_bench.compare, change, ZONES | CRASH | {"no_sweeps": True})
    pooled = [each.summary.query("seed == 'ALL' and metric == 'execute'") for each in results]
    assert_alike(*(rows.query("site == 'ALL'").set_index("protocol")["sites_mean_ms"] for rows in pooled))
    assert_alike(*map(site_means, results))


@pytest.mark.xslow
@pytest.mark.parametrize("change", slow_except(CHANGES, "leader"))
def test_a_failover_run(both, change):
    results = both(consensus_bench.failover, change, ZONES | QUICK | {"client_timeout": 1000})
    assert_alike(*(each.failover.set_index(["protocol", "site"])["longest_wait_ms"] for each in results))


@pytest.mark.parametrize("change", slow_except(CHANGES, "sites"))
def test_a_study(both, change):
    results = both(consensus_bench.study, change, ZONES | CRASH | {"vary": {"size": [16]}})
    assert_alike(*(each.scores["execute_mean_ms"] for each in results))


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("change", ["sites", "client_sites"])
@pytest.mark.parametrize("chance", [{"leader": "none"}, {"faults": ["slow-link:follower@0,delay=20ms"]}], ids=str)
def test_chance_has_the_same_outcomes(both, change, chance):
    """A seed may draw another replica, but each of its results is that of some seed in the other order."""
    settings = {"protocols": ["raft"], "runs": 12, "election_timeout": "500,1500", "warmup": 3, "duration": 4}
    settings |= {"client_sites": ["Frankfurt=3", "Virginia"]}
    results = both(consensus_bench.compare, change, REGIONS | QUICK | settings | chance | {"no_sweeps": True})
    selection = "seed != 'ALL' and site == 'ALL' and metric == 'execute'"
    given, changed = (each.summary.query(selection)["sites_mean_ms"] for each in results)
    assert given.max() > 1.2 * given.min()
    for ours, theirs in ((given, changed), (changed, given)):
        assert all((theirs / ms - 1).abs().min() < 0.02 for ms in ours)


@pytest.mark.parametrize("change", slow_except(["candidates", "users", "protocols"], "candidates"))
def test_a_plan(both, change, tmp_path):
    """The users at u are as near to a as to b. A detour through the one that does not lead would cost 20 ms."""
    matrix = tmp_path / "tie.csv"
    matrix.write_text("site,a,b,c,u\na,0,20,50,10\nb,20,0,40,10\nc,50,40,0,45\nu,10,10,45,0\n")
    settings = {"topology": matrix, "users": ["u=3", "c"], "candidates": [*"abc"], "protocols": ["raft", "multi-paxos"]}
    for result in both(consensus_bench.plan, change, settings | {"replicas": 3, "no_proof": True, "jobs": 1}):
        assert (result.best.leader, result.best.mean_ms) == ("b", pytest.approx((3 * 30 + 60) / 4))


@pytest.mark.slow
def test_a_drawn_target_is_not_reported_as_that_of_every_seed(tmp_path, monkeypatch):
    skip_reports(monkeypatch)
    settings = {"sites": ["us-east-1", "us-west-2", "eu-west-1"], "protocols": ["raft"], "no_sweeps": True}
    settings |= {"faults": ["partition:follower@2"], "duration": 8, "warmup": 1, "runs": 4, "clients": 2}
    consensus_bench.compare(**settings, jobs=1, out=tmp_path)
    run = load(tmp_path)
    assert "eu-west-1 or us-west-2" in run.scorecard["cause"][0]
    assert "seed" in falling_behind(run)[0]
