"""Converts a stored trace."""

from __future__ import annotations

from typing import Any, Final

from consensus_bench.migrations.defaults import FIRST_RELEASE, SECOND_RELEASE, former_options

FIRST: Final = "e1476ae"
SECOND: Final = "7157d31"
FORMER_DEFAULTS: Final = {FIRST: former_options(FIRST_RELEASE), SECOND: former_options(SECOND_RELEASE)}
BEFORE_ADDED_OPTIONS: Final[dict[str, dict[str, Any]]] = former_options(2)
del BEFORE_ADDED_OPTIONS["multi-paxos"]["lease_ms"]
