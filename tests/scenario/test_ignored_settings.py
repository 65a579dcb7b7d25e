"""No setting is ignored silently: changing one changes a run, or gets a warning or an error."""

import json
from functools import cache

import msgspec
import pytest
from blank_figures import skip_panels
from checking_helpers import slow_if
from click.testing import CliRunner

import consensus_bench
from consensus_bench import ConfigError
from consensus_bench.cli import group
from consensus_bench.experiments.study.spec import prepare_study
from consensus_bench.experiments.variants import with_sweeps
from consensus_bench.inputs.latency.loading import load_topology
from consensus_bench.inputs.notices import warn_once
from consensus_bench.measure.operations import operations_of
from consensus_bench.planner.settings import Planning
from consensus_bench.scenario.election_setup import prepare as prepare_elections
from consensus_bench.scenario.elections import Elections
from consensus_bench.scenario.failover import prepare_failover
from consensus_bench.scenario.given import merged
from consensus_bench.scenario.ignored import ignored_fields, ignored_settings
from consensus_bench.scenario.profile_tables import COST_KEYS
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import Scenario, make_scenario
from consensus_bench.scenario.throughput import make_throughput
from consensus_bench.simulation.workload import PRESETS, Workload
from consensus_bench.simulation.world import World

pytestmark = pytest.mark.usefixtures("unedited_checkout")

BASE = {
    "sites": "Virginia,Ohio,Montreal,Oregon", "protocols": "raft", "runs": 1, "no_sweeps": True, "duration": 0.3,
    "warmup": 0.05, "heartbeat_ms": 20, "client_sites": "Virginia,Oregon",
}  # fmt: skip
TRACE = "time_ms,operation,key\n" + "".join(f"{5 * i},{('put', 'get')[i % 2]},k{i % 7}\n" for i in range(50))
YCSB = "recordcount=50\nrequestdistribution=zipfian\nthreadcount=2\nreadproportion=0.5\nupdateproportion=0.5\n"
KINDS = {
    **{name: {"workload": name} for name in PRESETS},
    "open loop": {"rate": 150},
    "inserts": {"workload": "uniform", "inserts": True},
    "trace": {"workload": "trace.csv"},
    "trace mix": {"workload": "trace.csv", "keys": "trace-mix"},
    "ycsb file": {"workload": "workload.properties"},
}
CHANGES = {
    "topology": "aws-2020", "sites": "Virginia,Ohio,Oregon", "client_sites": "Montreal", "witnesses": "Oregon",
    "learners": "Oregon", "preferred_leaders": "Oregon", "leader": "Oregon", "route": "leader", "protocols": "epaxos",
    "workload": "ycsb-b", "profile": "zero", "jitter": "none", "seeds": 2, "seed": 5, "duration": 0.2, "warmup": 0.1,
    "client_timeout_ms": 20, "local_rtt_ms": 3, "zone_rtt_ms": 3, "load_rates": "50", "load_duration": 3,
    "conflict_levels": "50", "conflict_duration": 3, "sweep_warmup": 0.2, "sweep_seeds": 2,
    "min_distance_km": 500,
    "set": "batch_size=5,batch_ms=9",
    "faults": "pause:leader@0.15+0.1", "clients": 4, "rate": 120, "conflict": 70, "zipf_constant": 1.4,
    "read_percent": 30, "read_by": "index", "size": 90_000, "election_timeout_ms": "21,22", "heartbeat_ms": 10,
    "think_ms": 10, "keys": "hotspot", "records": 40, "hot_keys": 3, "hot_move_every": 2, "reads": 0.3, "swaps": 0.01,
    "inserts": True, "keys_per_command": 3,
}  # fmt: skip
"""Another value for each setting and each key of the workload."""
EXCEPTIONS = {
    "name": "names the output",
    "out": "names the output",
    "jobs": "results do not depend on it",
    "limits": "is checked after the runs",
    "precision": "adds runs once the first have finished",
    "no_sweeps": "stands for load_rates and conflict_levels",
    "options": "is what `set` stores",
    "nemesis": "needs a longer run, and does not depend on the workload",
    "processes": "runs the user's code, whatever the workload",
    **dict.fromkeys(("groups", "leaders"), "is refused without a protocol that has groups"),
    **dict.fromkeys(("locality", "private_keys"), "changes the keys' numbers, which only groups notice"),
    **dict.fromkeys(("preloaded", "checker_swaps"), "is off in every earlier scenario, which must not get a warning"),
    "equal_loads": "is on in earlier scenarios with shares or a workload file, which must not get a warning",
    **dict.fromkeys(("retries", "retry_backoff_ms"), "needs a timeout to expire, whatever the workload"),
    "drop_after_ms": "needs a silent replica, whatever the workload",
    **dict.fromkeys(("written_keys", "written_share"), "needs several keys, whatever the workload"),
    "most_seeds": "needs elections, whatever the workload",
    "state_size": "needs a replica that lacks the state, whatever the workload",
    "saturated_presets": "needs a preset, whatever the workload",
    "least_samples": "needs a tiny share, whatever the workload",
    "layout": "holds the keys that say how to read a trace, which other workloads refuse",
    **dict.fromkeys((key for key in Scenario.declared() if key.startswith("table")), "says how to read a latency file"),
}
LOAD_TOPOLOGY = cache(load_topology)
WORKLOAD_FIELDS = [*Workload.__struct_fields__]


@pytest.fixture(autouse=True)
def _files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "trace.csv").write_text(TRACE)
    (tmp_path / "workload.properties").write_text(YCSB)
    warn_once.cache_clear()


def setup_of(*layers):
    data = {}
    for layer in layers:
        data = merged(data, Scenario.stored(layer))
    return prepare(Scenario.of(data), load=LOAD_TOPOLOGY)


def behaviour(setup):
    """The planned runs, and what happens in the first. Keys count only by which operations share them."""
    runs = with_sweeps(setup)
    world = World(runs[0].settings)
    world.run()
    table = operations_of(world)
    first_use = {}
    keys = [first_use.setdefault(key, len(first_use)) for key in table.key.tolist()]
    columns = [getattr(table, name).tolist() for name in ("site", "kind", "due_ns", "answered_ns")]
    return [run.name for run in runs], keys, columns, world.usage()


@cache
def unchanged(kind):
    return behaviour(setup_of(BASE, KINDS[kind]))


def test_every_setting_has_another_value_or_a_reason():
    assert {*Scenario.declared(), *WORKLOAD_FIELDS} == CHANGES.keys() | EXCEPTIONS.keys()


def check_changes(kind, names):
    before = setup_of(BASE, KINDS[kind])
    assert ignored_settings(before) == {}
    wrong = {}
    for name in names:
        value = CHANGES[name]
        if value in (KINDS[kind].get(name), getattr(before.workload, name, None)):
            continue
        change = {name: value.split(",") if name == "set" else value}
        try:
            after = setup_of(BASE, KINDS[kind], change)
        except ConfigError:
            assert name in WORKLOAD_FIELDS or name in ("conflict_levels", "read_percent"), (kind, name)
            continue
        if (behaviour(after) == unchanged(kind)) != bool(ignored_settings(after)):
            wrong[name] = ignored_settings(after)
    assert wrong == {}


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("kind", KINDS)
def test_a_changed_setting_gets_a_warning_exactly_if_the_run_stays_the_same(kind):
    check_changes(kind, CHANGES)


def test_conflict_under_ycsb():
    check_changes("ycsb-a", ["conflict", "zipf_constant"])


@pytest.mark.parametrize(
    ("change", "name"),
    [
        ({"protocols": "epaxos", "leader": "Oregon"}, "leader"),
        slow_if(True, {"protocols": "epaxos", "preferred_leaders": "Oregon"}, "preferred_leaders"),
        slow_if(True, {"protocols": "epaxos", "route": "direct"}, "route"),
        slow_if(True, {"client_sites": "Tokyo", "local_rtt_ms": 3}, "local_rtt_ms"),
        ({"profile": {"base": "zero", "fsync_cv": 2}}, "profile.fsync_cv"),
        slow_if(True, {"profile": {"conflict_us": 50}}, "profile.conflict_us"),
        slow_if(True, {"profile": {"dependency_us": 50}}, "profile.dependency_us"),
    ],
)
def test_a_setting_that_the_cluster_ignores(change, name):
    setup = setup_of(BASE, {"clients": 2}, change)
    *kept, _ = change
    without = {key: change[key] for key in kept} or {"profile": change["profile"].get("base", Scenario().profile)}
    assert list(ignored_settings(setup)) == [name]
    assert behaviour(setup) == behaviour(setup_of(BASE, {"clients": 2}, without))


@pytest.mark.parametrize(("option", "value"), [("max_inflight", 1), ("commit_notice_ms", 50)])
def test_a_thrifty_leader_ignores_the_limits_of_pipelining(option, value):
    def setup_with(**options):
        return setup_of(BASE, {"protocols": "raft", "clients": 2, "options": {"raft": options}})

    thrifty = setup_with(thrifty=True, **{option: value})
    assert list(ignored_settings(thrifty)) == [f"raft.{option}"]
    assert behaviour(thrifty) == behaviour(setup_with(thrifty=True))
    assert ignored_settings(setup_with(**{option: value})) == {}


@pytest.mark.slow
@pytest.mark.parametrize("key", COST_KEYS)
def test_every_cost_changes_a_run(key):
    base = (
        BASE,
        {"protocols": "epaxos", "clients": 3, "conflict": 50, "size": 20_000, "client_sites": "Virginia,Ohio"},
    )
    setup = setup_of(*base, {"profile": {key: 0.002 if key == "backlog_ms" else 9.5}})
    assert ignored_settings(setup) == {} and behaviour(setup) != behaviour(setup_of(*base))


def test_other_kinds_of_experiment():
    search = prepare(make_throughput({"clients": 3, "conflict_duration": 5}))
    assert ignored_settings(search).keys() == {"workload.clients", "conflict_duration"}
    timed = prepare_failover({"faults": "crash:leader@3+2", "at": 4, "restart_after": 1, "sweep_runs": 2})
    assert ignored_settings(timed).keys() == {"at", "restart_after", "sweep_seeds"}
    assert ignored_settings(prepare_failover({"at": 4, "restart_after": 1, "rate": 50})) == {}


def test_plan_and_elections():
    given = Planning(protocols=("raft",), conflict=50, read_by="lease", route="leader")
    assert ignored_fields(given, given).keys() == {"conflict", "read_by"}
    for sites, expected in (("Virginia,Ohio,Oregon", {"zone_rtt_ms"}), ("Virginia:3", set())):
        settings = Elections.of(Elections.stored({"sites": sites, "zone_rtt": 3}))
        assert ignored_fields(settings, prepare_elections(settings)).keys() == expected


@pytest.mark.parametrize("name", PRESETS)
def test_a_saved_scenario_has_no_warning_and_takes_another_workload(name):
    saved = json.loads(json.dumps(setup_of(BASE, {"workload": name, "clients": 3}).scenario.identity()))
    assert ignored_settings(prepare(make_scenario(saved))) == {}
    for other in ("conflict", "ycsb-b"):
        replaced = make_scenario(merged(saved, {"workload": other})).workload
        assert replaced == make_scenario({"workload": other, "clients": 3}).workload


@pytest.mark.parametrize(
    ("given", "flags"),
    [
        ({"workload": "ycsb-a", "vary": {"conflict": [0, 50]}}, ["--conflict"]),
        ({"vary": {"workload": ["conflict", "zipf"], "workload.conflict": [2, 50]}}, ["--conflict"]),
        ({"vary": {"hot_keys": [5, 50]}}, ["workload.hot_keys"]),
        ({"vary": {"zone_rtt": [1, 2]}, "load_rates": [5]}, ["--zone-rtt", "--load-rates"]),
        ({"vary": {"read_by": ["log", "index"]}, "protocols": ["raft"]}, ["--read-by"]),
        ({"vary": {"rate": [0, 50]}, "workload": {"clients": 3}}, []),
        ({"vary": {"rate": [20, 50]}, "workload": {"clients": 3}}, ["--clients"]),
        ({"vary": {"conflict": [0, 50]}}, []),
    ],
)
def test_a_study_warns_of_flat_curves(given, flags):
    assert [sentence.split()[0] for sentence in prepare_study({"seeds": 1, **given}).ignored] == flags


@pytest.mark.slow
@pytest.mark.parametrize("command", ["compare", "study"])
def test_the_warning_is_logged_and_opens_the_report(command, tmp_path, caplog, monkeypatch):
    skip_panels(monkeypatch)
    settings = {"conflict": 50} if command == "compare" else {"vary": {"conflict": [0, 50]}}
    result = getattr(consensus_bench, command)(**BASE, **settings, workload="ycsb-a", clients=1, jobs=1, out="run")
    result.write_report()
    [warning] = json.loads((tmp_path / "run/manifest.json").read_text())["ignored_settings"]
    assert warning.startswith("--conflict") and caplog.text.count(warning) == 1
    assert warning in (tmp_path / "run/report.md").read_text().split("\n## ")[1]


def parsed(command, *arguments):
    found = group.get_command(None, command)
    runner = CliRunner()
    with runner.isolation() as (_, errors, _):
        return found.make_context(command, list(arguments)).params, errors.getvalue().decode()


@pytest.mark.parametrize("command", ["compare", "throughput", "failover", "study", "live", "plan"])
def test_a_repeated_role_flag_accumulates(command):
    for role in ("witnesses", "learners", *["preferred_leaders"] * (command != "plan")):
        flag = Scenario.flag_of(role)
        flags, errors = parsed(command, flag, "Oregon", f"{flag}=Tokyo,Ohio")
        assert (Scenario.stored({role: flags[role]})[role], errors) == (["Oregon", "Tokyo", "Ohio"], "")


@pytest.mark.parametrize(
    ("command", "first", "second"),
    [("compare", "--sites", "--sites"), ("compare", "--protocol", "--protocols"), ("plan", "--avoid", "--avoid")],
)
def test_another_repeated_list_gets_a_warning(command, first, second):
    flags, errors = parsed(command, first, "a", second, "b")
    assert flags[second[2:]] == "b" and errors.startswith(f"warning: {second} ")
    assert parsed(command, second, "a,b")[1] == ""


def test_a_number_of_runs_is_not_a_list():
    assert parsed("compare", "--runs", "1", "--runs", "6")[1] == ""
    assert parsed("compare", "--runs", "1,2", "--runs", "3,4")[1].startswith("warning: --runs ")


def test_the_default_zipf_constant_is_not_saved():
    assert "zipf_constant" not in make_scenario({"workload": "zipf"}).identity()["workload"]
    changed = make_scenario({"workload": "zipf", "zipf_constant": 1})
    assert make_scenario(changed.identity()) == changed
    assert msgspec.to_builtins(changed.workload)["zipf_constant"] == 1


def test_a_flag_overrides_the_zipf_constant_of_a_ycsb_file(tmp_path):
    (tmp_path / "skewed.properties").write_text(YCSB + "zipfianconstant=1.2\n")
    assert make_scenario({"workload": "skewed.properties"}).workload.zipf_constant == 1.2
    overridden = make_scenario({"workload": "skewed.properties", "zipf_constant": 0.99})
    assert make_scenario(overridden.identity()).workload.zipf_constant == 0.99


@pytest.mark.parametrize("follower_reads", [False, True])
def test_one_read_batch_needs_a_replica_that_serves_reads(follower_reads):
    options = {"raft": {"reads": "lease", "one_read_batch": True, "follower_reads": follower_reads}}
    scenario = make_scenario({"version": 4, "protocols": ["raft"], "read_percent": 50, "options": options})
    assert ("raft.one_read_batch" in ignored_settings(prepare(scenario))) is not follower_reads
