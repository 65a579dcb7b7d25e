"""Scenarios and leak detection for the live tests."""

import tempfile
from contextlib import suppress
from pathlib import Path

import psutil
import pytest

from consensus_bench.live.run import LiveRun
from consensus_bench.live.scenario import prepare_live
from consensus_bench.scenario.run_list import plan

ZONES = {"sites": ["us-east-1:3"], "zone_rtt_ms": 20, "leader": "us-east-1b", "jitter": "none"}
needs_etcd = pytest.mark.etcd


def user_protocol(name):
    return f"{Path(__file__).with_name('live_protocols.py')}:{name}"


def live_run(protocol, **scenario):
    """Return a short run on three replicas, 20 ms apart, whose clients read and write one key."""
    workload = {"clients": 1, "conflict": 100, "reads": 0.3, "think_ms": 10} | scenario.pop("workload", {})
    live = prepare_live(
        ZONES | {"protocols": [protocol], "duration": 0.6, "warmup": 0, "workload": workload} | scenario, {}
    )
    (run,) = plan(live.simulated)
    return LiveRun(run.settings, live.etcd.get(run.protocol))


def running(processes):
    """Return the processes that have not exited."""
    alive = []
    for process in processes:
        with suppress(psutil.NoSuchProcess):
            if process.is_running() and process.status() != psutil.STATUS_ZOMBIE:
                alive.append(process)
    return alive


@pytest.fixture(autouse=True)
def no_leaks(tmp_path_factory, monkeypatch):
    """Fail a test that leaves a child process or a temporary file."""
    directory = tmp_path_factory.mktemp("data")
    monkeypatch.setenv("TMPDIR", str(directory))
    monkeypatch.setattr(tempfile, "tempdir", str(directory))
    before = set(psutil.Process().children())
    yield
    assert set(psutil.Process().children()) <= before
    assert list(directory.iterdir()) == []
