"""The reasons in the captions, the order of the levels, and the hints at a dead end."""

import json
import re
from random import Random

import msgspec
import pytest
from released import invoke

from consensus_bench.checking.game.answers import Question, answer
from consensus_bench.checking.game.comparison import contrast_of
from consensus_bench.checking.game.game import Game
from consensus_bench.checking.game.hints import find_hint
from consensus_bench.checking.game.moves import Move, moves_in
from consensus_bench.checking.game.stages import FIRST_STAGE, shipped_stages, stage_of
from consensus_bench.checking.report.reasons import reasons_of

STAGES = shipped_stages()
LEVELS = {name: stage.level for name, stage in STAGES.items() if not stage.is_free}
RULES = "consensus_bench.checking.attacks.rules."
PROPOSED = "request 0 x=1; deliver 0 1 Prepare; deliver 1 0 Promise"
CHOSEN = f"{PROPOSED}; deliver 0 1 Accept"
ADOPTED = f"{CHOSEN}; request 2 x=3; deliver 2 1 Prepare; deliver 1 2 Promise"
RIVAL = "request 1 x=2; deliver 1 2 Prepare; deliver 2 1 Promise"
OVERTAKEN = f"{PROPOSED}; {RIVAL}; deliver 0 1 Accept"
TWO_REPORTS = f"{PROPOSED}; {RIVAL}; timeout 0 retry; timeout 0 retry; deliver 0 1 Prepare 3; deliver 1 0 Promise"
LEADS = "timeout 0 election; settle"
TAKEOVER = "request 0 x=1; deliver 0 2 Accept; timeout 1 election; deliver 1 2 Prepare; deliver 2 1 Promise"
AHEAD = f"{LEADS}; request 0 x=1; timeout 1 election; deliver 1 0 RequestVote"
FIGURE_8 = LEVELS["raft-figure-8"].solution.partition("; timeout 1")[0]


def facts(text: str) -> str:
    """Keep the replicas, values and numbers of a text, and the words that relate them."""
    return " ".join(re.findall(r"R\d|x=\d|\d+(?:\.\d)?|because|although|instead|without|chosen|rejects|denies", text))


def reasons(game: Game) -> list[str]:
    return [" ".join(each.text for each in step) for step in reasons_of(game.trace())]


def played(name: str, moves: str) -> Game:
    return Game(stage_of(RULES + name if ":" in name else name), moves_in(moves))


@pytest.mark.parametrize(
    ("name", "moves", "expected"),
    [
        ("basic-paxos", PROPOSED, "R0 x=1 R0 R1"),
        ("basic-paxos", CHOSEN, "x=1 chosen because R0 R1 1.0"),
        ("basic-paxos", f"{PROPOSED}; duplicate 0 1 Accept; deliver 0 1 Accept", ""),
        ("basic-paxos", f"{CHOSEN}; deliver 1 0 Accepted", "R0 x=1 because R0 R1 1.0"),
        ("basic-paxos", ADOPTED, "R2 x=1 instead x=3 because R1 1.0 chosen"),
        ("basic-paxos", f"request 2 x=6; crash 2; {CHOSEN}; request 2 x=3; deliver 2 1 Prepare 2; deliver 1 2 Promise",
         "R2 x=1 instead x=3 because R1 1.0 chosen"),
        ("basic-paxos", TWO_REPORTS, "R0 x=2 instead x=1 because R1 2.1 chosen"),
        ("basic-paxos", OVERTAKEN, "R1 rejects 1.0 because 2.1"),
        ("basic-paxos", "request 0 x=1; settle 0 2; request 1 x=2; deliver 1 2 Prepare", "R2 because x=1"),
        ("one-vote", PROPOSED, "R0 x=1 R0 R1 R0 x=1 without R0 1.0"),
        ("own-value", TWO_REPORTS, "R0 x=1 although R1 x=2 2.1"),
        ("own-value", f"{CHOSEN}; timeout 0 retry; deliver 0 1 Prepare; deliver 1 0 Promise", "R0 x=1 R0 1.0"),
        ("promise-not-on-disk", "request 0 x=1; request 1 x=2; deliver 1 2 Prepare; crash 2; deliver 0 2 Prepare",
         "R2 1.0 although 1.1"),
        ("promise-not-on-disk", "request 1 x=2; deliver 1 2 Prepare; crash 2", "R2 1.1 because"),
        ("promise-not-on-disk", "crash 2", ""),
        ("promise-not-on-disk", f"{CHOSEN}; crash 1", ""),  # the acceptance put the ballot on the disk
        ("basic-paxos", "request 1 x=2; deliver 1 2 Prepare; crash 2", ""),
        ("multi_paxos:UnsafePromiseNotOnDisk", "timeout 1 election; deliver 1 2 Prepare; crash 2", "R2 1.1 because"),
        ("multi-paxos", "crash 2", ""),
        ("raft", "crash 2", ""),
        ("epaxos", "crash 2", ""),
        ("basic_paxos:UnsafeAnyReportedValue", TWO_REPORTS, "R0 x=1 although R1 x=2 2.1"),
        ("basic_paxos:UnsafeNoBallotCheck", OVERTAKEN, "R1 1.0 although 2.1 x=1 chosen because R0 R1 1.0"),
        ("multi-paxos", f"{LEADS}; {TAKEOVER}", "R1 x=1 1 because R2 1.0 chosen"),
        ("multi-paxos", f"{LEADS}; {TAKEOVER}; deliver 0 1 Accept", "R1 rejects 1.0 because 2.1"),
        ("multi-paxos", f"{LEADS}; request 0 x=1; request 0 x=2; deliver 0 2 Accept 2; deliver 2 0 Accepted; "
         "timeout 1 election; deliver 1 0 Prepare; deliver 0 1 Promise",
         "R1 x=1 1 because R0 1.0 chosen R1 x=2 2 because R0 chosen"),
        ("new-leader-own-value", f"{TAKEOVER}; request 1 x=2", "R1 x=2 1 although R2 x=1 1.0"),
        ("new-leader-own-value", f"{TAKEOVER}; request 1 x=1", "R1 x=1 1 R2 1.0"),
        ("multi-paxos", f"{LEADS}; request 0 x=1; timeout 1 election; settle 1 2; deliver 1 0 Prepare; "
         "deliver 0 1 Promise; request 1 x=2", "R1 x=2 1 R1 R2"),  # a late promise does not count
        ("raft", AHEAD, "R0 denies because R1 1 1 1 2"),
        ("raft:UnsafeAnyLog", AHEAD, "R0 R1 1 1 1 2"),
        ("raft", "timeout 0 election; timeout 1 election; deliver 0 1 RequestVote", "R1 denies because 1"),
        ("raft", f"{AHEAD}; deliver 0 1 AppendEntries", "R1 rejects 1 because 2"),
        ("raft", f"{LEADS}; request 0 x=1; settle 0 2", "R0 x=1 2 because R0 R2"),
        ("raft-figure-8", FIGURE_8, "R0 x=1 2 because R0 R2 although 1 3"),
    ],
)  # fmt: skip
def test_the_last_step_has_its_reason(name, moves, expected):
    assert facts(reasons(played(name, moves))[-1]) == expected


def test_the_page_and_the_terminal_give_the_same_reason_also_within_a_shortcut(tmp_path):
    reason = reasons(played("basic-paxos", ADOPTED))[-1]
    for moves in (ADOPTED, f"{CHOSEN}; request 2 x=3; settle 1 2"):
        assert reason in json.loads(answer(STAGES, Question(f"level basic-paxos; {moves}")))["news"]
    (file := tmp_path / "moves.txt").write_text(f"level one-vote; {LEVELS['one-vote'].solution}")
    reason = reasons(played("one-vote", LEVELS["one-vote"].solution))[-1]
    assert reason in invoke("break", "--moves", str(file)).output.splitlines()[5]


def test_a_proposal_is_captioned_before_its_commit_in_the_same_step():
    caption = played("one-vote", PROPOSED).scene().panels[0].steps[-1].caption
    assert re.findall("Accept|commits|Decided", caption)[:3] == ["Accept", "commits", "Decided"]


def test_a_restart_is_not_captioned_as_a_new_commit():
    caption = played("basic-paxos", "request 0 x=1; settle; crash 0").scene().panels[0].steps[-1].caption
    assert re.findall("commits|replays|x=1", caption) == ["replays", "x=1"]


def test_the_intact_protocol_says_why_it_adopts():
    broken, intact = contrast_of(played("own-value", LEVELS["own-value"].solution)).sides
    assert facts(broken.text).endswith("R1 x=2 although R2 x=1 1.0")
    assert facts(intact.text).endswith("R1 x=1 instead x=2 because R2 1.0 chosen")


def test_the_verdicts_of_the_logs_name_the_value():
    assert facts(played("new-leader-own-value", "request 0 x=1; deliver 0 2 Accept").verdict()) == "chosen x=1"
    for ending in ("settle 1 2", "deliver 1 2 RequestVote; deliver 2 1 Vote; settle 0 1"):
        game = played("raft-figure-8", f"{FIGURE_8}; timeout 1 election; {ending}")
        assert (game.is_won, facts(game.verdict())) == (True, "x=1 2")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "replicas"),
    [*((name, 3) for name in STAGES if name not in LEVELS), ("basic-paxos", 5), ("multi-paxos", 1)],
)
def test_an_intact_protocol_is_never_said_to_break_a_rule(name, replicas):
    for seed in range(3):
        game, draw = Game(msgspec.structs.replace(STAGES[name], replicas=replicas)), Random(seed)
        for _ in range(100):
            me = draw.randrange(replicas)
            moves = [Move("crash", (me,)), Move("request", (me,), f"x={me + 1}")]
            moves += [Move("timeout", (me,), timer) for timer in game.timers(me)]
            moves += [game.move_of("deliver", each) for each in game.network.in_flight()[-6:]] * 3
            game.play(draw.choice(moves))
        assert re.findall("although|without|forgotten", " ".join(reasons(game))) == []


def test_the_game_starts_with_the_shortest_level_and_each_has_an_idea():
    lengths = {name: len(played(name, level.solution).played) for name, level in LEVELS.items()}
    assert json.loads(answer(STAGES, Question("")))["name"] == FIRST_STAGE == min(lengths, key=lengths.get)
    assert [level.number for level in LEVELS.values()] == [1, 2, 3, 4, 5, 6] and next(iter(STAGES)) == FIRST_STAGE
    assert [level.idea.count(".") for level in LEVELS.values()] == [1] * 6


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "moves", "expected"),
    [
        ("own-value", "request 0 x=1; settle 0 2; request 1 x=2; settle 1 2", "2 4 R2 Decided R0"),
        ("own-value", "request 0 x=1; settle 0 2", "2 2 R2 Decided R0"),
        ("dueling-proposers", f"{CHOSEN}; deliver 1 0 Accepted", "4 5 R1 Accept R0"),
    ],
)
def test_a_dead_end_names_the_move_that_lost_the_win(name, moves, expected):
    hint = find_hint(played(name, moves), 600)
    assert " ".join(re.findall(r"R?\d+|Decided|Accept|settle|deliver", hint.text)) == expected
    undone = Game(stage_of(name), [*moves_in(moves)[: -hint.undo], *hint.kept])
    assert undone.played == played(name, moves).played[: len(undone.played)] and find_hint(undone, 600).moves


def news(name: str, moves: str) -> str:
    return json.loads(answer(STAGES, Question(f"level {name}; {moves}")))["news"]


@pytest.mark.parametrize(
    ("name", "moves", "phrase"),
    [
        ("own-value", "request 0 x=1; settle 0 1", "a majority"),
        ("basic-paxos", "replicas 5; request 0 x=1; settle", "a majority"),
        ("multi-paxos", f"{LEADS}; request 0 x=1; settle 0 1", "a majority"),
        ("multi-paxos", f"replicas 1; {LEADS}; request 0 x=1", "a majority"),
        ("basic-paxos", f"{PROPOSED}; {RIVAL}; inbox 2", "rejects"),
        ("own-value", LEVELS["own-value"].solution, "commits"),
        ("one-vote", LEVELS["one-vote"].solution, "commits"),
        ("raft", f"{LEADS}; request 0 x=1; deliver 0 1 AppendEntries; deliver 1 0 Appended", "commits"),
    ],
)
def test_the_news_states_each_reason_once(name, moves, phrase):
    assert news(name, moves).count(phrase) == 1


def test_a_hint_names_its_moves_like_the_buttons():
    hint = json.loads(answer(STAGES, Question("level dueling-proposers; request 0 x=1", hint=True)))
    board = json.loads(answer(STAGES, Question("level dueling-proposers; request 0 x=1")))["board"]
    offered = {
        b["move"]: f"{b['label']} at R{me}" for me, each in enumerate(board["replicas"]) for b in each["buttons"]
    }
    for line in ("request 1 x=2", "timeout 0 retry"):
        assert hint["labels"][line] == offered[line]
    assert hint["labels"]["deliver 0 1 Prepare"] == "R0 → Prepare at R1"
