"""The default profile's costs of sending and receiving. Setting one changes no other, but stored files keep theirs."""

from pathlib import Path

import pytest

from consensus_bench.cli.options import changes_from_flags
from consensus_bench.files.toml import to_toml
from consensus_bench.folder.manifest_file import write_manifest
from consensus_bench.folder.saved_settings import changed_defaults, differences
from consensus_bench.scenario.given import merged
from consensus_bench.scenario.profile_tables import profile_flags, resolved
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.scenario.scenario_file import load_scenario, read_toml, scenario_toml
from consensus_bench.scenario.study_grid import combinations, parse_vary, setups
from consensus_bench.simulation.world import World

EVEN = (6.5, 6.5)
FORMER = (12.5, 0.5)
TOKYO = "ap-northeast-1"
FIO = """wal: (groupid=0, jobs=1): err= 0: pid=7: Mon Jan  6 09:00:00 2025
  fsync/fdatasync/sync_file_range:
    sync (usec): min=600, max=21000, avg=1500.00, stdev=1200.00
"""


@pytest.fixture(autouse=True)
def _in_folder_with_profiles(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("fio.txt").write_text(FIO)
    Path("disk.toml").write_text("version = 3\nfsync_ms = 8")
    Path("fast.toml").write_text("version = 3\nreceive_us = 4")
    Path("both.toml").write_text("version = 3\nreceive_us = 5\nsend_us = 3")
    Path("new.toml").write_text("receive_us = 4")


def costs(setup):
    """The costs of receiving and of sending in Tokyo."""
    profile = setup.profile.at(TOKYO)
    return profile.receive_us, profile.send_us


def with_flags(data, *settings):
    return make_scenario(merged(data, changes_from_flags({"settings": settings})))


def written(**data):
    Path("scenario.toml").write_text(to_toml(data))
    return Path("scenario.toml")


def studied(data):
    vary = parse_vary(data.pop("vary", {}))
    return [costs(setup) for _, setup in setups(data, combinations(vary, data.pop("points", [])))]


def leader_us_per_write(profile, **options):
    quiet = {"check_quorum": False, "heartbeat_ms": 5000, "election_timeout_ms": [20_000, 40_000], "retry_ms": 5000}
    scenario = {
        "protocols": ["multi-paxos"], "sites": ["us-east-1:5"], "leader": "us-east-1a", "route": "leader", "seeds": 1,
        "client_sites": ["us-east-1a"], "workload": {"clients": 1}, "warmup": 0, "duration": 0.15, "profile": profile,
        "options": {"*": quiet | options}, "load_rates": "off", "conflict_levels": "off",
    }  # fmt: skip
    world = World(plan(prepare(make_scenario(scenario)))[0].settings)
    world.run()
    return world.machines[0].cpu_ns() / len(world.operations) / 1000


@pytest.mark.parametrize(("profile", "is_even"), [("m5-large", True), ({"receive_us": 12.5, "send_us": 0.5}, False)])
def test_a_further_message_costs_the_leader_about_as_much_sent_as_received(profile, is_even):
    """Per write, it sends and receives five. Commit messages add four sent, and thrifty quorums save two received."""
    plain = leader_us_per_write(profile)
    sent = (leader_us_per_write(profile, broadcast_commit=True) - plain) / 4
    received = (plain - leader_us_per_write(profile, thrifty=True)) / 2
    assert plain == pytest.approx(5 * 13 + 7, rel=0.05)
    assert (0.5 <= sent / received <= 2) == is_even


@pytest.mark.parametrize(
    ("profile", "settings", "expected"),
    [
        ({}, "", EVEN),
        ("fio.txt", "", EVEN),
        ("disk.toml", "profile.execute_us=4", EVEN),
        ({}, "profile.receive_us=4", (4, 6.5)),
        ({}, "profile.send_us=4", (6.5, 4)),
        ({}, "profile.receive_us=6.5", (6.5, 6.5)),
        ({}, "profile.receive_us=4 profile.send_us=6.5", (4, 6.5)),
        ({"receive_us": 4}, "", (4, 6.5)),
        ({"receive_us": 4}, "profile.send_us=6.5", (4, 6.5)),
        ({"base": "fio.txt", "receive_us": 4}, "", (4, 6.5)),
        ("m5-large", "profile.receive_us=4", (4, 6.5)),
        ("fio.txt", "profile.receive_us=4", (4, 6.5)),
        ("disk.toml", "profile.receive_us=4", (4, 6.5)),
        ("fast.toml", "", (4, 0.5)),
        ("new.toml", "", (4, 6.5)),
        (resolved("m5-large"), "profile.receive_us=4", (4, 6.5)),
        ("both.toml", "profile.receive_us=4", (4, 3)),
        ("t2-small", "profile.receive_us=4", (4, 1)),
        ({}, "profile.sites.Tokyo.fsync_ms=4", EVEN),
        ({}, "profile.sites.Tokyo.receive_us=4", (4, 6.5)),
        ({}, "profile.sites.Tokyo.receive_us=4 profile.send_us=3", (4, 3)),
        ({}, f"profile.sites.Tokyo.receive_us=4 profile.sites.{TOKYO}.send_us=3", (4, 3)),
        ("zero", "profile.sites.Tokyo=m5-large profile.sites.Tokyo.receive_us=4", (4, 6.5)),
        ("zero", "profile.sites.Tokyo=disk.toml profile.sites.Tokyo.receive_us=4", (4, 6.5)),
    ],
)
def test_one_cost_changes_no_other(profile, settings, expected):
    scenario = with_flags({"profile": profile}, *settings.split())
    assert costs(prepare(scenario)) == expected

    Path("saved.toml").write_text(scenario_toml(scenario.identity()))
    assert costs(prepare(load_scenario(Path("saved.toml")))) == expected
    flags = profile_flags(scenario.profile)
    base = {"profile": flags[1]} if flags[:1] == ["--profile"] else {}
    assert costs(prepare(with_flags(base, *flags[2 * len(base) + 1 :: 2]))) == expected


@pytest.mark.parametrize(
    ("profile", "vary", "expected"),
    [
        ({}, {"profile.receive_us": [4, 6.5]}, [(4, 6.5), EVEN]),
        ({}, {"profile.receive_us": [6.5], "profile.send_us": [4, 6.5]}, [(6.5, 4), EVEN]),
        ({"sites": {"Tokyo": {"receive_us": 4}}}, {"profile.send_us": [3]}, [(4, 3)]),
        ({"receive_us": 4}, {"profile": ["m5-large", "fio.txt", "zero"]}, [(4, 6.5), (4, 6.5), (4, 0)]),
    ],
)
def test_a_study_and_its_saved_scenario_have_the_same_costs(profile, vary, expected):
    Path("saved.toml").write_text(scenario_toml({"profile": profile, "vary": vary}))
    assert studied({"profile": profile, "vary": vary}) == studied(read_toml(Path("saved.toml"))) == expected


@pytest.mark.parametrize(("version", "expected"), [(4, FORMER), (11, FORMER), (12, EVEN)])
@pytest.mark.parametrize(
    "keys",
    [
        {},
        {"profile": "m5-large"},
        {"profile": "fio.txt"},
        {"profile": {"fsync_ms": 3}},
        {"profile": {"base": "fio.txt"}},
        {"profile": {"base": "zero", "sites": {"Tokyo": "m5-large"}}},
        {"vary": {"profile": "m5-large; fio.txt"}},
        {"points": [{"profile": "fio.txt"}]},
    ],
    ids=str,
)
def test_a_scenario_has_the_costs_of_its_version(keys, version, expected):
    data = read_toml(written(version=version, **keys))
    Path("saved.toml").write_text(scenario_toml(data))
    assert {*studied(data)} == {*studied(read_toml(Path("saved.toml")))} == {expected}


@pytest.mark.parametrize(
    ("keys", "stored", "current"),
    [
        ({"profile": {"receive_us": 4}}, (4, 0.5), (4, 6.5)),
        ({"profile": {"base": "fio.txt", "send_us": 4}}, (12.5, 4), (6.5, 4)),
        ({"profile": {"base": "t2-small", "receive_us": 4}}, (4, 1), (4, 1)),
        ({"profile": {"sites": {"Tokyo": {"receive_us": 4}}}}, (4, 0.5), (4, 6.5)),
        ({"profile": {"sites.Tokyo.receive_us": 4}}, (4, 0.5), (4, 6.5)),
        ({"profile": {"send_us": 3, "sites": {"Tokyo": {"receive_us": 4}}}}, (4, 3), (4, 3)),
        ({"profile": {"base": "zero", "sites": {"Tokyo": {"base": "m5-large", "send_us": 4}}}}, (12.5, 4), (6.5, 4)),
        ({"vary": {"profile.receive_us": [4]}}, (4, 0.5), (4, 6.5)),
        ({"profile": resolved("m5-large"), "vary": {"profile": {"receive_us": [4]}}}, (4, 0.5), (4, 6.5)),
        ({"vary": {"profile.sites.Tokyo.send_us": [4]}}, (12.5, 4), (6.5, 4)),
        ({"points": [{"profile.send_us": 4}]}, (12.5, 4), (6.5, 4)),
        ({"profile": {"receive_us": 4}, "vary": {"profile": ["m5-large", "fio.txt"]}}, (4, 0.5), (4, 6.5)),
    ],
    ids=str,
)
def test_only_a_stored_scenario_gets_the_second_cost_that_it_ran_with(keys, stored, current):
    assert {*studied(read_toml(written(version=14, **keys)))} == {stored}
    assert {*studied(read_toml(written(version=15, **keys)))} == {*studied(read_toml(written(**keys)))} == {current}


@pytest.mark.parametrize(
    ("version", "keys"),
    [
        (11, {"vary": {"profile": ["m5-large", "zero"]}}),
        (11, {"vary": {"profile.sites.Tokyo": ["m5-large", "fio.txt"]}}),
        (14, {"profile": {"receive_us": 4}, "vary": {"profile": ["m5-large", "zero"]}}),
        (14, {"vary": {"profile": ["m5-large@2", "m5-large"]}}),
    ],
    ids=str,
)
def test_a_study_says_so_if_no_setting_can_keep_the_costs_of_its_profiles(version, keys):
    notes = []
    first, *_ = studied(read_toml(written(version=version, **keys), notes.append))
    assert (first[1], sum("today's costs" in note for note in notes)) == (6.5, 1)


def test_an_earlier_study_keeps_an_even_split_of_its_own():
    own = {"receive_us": 6.5, "send_us": 6.5}
    assert studied(read_toml(written(version=11, profile=own, vary={"profile.receive_us": [4]}))) == [(4, 6.5)]


@pytest.mark.parametrize("body", ["batch_us = 0", 'base = "zero"\nsites.Tokyo = "m5-large"'])
@pytest.mark.parametrize(
    ("header", "expected"),
    [("", EVEN), ("version = 2", FORMER), ("version = 3", EVEN)]
    + [("version = 11\n[profile]", FORMER), ("version = 12\n[profile]", EVEN)],
)
def test_a_profile_file_has_the_costs_of_its_version(header, body, expected):
    Path("rack.toml").write_text(f"{header}\n{body}")
    assert costs(prepare(make_scenario({"profile": "rack.toml"}))) == expected


def folder(name, release, kind, **keys):
    scenario = {"route": "nearest", "method": 3, "protocols": ["raft"], **keys}
    Path(name).mkdir()
    header = {"format": 1, "name": name, "complete": True, "versions": {}, "command": ""}
    write_manifest(Path(name), {**header, "kind": kind, "code": {"version": release}, "scenario": scenario})
    return Path(name)


@pytest.mark.parametrize("kind", ["compare", "study"])
def test_diff_names_the_new_default_unless_the_baselines_scenario_ran(kind):
    baseline = folder("baseline", "0.12.0", kind)
    assert differences(baseline, folder("rerun", "0.13.0", kind, profile="m5-large@2")) == {}

    typed = folder("typed", "0.13.0", kind)
    assert differences(baseline, typed) == {"profile.receive_us": (12.5, 6.5), "profile.send_us": (0.5, 6.5)}
    assert changed_defaults(baseline, typed) == ["profile.receive_us", "profile.send_us"]
