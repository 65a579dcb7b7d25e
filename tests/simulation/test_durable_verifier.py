"""Effects are checked lazily, so a response may rest on an effect of a peer that has not been checked yet."""

from types import SimpleNamespace

import pytest

from consensus_bench.contract import Command, PropertyViolated, Snapshot
from consensus_bench.simulation.durable_verifier import DurableVerifier


@pytest.mark.parametrize(("decides", "position"), [("graph", (0, 0)), ("log", 0)])
def test_a_response_may_come_from_the_snapshot_of_an_idle_peer(decides, position):
    clock = SimpleNamespace(now=0)
    verifier = DurableVerifier(2, decides, clock, crashes=True)
    verifier.disks = {
        0: SimpleNamespace(durable_ns=5, awaited_ns=None),
        1: SimpleNamespace(durable_ns=20, awaited_ns=None),
    }
    covered, other = Command(0, 1, "put", "x", 1), Command(0, 2, "put", "x", 2)
    snapshot = Snapshot(0, (("x", 1),))
    verifier.committed(0, position, covered)
    verifier.executed(0, covered)
    verifier.snapshot(0, snapshot)
    clock.now = 10
    verifier.installed(1, snapshot)
    verifier.answered(1, covered)
    with pytest.raises(PropertyViolated, match="has not executed"):
        verifier.answered(1, other)


def test_a_response_does_not_scan_all_that_a_stalled_disk_defers():
    compared = []

    class Counted:
        __hash__ = None
        client, sequence = 1, 1

        def __eq__(self, other):
            compared.append(other)
            return False

    verifier = DurableVerifier(1, "graph", SimpleNamespace(now=0), crashes=True)
    verifier.disks = {0: SimpleNamespace(durable_ns=10**12, awaited_ns=None)}
    answered = Command(0, 1, "put", "x", 1)
    for command in (Counted(), answered, Counted()):
        verifier.executed(0, command)
    verifier.answered(0, answered)
    assert compared == []


def test_a_deferred_execution_justifies_only_its_own_response_and_only_until_a_crash():
    verifier = DurableVerifier(2, "log", SimpleNamespace(now=0), crashes=True)
    verifier.disks = {0: SimpleNamespace(durable_ns=5, awaited_ns=None)}
    command = Command(0, 1, "put", "x", 1)
    verifier.executed(0, command)
    assert verifier.has_executed(0, command)
    assert not verifier.has_executed(1, command)
    assert not verifier.has_executed(0, Command(0, 1, "put", "x", 2))
    verifier.crashed(0)
    assert not verifier.has_executed(0, command)
