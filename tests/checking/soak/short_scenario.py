"""A small scenario for the tests of the soak's checks."""

from typing import Any

from consensus_bench.scenario.scenario import Scenario, make_scenario

SITES = ["us-east-1", "us-east-2", "ca-central-1", "us-west-1", "us-west-2"]


def scenario(protocol: str, faults: list[str], **options: Any) -> Scenario:
    return make_scenario(
        {
            "protocols": [f"it={protocol}"], "sites": SITES, "client_sites": SITES[2:3], "leader": SITES[0], "seed": 1,
            "duration": 1.5, "warmup": 0.0, "load_rates": "off", "conflict_levels": "off", "workload": {"clients": 2},
            "faults": faults, "options": {"it": {"election_timeout_ms": [200, 300], "retry_ms": 200, **options}},
        }
    )  # fmt: skip
