"""The game's server, and its page in Chromium."""

from __future__ import annotations

import json
import re
import threading
from contextlib import closing, contextmanager
from http.client import HTTPConnection

import pytest
from browser import BROWSER, browse

from consensus_bench.checking.game import server as serving
from consensus_bench.checking.game.stages import shipped_stages

STAGES = shipped_stages()
CLICKS = """
const [errors, wins] = [[], []];
for (const width of [1280, 390]) for (const [name, lines] of Object.entries(SOLUTIONS)) {
  const frame = Object.assign(document.createElement("iframe"), { src: `/#${name}`, width, height: 800 });
  await new Promise((resolve) => document.body.appendChild(frame).addEventListener("load", resolve));
  frame.contentWindow.addEventListener("error", (event) => errors.push(event.message));
  const find = async (selector) => {
    while (!frame.contentDocument.querySelector(selector)) await new Promise((resolve) => setTimeout(resolve, 10));
    return frame.contentDocument.querySelector(selector);
  };
  for (const line of lines) {
    const choice = line.startsWith("inbox") ? `, .replica:nth-child(${Number(line[6]) + 1}) .deliver` : "";
    const target = await find(`[data-move="${line}"]${choice}`);
    target.click();
    while (target.isConnected) await new Promise((resolve) => setTimeout(resolve, 10));
  }
  (await find("[data-do=intact]")).click();
  await find(".news .caption b:not(.won)");
  if (frame.contentDocument.documentElement.scrollWidth <= width) wins.push(name);
  frame.remove();
}
document.body.textContent = `won ${wins.length}, errors ${errors.length}`;
"""


@contextmanager
def running(seconds=300):
    with serving.GameServer(STAGES["basic-paxos"], seconds=seconds) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()


def status(server, path="/answer", body=b'{"text": ""}', **headers):
    with closing(HTTPConnection(*server.server_address)) as connection:
        headers = {"Content-Type": "application/json"} | headers
        connection.request("GET" if body is None else "POST", path, body, headers)
        with connection.getresponse() as response:
            return response.status


def test_each_refusal():
    with running() as server:
        assert (server.server_address[0], status(server, "/", None)) == ("127.0.0.1", 200)
        assert [status(server, "/", None, Host="localhost:1"), status(server, Host="localhost:1")] == [403, 403]
        assert status(server, Origin="null") == 403
        assert status(server, "/server.py", None) == 404
        assert [status(server, body=b"", **{"Content-Length": size}) for size in ("32001", "-1")] == [413, 413]
        assert [status(server, "/other"), status(server, **{"Content-Type": "text/plain"})] == [400, 400]
        assert [status(server, body=body) for body in (b"{", b'{"text": "", "spec": "a.py:A"}')] == [400, 400]


@pytest.mark.slow
def test_a_request_that_exceeds_its_time_is_refused():
    with running(seconds=0) as server:
        assert status(server) == 503


@pytest.mark.slow
@pytest.mark.skipif(BROWSER is None, reason="Chromium is not installed")
def test_clicking_wins_every_level(monkeypatch):
    monkeypatch.setattr(serving, "_POLICY", serving._POLICY.replace("'none'", "'self'"))  # frames set the width
    solutions = {name: stage.level.solution.split("; ") for name, stage in STAGES.items() if not stage.is_free}
    with running() as server:
        server.files["/test"] = ("text/html", '<body><script type="module" src="test.js"></script>')
        server.files["/test.js"] = ("text/javascript", f"const SOLUTIONS = {json.dumps(solutions)};{CLICKS}")
        dom = browse(f"http://127.0.0.1:{server.server_port}/test", "--virtual-time-budget=60000")
    assert re.findall(r"won (\d+), errors (\d+)", dom) == [("12", "0")]
