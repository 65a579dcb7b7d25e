"""Takes the manual's pictures of the report, the plan and the game, into docs/pictures. It needs Chromium."""

import base64
import json
import subprocess
import sys
import threading
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from consensus_bench.checking.game.server import GameServer
from consensus_bench.checking.game.stages import shipped_stages
from tools.live_browser import BROWSER, Tab, opened_tab
from tools.results.compress import palette_png
from tools.results.pages import RESULTS, ROOT

PLAN: Final = ("plan", "--system", "etcd", "--users", "Virginia=5,Frankfurt=3,Tokyo")
"""The command that docs/guide/planning.md gives above the picture."""
_LEVEL: Final = "own-value"
_MOVES: Final = ("request 0 x=1", "deliver 0 1 Prepare", "deliver 1 0 Promise", "deliver 0 1 Accept")
_FOLDER: Final = ROOT / "docs" / "pictures"
_WIDTH: Final = 480
"""A narrow page stays readable when a phone shrinks its picture."""
_SCALE: Final = 1.25
_REPORT_WIDTH: Final = 1000
"""The report's three cards then stand side by side."""
_MARGIN: Final = 2


def _edge(tab: Tab, selector: str, side: str) -> float:
    return tab.value(f"document.querySelector({json.dumps(selector)}).getBoundingClientRect().{side} + scrollY")


def _picture(tab: Tab, first: str, last: str) -> bytes:
    """Return the part of the page from the element ``first`` to the element ``last``."""
    top = _edge(tab, first, "top") - _MARGIN
    bottom = _edge(tab, last, "bottom") + _MARGIN
    clip = {"x": 0, "y": top, "width": tab.value("innerWidth"), "height": bottom - top, "scale": _SCALE}
    shot = tab.call("Page.captureScreenshot", clip=clip, captureBeyondViewport=True)
    return palette_png(base64.b64decode(shot["data"]))


def _run(*arguments: str | Path) -> None:
    subprocess.run(
        [Path(sys.executable).with_name("consensus-bench"), *arguments], check=True, stdout=subprocess.DEVNULL
    )


def _report(tab: Tab, folder: Path) -> bytes:
    """Show the first screen of the reference report, down to its charts."""
    _run("report", RESULTS / "reference", "--out", folder)
    tab.load((folder / "report.html").as_uri(), _REPORT_WIDTH)
    return _picture(tab, ".opening .setup", ".card .charts")


def _plan(tab: Tab, folder: Path) -> bytes:
    """Show the map and its controls. Their figures come from the closed form, so new results do not outdate them."""
    _run(*PLAN, "--out", folder)
    tab.load((folder / "plan.html").as_uri(), _WIDTH)
    tab.value("document.querySelector('#view [value=users]').click()")  # a narrow page starts with only the replicas
    return _picture(tab, "#map", "#act")


def _game(tab: Tab) -> bytes:
    with GameServer(shipped_stages()[_LEVEL]) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            tab.open(f"http://127.0.0.1:{server.server_port}/#{_LEVEL}/{','.join(_MOVES)}", _WIDTH)
            tab.until('document.querySelector(".replica") !== null')
            return _picture(tab, "h1", ".replica")
        finally:
            server.shutdown()


def main() -> None:
    if BROWSER is None:
        sys.exit("error: the pictures need Chromium")
    _FOLDER.mkdir(exist_ok=True)
    with TemporaryDirectory(ignore_cleanup_errors=True) as name, opened_tab(Path(name, "profile")) as tab:
        tab.call("Emulation.setScrollbarsHidden", hidden=True)
        (_FOLDER / "report.png").write_bytes(_report(tab, Path(name, "report")))
        (_FOLDER / "plan.png").write_bytes(_plan(tab, Path(name, "plan")))
        (_FOLDER / "game.png").write_bytes(_game(tab))


if __name__ == "__main__":
    main()
