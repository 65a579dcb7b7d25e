"""The game's server, and its page in Chromium."""

import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import threading
from contextlib import closing, contextmanager
from functools import partial
from http.client import HTTPConnection
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import unquote, urlsplit

import pytest
from browser import BROWSER

from consensus_bench.checking.game import server as serving
from consensus_bench.checking.game import static
from consensus_bench.checking.game.stages import shipped_stages, stage_of
from tools.live_browser import opened_tab

STAGES = shipped_stages()
LEVELS = [name for name, stage in STAGES.items() if not stage.is_free]
needs_browser = pytest.mark.skipif(BROWSER is None or os.name != "posix", reason="Chromium is not installed")


@contextmanager
def running(server=None):
    with server or serving.GameServer(STAGES["basic-paxos"], seconds=300) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield server.server_address
        finally:
            server.shutdown()


def status(address, path="/answer", body=b'{"text": ""}', **headers):
    with closing(HTTPConnection(*address)) as connection:
        headers = {"Content-Type": "application/json"} | headers
        connection.request("GET" if body is None else "POST", path, body, headers)
        with connection.getresponse() as response:
            return response.status


def test_each_refusal():
    with running() as address:
        assert (address[0], status(address, "/", None)) == ("127.0.0.1", 200)
        assert [status(address, "/", None, Host="localhost:1"), status(address, Host="localhost:1")] == [403, 403]
        assert status(address, Origin="null") == 403
        assert status(address, "/server.py", None) == 404
        assert [status(address, body=b"", **{"Content-Length": size}) for size in ("32001", "-1")] == [413, 413]
        assert [status(address, "/other"), status(address, **{"Content-Type": "text/plain"})] == [400, 400]
        assert [status(address, body=body) for body in (b"{", b'{"text": "", "spec": "a.py:A"}')] == [400, 400]


def test_a_page_that_closes_while_it_waits_is_no_error(capsys):
    with serving.GameServer(STAGES["basic-paxos"]) as server:
        ours, theirs = socket.socketpair()
        with theirs:
            theirs.sendall(b"GET / HTTP/1.0\r\n\r\n")
        server.process_request_thread(ours, ("127.0.0.1", 0))
    assert capsys.readouterr().err == ""


@pytest.mark.slow
def test_a_protocol_that_fails_or_never_returns_does_not_stop_the_server(tmp_path):
    (file := tmp_path / "mine.py").write_text(
        "import time\nfrom consensus_bench.protocols.basic_paxos import BasicPaxos\n"
        "class Mine(BasicPaxos):\n    __slots__ = ()\n"
        "    def on_request(self, ctx, command):\n        time.sleep(3600)\n"
    )
    server = serving.GameServer(stage_of(f"{file}:Mine"), seconds=300)
    with running(server=server) as address:
        assert status(address, body=b'{"text": "level yours"}') == 200
        server._seconds = 0.2
        assert status(address, body=b'{"text": "level yours; request 0 x=1"}') == 503
        server._seconds = 300
        file.unlink()  # the next worker cannot load it
        assert [status(address, body=b'{"text": "level yours"}'), status(address)] == [500, 200]


@pytest.mark.slow
@pytest.mark.skipif(os.name != "posix", reason="needs process groups")
def test_ctrl_c_stops_the_server_and_its_worker():
    start = "import signal; signal.signal(signal.SIGINT, signal.default_int_handler); import consensus_bench.cli as c"
    command = [sys.executable, "-c", f"{start}; c.main()", "break", "--play", "own-value"]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen(command, text=True, start_new_session=True, **pipes) as process:
        try:
            url = urlsplit(re.search(r"http\S+", process.stdout.readline())[0])
            assert (url.hostname, url.fragment, status((url.hostname, url.port))) == ("127.0.0.1", "own-value", 200)
        finally:
            os.killpg(process.pid, signal.SIGINT)  # as a terminal does
        assert process.communicate(timeout=60) == ("", "")  # a surviving worker would keep the pipes open
    assert process.returncode == 0


def test_a_port_that_is_taken_gives_way_to_a_free_one():
    stage = STAGES["one-vote"]
    with serving.GameServer(stage) as first, running(serving.GameServer(stage, first.server_port)) as address:
        assert (address[1] != first.server_port, status(address, "/", None)) == (True, 200)


# --- the page ---------------------------------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def tab(tmp_path_factory):
    with opened_tab(tmp_path_factory.mktemp("profile")) as tab:
        yield tab
        assert tab.errors == []


@pytest.fixture(scope="module")
def page():
    with running() as (host, port):
        yield f"http://{host}:{port}/"


FIRST_MOVE = "[data-move='request 0 x=1']"
ONE_VOTE = "nav [href^='#one-vote']"
IS_HINT_VISIBLE = """(() => {
  const { x, top, bottom, width } = document.querySelector(".hinted").getBoundingClientRect();
  return [top + 2, bottom - 2].every((y) => document.elementFromPoint(x + width / 2, y)?.closest(".hinted"));
})()"""


def moves(tab):
    return tab.value("document.querySelector('textarea').value").splitlines()[1:]


def forget(tab, page):
    tab.open(page)
    tab.value("localStorage.clear(), sessionStorage.clear()")


def ticked(tab):
    links = tab.value("[...document.querySelectorAll('nav a')].filter((a) => a.text.includes('✓')).map((a) => a.hash)")
    return [link.partition("/")[0] for link in links]


def saved(tab, part=".record"):
    return unquote(tab.value(f"document.querySelector('{part} [download]').href")).splitlines()[2:]


def go_to_level(tab, name):
    tab.click(f"nav [href^='#{name}']")
    assert tab.value("location.hash").startswith(f"#{name}/")


def before_any_answer(tab, *steps):
    """Do all ``steps``, which are scripts, while the server's answers are held back, and then wait for the answers."""
    tab.value("""{
      const real = fetch, { promise, resolve } = Promise.withResolvers();
      [window.release, fetch] = [resolve, (...request) => promise.then(() => real(...request))];
    }""")
    for step in steps:
        tab.value(step)
    tab.value("release()")
    tab.wait()


def press(selector):
    return f"document.querySelector(`{selector}`).click()"


def after_hashchange(script):
    return f"new Promise((resolve) => {{ addEventListener('hashchange', () => resolve()); {script}; }})"


def retype(tab, text):
    tab.click("textarea")
    tab.value("document.activeElement.select()")
    tab.type(text)


def click_solution(tab, name):
    for line in STAGES[name].level.solution.split("; "):
        assert not tab.has(".won")
        selector = f'[data-move="{line}"]'
        if line.startswith("inbox") and not tab.has(selector):  # a single message has no "deliver all"
            selector = f".replica:nth-child({int(line.split()[1]) + 1}) .deliver"
        tab.click(selector)
    assert tab.has(".won")


def follow_hints(tab):
    for _ in range(12):
        if not tab.has(".won"):
            tab.click("[data-do=hint]")
            if tab.has("[data-do=reveal]"):
                tab.click("[data-do=reveal]")
            assert tab.value(IS_HINT_VISIBLE)
            tab.click(".hinted")
    assert tab.has(".won")


@pytest.mark.slow
@pytest.mark.xslow
@needs_browser
@pytest.mark.parametrize("width", [1280, 390])
def test_clicking_wins_every_level(tab, page, width):
    for name in LEVELS:
        tab.open(f"{page}#{name}", width)
        click_solution(tab, name)
        assert tab.value("document.documentElement.scrollWidth") <= width
        tab.click("[data-do=intact]")
        versions = tab.value("document.querySelectorAll('.rule pre').length")
        assert (tab.has(".won"), versions) == (False, 0 if STAGES[name].is_duel else 2)
        assert not versions or -1 < tab.value("document.querySelector('.rule').getBoundingClientRect().top") < 600
        assert tab.value("document.documentElement.scrollWidth") <= width
    assert tab.errors == []


@pytest.mark.slow
@pytest.mark.xslow
@needs_browser
def test_the_winning_move_keeps_its_reason(tab, page):
    tab.open(f"{page}#own-value", 1280)
    click_solution(tab, "own-value")
    reason = tab.value("document.querySelector('.won').parentNode.nextElementSibling.textContent")
    assert re.findall(r"R\d|x=\d|\d\.\d", reason)[-4:] == ["x=2", "R1", "R2", "1.1"]


@pytest.mark.slow
@pytest.mark.xslow
@needs_browser
def test_the_hint_button_leads_to_a_win(tab, page):
    forget(tab, page)
    tab.open(f"{page}#one-vote", 390)
    follow_hints(tab)
    assert len(moves(tab)) == 6
    assert ticked(tab) == ["#one-vote"]


@pytest.mark.slow
@pytest.mark.xslow
@needs_browser
def test_the_first_hint_is_the_idea_and_a_dead_end_hides_the_bounds(tab, page):
    shown = "document.querySelector('.news').innerText"
    tab.open(page)
    tab.click("[data-do=hint]")
    assert (tab.value("location.hash"), tab.has(".hinted")) == ("#one-vote/", False)
    assert STAGES["one-vote"].level.idea in tab.value(shown) and "away" not in tab.value(shown)
    tab.open(f"{page}#own-value/request+0+x=1,settle+0+2,request+1+x=2,settle+1+2")
    tab.click("[data-do=hint]")
    assert "R2 must not receive Decided" in tab.value(shown) and "states" not in tab.value(shown)
    tab.click(".scope summary")
    assert "states" in tab.value(shown)
    tab.click("[data-do=rewind]")
    assert (len(moves(tab)), moves(tab)[-1]) == (5, "deliver 2 0 Accepted")


@pytest.mark.slow
@pytest.mark.xslow
@needs_browser
def test_hints_still_lead_to_the_win_when_later_searches_run_out_of_time(tab, page):
    tab.open(f"{page}#one-vote")
    tab.click("[data-do=hint]")
    tab.value("""{
      const real = fetch, unfinished = JSON.stringify({ text: "out of time", moves: [] });
      fetch = async (url, request) => JSON.parse(request.body).hint ? new Response(unfinished) : real(url, request);
    }""")
    follow_hints(tab)
    tab.click("[data-do=undo]")
    tab.click("[data-do=hint]")
    assert (len(moves(tab)), tab.has("[data-do=reveal], .hinted")) == (5, False)


@pytest.mark.slow
@pytest.mark.xslow
@needs_browser
def test_messages_are_duplicated_and_dropped_by_clicking(tab, page):
    tab.open(f"{page}#basic-paxos/request+0+x=1", 390)
    for line, in_flight in (("duplicate 0 1 Prepare", 3), ("drop 0 2 Prepare", 2), ("settle 0 1", 2), ("drop all", 0)):
        tab.click(f'[data-move="{line}"]')
        assert tab.value("document.querySelectorAll('.chip').length") == in_flight


@pytest.mark.slow
@pytest.mark.xslow
@needs_browser
def test_the_keyboard_plays_undoes_and_redoes_and_the_address_keeps_the_position(tab, page):
    tab.open(f"{page}#one-vote")
    solution = STAGES["one-vote"].level.solution.split("; ")
    for line in solution:
        for _ in range(100):
            if tab.value("document.activeElement.dataset.move") != line:
                tab.press("Tab")
            else:
                tab.press("Enter")
                break
    assert (moves(tab), tab.value("document.activeElement.dataset.do")) == (solution, "intact")
    for key, count in (("ArrowLeft", 5), ("ArrowLeft", 4), ("ArrowRight", 5)):
        tab.press(key)
        assert moves(tab) == solution[:count]
    tab.open(tab.value("location.href"))
    assert moves(tab) == solution[:5]


@pytest.mark.slow
@needs_browser
def test_a_damaged_link_plays_up_to_its_bad_move_and_earlier_steps_can_be_seen(tab, page):
    tab.open(f"{page}#raft-figure-8/timeout+0+election,crash+%zz,crash+1")
    assert (moves(tab), tab.has(".news .violation")) == (["timeout 0 election"], True)
    offset = "document.querySelector('.diagram svg g').getAttribute('transform')"
    before = tab.value(offset)
    tab.click(".earlier input")
    assert (tab.value(offset) != before, len(moves(tab))) == (True, 1)


@contextmanager
def playing(port):
    """Run `break --play` with ``port`` as its own, and yield the address that it prints."""
    start = f"import consensus_bench.checking.game.server as s, consensus_bench.cli as c; s.PORT = {port}; c.main()"
    command = [sys.executable, "-c", start, "break", "--play"]
    environment = os.environ | {"CONSENSUS_BENCH_PURE": "1"}
    with subprocess.Popen(command, text=True, start_new_session=True, stdout=subprocess.PIPE, env=environment) as game:
        try:
            yield re.search(r"http\S+", game.stdout.readline())[0]
        finally:
            os.killpg(game.pid, signal.SIGTERM)


@pytest.mark.slow
@pytest.mark.xslow
@needs_browser
def test_a_bookmark_and_the_won_levels_outlast_a_restart(tab):
    with socket.create_server(("127.0.0.1", 0)) as unused:
        port = unused.getsockname()[1]
    with playing(port) as first:
        tab.open(first)
        click_solution(tab, "one-vote")
        tab.click(".after a")
        assert tab.value("location.hash") == "#own-value/"
        tab.click('[data-move="request 0 x=1"]')
        bookmark = tab.value("location.href")
    with playing(port) as second:
        assert second == first
        tab.open(bookmark, 390)
        assert (moves(tab), ticked(tab)) == (["request 0 x=1"], ["#one-vote"])


@pytest.mark.slow
@needs_browser
@pytest.mark.parametrize("width", [1280, 390])
def test_typed_moves_stay_until_they_are_played_on_the_current_level(tab, page, width):
    typed = "document.querySelector('textarea').value"
    tab.open(f"{page}#own-value", width)
    tab.click(".record summary")
    retype(tab, "request 1 x=2; crsh 0")
    tab.click('[data-move="request 0 x=1"]')
    tab.resize(width + 30)
    tab.value("new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve)))")
    assert tab.value(typed) == "request 1 x=2; crsh 0"
    tab.open(tab.value("location.href"), width)
    tab.click("[data-do=replay]")
    assert (tab.value(typed), tab.value("location.hash")) == ("request 1 x=2; crsh 0", "#own-value/")
    assert tab.has(".news .violation")

    retype(tab, "request 1 x=2")
    tab.click("[data-do=replay]")
    assert tab.value(typed) == "level own-value\nrequest 1 x=2\n"
    retype(tab, "settle")
    tab.click("[data-do=discard]")
    assert (moves(tab), tab.text("[data-do=discard]")) == (["request 1 x=2"], "")


@pytest.mark.slow
@needs_browser
def test_save_hands_in_the_board_and_a_draft_stays_with_its_level(tab, page):
    typed = "document.querySelector('textarea').value"
    forget(tab, page)
    tab.click(".record summary")
    retype(tab, "crash 0")
    assert saved(tab) == []
    click_solution(tab, "one-vote")
    assert saved(tab) == STAGES["one-vote"].level.solution.split("; ")
    go_to_level(tab, "own-value")
    assert (tab.value(typed), saved(tab)) == ("level own-value\n", [])
    go_to_level(tab, "one-vote")
    assert tab.value(typed) == "crash 0"

    retype(tab, "level own-value; request 1 x=2")
    tab.click("[data-do=replay]")
    assert (moves(tab), saved(tab)) == (["request 1 x=2"], ["request 1 x=2"])
    go_to_level(tab, "one-vote")
    assert moves(tab) == saved(tab) == STAGES["one-vote"].level.solution.split("; ")


@pytest.mark.slow
@needs_browser
def test_save_is_in_sight_and_a_win_offers_it(tab, page):
    solution = STAGES["one-vote"].level.solution.split("; ")
    tab.open(f"{page}#one-vote/{','.join(solution[:-1])}", 390)
    assert (tab.text(".tools [download]"), saved(tab, ".tools")) == ("Save", solution[:-1])
    assert not tab.has(".news [download]")
    tab.click(f'[data-move="{solution[-1]}"]')
    assert tab.text(".news [download]") and saved(tab, ".news") == solution
    assert tab.value("document.documentElement.scrollWidth") <= 390


@pytest.mark.slow
@needs_browser
@pytest.mark.parametrize("control", ["[data-do=undo]", "[data-do=redo]", "[data-do=restart]", "[data-move^=request]"])
def test_an_action_without_an_answer_leaves_what_redo_plays(tab, page, control):
    lines = ["request 0 x=1", "deliver 0 1 Prepare"]
    tab.open(f"{page}#own-value/{','.join(lines)}")
    tab.click("[data-do=undo]")
    tab.value("{ window.real = fetch; fetch = () => Promise.reject(new TypeError()); }")
    tab.click(control)
    assert tab.has(".news .violation")
    tab.value("{ fetch = real; }")
    for key in ("ArrowLeft", "ArrowRight", "ArrowRight", "ArrowRight"):
        tab.press(key)
    assert saved(tab) == lines


@pytest.mark.slow
@needs_browser
def test_the_tab_of_a_level_keeps_its_moves(tab, page):
    lines = ["request 0 x=1", "deliver 0 1 Prepare", "deliver 0 2 Prepare"]
    tab.open(f"{page}#own-value/{','.join(lines)}")
    tab.click("[data-do=undo]")
    go_to_level(tab, "own-value")
    tab.click("[data-do=redo]")
    assert moves(tab) == lines
    go_to_level(tab, "one-vote")
    go_to_level(tab, "own-value")
    assert moves(tab) == lines


@pytest.mark.slow
@needs_browser
def test_the_page_is_busy_as_soon_as_a_level_is_clicked(tab, page):
    tab.open(f"{page}#own-value")
    assert tab.value(f"{press(ONE_VOTE)}, document.body.ariaBusy") == "true"


@pytest.mark.slow
@needs_browser
@pytest.mark.parametrize(
    "leave", [press(ONE_VOTE), after_hashchange("location.hash = 'one-vote'")], ids=["tab", "typed"]
)
def test_a_late_answer_does_not_cancel_a_change_of_level(tab, page, leave):
    tab.open(f"{page}#own-value")
    before_any_answer(tab, press(FIRST_MOVE), leave)
    assert (tab.value("location.hash"), saved(tab)) == ("#one-vote/", [])
    go_to_level(tab, "own-value")
    assert saved(tab) == ["request 0 x=1"]


@pytest.mark.slow
@needs_browser
def test_a_level_keeps_a_move_that_was_unanswered_when_its_tab_was_clicked(tab, page):
    tab.open(f"{page}#own-value")
    before_any_answer(tab, press(FIRST_MOVE), press(ONE_VOTE), press("nav [href^='#own-value']"))
    assert (tab.value("location.hash"), saved(tab)) == ("#own-value/request+0+x=1", ["request 0 x=1"])


@pytest.mark.slow
@needs_browser
def test_the_back_button_returns_to_the_previous_level(tab, page):
    tab.open(f"{page}#own-value/request+0+x=1")
    go_to_level(tab, "one-vote")
    go_to_level(tab, "one-vote")
    tab.value(after_hashchange("history.back()"))
    tab.wait()
    assert (tab.value("location.hash"), saved(tab)) == ("#own-value/request+0+x=1", ["request 0 x=1"])


@pytest.mark.slow
@needs_browser
def test_forward_returns_to_a_level_that_was_left_before_its_answer(tab, page):
    tab.open(f"{page}#own-value")
    before_any_answer(tab, press(FIRST_MOVE), press(ONE_VOTE), after_hashchange("history.back()"))
    assert tab.value("location.hash").startswith("#own-value/")
    tab.value(after_hashchange("history.forward()"))
    tab.wait()
    assert tab.value("location.hash") == "#one-vote/"


@pytest.mark.slow
@needs_browser
def test_the_current_tab_restores_the_address_after_a_change_of_level_failed(tab, page):
    tab.open(f"{page}#own-value/request+0+x=1")
    tab.value("{ window.real = fetch; fetch = () => Promise.reject(new TypeError()); }")
    tab.click(ONE_VOTE)
    assert tab.has(".news .violation")
    tab.value("{ fetch = real; }")
    go_to_level(tab, "own-value")
    assert (tab.value("location.hash"), tab.has(".news .violation")) == ("#own-value/request+0+x=1", False)


@pytest.mark.slow
@needs_browser
def test_a_hinted_button_does_not_stay_behind_the_bottom_bar(tab, page):
    tab.open(f"{page}#one-vote", 390)
    tab.click("[data-do=hint]")
    tab.click("[data-do=reveal]")
    tab.value("""{
      document.body.style.paddingTop = "800px";
      scrollBy(0, document.querySelector(".hinted").getBoundingClientRect().bottom - innerHeight + 10);
    }""")
    assert not tab.value(IS_HINT_VISIBLE)
    tab.value("document.querySelector('[data-do=hint]').click()")  # tab.click would scroll
    tab.wait()
    assert tab.value(IS_HINT_VISIBLE)


@pytest.mark.slow
@needs_browser
@pytest.mark.parametrize("width", [1280, 390])
def test_a_double_click_is_one_move(tab, page, width):
    lines = ["request 0 x=1", "deliver 0 1 Prepare", "deliver 0 2 Prepare", "deliver 1 0 Promise"]
    tab.open(f"{page}#own-value", width)
    for line in lines:
        tab.click(f'[data-move="{line}"]', times=2)
    assert (moves(tab), tab.has(".news .violation")) == (lines, False)

    tab.value("{ const move = document.querySelector('[data-move^=request]'); move.click(); move.click(); }")
    tab.wait()
    assert moves(tab) == [*lines, "request 1 x=2"], "also if the second click comes before the answer"
    tab.click("[data-do=undo]", times=2)
    assert moves(tab) == lines[:-1]


@pytest.mark.slow
@pytest.mark.xslow
@needs_browser
@pytest.mark.skipif(shutil.which("npm") is None, reason="npm is not installed")
def test_the_static_folder_plays_without_another_host(tab, tmp_path):
    class Files(SimpleHTTPRequestHandler):
        def end_headers(self):
            self.send_header("Content-Security-Policy", "default-src 'self' data: 'unsafe-inline' 'wasm-unsafe-eval'")
            super().end_headers()

    static._build(tmp_path / "class")
    with running(server=ThreadingHTTPServer(("127.0.0.1", 0), partial(Files, directory=tmp_path))) as (host, port):
        tab.open(f"http://{host}:{port}/class/#one-vote")
        follow_hints(tab)
        tab.click("[data-do=intact]")
        assert tab.has(".rule pre")
        go_to_level(tab, "raft-figure-8")
        click_solution(tab, "raft-figure-8")
