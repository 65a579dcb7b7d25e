"""Every command rejects an unreadable file in one line, before any work."""

from pathlib import Path

import pytest
from click.testing import CliRunner

from consensus_bench.cli import group
from consensus_bench.contract import ConfigError

COMMANDS = {
    "run": ("run", ".toml"),
    "soak a scenario": ("soak", ".toml"),
    "soak a trace": ("soak", ".json"),
    "explore": ("explore", "--replay", ".json"),
    "check-history": ("check-history", ".edn"),
    "report": ("report", ""),
    "view": ("view", ".json"),
}
CONTENTS = {
    "binary": bytes(range(256)),
    "with zeros": b"name = 1\0",
    "in another encoding": 'name = "café"'.encode("latin-1"),
    "a damaged gzip file": b"\x1f\x8b\x08nothing",
}


def error_message(arguments: tuple[str, ...], file: Path) -> str:
    """Return the command's error message for ``file``."""
    with pytest.raises(ConfigError) as caught:
        CliRunner().invoke(group, [*arguments, str(file)], catch_exceptions=False)
    return str(caught.value)


@pytest.mark.parametrize("command", ["soak a trace", "explore", "check-history", "report", "view"])
def test_an_empty_file_is_rejected_unless_it_is_a_scenario(tmp_path: Path, command: str) -> None:
    *arguments, suffix = COMMANDS[command]
    file = tmp_path / f"empty{suffix}"
    file.touch()
    assert str(file) in error_message(tuple(arguments), file)


@pytest.mark.parametrize("command", COMMANDS)
@pytest.mark.parametrize("content", [*CONTENTS, "a folder", "missing"])
def test_an_unreadable_file_is_named(tmp_path: Path, command: str, content: str) -> None:
    *arguments, suffix = COMMANDS[command]
    file = tmp_path / f"given{suffix}"
    if content in CONTENTS:
        file.write_bytes(CONTENTS[content])
    elif content == "a folder":
        file.mkdir()
    message = error_message(tuple(arguments), file)
    assert str(file) in message
    assert "\n" not in message


def test_scenario_with_windows_encoding_is_decoded(tmp_path: Path) -> None:
    file = tmp_path / "windows.toml"
    for encoding in ("utf-8-sig", "utf-16"):
        file.write_bytes('name = "café"\r\nseeds = 0\r\n'.encode(encoding))
        assert "seeds = 0" in error_message(("run",), file)
