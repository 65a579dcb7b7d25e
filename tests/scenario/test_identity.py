"""A run's identity and its saved scenario include everything that affects it."""

import re
import tomllib
from hashlib import sha256
from random import Random

import msgspec
import pytest
from small import SITES, small

import consensus_bench
from consensus_bench.contract import ConfigError
from consensus_bench.experiments.comparison.run import run_prepared
from consensus_bench.experiments.study.spec import prepare_study
from consensus_bench.folder.manifest_file import write_manifest
from consensus_bench.folder.saved_settings import differences
from consensus_bench.lab.provenance import code_hash
from consensus_bench.scenario.failover import Failover, prepare_failover
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import Scenario, make_scenario
from consensus_bench.scenario.scenario_file import load_scenario, read_toml, scenario_toml
from consensus_bench.scenario.throughput import Throughput, make_throughput
from consensus_bench.simulation.faults import Nemesis
from consensus_bench.simulation.faults.kinds import KINDS
from consensus_bench.simulation.faults.nemesis import SAFE
from consensus_bench.simulation.faults.parsing import fault_line

pytestmark = pytest.mark.usefixtures("unedited_checkout")

# Values that differ from the default and from each other, including empty, zero and false ones.
COMMON = {
    "name": ["other"],
    "topology": ["aws-2020"],
    "table": [{"zero": "keep"}],
    "sites": [SITES, SITES[::-1]],
    "client_sites": [["Dublin"], ["Dublin=2", "Oregon"], ["Dublin", "Oregon"]],
    "leader": ["none", "Oregon"],
    "witnesses": [["Virginia"]],
    "learners": [["Tokyo"], ["Tokyo", "Singapore"]],
    "preferred_leaders": [["Oregon"], ["Oregon", "Dublin"], ["Dublin", "Oregon"]],
    "protocols": [["raft"], ["raft", "epaxos"]],
    "workload": [{"conflict": 0}, {"swaps": 0}, {"reads": 1}, {"size": 0}, {"think_ms": 5}, {"preset": "ycsb-a"}],
    "profile": ["zero", {"fsync_ms": 0}],
    "jitter": ["none"],
    "seeds": [[0], [2, 1]],
    "duration": [12],
    "warmup": [0],
    "client_timeout_ms": [500],
    "retries": [0, 2],
    "retry_backoff_ms": [50],
    "drop_after_ms": [5000],
    "local_rtt_ms": [1],
    "state_size": [0, 1 << 30],
    "zone_rtt_ms": [0],
    "route": ["leader", "direct"],
    "load_duration": [3],
    "conflict_duration": [3],
    "sweep_warmup": [0],
    "sweep_seeds": [2],
    "options": [{"raft": {"pre_vote": False}}, {"raft": {"pre_vote": True}}, {"*": {"batch_ms": 0}}],
    "faults": [["pause:leader@1.5"], ["pause:leader@1.5+0.2"]],
}
VALUES = {
    Scenario: COMMON | {
        "precision": [5], "min_distance_km": [500], "load_rates": [[], [10]], "conflict_levels": [[]],
        "nemesis": [{}, {"swarm": False}, {"stopped_at_most": 0}, {"kinds": ["crash"]}],
        "processes": [[f"{__name__}:idle"]], "least_samples": [0, 5], "most_seeds": [12],
        "saturated_presets": [["raft-etcd"]],
    },
    Failover: COMMON | {
        "background": [["slow-cpu:leader"]], "at": [4], "settle": [2],
        "restart_after": [1], "heartbeat_ms": [50],
        "election_timeout_ms": [[500, 900]], "reroute": [{"Dublin": "Oregon"}],
    },
    Throughput: COMMON | {"load_rates": [[], [10]], "slo": [{"p99_ms": 300}]},
}  # fmt: skip
PREPARE = {
    Scenario: lambda data: prepare(make_scenario(data)),
    Failover: prepare_failover,
    Throughput: lambda data: prepare(make_throughput(data)),
}


def idle(world):
    yield world.env.timeout(1)


def saved_and_read(identity, folder):
    (folder / "scenario.toml").write_text(scenario_toml(identity), encoding="utf-8")
    return read_toml(folder / "scenario.toml")


@pytest.mark.parametrize("kind", VALUES)
def test_the_property_test_covers_every_setting(kind):
    inherited = set() if kind is Scenario else set(VALUES[Scenario])
    assert set(kind.__struct_fields__) - {"jobs", "out", "limits", "given"} <= set(VALUES[kind]) | inherited


def case(*arguments):
    """The parameters of a test whose last one is a setting. The fast tier has three settings."""
    return pytest.param(*arguments, marks=() if arguments[-1] in ("faults", "nemesis", "slo") else pytest.mark.slow)


@pytest.mark.parametrize(("kind", "key"), [case(kind, key) for kind in VALUES for key in VALUES[kind]])
def test_different_scenarios_have_different_identities_and_survive_saving(kind, key, tmp_path):
    """Each value of ``key`` is tried alone, and with a random half of the other settings."""
    values, rng = VALUES[kind], Random(f"{kind.__name__} {key}")
    others = {name: rng.choice(each) for name, each in values.items() if name != key and rng.random() < 0.5}
    if "reroute" in (*others, key):
        others.pop("client_sites" if key != "client_sites" else "reroute", None)
    if "learners" in (*others, key):  # three replicas are too few
        others.pop("sites" if key != "sites" else "learners", None)
    for data in ({}, others):
        scenarios = [PREPARE[kind](each).scenario for each in (data, *(data | {key: one} for one in values[key]))]
        identities = [scenario.identity() for scenario in scenarios]
        for scenario, identity in zip(scenarios, identities, strict=True):
            assert identities.count(identity) == scenarios.count(scenario)
            assert PREPARE[kind](saved_and_read(identity, tmp_path)).scenario == scenario


@pytest.mark.parametrize(
    "key", [case(key) for key in VALUES[Scenario] if key not in ("name", "table", "precision", "zone_rtt_ms")]
)
def test_a_study_caches_different_runs_under_different_keys_and_survives_saving(key, tmp_path):
    seen = {}
    for changes in ({}, *({key: value} for value in VALUES[Scenario][key])):
        study = prepare_study({"protocols": ["raft"], "seeds": 1, "vary": {"clients": [1]}, **changes})
        assert prepare_study(saved_and_read(study.identity(), tmp_path)).runs.keys() == study.runs.keys()
        for name, run in study.runs.items():
            inputs = msgspec.structs.replace(run.subject.settings, topology=None)
            assert seen.setdefault(name, inputs) == inputs


def test_a_study_does_not_reuse_a_trial_under_another_fault_name():
    data = {"kind": "failover", "protocols": ["raft"], "seeds": 1, "vary": {"clients": [1]}}
    one, two = (prepare_study(data | {"faults": ["crash:leader@5", "crash:leader@6"][:count]}) for count in (1, 2))
    assert not one.runs.keys() & two.runs.keys()


def test_a_default_nemesis_is_saved_with_its_kinds_and_not_mistaken_for_a_fault_free_run(tmp_path):
    folder = run_prepared(prepare(small(out=str(tmp_path / "calm")))).folder
    with pytest.raises(ConfigError, match=r"differs in .*nemesis"):
        run_prepared(prepare(small(out=str(folder), nemesis="safe")))
    for scenario in (small(nemesis="safe"), Scenario(nemesis=Nemesis())):
        assert tomllib.loads(scenario_toml(scenario.identity()))["nemesis"] == {"kinds": list(SAFE)}


def test_default_schedules_are_those_of_the_releases():
    lines = [fault_line(fault) for seed in range(20) for fault in Nemesis().draw(seed, list("abcde"), 16.0)]
    as_released = re.sub(r"((?:delay|offset|period)=[-\d.]+)s", r"\1", "\n".join(lines))
    assert sha256(as_released.encode()).hexdigest()[:16] == "c58183a43a4d51b8"
    assert all(KINDS[kind].survivable for kind in SAFE)


def released_folder(folder, command, **scenario):
    """A folder as release 0.2.0 wrote it, whose files omit a default nemesis."""
    folder.mkdir()
    manifest = {"command": command, "code": {"version": "0.2.0"}, "scenario": Scenario().identity() | scenario}
    write_manifest(folder, {"format": 1, "name": "compare", "complete": True, "versions": {}, **manifest})
    (folder / "scenario.toml").write_text("version = 2")
    return folder


@pytest.mark.parametrize(
    ("command", "scenario"),
    [("consensus-bench compare --nemesis safe", {}), ("consensus-bench study", {"nemesis": {}})],
)
def test_a_nemesis_that_a_release_did_not_save_is_restored(command, scenario, tmp_path):
    calm = released_folder(tmp_path / "calm", "consensus-bench compare")
    faulty = released_folder(tmp_path / "faulty", command, **scenario)
    assert load_scenario(calm / "scenario.toml").nemesis is None
    assert load_scenario(faulty / "scenario.toml").nemesis == Nemesis(kinds=SAFE)
    assert differences(calm, faulty) == {"nemesis": (None, {"kinds": list(SAFE)})}


def test_the_derived_timeout_of_the_crash_trials_is_compared_if_both_runs_have_them(tmp_path):
    crashes = {"earlier": {"client_timeout_ms": 700.0}, "later": {"client_timeout_ms": 500.0}, "without": None}
    for name, crash in crashes.items():
        (tmp_path / name).mkdir()
        write_manifest(
            tmp_path / name, {"code": {"version": "0.5.0"}, "scenario": Scenario().identity(), "crash": crash}
        )
    assert differences(tmp_path / "earlier", tmp_path / "later") == {"crash.client_timeout_ms": (700, 500)}
    assert differences(tmp_path / "earlier", tmp_path / "without") == {}


def test_an_option_that_a_release_did_not_record_was_off(tmp_path):
    scenario = Scenario(protocols=("raft-etcd",)).identity()
    for name, recorded in {"earlier": {}, "off": {"follower_reads": False}, "on": {"follower_reads": True}}.items():
        (tmp_path / name).mkdir()
        options = {"raft-etcd": {"reads": "index", **recorded}}
        write_manifest(
            tmp_path / name, {"format": 1, "code": {"version": "0.2.0"}, "scenario": scenario, "options": options}
        )
    assert differences(tmp_path / "earlier", tmp_path / "off") == {}
    assert differences(tmp_path / "earlier", tmp_path / "on") == {"options.raft-etcd.follower_reads": (False, True)}


def test_a_nemesis_that_the_user_deleted_stays_deleted(tmp_path):
    folder = released_folder(tmp_path / "run", "consensus-bench compare --nemesis crash", nemesis={"kinds": ["crash"]})
    assert load_scenario(folder / "scenario.toml").nemesis is None


def test_an_edited_latency_table_gives_other_runs(tmp_path):
    table, hashes, results = tmp_path / "rtt.csv", set(), []
    for rtt_ms in (20, 60):
        table.write_text(f"source,destination,rtt_ms\na,b,{rtt_ms}\na,c,{rtt_ms}\nb,c,{rtt_ms}\n")
        hashes.add(code_hash(prepare(make_scenario({"topology": str(table)}))))
        out = tmp_path / str(rtt_ms)
        result = consensus_bench.elections(topology=str(table), sites="a,b,c", runs=3, out=out, jobs=1)
        results.append(result.elect_ms)
    assert len(hashes) == 2 and results[0] != results[1]


def test_the_contents_of_a_trace_and_the_way_to_read_it_are_part_of_a_run(tmp_path):
    trace, runs, study_keys = tmp_path / "trace.csv", set(), set()
    for operation, layout in (("get", {}), ("put", {}), ("put", {"key_column": "owner"})):
        rows = (f"{100 * n},{operation},k{n},u{n % 2}\n" for n in range(30))
        trace.write_text("time_ms,op,key,owner\n" + "".join(rows))
        data = {"protocols": ["raft"], "seeds": 1, "workload": {"preset": str(trace), **layout}}
        setup = prepare(make_scenario(data))
        assert prepare(make_scenario(saved_and_read(setup.scenario.identity(), tmp_path))).scenario == setup.scenario
        runs.add((code_hash(setup), str(setup.scenario.identity())))
        study_keys |= prepare_study(data | {"vary": {"leader": ["best"]}}).runs.keys()
    assert len(runs) == len(study_keys) == 3
