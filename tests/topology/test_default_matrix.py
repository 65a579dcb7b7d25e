"""The default matrix against its source and against independent pings, and the names of its regions."""

from itertools import combinations, permutations
from pathlib import Path
from statistics import median

import pytest

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.latency.loading import load_topology
from consensus_bench.scenario.shared_settings import DEFAULT_TOPOLOGY
from consensus_bench.topology.deployment import resolve_sites
from consensus_bench.topology.geography import fibre_floor_ms

DEFAULT = load_topology(DEFAULT_TOPOLOGY)
MONITOR = load_topology("aws-2025")
PINGS = load_topology("aws-2020")
README = Path(__file__).parents[2] / "topologies/README.md"


def test_every_statistic_loses_the_median_of_the_diagonal():
    overhead_ms = round(median(MONITOR.rtt(site, site) for site in MONITOR.sites), 1)
    for a, b in permutations(MONITOR.sites, 2):
        assert DEFAULT.spread(a, b) == {name: round(ms - overhead_ms, 3) for name, ms in MONITOR.spread(a, b).items()}
        assert DEFAULT.rtt(a, b) > fibre_floor_ms(DEFAULT.place(a), DEFAULT.place(b))
    assert {DEFAULT.rtt(site, site) for site in DEFAULT.sites} == {0}


def errors_percent(topology, low_ms, high_ms):
    def rtt_ms(matrix, a, b):
        return (matrix.rtt(a, b) + matrix.rtt(b, a)) / 2

    pairs = [pair for pair in combinations(PINGS.sites, 2) if low_ms <= rtt_ms(PINGS, *pair) < high_ms]
    return [100 * (rtt_ms(topology, *pair) / rtt_ms(PINGS, *pair) - 1) for pair in pairs]


@pytest.mark.parametrize("band_ms", [(0, 20), (20, 40), (40, 100), (100, 1000)])
def test_the_error_against_pings_is_small_and_as_published(band_ms):
    errors = errors_percent(DEFAULT, *band_ms)
    assert abs(median(errors)) < 5
    assert median(map(abs, errors)) < 10

    uncorrected = median(errors_percent(MONITOR, *band_ms))
    extremes = f"{min(errors):+.0f} to {max(errors):+.0f}"
    row = f"| {len(errors)} | {median(errors):+.1f} % | {extremes} % | {uncorrected:+.1f} % |"
    assert row in README.read_text(encoding="utf-8")


@pytest.mark.parametrize(
    ("name", "sites"),
    [
        ("Ireland", "eu-west-1"),
        ("ireland:2", "eu-west-1a eu-west-1b"),
        ("Europe (Spain)", "eu-south-2"),
        ("Thailand", "ap-southeast-7"),
        ("Malaysia", "ap-southeast-5"),
        ("UAE", "me-central-1"),
        ("Canada (Central)", "ca-central-1"),
        ("Canada West", "ca-west-1"),
        ("Mexico", "mx-central-1"),
        ("US East (N. Virginia)", "us-east-1"),
        ("South America (São Paulo)", "sa-east-1"),
    ],
)
def test_a_region_has_its_providers_name(name, sites):
    assert resolve_sites(DEFAULT, [name]) == (tuple(sites.split()), ())


@pytest.mark.parametrize("name", ["Europe", "Central", "US East", "America", "Europe (Tokyo)", "()"])
def test_a_name_that_is_not_one_regions_is_refused(name):
    with pytest.raises(ConfigError):
        DEFAULT.find(name)
