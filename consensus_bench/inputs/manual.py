"""Finds the manual and its examples, in a clone or in an installed package."""

import os
import re
from pathlib import Path
from typing import Final

from consensus_bench.contract.text import forward_slashes

OUTPUT_SETTINGS: Final = ("out", "trace", "calibrate")
_EXAMPLE: Final = re.compile(r"(?:^|(?<=[=,:]))(?:\.[/\\])?docs[/\\]examples[/\\][\w.-]+")


def manual_root() -> Path:
    """Return the folder that holds ``docs/``."""
    package = Path(__file__).parents[1]
    return package / "_manual" if (package / "_manual").is_dir() else package.parent


def with_installed_examples(argument: str) -> str:
    """Replace each ``docs/examples/FILE`` that the working directory lacks with the path of the manual's file."""

    def located(match: re.Match[str]) -> str:
        installed = manual_root() / forward_slashes(match[0])
        return str(installed) if os.path.lexists(installed) and not os.path.lexists(match[0]) else match[0]

    return _EXAMPLE.sub(located, argument)
