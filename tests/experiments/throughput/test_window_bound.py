"""An estimate stays within what the TCP window carries, although queued responses inflate a short probe."""

import pytest
from msgspec.structs import replace

from consensus_bench.experiments.throughput.findings import Findings
from consensus_bench.experiments.throughput.tasks import scorecard_searches
from consensus_bench.measure.execution import measure
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import make_scenario


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize(
    ("sites", "size_kb", "rtt_ms"),
    [
        (["Ohio", "Dublin", "Mumbai"], 20, 77.2),
        (["Virginia", "London", "Singapore"], 32, 74.4),
        (["Oregon", "Virginia", "Frankfurt"], 24, 60.9),
    ],
)
def test_a_leader_sends_one_window_per_round_trip_to_its_nearest_follower(sites, size_kb, rtt_ms):
    setup = prepare(make_scenario({"protocols": ["raft"], "sites": sites, "workload": {"size": 1024 * size_kb}}))
    search = next(each for each in scorecard_searches(setup) if each.variant == "unbatched")
    found = Findings(replace(search, before_sweep=True), measure)
    assert found.capacity.ops == pytest.approx(setup.profile.tcp_window_kb / size_kb * 1000 / rtt_ms, rel=0.03)
