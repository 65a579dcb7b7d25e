"""Logs how an input table was parsed, to the logger ``consensus_bench.tables``."""

import logging
from collections.abc import Iterable
from multiprocessing import parent_process

LOG = logging.getLogger("consensus_bench.tables")


def log_parsing(file: str, reading: str, warnings: Iterable[str]) -> None:
    """Log how a file was parsed. Worker processes skip this because their parent has already logged it."""
    if parent_process() is None:
        LOG.info("read %s: %s", file, reading)
        for warning in warnings:
            LOG.warning("%s: %s", file, warning)
