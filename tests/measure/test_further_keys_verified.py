"""The checks of a simulated run compare the further keys of its commands with what the clients sent."""

import first_key_protocols as first_key
import pytest
from four_sites import setup_with
from msgspec.structs import replace

from consensus_bench.experiments.variants import with_sweeps
from consensus_bench.measure.execution import measure
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.simulation.outage_probes import FIRST_PROBE_KEY, Probes, add_probes
from consensus_bench.simulation.world import World
from consensus_bench.verification.online import NON_TRIVIALITY
from consensus_bench.verification.real_time import REAL_TIME

PROBES = Probes(rate=10, reads=0.0, size=16)


def run_of(**settings):
    return with_sweeps(setup_with(**settings))[0]


def violations(run):
    return {check.property: check.detail for check in measure(run).checks if check.verdict == "violated"}


def test_a_run_with_probes_passes():
    assert violations(replace(run_of(keys_per_command=3), probes=PROBES)) == {}


def test_probes_have_as_many_keys_as_the_workload_and_share_none_with_it():
    world = World(run_of(keys_per_command=3).settings)
    add_probes(world, PROBES)
    world.run()
    probes = [command for command in world.verifier.chosen() if command.key >= FIRST_PROBE_KEY]
    world.close()
    assert {len({key for key in command.keys if key >= FIRST_PROBE_KEY}) for command in probes} == {3}


@pytest.mark.parametrize(("protocol", "expected"), [
    ("atlas", []), (f"{first_key.__file__}:DropsKeys", [NON_TRIVIALITY]),
    (f"{first_key.__file__}:ReadsWhatItShouldWrite", [NON_TRIVIALITY]),
], ids=["atlas", "DropsKeys", "ReadsWhatItShouldWrite"])  # fmt: skip
def test_a_protocol_must_keep_the_keys_of_a_trace_whose_commands_differ_in_size(protocol, expected, tmp_path):
    rows = [f"{n},{50 * n},put,{key}" for n in range(20) for key in range(1 + n % 3)]
    (tmp_path / "t.csv").write_text("\n".join(["txn_id,time_ms,op,key", *rows]))
    workload = {"preset": str(tmp_path / "t.csv"), "command_column": "txn_id"}
    settings = {"protocols": [protocol], "workload": workload, "client_sites": "Tokyo", "no_sweeps": True}
    found = violations(with_sweeps(prepare(make_scenario(settings)))[0])
    assert list(found) == expected and all("command.more_keys" in detail for detail in found.values())


@pytest.mark.parametrize(("keys", "expected"), [(1, []), (2, [REAL_TIME])])
def test_an_order_that_contradicts_only_real_time_is_caught(keys, expected):
    workload = {"keys": "uniform", "records": 4, "keys_per_command": keys, "think_ms": 20, "swaps": 0.5}
    assert list(violations(run_of(protocols=[f"{first_key.__file__}:SortsBatches"], workload=workload))) == expected
