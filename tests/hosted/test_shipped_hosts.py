"""The hosts of the real libraries. Each test is skipped without its toolchain."""

import re
from pathlib import Path

import pytest
from hosted_clusters import ALL, SMALL, WRITES, cluster, simulate
from released import invoke

import consensus_bench
from consensus_bench.checking.soak.liveness_scenarios import draw_liveness
from consensus_bench.checking.soak.run import run_scenario
from consensus_bench.contract import HandOver, Snapshot
from consensus_bench.contract.registry import find_protocol, is_hosted, protocol_names
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.simulation.world import World

SHIPPED = [name for name in protocol_names() if is_hosted(name)]
VERSIONS = {"lib-etcd-raft": "3.7.0", "lib-etcd-raft@3.6.0": "3.6.0", "lib-raft-rs": "0.7.0", "lib-omnipaxos": "0.2.4"}


@pytest.mark.slow
@pytest.mark.parametrize("spec", [*SHIPPED, "lib-etcd-raft@3.6.0"])
def test_the_host_builds_and_conforms(library, spec):
    assert find_protocol(library(spec)).implementation().version == VERSIONS[spec]


@pytest.mark.parametrize("spec", SHIPPED)
def test_the_library_survives_restarts_with_every_feature_it_has(library, spec):
    messages = find_protocol(library(spec)).messages
    faults = [
        "crash:Dublin@0.5+1",
        "crash:Dublin@2.5+0.2",
        *(["hand-over:leader@4,to=Oregon"] * (HandOver in messages)),
    ]
    world = simulate(spec, faults, **({"snapshot_every": 5} if Snapshot in messages else {}))
    assert HandOver not in messages or world.elections[-1][1] == 1


@pytest.mark.slow
@pytest.mark.parametrize("spec", ["lib-etcd-raft", "lib-raft-rs"])
def test_a_snapshot_that_fills_the_nic_causes_no_election(library, spec):
    scenario = draw_liveness(library(spec), 69)
    verdict = run_scenario(scenario)
    assert (scenario.name, verdict.property, verdict.elections) == ("large-snapshot", "", 1)


@pytest.mark.slow
@pytest.mark.parametrize("spec", ["lib-etcd-raft", "lib-raft-rs"])
@pytest.mark.parametrize("lost", [False, True])
def test_a_snapshot_is_sent_again_only_if_it_was_lost(library, spec, lost):
    network, leader = cluster(library(spec), snapshot_every=2, retry_ms=2000)
    behind, other = (me for me in ALL if me != leader)
    for write in WRITES[1:]:
        network.submit(leader, write)
        network.exchange((leader, other))
    held = set()

    def beat():
        network.fire(leader, "tick")
        network.settle(lambda envelope: not envelope.kind.startswith("MsgSnap"))
        held.update(each.number for each in network.in_flight())

    for _ in range(10):
        beat()
    assert len(held) == 1
    if lost:
        for _ in range(20):
            beat()
        assert len(held) == 2
    network.deliver(leader, behind, network.in_flight()[-1].kind, nth=len(held))
    for _ in range(30):
        beat()
    assert len(held) == 1 + lost
    assert network.execution.servers[behind].executed == len(WRITES)


@pytest.mark.slow
@pytest.mark.parametrize("spec", ["lib-etcd-raft", "lib-raft-rs"])
def test_a_follower_catches_up_from_a_snapshot_on_a_slow_link(library, spec):
    data = {"sites": ["Virginia", "Ohio", "Tokyo"], "client_sites": ["Virginia"], "leader": "Virginia", "seeds": 1}
    data |= {"duration": 12, "load_rates": [], "conflict_levels": [], "workload": {"rate": 40, "size": 65536}}
    data |= {"protocols": [library(spec)], "faults": ["crash:Tokyo@1+5"], "profile": {"link_mbps": 80}}
    [run] = plan(prepare(make_scenario(data | {"options": {"*": {"snapshot_every": 100}}})))
    world = World(run.settings)
    world.run()
    assert world.verifier.executions(2) >= world.verifier.executions(0) - 20


@pytest.mark.slow
@pytest.mark.xslow
def test_files_do_not_depend_on_the_number_of_jobs(library, tmp_path):
    settings = SMALL | {"protocols": [library(spec) for spec in SHIPPED], "runs": 2, "no_sweeps": True}
    for jobs in (1, 2):
        assert consensus_bench.compare(**settings | {"jobs": jobs}, out=tmp_path / str(jobs)).ok
    for name in ("summary.csv", "costs.csv", "operations.parquet"):
        assert (tmp_path / "1" / name).read_bytes() == (tmp_path / "2" / name).read_bytes()


@pytest.mark.slow
def test_the_guide_compares_two_releases_of_a_library(library, tmp_path):
    library("lib-etcd-raft@3.6.0")
    library("lib-etcd-raft")
    guide = (Path(__file__).parents[2] / "docs/guide/hosts.md").read_text(encoding="utf-8")
    [command] = re.findall(r"^ {4}consensus-bench (.*@.*)", guide, re.MULTILINE)
    light = ("--runs", 1, "--clients", 1, "--duration", 2, "--jobs", 1, "--out", tmp_path)
    assert invoke(*command.split(), *light).exit_code == 0
    assert set(consensus_bench.load(tmp_path).summary["protocol"]) == {"old", "new"}
