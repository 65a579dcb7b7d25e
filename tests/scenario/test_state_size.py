"""The setting ``state_size``: its default, its saved form, and what refuses it."""

from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from consensus_bench.api.scenarios import read_scenario
from consensus_bench.contract import ConfigError
from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.inputs.workloads.sizes import parse_size
from consensus_bench.lab.manifest import manifest_settings
from consensus_bench.migrations.scenarios import SCENARIO_VERSION
from consensus_bench.report.common.setup.conditions import run_lines
from consensus_bench.scenario.fault_support import unsupported_faults
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.scenario import Scenario, make_scenario
from consensus_bench.scenario.size_settings import rounded_size_text, size_text
from consensus_bench.scenario.study_grid import parse_vary

SIZES = [
    ({}, 0),
    ({"workload": "zipf", "size": "500KB"}, 0),
    ({"records": 500}, 0),
    ({"workload": "uniform", "records": 500}, 500 * 16),
    ({"workload": "uniform", "records": 100_000, "size": 10}, 1_000_000),
    ({"workload": "uniform", "records": 500, "preloaded": False}, 0),
    ({"workload": "ycsb-a"}, 1000 * 1000),
    ({"workload": "ycsb-b", "records": 2_000_000}, 2_000_000_000),
    ({"workload": "ycsb-a", "state_size": 0}, 0),
    ({"state_size": "1.5GB"}, 3 << 29),
    ({"state_size": "2 TB"}, 2 << 40),
]


@pytest.mark.parametrize(("given", "size"), SIZES, ids=str)
def test_the_size_is_given_or_follows_from_stated_records_and_survives_saving(given, size):
    scenario = make_scenario({**given, "protocols": ["raft"], "seeds": 1})
    assert (scenario.state_size or 0) == size
    assert Scenario.of(scenario.as_data()) == scenario


def test_a_ycsb_file_gives_its_runs_the_size_of_its_records(tmp_path):
    file = tmp_path / "workload.properties"
    file.write_text("recordcount=3000\nfieldcount=2\nfieldlength=50\nreadproportion=0.5\nupdateproportion=0.5\n")
    runs = plan(prepare(make_scenario({"workload": str(file), "protocols": ["raft"], "seeds": 1})))
    assert {run.settings.state_bytes for run in runs} == {3000 * 100}


@pytest.mark.parametrize(
    "text",
    ['workload = "ycsb-a"', '[workload]\npreset = "uniform"\nrecords = 100000', 'workload = "zipf"\nrecords = 50'],
)
def test_a_scenario_of_an_earlier_version_has_no_size(text, tmp_path):
    def size(version):
        file = tmp_path / f"{version}.toml"
        file.write_text(f"version = {version}\n{text}")
        return read_scenario(file).settings(Scenario, {}).state_size

    assert (size(12), size(15)) == (0, 0)
    assert size(SCENARIO_VERSION) > 0


@pytest.mark.parametrize("size", ["lots", "-1GB", "1.5", "9999TB", -1])
def test_a_bad_size_is_refused(size):
    with pytest.raises(ConfigError, match=r"state.size"):
        make_scenario({"state_size": size})


@pytest.mark.parametrize("size", ["0", "1GB"])
def test_a_lost_disk_is_refused_at_any_size_for_the_shipped_protocols_without_repair(size):
    given = {"protocols": ["raft", "mencius", "atlas"], "state_size": size}
    prepare(make_scenario({**given, "faults": ["crash:Dublin@2+1"]}))
    lost = {**given, "faults": ["crash:Dublin@2+1,disk=lose"]}
    with pytest.raises(ConfigError, match="mencius and atlas cannot repair a lost disk"):
        prepare(make_scenario(lost))
    prepare(make_scenario({**lost, "protocols": ["raft"]}))


@pytest.mark.parametrize("size", ["0", "1GB"])
def test_a_users_protocol_without_repair_may_lose_its_disk(size):
    own = f"{Path(__file__).parents[2] / 'docs/examples/mini_raft.py'}:MiniRaft"
    setup = prepare(make_scenario({"protocols": [own], "state_size": size, "faults": ["crash:Dublin@2+1,disk=lose"]}))
    assert len(list(unsupported_faults(setup.scenario, setup.entries))) == 1


@pytest.mark.parametrize(
    ("size", "text"), [(500 << 20, "500 MB"), (1023 << 20, "0.999 GB"), (2_000_000_000, "1.86 GB"), (2 << 40, "2 TB")]
)
def test_a_size_is_shown_in_the_units_in_which_it_is_typed(size, text):
    assert rounded_size_text(size) == text


@pytest.mark.parametrize(
    "text",
    ["1 byte", "3,000 bytes", "1.25 KB", "48 KB", "1,023 MB", "1.33 GB", "1,000,000,000 bytes", "2 TB"],
)
def test_an_exact_size_is_shown_as_it_is_typed(text):
    assert size_text(parse_size(text.replace(",", ""))) == text


@given(st.integers(0, 1 << 50))
def test_no_two_sizes_have_the_same_exact_text(size):
    assert parse_size(size_text(size).replace(",", "")) == size


def test_a_study_takes_the_sizes_of_the_state_as_numbers():
    assert parse_vary({"state-size": "0,100MB,1GB"}) == {"state_size": (0, 100 * 1024**2, 1024**3)}
    assert [*map(repr, parse_vary({"state_size": "1e3,1KB"})["state_size"])] == ["1000", "1024"]
    for values, cause in (("1GB,1024MB", "1GB is given twice"), ("1GB,lots", "state_size: lots")):
        with pytest.raises(ConfigError, match=cause):
            parse_vary({"state_size": values})


@pytest.mark.parametrize(("given", "is_stated"), [({"state_size": "2GB"}, True), ({"workload": "ycsb-a"}, False)])
def test_the_setup_line_states_a_size_that_matters(given, is_stated):
    setup = prepare(make_scenario(given))
    manifest = Manifest.of(manifest_settings(setup) | {"kind": "compare", "scenario": setup.scenario.identity()})
    text = " ".join(run_lines(manifest))
    assert ("2 GB" in text, "of data" in text) == (is_stated, is_stated)
