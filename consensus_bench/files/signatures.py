"""Tells from its content what a file is: a manifest, a trace, a figure, or an output that the user has named."""

import re
from pathlib import Path
from typing import Any, Final

import msgspec

MANIFEST: Final = "manifest.json"
_HEAD_BYTES: Final = 4096
_FIGURE: Final = rb'<\?xml.*StillImage"/>\s*<dc:format>image/svg\+xml</dc:format>\s*</cc:Work>'
"""Matplotlib usually adds a date and its name to these metadata."""

TRACE: Final = "a trace"
VIEW: Final = "a page or export of the player"
PROFILE: Final = "a calibrated profile"
ATTACK_REPORT: Final = "a report of `break`"
_KINDS: Final = {
    VIEW: rb'\{"traceEvents":|<!doctype html>.*<trace-player data-mode="page"',
    PROFILE: rb'(version = \d+\s+)?base = "zero"\s+name = "calibrated"',
    ATTACK_REPORT: rb"<!doctype html>.*<title>(Broken protocol variants<|Attacks: )",
    "a report of several runs": rb"<!doctype html>.*<title>Runs compared: ",
}
"""How the outputs start whose names the user chooses, or several commands share."""


def output_kind(path: Path) -> str:
    """Describe the generated file ``path`` by its content. A file may be replaced only by one of the same kind."""
    head = _head(path)
    for kind, start in _KINDS.items():
        if re.match(start, head, re.DOTALL):
            return kind
    return TRACE if head.startswith(b"{") and is_trace(path) else "a result of a run"


def is_figure(svg: Path) -> bool:
    """Whether ``svg`` holds a figure of a report."""
    return svg.is_file() and bool(re.match(_FIGURE, _head(svg), re.DOTALL))


def is_trace(path: Path) -> bool:
    """Whether ``path`` holds a trace."""
    return bool(_document(path, "version", "protocol", "replicas", "steps"))


def parsed_manifest(path: Path) -> dict[str, Any]:
    """Return the manifest in ``path`` as it is stored, or nothing if the file holds none."""
    return _document(path, "scenario", "code", "versions")


def _head(path: Path) -> bytes:
    with path.open("rb") as file:
        return file.read(_HEAD_BYTES)


def _document(path: Path, *keys: str) -> dict[str, Any]:
    try:
        found = msgspec.json.decode(path.read_bytes(), type=dict[str, Any]) if path.is_file() else {}
    except ValueError, msgspec.MsgspecError, RecursionError:
        return {}
    return found if found.keys() >= set(keys) else {}
