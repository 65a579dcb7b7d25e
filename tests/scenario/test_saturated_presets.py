"""A preset that the load saturates batches in every command, and neither loses for lack of it nor wins by it."""

import tomllib

import pytest

import consensus_bench
from consensus_bench.api.running import run_experiment
from consensus_bench.api.scenarios import read_scenario
from consensus_bench.experiments.study.spec import prepare_study
from consensus_bench.scenario.failover import Failover
from consensus_bench.scenario.scenario import Scenario

SLOW = {"receive_us": 1000, "send_us": 1000}
"""Unbatched, the leader of three handles about ten messages per operation, and so under 150 ops/s."""
CLUSTER = {"protocols": ["raft-etcd", "multi-paxos"], "sites": "Virginia:3", "profile": SLOW}
SHORT = CLUSTER | {"runs": 1, "duration": 3, "jobs": 1}


def batch_sizes(setup):
    return [entry.all_options(3).batch_size for entry in setup.entries]


@pytest.mark.parametrize("kind", [Scenario, Failover])
@pytest.mark.parametrize(
    ("given", "size"),
    [
        ({}, 1),
        ({"rate": 50}, 1),
        ({"rate": 160}, 100),
        ({"clients": 10}, 100),
        ({"clients": 1, "think_ms": 200}, 1),
        ({"rate": 160, "set": ["raft-etcd.batch_size=1"]}, 1),
        ({"rate": 160, "saturated_presets": "none"}, 1),
        ({"rate": 50, "faults": ["slow-cpu:leader@2"]}, 1),
        ({"rate": 160, "faults": ["crash:leader@2"]}, 100),
    ],
)
def test_the_load_decides_and_the_faults_do_not(kind, given, size):
    assert batch_sizes(read_scenario(None).setup(kind, CLUSTER | given)) == [size, 1]


def test_each_row_of_a_study_decides_as_its_command():
    study = prepare_study(Scenario.stored(CLUSTER | {"runs": 1}) | {"vary": {"rate": [50, 160]}})
    assert [batch_sizes(study.runs[keys[0]].setup) for _, keys in study.points] == [[1, 1], [100, 1]]


@pytest.mark.slow
@pytest.mark.xslow
def test_it_does_not_lose_for_lack_of_batching_and_cannot_win_by_it(tmp_path):
    given = SHORT | {"clients": 30, "no_sweeps": True}
    result = consensus_bench.compare(**given, out=tmp_path / "chosen")
    means = result.scores["execute_mean_ms"]
    assert means["raft-etcd"] < 0.7 * means["multi-paxos"]
    assert [each["winners"] for each in result.winners] == [[]]

    assert result.manifest["options"]["raft-etcd"]["batch_size"] == 100
    saved = tomllib.loads((result.folder / "scenario.toml").read_text())
    assert saved["resolved"]["saturated_presets"] == ["raft-etcd"]
    assert any("batch_size=100" in note.fact for note in result.notes)

    stated = consensus_bench.compare(**given, options=["raft-etcd.batch_size=100"], out=tmp_path / "stated")
    assert stated.scores["execute_mean_ms"].equals(means)
    assert [each["winners"] for each in stated.winners] == [["raft-etcd"]]

    study = run_experiment("study", None, SHORT | {"vary": {"clients": [30]}, "out": tmp_path / "study"})
    assert study.scores["execute_mean_ms"].tolist() == pytest.approx(means.tolist())
    assert [each["winners"] for each in study.winners] == [[]]


@pytest.mark.slow
def test_a_closed_loop_shows_its_throughput(tmp_path):
    result = consensus_bench.compare(**SHORT, clients=2, no_sweeps=True, out=tmp_path)
    [line] = (line for line in repr(result).splitlines() if line.split()[:1] == ["throughput"])
    printed = [float(word) for word in line.split() if word[0].isdigit()]
    assert printed == pytest.approx((6 * 1000 / result.scores["execute_mean_ms"]).tolist(), rel=0.1)  # Little's law
