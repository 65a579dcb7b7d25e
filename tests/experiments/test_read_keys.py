"""Keys that a command only reads, from the workload to the verdict."""

import random

import pytest
from pytest import approx

import consensus_bench
from consensus_bench.api.scenarios import Source
from consensus_bench.contract import ConfigError
from consensus_bench.measure.execution import measure
from consensus_bench.measure.run import Run
from consensus_bench.migrations.scenarios import migrate_scenario
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import run_settings
from consensus_bench.scenario.scenario import Scenario, make_scenario

SITES = ["London", "Ohio", "Tokyo"]


def with_price_list(tmp_path, protocol, write_every):
    """Each of 300 commands writes an order. It reads the prices, except that one in ``write_every`` writes them."""
    draw = random.Random(1)
    lines = ["time_ms,id,op,key"]
    for number in range(300):
        ms = 5 * number + draw.random()
        lines.append(f"{ms:.2f},{number},put,order{number}")
        if write_every:
            lines.append(f"{ms:.2f},{number},{'get' if (number + 50) % write_every else 'put'},prices")
    (file := tmp_path / f"{write_every}.csv").write_text("\n".join(lines))
    workload = {"preset": str(file), "command_column": "id"}
    setup = prepare(make_scenario({"protocols": [protocol], "workload": workload, "no_sweeps": True, "sites": SITES}))
    settings = run_settings(setup, setup.entries[0], 1, setup.workload, setup.scenario.duration, setup.scenario.warmup)
    return measure(Run("main", protocol, 1, 0, settings, 0)).numbers.execute.mean_ms


@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["epaxos", "atlas", "mencius"])
def test_a_shared_key_costs_only_as_far_as_it_is_written(protocol, tmp_path):
    unshared, never, seldom, always = (with_price_list(tmp_path, protocol, every) for every in (0, 10**6, 100, 1))
    assert never == approx(unshared, abs=0.1)
    assert never < seldom < always


@pytest.mark.parametrize(
    "chosen", [{"workload": "zipf"}, {"workload": "conflict"}, {"conflict": 2}, {"keys": "uniform"}]
)
def test_several_keys_need_a_choice_of_whether_they_are_shared(chosen):
    with pytest.raises(ConfigError, match=r"--workload zipf.*--conflict"):
        Source({}).settings(Scenario, {"keys_per_command": 4})
    assert Source({}).settings(Scenario, {"keys_per_command": 4, **chosen}).workload.key_count == 4


@pytest.mark.slow
def test_a_study_needs_that_choice_too(tmp_path):
    with pytest.raises(ConfigError, match="--workload zipf"):
        consensus_bench.study(vary={"keys_per_command": [1, 4]}, out=tmp_path / "study")


@pytest.mark.parametrize("stored", [
    {"workload": {"keys_per_command": 4}}, {"keys_per_command": 4}, {"vary": {"keys-per-command": [1, 4]}},
])  # fmt: skip
def test_a_stored_scenario_keeps_its_unshared_keys(stored):
    assert migrate_scenario({"version": 16, **stored}).data["workload"]["preset"] == "conflict"
