"""A combination of a study while its open settings are being chosen."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from consensus_bench.experiments.study.tasks import scenario_type
from consensus_bench.scenario.given import merged
from consensus_bench.scenario.resolve import Outline, outline_of
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.scenario.study_grid import Point, scenarios_at
from consensus_bench.topology import Topology


class Draft(NamedTuple):
    """``given`` has what the user stated, and also what is ``held`` equal between the combinations."""

    given: Mapping[str, Any]
    held: Mapping[str, Any]
    scenario: Scenario
    outline: Outline
    prefix: str
    """That of its error messages."""

    def holding(self, settings: Mapping[str, Any]) -> Draft:
        """Add ``settings`` that leave the outline as it is."""
        given = merged(self.given, settings)
        scenario = type(self.scenario).of(given, self.prefix)
        return self._replace(given=given, held=merged(self.held, settings), scenario=scenario)

    @property
    def has_default_load(self) -> bool:
        """Whether the rate is still to be chosen."""
        return not self.scenario.states_load(self.given)

    @property
    def is_search(self) -> bool:
        """Whether its kind offers loads of its own, and so has no default rate."""
        return not self.scenario.highest_default_rate

    @property
    def is_closed_loop(self) -> bool:
        """Whether the load is a number of clients per site."""
        workload = self.scenario.workload
        return not (self.has_default_load or workload.rate or workload.keys == "trace" or self.is_search)


def drafts_at(
    data: Mapping[str, Any],
    grid: Sequence[Point],
    where: str,
    load: Callable[..., Topology],
    held: Sequence[Mapping[str, Any]] = (),
) -> list[Draft]:
    """Apply each point of the ``grid``, and its ``held`` settings, to the base scenario ``data``."""
    held = held or [{}] * len(grid)
    found = scenarios_at(data, grid, where, scenario_type(data).of, load, held)
    return [
        Draft(given, own, scenario, outline_of(scenario, prefix, load), prefix)
        for (_, given, scenario, prefix), own in zip(found, held, strict=True)
    ]
