"""The liveness limit does not blame a protocol for the time that a client spends on dead replicas."""

import pytest

from consensus_bench.checking.soak.run import run_scenario
from consensus_bench.scenario.scenario import make_scenario

DEAD = ["asia-northeast2", "us-west2", "us-east1"]
"""The client's next three replicas. The last is the leader."""
ALIVE = ["asia-southeast1", "southamerica-east1", "europe-west1", "europe-north1"]


def verdict(resubmit, election_timeout_ms=1000):
    options = {"resubmit_requests": resubmit, "election_timeout_ms": [election_timeout_ms, 2 * election_timeout_ms]}
    scenario = {
        "topology": "gcp-2019",
        "sites": DEAD + ALIVE,
        "client_sites": ALIVE[:1],
        "leader": DEAD[-1],
        "protocols": ["raft"],
        "options": {"raft": options},
        "workload": {"clients": 1},
        "seeds": [1],
        "load_rates": "off",
        "conflict_levels": "off",
        "warmup": 0.0,
        "duration": 1.5,
        "client_timeout_ms": 7000.0,
        "faults": [f"crash:{','.join(DEAD)}@1"],
    }
    return run_scenario(make_scenario(scenario))


def test_a_lost_request_may_take_four_client_timeouts():
    found = verdict(resubmit=False)
    assert (found.property, found.longest_wait_ms) == ("", pytest.approx(4 * 7000, abs=1500))


@pytest.mark.parametrize(("resubmit", "election_timeout_ms"), [(True, 21_000), (False, 49_000)])
def test_a_late_election_still_exceeds_the_limit(resubmit, election_timeout_ms):
    assert verdict(resubmit, election_timeout_ms).property == "liveness"
