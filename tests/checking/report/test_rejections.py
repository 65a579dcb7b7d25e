"""Every view gives the game's reasons, and tells a rejection from a vote."""

import re
from random import Random

import pytest

from consensus_bench.checking.game.game import Game
from consensus_bench.checking.game.moves import Move, moves_in
from consensus_bench.checking.game.stages import stage_of
from consensus_bench.checking.harness.trace import TraceStep, read_trace, write_trace
from consensus_bench.checking.harness.trace_state import BallotValue, LogPosition, ReplicaState
from consensus_bench.checking.report.reasons import _History
from consensus_bench.checking.report.spacetime import Picture
from consensus_bench.checking.report.step_notes import LOST
from consensus_bench.checking.report.trace_scene import trace_scene
from consensus_bench.checking.report.trace_views import lesson_scene
from consensus_bench.protocols.raft.core import RequestVote, Vote
from consensus_bench.protocols.raft.pre_vote import PreVote, PreVoteReply
from consensus_bench.report.player.scene import REJECTED, name_and_tone


def solved(name: str) -> Game:
    stage = stage_of(name)
    return Game(stage, moves_in(stage.level.solution))


@pytest.mark.parametrize("name", ["own-value", "new-leader-own-value", "raft-figure-8"])
def test_a_saved_trace_has_the_captions_of_the_game(name, tmp_path):
    game = solved(name)
    write_trace(tmp_path / "trace.json", game.trace())
    viewed, shown = trace_scene(read_trace(tmp_path / "trace.json")).panels[0], game.scene().panels[0]
    assert [step.caption for step in viewed.steps] == [step.caption for step in shown.steps]
    assert any("because" in step.caption for step in viewed.steps)


@pytest.mark.parametrize("name", ["basic-paxos", "multi-paxos", "raft"])
def test_a_correct_run_explains_its_commit(name):
    captions = " ".join(step.caption for step in lesson_scene(name).panels[0].steps)
    assert re.search(r"commits x=\d[^.]*, because R0 and R1, a majority", captions)


def test_a_denied_vote_differs_from_a_granted_one_in_both_diagrams():
    moves = (
        "timeout 0 election; timeout 1 election; inbox 1; deliver 0 2 RequestVote; deliver 1 0 Vote; deliver 2 0 Vote"
    )
    trace = Game(stage_of("raft"), moves_in(moves)).trace()
    [panel] = trace_scene(trace).panels
    votes = {each.source: (each.kind, each.tone) for each in panel.arrows if each.kind.startswith("Vote")}
    assert votes == {1: ("Vote (rejected)", REJECTED), 2: ("Vote", 0)}
    assert ["(rejected)" in step.caption for step in panel.steps[2:]] == [True, False, True, False]
    assert [arrow.color == LOST for arrow in Picture(trace)._arrows] == [False, False, True, False]


@pytest.mark.parametrize(
    ("kind", "fields", "expected"),
    [
        ("AppendReply", {"success": False}, True),
        ("AppendReply", {"success": True}, False),
        ("Vote", {"granted": 0}, False),
        ("TryPreAcceptReply", {"conflicts": [1]}, True),
        ("TryPreAcceptReply", {"conflicts": []}, False),
        ("ValidateOk", {"conflicts": [1]}, False),
    ],
)
def test_a_rejection_is_recognized_by_its_fields(kind, fields, expected):
    assert name_and_tone(kind, fields, 2) == ((f"{kind} (rejected)", REJECTED) if expected else (kind, 2))


@pytest.mark.parametrize(
    ("asked", "reply", "log", "sent", "is_led", "word"),
    [
        (RequestVote(3, 1, 1), Vote(2, False), [(2, 5)], [], True, "lease"),
        (RequestVote(3, 1, 1), Vote(3, False), [(2, 5)], [], False, "behind"),
        (RequestVote(3, 1, 1), Vote(3, False), [], [Vote(3, True)], False, "voted"),
        (RequestVote(3, 1, 1), Vote(3, False), [], [Vote(2, True), Vote(3, False)], False, ""),  # a compacted log
        (PreVote(3, 1, 1), PreVoteReply(2, False), [(2, 5)], [], True, "behind"),
        (PreVote(3, 2, 5), PreVoteReply(3, False), [(2, 5)], [], False, "already"),
        (PreVote(3, 2, 5), PreVoteReply(2, False), [(2, 5)], [], True, "leader"),
        (PreVote(3, 2, 5), PreVoteReply(2, False), [(2, 5)], [], False, ""),  # it may have lost entries
    ],
)
def test_a_denial_has_only_a_reason_that_the_evidence_gives(asked, reply, log, sent, is_led, word):
    entries = tuple(LogPosition(index, "accepted", None, BallotValue(term, 0)) for term, index in log)
    state = ReplicaState(leader=2 if is_led else None, log=entries)
    history = _History(Game(stage_of("raft")).trace(), [], True)
    history._sent += sent
    [reason] = history._reply(TraceStep(number=1, kind="deliver", replica=0, text="", state=state), 1, asked, reply)
    assert word in reason.split() if word else reason == ""


@pytest.mark.parametrize(("name", "proposal"), [("epaxos", "PreAccept"), ("atlas", "Collect")])
def test_a_recovered_instance_refuses_its_first_proposal(name, proposal):
    game = Game(stage_of(name), moves_in(f"request 0 x=1; deliver 0 1 {proposal}"))
    while not any(each.kind == "Recover" for each in game.network.in_flight()):
        for timer in game.timers(1):
            game.play(Move("timeout", (1,), timer))
    for move in moves_in(f"deliver 1 2 Recover; deliver 0 2 {proposal}"):
        game.play(move)
    [panel] = game.scene().panels
    assert (panel.flying[-1].kind, panel.flying[-1].tone) == ("Refused", REJECTED)
    assert re.search(r"R2 rejects.*because.*instance 0\.0", panel.steps[-1].caption)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["basic-paxos", "multi-paxos", "raft", "mencius"])
def test_each_rejection_of_each_protocol_has_a_reason(name):
    captions = []
    for seed in range(3):
        game, draw = Game(stage_of(name)), Random(seed)
        for _ in range(120):
            me = draw.randrange(3)
            moves = [Move("request", (me,), f"x={me + 1}"), *(Move("timeout", (me,), t) for t in game.timers(me))]
            flying = game.network.in_flight()
            game.play(draw.choice(moves + [game.move_of("deliver", each) for each in flying[:2] + flying[-4:]]))
        [panel] = game.scene().panels
        captions += [panel.steps[int(each.t0) - 1].caption for each in panel.arrows if each.tone == REJECTED]
    assert captions and [each for each in captions if not re.search("(rejects|denies|declines).*because", each)] == []
