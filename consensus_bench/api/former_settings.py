"""The tables and functions that translated the names of settings in an earlier release."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final

from consensus_bench.experiments.config.scenario import WORKLOAD_KEYS, Scenario
from consensus_bench.experiments.elections.settings import Elections
from consensus_bench.experiments.study.settings import StudyOptions

STORED_NAMES: Final = {
    name: key for key, each in Scenario.declared().items() if (name := each.repeated or each.name) != key
}
SHORTHANDS: Final = ("read_percent", "no_sweeps", "set", *WORKLOAD_KEYS)
FAILOVER_KEYS: Final = ("at", "restart_after", "background")
LOGS, SINCE = (Elections.declared()[key].choices for key in ("logs", "since"))
RANGES: Final = ("election_timeout", "vote_write", "candidate_write")


def flag_of(key: str) -> str:
    return StudyOptions.flag_of(key)


def stored_form(settings: Mapping[str, Any], format_key: Callable[[str], str] = str) -> dict[str, Any]:
    return StudyOptions.stored(settings, format_key)


def defaults(scenario: Scenario) -> dict[str, str]:
    found = {key: each.shown_default for key, each in scenario.declared().items() if each.shown_default}
    return found | {"preset": scenario.workload.name}
