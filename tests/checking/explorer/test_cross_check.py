"""The model checker's transitions and verdicts match those of the harness and the simulator."""

from pathlib import Path
from random import Random
from typing import Any

import msgspec
import pytest
from checking_helpers import assert_confirmed

from consensus_bench.checking.explorer.bounds import Bounds
from consensus_bench.checking.explorer.campaign import Campaign, explore
from consensus_bench.checking.explorer.counterexample import event_of, execute
from consensus_bench.checking.explorer.incarnations import TAG_CLIENT
from consensus_bench.checking.harness.in_simulator import replay_in_simulator
from consensus_bench.contract.state import freeze

STATELESS = Path(__file__).parents[1] / "stateless_replicas.py"


@pytest.mark.parametrize(
    ("name", "violated", "steps"), [("CommitsAll", "agreement", 4), ("RespondsToAll", "validity", 2)]
)
def test_a_violation_that_changes_no_state_is_found(name: str, violated: str, steps: int) -> None:
    trace = explore(f"{STATELESS}:{name}", Bounds()).trace
    assert trace is not None and trace.violation is not None
    assert (trace.violation.property, trace.length) == (violated, steps)
    assert_confirmed(trace)


COMMON: dict[str, Any] = {"crashes": 2, "requests": "anywhere", "first_leader": 0}
DAMAGE: dict[str, Any] = {**COMMON, "damages": 1, "commands": 3}
READS: dict[str, Any] = {**COMMON, "commands": 4, "reads": 2, "proposers": 3}


def untagged(value: Any) -> Any:
    """Return ``value`` without the model checker's snapshot tags."""
    if isinstance(value, frozenset):
        return frozenset(map(untagged, value))
    if isinstance(value, tuple):
        return tuple(untagged(part) for part in value if not (isinstance(part, tuple) and part[:1] == (TAG_CLIENT,)))
    if isinstance(value, msgspec.Struct):
        return (type(value), *(untagged(getattr(value, name)) for name in value.__struct_fields__))
    return value


@pytest.mark.parametrize(
    ("protocol", "bounds", "settings"),
    [
        ("multi-paxos", DAMAGE, {"snapshot_every": 1}),
        ("multi-paxos", READS, {"snapshot_every": 1, "reads": "quorum"}),
        ("raft", {**DAMAGE, "orders": ("members:0,1", "hand-over:1")}, {"snapshot_every": 1}),
        ("raft", {**READS, "damages": 1, "own_messages": "network"}, {"snapshot_every": 2, "reads": "index"}),
        ("epaxos", {**READS, "damages": 1}, {"snapshot_every": 1, "reads": "quorum"}),
        ("raft", {**READS, "damages": 1, "orders": ("members:0,1",)}, {"snapshot_every": 1, "reads": "local"}),
        ("epaxos", {**DAMAGE, "own_messages": "network"}, {"snapshot_every": 2, "rules": "sosp13"}),
    ],
)
@pytest.mark.slow
@pytest.mark.xslow
def test_a_walk_ends_in_the_same_state_in_all_three_drivers(
    protocol: str, bounds: dict[str, Any], settings: dict[str, Any]
) -> None:
    search = Campaign(protocol, Bounds(**bounds), settings, ()).search()
    search.nodes.lagging = True
    for number in range(4):
        random, (nodes, environment), choices = Random(f"walk {number}"), search.begin(), []
        while len(choices) < 50 and (steps := list(search.steps(nodes, environment))):
            move, environment = random.choice(steps)
            nodes[move.choice.replica] = move.node
            choices.append(move.choice)
        execution, happened = execute(search, [event_of(search, choice) for choice in choices], record_trace=True)
        assert len(happened) == len(choices)
        assert execution.violation is None
        for me, server in enumerate(execution.servers):
            local = search.nodes.local(me, nodes[me])
            assert server.replica is not None and local.replica is not None
            assert untagged(server.replica.key()) == untagged(local.replica.key())
            assert untagged(freeze(server.disk)) == untagged(freeze(local.disk))
            assert set(server.timers) == local.timers
        replayed = replay_in_simulator(execution.trace(protocol, settings, None))
        assert (replayed.violation, replayed.differences) == (None, ())


def test_a_protocol_may_take_snapshots_without_a_snapshot_option() -> None:
    bounds = Bounds(replicas=1, proposers=1, commands=1)
    report = explore(f"{STATELESS}:SnapshotsAlways", bounds, properties=["a-snapshot-is-taken"])
    assert (report.extent, report.missing) == ("closed", [])
