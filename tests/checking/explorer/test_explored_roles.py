"""Model checking with witnesses, learners and preferred leaders, alone and crossed with other features."""

from typing import Any

import pytest
from checking_helpers import PLAIN, mutant, slow, slow_if
from msgspec.structs import replace

from consensus_bench.checking.explorer.bounds import Bounds
from consensus_bench.checking.explorer.campaign import explore
from consensus_bench.checking.harness.manual import ManualNetwork

ELECTION: dict[str, Any] = {"timeouts": 1, "timers": ("election",)}
FEATURES: dict[str, tuple[dict[str, Any], dict[str, Any], str]] = {
    "election": (ELECTION, {}, "leader-changed"),
    "leases": ({"commands": 2, "reads": 1}, {"reads": "lease", "check_quorum": True}, "a-read-bypasses-the-log"),
    "read index": ({"commands": 2, "reads": 1}, {"reads": "index"}, "a-read-bypasses-the-log"),
    "snapshots": ({"crashes": 1}, {"snapshot_every": 1}, "a-snapshot-is-taken"),
    "disk loss": ({"crashes": 1, "damages": 1}, {}, "a-disk-is-damaged"),
    "membership": ({"orders": ("members:0,2",)}, {}, "a-client-is-answered"),
}
"""The bounds, the options, and an event that shows the feature to be within the bounds."""
CROSSED = [("raft", name) for name in FEATURES] + [("multi-paxos", name) for name in FEATURES if name != "membership"]


@pytest.mark.parametrize("role", [slow("witnesses"), "learners"])
@pytest.mark.parametrize(("protocol", "feature"), [slow_if(case != ("raft", "membership"), *case) for case in CROSSED])
def test_a_witness_or_learner_is_safe(protocol: str, feature: str, role: str) -> None:
    """Replica 1 gets the second command. It has the role, unless it must win an election."""
    limits, options, event = FEATURES[feature]
    bounds = Bounds(**{"first_leader": 0, "commands": 1, "timeouts": 0, "states": 2_000, **limits})
    report = explore(protocol, bounds, PLAIN | options | {role: (2 if feature == "election" else 1,)}, [event])
    assert report.trace is None and not report.missing


@pytest.mark.slow
@pytest.mark.parametrize(
    ("protocol", "feature", "role"),
    [(*case, "preferred_leaders") for case in CROSSED] + [("raft", name, "witnesses") for name in FEATURES],
)
def test_an_automatic_transfer_is_safe(protocol: str, feature: str, role: str) -> None:
    """The search starts as replica 0 is about to hand over, because it is a witness or because 1 is preferred."""
    limits, options, event = FEATURES[feature]
    is_witness = role == "witnesses"
    options = PLAIN | options | {role: (0 if is_witness else 1,), "heartbeat_ms": 500.0}
    is_deep = is_witness and feature in ("leases", "read index", "membership")  # the event must follow the transfer
    lost = ("Poll", "Reach", "Reached", "Attempted")  # further rehearsals would only repeat Ready
    bounds = Bounds(**{"commands": 1, "timeouts": 0, "states": 12_000 if is_deep else 3_000, "lost": lost, **limits})
    network = ManualNetwork(protocol, options, 3, bounds.make_commands())
    for _ in range(2 if is_witness else 1):
        network.fire(0, "election")
    network.exchange(range(3), keep={"Ready"})
    for beat in range(1 if is_witness else 7):
        network.fire(0, "heartbeat")
        network.exchange(range(3), keep={"TimeoutNow"} if is_witness else {"Ready"} if beat == 6 else ())
    prefix = network.execution.trace(protocol, options, None)
    report = explore(protocol, bounds, options, [event, "leader-changed"], after=(prefix, prefix.length))
    assert report.trace is None and not report.missing


@pytest.mark.slow
@pytest.mark.parametrize(
    ("protocol", "name", "replicas", "options"),
    [
        ("raft", "CommitsWithLearners", 4, {"learners": (3,)}),
        ("raft", "WitnessVotesForAnyLog", 3, {"witnesses": (2,)}),
        ("raft", "VotesForAnyPreferredLeader", 3, {"preferred_leaders": (1,)}),
        ("multi_paxos", "LearnerAccepts", 4, {"learners": (3,)}),
        ("multi_paxos", "WitnessReportsNoValues", 3, {"witnesses": (2,)}),
        ("multi_paxos", "PreferredLeaderIgnoresPromises", 3, {"preferred_leaders": (1,)}),
    ],
)
def test_the_search_kills_a_mutant_of_each_role(protocol: str, name: str, replicas: int, options: Any) -> None:
    lost = ("Forward", "Nack", "Fetch", "Chosen", "Heartbeat", "Commit") if protocol != "raft" else ("Forward",)
    bounds = Bounds(replicas=replicas, first_leader=0, lost=lost, states=50_000, **ELECTION)
    found = explore(mutant(name, protocol), bounds, PLAIN | options)
    assert found.trace is not None and found.trace.violation is not None
    assert explore(protocol.replace("_", "-"), replace(bounds, depth=found.depth), PLAIN | options).trace is None
