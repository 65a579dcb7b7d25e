"""The simulated latency and downtime of deployments. Latency must match the closed form."""

import math

import pytest
from msgspec.structs import replace

from consensus_bench.experiments.failover.trial import trials
from consensus_bench.inputs.latency.loading import load_topology
from consensus_bench.lab.lab import Lab
from consensus_bench.measure.trial import run_trial
from consensus_bench.planner.conditions import Conditions
from consensus_bench.planner.results import Validation
from consensus_bench.planner.search import Demand, Deployment, Placement
from consensus_bench.planner.simulations.failures import validate
from consensus_bench.planner.simulations.scenarios import scenario_of
from consensus_bench.planner.simulations.steady_state import steady_state
from consensus_bench.planner.simulations.trials import Loss, simulate_losses
from consensus_bench.scenario.failover import prepare_failover
from consensus_bench.scenario.given import merged


@pytest.fixture(autouse=True)
def _one_trial_per_fault(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("consensus_bench.planner.simulations.trials.TRIALS", 1)
    monkeypatch.setattr("consensus_bench.planner.simulations.trials.ELECTION_TRIALS", 1)


def simulated(placement: Placement, deployment: Deployment, client_timeout_ms: float = 3000) -> Validation:
    demand = placement.demand
    found = validate(Lab(), placement.topology, demand, deployment, Conditions(), 1, client_timeout_ms)
    state = steady_state(Lab(), placement, deployment, jitter="none")
    return replace(found, mean_ms=state.mean_ms("", demand.users))


@pytest.mark.slow
def test_simulated_latency_matches_the_closed_form() -> None:
    demand = Demand(users={"eu-central-1": 3.0, "ap-south-1": 1.0})
    placement = Placement(load_topology("aws-2025"), demand)
    leader_based = placement.evaluate(("raft",), ["us-east-1", "eu-central-1", "eu-west-1"], 0)
    leaderless = placement.evaluate(("epaxos",), ["us-east-1", "eu-central-1", "eu-west-1"], None)
    validation, other = (simulated(placement, each) for each in (leader_based, leaderless))
    assert validation.violated == other.violated == ()
    # EPaxos' two fsyncs are sequential: the command leader syncs before it sends PreAccept.
    assert leaderless.mean_ms + 2 < other.mean_ms == pytest.approx(leaderless.mean_ms + 2, rel=0.03)
    # Raft adds about 1 ms to the closed form, because the leader's fsync overlaps with the follower's.
    assert leader_based.mean_ms < validation.mean_ms == pytest.approx(leader_based.mean_ms, rel=0.03)
    # The election timeout is about 1 to 2 s, and the clients of a crashed replica retry at another one after 3 s.
    assert 1000 < validation.leader_dies_ms < 5000
    assert 1000 < validation.region_dies_ms < 5000


@pytest.mark.slow
def test_simulated_lease_reads_match_the_closed_form() -> None:
    demand = Demand(users={"ap-south-1": 1.0}, reads=1.0, read_by="lease")
    leader_based = Placement(load_topology("aws-2025"), demand).evaluate(
        ("raft",), ["us-east-1", "eu-central-1", "eu-west-1"], 0
    )
    validation = simulated(Placement(load_topology("aws-2025"), demand), leader_based)
    assert validation.mean_ms == pytest.approx(leader_based.mean_ms, rel=0.03)  # replicating the read would add 20 %


def test_lease_reads_at_the_leaders_site_are_a_light_load() -> None:
    topology = load_topology("aws-2025")
    demand = Demand(users={"eu-west-1": 1.0}, reads=1.0, read_by="lease")
    deployment = Placement(topology, demand).evaluate(("raft",), ["eu-west-1", "eu-west-2", "eu-central-1"], 0)
    [[(trial, _), *_]] = simulate_losses(Lab(), topology, [Loss(demand, deployment, Conditions(), ["eu-west-1"])], 3000)
    assert trial.settings.workload.rate == 32


@pytest.mark.slow
def test_only_clients_at_the_crashed_site_wait_for_the_client_timeout() -> None:
    topology, demand = load_topology("aws-2025"), Demand(users={"eu-west-1": 1.0, "eu-west-2": 1.0})
    deployment = Placement(topology, demand).evaluate(("raft",), ["eu-west-1", "eu-west-2", "eu-central-1"], 0)
    short, long = (simulated(Placement(topology, demand), deployment, ms) for ms in (500, 3000))
    assert short.crashed_site_ms["leader"] < 1100
    assert long.crashed_site_ms["leader"] == long.leader_dies_ms == pytest.approx(3000, rel=0.02)
    assert 200 < long.other_sites_ms["leader"] == pytest.approx(short.other_sites_ms["leader"], rel=0.2)
    assert long.other_sites_ms["eu-central-1"] == 0 and "eu-central-1" not in long.crashed_site_ms


@pytest.mark.slow
def test_worst_downtime_covers_every_region() -> None:
    topology, demand = load_topology("aws-2025"), Demand(users={"eu-west-1": 1.0, "ap-south-1": 0.01})
    placement = Placement(topology, demand)
    spread = placement.evaluate(("epaxos",), ["eu-west-1", "us-east-1", "us-west-2"], None)
    spread = replace(spread, lost="us-west-2")
    zoned = placement.evaluate(("raft",), ["eu-west-1", "eu-west-1", "us-east-1"], 2)
    one, other = (simulated(placement, each) for each in (spread, zoned))
    assert one.downtime_ms["us-west-2"] < 1000 < 3000 < one.region_dies_ms == one.downtime_ms["eu-west-1"]
    assert one.worst_region == other.worst_region == "eu-west-1"
    assert other.leader_dies_ms == other.downtime_ms["us-east-1"] < other.region_dies_ms == math.inf
    assert other.mean_ms == pytest.approx(zoned.mean_ms, rel=0.03)


@pytest.mark.slow
def test_the_saved_scenario_fails_over_to_the_next_preferred_leader() -> None:
    topology, demand = load_topology("aws-2025"), Demand(users={"eu-west-1": 1.0})
    replicas = ["eu-west-1", "eu-central-1", "eu-west-2", "eu-west-3", "eu-north-1"]
    deployment = Placement(topology, demand).evaluate(("multi-paxos", "raft"), replicas, 0, 1)
    short = {"seeds": 2, "at": 2, "duration": 7, "workload": {"clients": 1}, "client_timeout_ms": 500}
    for trial in trials(prepare_failover(merged(scenario_of(topology, demand, deployment), short))):
        result = run_trial(trial)
        assert replicas[result.impact.new_leader] == deployment.preferred_leaders[1] == "eu-west-2"
