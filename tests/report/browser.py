"""Runs pages in headless Chromium."""

from __future__ import annotations

import os
import shutil
import subprocess

BROWSER = shutil.which("chromium") or shutil.which("google-chrome") or shutil.which("chromium-browser")


def browse(address: str, *flags: str) -> str:
    """Return the DOM of the page at ``address`` after Chromium has run its scripts."""
    if hasattr(os, "geteuid") and os.geteuid() == 0:
        flags += ("--no-sandbox",)  # Chromium does not start as root otherwise
    command = [
        str(BROWSER),
        "--headless",
        "--disable-gpu",
        "--disable-background-networking",
        *flags,
        "--dump-dom",
        address,
    ]
    return subprocess.run(command, capture_output=True, text=True, check=True, timeout=600).stdout
