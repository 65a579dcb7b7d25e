"""A cluster whose links alone exceed the memory is refused before any work."""

import pytest

from consensus_bench.api.running import run_experiment
from consensus_bench.contract import ConfigError

ZONES = {"sites": "us-east-1:26", "protocols": ["raft"]}


@pytest.mark.parametrize(
    ("kind", "settings", "named"),
    [
        ("elections", {"replicas": 1001}, "--replicas"),
        ("elections", {"replicas": 10**9}, "--replicas"),
        ("elections", {"sites": "us-east-1:26"}, "--sites"),
        ("study", {"kind": "elections", "vary": ["replicas=5,1001"]}, "--replicas"),
        ("study", ZONES | {"vary": ["size=1,2"]}, "sites"),
        *((kind, ZONES, "sites") for kind in ("compare", "failover", "throughput")),
    ],
)
def test_every_command_refuses_it(kind, settings, named, tmp_path, monkeypatch):
    monkeypatch.setattr("consensus_bench.scenario.memory_limit.memory_limit", lambda: 1e6)
    with pytest.raises(ConfigError, match=f"replicas need .* reduce {named}"):
        run_experiment(kind, None, settings | {"out": tmp_path / "out"})
    assert not (tmp_path / "out").exists()
