"""Wraps the labels of figures reversibly, because tooltips and CSV files repeat the names of the axes."""

import re
import textwrap
from typing import Final

_BREAKS: Final = re.compile(r"(\s+|(?<=[^\W\d]{2}[-.])(?=[^\W\d]{2}))")
"""Spaces, and the end of a hyphen or dot between letters. A whole host name would crowd out its chart."""


def wrapped(label: str, width: int, max_lines: int | None = None) -> str:
    """Wrap ``label``. A line that continues a word without a hyphen is indented, so that ``one_line`` can join it."""
    wrapper = textwrap.TextWrapper(width, max_lines=max_lines)
    wrapper.wordsep_re = _BREAKS

    lines = []
    rest = label
    indent = ""
    for line in wrapper.wrap(label):
        lines.append(indent + line)
        _, _, rest = rest.partition(line)
        splits_word = rest[:1].strip() and not re.search(r"\w-$", line)
        indent = " " if splits_word else ""
    return "\n".join(lines)


def one_line(text: str) -> str:
    """Undo the wrapping of a label."""
    return " ".join(re.sub(r"\n |(?<=\w-)\n", "", text).split())
