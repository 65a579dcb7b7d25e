"""Validation finds the same instances by key as a scan of all instances would."""

import pytest
from epaxos_cluster import EPaxosCluster, get, put

from consensus_bench.checking.random_runs import Episodes, run_seeds
from consensus_bench.contract import interferes
from consensus_bench.protocols.epaxos import EPaxos
from consensus_bench.protocols.epaxos.recovery import CorrectedRules

SOSP = {"rules": "sosp13"}
VARIANTS = [{}, SOSP, {**SOSP, "toq": True}]


def found(replica, command, deps):
    return [instance for instance, _ in replica.rules.conflicting_outside(replica, command, deps)]


@pytest.mark.parametrize("settings", VARIANTS, ids=str)
def test_a_command_that_arrives_between_two_validations_is_found(settings):
    cluster = EPaxosCluster(3, **settings)
    replica = cluster.replicas[0]
    cluster.request(0, put(1))
    state = replica.graph.key()
    assert found(replica, put(9), replica.no_deps) == [(0, 0)]
    assert replica.graph.key() == state

    for command in (put(2, "other"), get(3), put(4)):
        cluster.request(0, command)
    assert found(replica, put(9), (0, -1, -1)) == [(0, 2), (0, 3)]
    assert found(replica, get(9), replica.no_deps) == [(0, 0), (0, 3)]

    cluster.timer(0, "sweep")
    assert not replica.graph.by_key.numbers


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.interpreted
@pytest.mark.parametrize("settings", [*VARIANTS, {"snapshot_every": 2, "batch_size": 2}], ids=str)
def test_the_cache_agrees_with_a_scan_in_random_runs(settings, monkeypatch):
    by_key = CorrectedRules.conflicting_outside
    checked = []

    def compared(rules, epaxos, command, deps):
        known = {commit.instance: commit for log in epaxos.log for commit in log.values()} | epaxos.live
        expected = [
            (row, number)
            for (row, number), stored in known.items()
            if number > deps[row] and stored.command is not None and interferes(stored.command, command)
        ]
        result = list(by_key(rules, epaxos, command, deps))
        assert [instance for instance, _ in result] == sorted(expected)
        checked.append(len(result))
        return result

    monkeypatch.setattr(CorrectedRules, "conflicting_outside", compared)
    run_seeds(EPaxos, range(12), size=5, settings=settings, style=Episodes)
    assert max(checked) > 1
