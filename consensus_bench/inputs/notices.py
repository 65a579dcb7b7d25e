"""Notes and warnings for the user. Warnings go to standard error unless the calling program configures logging."""

from __future__ import annotations

import logging
from functools import cache


@cache
def warn_once(message: str) -> None:
    """Log ``message`` once per process, however many files it applies to."""
    logging.getLogger("consensus_bench").warning("warning: %s", message)


def note_reading(file: str, message: str) -> None:
    """Log how ``file`` was interpreted. The command line prints each such note once, unless ``--quiet`` is given."""
    logging.getLogger("consensus_bench.tables").info("%s: %s", file, message)
