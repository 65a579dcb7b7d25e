"""Runs pages in headless Chromium."""

import json
import os
import re
import subprocess
from html import unescape
from pathlib import Path

from tools.live_browser import BROWSER

# Chromium would otherwise start renderers for its own toolbar and a spare one, which doubles the cost of a page.
_UNUSED_FEATURES = (
    "SpareRendererForSitePerProcess,PreloadTopChromeWebUI,WebUIOmniboxPopup,WebUIOmniboxAimPopup,InitialWebUI,"
    "WebUIReloadButton"
)
CATCH_ERRORS = "<head><script>var errors = []; addEventListener('error', (e) => errors.push(e.message));</script>"


def browse(address: str, *flags: str) -> str:
    """Return the DOM of the page at ``address`` after Chromium has run its scripts."""
    if hasattr(os, "geteuid") and os.geteuid() == 0:
        flags += ("--no-sandbox",)  # Chromium does not start as root otherwise
    command = [
        str(BROWSER),
        "--headless",
        "--disable-gpu",
        "--disable-background-networking",
        f"--disable-features={_UNUSED_FEATURES}",
        *flags,
        "--dump-dom",
        address,
    ]
    return subprocess.run(command, capture_output=True, text=True, check=True, timeout=600).stdout


def inspected(folder: Path, script: Path, pages: list[Path]) -> dict[str, dict]:
    """Call the function ``inspect`` of ``script`` for the widths of a desktop and a phone. It must find no problem.

    Returns its results for the phone by each page's stem.
    """
    stems = {f"{number}.html": page.stem for number, page in enumerate(pages)}
    for name, page in zip(stems, pages, strict=True):
        (folder / name).write_text(page.read_text(encoding="utf-8").replace("<head>", CATCH_ERRORS), encoding="utf-8")
    code = f"{script.read_text()}\ninspect({json.dumps([*stems])}, [1280, 390]);"
    (frame := folder / "frames.html").write_text(f"<!doctype html><body><output></output><script>{code}</script>")
    flags = ("--allow-file-access-from-files", "--force-prefers-reduced-motion", "--virtual-time-budget=600000")
    dom = browse(frame.as_uri(), *flags, "--disable-ipc-flooding-protection")
    results = json.loads(unescape(re.search(r"<output>(.*?)</output>", dom, re.DOTALL)[1]))
    assert len(results) == 2 * len(pages)
    problems = {(stems[each["page"]], each["width"]): each["problems"] for each in results if each["problems"]}
    assert not problems, problems
    return {stems[each["page"]]: each for each in results}
