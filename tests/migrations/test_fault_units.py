"""A fault's delay, offset and period need a unit, and stored ones get theirs."""

import pandas as pd
import pytest
from edited_folders import without_checksums

import consensus_bench
from consensus_bench.contract import ConfigError
from consensus_bench.migrations.fault_units import text_with_units
from consensus_bench.scenario.scenario_file import load_scenario
from consensus_bench.simulation.faults.parsing import fault_line, parse_fault


@pytest.mark.parametrize(
    ("fault", "offered"),
    [
        ("slow-link:leader@4+4,delay=50", "delay=50ms or delay=50s"),
        ("slow-link:leader@2+4.9,every=5,delay=500", "delay=500ms"),
        ("slow-fsync:leader,delay=0.2", "delay=0.2s"),
        ("clock-skew:leader,offset=-3", "offset=-3ms"),
        ({"kind": "flapping", "target": "all", "period": 2}, "period=2s"),
    ],
)
def test_a_bare_number_is_refused(fault, offered):
    with pytest.raises(ConfigError, match=offered):
        parse_fault(fault)


@pytest.mark.parametrize("line", ["slow-link:a@3+2,delay=2s", "slow-link:a,delay=0,factor=2.0", "flapping:a,period=3s"])
def test_a_fault_is_written_as_it_can_be_typed(line):
    assert fault_line(parse_fault(line)) == line


@pytest.mark.parametrize(
    ("stored", "expected"),
    [
        ("slow-link:a@1,delay=2,factor=3", "slow-link:a@1,delay=2s,factor=3"),
        ("fault=clock-skew:a,offset=-0.5 seed=1", "fault=clock-skew:a,offset=-0.5s seed=1"),
        ("flapping:a,period=10;none", "flapping:a,period=10s;none"),
        *((line, line) for line in ("x,delay=25ms", "x,delay=2.5 MS", "x,delay=0", "x,period=1m30s", "x,every=5")),
    ],
)
def test_stored_lines(stored, expected):
    assert text_with_units(stored) == expected


def test_a_stored_scenario_keeps_its_seconds(tmp_path):
    faults = 'faults = ["slow-link:leader@1,delay=2", { kind = "flapping", target = "all", at = 2, period = 0.5 }]'
    file = tmp_path / "old.toml"
    file.write_text(f"version = 16\n{faults}")
    assert [*map(fault_line, load_scenario(file).faults)] == [
        "slow-link:leader@1,delay=2s",
        "flapping:all@2,period=500ms",
    ]

    file.write_text(faults)
    with pytest.raises(ConfigError, match="needs a unit"):
        load_scenario(file)


@pytest.mark.slow
def test_a_stored_folder_opens(tmp_path):
    fault = "slow-link:leader,delay=2s"
    made = consensus_bench.failover(protocols="raft", sites="London:3", faults=[fault], runs=1, rate=20, out=tmp_path)
    scores, count = made.scores, len(made.latencies())
    without_checksums(tmp_path)

    for file in (*tmp_path.glob("*.csv"), tmp_path / "manifest.json"):
        file.write_text(file.read_text().replace("delay=2s", "delay=2"))
    operations = pd.read_parquet(tmp_path / "operations.parquet")
    operations.assign(fault=fault.removesuffix("s")).to_parquet(tmp_path / "operations.parquet")

    loaded = consensus_bench.load(tmp_path)
    pd.testing.assert_frame_equal(loaded.scores, scores)
    assert len(loaded.latencies()) == count > 0
