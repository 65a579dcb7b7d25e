"""Refuses a limit on a gap between responses where several groups hide such gaps."""

from consensus_bench.contract import ConfigError
from consensus_bench.measure.limits import Limit
from consensus_bench.scenario.resolve import Setup


def refuse_gap_limit(setup: Setup, limit: Limit, instead: str) -> None:
    """Raise ``ConfigError`` if ``limit``, which is on a gap between responses, applies to several groups."""
    for entry in setup.entries:
        if limit.protocol in ("", entry.label) and setup.has_several_groups(entry):
            raise ConfigError(f"--limit {limit.measure}: not measured for the groups of {entry.label}; use {instead}")
