"""Profiles from files, flags and studies; replica counts and sizes; options without effect."""

import tomllib
from pathlib import Path
from typing import Any

import pytest

from consensus_bench.cli.options import changes_from_flags
from consensus_bench.contract import ConfigError
from consensus_bench.files.toml import to_toml
from consensus_bench.scenario.entries import ineffective_options
from consensus_bench.scenario.given import merged
from consensus_bench.scenario.profile_tables import COST_KEYS, profile_flags
from consensus_bench.scenario.resolve import Setup, prepare
from consensus_bench.scenario.scenario import Scenario, make_scenario
from consensus_bench.scenario.scenario_file import load_scenario, scenario_toml
from consensus_bench.scenario.study_grid import combinations, parse_vary, setups
from consensus_bench.simulation.profiles import find_profile


def from_flags(*settings: str, profile: str | None = None, **file: Any) -> Scenario:
    return make_scenario(merged(file, changes_from_flags({"profile": profile, "settings": settings})))


def varied(vary: dict[str, str], **data: Any) -> list[Setup]:
    return [setup for _, setup in setups(data, combinations(parse_vary(vary), []))]


@pytest.mark.parametrize("header", ["", "[profile]\n"])
def test_a_saved_scenario_and_its_command_need_no_profile_file(tmp_path: Path, header: str) -> None:
    file, saved = tmp_path / "rack.toml", tmp_path / "saved.toml"
    file.write_text(f'{header}base = "t2-small"\nfsync_ms = 8\nsend_us = 3\n')
    scenario = from_flags("profile.send_us=4", profile=str(file))
    profile = prepare(scenario).profile
    assert (profile.name, profile.receive_us, profile.fsync_ms, profile.send_us) == ("rack.toml", 25, 8, 4)
    saved.write_text(scenario_toml(scenario.identity()))
    file.unlink()
    assert load_scenario(saved) == scenario
    assert from_flags(*profile_flags(profile)[1::2]) == scenario


def test_a_shipped_profile_is_saved_resolved_and_read_as_its_name() -> None:
    data = tomllib.loads(scenario_toml(Scenario(profile="zero").identity()))
    assert data["profile"] == {"name": "zero", **dict.fromkeys(COST_KEYS, 0)}
    assert make_scenario(data).profile == "zero"
    assert make_scenario(merged(data, {"profile": "t2-small"})).profile == "t2-small"
    changed = make_scenario(merged(data, {"profile": {"fsync_ms": "5"}})).profile
    assert profile_flags(changed) == ["--profile", "zero", "--set", "profile.fsync_ms=5"]


def test_a_profile_file_is_found_beside_its_scenario(tmp_path: Path) -> None:
    (tmp_path / "rack.toml").write_text("fsync_ms = 8")
    (tmp_path / "s.toml").write_text('version = 2\nprofile = "rack.toml"')
    assert find_profile(load_scenario(tmp_path / "s.toml").profile).fsync_ms == 8


@pytest.mark.parametrize(("name", "receive_us"), [("m5-large", 25), ("sosp13-large", 2.97), ("zero", 0)])
def test_a_scenario_from_an_old_release_keeps_its_machine_costs(tmp_path: Path, name: str, receive_us: float) -> None:
    (tmp_path / "old.toml").write_text(to_toml(Scenario(profile=name).identity()))
    profile = find_profile(load_scenario(tmp_path / "old.toml").profile)
    assert profile.receive_us == receive_us
    assert profile.byte_ns == profile.dependency_us == profile.conflict_us == profile.backlog_ms == 0


@pytest.mark.parametrize(
    "profile",
    [5, [], "missing.toml", {"fsync": 1}, {"base": 3}, {"base": "nothing"}]
    + [{"fsync_ms": value} for value in (-1, "nan", "inf", "fast", True, [1], 1e30, 1e-30)],
)
def test_bad_profiles_are_refused(profile: Any) -> None:
    with pytest.raises(ConfigError, match=r"profile|missing\.toml"):
        make_scenario({"profile": profile})


def test_varied_and_fixed_costs_combine_in_any_order() -> None:
    found = varied({"profile.fsync_ms": "2,6", "profile": "zero,t2-small"}, profile={"send_us": 9})
    costs = [(s.profile.fsync_ms, s.profile.receive_us, s.profile.send_us) for s in found]
    assert costs == [(2, 0, 9), (2, 25, 9), (6, 0, 9), (6, 25, 9)]


@pytest.mark.parametrize(("sites", "regions"), [([], 9), (["us-east-1:5"], 1), (["Frankfurt", "Tokyo"], 2)])
def test_replica_counts(sites: list[str], regions: int) -> None:
    found = varied({"replicas": "3,5,7,9"}, sites=sites)
    assert [len(setup.sites) for setup in found] == [3, 5, 7, 9]
    assert len({site.rstrip("abcdefghi") for site in found[-1].sites}) == regions


def test_sizes_take_units() -> None:
    assert parse_vary({"size": "16,1KB,64 kib,1.5MB"}) == {"size": (16, 1024, 65_536, 1_572_864)}
    assert changes_from_flags({"size": "2KB"}) == {"workload": {"size": 2048}}
    for vary in ({"size": "1KB,1024"}, {"size": "big"}, {"replicas": "2"}, {"replicas": "3.5"}):
        with pytest.raises(ConfigError, match=next(iter(vary))):
            varied(vary)


@pytest.mark.parametrize(
    ("settings", "named"),
    [
        (["pre_vote=false"], ["epaxos"]),
        (["batch_ms=2", "epaxos.batch_size=9"], ["raft"]),
        (["multi-paxos.window=9"], ["multi-paxos"]),
        (["batch_ms=2", "batch_size=9"], []),
        (["raft.periodic_quorum_check=true", "raft.check_quorum=false"], ["raft"]),
        (["raft.clock_drift_bound=0.1", "epaxos.toq_slack_ms=1"], ["raft", "epaxos"]),
        (["raft.clock_drift_bound=0.1", "raft.reads=lease", "epaxos.toq_slack_ms=4"], []),
    ],
)
def test_an_option_without_effect_names_the_protocol(settings: list[str], named: list[str]) -> None:
    scenario = from_flags(*settings, protocols=["raft", "epaxos"])
    warnings = " ".join(ineffective_options(scenario, prepare(scenario).entries))
    assert [name for name in ("multi-paxos", "raft", "epaxos") if name in warnings] == named
