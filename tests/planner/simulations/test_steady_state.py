"""The search's closed forms against the simulator, for every read mode and role, and the verdicts on limits."""

import pytest

from consensus_bench.inputs.latency.loading import load_topology
from consensus_bench.lab.lab import Lab
from consensus_bench.measure.limits import Limit
from consensus_bench.planner.search import Demand, Placement
from consensus_bench.planner.simulations.role_effects import role_effects
from consensus_bench.planner.simulations.steady_state import closed_form_verdicts, simulated_verdicts, steady_state

AWS = load_topology("aws-2025")
VIRGINIA, OHIO, MONTREAL, SYDNEY, DUBLIN = "us-east-1", "us-east-2", "ca-central-1", "ap-southeast-2", "eu-west-1"
USERS = dict.fromkeys([VIRGINIA, MONTREAL, SYDNEY], 1.0)
REPLICAS = [VIRGINIA, DUBLIN, MONTREAL, SYDNEY]
"""The witness completes the leader's quorum, and has clients that must go elsewhere. The last is the learner."""
CASES = [
    *((protocol, mode, "nearest", False) for protocol in ("raft", "multi-paxos") for mode in ("log", "index", "lease")),
    ("multi-paxos", "quorum", "nearest", False),
    ("multi-paxos", "local", "direct", False),
    ("multi-paxos", "index", "direct", False),
    ("raft", "lease", "direct", True),
    ("raft", "local", "leader", False),
    ("epaxos", "local", "nearest", False),
    ("epaxos", "index", "nearest", False),
]


@pytest.mark.parametrize(
    ("protocol", "mode", "route", "at_follower"),
    [("raft", "local", "nearest", False), *(pytest.param(*case, marks=pytest.mark.slow) for case in CASES)],
)
def test_simulation_equals_the_search_under_the_zero_profile(protocol, mode, route, at_follower):
    placement = Placement(AWS, Demand(users=USERS, reads=0.5, read_by=mode, route=route, follower_reads=at_follower))
    if protocol == "epaxos":
        deployment = placement.evaluate((protocol,), REPLICAS[:3], None)
    else:
        deployment = placement.evaluate((protocol,), REPLICAS, 0, 1, 1)
    light = {"workload": {"rate": 3}, "duration": 22}
    state = steady_state(Lab(), placement, deployment, profile="zero", jitter="none", **light)
    assert state.violated == ()
    for kind in ("read", "write"):
        simulated = {site: kinds[kind].p50_ms for site, kinds in state.sites.items()}
        assert simulated == pytest.approx(placement.by_site_ms(deployment, kind), abs=0.01), kind


def test_overhead_can_exceed_a_limit_that_the_closed_form_meets(monkeypatch):
    monkeypatch.setattr("consensus_bench.planner.simulations.steady_state._MAX_OPERATIONS", 400)
    placement = Placement(AWS, Demand(users={VIRGINIA: 1.0}, reads=0.5, read_by="lease"))
    deployment = placement.evaluate(("raft",), [VIRGINIA, OHIO, MONTREAL], 0)
    limits = [
        Limit("", "write_p50_ms", deployment.write_ms + 0.1),
        Limit("raft", "read_p99_ms", 5),
        Limit("", "write_p999_ms", 500),
        Limit("epaxos", "p50_ms", 0),
    ]
    assert [each.verdict for each in closed_form_verdicts(placement, deployment, limits)] == ["passed"] * 3
    verdicts, violated = simulated_verdicts(Lab(), placement, deployment, limits)
    assert ([each.verdict for each in verdicts], violated) == (["exceeded", "passed", "inconclusive"], [])


@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["raft", "multi-paxos"])
def test_a_learner_trades_read_traffic_for_write_traffic(protocol):
    def gigabytes(reads, mode):
        placement = Placement(AWS, Demand(users={SYDNEY: 1.0}, reads=reads, read_by=mode))
        deployment = placement.evaluate((protocol,), [VIRGINIA, OHIO, MONTREAL, SYDNEY], 0, 1, 1)
        return {
            (each.change, each.role): each.traffic.total_gb
            for each in role_effects(Lab(), placement, deployment, 10_000)
        }

    # A million values are 10 GB. Writes reach the leader in one or two hops, and then each other replica.
    written = gigabytes(0.0, "log")
    assert written["none", ""] == pytest.approx(40, rel=0.05)
    assert written["full voter", "witness"] == pytest.approx(40, rel=0.05)
    assert written["removed", "witness"] == pytest.approx(30, rel=0.05)
    for mode, with_learner in (("local", 0), ("lease", 0.1)):
        read = gigabytes(1.0, mode)
        assert read["none", ""] == pytest.approx(with_learner, abs=0.2)
        assert read["removed", "learner"] >= 10
