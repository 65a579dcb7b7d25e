"""The captions of an EPaxos trace name the conflicts, the cause of each path, and what a commit waits for."""

import re
from random import Random

import pytest

from consensus_bench.checking.harness.manual import ManualNetwork
from consensus_bench.checking.report.labels import command_label
from consensus_bench.checking.report.reasons import reasons_of
from consensus_bench.checking.report.trace_scene import trace_scene
from consensus_bench.contract import Command

RULES = "consensus_bench.checking.attacks.rules.epaxos:"
COMMANDS = {
    "a": Command(1, 1, "put", "k", 7),
    "b": Command(2, 1, "put", "k", 8),
    "c": Command(3, 1, "put", "k", 9),
    "y": Command(4, 1, "put", "y", 1),
    "r": Command(5, 1, "get", "k"),
    "s": Command(6, 1, "get", "k"),
}
WORDS = r"R\d|[ky]=\d|get k|\d\.\d|batch of \d|slow|fast|because|although|conflicts?\b|cannot|can now|before|no-op"
WORDS += "|no dependency|no vote|not in its log|not committed|not executed|recovering|sequence number"
VOTED = "2 a; 1 b; 2 1 PreAccept"
SLOW = f"{VOTED}; 1 2 PreAcceptReply"
ACCEPTED = "2 1 Accept; 1 2 AcceptOk"
BOTH = f"{SLOW}; {ACCEPTED}; 1 2 PreAccept; 2 1 PreAcceptReply; 1 2 Accept; 2 1 AcceptOk"
CHAIN = "0 a; 0 1 PreAccept; 1 b; 1 0 PreAccept; 0 1 PreAcceptOk"
SOSP = {"rules": "sosp13"}
BATCH = {"batch_size": 2, "batch_ms": 5.0}
BATCHED = "1 b; 1 batch; 2 y; 2 a; 2 1 PreAcceptBatch"


def played(moves, settings=None, size=3, spec="epaxos"):
    """A move is "REPLICA COMMAND", "REPLICA TIMER", "REPLICA crash" or "FROM TO MESSAGE"."""
    network = ManualNetwork(spec, settings, size, [*COMMANDS.values()], strict=True)
    for me, what, *kind in map(str.split, moves.split(";")):
        if kind:
            network.deliver(int(me), int(what), *kind)
        elif what in COMMANDS:
            network.submit(int(me), COMMANDS[what])
        elif what == "crash":
            network.crash(int(me))
        else:
            network.fire(int(me), what)
    return network


def facts(network):
    return " ".join(re.findall(WORDS, " ".join(each.text for each in reasons_of(network.trace())[-1])))


@pytest.mark.parametrize(
    ("moves", "settings", "size", "expected"),
    [
        ("2 a", {}, 3, ""),
        ("2 a; 2 b", {}, 3, "R2 k=7 conflicts k=8"),
        (VOTED, {}, 3, "R1 k=8 conflicts k=7"),
        ("2 a; 1 y; 2 1 PreAccept", {}, 3, "R1 conflict k=7 no dependency"),
        ("2 r; 1 s; 2 1 PreAccept; 1 2 PreAcceptOk", {}, 3, "R2 fast get k R1 no dependency"),
        (SLOW, {}, 3, "R2 slow k=7 because R1 k=8 conflicts"),
        (f"{SLOW}; 2 tick; 2 tick; 2 tick; 2 tick", {"retry_ms": 100.0}, 3, ""),
        (SLOW, {}, 5, ""),
        (f"{SLOW}; 2 0 PreAccept; 0 2 PreAcceptOk", {}, 5, "R2 slow k=7 because R1 k=8 conflicts"),
        (f"{SLOW}; {ACCEPTED}", {}, 3, "R2 cannot k=7 k=8 not in its log"),
        (f"{SLOW}; {ACCEPTED}; 2 1 Commit", {}, 3, "R1 cannot k=7 k=8 not committed"),
        (f"{BOTH}; 1 2 Commit", {}, 3, "R2 can now k=7 k=8 R2 k=8 before k=7"),
        (CHAIN, {}, 3, "R1 fast k=8 R0 no dependency R1 cannot k=8 k=7 not committed"),
        (f"{CHAIN}; 1 c; 1 0 PreAccept; 0 1 PreAcceptOk; 1 0 PreAcceptOk; 0 1 Commit", {}, 3,
         "R1 can now k=8 k=7 R1 can now k=9 k=7"),
        (f"{CHAIN}; 1 crash", {}, 3, "R1 cannot k=8 k=7 not committed"),
        ("2 a; 2 crash; 2 1 Recover; 1 2 RecoverOk", {}, 3, "R2 no-op 2.0 recovering"),
        ("2 a; 1 b; 2 0 PreAccept; 0 2 PreAcceptOk", SOSP, 3, "R2 fast k=7 R0 no dependency"),
        ("0 a; 1 b; 0 1 PreAccept; 1 0 PreAcceptReply", SOSP, 3, "R0 fast k=7 R1 R0 cannot k=7 k=8 not in its log"),
        ("0 a; 1 b; 0 1 PreAccept; 0 2 PreAccept; 1 0 PreAcceptReply; 2 0 PreAcceptOk", SOSP, 5,
         "R0 slow k=7 because R1 R2 k=8 conflicts"),
        (BATCHED, BATCH, 3, "R1 k=8 conflicts batch of 2"),
        (f"{BATCHED}; 1 2 PreAcceptBatchReply", BATCH, 3, "R2 slow batch of 2 because R1 k=8 conflicts"),
    ],
)  # fmt: skip
def test_the_last_step_has_its_reason(moves, settings, size, expected):
    assert facts(played(moves, settings, size)) == expected


def test_a_slow_path_after_a_timeout_blames_no_conflict():
    network = played("0 a; " + "; ".join(f"0 {peer} PreAccept; {peer} 0 PreAcceptOk" for peer in (1, 2, 3)), size=7)
    while not any(each.kind == "Accept" for each in network.in_flight()):
        network.fire(0, "tick")
    assert facts(network) == "R0 slow k=7 no vote R4 R5 R6"


@pytest.mark.parametrize(
    ("variant", "moves", "expected"),
    [
        ("UnsafeFastPath", SLOW, "R2 fast k=7 although R1 k=8 conflicts"),
        ("UnsafeExecutedAsCommitted", CHAIN, "R1 fast k=8 R0 no dependency R1 k=8 although not committed k=7"),
    ],
)
def test_a_broken_variant_is_not_credited_with_the_rule_that_it_skips(variant, moves, expected):
    assert facts(played(moves, spec=RULES + variant)) == expected


def test_the_scene_has_the_reason_in_its_caption():
    trace = played(SLOW).trace()
    [reason] = reasons_of(trace)[-1]
    assert trace_scene(trace).panels[0].steps[-1].caption.endswith(reason.text)


def random_move(network, draw, unsent):
    me = draw.randrange(len(network.execution.servers))
    flying = network.in_flight()[-12:]
    chance = draw.random()
    if chance < 0.1 and unsent:
        network.submit(me, unsent.pop())
    elif chance < 0.11:
        network.crash(me)
    elif chance < 0.25 or not flying:
        network.fire(me, draw.choice(sorted(network.execution.servers[me].timers, key=repr)))
    else:
        each = draw.choice(flying)
        move = network.duplicate if chance < 0.3 else network.deliver
        move(each.source, each.to, each.kind, network.nth(each))
        return each.to
    return me


@pytest.mark.slow
@pytest.mark.parametrize(
    ("settings", "size"),
    [
        ({}, 3),
        ({"execution_order": "published"}, 3),
        ({}, 5),
        (BATCH, 3),
        (SOSP, 5),
        (SOSP | {"toq": True}, 3),
        ({"thrifty": True, "snapshot_every": 1}, 3),
    ],
)
def test_the_waits_of_random_runs_are_those_of_the_dependency_graph(settings, size):
    checked = 0
    for seed in range(3):
        network = ManualNetwork("epaxos", settings, size, [*COMMANDS.values()], strict=True)
        draw, unsent, waiting = Random(seed), [*COMMANDS.values()], []
        for _ in range(150):
            graph = network.replica(random_move(network, draw, unsent)).graph
            waiting.append({command_label(commit.command) for commit in graph.nodes.values()})
        for commands, reasons in zip(waiting, reasons_of(network.trace()), strict=True):
            text = " ".join(each.text for each in reasons)
            said = re.findall(r"cannot execute (.*?) yet(.)", text)
            assert {name for name, _ in said} <= commands and all(mark == ":" for _, mark in said)
            assert "although" not in text
            checked += "cannot" in text or "path" in text
    assert checked
