"""The values that follow from a scenario's settings, and the edges of their ranges."""

import math

import pytest
from four_sites import setup_with
from pinned_values import as_lines
from pytest import approx

from consensus_bench.contract import ConfigError
from consensus_bench.contract.registry import find_protocol
from consensus_bench.experiments.variants import with_sweeps
from consensus_bench.inputs.latency.plausibility import not_milliseconds
from consensus_bench.measure.rates import leader_capacity
from consensus_bench.planner.settings import Planning
from consensus_bench.scenario import memory_limit
from consensus_bench.scenario.command_line import replay_command
from consensus_bench.scenario.entries import ineffective_options
from consensus_bench.scenario.ignored import ignored_settings
from consensus_bench.scenario.measured_disks import format_percentiles, parse_percentiles
from consensus_bench.scenario.run_list import size_note
from consensus_bench.scenario.scenario import Scenario, make_scenario
from consensus_bench.scenario.study import SETTINGS, StudyOptions
from consensus_bench.simulation.faults.kinds import KINDS
from consensus_bench.simulation.groups.protocol import grouped
from consensus_bench.simulation.profiles import Profile, find_profile, profile_names
from consensus_bench.simulation.workload import PRESETS, Workload, preset


def declaration(setting):
    """All but the help."""
    flags = [name for name in ("common", "always_saved", "fixed", "accumulates", "parse") if getattr(setting, name)]
    limits = {name: value for name in ("least", "above", "most") if (value := getattr(setting, name)) is not None}
    conditions = [each.subject for each in setting.needs]
    is_neutral = ["neutral"] * (not setting.affects_results)
    return [*filter(None, (setting.shown_default, *setting.aliases, *flags, *is_neutral, limits, *conditions))]


@pytest.mark.parametrize("config", [Scenario, SETTINGS["elections"], Planning, StudyOptions], ids=lambda c: c.command)
def test_the_default_range_and_saving_of_each_setting(config, golden):
    inherited = Scenario.declared() if config is StudyOptions else ()
    own = {each.name: declaration(each) for each in config.offered() if each.key not in inherited}
    golden(f"settings/{config.command}.txt", as_lines(own))


def test_the_shipped_profiles_workloads_and_faults(golden):
    """Saved scenarios refer to them by name, so a change needs a new version."""

    def numbers(value):
        return {key: getattr(value, key) for key in value.__struct_fields__ if key not in ("name", "source")}

    profiles = {name: find_profile(name) for name in profile_names()}
    values = {name: {key: cost for key, cost in numbers(each).items() if cost} for name, each in profiles.items()} | {
        "workload": numbers(Workload()),
        **{name: preset(name) for name in PRESETS},
    }
    for name, kind in KINDS.items():
        own = {key: value for key, value in numbers(kind()).items() if value}
        values[name] = {"survivable": kind.survivable, "stops": kind.stops, **own}
    golden("settings/shipped.txt", as_lines(values))


@pytest.mark.parametrize(
    ("key", "accepted", "refused"),
    [
        ("name", ["n" * 100], ["n" * 101]),
        ("warmup", [0, 15.9], [-0.1, 16]),
        ("sweep_warmup", [0, 1.9], [-0.1, 2]),
        ("duration", [86_400], [86_401]),
        ("seed", [0, 2**31 - 1], [-1, 2**31]),
        ("runs", [1, 10_000], [0, 10_001, [3, 3]]),
        ("precision", [0, 0.01, 100], [0.009, 101]),
        ("load_rates", [[0.001, 1e7]], [[0.0009], [1.1e7], [2, 2]]),
        ("conflict_levels", [[0, 100]], [[-1], [101]]),
        ("read_percent", [0, 100], [-1, 101]),
        ("clients", [1, 1_000_000], [0, 1_000_001]),
        ("think_ms", [0, 1e9], [-1, 1.1e9]),
        ("rate", [0, 1e7], [-1, 1.1e7]),
        ("conflict", [0, 100], [-1, 101]),
        ("records", [1, 10**8], [0, 10**8 + 1]),
        ("hot_keys", [1, 10**8], [0, 10**8 + 1]),
        ("hot_move_every", [1, 10**12], [0, 10**12 + 1]),
        ("swaps", [0, 1], [-0.1, 1.1]),
        ("size", [0, 2**24], [-1, 2**24 + 1]),
        ("zipf_constant", [0, 10], [-1, 11]),
        ("locality", [0, 100], [-1, 101]),
        ("private_keys", [1, 4096], [0, 4097]),
        ("profile", [{"send_us": 0.001}, {"send_us": 1e6}], [{"send_us": 0.0009}, {"send_us": 1.1e6}]),
        ("profile", [{"fsync_cv": 10}], [{"fsync_cv": 11}]),
    ],
)
def test_the_ends_of_a_range(key, accepted, refused):
    for value in accepted:
        make_scenario({key: value})
    for value in refused:
        with pytest.raises(ConfigError):
            make_scenario({key: value})


@pytest.mark.parametrize(
    ("fault", "accepted", "refused"),
    [
        ("crash:B@{}", ["0", "1.499"], ["-0.001", "1.5"]),
        ("crash:B@1+{}", ["1ns"], ["0"]),
        ("crash:B,when=leader elected,after={}", ["0", "1.499"], ["-0.001", "1.5"]),
        ("crash:B@0+0.5ms,every={}", ["1ms", "1.499"], ["0.9ms", "1.5"]),
        ("crash:B@0+{},every=1", ["0.999"], ["1"]),
        ("crash:B@0+0.1,every=1,times={}", ["0", "100000"], ["-1", "100001"]),
        ("crash:any {}@0", ["1", "3"], ["0", "4"]),
        ("dropping-link:B@0,rate={}", ["0.001", "1"], ["0", "1.001"]),
        ("slow-link:B@0,factor={}", ["1", "1000000"], ["0.9", "1000001"]),
        ("slow-link:B@0,factor=2,delay={}", ["0", "3600s"], ["-1ns", "3601s"]),
        ("flapping:B@0,period={}", ["1ms"], ["0.9ms"]),
        ("clock-drift:B@0,ppm={}", ["-500000", "0.5", "500000"], ["0", "500001"]),
        ("corrupt-record:B@0,records={}", ["1", "1000000"], ["0", "1000001"]),
        # A second stop may begin when the first ends, and may fill the gap between two repetitions.
        ("crash:B@0.1+0.2;pause:B@{}", ["0.3+0.1", "0+0.1"], ["0.299+0.1", "0+0.101"]),
        ("crash:B@0.1+0.1,every=0.3,times=3;pause:B@{}", ["0.5+0.2", "0.8"], ["0.499+0.1", "0.5+0.201", "0.799"]),
    ],
)
def test_the_ends_of_a_faults_range(fault, accepted, refused):
    for value in accepted:
        setup_with(faults=fault.format(value).split(";"))
    for value in refused:
        with pytest.raises(ConfigError):
            setup_with(faults=fault.format(value).split(";"))


CRASH = {"faults": ["crash:leader@1"], "protocols": ["raft"]}


@pytest.mark.parametrize(
    ("given", "duration", "warmup"),
    [
        ({"election_timeout": "3000,4500"}, 16, 1),
        ({**CRASH, "election_timeout": "3000,4500"}, 16 + 8 * 2.5, 1),
        ({**CRASH, "client_timeout": 12_000}, 16 + 4 * 2, 1),
        ({**CRASH, "client_timeout": 600_000}, 16 + 4 * 590, 1),
        ({**CRASH, "client_timeout": 600_001}, 16, 1),  # it is meant never to expire
        ({**CRASH, "leader": "none"}, 16, 1),
        ({"leader": "none"}, 16, 1 + 2),
        ({"leader": "none", "election_timeout": "3000,7000"}, 16, 1 + 7),
        ({"leader": "none", "election_timeout": "3000,7001"}, 16, 1),  # that would be over half of the run
    ],
)
def test_the_default_length_follows_the_timeouts(given, duration, warmup):
    scenario = make_scenario(given)
    assert (scenario.duration, scenario.warmup) == (duration, warmup)


@pytest.mark.parametrize(
    ("costs", "busy_us"),
    [
        ({"receive_us": 10, "send_us": 2, "execute_us": 7, "request_us": 3, "batch_us": 1}, 5 * 12 + 11),
        ({"byte_ns": 10}, 5 * 884 * 10 / 1000),
        ({"bandwidth_mbps": 100}, 4 * 8000 / 100),
        ({"link_mbps": 100}, 8000 / 100),
        ({"disk_mbps": 100, "link_mbps": 200}, 8000 / 100),
    ],
)
def test_a_leaders_capacity_is_that_of_its_busiest_resource(costs, busy_us):
    assert leader_capacity(Profile("", "", **costs), 5, 884) == approx(1e6 / busy_us)  # entries of 1,000 bytes


@pytest.mark.parametrize(
    ("changes", "operations", "clients"),
    [
        ({"rate": 900, "duration": 10}, 9000, 0),
        # A cycle takes the round trips to the leader and its majority, two fsyncs and the pause.
        ({"clients": 3, "client_sites": "A,B", "duration": 10, "profile": {"fsync_ms": 5}}, 30 / 0.15 + 30 / 0.19, 6),
        ({"clients": 900, "duration": 10, "profile": {"receive_us": 300, "send_us": 30, "execute_us": 10}}, 1e4, 900),
        ({"load_rates": "10,500", "load_duration": 3}, 1500, 0),
        ({"load_rates": "auto", "size": 884, "profile": {"bandwidth_mbps": 16}}, 2 * 1000, 0),
        ({"conflict_levels": "5", "conflict_duration": 30}, 30 / 0.14, 1),
    ],
)
def test_a_run_must_fit_into_memory(changes, operations, clients, monkeypatch):
    needed = 400 * operations + 1000 * clients
    monkeypatch.setattr(memory_limit, "memory_limit", lambda: math.ceil(needed) + 1)
    setup_with(**changes)
    monkeypatch.setattr(memory_limit, "memory_limit", lambda: needed - 1)
    with pytest.raises(ConfigError, match="too large"):
        setup_with(**changes)


@pytest.mark.parametrize(
    ("changes", "note"),
    [
        ({"rate": 99_999}, ""),
        ({"rate": 100_000}, "1,000,000 operations and may need 1.4 GB"),
        ({"clients": 15_000, "client_sites": "A,B"}, "1,900,000 operations and may need 2.7 GB"),
        ({"clients": 200_000, "profile": {"execute_us": 10}}, "1,200,000 operations and may need 1.7 GB"),
    ],
)
def test_a_large_run_is_announced(changes, note, monkeypatch):
    monkeypatch.setattr(memory_limit, "memory_limit", lambda: math.inf)
    setup = setup_with(duration=10, **changes)
    found = size_note(setup, with_sweeps(setup))
    assert note in found and bool(found) == bool(note)


def test_the_weight_of_a_run_counts_its_operations_and_the_heartbeats_of_its_groups():
    runs = with_sweeps(
        setup_with(protocols="raft,raft+groups", groups=4, clients=3, client_sites="A,B", load_rates="700")
    )
    rate = 3 / 0.14 + 3 / 0.18
    assert [run.weight for run in runs] == approx(
        [rate * 1.5, (rate + 4 * 10) * 1.5, 700 * (0.5 + 1100 / 700), 740 * (0.5 + 1100 / 700)]
    )
    assert [run.purpose for run in runs] == ["main", "main", "load", "load"]


@pytest.mark.parametrize(("option", "warnings"), [("witnesses=1", 1), ("pre_vote=false", 1), ("heartbeat_ms=50", 0)])
def test_an_option_for_all_protocols_warns_of_those_without_it(option, warnings):
    data = {"protocols": ["raft", "epaxos"], "set": [option]}
    found = ineffective_options(make_scenario(data), setup_with(**data).entries)
    assert ["epaxos" in each for each in found] == [True] * warnings


def test_a_protocol_in_a_host_cannot_have_groups():
    hosted = type("Hosted", (find_protocol("raft"),), {"__slots__": (), "host_spec": "exec:host"})
    with pytest.raises(ConfigError, match="simulated protocol"):
        grouped(hosted)


@pytest.mark.parametrize(("odd", "is_doubted"), [(2, False), (3, True)])
def test_the_unit_of_a_table_is_doubted_if_most_of_its_times_are_implausible(odd, is_doubted):
    zones = [f"us-east-1{zone}" for zone in "abcde"]
    rtt_ms = {(zones[0], zone): 900 if number < odd else 0.9 for number, zone in enumerate(zones[1:])}
    assert bool(not_milliseconds(rtt_ms, dict.fromkeys(zones))) == is_doubted


@pytest.mark.parametrize(
    ("given", "percentiles"),
    [
        ("min=1 median=2 p999=3 max=4", [0, 50, 99.9, 100]),
        ("0.5=1, 0.99=2, 1=3", [50, 99, 100]),
        ("1=1 2=2", [1, 2]),
        ({"50%": 1, "95th": 1, "p99.5": 2}, [50, 95, 99.5]),
    ],
)
def test_the_spellings_of_percentiles(given, percentiles):
    found = parse_percentiles(given)
    assert [percentile for percentile, _ in found] == percentiles
    assert parse_percentiles(format_percentiles(found)) == found


@pytest.mark.parametrize(
    ("changes", "ignored"),
    [
        ({"sweep_runs": 2, "load_rates": "9"}, ["sweep_seeds"]),
        ({"sweep_runs": 2, "load_rates": "9", "runs": 2}, []),
        ({"load_duration": 3, "conflict_duration": 3, "conflict_levels": "9"}, ["load_duration"]),
        ({"load_duration": 3, "conflict_duration": 3, "load_rates": "9"}, ["conflict_duration"]),
        ({"zone_rtt": 2, "local_rtt": 2}, ["zone_rtt_ms"]),
        ({"zone_rtt": 2, "local_rtt": 2, "sites": "A:2,B", "client_sites": "D"}, ["local_rtt_ms"]),
        ({"route": "leader"}, []),
        ({"route": "leader", "protocols": "epaxos"}, ["leader", "route"]),
        ({"route": "direct", "protocols": "epaxos", "fault": "crash:B@1"}, []),
        ({"min_distance": 9, "load_rates": "auto"}, []),
        ({"rate": 9}, ["workload.clients", "workload.think_ms"]),
        ({"rate": 9, "conflict_levels": "9"}, ["workload.clients", "workload.think_ms"]),
        ({"hot_keys": 3, "keys": "hotspot"}, ["workload.hot_keys"]),
        ({"hot_keys": 3, "keys": "hotspot", "conflict": 1}, []),
        ({"records": 9, "zipf_constant": 2}, ["workload.records", "workload.zipf_constant"]),
        ({"size": 9, "reads": 1, "preloaded": False}, ["workload.size"]),
        ({"size": 9, "reads": 1}, []),
        ({"preloaded": False}, []),
        ({"locality": 9, "client_sites": "A,B"}, ["workload.locality"]),
        ({"profile": {"fsync_cv": 1, "conflict_us": 1}}, ["profile.conflict_us", "profile.fsync_cv"]),
        ({"read_by": "lease"}, ["*.reads"]),
        ({"read_by": "lease", "fault": "crash:B@1"}, []),
        ({"set": ["max_inflight=3"]}, []),
        (
            {"set": ["max_inflight=3", "write_before_send=true", "thrifty=true"]},
            ["raft.max_inflight", "raft.write_before_send"],
        ),
        ({"set": ["batch_ms=3"]}, ["*.batch_ms"]),
    ],
)
def test_the_settings_that_cannot_affect_a_run(changes, ignored):
    assert sorted(ignored_settings(setup_with(**changes))) == ignored


def test_the_command_for_one_level_of_a_sweep_has_only_what_that_run_had():
    options = ["raft.window=7", "epaxos.thrifty=true"]
    setup = setup_with(
        protocols="raft,epaxos", set=options, load_rates="10", runs="4,5", fault="crash:B@1", precision=3
    )
    (run,) = [each for each in with_sweeps(setup) if (each.purpose, each.protocol) == ("load", "raft")]
    line = replay_command(setup.scenario, "raft", run)
    for wanted in (
        "--protocols raft ",
        "--rate 10 ",
        "--duration 110.5 ",
        "--warmup 0.5 ",
        "--seed 4",
        "raft.window=7",
    ):
        assert wanted in line
    assert [word for word in ("epaxos", "--fault", "--precision") if word in line] == []
