"""Loading of built-in matrices, user tables and ping output."""

import csv
import math
import re
from pathlib import Path

import pytest
from text_checks import in_order

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.latency.loading import load_topology, topology_names

SHIPPED = Path(__file__).parents[3] / "topologies"


def write(folder: Path, text: str, name: str = "mine.csv") -> str:
    (folder / name).write_text(text, encoding="utf-8")
    return str(folder / name)


def error_message(name_or_path: str) -> str:
    with pytest.raises(ConfigError) as caught:
        load_topology(name_or_path)
    text = str(caught.value)
    assert "\n" not in text
    return text


def test_the_shipped_names() -> None:
    aws = ["aws-2020", "aws-2021", "aws-2025", "aws-2025-net"]
    assert topology_names() == [*aws, "azure-2026", "epaxos-sosp13", "gcp-2019", "paxi-wan"]


@pytest.mark.parametrize("name", topology_names())
def test_built_in_matrix_has_locations_and_provenance(name: str) -> None:
    topology = load_topology(name)
    assert topology.name == name
    assert all(topology.place(site) is not None for site in topology.sites)
    assert all(text and text != "not stated" for text in (topology.source, topology.date, topology.licence))
    assert len(topology.rtt_ms) == len(topology.sites) == len(topology.rtt_ms[0])


@pytest.mark.parametrize("name", ["aws-2025", "aws-2020", "aws-2021", "gcp-2019"])
def test_values_and_directions_match_the_file(name: str) -> None:
    topology = load_topology(name)
    with (SHIPPED / f"{name}.csv").open(encoding="utf-8") as lines:
        for row in csv.DictReader(lines):
            base = float(row.get("rtt_p50_ms") or row["rtt_mean_ms"])
            assert topology.rtt(row["source"], row["destination"]) == base


def test_delays_are_half_of_the_round_trip_in_whole_nanoseconds() -> None:
    aws = load_topology("aws-2025")
    assert aws.rtt("af-south-1", "ap-east-1") == 347.552
    assert aws.one_way_ns("af-south-1", "ap-east-1") == 173_776_000
    aws_2021 = load_topology("aws-2021")
    # The RTT is 205.97 in one direction and 205.968 in the other. The two must not be averaged or rounded.
    assert aws_2021.one_way_ns("ap-southeast-1", "ca-central-1") == 102_985_000
    assert aws_2021.one_way_ns("ca-central-1", "ap-southeast-1") == 102_984_000


def test_delays_between_chosen_sites_put_the_local_round_trip_on_the_diagonal() -> None:
    paper = load_topology("epaxos-sosp13")
    assert paper.delays_ns(["CA", "VA"], local_rtt_ms=0.4) == ((200_000, 42_500_000), (42_500_000, 200_000))
    assert paper.delays_ns()[0][0] == 0


def test_inferred_pairs_of_the_epaxos_paper_are_marked() -> None:
    paper = load_topology("epaxos-sosp13")
    assert set(paper.inferred) == {("VA", "OR"), ("VA", "JP"), ("OR", "EU")}
    assert paper.select(["VA", "CA", "EU"]).inferred == ()
    assert paper.rtt("JP", "EU") == paper.rtt("EU", "JP") == 278


def test_selected_sites_keep_their_order_and_their_locations() -> None:
    selected = load_topology("aws-2025").select(["us-east-1", "eu-west-1", "ap-northeast-1"])
    whole = load_topology("aws-2025")
    assert selected.sites == ("us-east-1", "eu-west-1", "ap-northeast-1")
    assert selected.rtt_ms[2][0] == whole.rtt("ap-northeast-1", "us-east-1")
    tokyo = selected.place("ap-northeast-1")
    assert tokyo is not None
    assert (tokyo.name, tokyo.latitude, tokyo.longitude) == ("Tokyo", 35.69, 139.69)


def test_an_unknown_site_is_rejected_with_the_nearest_match() -> None:
    with pytest.raises(ConfigError) as caught:
        load_topology("aws-2025").select(["us-east-1", "eu-wset-1"])
    assert "'eu-west-1'" in str(caught.value)


def test_a_site_named_twice_or_none_at_all_is_rejected() -> None:
    aws = load_topology("aws-2025")
    with pytest.raises(ConfigError, match=in_order("'us-east-1'", "twice")):
        aws.select(["us-east-1", "us-east-2", "us-east-1"])
    with pytest.raises(ConfigError, match="no site"):
        aws.select([])


def test_an_unknown_topology_is_rejected_with_the_nearest_match() -> None:
    text = error_message("aws-2052")
    assert "'aws-2052'" in text and "'aws-2025'" in text
    assert "source,destination,rtt_ms" in text


def test_spread_holds_every_statistic_of_the_data() -> None:
    assert load_topology("aws-2025").spread("af-south-1", "ap-east-1") == {"p50": 347.552, "p90": 376.122}
    assert load_topology("aws-2021").spread("us-west-1", "eu-west-1") == {
        "min": 135.456, "mean": 135.902, "max": 136.607, "mdev": 0.412,
    }  # fmt: skip
    assert load_topology("epaxos-sosp13").empirical_spread("VA", "CA") is None


def test_empirical_spread_matches_the_ping_statistics() -> None:
    floor, excess, deviation, cap = load_topology("aws-2021").empirical_spread("us-west-1", "eu-west-1") or (0,) * 4
    assert (floor, cap) == (135.456, 136.607)
    assert excess == pytest.approx(135.902 - 135.456)
    assert deviation == 0.412


def test_an_empirical_spread_never_exceeds_what_the_range_allows() -> None:
    # This pair has min 382.854, mean 382.868 and max 382.93. Its reported mdev of 0.752 is impossible in that range.
    floor, _, deviation, cap = load_topology("aws-2020").empirical_spread("af-south-1", "ap-east-1") or (0,) * 4
    assert deviation == pytest.approx(math.sqrt((382.93 - 382.868) * (382.868 - 382.854)))
    assert deviation <= (cap - floor) / 2


def test_empirical_spread_matches_the_quantiles() -> None:
    floor, mean, deviation, cap = load_topology("aws-2025").empirical_spread("af-south-1", "ap-east-1") or (0,) * 4
    assert floor + mean * math.log(2) == pytest.approx(347.552)
    assert floor + mean * math.log(10) == pytest.approx(376.122)
    assert deviation == mean
    assert cap == math.inf


def test_csv_needs_one_direction_and_no_diagonal(tmp_path: Path) -> None:
    mine = load_topology(write(tmp_path, "source,destination,rtt_ms\nhere,there,12.5\nthere,far,80\nfar,here,90.25\n"))
    assert (mine.name, mine.sites) == ("mine", ("here", "there", "far"))
    assert mine.rtt_ms == ((0, 12.5, 90.25), (12.5, 0, 80), (90.25, 80, 0))
    assert mine.place("here") is None
    assert (mine.source, mine.date) == ("file mine.csv", "not stated")


def test_csv_preserves_asymmetric_rtts(tmp_path: Path) -> None:
    mine = load_topology(write(tmp_path, "destination , source,rtt_ms\nb,a,10\na,b,14\na,a,0.2\n"))
    assert mine.rtt("a", "b") == 10
    assert mine.rtt("b", "a") == 14
    assert mine.rtt("a", "a") == 0.2


def test_byte_order_mark_blank_lines_and_crlf_are_accepted(tmp_path: Path) -> None:
    mine = load_topology(write(tmp_path, "\ufeffsource,destination,rtt_ms\r\n\r\na,b,10\r\n"))
    assert mine.rtt("b", "a") == 10


def test_cloud_regions_are_located(tmp_path: Path) -> None:
    mine = load_topology(write(tmp_path, "source,destination,rtt_p50_ms,rtt_p90_ms\nus-east-1,europe-west3,88,95\n"))
    frankfurt = mine.place("europe-west3")
    assert frankfurt is not None
    assert frankfurt.name == "Frankfurt"
    assert mine.base == "p50"


def test_city_names_are_located(tmp_path: Path) -> None:
    mine = load_topology(write(tmp_path, ",N. Virginia,Zürich,West,eu-west-1b\nN. Virginia,,95,20,68\n"))
    assert [place and place.name for place in mine.locations] == [
        "Northern Virginia (Ashburn)", "Zurich", None, "Dublin"
    ]  # fmt: skip


def test_metadata_file_is_loaded(tmp_path: Path) -> None:
    path = write(tmp_path, "source,destination,rtt_ms\nBonn,Wien,13\n")
    write(
        tmp_path, 'date = "2024"\n[places]\nWien = { name = "Wien", latitude = 48.2, longitude = 16.4 }\n', "mine.toml"
    )
    mine = load_topology(path)
    wien = mine.place("Wien")
    assert wien is not None
    assert (mine.date, wien.latitude, mine.place("Bonn")) == ("2024", 48.2, None)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", "is empty"),
        ("source,rtt_ms\na,1\n", "no latency table"),
        ("source,destination,rtt_max_ms\na,b,1\n", ":1: the header has no column 'rtt_ms'"),
        ("source,destination,rtt_ms,rtt_ms\na,b,1,1\n", ":1: 'rtt_ms' and 'rtt_ms'"),
        ("source,destination,rtt_ms\n", "0 sites"),
        ("source,destination,rtt_ms\na,b,fast\n", ":2: 'fast'"),
        ("source,destination,rtt_ms\na,b,\n", "0 sites"),
        ("source,destination,rtt_ms\na,b,1\nb,c,-4\n", ":3: -4 ms"),
        ("source,destination,rtt_ms\na,b,1e999\n", ":2: 1e999 ms"),
        ("source,destination,rtt_ms\na,b,1,5\n", ":2: 4 cells"),
        ('source,destination,rtt_ms\na,"b,1\n', ":2: invalid CSV"),
        ("source,destination,rtt_ms\n,b,1\n", ":2: a site name"),
        ("source,destination,rtt_ms\na,b,1\nb,a,1\na,b,2\n", ":4: a,b is a duplicate"),
    ],
)  # fmt: skip
def test_invalid_table_is_rejected_with_file_and_line(tmp_path: Path, text: str, expected: str) -> None:
    path = write(tmp_path, text)
    message = error_message(path)
    assert message.startswith(path)
    assert expected in message


def test_bytes_that_are_not_text_are_rejected(tmp_path: Path) -> None:
    (tmp_path / "image.csv").write_bytes(b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR")
    assert "UTF-8" in error_message(str(tmp_path / "image.csv"))


def test_broken_metadata_are_rejected(tmp_path: Path) -> None:
    path = write(tmp_path, "source,destination,rtt_ms\na,b,1\n")
    write(tmp_path, 'license = "x"\n', "mine.toml")
    assert "unknown field `license`" in error_message(path)
    write(tmp_path, "date =\n", "mine.toml")
    assert "mine.toml: invalid" in error_message(path)


@pytest.mark.parametrize("name", ["", "\0", "x" * 5000])
def test_invalid_file_names_are_unknown_topologies(name: str) -> None:
    assert error_message(name).startswith(f"topology '{name}'")


def test_a_folder_of_pings(tmp_path: Path) -> None:
    folder = tmp_path / "pings"
    folder.mkdir()
    write(folder, "0.1/0.2/0.9/0.05:tokyo\n10.1/10.5/12.0/0.3:osaka\n", "tokyo.dat")
    write(folder, "10.2/10.6/12.5/0.4:tokyo\n", "osaka.dat")
    write(folder, "not read", "README")
    topology = load_topology(str(folder))
    assert (topology.name, topology.sites, topology.base) == ("pings", ("osaka", "tokyo"), "mean")
    assert topology.rtt("tokyo", "osaka") == 10.5
    assert topology.rtt("osaka", "tokyo") == 10.6
    assert topology.rtt("osaka", "osaka") == 0
    assert topology.spread("tokyo", "tokyo") == {"min": 0.1, "mean": 0.2, "max": 0.9, "mdev": 0.05}


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("10.2/10.6/12.5:tokyo", "osaka.dat:2: '10.2/10.6/12.5:tokyo' is not min/avg/max/mdev:REGION"),
        ("10.2/x/12.5/0.3:tokyo", "osaka.dat:2: 'x'"),
        ("10.2/10.6/12.5/0.4:tokio", "osaka.dat:2:.*'tokio'.*'tokyo'"),
    ],
)
def test_a_broken_ping_file_is_rejected(tmp_path: Path, line: str, expected: str) -> None:
    write(tmp_path, "0.1/0.2/0.3/0.1:tokyo\n", "tokyo.dat")
    write(tmp_path, f"0.1/0.2/0.3/0.1:osaka\n{line}\n", "osaka.dat")
    assert re.search(expected, error_message(str(tmp_path)))


def test_a_ping_that_is_missing_in_one_direction_is_rejected(tmp_path: Path) -> None:
    write(tmp_path, "1/1/1/0:kyoto\n2/2/2/0:osaka\n", "tokyo.dat")
    write(tmp_path, "1/1/1/0:tokyo\n3/3/3/0:osaka\n", "kyoto.dat")
    write(tmp_path, "3/3/3/0:kyoto\n", "osaka.dat")
    topology = load_topology(str(tmp_path))
    with pytest.raises(ConfigError, match=in_order("RTT", "from osaka", "tokyo")):
        topology.select(topology.sites)


def ping(host: str, numbers: str | None) -> str:
    """Return Linux ping output. If ``numbers`` is None, the host did not reply."""
    received = f"64 bytes from {host}: icmp_seq=20 ttl=50 time=10.4 ms\n" if numbers else ""
    result = f"rtt min/avg/max/mdev = {numbers} ms\n" if numbers else "\n"
    sent = "20 packets transmitted, 20 received, 0% packet loss, time 19028ms"
    return f"PING {host} (10.0.0.1) 56(84) bytes of data.\n{received}\n--- {host} ping statistics ---\n{sent}\n{result}"


def test_a_folder_with_the_output_of_ping(tmp_path: Path) -> None:
    folder = tmp_path / "pings"
    folder.mkdir()
    write(folder, ping("osaka", "10.1/10.5/12.0/0.3") + ping("nara", None), "tokyo.txt")
    write(folder, ping("vm.tokyo.example.com", "10.2/10.6/12.5/0.4"), "osaka.txt")
    topology = load_topology(str(folder))
    assert (topology.rtt("tokyo", "osaka"), topology.rtt("osaka", "tokyo")) == (10.5, 10.6)
    assert topology.spread("osaka", "tokyo") == {"min": 10.2, "mean": 10.6, "max": 12.5, "mdev": 0.4}
    assert "SOURCE.txt" in error_message(str(folder / "osaka.txt"))


@pytest.mark.parametrize(
    "output",
    [
        "PING {0} (10.0.0.1): 56 data bytes\n\n--- {0} ping statistics ---\n3 packets transmitted, 3 packets received\n"
        "round-trip min/avg/max = 10/11/14 ms\n",
        "\nPinging {0} [10.0.0.1] with 32 bytes of data:\nReply from 10.0.0.1: bytes=32 time=10ms TTL=50\n\n"
        "Ping statistics for 10.0.0.1:\n    Packets: Sent = 4, Received = 4, Lost = 0 (0% loss),\n"
        "Approximate round trip times in milli-seconds:\n    Minimum = 10ms, Maximum = 14ms, Average = 11ms\n",
        "\nPing wird ausgeführt für {0} [10.0.0.1] mit 32 Bytes Daten:\n"
        "Antwort von 10.0.0.1: Bytes=32 Zeit=10ms TTL=50\n\n"
        "Ping-Statistik für 10.0.0.1:\nCa. Zeitangaben in Millisek.:\n"
        "    Minimum = 10ms, Maximum = 14ms, Mittelwert = 11ms\n",
    ],
    ids=["Alpine", "Windows", "Windows in German"],
)
def test_ping_output_of_other_systems(tmp_path: Path, output: str) -> None:
    places = ("osaka", "tokyo", "nara")
    for here in places:
        write(
            tmp_path, "".join(output.format(f"{there}.example.com") for there in places if there != here), f"{here}.txt"
        )
    topology = load_topology(str(tmp_path))
    assert {topology.rtt(a, b) for a in places for b in places if a != b} == {11}
    assert topology.spread("osaka", "tokyo") == {"min": 10, "mean": 11, "max": 14}


def test_a_destination_needs_no_file(tmp_path: Path) -> None:
    write(tmp_path, ping("osaka", "10.1/10.5/12.0/0.3") + ping("lima", "150/151/152/0.3"), "tokyo.log")
    write(tmp_path, "tokyo : xmt/rcv/%loss = 9/9/0%, min/avg/max = 10.2/10.6/12.5\n"
        "lima  : xmt/rcv/%loss = 9/9/0%, min/avg/max = 159/160/161\n", "osaka.log")  # fmt: skip
    topology = load_topology(str(tmp_path))
    topology = topology.select(topology.sites)
    assert (topology.rtt("tokyo", "osaka"), topology.rtt("osaka", "tokyo")) == (10.5, 10.6)
    assert (topology.rtt("lima", "tokyo"), topology.rtt("osaka", "lima")) == (151, 160)


def test_fping_per_probe_and_mtr_per_hop_output(tmp_path: Path) -> None:
    write(tmp_path, "eu-west-1 : 10 12 - 14\nlima : - - - -\n", "us-east-1.txt")
    write(tmp_path, "Start: 2026-05-01T10:00:00+0000\nHOST: here      Loss%   Snt   Last   Avg  Best  Wrst StDev\n"
        "  1.|-- 10.0.0.1   0.0%    10    0.3   0.4   0.3   0.6   0.1\n"
        "  2.|-- us-east-1  0.0%    10   13.1  13.2  13.0  13.9   0.3\n", "eu-west-1.txt")  # fmt: skip
    topology = load_topology(str(tmp_path))
    assert topology.sites == ("eu-west-1", "us-east-1")
    assert topology.spread("us-east-1", "eu-west-1") == {"min": 10, "mean": 12, "max": 14, "mdev": 1.633}
    assert topology.spread("eu-west-1", "us-east-1") == {"min": 13, "mean": 13.2, "max": 13.9, "mdev": 0.3}
    assert "SOURCE.txt" in error_message(str(tmp_path / "us-east-1.txt"))


def test_hosts_that_match_no_file_are_rejected(tmp_path: Path) -> None:
    write(tmp_path, ping("10.0.0.2", "10.1/10.5/12.0/0.3"), "tokyo.txt")
    write(tmp_path, ping("10.0.0.1", "10.2/10.6/12.5/0.4"), "osaka.txt")
    assert "10.0.0.1.txt" in error_message(str(tmp_path))


def test_a_folder_without_pings_is_rejected(tmp_path: Path) -> None:
    assert "REGION.dat" in error_message(str(tmp_path))


@pytest.mark.parametrize("group", ["eu-*", "EU*", "eu", "eu-", "eu-????-?"])
def test_a_group_of_regions_gets_the_list_of_its_sites(group: str) -> None:
    topology = load_topology("aws-2025")
    with pytest.raises(ConfigError) as refused:
        topology.find(group)
    listed = str(refused.value).rpartition(": ")[2].split(",")
    assert {"eu-west-1", "eu-west-2"} <= {*listed} <= {site for site in topology.sites if site.startswith("eu-")}


def test_a_pattern_without_a_match_suggests_no_other_topology() -> None:
    with pytest.raises(ConfigError, match="europe-west1"):
        load_topology("gcp-2019").find("eu-*")


@pytest.mark.parametrize(
    ("titles", "cells", "spread"),
    [
        ("stddev_ms", "3", (0, 76, 3, math.inf)),
        ("stddev_ms,min_ms", "3,70", (70, 6, 3, math.inf)),
        ("stddev_ms,max_ms", "3,90", (0, 76, 3, 90)),
        ("min_ms,max_ms", "70,90", None),
    ],
)
def test_a_mean_needs_only_a_deviation_for_its_distribution(titles, cells, spread, tmp_path: Path) -> None:
    topology = load_topology(write(tmp_path, f"src,dst,avg_ms,{titles}\nams,nyc,76,{cells}\n"))
    assert topology.empirical_spread("ams", "nyc") == spread
