"""Quotes the commands that the program prints, so that the user can paste them into a shell."""

import re
import shlex
import sys
from pathlib import PurePath

from consensus_bench.files.input_records import with_masked_places


def quoted(*words: str | PurePath) -> str:
    """Join ``words`` to a command, or part of one, for this platform's shells.

    Paths get forward slashes. Commands are stored too, so the place of a file outside the working directory is masked.
    """
    quote = _quote_for_windows if sys.platform == "win32" else shlex.quote
    texts = (word.as_posix() if isinstance(word, PurePath) else word for word in words)
    return " ".join(quote(with_masked_places(text)) for text in texts)


def _quote_for_windows(word: str) -> str:
    """Use double quotes, the only ones that both the command prompt and PowerShell remove."""
    if re.fullmatch(r"[\w+=:./-]+", word):
        return word
    escaped = re.sub(r'(\\+)(?="|\Z)', r"\1\1", word)  # a backslash would otherwise escape the quote after it
    return '"' + escaped.replace('"', '""') + '"'
