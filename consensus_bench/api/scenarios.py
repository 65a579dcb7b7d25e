"""Combines a scenario with the settings that override it."""

from __future__ import annotations

from collections.abc import Mapping
from os import PathLike
from pathlib import Path
from typing import Any, NamedTuple, TypeAlias

from consensus_bench.api.keywords import plain
from consensus_bench.contract.errors import ConfigError
from consensus_bench.experiments.comparison.run import as_data
from consensus_bench.experiments.config.flag_values import options_by_protocol
from consensus_bench.experiments.config.scenario import Scenario, merged, read_toml
from consensus_bench.experiments.failover.scenario import is_failover
from consensus_bench.experiments.study.spec import is_study
from consensus_bench.experiments.upgrades.scenarios import print_note


class Source(NamedTuple):
    """A scenario that has been read but not validated. ``where`` prefixes its error messages."""

    data: dict[str, Any]
    where: str = ""
    notes: tuple[str, ...] = ()

    @property
    def kind(self) -> str:
        """The command that runs this scenario."""
        if is_study(self.data):
            return "study"
        if self.data.get("kind") == "throughput":
            return "throughput"
        return "failover" if is_failover(self.data) else "compare"

    def overridden(self, settings: Mapping[str, Any]) -> dict[str, Any]:
        """Return the scenario's data with ``settings`` applied."""
        given = plain(settings)
        if given.get("options") is not None:
            given["options"] = options_by_protocol(given["options"])
        return merged(self.data, as_data(given))

    def print_notes(self) -> None:
        """Print the assumptions made when reading the file.

        Call this after validation, so that an invalid file produces only its error message.
        """
        for note in self.notes:
            print_note(note)


ScenarioLike: TypeAlias = Scenario | Source | Path | str | None


def read_scenario(scenario: ScenarioLike) -> Source:
    """Read a scenario file, or wrap a scenario object."""
    if scenario is None:
        return Source({})
    if isinstance(scenario, Source):
        return scenario
    if isinstance(scenario, Scenario):
        return Source({**scenario.identity(), "jobs": scenario.jobs, "out": scenario.out})
    if not isinstance(scenario, str | PathLike):
        raise ConfigError(
            f"scenario: expected a file or a Scenario, got {type(scenario).__name__}; "
            "pass settings as keywords, such as protocols=[...]"
        )
    notes: list[str] = []
    return Source(read_toml(Path(scenario), notes.append), f"scenario {scenario}", tuple(notes))
