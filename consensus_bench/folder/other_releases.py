"""Recognises the run folder of another release, and says how to continue its experiment."""

from collections.abc import Mapping
from importlib.metadata import version
from pathlib import Path
from typing import Any, Final

from consensus_bench.files.shell import quoted

_SAVED_SCENARIOS: Final = ("scenario.toml", ".parts/staging/scenario.toml")
"""The second is all that a killed run leaves."""


def this_release() -> str:
    """The version number of the installed package."""
    return version("consensus-bench")


def other_release(manifest: Mapping[str, Any]) -> str:
    """Return the release that wrote ``manifest``, as in "release VERSION", or "" if it was this one."""
    code = manifest.get("code")
    if not (isinstance(code, Mapping) and "version" in code):
        return "another release"
    return "" if code["version"] == this_release() else f"release {code['version']}"


def how_to_continue(folder: Path, manifest: Mapping[str, Any]) -> str:
    """Advise how to repeat the experiment in ``folder``. Runs of two releases never share a folder."""
    if repetition := repeating_command(folder, manifest):
        return f"run it into a new folder: consensus-bench {repetition}"
    if "command" in manifest:
        return f"run it into a new folder: {manifest['command']} {_new_out(folder)}"
    return f"repeat its command with {_new_out(folder)}"


def repeating_command(folder: Path, manifest: Mapping[str, Any]) -> str:
    """Return the arguments that run the scenario saved in ``folder`` into a new folder, or "" if there is none."""
    for saved in (folder / name for name in _SAVED_SCENARIOS):
        if saved.is_file():
            command = "live" if "live" in manifest else "run"
            return f"{command} {quoted(saved)} {_new_out(folder)}"
    return ""


def _new_out(folder: Path) -> str:
    named = folder if folder.name not in ("", "..") else folder.resolve()
    return quoted("--out", f"{named}-{this_release()}")
