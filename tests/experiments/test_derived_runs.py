"""A derived run differs from the scenario's own only in the settings that are listed here."""

import msgspec
import pytest

from consensus_bench.experiments.comparison.workloads import alternatives
from consensus_bench.experiments.variants import with_sweeps
from consensus_bench.scenario import election_setup
from consensus_bench.scenario.elections import Elections
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import main_settings, plan
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.simulation.world_state import Settings

UNUSUAL = {
    "topology": "aws-2020",
    "sites": "Virginia,Dublin,Tokyo",
    "client_sites": "Virginia=3,Sydney",
    "leader": "Dublin",
    "route": "leader",
    "local_rtt": 0.7,
    "jitter": "lognormal:0.2",
    "profile": "zero",
    "client_timeout": 1234,
    "state_size": "1MB",
    "retries": 2,
    "backoff": 50,
    "drop_after": "2s",
    "duration": 9,
    "warmup": 3,
    "seed": 7,
    "size": 999,
    "rate": 777,
    "conflict": 7,
    "read_percent": 30,
    "heartbeat": 70,
    "set": ["thrifty=true", "raft.batch_size=5"],
}
LENGTH = {"duration_s", "warmup_s"}
CHANGED = {
    "load": {"workload.rate", *LENGTH},
    "conflict": {"workload.conflict", *LENGTH},
    "hot_key": {"workload.conflict", "duration_s"},
    "heavy_load": {"workload.rate", *LENGTH},
    "best_reads": {"options.reads", "duration_s"},
    "best_sites": {"replicas", "first_leader", "duration_s"},
}
NOT_VARIED = {
    "no scenario sets it": {"drain_s", "crashable", "reroute", "paced"},
    "only the main runs are disturbed": {"faults", "nemesis", "processes", "topology"},
    "it replaces the generated workload": {"trace"},
}


def setup_of(**changes):
    return prepare(Scenario.of(Scenario.stored(UNUSUAL | changes)))


def entries_of(settings):
    found = msgspec.structs.asdict(settings)
    tables = {"workload": msgspec.structs.asdict(found.pop("workload")), "options": found.pop("options")}
    geography = found.pop("geography")
    found["local_ns"] = geography.one_way_ns[0][0]
    for role in ("replicas", "clients"):
        found[role] = [geography.places[place] for place in getattr(geography, role)]
    return found | {f"{name}.{key}": value for name, table in tables.items() for key, value in table.items()}


def differences(setup, runs):
    own = {entry.label: entries_of(main_settings(setup, entry, 7)) for entry in setup.entries}
    pairs = [(own[run.protocol], entries_of(run.settings)) for run in runs]
    return {name for main, derived in pairs for name in main | derived if main.get(name) != derived.get(name)}


def test_the_scenario_changes_every_setting_of_a_run():
    settings = plan(setup_of())[0].settings
    usual = {each.name for each in msgspec.structs.fields(Settings) if getattr(settings, each.name) == each.default}
    assert usual == set().union(*NOT_VARIED.values())


@pytest.mark.parametrize("purpose", ["load", "conflict"])
def test_a_sweep_keeps_the_scenario(purpose):
    setup = setup_of(load_rates="10,20", sweep_warmup=0.5)
    assert differences(setup, [run for run in with_sweeps(setup) if run.purpose == purpose]) == CHANGED[purpose]


@pytest.mark.parametrize(("clients", "count"), [("Virginia=3,Sydney", 4), (None, 4)])
def test_the_scorecards_other_workloads_keep_the_scenario(clients, count):
    setup = setup_of(client_sites=clients)
    rows = {}
    for each in alternatives(setup):
        rows.setdefault(each.name, []).extend(each.runs)
    assert len(rows) == count
    for name, runs in rows.items():
        assert differences(setup, runs) == CHANGED[name]
        assert {run.shares for run in runs} == {setup.shares}


@pytest.mark.parametrize(
    ("protocol", "options", "missing"),
    [
        ("raft", {}, []),
        ("multi-paxos", {}, []),
        ("raft", {"sticky_leader": True}, ["sticky_leader"]),
        ("raft-etcd", {}, ["pre_vote"]),
        ("raft-etcd", {"pre_vote": True, "check_quorum": True}, []),
        ("raft-hashicorp", {}, ["sticky_leader", "polled_timeouts", "pre_vote"]),
    ],
)
def test_elections_name_the_options_that_they_omit(protocol, options, missing, caplog):
    warning = "".join(election_setup.prepare(Elections(protocol=protocol, options=options)).warnings)
    assert [name for name in ("sticky_leader", "polled_timeouts", "pre_vote") if name in warning] == missing
    assert ("consensus-bench failover" in caplog.text) == bool(missing)
