"""A run repeats without its latency table, and an input that is slow or unreadable gets the true reason."""

import logging
import shutil
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from edited_folders import without_checksums

import consensus_bench
from consensus_bench.contract import ConfigError
from consensus_bench.inputs.latency.loading import load_topology
from consensus_bench.inputs.workloads.trace_file import parse_trace
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario_file import load_scenario

ONE_WAY_US = ",Dublin,fir,oak,ash\nDublin,0,6000,32000,9000\nfir,6500,0,25000,9000\noak,32000,25000,0,30000\n"


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The folder of a run whose table is gone, and which has no copy of it, as up to release 0.16.0."""
    table = tmp_path_factory.mktemp("mine") / "rtt.csv"
    table.write_text(ONE_WAY_US)
    result = consensus_bench.compare(
        topology=str(table), table={"unit": "us", "latency": "one-way"}, sites=["oak", "Dublin:2", "fir"],
        protocols=["raft"], rate=40, runs=1, duration=2, no_sweeps=True, jobs=1, out=table.with_name("run"),
    )  # fmt: skip
    table.unlink()
    shutil.rmtree(result.folder / "tables")
    return without_checksums(result.folder)


def test_the_recorded_matrix_replaces_a_missing_table(shared: Path, caplog: pytest.LogCaptureFixture) -> None:
    with caplog.at_level(logging.INFO, "consensus_bench.tables"):
        topology = prepare(load_scenario(shared / "scenario.toml")).topology
    assert topology.rtt_ms == ((0, 64, 64, 50), (64, 0, 1, 12), (64, 1, 0, 12), (50, 13, 13, 0))
    assert (topology.name, topology.city("Dublin-b")) == ("rtt", "Dublin")
    assert str(shared / "manifest.json") in caplog.text


@pytest.mark.slow
def test_the_repeat_has_the_same_latencies(shared: Path, tmp_path: Path) -> None:
    copy = shutil.copytree(shared, tmp_path / "copy")
    again = consensus_bench.compare(copy / "scenario.toml", jobs=1, out=tmp_path / "again")
    assert len(again.latencies()) > 20
    assert again.latencies().equals(consensus_bench.load(shared).latencies())
    with pytest.raises(ConfigError, match="topology"):  # it would overwrite the only copy of the matrix
        consensus_bench.compare(copy / "scenario.toml", jobs=1, out=copy)


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("vary", [{"size": [16, 32]}, {"zone_rtt_ms": [1, 2]}])
def test_a_study_repeats_without_its_table_unless_the_round_trips_vary(vary: Any, tmp_path: Path) -> None:
    table = tmp_path / "rtt.csv"
    table.write_text(ONE_WAY_US)
    first = consensus_bench.study(
        vary, topology=str(table), table={"unit": "us", "latency": "one-way"}, client_sites=["Dublin:2", "fir"],
        protocols=["raft"], rate=40, runs=1, duration=2, jobs=1, out=tmp_path / "first",
    )  # fmt: skip
    table.unlink()
    shutil.rmtree(first.folder / "tables")

    repeat = partial(consensus_bench.study, scenario=first.folder / "scenario.toml", jobs=1, out=tmp_path / "again")
    if "size" in vary:
        assert list(repeat().scores["execute_mean_ms"]) == list(first.scores["execute_mean_ms"])
    else:
        with pytest.raises(ConfigError, match=r"rtt\.csv"):
            repeat()


def test_a_mistyped_table_is_not_replaced(shared: Path, tmp_path: Path) -> None:
    scenario = shutil.copytree(shared, tmp_path / "copy") / "scenario.toml"
    scenario.write_text(scenario.read_text().replace("rtt.csv", "other.csv"))
    with pytest.raises(ConfigError, match=r"other\.csv"):
        prepare(load_scenario(scenario))


def test_a_table_may_have_the_name_of_a_manifest(tmp_path: Path) -> None:
    (tmp_path / "manifest.json").write_text('[{"source": "elm", "destination": "fir", "rtt_ms": 12}]')
    assert load_topology(str(tmp_path / "manifest.json")).rtt("fir", "elm") == 12


def test_a_translated_ping_gets_its_remedy(tmp_path: Path) -> None:
    (tmp_path / "elm.txt").write_text("--- fir Ping-Statistiken ---\nrtt min/avg/max/mdev = 12.0/12.5/12.9/0.2 ms\n")
    with pytest.raises(ConfigError, match="LC_ALL=C ping"):
        load_topology(str(tmp_path))


@pytest.mark.parametrize(("rows", "is_announced"), [(4, False), (400, True)])
def test_a_long_trace_is_announced_before_it_is_read(
    rows: int, is_announced: bool, caplog: pytest.LogCaptureFixture
) -> None:
    data = b"time_ms,op,key\n0,put,a\n1,put,a,surplus\n" + rows * (b"2,put," + 10_000 * b"k" + b"\n")
    with caplog.at_level(logging.INFO, "consensus_bench.tables"), pytest.raises(ConfigError):
        parse_trace(data, "big.csv")
    assert (" MB" in caplog.text) == ("4 MB" in caplog.text) == is_announced
