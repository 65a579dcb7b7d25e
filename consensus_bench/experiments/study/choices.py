"""Chooses what a study leaves open, so that its combinations differ only in what it varies.

First, the defaults that a varied setting would move are held equal. Each combination then gets what its command would
choose if those were given.
"""

from collections.abc import Mapping, Sequence
from functools import cache
from typing import Any, NamedTuple

from msgspec.structs import replace

from consensus_bench.experiments.study.conditions import same_conditions
from consensus_bench.experiments.study.drafts import Draft, drafts_at
from consensus_bench.experiments.study.tasks import scenario_type
from consensus_bench.experiments.study.users import same_users
from consensus_bench.inputs.latency.loading import load_topology
from consensus_bench.scenario.choices import choices
from consensus_bench.scenario.failover import Failover
from consensus_bench.scenario.fields import table_at
from consensus_bench.scenario.given import merged
from consensus_bench.scenario.scenario import LOCAL_THINK_MS, Scenario
from consensus_bench.scenario.study_grid import Point, before_shares, has_local_reads


class StudyChoices(NamedTuple):
    """The chosen settings of a study."""

    common: dict[str, Any]
    """Those that are the same in every combination."""
    own: list[dict[str, Any]]
    """The others, for each combination."""
    for_limits: set[str]
    """The keys that a limit has raised."""


def held_drafts(
    data: Mapping[str, Any], grid: Sequence[Point], where: str, saved_users: Sequence[str]
) -> Sequence[Draft]:
    """Return the combinations of the base scenario ``data`` and the ``grid``, with the same users and conditions."""
    load = cache(load_topology)
    placed = [*map(before_shares, grid)]
    drafts = drafts_at(data, placed, where, load)
    users = same_users(drafts, saved_users)
    if any(users) or placed[0] != grid[0]:
        drafts = drafts_at(data, grid, where, load, users)
    return same_conditions(drafts)


def study_choices(
    data: Mapping[str, Any], grid: Sequence[Point], drafts: Sequence[Draft], limits: Sequence[str]
) -> StudyChoices:
    """Choose what the ``drafts`` of the base scenario ``data`` and the ``grid`` leave open."""
    pauses = scenario_type(data) is Scenario and has_local_reads({**data, "points": grid})

    rows = []
    raised: set[str] = set()
    for draft in drafts:
        implied = _implied(draft, pauses)
        scenario = draft.holding(implied).scenario if implied else draft.scenario
        row = merged(merged(draft.held, implied), choices(scenario, draft.given, draft.outline).usual)
        if limits:  # a study adds no seeds for a limit, so one run must be long enough
            single = replace(scenario, seeds=scenario.seeds[:1], limits=tuple(limits))
            for_limits = choices(single, {**draft.given, "seed": 1}, draft.outline).for_limits
            raised.update(for_limits)
            row |= for_limits
        rows.append(row)

    common = {key: value for key, value in rows[0].items() if all(row.get(key) == value for row in rows)}
    own = [{key: value for key, value in row.items() if key not in common} for row in rows]
    return StudyChoices(common, own, raised)


def election_choices(data: Mapping[str, Any], grid: Sequence[Point]) -> StudyChoices:
    """Time all elections from the crash if the logs vary, because each kind of logs has another default."""
    has_both = len({point.get("logs") for point in grid}) > 1
    is_stated = data.get("since") or "since" in grid[0]
    return StudyChoices({"since": "crash"} if has_both and not is_stated else {}, [], set())


def _implied(draft: Draft, pauses: bool) -> dict[str, Any]:
    """Return a trial's timing. If any combination has local reads, the closed loops of all get its think time."""
    given = draft.given
    if isinstance(draft.scenario, Failover):
        implied = Failover.with_implied(given)
        return {key: implied[key] for key in ("at", "settle") if key in implied and key not in given}

    is_open = pauses and draft.is_closed_loop and "think_ms" not in table_at(given, "workload")
    return {"workload": {"think_ms": LOCAL_THINK_MS}} if is_open else {}
