"""Which responses carry a value, by default and in the scenarios of earlier releases."""

import pytest

from consensus_bench.contract.control import Snapshot
from consensus_bench.measure.operations import operations_of
from consensus_bench.scenario.command_line import command_line
from consensus_bench.scenario.given import merged
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.scenario import Scenario, make_scenario
from consensus_bench.simulation.operations import KINDS
from consensus_bench.simulation.world import World

SIZE = 5000


@pytest.fixture(autouse=True)
def _trace(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "trace.csv").write_text("time_ms,operation,key\n0,put,a\n900,get,b\n")


def responses(data):
    workload = make_scenario(data).workload
    return workload.preloaded, workload.swaps, workload.issued_swaps


@pytest.mark.parametrize(
    ("workload", "current", "former"),
    [
        ({}, (True, 0, 0.5), (False, 0.5, 0.5)),
        ({"preset": "zipf", "reads": 0.5}, (True, 0, 0.25), (False, 0.25, 0.25)),
        ({"swaps": 0.1, "checker_swaps": True}, (True, 0.1, 0.1), (False, 0.1, 0.1)),
        ({"swaps": 0}, (True, 0, 0), (False, 0, 0)),
        ("ycsb-f", (True, 0.5, 0.5), (True, 0.5, 0.5)),
        ("trace.csv", (True, 0, 0), (False, 0, 0)),
    ],
)
def test_each_version_keeps_its_responses_when_it_is_saved_again(workload, current, former):
    for version, expected in ((10, current), (9, former)):
        data = {"version": version, "workload": workload}
        assert responses(data) == responses(make_scenario(data).identity()) == expected


def test_the_default_scenario_has_the_default_workload():
    assert Scenario().workload == make_scenario({}).workload


@pytest.mark.parametrize(("given", "preset"), [({}, "ycsb-b"), ({"swaps": 0}, "zipf")])
def test_another_preset_keeps_only_the_swaps_that_the_user_chose(given, preset):
    saved = make_scenario({"workload": given}).identity()
    changed = merged(saved, {"workload": {"preset": preset}})
    assert make_scenario(changed).workload.issued_swaps == 0


@pytest.mark.parametrize("preset", ["ycsb-a", "ycsb-b", "ycsb-f"])
def test_a_saved_scenario_that_states_the_checkers_swaps_leaves_another_preset_intact(preset):
    saved = make_scenario({"workload": {"preloaded": False, "swaps": 0.5}}).identity()
    assert responses(merged(saved, {"workload": preset})) == responses({"workload": preset})


@pytest.mark.parametrize("preset", ["conflict", "ycsb-b"])
@pytest.mark.parametrize("flag", [{"swaps": 0}, {"swaps": 0.01}], ids=str)
def test_a_flag_gives_a_saved_scenario_the_responses_of_its_command(preset, flag):
    saved = make_scenario({"workload": preset}).identity()
    assert responses(merged(saved, {"workload": flag})) == responses({"workload": {"preset": preset, **flag}})


def test_the_command_line_repeats_the_responses():
    assert "workload." not in command_line(make_scenario({}))
    assert {"workload.preloaded=false", "workload.swaps=0.5"} <= {*command_line(make_scenario({"version": 9})).split()}
    assert "checker_swaps=true" in command_line(
        make_scenario({"workload": {"preset": "ycsb-a", "checker_swaps": True}})
    )


def finished(protocol, **workload):
    data = {"protocols": [protocol], "sites": ["Virginia:3"], "seeds": 1, "warmup": 0, "duration": 0.05}
    data["workload"] = {"clients": 1, "size": SIZE, "reads": 0.3, **workload}
    world = World(plan(prepare(make_scenario(data)))[0].settings)
    world.run()
    return world


@pytest.mark.parametrize("protocol", ["raft", "epaxos"])
def test_the_checkers_swaps_cost_as_much_as_puts(protocol):
    checked = finished(protocol)
    assert KINDS.index("swap") in operations_of(checked).kind
    assert checked.usage() == finished(protocol, swaps=0).usage() != finished(protocol, swaps=0.35).usage()


@pytest.mark.parametrize(("workload", "counted"), [({}, ["get"]), ({"swaps": 0.35}, ["get", "swap"])])
def test_a_snapshot_has_only_the_results_that_clients_asked_for(workload, counted):
    world = finished("raft", **workload)
    table = operations_of(world)
    for kind in ("get", "swap"):
        rows = table[table.kind == KINDS.index(kind)]
        cached = (int(rows.client[0]), int(rows.sequence[0]), 7)
        assert world.transfers.payload_bytes(Snapshot(1, (), (cached,)), []) == SIZE * (kind in counted)
