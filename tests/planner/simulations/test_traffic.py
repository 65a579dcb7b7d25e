"""Cross-region traffic per write, and its cost."""

from functools import cache
from pathlib import Path

import pytest

from consensus_bench.contract import ConfigError
from consensus_bench.contract.values import FRAME_BYTES
from consensus_bench.inputs.latency.loading import load_topology
from consensus_bench.inputs.latency.prices import Prices, load_prices
from consensus_bench.lab.lab import Lab
from consensus_bench.planner.results import Traffic
from consensus_bench.planner.search import Demand, Placement
from consensus_bench.planner.simulations.traffic import traffic_of
from consensus_bench.simulation.hot_path import RESPONSE_BYTES
from consensus_bench.topology.closed_forms import Route

AWS = load_topology("aws-2025")
REGIONS = ["eu-central-1", "us-east-1", "eu-west-1"]


def traffic(
    users: dict[str, float],
    regions: list[str] = REGIONS,
    size: int = 100,
    protocol: str = "raft",
    route: Route = "nearest",
) -> Traffic:
    demand = Demand(users=users, route=route)
    leader = None if protocol == "epaxos" else 0
    deployment = Placement(load_topology("aws-2025"), demand).evaluate((protocol,), regions, leader)
    (found,) = traffic_of(Lab(), load_topology("aws-2025"), demand, deployment, size)
    return found


@cache
def from_site(site: str) -> Traffic:
    return traffic({site: 1.0})


def test_every_copy_of_a_value_is_counted() -> None:
    """The leader sends two copies. A request from Mumbai adds two: to Dublin, and from there to the leader."""
    for site, copies in (("eu-central-1", 2), ("ap-south-1", 4)):
        small, large = from_site(site).total_gb, traffic({site: 1.0}, size=1100).total_gb
        assert large - small == pytest.approx(copies, rel=0.01)


def test_distant_clients_add_their_request_and_response() -> None:
    near, far = from_site("eu-central-1"), from_site("ap-south-1")
    request_bytes = FRAME_BYTES + 33 + 100  # headers, command, and the value
    assert far.gigabytes["ap-south-1", "eu-west-1"] == pytest.approx(request_bytes / 1000, rel=0.01)
    assert far.gigabytes["eu-west-1", "ap-south-1"] == pytest.approx(RESPONSE_BYTES / 1000, rel=0.01)
    direct = traffic({"ap-south-1": 1.0}, route="direct")
    assert direct.gigabytes["eu-central-1", "ap-south-1"] == pytest.approx(RESPONSE_BYTES / 1000, rel=0.01)
    relayed = far.gigabytes["eu-central-1", "eu-west-1"] - direct.gigabytes["eu-central-1", "eu-west-1"]
    assert relayed == pytest.approx(RESPONSE_BYTES / 1000, rel=0.01)
    assert not any("ap-south-1" in regions for regions in near.gigabytes)


@pytest.mark.slow
def test_sites_are_weighted_by_their_share() -> None:
    near, far = from_site("eu-central-1").total_gb, from_site("ap-south-1").total_gb
    both = traffic({"eu-central-1": 3.0, "ap-south-1": 1.0}).total_gb
    assert both == pytest.approx(0.75 * near + 0.25 * far, rel=0.01)


def test_cross_zone_traffic_has_its_own_price() -> None:
    small, large = (traffic({"us-east-1": 1.0}, ["sa-east-1"] * 3, size) for size in (100, 1100))
    assert large.cross_zone_gb - small.cross_zone_gb == pytest.approx(2, rel=0.01)
    assert large.total_gb - small.total_gb == pytest.approx(1, rel=0.01)
    assert Traffic("raft", (), {("sa-east-1", "sa-east-1"): 10}).cost_usd(load_prices(AWS)) == pytest.approx(0.2)


def test_missing_prices_are_named_and_the_rest_is_added_up() -> None:
    flows, prices = Traffic("raft", (), {("a", "b"): 2, ("b", "a"): 3, ("a", "a"): 5}), Prices("", {("a", "*"): 0.5})
    assert flows.unpriced(prices) == [("a", "a"), ("b", "a")]
    assert (flows.known_cost_usd(prices), flows.cost_usd(prices)) == (1, None)


def test_traffic_is_priced_by_source_region(tmp_path: Path) -> None:
    prices = load_prices(AWS)
    assert "2022" in prices.source
    assert (prices.price("us-east-1", "us-east-2"), prices.price("us-east-1", "eu-west-1")) == (0.01, 0.02)
    flows = {("us-east-1", "eu-west-1"): 10.0, ("sa-east-1", "us-east-1"): 1.0}
    assert Traffic("raft", (), flows).cost_usd(prices) == pytest.approx(0.2 + 0.138)
    assert Traffic("raft", (), {("mars", "us-east-1"): 1.0}).cost_usd(prices) is None
    (file := tmp_path / "own.csv").write_text(
        "source,destination,usd_per_gb\nFrankfurt,*,3\nfrankfurt,São Paulo,1\n*,*,0.5\n"
    )
    custom = load_prices(AWS, file)
    assert [custom.price(*pair) for pair in (("eu-central-1", "us-east-1"), ("eu-central-1", "sa-east-1"))] == [3, 1]
    assert custom.price("us-east-1", "eu-central-1") == 0.5
    for text, message in (
        ("a,b\n", "source,destination"),
        (file.read_text() + "x,*,dear", ":5: expected"),
        ("source,destination,usd_per_gb\nmars,*,3\n", "none of its sources is in topology aws-2025"),
    ):
        file.write_text(text)
        with pytest.raises(ConfigError, match=message):
            load_prices(AWS, file)
