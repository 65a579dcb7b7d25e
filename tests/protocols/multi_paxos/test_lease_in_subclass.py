"""Under every driver, a subclass of Multi-Paxos finds the lease's duration in the options of its constructor."""

from pathlib import Path

import pytest
from blank_figures import skip_reports

import consensus_bench
from consensus_bench.checking.harness.manual import ManualNetwork

CAUTIOUS = f"{Path(__file__).with_name('half_lease.py')}:Cautious"
SMALL = {"sites": ["Virginia", "Oregon", "Dublin"], "runs": 1, "jobs": 1}


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    skip_reports(monkeypatch)


@pytest.mark.slow
@pytest.mark.parametrize("suffix", ["", "+groups"])
def test_it_reads_as_fast_as_its_base(suffix):
    reads = {"duration": 2, "clients": 1, "read_percent": 90, "read_by": "lease", "no_sweeps": True}
    protocols = [f"multi-paxos{suffix}", f"{CAUTIOUS}{suffix}"]
    base, cautious = consensus_bench.compare(protocols=protocols, **SMALL, **reads).scores["read_mean_ms"]
    assert cautious == pytest.approx(base, rel=0.05)


def test_it_is_elected():
    assert consensus_bench.elections(protocol=CAUTIOUS, runs=1, jobs=1).elect_ms[0] > 0


def test_it_is_checked():
    assert ManualNetwork(CAUTIOUS).trace().replicas == 3
    assert not consensus_bench.explore(CAUTIOUS, states=50).violation
