"""Makes a user's text safe as the name of a file."""

import re


def file_name(text: str, keep: str = "") -> str:
    """Replace each run of characters other than letters, digits, ``_``, ``-`` and those to ``keep`` by ``_``.

    The name then leads into no other folder, and LaTeX can read it.
    """
    return re.sub(rf"[^\w{re.escape(keep)}-]+", "_", text)
