"""Parsing of site lists: cities, zones and invalid names."""

from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st
from text_checks import in_order

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.latency.loading import load_topology
from consensus_bench.topology.deployment import abbreviate_zones, matching_sites, one_zone_each, resolve_sites

AWS = load_topology("aws-2025")


@pytest.mark.parametrize(
    ("replicas", "expected"),
    [
        ("us-east-1:2,eu-west-1:2,ap-south-1", "us-east-1a,us-east-1b,eu-west-1a,eu-west-1b,ap-south-1"),
        ("us-east-1*3", "us-east-1a,us-east-1b,us-east-1c"),
        ("us-east-1,us-west-2,us-east-1", "us-east-1a,us-west-2,us-east-1b"),
        ("us-east-1b,us-east-1:2", "us-east-1b,us-east-1a,us-east-1c"),
        ("Frankfurt:2,São Paulo,sao paulo", "eu-central-1a,eu-central-1b,sa-east-1a,sa-east-1b"),
        ("N. Virginia,Ohio,oregon,US-West-1", "us-east-1,us-east-2,us-west-2,us-west-1"),
    ],
)
def test_replica_names_are_unique(replicas: str, expected: str) -> None:
    names, _ = resolve_sites(AWS, replicas.split(","))
    assert ",".join(names) == expected
    assert resolve_sites(AWS, names) == (names, ())  # resolving is idempotent


@pytest.mark.parametrize(
    ("clients", "expected"),
    [
        ("us-east-1,eu-west-1,Tokyo", "us-east-1b,eu-west-1,ap-northeast-1"),
        ("us-east-1:3", "us-east-1b,us-east-1c,us-east-1a"),
    ],
)
def test_clients_prefer_zones_with_a_replica(clients: str, expected: str) -> None:
    _, names = resolve_sites(AWS, ["us-east-1b", "us-east-1c", "eu-west-1"], clients.split(","))
    assert ",".join(names) == expected


@pytest.mark.slow
@given(st.lists(st.tuples(st.sampled_from(AWS.sites), st.integers(1, 4)), min_size=1, max_size=6))
def test_abbreviated_zones_resolve_to_the_same_sites(wanted: list[tuple[str, int]]) -> None:
    names, _ = resolve_sites(AWS, [f"{region}:{count}" for region, count in wanted])
    assert len(names) == len(set(names)) == sum(count for _, count in wanted)
    assert resolve_sites(AWS, abbreviate_zones(names))[0] == names


def test_only_cloud_zones_are_abbreviated() -> None:
    assert abbreviate_zones(["us-east-1a", "us-east-1b", "us-west-2a"]) == ["us-east-1:2", "us-west-2a"]
    assert abbreviate_zones(["node-a", "node-b"]) == ["node-a", "node-b"]


def test_zones_inherit_the_rtts_of_their_region() -> None:
    chosen = load_topology("aws-2025", zone_rtt_ms=0.7).select(
        ["us-east-1a", "us-east-1b", "eu-west-1"], ["ap-south-1"]
    )
    assert chosen.rtt("us-east-1a", "us-east-1b") == chosen.rtt("us-east-1b", "us-east-1a") == 0.7
    for zone in ("us-east-1a", "us-east-1b"):
        assert chosen.place(zone) == AWS.place("us-east-1")
        for other in ("eu-west-1", "ap-south-1"):
            assert chosen.rtt(zone, other) == AWS.rtt("us-east-1", other)
            assert chosen.rtt(other, zone) == AWS.rtt(other, "us-east-1")
    assert chosen.inferred == (("us-east-1a", "us-east-1b"),)
    assert "0.7 ms" in chosen.note
    assert one_zone_each(chosen).sites == ("us-east-1a", "eu-west-1", "ap-south-1")


def test_zones_that_were_measured_keep_their_round_trips(tmp_path: Path) -> None:
    file = tmp_path / "zones.csv"
    file.write_text("from,to,ms\nus-east-1a,us-east-1b,0.9\nus-east-1a,eu-west-1,68\nus-east-1b,eu-west-1,69\n")
    mine = load_topology(str(file))
    names, _ = resolve_sites(mine, ["us-east-1:2", "Dublin"])
    assert names == mine.sites
    assert mine.select(names).rtt("us-east-1a", "us-east-1b") == 0.9
    assert one_zone_each(mine).sites == mine.sites
    with pytest.raises(ConfigError, match=r"site 'us-east-1a':.*zones \(2\)"):
        resolve_sites(mine, ["us-east-1:3"])


def test_a_name_matches_a_site_or_a_whole_region() -> None:
    sites = ("us-east-1a", "us-east-1b", "eu-west-1")
    chosen = AWS.select(sites)
    assert matching_sites(chosen, "us-east-1b", sites) == ("us-east-1b",)
    assert matching_sites(chosen, "us-east-1", sites) == matching_sites(chosen, "Ashburn", sites) == sites[:2]
    assert matching_sites(chosen, "leader", sites) == matching_sites(chosen, "any 2", sites) == ()


@pytest.mark.parametrize(
    ("site", "message"),
    [
        ("eu-wset-1", "'eu-west-1'?"),
        ("Frankfrut", "'Frankfurt'?"),
        ("Virgina", "'Virginia'?"),
        ("Northern", "us-east-1 or us-west-1"),
        ("us-east-1:0", "1 to 26"),
        ("us-east-1:27", "1 to 26"),
    ],
)
def test_invalid_site_is_rejected_with_a_hint(site: str, message: str) -> None:
    with pytest.raises(ConfigError) as caught:
        resolve_sites(AWS, ["us-east-2", site])
    assert message in str(caught.value)


def test_a_zone_that_is_named_twice_is_rejected() -> None:
    with pytest.raises(ConfigError, match=in_order("'us-east-1a'", "twice")):
        resolve_sites(AWS, ["us-east-1a", "us-east-1a"])


def test_compound_site_name_matches_each_part(tmp_path: Path) -> None:
    (tmp_path / "mine.csv").write_text(
        ';Frankfurt (eu-central-1);Tokio (ap-northeast-1);"Lima, Peru"\n'
        "Frankfurt (eu-central-1);;225,5;201\nTokio (ap-northeast-1);225,5;;180,1\nLima, Peru;201;180,1;\n"
    )
    topology = load_topology(str(tmp_path / "mine.csv"))
    frankfurt, tokyo, lima = topology.sites
    assert resolve_sites(topology, ["eu-central-1", "Tokyo", "lima"]) == ((frankfurt, tokyo, lima), ())
    assert resolve_sites(topology, ["Frankfurt", "Tokio"])[0] == (frankfurt, tokyo)
    zones, _ = resolve_sites(topology, ["Frankfurt:2", "Lima"])
    assert topology.select(zones).rtt(zones[1], lima) == 201
    assert [topology.label(site) for site in topology.sites] == [frankfurt, tokyo, lima]
    with pytest.raises(ConfigError, match=in_order("'Frankfrt'", "'Frankfurt'")):
        resolve_sites(topology, ["Frankfrt"])
