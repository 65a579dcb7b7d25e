"""Removes what a log collector or an email has put before each line of a report."""

import re
from typing import Final

_BEFORE_KNOWN_LINE: Final = re.compile(
    r"^([^#\n]{0,200}?)"
    r'(?:fsync/fdatasync/|Compare file sync|\b\w+_bucket\{|\{__name__=|\{"metric": ?\{.*"timestamps"'
    r'|\{? ?"(?:fio version|status)" ?:)',
    re.M,
)
"""Captures the text before a line that every report of some format has. A comment is not a prefix."""
_MIN_LINES: Final = 3
_MAX_PREFIXES: Final = 100
_SEARCHED: Final = 16_000_000
"""The number of characters in which prefixes are sought. Only exports are longer."""


def without_prefixes(text: str) -> str:
    """Remove each prefix that several lines share. Its numbers may vary, as in a timestamp."""
    start = text[:_SEARCHED]
    patterns = dict.fromkeys(_pattern(prefix) for prefix in _BEFORE_KNOWN_LINE.findall(start) if prefix.strip())
    needed = min(_MIN_LINES, start.strip().count("\n") + 1)
    for pattern in sorted(patterns, key=len, reverse=True)[:_MAX_PREFIXES]:
        stripped, lines = re.subn(pattern, "", text, flags=re.M)
        if lines >= needed:
            text = stripped
    return text


def _pattern(prefix: str) -> str:
    parts = re.findall(r"\d+|\S", prefix)
    return "^" + "".join(r"[ \t]*+" + (r"\d++" if part.isdecimal() else re.escape(part)) for part in parts)
