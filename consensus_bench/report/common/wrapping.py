"""Wraps the labels of figures reversibly, because tooltips and CSV files read their names back from them."""

from __future__ import annotations

import re
import textwrap
from typing import Final

_LONGEST_WHOLE_WORD: Final = 24
"""A line widens for a word of up to this length, such as a host name. A longer one would crowd out the chart."""


def wrapped(label: str, width: int, max_lines: int | None = None) -> str:
    """Wrap ``label``. A line that continues a word without a hyphen is indented, so that ``one_line`` can join it."""
    longest = max(map(len, re.split(r"\s|(?<=-)", label)))
    width = max(width, min(longest, _LONGEST_WHOLE_WORD))

    lines = []
    rest = label
    indent = ""
    for line in textwrap.wrap(label, width, max_lines=max_lines):
        lines.append(indent + line)
        _, _, rest = rest.partition(line)
        splits_word = rest[:1].strip() and not re.search(r"\w-$", line)
        indent = " " if splits_word else ""
    return "\n".join(lines)


def one_line(text: str) -> str:
    """Undo the wrapping of a label."""
    return " ".join(re.sub(r"\n |(?<=\w-)\n", "", text).split())
