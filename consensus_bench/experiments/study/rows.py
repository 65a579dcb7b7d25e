"""Selects rows of a study, and gives each the settings with which its own command repeats it."""

from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

from consensus_bench.contract import ConfigError, did_you_mean
from consensus_bench.contract.registry import display_name, split_entry
from consensus_bench.contract.text import joined
from consensus_bench.experiments.study.parts import ELECTIONS
from consensus_bench.experiments.study.spec import chosen_grid
from consensus_bench.experiments.study.tasks import scenario_type
from consensus_bench.scenario.election_grid import ELECTION_PROTOCOLS, elections_at
from consensus_bench.scenario.elections import Elections
from consensus_bench.scenario.input_names import with_input_labels
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.scenario.study import StudyOptions
from consensus_bench.scenario.study_grid import Point, Value, format_point, parse_vary, scenarios_at

PROTOCOL: Final = "protocol"
"""``elections`` runs one protocol, so in its study this key selects a row too."""
_MOST_LISTED: Final = 12


class StudyRow(NamedTuple):
    """A combination as the study's tables name it, and the ``settings`` of its command ``kind``."""

    where: Point
    kind: str
    settings: dict[str, Any]


def selected_rows(study: StudyOptions, where: Mapping[str, Any], prefix: str, *, only_one: bool) -> list[StudyRow]:
    """Return the rows that have the values of ``where``. Raises ``ConfigError`` if there is none, or too many."""
    data, grid, own = chosen_grid(study.data, study.resolved, prefix)
    kind = data.get("kind", Scenario.command)
    points = [with_input_labels(point) for point in grid]
    labels = [
        label or display_name(spec) for label, spec in map(split_entry, data.get("protocols", ELECTION_PROTOCOLS))
    ]
    variants: list[Point] = [{PROTOCOL: label} for label in labels] if kind == ELECTIONS else [{}]

    rows = [(number, point | variant) for number, point in enumerate(points) for variant in variants]
    for name, value in where.items():
        key = _varied_key(name, [*rows[0][1]])
        rows = _with_value(rows, key, value)
    if only_one and len(rows) > 1:
        raise ConfigError(f"{len(rows):,} rows match; {_open_choices([row for _, row in rows])}")

    found = []
    for number, row in rows:
        if kind == ELECTIONS:
            settings = _election_settings(data, grid[number], str(row[PROTOCOL]))
        else:
            chosen = own[number : number + 1]
            make = scenario_type(data).of
            [(_, settings, scenario, _)] = scenarios_at(data, [grid[number]], prefix, make, chosen=chosen)
            if not settings.keys() & {"seeds", "seed"}:  # the command would choose their number by its results
                settings["seeds"] = [*scenario.seeds]
        found.append(StudyRow(row, kind, settings))
    return found


def _varied_key(name: str, varied: Sequence[str]) -> str:
    """Return the one of the ``varied`` keys that ``name`` is a spelling of."""
    name = name if "." in name else name.replace("-", "_")
    for key in (name, *varied):
        if key in varied and _setting_of(key) == _setting_of(name):
            return key
    hint = did_you_mean(name, varied, f"; it varies {joined(varied)}")
    raise ConfigError(f"where {name}: the study does not vary this{hint}")


def _setting_of(key: str) -> str:
    setting = None if key == PROTOCOL else StudyOptions.setting(key)
    return (setting.into or setting.key) if setting else key


def _with_value(rows: list[tuple[int, Point]], key: str, given: Any) -> list[tuple[int, Point]]:
    """Select the ``rows`` in which ``key`` has the ``given`` value, in any unit."""
    wanted = {_parsed(key, given), _parsed(key, with_input_labels({key: given})[key])}
    values = dict.fromkeys(row[key] for _, row in rows)
    matching = {value for value in values if _parsed(key, value) in wanted}
    if not matching:
        raise ConfigError(
            f"where {format_point({key: given})}: no row has this value; choose from {_listed([*values])}"
        )
    return [(number, row) for number, row in rows if row[key] in matching]


def _parsed(key: str, value: Any) -> tuple[Value, ...]:
    return parse_vary({key: [value]})[key]


def _open_choices(rows: Sequence[Point]) -> str:
    values = {key: [*dict.fromkeys(row[key] for row in rows)] for key in rows[0]}
    return "also choose " + joined(f"{key} from {_listed(own)}" for key, own in values.items() if len(own) > 1)


def _listed(values: Sequence[Value]) -> str:
    texts = [format_point({"": value}).removeprefix("=") for value in values[:_MOST_LISTED]]
    separator = "; " if any("," in text for text in texts) else ", "
    return separator.join(texts + ["..."] * (len(values) > _MOST_LISTED))


def _election_settings(data: Mapping[str, Any], point: Point, protocol: str) -> dict[str, Any]:
    """Return the settings that run the series of all seeds."""
    series = [settings for label, settings, _ in elections_at(data, point) if label == protocol]
    seeds = [each.seed for each in series]
    default = Elections().identity()
    changed = {key: value for key, value in series[0].identity().items() if value != default.get(key)}
    return changed | {"kind": ELECTIONS, "seed": seeds if seeds[1:] else seeds[0], "options": {"*": series[0].options}}
