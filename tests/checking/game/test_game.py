"""Levels, hints and files of moves."""

import json
import re
from pathlib import Path
from random import Random

import pytest
from checking_helpers import slow_except
from released import invoke

import consensus_bench
from consensus_bench.checking.game.answers import Question, answer
from consensus_bench.checking.game.comparison import contrast_of
from consensus_bench.checking.game.files import play_file
from consensus_bench.checking.game.game import Game
from consensus_bench.checking.game.hints import find_hint
from consensus_bench.checking.game.moves import Move, moves_in
from consensus_bench.checking.game.primers import PRIMERS
from consensus_bench.checking.game.progress import chosen_values
from consensus_bench.checking.game.stages import shipped_stages, stage_of
from consensus_bench.checking.harness.events import event_of
from consensus_bench.checking.harness.shrinking import run_possible
from consensus_bench.checking.report.labels import command_label
from consensus_bench.contract import ConfigError

STAGES = shipped_stages()
LEVELS = [name for name, stage in STAGES.items() if not stage.is_free]
DEPARTURES = {"one-vote": 5, "own-value": 7, "promise-not-on-disk": 5, "new-leader-own-value": 13, "raft-figure-8": 23}
AMPLE = 600


def solved(name: str) -> Game:
    return Game(STAGES[name], moves_in(STAGES[name].level.solution))


def position(text: str) -> dict:
    return json.loads(answer(STAGES, Question(text)))


@pytest.mark.parametrize("name", LEVELS)
def test_a_solution_wins_and_is_harmless_on_the_intact_protocol(name):
    game = solved(name)
    contrast, trace = contrast_of(game), game.trace()
    assert game.is_won and not contrast.game.is_won
    if name in DEPARTURES:
        assert contrast.game.trace().length == DEPARTURES[name]
        assert contrast.sides[0].code != contrast.sides[1].code
        intact = Game(game.stage.intact()).network.execution
        steps = [step for step in trace.steps[len(intact.steps) :] if step.kind != "restart" and not step.own]
        assert run_possible(intact, [event_of(trace, step, intact.protocol) for step in steps])
        assert intact.violation is None


@pytest.mark.parametrize("seconds", [0, pytest.param(AMPLE, marks=pytest.mark.slow)])
@pytest.mark.parametrize("name", slow_except(LEVELS, "one-vote", "own-value"))
def test_following_the_hints_wins(name, seconds):
    game = Game(STAGES[name])
    for _ in find_hint(game, seconds).moves:
        if not game.is_won:
            game.play(find_hint(game, seconds).moves[0])
    assert game.is_won


def test_only_a_finished_search_denies_a_win():
    game = Game(STAGES["basic-paxos"])
    assert [find_hint(game, seconds).outcome for seconds in (0, AMPLE)] == ["unfinished", "none"]


def test_a_value_is_chosen_one_step_before_it_is_committed():
    game, seen = Game(STAGES["own-value"], moves_in("request 0 x=1; deliver 0 2 Prepare")), []
    for move in moves_in("deliver 2 0 Promise; deliver 0 2 Accept; deliver 2 0 Accepted; deliver 0 2 Decided"):
        game.play(move)
        named = re.findall(r"R\d|x=\d", game.verdict())
        seen.append(([command.value for command in chosen_values(game.network.execution)], named))
    assert seen == [([], []), ([1], ["x=1"]), ([1], ["R0", "x=1"]), ([1], ["R0", "R2", "x=1"])]


@pytest.mark.parametrize("name", ["own-value", "new-leader-own-value"])
def test_a_card_shows_the_request_and_the_values_that_promises_report(name):
    moves = STAGES[name].level.solution.partition("; deliver 1 2 Accept")[0]
    card = position(f"level {name}; {moves}")["board"]["replicas"][1]
    assert card["tallies"][0]["voters"] == {"1": "", "2": "x=1"}
    assert (card["buttons"][0]["label"], card["buttons"][0]["move"]) == ("requested x=2", "")


@pytest.mark.parametrize("name", [*LEVELS, *PRIMERS])
def test_the_primer_explains_the_messages_and_timers_of_its_own_protocol(name):
    primer = position(f"level {name}")["primer"]
    explained = " ".join([primer["text"], *primer["terms"]])
    game = solved(name)
    if name in PRIMERS:
        game.play(Move("timeout", (0,), next(iter(game.timers(0)))))
        for move in moves_in("settle; request 1 x=2; request 2 x=3; settle"):
            game.play(move)
    words = {envelope.kind for envelope in game.network.execution.envelopes} | {*game.timers(0), *game.timers(1)}
    assert [word for word in words if word.lower() not in explained.lower()] == []


def test_withholding_replies_does_not_win_the_duel():
    assert not Game(STAGES["dueling-proposers"], moves_in("request 0 x=1" + "; timeout 0 retry; inbox 1" * 6)).is_won


@pytest.mark.parametrize(
    "name", slow_except([name for name in STAGES if name not in LEVELS], "basic-paxos", "multi-paxos")
)
def test_random_moves_do_not_break_an_intact_protocol(name):
    for seed in range(2):
        game, draw = Game(STAGES[name]), Random(seed)
        for _ in range(80):
            me, verbs = draw.randrange(3), ["deliver"] * 4 + ["duplicate", "drop"]
            moves = [Move("crash", (me,)), Move("request", (me,), f"x={me + 1}")]
            moves += [Move("timeout", (me,), timer) for timer in game.timers(me)]
            moves += [game.move_of(draw.choice(verbs), each) for each in game.network.in_flight()] * 4
            game.play(draw.choice(moves))
        assert (game.is_won, len(game.played)) == (False, 80)


def test_a_typed_file_is_graded_and_viewed(tmp_path):
    file, moves = tmp_path / "moves.txt", STAGES["one-vote"].level.solution.upper().split("; ")
    for count, status in ((3, 1), (6, 0)):
        file.write_bytes("\r\n".join(["\ufeff# mine", "", "Level One-Vote # easy", *moves[:count]]).encode())
        assert invoke("break", "--moves", str(file)).exit_code == status
        assert len(consensus_bench.view(file).scenes[0].panels[0].steps) == count
    graded = [consensus_bench.play_moves(file, level) for level in (None, "own-value")]
    assert [(each.is_won, each.trace.length) for each in graded] == [(True, 6), (False, 6)]
    file.write_text("protocol raft\nreplicas 5\ntimeout R4 election\nsettle")
    assert play_file(file).network.replica(0).view().leader == 4


@pytest.mark.slow
def test_break_ends_with_a_page_and_an_invitation(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    *_, page, invitation = invoke("break", "one-vote").output.splitlines()
    assert invitation.split()[-2:] == ["--play", "one-vote"]
    viewed = consensus_bench.view("one-vote", out="viewed.html").file
    assert Path(page.split()[-1]).read_bytes() == viewed.read_bytes()


@pytest.mark.slow
def test_break_succeeds_where_it_cannot_write_its_page(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("results").touch()
    result = invoke("break", "one-vote")
    assert (result.exit_code, "results" in result.stderr, ".html" in result.stdout) == (0, True, False)


@pytest.mark.parametrize(
    "text",
    [
        "level own-value\ndeliver 0 1 Prepare",
        "level own-value\nreplicas 5",
        "level own-value\ncrash 3",
        "level own-value\ncrash",
        "level own-value\njump 0",
        "level own-value\nrequest 0 x=3",
        "level own-value\ntimeout 0 election",
        "level dueling-proposers\ncrash 0",
        "protocol raft\nreplicas 0",
        "\nprotocol lib-raft-rs",
        "\nprotocol mine.py:Mine",
    ],
)
def test_a_bad_line_is_named(tmp_path, text):
    (file := tmp_path / "moves.txt").write_text(text)
    with pytest.raises(ConfigError, match="line 2: "):
        play_file(file)


@pytest.mark.slow
@pytest.mark.xslow
def test_a_users_variant_is_played_and_compared():
    game = Game(stage_of(f"{Path(__file__).parents[3]}/docs/examples/any_log.py:AnyLog"))
    won = Game(game.stage, find_hint(game, AMPLE).moves)
    assert won.is_won and all(side.code for side in contrast_of(won).sides)


@pytest.mark.slow
def test_the_hints_of_own_value_follow_its_solution_and_choose_the_first_request_first():
    game = Game(shipped_stages()["own-value"])
    while not game.is_won:
        game.play(find_hint(game, AMPLE).moves[0])
    assert "; ".join(map(str, game.played)) == game.stage.level.solution
    assert [command_label(each) for each in chosen_values(game.network.execution)] == ["x=1", "x=2"]
