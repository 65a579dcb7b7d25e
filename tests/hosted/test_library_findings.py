"""Written schedules for the shipped hosts, and the findings of docs/internals/library-bugs.md."""

import pytest
from hosted_clusters import ALL, READS, WRITES, cluster, elect
from stored_seeds import first_hit

from consensus_bench.checking.random_runs.recorder import execution_of
from consensus_bench.checking.soak.liveness_scenarios import EVERY, KINDS, draw_liveness
from consensus_bench.checking.soak.run import Verdict, run_scenario
from consensus_bench.checking.soak.scenarios import Fixed, draw
from consensus_bench.checking.soak.schedules import schedule_violated, with_schedules


def results(network):
    return {answer.command: answer.result for step in network.execution.steps for answer in step.answered}


@pytest.mark.parametrize(
    ("spec", "stale"), [("lib-etcd-raft@3.6.0", True), ("lib-etcd-raft", False), ("lib-raft-rs", True)]
)
def test_a_delayed_retry_and_acknowledgement_cause_a_stale_read(library, spec, stale):
    network, old = cluster(library(spec))
    reader, slow = (me for me in ALL if me != old)
    network.submit(reader, READS[0])
    network.fire(reader, "read")
    retry = network.in_flight()[-1]
    network.settle(lambda envelope: envelope is not retry and envelope.source != slow)
    assert results(network)[READS[0]] == 1

    delayed = network.in_flight()
    network.submit(elect(network, (reader, slow)), WRITES[1])
    network.exchange((reader, slow))
    assert WRITES[1] in results(network)

    network.submit(old, READS[1])
    for envelope in delayed:
        network.execution.call("deliver", old, envelope.number)
    violation = network.execution.violation
    expected = (1, "linearizability") if stale else (None, None)
    assert (results(network).get(READS[1]), violation and violation.property) == expected


@pytest.mark.slow
@pytest.mark.xslow
def test_default_schedules_find_the_stale_read_and_minimize_it(library):
    spec = library("lib-etcd-raft@3.6.0")

    def attempt(seed):
        verdict = with_schedules(Verdict(seed), draw(spec, seed), Fixed())
        return verdict if verdict.property else None

    found = first_hit(f"schedules {spec}", attempt, range(1, 60))
    assert "invariant 'reads'" in found.detail
    small = execution_of(schedule_violated(draw(spec, found.seed), Fixed(), found.schedule))
    assert small is not None and small.trace(spec).violation is not None and len(small.events) < small.taken


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("spec", ["lib-raft-rs", "lib-omnipaxos"])
@pytest.mark.parametrize("missed", [1, 7], ids=["entries", "snapshot"])
def test_a_follower_catches_up_and_restarts_with_all_writes(library, spec, missed):
    """With one missed entry, OmniPaxos sends the delta snapshot that loses entries with the crate's own storage."""
    network, leader = cluster(library(spec), snapshot_every=4)
    behind, other = (me for me in ALL if me != leader)
    for write in WRITES[1 : 1 + missed]:
        network.submit(leader, write)
        network.exchange((leader, other))
    server = network.execution.servers[behind]
    for _ in range(2):
        for _ in range(30):
            for me in ALL:
                network.fire(me, "tick")
            network.exchange(ALL)
        assert server.executed == 1 + missed
        network.crash(behind)
    executed = [write for step in network.execution.steps if step.replica == behind for write in step.executed]
    assert (WRITES[1] in executed) == (missed == 1)


@pytest.mark.slow
def test_catch_up_on_a_slow_link_does_not_hold_clients_back(library):
    scenario = draw_liveness(library("lib-etcd-raft"), EVERY * list(KINDS).index("catch-up-on-slow-link"))
    assert run_scenario(scenario).property == ""
