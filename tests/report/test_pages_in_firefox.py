"""The report, a plan's page and the game work in Firefox. The other tests of pages use Chromium."""

import threading
from pathlib import Path

import pytest
from blank_figures import skip_rendering
from browser import CATCH_ERRORS
from released import invoke

import consensus_bench
from consensus_bench.checking.game.server import GameServer
from consensus_bench.checking.game.stages import shipped_stages
from tools.firefox import FIREFOX, opened_window

pytestmark = [pytest.mark.slow, pytest.mark.xslow, pytest.mark.skipif(not FIREFOX, reason="Firefox is not installed")]
PLAYER = "document.querySelector('trace-player').shadowRoot"


@pytest.fixture(scope="module")
def window(tmp_path_factory):
    with opened_window(tmp_path_factory.mktemp("profile")) as opened:
        yield opened


def load(window, file):
    file.write_text(file.read_text(encoding="utf-8").replace("<head>", CATCH_ERRORS, 1), encoding="utf-8")
    window.load(file.as_uri())


def test_the_report_shows_its_cards_and_its_player_steps(window, tmp_path):
    assert invoke("report", Path(__file__).parents[2] / "results/reference", "--out", tmp_path).exit_code == 0
    load(window, tmp_path / "report.html")
    assert "EPaxos" in window.text(".card")
    assert window.value("document.querySelector('.card .charts svg').getBoundingClientRect().height") > 50

    window.click("nav [href='#why']")
    before = window.value(f"{PLAYER}.textContent")
    assert window.value(f"{PLAYER}.querySelector('.back').click(), {PLAYER}.textContent") != before
    assert window.value("window.errors") == []


def test_a_plans_page_follows_the_selected_placement(window, tmp_path, monkeypatch):
    skip_rendering(monkeypatch)
    candidates = ["Virginia", "Ohio", "Oregon", "Montreal", "Calgary"]
    consensus_bench.plan({"Virginia": 2, "Oregon": 1}, candidates=candidates, no_proof=True, jobs=1, out=tmp_path)
    load(window, tmp_path / "plan.html")
    assert window.text("#command") == ""
    window.click("#ranking [data-choice]:nth-child(3) button")
    assert "--sites" in window.text("#command pre")
    assert window.value("window.errors") == []


def test_clicking_wins_a_level_of_the_game(window):
    stage = shipped_stages()["one-vote"]
    with GameServer(stage, seconds=300) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            window.load(f"http://127.0.0.1:{server.server_port}/#one-vote")
            for line in stage.level.solution.split("; "):
                window.click(f'body[aria-busy=false] [data-move="{line}"]')
            assert window.text(".won") == "You broke it."
        finally:
            server.shutdown()
