"""Profiles with a measured disk, profiles that differ per replica, and the versions of profile files."""

import json
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from consensus_bench.cli.options import changes_from_flags
from consensus_bench.contract import ConfigError
from consensus_bench.scenario.given import merged
from consensus_bench.scenario.profile_tables import parse_profile, profile_flags
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.scenario import Scenario, make_scenario
from consensus_bench.scenario.scenario_file import load_scenario, scenario_toml
from consensus_bench.simulation.profiles import Profile, find_profile
from consensus_bench.simulation.world import World

FIO_SUMMARY = """wal: (groupid=0, jobs=1): err= 0: pid=7: Mon Jan  6 09:00:00 2025
    clat percentiles (usec):
     | 50.00th=[    9], 99.00th=[   20]
  fsync/fdatasync/sync_file_range:
    sync (usec): min=600, max=21000, avg=1500.00, stdev=1200.00
"""
FIO_PERCENTILES = """    sync percentiles (msec):
     |  1.00th=[    1], 50.00th=[    2],
     | 99.90th=[   22]
  cpu          : usr=0.1%
"""
FIO_SYNC = {"min": 6e5, "max": 2.1e7, "mean": 1.5e6, "stddev": 1.2e6, "percentile": {"50.000000": 2e6}}
FIO_JSON = json.dumps({"fio version": "fio-3.36", "jobs": [{"sync": {"lat_ns": FIO_SYNC}}]})
BUCKETS = {0.001: 0, 0.002: 0, 0.004: 7000, 0.008: 9900, 0.016: 9990, 0.512: 9990, 1.024: 10_000, "+Inf": 10_000}
HISTOGRAM = "".join(
    f'etcd_disk_wal_fsync_duration_seconds_bucket{{pod="{pod}",le="{bound}"}} {count}\n'
    for pod in "ab"
    for bound, count in BUCKETS.items()
)


def read(tmp_path: Path, text: str) -> Profile:
    (tmp_path / "machine.txt").write_text(text)
    return find_profile(parse_profile(tmp_path / "machine.txt"))


def world_of(scenario: Scenario) -> World:
    return World(plan(prepare(scenario))[0].settings)


def with_flags(data: dict[str, Any], *settings: str) -> Scenario:
    return make_scenario(merged(data, changes_from_flags({"settings": settings})))


@pytest.mark.parametrize("given", [{"p50": 3, "p99": 12, "p999": 150, "max": 900}, "50:3, 99:12, p99.9=150 max=900"])
def test_fsync_times_follow_their_percentiles(given: Any) -> None:
    world = world_of(make_scenario({"profile": {"fsync_percentiles_ms": given}}))
    times = np.array([world.machines[0].disk.sample() for _ in range(300_000)]) / 1e6
    assert [(times > ms + 1e-6).mean() for ms in (3, 12, 150, 900)] == pytest.approx([0.5, 0.01, 0.001, 0], rel=0.15)
    assert world.profile.fsync_ms == pytest.approx(times.mean(), rel=0.02)


def test_fio_output_sets_the_fsync_time(tmp_path: Path) -> None:
    summary = read(tmp_path, FIO_SUMMARY)
    assert (summary.fsync_ms, summary.fsync_cv, summary.tcp_window_kb) == (1.5, 0.8, 3370)
    full = read(tmp_path, FIO_SUMMARY + FIO_PERCENTILES)
    assert {*full.fsync_percentiles_ms} >= {(0, 0.6), (1, 1), (50, 2), (99.9, 22), (100, 22)}
    from_json = read(tmp_path, FIO_JSON)
    assert {*from_json.fsync_percentiles_ms} >= {(0, 0.6), (50, 2), (100, 21)}
    assert [full.fsync_ms, from_json.fsync_ms] == pytest.approx([1.5, 1.5], rel=0.05)


def test_a_histogram_keeps_its_rare_stalls(tmp_path: Path) -> None:
    other = 'etcd_snap_fsync_duration_seconds_bucket{le="+Inf"} 5\n'
    points = read(tmp_path, HISTOGRAM + other).fsync_percentiles_ms
    assert points and points[:4] == ((0, 2), (70, 4), (99, 8), (99.9, 16))
    assert [ms for _, ms in points[4:]] == [512, 1024]
    assert points[4][0] == pytest.approx(99.9)


@pytest.mark.parametrize(
    "text",
    [FIO_SUMMARY * 2, FIO_SUMMARY[:120], FIO_JSON[:-9], HISTOGRAM.replace("9900", "1"), HISTOGRAM.replace("+Inf", "x")],
)
def test_a_damaged_measurement_is_refused(tmp_path: Path, text: str) -> None:
    with pytest.raises(ConfigError, match=r"machine\.txt: "):
        read(tmp_path, text)


@pytest.mark.parametrize(
    "profile",
    [{"fsync_percentiles_ms": bad} for bad in (3, "p50", "p50=4 p99=3", "p101=1", "p50=0", "p50=nan", "50=1 median=1")]
    + [{"fsync_percentiles_ms": "p50=3", "fsync_ms": 3}]
    + [{"sites": bad} for bad in (3, {"Oregon": 3}, {"Oregon": {"name": "x"}}, {"Oregon": {"send_us": -1}})]
    + [{"sites": {site: {"send_us": 1}}} for site in ("Atlantis", "London", "")],
)
def test_bad_percentiles_and_sites_are_refused(profile: Any) -> None:
    with pytest.raises(ConfigError, match="profile"):
        prepare(make_scenario({"profile": profile}))


def test_replicas_have_the_costs_of_their_site(tmp_path: Path) -> None:
    (tmp_path / "fio.txt").write_text(FIO_SUMMARY)
    sites = {"us-east-1b": {"send_us": 3}, "Virginia": {"send_us": 2}, "Oregon": "t2-small"}
    data = {"sites": ["us-east-1:2", "Oregon", "Dublin", "Tokyo"], "profile": {"fsync_percentiles_ms": "p50=7"}}
    data["profile"]["sites"] = sites
    scenario = with_flags(data, f"profile.sites.Dublin={tmp_path / 'fio.txt'}", "profile.sites.Oregon.receive_us=30")
    world = world_of(scenario)
    costs = [(machine.send_ns, machine.receive_ns, machine.disk.sample() == 7e6) for machine in world.machines]
    assert costs == [
        (2000, 6500, True),
        (3000, 6500, True),
        (1000, 30_000, False),
        (6500, 6500, False),
        (6500, 6500, True),
    ]
    assert world.profile.scaled(2).at("us-east-1b") == world.profile.at("us-east-1b").scaled(2)

    (tmp_path / "fio.txt").unlink()
    (tmp_path / "saved.toml").write_text(scenario_toml(scenario.identity()))
    assert load_scenario(tmp_path / "saved.toml").profile == scenario.profile
    assert with_flags({}, *profile_flags(scenario.profile)[1::2]).profile == scenario.profile


def test_the_later_description_of_a_disk_wins() -> None:
    measured = find_profile(with_flags({"profile": {"fsync_ms": 2}}, "profile.fsync_percentiles_ms=p50=7").profile)
    assert measured.fsync_ms == 7
    plain = find_profile(with_flags({"profile": measured}, "profile.fsync_ms=2").profile)
    assert (plain.fsync_ms, bool(plain.fsync_percentiles_ms)) == (2, False)


@pytest.mark.parametrize(
    ("text", "current"),
    [("", True), ("version = 1", False), ("version = 2", True), ("batch_us = 0", True)]
    + [("version = 3\n[profile]", False), ("version = 4\n[profile]", True)],
)
def test_a_profile_file_of_an_earlier_release_keeps_its_costs(tmp_path: Path, text: str, current: bool) -> None:
    profile = read(tmp_path, f"{text}\nfsync_ms = 8")
    assert (profile.fsync_ms, profile.execute_us > 0, profile.tcp_window_kb > 0) == (8, current, current)


@pytest.mark.parametrize("version", [2, 3, 4])
@pytest.mark.parametrize(
    "profile", ["", 'profile = "sosp13-large"', "profile.fsync_ms = 3", 'profile.name = "m5-large"']
)
def test_a_scenario_of_an_earlier_release_keeps_its_machines(tmp_path: Path, version: int, profile: str) -> None:
    (tmp_path / "old.toml").write_text(f'version = {version}\nworkload = "ycsb-c"\n{profile}')
    scenario = load_scenario(tmp_path / "old.toml")
    costs = find_profile(scenario.profile)
    assert bool(costs.tcp_window_kb or costs.batch_us) == scenario.workload.preloaded == (version == 4)
    assert version == 4 or costs.execute_us == (7.3 if "sosp13" in profile else 0)
    (tmp_path / "saved.toml").write_text(scenario_toml(scenario.identity()))
    assert load_scenario(tmp_path / "saved.toml") == scenario


def test_a_profile_file_of_a_later_release_is_refused(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="version = 5"):
        read(tmp_path, "version = 5\nfsync_ms = 8")
